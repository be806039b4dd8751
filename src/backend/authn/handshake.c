/*
 * handshake.c
 *    Passes the transcript of a TLS handshake from a backend to the verifier.
 *
 *  Header | bitmap | SlotStart[nslots] | SlotTranscript[nslots]
 *
 * Each part, and each transcript, begins on a new page.  A sealed backend can
 * write the bitmap and its own transcript, and the verifier can write the
 * header and the bitmap.  The bitmap works like that of the mailboxes.
 */
#include "server.h"

/* system */
#include <stdatomic.h>

/* lib and utils */
#include "lib/page.h"

/* this layer and below */
#include "authn/handshake.h"
#include "storage/ipc/wakeup.h"

typedef struct Header
{
	/* atomic: written by the verifier */
	_Atomic uint32_t verifier_slot; /* + 1; 0: there has been none */
	_Atomic uint32_t current_slot;
	_Atomic uint64_t current_generation;

	/* atomic: written by backends before they are sealed */
	_Atomic uint64_t recheck_requests;
} Header;

typedef struct SlotStart
{
	_Atomic uint64_t generation; /* of the owner; written after start */
	HandshakeStart start;
} SlotStart;

/* The backend can change all of it at any time. */
typedef struct SlotTranscript
{
	_Atomic uint32_t is_sent; /* written last */
	_Atomic uint32_t len;
	uint8_t bytes[TRANSCRIPT_MAX_BYTES];
} SlotTranscript;

/* set before the first fork, the same in all processes */
static Header *header;
static _Atomic uint64_t *pending;
static SlotStart *starts;
static uint8_t *transcripts;

static size_t pending_bytes(const ControlSizes *sizes);
static size_t starts_bytes(const ControlSizes *sizes);
static SlotTranscript *transcript_of(int slot);
static void wake_verifier(void);

size_t
handshake_shmem_size(const ControlSizes *sizes)
{
	return page_size() + pending_bytes(sizes) + starts_bytes(sizes) +
		   sizes->nslots * page_align(sizeof(SlotTranscript));
}

void
handshake_shmem_init(void *memory, const ControlSizes *sizes)
{
	header = memory;
	pending = (_Atomic uint64_t *) ((uint8_t *) memory + page_size());
	starts = (SlotStart *) ((uint8_t *) pending + pending_bytes(sizes));
	transcripts = (uint8_t *) starts + starts_bytes(sizes);
}

/*
 * Subsystem.reap: release the transcript's pages, because a client can make it
 * very large.
 */
void
handshake_reap(int slot)
{
	control_release_pages(slot, transcript_of(slot),
						  page_align(sizeof(SlotTranscript)));
}

/*
 * Return what the slot's backend recorded before it read from its client.  A
 * record left by an earlier owner of the slot is reported as all zeros.
 */
const HandshakeStart *
handshake_start(int slot)
{
	static const HandshakeStart none;

	return atomic_load(&starts[slot].generation) == control_generation(slot) ?
			   &starts[slot].start :
			   &none;
}

/* ---- backend ---- */

/*
 * Record start while this backend is still trustworthy, that is, before it is
 * sealed.  A transcript left by the slot's earlier owner is invalidated first.
 */
void
handshake_prepare(const HandshakeStart *start)
{
	int slot = control_own_slot();

	if (start->may_send)
		atomic_store(&transcript_of(slot)->is_sent, 0);
	starts[slot].start = *start;
	atomic_store(&starts[slot].generation, control_generation(slot));
}

/*
 * Make the verifier check all connections again.  A sealed backend cannot call
 * this, because the counter is read-only for it.
 */
void
handshake_request_recheck(void)
{
	atomic_fetch_add(&header->recheck_requests, 1);
	wake_verifier();
}

void
handshake_allow_send(void)
{
	control_allow_write(pending, pending_bytes(control_sizes()));
	control_allow_write(transcript_of(control_own_slot()),
						sizeof(SlotTranscript));
}

/*
 * Publish this backend's transcript and wake the verifier, without waiting for
 * its decision.  Requires handshake_allow_send().
 */
void
handshake_send(Bytes transcript)
{
	int slot = control_own_slot();
	SlotTranscript *own = transcript_of(slot);
	size_t charged_bytes = 0;

	Assert(transcript.len <= sizeof(own->bytes));
	control_charge(&charged_bytes, transcript.len);
	if (transcript.len > 0)
		memcpy(own->bytes, transcript.data, transcript.len);
	atomic_store(&own->len, (uint32_t) transcript.len);
	atomic_store(&own->is_sent, 1);
	atomic_fetch_or(&pending[slot / 64], UINT64_C(1) << slot % 64);
	wake_verifier();
}

/* ---- verifier ---- */

/* Register this process as the verifier, so that backends wake it. */
void
handshake_serve(void)
{
	control_allow_write(header, page_size() + pending_bytes(control_sizes()));
	atomic_store(&header->verifier_slot, (uint32_t) control_own_slot() + 1);
}

/*
 * Take the next slot from the bitmap in round-robin order, or return -1.  Any
 * backend that may send can set any bit, so the result is only a hint.
 */
int
handshake_next(void)
{
	static uint32_t slot;
	uint32_t nslots = control_slots_used();

	for (uint32_t i = 0; i < nslots; i++)
	{
		uint64_t bit;

		slot = slot + 1 < nslots ? slot + 1 : 0;
		bit = UINT64_C(1) << slot % 64;
		if ((atomic_load(&pending[slot / 64]) & bit) == 0)
			continue;
		atomic_fetch_and(&pending[slot / 64], ~bit);
		return (int) slot;
	}
	return -1;
}

/*
 * Append a copy of the slot's transcript, if there is one.  A compromised
 * backend can change the bytes and their length at any time, so the length is
 * clamped and only the copy may be parsed.
 */
bool
handshake_get(int slot, Buf *transcript)
{
	const SlotTranscript *sent = transcript_of(slot);

	if (!handshake_start(slot)->may_send || atomic_load(&sent->is_sent) == 0)
		return false;
	buf_append(transcript, sent->bytes,
			   size_min(atomic_load(&sent->len), sizeof(sent->bytes)));
	return true;
}

uint64_t
handshake_recheck_requests(void)
{
	return atomic_load(&header->recheck_requests);
}

/*
 * Record which connection the verifier is checking, in case the check crashes
 * it.
 */
void
handshake_set_current(int slot, uint64_t generation)
{
	atomic_store(&header->current_slot, (uint32_t) slot);
	atomic_store(&header->current_generation, generation);
}

/*
 * Return the generation from the last handshake_set_current(), which an earlier
 * verifier may have called.  *slot is always a valid slot.
 */
uint64_t
handshake_current(int *slot)
{
	*slot =
		(int) (atomic_load(&header->current_slot) % control_sizes()->nslots);
	return atomic_load(&header->current_generation);
}

/* ---- static ---- */

static size_t
pending_bytes(const ControlSizes *sizes)
{
	return page_align((sizes->nslots + 63) / 64 * sizeof(*pending));
}

static size_t
starts_bytes(const ControlSizes *sizes)
{
	return page_align(sizes->nslots * sizeof(SlotStart));
}

static SlotTranscript *
transcript_of(int slot)
{
	size_t offset = (size_t) slot * page_align(sizeof(SlotTranscript));

	Assert(slot >= 0 && (uint32_t) slot < control_sizes()->nslots);
	return (SlotTranscript *) (transcripts + offset);
}

/*
 * Wake the verifier.  If it has died, its slot may belong to another process,
 * for which the wakeup is harmless.
 */
static void
wake_verifier(void)
{
	uint32_t slot = atomic_load(&header->verifier_slot);

	if (slot != 0 && slot <= control_sizes()->nslots)
		wakeup_send((int) slot - 1);
}
