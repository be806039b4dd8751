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

static AlarmType harmless_alarm(const Side *side);
static void check_alarms(Side *side, AlarmType ignored);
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
 * Is the session's fence the only alarm that matters?  Another may be a switch
 * to a second cluster.  Returns false if the cluster does not answer.
 */
bool
fence_read(Side *from, uint64_t session, bool *is_intact)
{
	const Etcdserverpb__AlarmResponse *list = call_alarm(from, ACTION(GET), 0);
	size_t nfences = 0;
	size_t nothers = 0;

	for (size_t i = 0; list != NULL && i < list->n_alarms; i++)
	{
		const AlarmType type = (AlarmType) list->alarms[i]->alarm;

		if (type == ALARM_CORRUPT && list->alarms[i]->memberid == session)
			nfences++;
		else if (type != harmless_alarm(from))
			nothers++;
	}
	*is_intact = nfences == 1 && nothers == 0;
	return list != NULL;
}

/* Does the cluster have this fence, and no other alarm that matters? */
bool
fence_is_raised(Side *side, uint64_t id)
{
	bool is_intact;

	if (!fence_read(side, id, &is_intact))
		side_give_up(side);
	return is_intact;
}

/* End the program if the cluster has an alarm that a fence cannot tolerate. */
void
fence_check_can_raise(Side *side)
{
	check_alarms(side, harmless_alarm(side));
}

/* End the program if the cluster that is to take over has any alarm. */
void
fence_check_no_alarms(Side *side)
{
	check_alarms(side, ALARM_NONE);
}

/*
 * The alarm that does not affect a fence, or ALARM_NONE.  In spite of a fence,
 * etcd 3.4 deletes keys during NOSPACE, and accepts writes when that is
 * disarmed.  Claviger does neither, and shows NOSPACE while its store is full.
 */
static AlarmType
harmless_alarm(const Side *side)
{
	return side->is_claviger ? ALARM_NO_SPACE : ALARM_NONE;
}

/* End the program if the cluster has an alarm of any type but the given one. */
static void
check_alarms(Side *side, AlarmType ignored)
{
	const Etcdserverpb__AlarmResponse *list = call_alarm(side, ACTION(GET), 0);

	if (list == NULL)
		side_give_up(side);
	for (size_t i = 0; i < list->n_alarms; i++)
	{
		if ((AlarmType) list->alarms[i]->alarm != ignored)
			elog_fatal_hint(
				NULL,
				"Resolve the alarm first.  CORRUPT may be the fence of a switch to another cluster.",
				"\"%s\" has the alarm %s for member %" PRIx64,
				side->options.endpoint, alarm_name(list->alarms[i]->alarm),
				list->alarms[i]->memberid);
	}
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
