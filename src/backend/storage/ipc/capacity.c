/*
 * capacity.c
 *    Combines the quota and the memory into one capacity and one used size.
 *
 *   0                                        capacity
 *   |------------- all users ------------------|-- last request --|-- root --|
 *                                              '------ root's reserve -------'
 *
 * Users without the role root are refused once the used size has reached the
 * capacity.  That depends on the data alone, so the alarm NOSPACE can show it
 * (state/alarm/alarmlist.c).  See doc/internals/design/quota.md.
 */
#include "server.h"

/* this layer and below */
#include "storage/ipc/capacity.h"

static uint64_t half_reserve(uint64_t capacity);
static uint64_t usable_memory(const StoreSize *size);

/* The result is in bytes, and at least 1. */
uint64_t
capacity_bytes(const StoreSize *size)
{
	Assert(size->quota_bytes > 0 && size->quota_bytes <= INT64_MAX);
	return size_min(size->quota_bytes, usable_memory(size));
}

/*
 * The stored bytes or, if the memory is fuller, the same fraction of the
 * capacity.  Both grow in proportion to the data, as forecasts assume.
 */
uint64_t
capacity_used_bytes(const StoreSize *size)
{
	const double fraction =
		(double) size->memory_bytes / (double) usable_memory(size);

	return size_max(size->stored_bytes,
					(uint64_t) (fraction * (double) capacity_bytes(size)));
}

/* Is all of the capacity used? */
bool
capacity_is_reached(const StoreSize *size)
{
	return capacity_used_bytes(size) >= capacity_bytes(size);
}

/*
 * The request that fills the store may take half of root's reserve.  If it had
 * to fit, users would be refused while the store is not yet shown as full.
 */
ErrCode
capacity_admit(const StoreSize *size, uint64_t claim)
{
	const uint64_t capacity = capacity_bytes(size);
	StoreSize after = *size;

	Assert(claim > 0);
	after.stored_bytes += claim;
	/* errs on the safe side for a long author's name, which is stored once */
	after.memory_bytes += CAPACITY_MEMORY_PER_CLAIM * claim;
	if (!capacity_is_reached(size) &&
		capacity_used_bytes(&after) <= capacity + half_reserve(capacity))
		return ERR_NONE;
	return after.stored_bytes > size->quota_bytes ? ERR_USER_QUOTA_EXCEEDED :
													ERR_USER_STORE_FULL;
}

/*
 * No member knows what the others have just admitted, so they divide half of
 * the room.  The other half is for the one request by which each may exceed its
 * part.  A full store still has a part, so that root's writes stay concurrent.
 */
uint64_t
capacity_unapplied_limit(const StoreSize *size, uint64_t nmembers)
{
	const uint64_t capacity = capacity_bytes(size);
	const uint64_t room =
		size_less(capacity, capacity_used_bytes(size)) + half_reserve(capacity);

	Assert(nmembers > 0);
	return size_max(room / 2 / CAPACITY_MEMORY_PER_CLAIM / nmembers, 1);
}

/* The part of root's reserve that users may reach, in bytes. */
static uint64_t
half_reserve(uint64_t capacity)
{
	return capacity / CAPACITY_ROOT_PART / 2;
}

/* The memory for data without root's reserve, in bytes; at least 1. */
static uint64_t
usable_memory(const StoreSize *size)
{
	const uint64_t limit = size->memory_limit_bytes;

	return size_max(limit - limit / CAPACITY_ROOT_PART, 1);
}
