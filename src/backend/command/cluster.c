/*
 * cluster.c
 *    MemberAdd, MemberRemove, MemberUpdate and MemberPromote.
 *
 * Each is a log operation on the member table, and apply makes the final
 * decision (state/membership/change.c).  This file adds what only a running
 * member knows: which of the others are live, and how far they have replicated
 * the log.
 *
 *  barrier -> permit -> check -> propose -> wait for raft -> respond
 *                         ^         |
 *                         '---------'  once, if apply needs the active voters
 *
 * Active voters.  The connection to a machine that has just lost its power
 * looks healthy for seconds, so it does not prove that a voter can be spared.
 * Instead the change is first proposed without a list of active voters, and
 * apply refuses it.  A voter that stores this refused entry was live after the
 * request began.  The second proposal names these voters.
 */
#include "server.h"

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "lib/random.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "command/command.h"
#include "memberlist.h"
#include "request/handler.h"
#include "state/membership/change.h"
#include "state/membership/urls.h"
#include "storage/ipc/raftstatus.h"

typedef struct Change
{
	LogOp op;
	int64_t until_ms; /* when the current wait ends */
	/* an active voter has stored this index; 0: none needed yet */
	uint64_t probe_index;
	Buf active_voters;
} Change;

enum
{
	ADD_MEMBER = 2,
	ADD_MEMBERS = 3,

	CHANGE_MEMBERS = 2 /* of the other three responses */
};

/* interval for polling RaftStatus, whose changes nothing reports */
#define POLL_MS 10

static MemberChangeOp *change_create(Request *req, LogOpKind kind, uint64_t id);
static ReqResult change_begin(Request *req);
static ReqResult propose_when_fit(Request *req);
static ReqResult on_applied(Request *req, const Completion *done);
static ReqResult respond_when_followed(Request *req);
static ErrCode check_change(Change *change, const StoreVersion *v);
static bool may_pass_soon(const LogOp *op, ErrCode error);
static void collect_active_voters(Change *change);
static bool is_fit_to_grow(const StoreVersion *v);
static bool is_caught_up(uint64_t id);
static bool raft_has_followed(const LogOp *op);
static void put_response(Buf *out, const LogOp *op);
static void begin_wait(Change *change);
static Bytes normal_urls(MemContext *mcx, char *const *urls, size_t n);
static uint64_t choose_id(void);

ReqResult
command_member_add(Request *req)
{
	const Etcdserverpb__MemberAddRequest *message = req->message;
	MemberChangeOp *add = change_create(req, LOGOP_MEMBER_ADD, choose_id());

	add->is_learner = message->islearner;
	add->max_learners = (uint32_t) guc_max_learners;
	add->peer_urls =
		normal_urls(req->mcx, message->peerurls, message->n_peerurls);
	if (add->peer_urls.len == 0)
		return request_fail(req, ERR_MEMBER_BAD_URLS);
	/* Then the error is "unhealthy cluster", not a barrier timeout. */
	if (atomic_load(&raftstatus_get()->leader_id) == 0)
		return change_begin(req);
	return request_read_barrier(req, change_begin);
}

ReqResult
command_member_remove(Request *req)
{
	const Etcdserverpb__MemberRemoveRequest *message = req->message;

	change_create(req, LOGOP_MEMBER_REMOVE, message->id);
	return request_read_barrier(req, change_begin);
}

/* Invalid URLs are reported later, because an unknown member comes first. */
ReqResult
command_member_update(Request *req)
{
	const Etcdserverpb__MemberUpdateRequest *message = req->message;

	change_create(req, LOGOP_MEMBER_UPDATE, message->id)->peer_urls =
		normal_urls(req->mcx, message->peerurls, message->n_peerurls);
	return request_read_barrier(req, change_begin);
}

ReqResult
command_member_promote(Request *req)
{
	const Etcdserverpb__MemberPromoteRequest *message = req->message;

	change_create(req, LOGOP_MEMBER_PROMOTE, message->id);
	return request_read_barrier(req, change_begin);
}

/* ---- the steps of a change ---- */

/* Make the state of the request.  The caller completes the operation. */
static MemberChangeOp *
change_create(Request *req, LogOpKind kind, uint64_t id)
{
	Change *change = mcx_alloc0(req->mcx, sizeof(*change));

	change->op.kind = kind;
	change->op.change.id = id;
	change->op.change.is_strict = guc_strict_reconfig_check;
	buf_init(&change->active_voters, req->mcx);
	req->handler.state = change;
	return &change->op.change;
}

static ReqResult
change_begin(Request *req)
{
	Change *change = req->handler.state;
	ErrCode error = request_permit(req, &change->op);

	if (error != ERR_NONE)
		return request_fail(req, error);
	begin_wait(change);
	return propose_when_fit(req);
}

static ReqResult
propose_when_fit(Request *req)
{
	Change *change = req->handler.state;
	int64_t now_ms = clock_monotonic_ms();
	ErrCode error = check_change(change, store_pin());

	store_unpin();
	if (error == ERR_NONE)
		return request_propose(req, &change->op, on_applied);
	if (may_pass_soon(&change->op, error) && now_ms < change->until_ms)
		return request_wait_until(req, now_ms + POLL_MS, propose_when_fit);
	return request_fail(req, error);
}

static ReqResult
on_applied(Request *req, const Completion *done)
{
	Change *change = req->handler.state;

	begin_wait(change);
	if (done->error == ERR_UNHEALTHY && change->probe_index == 0)
	{
		change->probe_index = store_pin()->applied_index;
		store_unpin();
		return propose_when_fit(req);
	}
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	put_response(&req->response.body, &change->op);
	change->until_ms = clock_monotonic_ms() + guc_request_timeout_ms();
	return respond_when_followed(req);
}

/*
 * An operator may switch a machine off as soon as its removal is answered.  So
 * a change that raft has not followed in time is a timeout, although it stays
 * in the table and the leader goes on with it.
 */
static ReqResult
respond_when_followed(Request *req)
{
	const Change *change = req->handler.state;
	int64_t now_ms = clock_monotonic_ms();

	if (raft_has_followed(&change->op))
		return REQ_DONE;
	if (now_ms >= change->until_ms)
		return request_fail(req, ERR_TIMEOUT);
	return request_wait_until(req, now_ms + POLL_MS, respond_when_followed);
}

/* ---- the state of the other members ---- */

/* ERR_NONE: the change is to be proposed now. */
static ErrCode
check_change(Change *change, const StoreVersion *v)
{
	const LogOp *op = &change->op;
	ErrCode error;

	if (change->probe_index != 0)
		collect_active_voters(change);
	error = member_check_change(v, op);
	if (error == ERR_UNHEALTHY && change->probe_index == 0)
		return ERR_NONE;
	if (op->kind == LOGOP_MEMBER_ADD && op->change.is_strict &&
		error != ERR_MEMBER_NOT_ENOUGH_STARTED && !is_fit_to_grow(v))
		return ERR_UNHEALTHY;
	if (op->kind == LOGOP_MEMBER_PROMOTE && error == ERR_NONE &&
		!is_caught_up(op->change.id))
		return ERR_LEARNER_NOT_READY;
	return error;
}

/* The status of a member that has just started or caught up may lag. */
static bool
may_pass_soon(const LogOp *op, ErrCode error)
{
	return error == ERR_UNHEALTHY || error == ERR_LEARNER_NOT_READY ||
		   (error == ERR_MEMBER_NOT_ENOUGH_STARTED &&
			op->kind == LOGOP_MEMBER_ADD);
}

/* Sort the voters of the raft configuration into active and silent ones. */
static void
collect_active_voters(Change *change)
{
	const RaftStatus *status = raftstatus_get();
	MemberChangeOp *op = &change->op.change;

	Assert(change->probe_index != 0);
	change->active_voters.len = 0;
	op->nsilent = 0;
	for (size_t i = 0; i < lengthof(status->members); i++)
	{
		const MemberStatus *member = &status->members[i];
		uint64_t id = atomic_load(&member->id);

		if (id == 0 || !atomic_load(&member->is_voter))
			continue;
		/* An updated member keeps its vote, and may be unreachable. */
		if (id == op->id)
			op->nsilent += change->op.kind == LOGOP_MEMBER_UPDATE;
		else if (id == atomic_load(&status->member_id) ||
				 atomic_load(&member->match_index) >= change->probe_index)
			buf_put_u64(&change->active_voters, id);
		else
			op->nsilent++;
	}
	op->active_voter_ids = buf_bytes(&change->active_voters);
}

/*
 * Would the connected voters be a majority with one more voter that is silent?
 * A new member cannot stop the cluster, because it gets its vote only when it
 * has caught up.  So the connections need not have lasted for any time.
 */
static bool
is_fit_to_grow(const StoreVersion *v)
{
	const RaftStatus *status = raftstatus_get();
	uint32_t nvoters = member_count(v, 0).voters;
	uint32_t nconnected = raftstatus_connected_voters();

	return atomic_load(&status->leader_id) != 0 &&
		   (nvoters == 1 || nconnected > (nvoters + 1) / 2);
}

static bool
is_caught_up(uint64_t id)
{
	const MemberStatus *member = member_status(id);

	return member != NULL && atomic_load(&member->is_caught_up);
}

static bool
raft_has_followed(const LogOp *op)
{
	const RaftStatus *status = raftstatus_get();
	const MemberStatus *member = member_status(op->change.id);

	if (op->kind == LOGOP_MEMBER_ADD)
		return member != NULL;
	if (op->kind == LOGOP_MEMBER_PROMOTE)
		return member != NULL && atomic_load(&member->is_voter);
	if (op->kind == LOGOP_MEMBER_UPDATE)
		return true;
	Assert(op->kind == LOGOP_MEMBER_REMOVE);
	return member == NULL ||
		   (op->change.id == atomic_load(&status->member_id) &&
			atomic_load(&status->is_removed));
}

/* ---- small parts ---- */

static void
put_response(Buf *out, const LogOp *op)
{
	bool is_add = op->kind == LOGOP_MEMBER_ADD;
	MemberInfo added = {
		.id = op->change.id,
		.is_learner = op->change.is_learner,
		.peer_urls = op->change.peer_urls,
	};

	if (is_add)
		memberlist_put_one(out, ADD_MEMBER, &added);
	memberlist_put_all(out, is_add ? ADD_MEMBERS : CHANGE_MEMBERS, store_pin());
	store_unpin();
}

/* A member that is silent for an election timeout counts as down. */
static void
begin_wait(Change *change)
{
	change->until_ms = clock_monotonic_ms() + guc_election_timeout;
}

/* Empty if the URLs are invalid. */
static Bytes
normal_urls(MemContext *mcx, char *const *urls, size_t n)
{
	Buf list;
	Buf normal;
	Url url;

	buf_init(&list, mcx);
	buf_init(&normal, mcx);
	for (size_t i = 0; i < n; i++)
	{
		/* One by one, or a URL with a comma would pass as two. */
		if (i == URLS_MAX || !urls_parse_peer(bytes_from_cstr(urls[i]), &url))
			return BYTES_EMPTY;
		buf_printf(&list, "%s,", urls[i]);
	}
	return urls_normalize(buf_bytes(&list), &normal) ? buf_bytes(&normal) :
													   BYTES_EMPTY;
}

/* The top bit is set, because etcdctl pads shorter ids with blanks. */
static uint64_t
choose_id(void)
{
	return random_uint64() | UINT64_C(1) << 63;
}
