/*
 * election.c
 *    v3electionpb: Campaign, Proclaim, Resign, Leader, Observe.
 *
 * The leader is the client that has created the first of the keys below the
 * name.  The value of this key is what the leader proclaims.  Proclaim and
 * Resign name the key and its create revision: after the key was deleted and
 * created again, the old leadership has ended, even if the same client leads.
 */
#include "server.h"

/* libraries */
#include "v3electionpb.pb-c.h"

/* lib and utils */
#include "lib/pbwire.h"

/* this layer and below */
#include "command/command.h"
#include "mutex.h"
#include "pbbytes.h"
#include "readpinned.h"
#include "request/handler.h"
#include "state/mvcc/mvcc.h"
#include "state/watch/watch.h"

enum
{
	CAMPAIGN_LEADER = 2,
	LEADER_KV = 2,

	KEY_NAME = 1,
	KEY_KEY = 2,
	KEY_REV = 3,
	KEY_LEASE = 4
};

typedef struct Observer
{
	Request *req;
	KeyRange range;
	Watch watch;
	Buf leader;		 /* the leader's key; valid while created > 0 */
	int64_t created; /* its create revision; 0: there is no leader */
} Observer;

static void elected(Request *req, const StoreVersion *v, const KvVersion *own);
static ReqResult change_own(Request *req, const V3electionpb__LeaderKey *leader,
							const KvOp *op, ReqCompletionFn on_completion);
static ReqResult on_proclaimed(Request *req, const Completion *done);
static ReqResult on_resigned(Request *req, const Completion *done);
static ReqResult serve_leader(Request *req);
static ErrCode leader_response(Request *req, const StoreVersion *v);
static ReqResult serve_observe(Request *req);
static ReqResult observe_on_writable(Request *req);
static void observe_event(Observer *o, const StoreVersion *v,
						  const KvVersion *kv);
static void observe_leader(Observer *o, const StoreVersion *v,
						   const KvVersion *kv);
static void on_observer_gone(void *arg);
static bool observe_may_take(Watch *watch);
static ErrCode observe_authorize(Watch *watch, const StoreVersion *v);
static void observe_events(Watch *watch, const StoreVersion *v,
						   const KvVersion *const *kvs, size_t n);
static void observe_ended(Watch *watch, const StoreVersion *v, ErrCode error);

static const WatchOps observe_ops = {
	.may_take = observe_may_take,
	.authorize = observe_authorize,
	.events = observe_events,
	.ended = observe_ended,
};

/* ---- Campaign, Proclaim, Resign ---- */

/* Campaign: wait until the client is the leader of an election. */
ReqResult
command_campaign(Request *req)
{
	const V3electionpb__CampaignRequest *message = req->message;
	MutexRequest params = {
		.name = pb_bytes(message->name),
		.lease = message->lease,
		.value = pb_bytes(message->value),
		.expired = ERR_CAMPAIGN_EXPIRED,
		.held = elected,
	};

	return mutex_acquire(req, &params);
}

/* Write the LeaderKey to the response of Campaign. */
static void
elected(Request *req, const StoreVersion *v, const KvVersion *own)
{
	const V3electionpb__CampaignRequest *message = req->message;
	Buf leader;

	buf_init(&leader, req->mcx);
	pbwire_put_bytes(&leader, KEY_NAME, pb_bytes(message->name));
	pbwire_put_bytes(&leader, KEY_KEY, kvversion_key(own));
	pbwire_put_int(&leader, KEY_REV, own->create_revision);
	pbwire_put_int(&leader, KEY_LEASE, own->lease);
	pbwire_put_bytes_always(&req->response.body, CAMPAIGN_LEADER,
							buf_bytes(&leader));
}

/* Proclaim: change the leader's value without a new election. */
ReqResult
command_proclaim(Request *req)
{
	const V3electionpb__ProclaimRequest *message = req->message;
	const V3electionpb__LeaderKey *leader = message->leader;
	KvOp op = {.kind = KVOP_PUT};

	if (leader != NULL)
		op.put = (PutOp) {
			.key = pb_bytes(leader->key),
			.value = pb_bytes(message->value),
			.lease = leader->lease,
		};
	return change_own(req, leader, &op, on_proclaimed);
}

/* Resign: delete the leader's key. */
ReqResult
command_resign(Request *req)
{
	const V3electionpb__ResignRequest *message = req->message;
	const V3electionpb__LeaderKey *leader = message->leader;
	KvOp op = {.kind = KVOP_DELETE};

	if (leader != NULL)
		op.delete.range = keyrange_make(pb_bytes(leader->key), BYTES_EMPTY);
	return change_own(req, leader, &op, on_resigned);
}

/* Propose *op under the condition that the client is still the leader. */
static ReqResult
change_own(Request *req, const V3electionpb__LeaderKey *leader, const KvOp *op,
		   ReqCompletionFn on_completion)
{
	CompareOp compare = {
		.result = COMPARE_EQUAL,
		.target = COMPARE_CREATE,
	};
	LogOp logop = {
		.kind = LOGOP_TXN,
		.txn =
			{
				.ncompares = 1,
				.nsuccess = 1,
				.compares = &compare,
				.success = (KvOp *) op,
			},
	};

	if (leader == NULL)
		return request_fail(req, ERR_LEADER_NOT_GIVEN);
	if (leader->key.len == 0)
		return request_fail(req, ERR_EMPTY_KEY);
	compare.range = keyrange_make(pb_bytes(leader->key), BYTES_EMPTY);
	compare.number = leader->rev;
	return request_propose(req, &logop, on_completion);
}

static ReqResult
on_proclaimed(Request *req, const Completion *done)
{
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	if (done->count == 0)
		return request_fail(req, ERR_ELECTION_NOT_LEADER);
	req->response.header_revision = done->revision;
	return REQ_DONE;
}

/* Succeeds too if the client was not the leader any more. */
static ReqResult
on_resigned(Request *req, const Completion *done)
{
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	req->response.header_revision = done->revision;
	return REQ_DONE;
}

/* ---- Leader ---- */

ReqResult
command_leader(Request *req)
{
	return request_read_barrier(req, serve_leader);
}

/* Leader, after the read barrier. */
static ReqResult
serve_leader(Request *req)
{
	const V3electionpb__LeaderRequest *message = req->message;
	KeyRange *range = mcx_alloc(req->mcx, sizeof(*range));
	AccessList access;

	*range = mutex_range(req->mcx, pb_bytes(message->name));
	req->handler.state = range;
	required_init(&access, req->mcx);
	required_add_range(&access, NEED_READ, range);
	return readpinned_run(req, &access, leader_response);
}

static ErrCode
leader_response(Request *req, const StoreVersion *v)
{
	const KvVersion *kv = mutex_first_waiter(v, req->handler.state, 0);

	Assert(req->handler.state != NULL);
	if (kv == NULL)
		return ERR_ELECTION_NO_LEADER;
	return mvcc_put_kv_field(&req->response.body, LEADER_KV, kv, false) ?
			   ERR_NONE :
			   ERR_NO_VALUE_KEY;
}

/* ---- Observe ---- */

ReqResult
command_observe(Request *req)
{
	return request_read_barrier(req, serve_observe);
}

/*
 * After the read barrier: send the current leader, and watch the election from
 * the next revision on.
 */
static ReqResult
serve_observe(Request *req)
{
	const V3electionpb__LeaderRequest *message = req->message;
	Observer *o = mcx_alloc0(req->mcx, sizeof(*o));
	const StoreVersion *v = store_pin();
	AccessList access;
	ErrCode error;

	o->req = req;
	buf_init(&o->leader, req->mcx);
	o->range = mutex_range(req->mcx, pb_bytes(message->name));
	o->watch.ops = &observe_ops;
	o->watch.owner = o;
	o->watch.range = o->range;
	o->watch.start_revision = v->kv_revision + 1;
	required_init(&access, req->mcx);
	required_add_range(&access, NEED_READ, &o->range);
	error = request_authorize(req, v, &access);
	if (error == ERR_NONE)
	{
		req->handler.state = o;
		req->handler.on_writable = observe_on_writable;
		mcx_on_reset(req->mcx, on_observer_gone, o);
		observe_leader(o, v, mutex_first_waiter(v, &o->range, 0));
		watch_start(&o->watch, v);
		request_schedule_recheck(req, v);
	}
	store_unpin();
	if (error != ERR_NONE)
		return request_fail(req, error);
	return req->response.error == ERR_NONE ? request_park(req) : REQ_FAILED;
}

static ReqResult
observe_on_writable(Request *req)
{
	watch_go_on(req->handler.state);
	return REQ_PENDING;
}

/*
 * Handle the change of one key.  If the leader's key is deleted, the next
 * leader is the first key at the revision of the deletion, even if that key was
 * deleted soon after; then its own deletion follows as an event.
 */
static void
observe_event(Observer *o, const StoreVersion *v, const KvVersion *kv)
{
	bool is_leader = o->created != 0 &&
					 bytes_equal(kvversion_key(kv), buf_bytes(&o->leader));

	if (!kvversion_is_tombstone(kv))
	{
		if (is_leader || o->created == 0)
			observe_leader(o, v, kv);
	}
	else if (is_leader)
	{
		/* use the newest revision if that of the deletion is compacted */
		int64_t revision =
			kv->mod_revision < v->compacted_revision ? 0 : kv->mod_revision;

		o->created = 0;
		observe_leader(o, v, mutex_first_waiter(v, &o->range, revision));
	}
}

/*
 * Send the leader's key and value, which are new.  kv is NULL if there is no
 * leader.  May fail the request.
 */
static void
observe_leader(Observer *o, const StoreVersion *v, const KvVersion *kv)
{
	Bytes key;

	if (kv == NULL)
		return;
	key = kvversion_key(kv);
	Assert(!kvversion_is_tombstone(kv));
	o->leader.len = 0;
	buf_append(&o->leader, key.data, key.len);
	o->created = kv->create_revision;
	o->req->response.header_revision = v->kv_revision;
	if (mvcc_put_kv_field(&o->req->response.body, LEADER_KV, kv, false))
		request_send(o->req, &o->req->response.body);
	else
		(void) request_fail(o->req, ERR_NO_VALUE_KEY);
}

static void
on_observer_gone(void *arg)
{
	Observer *o = arg;

	watch_stop(&o->watch);
}

static bool
observe_may_take(Watch *watch)
{
	const Observer *o = watch->owner;

	return request_may_send(o->req);
}

static ErrCode
observe_authorize(Watch *watch, const StoreVersion *v)
{
	Observer *o = watch->owner;

	return request_recheck(o->req, v, &o->range, watch->checked_changes);
}

static void
observe_events(Watch *watch, const StoreVersion *v, const KvVersion *const *kvs,
			   size_t n)
{
	Observer *o = watch->owner;

	Assert(watch == &o->watch && n > 0);
	for (size_t i = 0; i < n && o->req->response.error == ERR_NONE; i++)
		observe_event(o, v, kvs[i]);
	if (o->req->response.error != ERR_NONE)
		request_resume(o->req, REQ_FAILED);
}

static void
observe_ended(Watch *watch, const StoreVersion *v, ErrCode error)
{
	Observer *o = watch->owner;

	request_resume(o->req, request_fail(o->req, error));
}
