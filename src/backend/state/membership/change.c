/*
 * change.c
 *    The rules for adding, removing, updating and promoting members.
 *
 * Apply judges each change on the table as the entries before it have left it.
 * So two changes that are harmless one by one, and were requested at different
 * members, cannot do harm together.  The rules read only the entry and the
 * table: the settings of the proposing member and its list of the active voters
 * travel in the entry (MemberChangeOp).
 *
 * The order of the errors is etcd's.
 */
#include "server.h"

/* this layer and below */
#include "state/membership/change.h"
#include "state/membership/urls.h"
#include "storage/ipc/raftstatus.h"

static ErrCode check_add(const StoreVersion *v, const MemberChangeOp *change);
static ErrCode check_remove(const StoreVersion *v, const MemberChangeOp *change,
							const MemberInfo *member);
static ErrCode check_update(const StoreVersion *v, const MemberChangeOp *change,
							const MemberInfo *member);
static ErrCode check_active_voters(const StoreVersion *v,
								   const MemberChangeOp *change);
static bool is_active_voter(const MemberChangeOp *change, uint64_t id);
static bool is_started_voter(const MemberInfo *member);
static bool urls_are_normal(Bytes urls);
static bool urls_are_taken(const StoreVersion *v, const MemberChangeOp *change);

/*
 * Count learners, voters and started voters, leaving out the member except_id.
 */
MemberCounts
member_count(const StoreVersion *v, uint64_t except_id)
{
	MemberCounts counts = {0};

	COWTREE_FOREACH (item, &v->members)
	{
		MemberInfo member = member_info(container_of(item, MemberEntry, item));

		if (member.id == except_id)
			continue;
		counts.learners += member.is_learner;
		counts.voters += !member.is_learner;
		counts.started += is_started_voter(&member);
	}
	return counts;
}

/*
 * Would this change of the members be accepted in this version?  Changes
 * nothing.
 */
ErrCode
member_check_change(const StoreVersion *v, const LogOp *op)
{
	const MemberEntry *entry = member_find(v, op->change.id);
	MemberInfo member;

	if (op->kind == LOGOP_MEMBER_ADD)
		return check_add(v, &op->change);
	if (entry == NULL)
		return ERR_MEMBER_NOT_FOUND;
	member = member_info(entry);
	if (op->kind == LOGOP_MEMBER_REMOVE)
		return check_remove(v, &op->change, &member);
	if (op->kind == LOGOP_MEMBER_UPDATE)
		return check_update(v, &op->change, &member);
	Assert(op->kind == LOGOP_MEMBER_PROMOTE);
	return member.is_learner ? ERR_NONE : ERR_MEMBER_NOT_LEARNER;
}

/*
 * Carry out a change that member_check_change() has accepted.  Returns the
 * member's new entry.
 */
const MemberEntry *
member_change(StoreVersion *draft, const LogOp *op)
{
	const MemberChangeOp *change = &op->change;
	MemberInfo member = {.id = change->id, .is_learner = change->is_learner};

	if (op->kind == LOGOP_MEMBER_REMOVE)
		return member_remove(draft, change->id);
	if (op->kind != LOGOP_MEMBER_ADD)
		member = member_info(member_find(draft, change->id));
	if (op->kind == LOGOP_MEMBER_PROMOTE)
		member.is_learner = false;
	else
		member.peer_urls = change->peer_urls;
	member_put(draft, &member);
	return member_find(draft, change->id);
}

/*
 * The rules for a new member.  In strict mode the started voters must remain a
 * majority, unless there is only one voter.
 */
static ErrCode
check_add(const StoreVersion *v, const MemberChangeOp *change)
{
	MemberCounts counts = member_count(v, 0);

	if (!urls_are_normal(change->peer_urls))
		return ERR_MEMBER_BAD_URLS;
	/* A first member without a record could never publish one afterwards. */
	if (counts.voters == 0)
		return ERR_MEMBER_NOT_ENOUGH_STARTED;
	if (change->is_strict && !change->is_learner && counts.voters > 1 &&
		counts.started <= (counts.voters + 1) / 2)
		return ERR_MEMBER_NOT_ENOUGH_STARTED;
	if (change->id == 0 || member_find(v, change->id) != NULL ||
		member_find_removed(v, change->id) != NULL)
		return ERR_MEMBER_EXIST;
	if (urls_are_taken(v, change))
		return ERR_PEER_URL_EXIST;
	if (change->is_learner && counts.learners >= change->max_learners)
		return ERR_TOO_MANY_LEARNERS;
	if (v->members.nitems >= STATUS_MAX_MEMBERS)
		return ERR_TOO_MANY_MEMBERS;
	return ERR_NONE;
}

/*
 * A started voter must remain.  In strict mode, removing a started voter must
 * leave a started majority.
 */
static ErrCode
check_remove(const StoreVersion *v, const MemberChangeOp *change,
			 const MemberInfo *member)
{
	MemberCounts rest = member_count(v, member->id);

	if (member->is_learner)
		return ERR_NONE;
	if (rest.started == 0)
		return ERR_MEMBER_NOT_ENOUGH_STARTED;
	if (change->is_strict && is_started_voter(member) &&
		rest.started <= rest.voters / 2)
		return ERR_MEMBER_NOT_ENOUGH_STARTED;
	return check_active_voters(v, change);
}

/*
 * A voter that keeps none of its addresses is cut off until it listens on a new
 * one.  The others must be able to correct a wrong address without that voter.
 */
static ErrCode
check_update(const StoreVersion *v, const MemberChangeOp *change,
			 const MemberInfo *member)
{
	if (!urls_are_normal(change->peer_urls))
		return ERR_MEMBER_BAD_URLS;
	if (urls_are_taken(v, change))
		return ERR_PEER_URL_EXIST;
	if (!change->is_strict || !is_started_voter(member) ||
		member_count(v, member->id).started == 0 ||
		urls_overlap(member->peer_urls, change->peer_urls))
		return ERR_NONE;
	return check_active_voters(v, change);
}

/*
 * Do the active voters remain a majority?  An active voter that has been
 * removed meanwhile does not count.  A silent voter counts even then, because
 * the leader may take it out of the raft configuration last.
 */
static ErrCode
check_active_voters(const StoreVersion *v, const MemberChangeOp *change)
{
	uint32_t nactive = 0;

	COWTREE_FOREACH (item, &v->members)
	{
		const MemberEntry *member = container_of(item, MemberEntry, item);

		if (member->id != change->id && !member->is_learner &&
			is_active_voter(change, member->id))
			nactive++;
	}
	return nactive > change->nsilent ? ERR_NONE : ERR_UNHEALTHY;
}

static bool
is_active_voter(const MemberChangeOp *change, uint64_t id)
{
	Cursor cur = cursor_make(change->active_voter_ids);
	uint64_t voter;

	while (cursor_get_u64(&cur, &voter))
	{
		if (voter == id)
			return true;
	}
	return false;
}

/* The name does not tell: the first members have theirs from the beginning. */
static bool
is_started_voter(const MemberInfo *member)
{
	return !member->is_learner && member->client_urls.len > 0;
}

static bool
urls_are_normal(Bytes urls)
{
	Buf normal;
	bool is_normal;

	buf_init(&normal, NULL);
	is_normal =
		urls_normalize(urls, &normal) && bytes_equal(urls, buf_bytes(&normal));
	buf_free(&normal);
	return is_normal;
}

/* Does another member have one of the peer URLs of the change? */
static bool
urls_are_taken(const StoreVersion *v, const MemberChangeOp *change)
{
	COWTREE_FOREACH (item, &v->members)
	{
		MemberInfo other = member_info(container_of(item, MemberEntry, item));

		if (other.id != change->id &&
			urls_overlap(other.peer_urls, change->peer_urls))
			return true;
	}
	return false;
}
