/*
 * workmem.c
 *    Accounts for the memory of all backends together.
 *
 * There is no shared counter, which a crash could leave wrong.  A backend
 * writes its claim into its own slot, adds up all slots, and takes the claim
 * back if the sum is too large.  Concurrent claims therefore never exceed the
 * limit, although all of them may fail.
 *
 * Backends that each hold a part of what they need could wait for each other
 * forever.  So the last Budget.request_bytes are a reserve, which one backend
 * uses at a time, in the order in which they began to wait.  But a user who
 * holds most of the claimed memory comes last.
 *
 * A compromised backend can write anything into its slot.  If it claims too
 * much, the postmaster closes it.  If it claims too little, the kernel's OOM
 * killer is the last defence.
 */
#include "server.h"

/* lib and utils */
#include "utils/budget.h"
#include "utils/clock.h"

/* this layer and below */
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/workmem.h"

/* a backend has the reserve to itself for at most this time */
#define RESERVE_MS 1000
/* a waiter that has not repeated its claim in this time does not hold others up
 */
#define RETRY_MS 250
/* claims leave this much for new connections, in addition to the reserve */
#define ADMISSION_BYTES (2 * BUDGET_CONNECTION_BYTES)

static bool is_short;
static bool has_waited; /* for a part of the present claim */

static bool is_backend(uint32_t slot);
static bool must_yield(int64_t free_bytes, int64_t now_ms);
static bool is_queued(uint32_t slot, int64_t free_bytes, int64_t now_ms);
static bool take_reserve(int64_t free_bytes, int64_t now_ms);
static bool is_recent(const _Atomic int64_t *time_ms, int64_t now_ms,
					  int64_t within_ms);
static int64_t check_shortage(void);

/* A store beyond its share does not keep the administrator out. */
size_t
workmem_limit_bytes(void)
{
	return server_budget.pool_bytes -
		   size_min(atomic_load(&raftstatus_get()->store_pool_bytes),
					server_budget.store_bytes);
}

uint32_t
workmem_max_connections(void)
{
	return (uint32_t) size_min(
		control_sizes()->max_connections,
		budget_count_connections(&server_budget, workmem_limit_bytes()));
}

int64_t
workmem_free_bytes(void)
{
	int64_t bytes = (int64_t) workmem_limit_bytes();

	for (uint32_t slot = 0; slot < control_slots_used(); slot++)
		if (is_backend(slot))
			bytes -= (int64_t) (BUDGET_CONNECTION_BYTES +
								workmem_claimed_bytes((int) slot));
	return bytes;
}

/*
 * Connections that have not authenticated would be closed.  session/heaplimit.c
 * adds a sixteenth to a claim.
 */
bool
workmem_can_fit(size_t bytes)
{
	size_t needed =
		bytes + bytes / 16 + server_budget.request_bytes + ADMISSION_BYTES;

	for (uint32_t slot = 0; slot < control_slots_used(); slot++)
		if (is_backend(slot) &&
			atomic_load(&control_slot((int) slot)->claims_identity))
			needed += BUDGET_CONNECTION_BYTES;
	return bytes <= server_budget.request_bytes ||
		   needed <= workmem_limit_bytes();
}

size_t
workmem_claimed_bytes(int slot)
{
	return (size_t) atomic_load(&control_slot(slot)->work_mem.claimed_kb) *
		   1024;
}

size_t
workmem_wanted_bytes(int slot)
{
	return (size_t) atomic_load(&control_slot(slot)->work_mem.wanted_kb) * 1024;
}

/* A claim that cannot succeed is not published, so that it fails no others. */
bool
workmem_claim(size_t bytes)
{
	WorkMemClaim *own = &control_self()->work_mem;
	const uint32_t old_kb = atomic_load(&own->claimed_kb);
	const uint32_t new_kb = (uint32_t) size_min(bytes / 1024 + 1, UINT32_MAX);
	const int64_t more = ((int64_t) new_kb - old_kb) * 1024;
	const int64_t now_ms = clock_coarse_ms();
	const int64_t free_bytes = check_shortage();
	int64_t to_leave =
		(int64_t) (server_budget.request_bytes + ADMISSION_BYTES);
	const bool wants_reserve = free_bytes - more < to_leave &&
							   bytes <= 2 * server_budget.request_bytes &&
							   !must_yield(free_bytes, now_ms);

	Assert(more >= 0);
	if (atomic_load(&own->wanted_kb) == 0)
		atomic_store(&own->waiting_since_ms, now_ms);
	if (wants_reserve && free_bytes >= more && take_reserve(free_bytes, now_ms))
		to_leave = 0;
	if (free_bytes - more >= to_leave)
	{
		atomic_store(&own->claimed_kb, new_kb);
		if (check_shortage() >= to_leave)
		{
			has_waited |= atomic_exchange(&own->wanted_kb, 0) != 0;
			return true;
		}
		atomic_store(&own->claimed_kb, old_kb);
	}
	atomic_store(&own->wanted_kb, new_kb - old_kb);
	atomic_store(&own->queued_ms, wants_reserve ? now_ms : 0);
	is_short = true;
	return false;
}

void
workmem_stop_waiting(void)
{
	atomic_store(&control_self()->work_mem.wanted_kb, 0);
}

/* A backend that gives half of its memory back has finished its request. */
void
workmem_release(size_t bytes)
{
	WorkMemClaim *own = &control_self()->work_mem;
	const size_t claimed = workmem_claimed_bytes(control_own_slot());

	if (bytes < claimed)
		atomic_store(&own->claimed_kb,
					 (uint32_t) (align_up(bytes, 1024) / 1024));
	if (bytes <= claimed / 2)
		atomic_store(&own->reserve_ms, 0);
	if (bytes <= claimed / 2 && has_waited && atomic_load(&own->wanted_kb) == 0)
	{
		atomic_store(&own->served_ms, clock_coarse_ms());
		has_waited = false;
	}
	if (bytes == 0)
		is_short = false;
	else if (is_short)
		(void) check_shortage();
}

bool
workmem_is_short(void)
{
	return is_short;
}

/* Does a backend own this slot? */
static bool
is_backend(uint32_t slot)
{
	return slot >= control_sizes()->auxiliary_slots &&
		   control_slot_is_owned((int) slot);
}

/*
 * Must this backend leave the reserve to another user?  Otherwise a user whose
 * clients do not read would get each byte that their eviction has freed.
 */
static bool
must_yield(int64_t free_bytes, int64_t now_ms)
{
	const uint64_t user = atomic_load(&control_self()->counted_user);
	size_t own_bytes = 0;
	size_t others_bytes = 0;
	bool other_waits = false;

	if (user == 0 ||
		is_recent(&control_self()->work_mem.reserve_ms, now_ms, RESERVE_MS))
		return false;
	for (uint32_t slot = 0; slot < control_slots_used(); slot++)
	{
		if (!is_backend(slot))
			continue;
		if (atomic_load(&control_slot((int) slot)->counted_user) == user)
			own_bytes += workmem_claimed_bytes((int) slot);
		else
		{
			others_bytes += workmem_claimed_bytes((int) slot);
			other_waits |= is_queued(slot, free_bytes, now_ms);
		}
	}
	return other_waits && own_bytes > others_bytes;
}

/* Does this backend wait for the reserve, and would that be enough for it? */
static bool
is_queued(uint32_t slot, int64_t free_bytes, int64_t now_ms)
{
	const int64_t wanted = (int64_t) workmem_wanted_bytes((int) slot);

	return wanted > 0 && wanted <= free_bytes &&
		   is_recent(&control_slot((int) slot)->work_mem.queued_ms, now_ms,
					 RETRY_MS);
}

/*
 * May this backend use the reserve?  It may not while another one does, or has
 * waited longer for an amount that is available.
 */
static bool
take_reserve(int64_t free_bytes, int64_t now_ms)
{
	WorkMemClaim *own = &control_self()->work_mem;
	const int64_t since_ms = atomic_load(&own->waiting_since_ms);

	if (is_recent(&own->reserve_ms, now_ms, RESERVE_MS))
		return true;
	atomic_store(&own->reserve_ms, now_ms);
	for (uint32_t slot = 0; slot < control_slots_used(); slot++)
	{
		const WorkMemClaim *other = &control_slot((int) slot)->work_mem;

		if (!is_backend(slot) || other == own)
			continue;
		if (is_recent(&other->reserve_ms, now_ms, RESERVE_MS) ||
			(is_queued(slot, free_bytes, now_ms) &&
			 atomic_load(&other->waiting_since_ms) < since_ms))
		{
			atomic_store(&own->reserve_ms, 0);
			return false;
		}
	}
	return true;
}

/* The other process may have read the clock a little later than this one. */
static bool
is_recent(const _Atomic int64_t *time_ms, int64_t now_ms, int64_t within_ms)
{
	const int64_t then_ms = atomic_load(time_ms);

	return then_ms > now_ms - within_ms && then_ms < now_ms + within_ms;
}

/* Update is_short, and return workmem_free_bytes(). */
static int64_t
check_shortage(void)
{
	const int64_t free_bytes = workmem_free_bytes();

	is_short = free_bytes < (int64_t) (server_budget.request_bytes / 2 * 3);
	return free_bytes;
}
