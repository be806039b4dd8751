/*
 * ring_backend.c
 *    A backend's side of the rings: submit, and take replies.
 *
 * One thread of the process uses this (the event loop).  See ring.c for the
 * protocol and for why its races are harmless.
 */
#include "server.h"

/* system */
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "ring_shmem.h"
#include "storage/ipc/control.h"
#include "storage/ipc/ring.h"

static uint32_t slot;
static uint64_t generation;
static RingControl *control;
static uint64_t head;
static uint64_t last_position;
static uint64_t consumed;
static uint32_t outstanding;
static bool is_armed;
/* since the submission ring last had no pages: two bounds on their size */
static size_t written_bytes;
static size_t furthest_offset;

static uint64_t consumer_tail(void);
static uint64_t restart_skip(uint64_t tail, uint64_t record_bytes);
static size_t end_offset(uint64_t record_bytes);
static void put_record(SubmitKind kind, uint64_t request_id, Bytes payload);
static void note_withdrawn(uint64_t request_id);
static void wake_worker(void);
static void disarm(void);
static void check_not_rejected(void);

void
ring_attach_backend(void)
{
	Assert(control_own_slot() >= 0);
	slot = (uint32_t) control_own_slot();
	generation = control_generation(control_own_slot());
	control = ring_control(slot);
	head = 0;
	outstanding = 0;
	is_armed = false;
	/* entries posted so far are for earlier owners of the slot */
	consumed = atomic_load(&control->posted);
	atomic_store(&control->consumed, consumed);
	atomic_store(&control->has_withdrawn, false);
	(void) INJECTION_POINT("ring-attached");
}

/*
 * Pass a record to the raft worker.  False if the ring is full, too many
 * records are outstanding, or the payload is too large.
 */
bool
ring_submit(SubmitKind kind, uint64_t request_id, Bytes payload)
{
	uint64_t record_bytes = ring_record_bytes(payload.len);
	uint64_t tail = consumer_tail();

	Assert(control != NULL && kind != SUBMIT_WITHDRAWN);
	Assert(payload.len <= ring_layout.max_payload);
	check_not_rejected();
	if (payload.len > ring_layout.max_payload ||
		outstanding >= RING_MAX_OUTSTANDING)
		return false;
	/* first, because waiting for memory may release the pages of the ring */
	mmgr_charge(record_bytes);
	head += restart_skip(tail, record_bytes);
	if (head + record_bytes - tail > ring_layout.submission_bytes)
		return false;
	last_position = head;
	written_bytes += record_bytes;
	furthest_offset = size_max(furthest_offset, end_offset(record_bytes));
	put_record(kind, request_id, payload);
	outstanding++;
	wake_worker();
	return true;
}

uint64_t
ring_last_position(void)
{
	return last_position;
}

/*
 * Mark a record that no request waits for any more.  The worker may be copying
 * it and then sees either kind.  When the worker's tail has passed the record,
 * its bytes may belong to another one and are left alone.
 */
void
ring_withdraw(uint64_t position, uint64_t request_id)
{
	uint64_t tail = consumer_tail();
	uint8_t *record = ring_submission_memory(slot) +
					  (position & (ring_layout.submission_bytes - 1));

	Assert(control != NULL && position < head);
	note_withdrawn(request_id);
	if (position < tail)
		return;
	atomic_store((_Atomic uint32_t *) (record + offsetof(RingRecord, kind)),
				 SUBMIT_WITHDRAWN);
	/*
	 * the submission filter may have throttled the slot because of this record
	 */
	wake_worker();
}

/*
 * Look at the next reply; call ring_completion_done() afterwards.  FATAL if the
 * worker has rejected this process.
 */
bool
ring_completion_next(Completion *completion)
{
	if (is_armed)
		disarm();
	while (consumed != atomic_load(&control->posted))
	{
		const RingEntry *entry = ring_entry(slot, consumed);

		if (entry->generation != generation)
		{
			/* for an earlier owner of the slot */
			atomic_store(&control->consumed, ++consumed);
			continue;
		}
		(void) INJECTION_POINT("ring-completion-taken");
		completion->request_id = entry->request_id;
		completion->error = (ErrCode) entry->error;
		completion->revision = entry->revision;
		completion->count = entry->count;
		completion->index = entry->index;
		completion->body = entry->body;
		completion->body_len = entry->body_len;
		completion->trace_len = entry->trace_len;
		completion->nvaluerefs = entry->nvaluerefs;
		return true;
	}
	check_not_rejected();
	return false;
}

void
ring_completion_done(void)
{
	Assert(outstanding > 0);
	outstanding--;
	atomic_store(&control->consumed, ++consumed);
	(void) INJECTION_POINT("ring-completion-done");
}

/*
 * Ask the worker to wake this process for the next reply.  False if there is
 * something to do already; then do not sleep.
 */
bool
ring_arm_completions(void)
{
	Assert(control != NULL);
	atomic_store(&control_self()->completions_armed, 1);
	is_armed = true;
	if (consumed == atomic_load(&control->posted) &&
		atomic_load(&control_self()->watch_from) == 0 &&
		atomic_load(&control->rejected_generation) != generation)
		return true;
	disarm();
	return false;
}

Bytes
ring_own_pages(void)
{
	if (control_own_slot() < 0)
		return BYTES_EMPTY;
	return bytes_make(ring_submission_memory((uint32_t) control_own_slot()),
					  ring_layout.submission_bytes);
}

size_t
ring_touched_bytes(void)
{
	return size_min(written_bytes, furthest_offset);
}

/* The worker does not look into an empty ring. */
void
ring_release_pages(void)
{
	const Bytes pages = ring_own_pages();

	if (ring_touched_bytes() > 2 * RING_RESTART_BYTES &&
		head == consumer_tail() &&
		madvise((void *) pages.data, pages.len, MADV_REMOVE) == 0)
		written_bytes = furthest_offset = 0;
}

/* ---- submitting ---- */

/* How far into the ring's memory the next record reaches. */
static size_t
end_offset(uint64_t record_bytes)
{
	return size_min((head & (ring_layout.submission_bytes - 1)) + record_bytes,
					ring_layout.submission_bytes);
}

/* Up to which position the worker has consumed our records. */
static uint64_t
consumer_tail(void)
{
	/* until the worker sees our generation, tail is of an earlier owner */
	if (atomic_load_explicit(&control->tail_generation, memory_order_acquire) !=
		generation)
		return 0;
	return atomic_load_explicit(&control->tail, memory_order_acquire);
}

/*
 * Go back to the front of an empty ring, so that few of its pages are in use.
 * Writes a wrap record that sends the worker there, and returns how many bytes
 * that skips; 0 if the ring is not empty or is still near its front.  The
 * worker sees the wrap record together with the next one.
 */
static uint64_t
restart_skip(uint64_t tail, uint64_t record_bytes)
{
	uint64_t offset = head & (ring_layout.submission_bytes - 1);
	uint64_t skip = ring_layout.submission_bytes - offset;
	RingRecord wrap = {.kind = RING_KIND_WRAP};

	if (head != tail || offset < RING_RESTART_BYTES ||
		skip + record_bytes > ring_layout.submission_bytes)
		return 0;
	ring_copy_in(slot, head, &wrap, sizeof(wrap));
	return skip;
}

/* The record becomes visible when head moves, after all its bytes. */
static void
put_record(SubmitKind kind, uint64_t request_id, Bytes payload)
{
	RingRecord record = {
		.kind = (uint32_t) kind,
		.payload_bytes = (uint32_t) payload.len,
		.request_id = request_id,
	};

	atomic_store(&control->reserved, head + ring_record_bytes(payload.len));
	ring_copy_in(slot, head, &record, sizeof(record));
	(void) INJECTION_POINT("ring-half-record");
	ring_copy_in(slot, head + sizeof(record), payload.data, payload.len);
	head += ring_record_bytes(payload.len);
	(void) INJECTION_POINT("ring-before-head");
	atomic_store(&control->head, head);
	(void) INJECTION_POINT("ring-after-head");
}

/* Mark this slot as having records, and wake the raft worker if it sleeps. */
static void
wake_worker(void)
{
	RingShared *shared = ring_layout.shared;
	_Atomic uint64_t *word = &shared->pending[slot / 64];
	uint64_t bit = UINT64_C(1) << slot % 64;

	if ((atomic_load(word) & bit) == 0)
		atomic_fetch_or(word, bit);
	(void) INJECTION_POINT("ring-before-wake");
	if (atomic_load(&shared->worker_asleep) == 0 ||
		atomic_exchange(&shared->worker_asleep, 0) == 0)
		return;
	(void) INJECTION_POINT("ring-flag-taken");
	/* fails only if the counter is full, and then the eventfd is readable */
	(void) eventfd_write(ring_layout.worker_eventfd, 1);
}

/* ---- sleeping ---- */

/* If the worker has sent a wake-up meanwhile, the next wait ends at once. */
static void
disarm(void)
{
	atomic_store(&control_self()->completions_armed, 0);
	is_armed = false;
}

/* FATAL, because no request of this process gets a reply any more. */
static void
check_not_rejected(void)
{
	if (unlikely(atomic_load(&control->rejected_generation) == generation))
		elog_fatal("the raft worker has closed the rings of this backend");
}

/* Most backends never withdraw, so the array is cleared at its first use. */
static void
note_withdrawn(uint64_t request_id)
{
	_Atomic uint64_t *withdrawn = ring_withdrawn_id(slot, request_id);

	if (!atomic_load(&control->has_withdrawn))
	{
		for (uint64_t i = 0; i < RING_MAX_OUTSTANDING; i++)
			atomic_store(ring_withdrawn_id(slot, i), 0);
		atomic_store(&control->has_withdrawn, true);
	}
	if (atomic_load(withdrawn) < request_id)
		atomic_store(withdrawn, request_id);
}
