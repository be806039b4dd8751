/*
 * fence.c
 *    Stops and resumes the writes of the old cluster, by its alarm CORRUPT.
 *
 * An alarm names a member, and etcd refuses writes while any such alarm is on.
 * The fence names the follower's session instead of a member.  So a delayed
 * request to lift one fence cannot lift that of a later switch, and a real
 * alarm is never disarmed.  On the way back, Claviger is fenced in the same
 * way, with ALARM_FENCE_ID in place of a session.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "state/alarm/alarm.h"

/* this program */
#include "follow.h"

#define ACTION(name) ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__##name

static uint64_t find_abandoned(Follower *f);
static Etcdserverpb__AlarmResponse *call_alarm(
	Side *side, Etcdserverpb__AlarmRequest__AlarmAction action, uint64_t id);

/* When this returns, etcd's revision and leases no longer change. */
void
fence_raise(Side *from, uint64_t session)
{
	if (call_alarm(from, ACTION(ACTIVATE), session) == NULL)
		side_give_up(from);
}

/*
 * The caller knows that no promotion relies on this fence.  Harmless if it was
 * never raised.
 */
void
fence_lift(Side *from, uint64_t session)
{
	if (call_alarm(from, ACTION(DEACTIVATE), session) == NULL)
		elog_fatal_hint(
			NULL,
			from->is_claviger ?
				NULL :
				"If etcd is fenced, run \"clav_follow abort\" when it is reachable again.",
			"%s", remote_error(from->remote));
	elog_write(
		LOG_LEVEL_WARNING, NULL, from->is_claviger ? NULL : HINT_REVIEW_USERS,
		"the fence was lifted: %s accepts writes again", side_name(from));
}

/* End the program unless this user may change alarms. */
void
fence_check_permission(Side *from, uint64_t session)
{
	/* no fence has this number */
	if (call_alarm(from, ACTION(DEACTIVATE), session | UINT32_MAX) == NULL)
		side_give_up(from);
}

/* Lift the fences of this copy's earlier sessions, which cannot promote. */
void
fence_lift_abandoned(Follower *f)
{
	uint64_t session;

	Assert(f->state.phase == FOLLOW_COPYING ||
		   f->state.phase == FOLLOW_STREAMING);
	while ((session = find_abandoned(f)) != 0)
		fence_lift(&f->from, session);
}

/*
 * Is the session's fence etcd's only alarm?  Another may be a switch to a
 * second cluster, or NOSPACE, with which etcd 3.4 deletes keys again.  Returns
 * false if etcd does not answer.
 */
bool
fence_read(Side *from, uint64_t session, bool *is_intact)
{
	const Etcdserverpb__AlarmResponse *list = call_alarm(from, ACTION(GET), 0);

	*is_intact = list != NULL && list->n_alarms == 1 &&
				 list->alarms[0]->memberid == session &&
				 list->alarms[0]->alarm == ETCDSERVERPB__ALARM_TYPE__CORRUPT;
	return list != NULL;
}

/* Does the cluster have this fence, and no other alarm? */
bool
fence_is_raised(Side *side, uint64_t id)
{
	bool is_intact;

	if (!fence_read(side, id, &is_intact))
		side_give_up(side);
	return is_intact;
}

/*
 * End the program if the cluster has an alarm.  etcd 3.4 would accept writes
 * again when its alarm NOSPACE is disarmed, in spite of the fence.
 */
void
fence_check_no_alarms(Side *side)
{
	const Etcdserverpb__AlarmResponse *list = call_alarm(side, ACTION(GET), 0);

	if (list == NULL)
		side_give_up(side);
	if (list->n_alarms > 0)
		elog_fatal_hint(
			NULL,
			"Resolve the alarm first.  CORRUPT may be the fence of a switch to another cluster.",
			"\"%s\" has the alarm %s for member %" PRIx64,
			side->options.endpoint, alarm_name(list->alarms[0]->alarm),
			list->alarms[0]->memberid);
}

/* The session of an abandoned fence, or 0. */
static uint64_t
find_abandoned(Follower *f)
{
	const Etcdserverpb__AlarmResponse *list =
		call_alarm(&f->from, ACTION(GET), 0);

	if (list == NULL)
		side_give_up(&f->from);
	for (size_t i = 0; i < list->n_alarms; i++)
	{
		const uint64_t id = list->alarms[i]->memberid;

		if (list->alarms[i]->alarm == ETCDSERVERPB__ALARM_TYPE__CORRUPT &&
			id >> 32 == f->state.session >> 32 && id < f->state.session)
			return id;
	}
	return 0;
}

/* List all alarms, or change the alarm CORRUPT with this id. */
static Etcdserverpb__AlarmResponse *
call_alarm(Side *side, Etcdserverpb__AlarmRequest__AlarmAction action,
		   uint64_t id)
{
	Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;

	Assert((action == ACTION(GET)) == (id == 0));
	request.action = action;
	request.memberid = id;
	if (id != 0)
		request.alarm = ETCDSERVERPB__ALARM_TYPE__CORRUPT;
	return side_call(side, "/etcdserverpb.Maintenance/Alarm", &request.base,
					 &etcdserverpb__alarm_response__descriptor);
}
