/*
 * slotpage.h
 *    The page of each process slot: what its owner may write.
 *
 * A backend that has sealed itself (control_seal()) can write its own page, its
 * own rings and mailboxes, and some bitmaps and counters that all share.  So
 * all small structs of a slot are in one page, and no other slot has a part of
 * it.
 */
#ifndef STORAGE_IPC_SLOTPAGE_H
#define STORAGE_IPC_SLOTPAGE_H

#include <stdalign.h>
#include <stdatomic.h>
#include <stdint.h>

#include "lib/page.h"
#include "storage/ipc/control.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/traffic.h"

/*
 * The words of a slot's rings.  All positions are free-running; modulo the size
 * they are offsets.  head and tail begin at 0 for each generation, posted and
 * consumed run on.
 */
typedef struct RingControl
{
	/* atomic: written by the owner; put to 0 by the postmaster at reaping */
	alignas(CACHE_LINE_BYTES) _Atomic uint64_t head;
	/* the same, but it moves before the bytes of a record are written */
	_Atomic uint64_t reserved;

	/* atomic: written by the owner; its ring_withdrawn_id() array is in use */
	_Atomic bool has_withdrawn;

	/*
	 * atomic: written by the consensus thread.  tail means something only to
	 * the generation that tail_generation names; others take it as 0.
	 */
	alignas(CACHE_LINE_BYTES) _Atomic uint64_t tail;
	_Atomic uint64_t tail_generation;

	/* atomic: written by the worker; this generation broke the rules */
	_Atomic uint64_t rejected_generation;

	/* atomic: written by the worker under the slot's private lock */
	alignas(CACHE_LINE_BYTES) _Atomic uint64_t posted;

	/* atomic: written by the owner */
	alignas(CACHE_LINE_BYTES) _Atomic uint64_t consumed;
} RingControl;

/* the words of a mailbox; see mailbox.c */
typedef struct Mailbox
{
	/* atomic: written by the owner of the slot; 0: no request */
	alignas(CACHE_LINE_BYTES) _Atomic uint64_t request_id;
	_Atomic uint32_t request_bytes;

	/* atomic: written by the service */
	alignas(CACHE_LINE_BYTES) _Atomic uint64_t reply_id;
	_Atomic uint32_t reply_bytes;
	_Atomic uint64_t read; /* the last request that the service has taken */

	/* atomic: written by the postmaster; the request that a dead service had */
	_Atomic uint64_t lost;
} Mailbox;

typedef struct SlotPage
{
	ProcSlot slot;
	RingControl ring;
	Mailbox mailboxes[MAILBOX_CHANNELS];

	/* atomic: raised by the owner; put to 0 by the postmaster at reaping */
	_Atomic size_t charged_bytes; /* see control_charge() */
	_Atomic uint32_t log_lines;	  /* see procstat_log.c */

	/* raised by the owner, and lowered by the postmaster; see traffic.c */
	TrafficRecord traffic[TRAFFIC_SLOT_USERS + 1];
} SlotPage;

static_assert(sizeof(SlotPage) <= PAGE_MIN_BYTES, "a slot has one page");

/* control.c; set before the first fork, the same in all processes */
extern uint8_t *slot_pages;
extern size_t slot_page_bytes;

static inline SlotPage *
slot_page(uint32_t slot)
{
	return (SlotPage *) (slot_pages + slot * slot_page_bytes);
}

static inline RingControl *
ring_control(uint32_t slot)
{
	return &slot_page(slot)->ring;
}

#endif /* STORAGE_IPC_SLOTPAGE_H */
