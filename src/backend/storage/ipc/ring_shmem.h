/*
 * ring_shmem.h
 *    What the rings look like in shared memory: for storage/ipc/ring*.c only.
 *
 *  RingShared with the bitmap | slot memory[nslots]; RingControl: slotpage.h
 *
 *  slot memory:  completion entries, withdrawn ids | submission bytes
 *                (whole pages each)
 *
 * The words that both sides look at are kept apart from the bytes, so that the
 * bytes of a slot can be punched out when nobody owns it.
 */
#ifndef STORAGE_IPC_RING_SHMEM_H
#define STORAGE_IPC_RING_SHMEM_H

#include <stdalign.h>
#include <stdatomic.h>
#include <stdint.h>

#include "storage/ipc/control.h"
#include "slotpage.h"
#include "storage/ipc/ring.h"

/*
 * A few more than can be outstanding: a reply for a dead owner that the worker
 * had begun to write may land after its successor has attached.
 */
#define RING_ENTRIES (RING_MAX_OUTSTANDING + 64)

#define RING_RECORD_ALIGN 16
#define RING_KIND_WRAP 0x57524150 /* skip to the front; internal SubmitKind */
#define RING_KIND_LAST SUBMIT_WITHDRAWN

/*
 * In an empty ring the producer starts at the front again once it has come
 * this far, so that a quiet backend touches few pages.
 */
#define RING_RESTART_BYTES (16 * 1024)

/* head of a record in the submission ring; payload follows, then padding */
typedef struct RingRecord
{
	uint32_t kind;
	uint32_t payload_bytes;
	uint64_t request_id;
} RingRecord;

typedef struct RingEntry
{
	uint64_t generation; /* of the owner it is for */
	uint64_t request_id;
	int64_t revision;
	int64_t count;
	uint64_t index;
	const void *body;
	uint32_t body_len;
	uint32_t trace_len;
	uint32_t error;
	uint32_t nvaluerefs;
} RingEntry;

typedef struct RingShared
{
	/* atomic: 1 while the worker sleeps or is about to; see ring.c */
	alignas(CACHE_LINE_BYTES) _Atomic uint32_t worker_asleep;

	/* atomic: a bit per slot; set by owners, cleared by the worker */
	alignas(CACHE_LINE_BYTES) _Atomic uint64_t pending[];
} RingShared;

/*
 * Where everything is, and how big.  Kept in each process and not in shared
 * memory, so that a broken backend cannot change it for the worker.
 */
typedef struct RingLayout
{
	uint32_t nslots;
	uint32_t npending_words;
	uint32_t max_payload;
	size_t submission_bytes; /* power of two */
	size_t entries_bytes;
	RingShared *shared;
	uint8_t *slot_memory;

	/* made by ring_create_fds() */
	int worker_eventfd;
} RingLayout;

extern RingLayout ring_layout;

static inline RingEntry *
ring_entry(uint32_t slot, uint64_t position)
{
	uint8_t *memory =
		ring_layout.slot_memory +
		slot * (ring_layout.entries_bytes + ring_layout.submission_bytes);

	return (RingEntry *) memory + position % RING_ENTRIES;
}

/*
 * The greatest withdrawn id among those that are equal to request_id modulo
 * RING_MAX_OUTSTANDING.  Written by the owner; valid if has_withdrawn is set.
 */
static inline _Atomic uint64_t *
ring_withdrawn_id(uint32_t slot, uint64_t request_id)
{
	return (_Atomic uint64_t *) (ring_entry(slot, 0) + RING_ENTRIES) +
		   request_id % RING_MAX_OUTSTANDING;
}

static inline uint8_t *
ring_submission_memory(uint32_t slot)
{
	return ring_layout.slot_memory + ring_layout.entries_bytes +
		   slot * (ring_layout.entries_bytes + ring_layout.submission_bytes);
}

/* bytes that a record takes in the ring; no overflow for sizes checked */
static inline uint64_t
ring_record_bytes(uint64_t payload_bytes)
{
	return (sizeof(RingRecord) + payload_bytes + RING_RECORD_ALIGN - 1) &
		   ~(uint64_t) (RING_RECORD_ALIGN - 1);
}

/* copy in or out of the ring's bytes, around its end */
extern void ring_copy_in(uint32_t slot, uint64_t position, const void *data,
						 size_t len);
extern void ring_copy_out(uint32_t slot, uint64_t position, void *data,
						  size_t len);

#endif /* STORAGE_IPC_RING_SHMEM_H */
