/*
 * ring.c
 *    The rings' memory and descriptors, and the rules that both sides keep.
 *
 * This file is the postmaster's part: layout, descriptors, reaping.  The two
 * sides are ring_backend.c and ring_worker.c.
 *
 * Sleeping and waking.  Both directions use the same protocol.  All its steps
 * are sequentially consistent:
 *
 *  sleeper                                 waker
 *  1. flag := asleep                       1. state := something to do
 *  2. look at the state again              2. take the flag (exchange with 0)
 *  3. sleep if there is nothing to do      3. if it was set: wake the sleeper
 *
 * In any order of the first two steps, either the sleeper sees the new state or
 * the waker sees the flag.  So no wake-up is lost, and waking a busy partner
 * costs no system call.  A superfluous wake-up does no harm.  The worker's
 * state is the bitmap of slots with submissions; a backend's state is its
 * position "posted".
 *
 * The worker reads its eventfd when that is readable, because a faulty backend
 * could otherwise fill the counter.  wakeup.h says how the others are woken.
 *
 * A backend may be killed after it took the worker's flag and before it wrote
 * the eventfd.  The worker would then sleep on, so the postmaster wakes it
 * whenever it reaps a slot.
 *
 * The bitmap works the same way: the backend moves head, then sets its bit
 * unless it is set.  The worker clears the bit, then looks at head.
 *
 * A slot gets a new owner.  The old owner is dead before the postmaster
 * increments the generation and sets head to 0.  Later it increments the
 * generation again for the new owner.  A process that sees head at 0 therefore
 * also sees a new generation.  Then:
 * - The worker may be copying a record of the old owner while the new owner
 *   overwrites it.  The worker looks at the generation after the copy and
 *   discards the copy if the generation has changed.
 * - The worker notices a new generation when it first looks at the slot.  It
 *   sets its tail to 0 and stores the generation in tail_generation.  Until
 *   then the new owner takes tail as 0, because nothing of its ring has been
 *   consumed.
 * - The worker may have checked the generation and then write a reply for the
 *   old owner after the new owner has attached.  The entry carries the
 *   generation, so the new owner skips it.  There is at most one such entry,
 *   because the worker checks the generation for each; RING_ENTRIES has room
 *   for it.  posted is never set back, so the new owner begins at its current
 *   value.
 * - When a ring has been wiped or given back to the kernel, a late read by
 *   the worker gets zeros, and a late write gets a new page.
 *
 * The worker checks everything that a backend writes.  A backend trusts the
 * worker.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <unistd.h>

/* lib and utils */
#include "lib/page.h"

/* this layer and below */
#include "ring_shmem.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/wakeup.h"

/*
 * A slot keeps its pages for the next owner if the last one wrote no further
 * than this.
 */
#define KEEP_BYTES (2 * RING_RESTART_BYTES)

RingLayout ring_layout = {
	.worker_eventfd = -1,
};

static size_t submission_bytes(const ControlSizes *sizes);
static size_t entries_bytes(void);
static size_t shared_bytes(const ControlSizes *sizes);
static bool ring_release_memory(int slot);

size_t
ring_shmem_size(const ControlSizes *sizes)
{
	return shared_bytes(sizes) +
		   sizes->nslots * (entries_bytes() + submission_bytes(sizes));
}

void
ring_shmem_init(void *memory, const ControlSizes *sizes)
{
	uint8_t *at = memory;

	Assert((uintptr_t) memory % page_size() == 0 && sizes->nslots > 0);

	ring_layout.nslots = sizes->nslots;
	ring_layout.npending_words = (sizes->nslots + 63) / 64;
	ring_layout.max_payload = sizes->max_request_bytes + RING_PAYLOAD_SLACK;
	ring_layout.submission_bytes = submission_bytes(sizes);
	ring_layout.entries_bytes = entries_bytes();
	ring_layout.shared = (RingShared *) at;
	at += shared_bytes(sizes);
	ring_layout.slot_memory = at;
}

/* Postmaster, before the first fork.  False with errno set. */
bool
ring_create_fds(void)
{
	ring_layout.worker_eventfd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (ring_layout.worker_eventfd < 0)
		return false;
	if (wakeup_create_fds())
		return true;
	ring_close_fds();
	return false;
}

void
ring_close_fds(void)
{
	int saved_errno = errno;

	if (ring_layout.worker_eventfd >= 0)
		close(ring_layout.worker_eventfd);
	ring_layout.worker_eventfd = -1;
	wakeup_close_fds();
	errno = saved_errno;
}

/*
 * Subsystem.seal: the rings of others have their keys, values and new
 * passwords.
 */
void
ring_seal(int slot)
{
	control_hide(ring_layout.slot_memory,
				 ring_layout.nslots * (ring_layout.entries_bytes +
									   ring_layout.submission_bytes));
	control_allow_write(
		ring_layout.shared,
		(size_t) (ring_layout.slot_memory - (uint8_t *) ring_layout.shared));
	control_allow_write(ring_entry((uint32_t) slot, 0),
						ring_layout.entries_bytes +
							ring_layout.submission_bytes);
}

/*
 * Subsystem.reap: empty the rings of a dead process.  The generation has been
 * incremented before.
 */
void
ring_reap(int slot)
{
	RingControl *control = ring_control((uint32_t) slot);
	uint64_t written = atomic_exchange(&control->reserved, 0);

	Assert(!control_slot_is_owned(slot));
	atomic_store(&control->head, 0);
	/* with a full counter, no process could wake the next owner */
	wakeup_clear(slot);
	/* the dead owner may have taken the worker's flag without waking it */
	(void) eventfd_write(ring_layout.worker_eventfd, 1);
	/*
	 * The next owner must not find the values of these records.  An owner that
	 * lies about them gives away only its own.
	 */
	if ((written <= KEEP_BYTES && control_keeps_pages(slot)) ||
		!ring_release_memory(slot))
		memset(ring_submission_memory((uint32_t) slot), 0,
			   size_min(written, ring_layout.submission_bytes));
}

/* ---- for the two sides ---- */

/* Write to a submission ring; bytes behind its end go to its front. */
void
ring_copy_in(uint32_t slot, uint64_t position, const void *data, size_t len)
{
	uint8_t *memory = ring_submission_memory(slot);
	size_t offset = position & (ring_layout.submission_bytes - 1);
	size_t first = size_min(len, ring_layout.submission_bytes - offset);

	Assert(slot < ring_layout.nslots && len <= ring_layout.submission_bytes);
	if (len == 0)
		return;
	memcpy(memory + offset, data, first);
	memcpy(memory, (const uint8_t *) data + first, len - first);
}

/* Read from a submission ring, likewise. */
void
ring_copy_out(uint32_t slot, uint64_t position, void *data, size_t len)
{
	const uint8_t *memory = ring_submission_memory(slot);
	size_t offset = position & (ring_layout.submission_bytes - 1);
	size_t first = size_min(len, ring_layout.submission_bytes - offset);

	Assert(slot < ring_layout.nslots && len <= ring_layout.submission_bytes);
	if (len == 0)
		return;
	memcpy(data, memory + offset, first);
	memcpy((uint8_t *) data + first, memory, len - first);
}

/* ---- static ---- */

/*
 * The ring has room for two records of the greatest size: a backend can write
 * one while the other waits, and a record fits at any position.
 */
static size_t
submission_bytes(const ControlSizes *sizes)
{
	size_t wanted = 2 * ((size_t) sizes->max_request_bytes +
						 RING_PAYLOAD_SLACK + sizeof(RingRecord));
	size_t bytes = page_size();

	while (bytes < wanted)
		bytes *= 2;
	return bytes;
}

static size_t
entries_bytes(void)
{
	return page_align(RING_ENTRIES * sizeof(RingEntry) +
					  RING_MAX_OUTSTANDING * sizeof(uint64_t));
}

static size_t
shared_bytes(const ControlSizes *sizes)
{
	return page_align(sizeof(RingShared) +
					  (sizes->nslots + 63) / 64 * sizeof(uint64_t));
}

/*
 * Punch out the pages of a slot that nobody owns; false if the system refuses.
 */
static bool
ring_release_memory(int slot)
{
	return madvise(ring_entry((uint32_t) slot, 0),
				   ring_layout.entries_bytes + ring_layout.submission_bytes,
				   MADV_REMOVE) == 0;
}
