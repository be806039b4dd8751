/*
 * heaplimit.c
 *    Keeps the memory of a backend within its claim on the server's budget.
 *
 * This file measures the heap, which covers all protocols and libraries at
 * once.  The memory manager calls claim() when the allocations since the last
 * measurement could have used up the claim, so most allocations only cost a
 * subtraction.  Ordinary requests fit into ALLOWANCE_BYTES and need no claim.
 *
 * Code that allocates very much, such as a Range, asks first and can wait in
 * the event loop (mmgr_try_reserve()).  Any other allocation waits here.  That
 * delays the other requests of this connection, and so pushes back on its
 * client.
 */
#include "server.h"

/* system */
#include <malloc.h>
#include <signal.h>
#include <unistd.h>

/* lib and utils */
#include "lib/page.h"
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "heaplimit.h"
#include "storage/ipc/control.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/workmem.h"

/* the part of BUDGET_CONNECTION_BYTES that is for the heap and the ring */
#define ALLOWANCE_BYTES ((size_t) 256 * 1024)
/* the heap is not measured again before this much has been allocated */
#define STEP_BYTES ((size_t) 32 * 1024)
/* free memory is kept this long for further requests, unless memory is short */
#define KEEP_MS 500
#define RETRY_MS 5
#define MAX_WAIT_MS 15000
/* a caller that was refused and has not asked again in this time has given up
 */
#define ASK_AGAIN_MS 200

/* a backend is one process with one thread */
static struct
{
	size_t first_bytes; /* of the heap, which the postmaster had allocated */
	/* free bytes of the heap that have no pages; SIZE_MAX: just trimmed */
	size_t trimmed_bytes;
	int64_t trim_ms;	/* when to give memory back; -1: no need */
	int64_t refused_ms; /* when mmgr_try_reserve() last failed; 0: long ago */
	bool was_short;		/* at or since the last heaplimit_work() */
	bool is_ending;
} heap;

#ifdef __SANITIZE_ADDRESS__
extern size_t __sanitizer_get_current_allocated_bytes(void);
#endif

static size_t claim(size_t bytes, bool must_succeed);
static bool is_short(void);
static size_t try_claim(size_t bytes);
static void pause_or_end(int64_t until_ms);
static void trim(void);
static size_t claimed_bytes(void);
static size_t used_bytes(void);
static size_t resident_bytes(void);

void
heaplimit_begin(void)
{
	static const MemLimitOps ops = {.claim = claim, .is_short = is_short};

	Assert(control_self() != NULL);
	heap.trimmed_bytes = SIZE_MAX;
	heap.first_bytes = resident_bytes();
	heap.trim_ms = -1;
	mmgr_set_limit(&ops, STEP_BYTES);
}

/* An idle backend trims once and then sleeps, whatever it still holds. */
int64_t
heaplimit_work(void)
{
	const bool was_short = heap.was_short;
	int64_t now_ms;

	/* senders that were held back must learn when the shortage is over */
	heap.was_short = workmem_is_short();
	if (unlikely(was_short) && !heap.was_short)
		return 0;
	if (likely(claimed_bytes() == 0 && heap.refused_ms == 0))
		return -1;
	now_ms = clock_coarse_ms();
	if (heap.refused_ms != 0 && now_ms >= heap.refused_ms + ASK_AGAIN_MS)
	{
		workmem_stop_waiting();
		heap.refused_ms = 0;
	}
	if (heap.trim_ms < 0)
		heap.trim_ms = now_ms + (workmem_is_short() ? RETRY_MS : KEEP_MS);
	if (now_ms < heap.trim_ms)
		return heap.trim_ms;
	trim();
	if (heap.was_short && !workmem_is_short())
		return 0;
	return workmem_is_short() || heap.refused_ms != 0 ? now_ms + ASK_AGAIN_MS :
														-1;
}

size_t
heaplimit_allocated_bytes(void)
{
#ifdef __SANITIZE_ADDRESS__
	return __sanitizer_get_current_allocated_bytes();
#else
	const struct mallinfo2 info = mallinfo2();

	return info.uordblks + info.hblkhd;
#endif
}

/* MemLimitOps.claim */
static size_t
claim(size_t bytes, bool must_succeed)
{
	size_t credit = heap.is_ending ? SIZE_MAX : try_claim(bytes);
	int64_t until_ms;

	if (likely(credit > 0))
		return credit;
	trim();
	until_ms = clock_coarse_ms() + MAX_WAIT_MS;
	while ((credit = try_claim(bytes)) == 0 && must_succeed)
		pause_or_end(until_ms);
	heap.refused_ms = clock_coarse_ms();
	return credit;
}

/* MemLimitOps.is_short.  The caller may wait until the shortage is over. */
static bool
is_short(void)
{
	heap.was_short |= workmem_is_short();
	return workmem_is_short();
}

/*
 * Make the claim cover `bytes` more.  Returns how much can be allocated until
 * the next measurement, or 0 if the server does not have the memory.
 */
static size_t
try_claim(size_t bytes)
{
	const size_t used = used_bytes();
	const size_t needed = used + size_min(bytes, server_budget.pool_bytes);
	/* a measurement takes longer when the heap is large */
	const size_t spare = needed / 16;

	if (needed + spare / 2 > ALLOWANCE_BYTES + claimed_bytes())
	{
		if (!workmem_claim(needed + spare + STEP_BYTES - ALLOWANCE_BYTES))
			return 0;
		if (workmem_is_short())
			heap.trim_ms = -1;
	}
	return size_max(ALLOWANCE_BYTES + claimed_bytes() - used,
					bytes + STEP_BYTES);
}

/*
 * Sleep before the next attempt.  Ends the process at until_ms, or if the
 * postmaster says so.  An orderly end is impossible in the middle of an
 * allocation.
 */
static void
pause_or_end(int64_t until_ms)
{
	/* different pauses keep two claims from colliding again and again */
	const struct timespec pause = {
		.tv_nsec = (RETRY_MS + control_own_slot() % 16) * 1000000L};
	sigset_t signals;

	sigemptyset(&signals);
	sigaddset(&signals, SIGINT);
	if (sigtimedwait(&signals, NULL, &pause) != SIGINT &&
		clock_coarse_ms() < until_ms)
		return;
	heap.is_ending = true;
	elog_fatal_hint(NULL, "Give the server more memory (memory_limit).",
					"closing the connection of %s: it needs %zu kB of memory, "
					"which the server does not have",
					control_self()->peer,
					(used_bytes() + workmem_wanted_bytes(control_own_slot())) /
						1024);
}

/* Return free pages to the kernel, and lower the claim to what remains. */
static void
trim(void)
{
	size_t used;

	(void) malloc_trim(0);
	ring_release_pages();
	heap.trimmed_bytes = SIZE_MAX;
	heap.trim_ms = -1;
	used = used_bytes();
	workmem_release(size_less(used + used / 16, ALLOWANCE_BYTES));
	mmgr_reset_credit();
}

/* This backend's claim, which comes on top of ALLOWANCE_BYTES. */
static size_t
claimed_bytes(void)
{
	return workmem_claimed_bytes(control_own_slot());
}

/* The memory that this backend has added since it was forked. */
static size_t
used_bytes(void)
{
	return size_less(resident_bytes(), heap.first_bytes) + ring_touched_bytes();
}

/* An estimate of the heap's pages.  Freed memory counts until trim(). */
static size_t
resident_bytes(void)
{
#ifdef __SANITIZE_ADDRESS__
	return heaplimit_allocated_bytes();
#else
	const struct mallinfo2 info = mallinfo2();

	/* a hole keeps the pages that it shares with its neighbours */
	if (heap.trimmed_bytes == SIZE_MAX)
		heap.trimmed_bytes =
			size_max(info.keepcost,
					 size_less(info.fordblks, info.ordblks * page_size()));
	heap.trimmed_bytes = size_min(heap.trimmed_bytes, info.fordblks);
	return info.arena - heap.trimmed_bytes + info.hblkhd;
#endif
}
