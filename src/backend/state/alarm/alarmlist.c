/*
 * alarmlist.c
 *    The alarms that clients see: the stored ones, and NOSPACE for each member
 *    that refuses users because its store is full.
 *
 * Maintenance jobs for etcd wait for NOSPACE.  But an ordinary user must not
 * raise the stored alarm, which would stop root, outlast its cause, and fail
 * /health.  So that NOSPACE is derived from the members' conditions.  It
 * forbids nothing and ends by itself, and disarming it has no effect.
 *
 * Apply must not use this file, because members learn conditions at different
 * times.
 */
#include "server.h"

/* this layer and below */
#include "state/alarm/alarm.h"
#include "storage/ipc/raftstatus.h"

static bool next_stored(const StoreVersion *v, AlarmCursor *cursor);
static bool refuses_users(const StoreVersion *v, const MemberStatus *member);

/*
 * Move the cursor to the next alarm; false if there is none.  A stored NOSPACE
 * already says that puts are refused, so no other one is listed beside it.
 */
bool
alarmlist_next(const StoreVersion *v, AlarmCursor *cursor)
{
	if (next_stored(v, cursor))
		return true;
	if (alarm_is_on(v, ALARM_NO_SPACE))
		return false;
	while (cursor->nmembers < STATUS_MAX_MEMBERS)
	{
		const MemberStatus *member =
			&raftstatus_get()->members[cursor->nmembers++];

		cursor->member_id = atomic_load(&member->id);
		cursor->type = ALARM_NO_SPACE;
		if (cursor->member_id != 0 && refuses_users(v, member))
			return true;
	}
	return false;
}

/* Would alarmlist_next() return an alarm of this type? */
bool
alarmlist_has(const StoreVersion *v, AlarmType type)
{
	AlarmCursor cursor = {0};

	while (alarmlist_next(v, &cursor))
	{
		if (cursor.type == type)
			return true;
	}
	return false;
}

/* The part of alarmlist_next() for the replicated alarms. */
static bool
next_stored(const StoreVersion *v, AlarmCursor *cursor)
{
	const CowItem *item;
	const AlarmEntry *alarm;

	if (cursor->nstored == v->alarms.nitems)
		return false;
	item = cursor->nstored++ == 0 ?
			   cowtree_seek(&v->alarms, &cursor->stored, BYTES_EMPTY) :
			   cowtree_next(&cursor->stored);
	Assert(item != NULL);
	alarm = container_of(item, AlarmEntry, item);
	cursor->member_id = alarm->member_id;
	cursor->type = alarm->type;
	return true;
}

/*
 * Does this member refuse its users for a full store?  One that has no clients
 * does not: it may be set aside, or may not have applied a compaction yet.
 *
 * Conditions are polled.  This member's own store is examined instead, so that
 * a client that was just refused finds the alarm.
 */
static bool
refuses_users(const StoreVersion *v, const MemberStatus *member)
{
	const ConditionSet conditions = raftstatus_member_conditions(member);

	if ((member_condition(conditions).effects & EFFECT_NO_SERVICE) != 0)
		return false;
	if ((conditions & CONDITION_MEMORY_FULL) != 0)
		return true;
	return member->id == raftstatus_get()->member_id ?
			   raftstatus_is_full_for_users(v) :
			   (conditions & CONDITION_NEARLY_FULL) != 0;
}
