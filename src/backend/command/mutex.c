/*
 * mutex.c
 *    Lock and Campaign: create a key, and wait until all earlier keys are
 *    deleted.
 *
 *  granting ---> putting ---> checking --> held: respond
 *  (lease 0)       |           |    ^
 *                  |           v    |  the key before it, or the own key, is deleted
 *                  |          waiting
 *                  '--> if the key exists already, put it again and check again
 *
 * check_queue() finds, on one pinned version, the newest of the keys that were
 * created before the client's key.  The request waits for the deletion of this
 * key only, so a release wakes one waiter and not all.  Then the request checks
 * again, because earlier keys may still exist.  The request watches the
 * client's own key too, which is deleted when its lease expires.
 *
 * If the request ends early (cancelled, deadline, connection lost), its key
 * must not block other clients until the lease expires.  So on_request_gone()
 * deletes the key.  But all requests with one lease share the key, and the
 * deletion may reach the log after a retry, also one at another member.  Three
 * rules keep the deletion from releasing a name that a client holds:
 *
 * 1. Each request puts the key, even if the key exists.  A deletion compares
 *    the revision of its request's put, so a later put disarms the deletion.
 * 2. A request deletes only if its put has created the key, or if the key was
 *    not yet the first after the put.  Otherwise the client may hold the name.
 * 3. If another request has put the key since, a request puts it once more
 *    before it answers.  That disarms the other's deletion.  The key is the
 *    first by then, so by rule 2 later puts arm no deletion.
 *
 * If the outcome of a put stays unknown, the key is left to its lease.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "leaserequest.h"
#include "mutex.h"
#include "request/handler.h"
#include "request/lifecycle.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/valuecipher.h"
#include "state/watch/watch.h"

/* time to live if the client has no lease, as of etcd's sessions */
#define DEFAULT_TTL_SEC 60
/* a sign, 16 digits, and the end of the string */
#define HEX_BYTES 18

typedef struct Waiter
{
	Request *req;
	MutexRequest params;
	Bytes key;		   /* the client's key */
	KeyRange range;	   /* all keys of the name */
	AccessList access; /* permissions that check_queue() needs */

	int64_t put_revision; /* of the request's last put; 0: none yet */
	bool must_withdraw;	  /* delete the key at the end (rule 2) */
	int64_t put_as_first; /* the key's create revision, if the request has put
							 the key when it was the first (rule 3) */

	Watch own;
	Watch blocker;
	Buf blocker_key;
} Waiter;

static ReqResult on_granted(Request *req, const Completion *done);
static ReqResult grant(Request *req);
static ReqResult put_key(Request *req, int64_t create_revision);
static ReqResult on_put(Request *req, const Completion *done);
static void note_put(Waiter *w, const Completion *done);
static ReqResult check_queue(Request *req);
static ReqResult check_queue_at(Request *req, const StoreVersion *v);
static bool must_put_again(const Waiter *w, const KvVersion *own,
						   bool is_first);
static ReqResult wait_for(Request *req, const StoreVersion *v,
						  const KvVersion *blocker);
static void go_on(Waiter *w);
static void stop_watches(Waiter *w);
static const KvVersion *newest_before(const StoreVersion *v, const Waiter *w,
									  int64_t revision);
static void make_key(Waiter *w);
static TxnOp *put_txn(Waiter *w, int64_t revision);
static void on_request_gone(void *arg);
static Request *create_cleanup(const Request *req);
static Request *make_put_cleanup(Request *req);
static ReqResult on_abandoned_put(Request *cleanup, const Completion *done);
static ReqResult withdraw(Request *cleanup, const Waiter *w);
static void on_withdrawn(Request *req);

static bool watch_may_take(Watch *watch);
static ReqResult on_writable(Request *req);
static ErrCode watch_authorize(Watch *watch, const StoreVersion *v);
static void watch_events(Watch *watch, const StoreVersion *v,
						 const KvVersion *const *kvs, size_t n);
static void watch_ended(Watch *watch, const StoreVersion *v, ErrCode error);

static const WatchOps watch_ops = {
	.may_take = watch_may_take,
	.authorize = watch_authorize,
	.events = watch_events,
	.ended = watch_ended,
};

/* not in the table of RPCs, so that no client can call it */
static const RpcInfo withdraw_rpc = {
	.id = RPC_NONE,
	.service = "claviger.Mutex",
	.method = "Withdraw",
	.kind = RPC_UNARY,
	.flags = RPC_FLAG_NO_HEADER,
};

static const RequestOps withdraw_ops = {
	.finished = on_withdrawn,
};

/* Check the permissions first, so that no lease is granted in vain. */
ReqResult
mutex_acquire(Request *req, const MutexRequest *params)
{
	Waiter *w = mcx_alloc0(req->mcx, sizeof(*w));
	LogOp op = {.kind = LOGOP_TXN};
	ErrCode error;

	w->req = req;
	w->params = *params;
	buf_init(&w->blocker_key, req->mcx);
	w->own.ops = w->blocker.ops = &watch_ops;
	w->own.owner = w->blocker.owner = w;
	w->range = mutex_range(req->mcx, params->name);
	required_init(&w->access, req->mcx);
	required_add_range(&w->access, NEED_READ, &w->range);
	req->handler.state = w;
	req->handler.on_writable = on_writable;
	make_key(w);
	op.txn = *put_txn(w, 0);
	error = request_permit(req, &op);
	if (error != ERR_NONE)
		return request_fail(req, error);
	mcx_on_reset(req->mcx, on_request_gone, w);
	return params->lease == 0 ? grant(req) : put_key(req, 0);
}

KeyRange
mutex_range(MemContext *mcx, Bytes name)
{
	uint8_t *begin = mcx_alloc(mcx, name.len + 1);
	uint8_t *end = mcx_alloc(mcx, name.len + 1);

	if (name.len > 0)
	{
		memcpy(begin, name.data, name.len);
		memcpy(end, name.data, name.len);
	}
	begin[name.len] = '/';
	/* the end of the range is the name with the character behind the slash */
	end[name.len] = '/' + 1;
	return keyrange_make(bytes_make(begin, name.len + 1),
						 bytes_make(end, name.len + 1));
}

const KvVersion *
mutex_first_waiter(const StoreVersion *v, const KeyRange *range,
				   int64_t revision)
{
	const KvVersion *first = NULL;
	CowCursor cursor;
	const CowItem *item;

	for (item = cowtree_seek(&v->keys, &cursor, range->begin);
		 item != NULL && !keyrange_is_past(range, cowitem_key(item));
		 item = cowtree_next(&cursor))
	{
		const KvVersion *kv = mvcc_get(v, cowitem_key(item), revision);

		if (kv != NULL &&
			(first == NULL || kv->create_revision < first->create_revision))
			first = kv;
	}
	return first;
}

/* ---- putting the key ---- */

/* Grant a lease, because the client has not named one. */
static ReqResult
grant(Request *req)
{
	Waiter *w = req->handler.state;
	LogOp op = {
		.kind = LOGOP_LEASE_GRANT,
		.lease.ttl_sec = lease_effective_ttl(DEFAULT_TTL_SEC),
	};

	Assert(w->put_revision == 0);
	op.lease.id = w->params.lease = lease_choose_id(store_pin());
	store_unpin();
	return request_propose(req, &op, on_granted);
}

/* The lease for a client without one was granted, or refused. */
static ReqResult
on_granted(Request *req, const Completion *done)
{
	/* another client has created a lease with this id: choose another id */
	if (done->error == ERR_LEASE_EXIST)
		return grant(req);
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	make_key(req->handler.state);
	return put_key(req, 0);
}

/* Put the key, if it has this create revision (0: does not exist). */
static ReqResult
put_key(Request *req, int64_t create_revision)
{
	Waiter *w = req->handler.state;
	LogOp op = {.kind = LOGOP_TXN};

	Assert(w->params.lease != 0);
	op.txn = *put_txn(w, create_revision);
	req->handler.make_cleanup_request = make_put_cleanup;
	return request_propose(req, &op, on_put);
}

/* The transaction of put_key() was applied, or refused. */
static ReqResult
on_put(Request *req, const Completion *done)
{
	req->handler.make_cleanup_request = NULL;
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	note_put(req->handler.state, done);
	return check_queue(req);
}

/* If the transaction has put the key, note the revision and apply rule 2. */
static void
note_put(Waiter *w, const Completion *done)
{
	const StoreVersion *v;
	const KvVersion *own;

	if (done->error != ERR_NONE || done->count == 0)
		return;
	v = store_pin();
	own = mvcc_get(v, w->key, 0);
	w->put_revision = done->revision;
	w->must_withdraw = own != NULL && own->mod_revision == done->revision &&
					   (own->create_revision == done->revision ||
						newest_before(v, w, own->create_revision) != NULL);
	store_unpin();
}

/* ---- checking the queue and waiting ---- */

/*
 * Answer if the client's key is the first, otherwise wait.  Returns what a
 * continuation returns.
 */
static ReqResult
check_queue(Request *req)
{
	ReqResult result = check_queue_at(req, store_pin());

	store_unpin();
	return result;
}

/*
 * Decide on version v whether the waiter holds the lock, has lost its key, or
 * must wait for the key before its own.  The audit event of the put covers
 * this read, so nothing can fail the request once it holds the lock.
 */
static ReqResult
check_queue_at(Request *req, const StoreVersion *v)
{
	Waiter *w = req->handler.state;
	ErrCode error = request_recheck_access(req, v, &w->access);
	const KvVersion *own;
	const KvVersion *blocker;

	if (error != ERR_NONE)
		return request_fail(req, error);
	own = mvcc_get(v, w->key, 0);
	/* the key of an earlier request was deleted before this one could put it */
	if (own == NULL && w->put_revision == 0)
		return put_key(req, 0);
	if (own == NULL)
		return request_fail(req, w->params.expired);
	blocker = newest_before(v, w, own->create_revision);
	if (must_put_again(w, own, blocker == NULL))
	{
		if (blocker == NULL)
			w->put_as_first = own->create_revision;
		return put_key(req, own->create_revision);
	}
	if (blocker != NULL)
		return wait_for(req, v, blocker);
	w->must_withdraw = false;
	req->response.header_revision = v->kv_revision;
	w->params.held(req, v, own);
	return REQ_DONE;
}

/*
 * Does rule 1, a Campaign's value or rule 3 demand a put of the existing key?
 */
static bool
must_put_again(const Waiter *w, const KvVersion *own, bool is_first)
{
	int order;

	if (w->put_revision == 0)
		return true;
	/* a value that cannot be decrypted may be another one */
	if (!w->params.keeps_value && own->mod_revision != w->put_revision &&
		(!valuecipher_compare(own, w->params.value, &order) || order != 0))
		return true;
	return is_first && own->mod_revision != w->put_revision &&
		   own->create_revision != w->put_as_first;
}

/* Park the request until `blocker` or the client's own key is deleted. */
static ReqResult
wait_for(Request *req, const StoreVersion *v, const KvVersion *blocker)
{
	Waiter *w = req->handler.state;
	Bytes key = kvversion_key(blocker);

	Assert(!watch_is_started(&w->own) && !watch_is_started(&w->blocker));
	/* the watch of the last blocker has ended, so its buffer is free */
	w->blocker_key.len = 0;
	buf_append(&w->blocker_key, key.data, key.len);
	w->own.range = keyrange_make(w->key, BYTES_EMPTY);
	w->blocker.range = keyrange_make(buf_bytes(&w->blocker_key), BYTES_EMPTY);
	w->own.start_revision = w->blocker.start_revision = v->kv_revision + 1;
	watch_start(&w->own, v);
	watch_start(&w->blocker, v);
	request_schedule_recheck(w->req, v);
	/* The client may repeat a call that ends now: rules 1 to 3 cover that. */
	req->pending.nproposals = 0;
	/* after go_on(), the request is still parked */
	return req->stream.is_parked ? REQ_PENDING : request_park(req);
}

/* One of the two watched keys was deleted: check the queue again. */
static void
go_on(Waiter *w)
{
	Request *req = w->req;
	ReqResult result;

	Assert(w->req->stream.is_parked);
	stop_watches(w);
	result = check_queue(req);
	/* check_queue() has started new watches: the request stays parked */
	if (result == REQ_PENDING && watch_is_started(&w->own))
		return;
	request_resume(req, result);
}

static void
stop_watches(Waiter *w)
{
	watch_stop(&w->own);
	watch_stop(&w->blocker);
}

/* The newest key of the name that was created before `revision`; NULL: none. */
static const KvVersion *
newest_before(const StoreVersion *v, const Waiter *w, int64_t revision)
{
	const KvVersion *newest = NULL;
	CowCursor cursor;
	const CowItem *item;

	Assert(revision > 0);
	for (item = cowtree_seek(&v->keys, &cursor, w->range.begin);
		 item != NULL && !keyrange_is_past(&w->range, cowitem_key(item));
		 item = cowtree_next(&cursor))
	{
		const KvVersion *kv = mvcc_get(v, cowitem_key(item), 0);

		if (kv != NULL && kv->create_revision < revision &&
			(newest == NULL || kv->create_revision > newest->create_revision))
			newest = kv;
	}
	return newest;
}

/* ---- callbacks of the watches ---- */

/* The lock is not handed over while the waiter's credential is in doubt. */
static bool
watch_may_take(Watch *watch)
{
	return request_may_send(((const Waiter *) watch->owner)->req);
}

/* The credential was checked: look at what has happened meanwhile. */
static ReqResult
on_writable(Request *req)
{
	watch_go_on(req->handler.state);
	return REQ_PENDING;
}

/*
 * Checks the identity from the start of the request: an expired token ends no
 * wait.
 */
static ErrCode
watch_authorize(Watch *watch, const StoreVersion *v)
{
	const Waiter *w = watch->owner;

	return request_recheck_access(w->req, v, &w->access);
}

/* Check the queue again if a watched key was deleted. */
static void
watch_events(Watch *watch, const StoreVersion *v, const KvVersion *const *kvs,
			 size_t n)
{
	bool is_gone = false;

	for (size_t i = 0; i < n; i++)
		is_gone = is_gone || kvversion_is_tombstone(kvs[i]);
	if (is_gone)
		go_on(watch->owner);
}

static void
watch_ended(Watch *watch, const StoreVersion *v, ErrCode error)
{
	Waiter *w = watch->owner;

	/* the events are compacted, but the current state is enough */
	if (error == ERR_COMPACTED)
	{
		go_on(w);
		return;
	}
	stop_watches(w);
	request_resume(w->req, request_fail(w->req, error));
}

/* ---- making operations ---- */

/*
 * Set w->key.  The lease id is in hex without leading zeros; a negative id has
 * a minus, as in etcd.
 */
static void
make_key(Waiter *w)
{
	Bytes prefix = w->range.begin;
	uint64_t lease = (uint64_t) w->params.lease;
	bool is_negative = w->params.lease < 0;
	char *key = mcx_alloc(w->req->mcx, prefix.len + HEX_BYTES);
	int n;

	Assert(w->range.begin.len > 0);
	memcpy(key, prefix.data, prefix.len);
	n = snprintf(key + prefix.len, HEX_BYTES, "%s%" PRIx64,
				 is_negative ? "-" : "", is_negative ? -lease : lease);
	w->key = bytes_make(key, prefix.len + (size_t) n);
}

/*
 * A transaction that puts the key if it has this create revision (0: does not
 * exist).  The result of the range in the other branch is not used.  The range
 * is there so that apply checks the permission to read the other keys of the
 * name.
 */
static TxnOp *
put_txn(Waiter *w, int64_t revision)
{
	MemContext *mcx = w->req->mcx;
	TxnOp *txn = mcx_alloc0(mcx, sizeof(*txn));

	txn->ncompares = txn->nsuccess = txn->nfailure = 1;
	txn->compares = mcx_alloc0(mcx, sizeof(*txn->compares));
	txn->compares[0] = (CompareOp) {
		.range = keyrange_make(w->key, BYTES_EMPTY),
		.result = COMPARE_EQUAL,
		.target = COMPARE_CREATE,
		.number = revision,
	};
	txn->success = mcx_alloc0(mcx, sizeof(*txn->success));
	txn->success[0].kind = KVOP_PUT;
	txn->success[0].put = (PutOp) {
		.key = w->key,
		.value = w->params.value,
		.lease = w->params.lease,
		.ignore_value = revision != 0 && w->params.keeps_value,
	};
	txn->failure = mcx_alloc0(mcx, sizeof(*txn->failure));
	txn->failure[0].kind = KVOP_RANGE;
	txn->failure[0].range = (RangeOp) {
		.range = w->range,
		.count_only = true,
	};
	return txn;
}

/* ---- the request ends ---- */

/* Called when the memory of the request is freed, also after success. */
static void
on_request_gone(void *arg)
{
	Waiter *w = arg;

	stop_watches(w);
	if (w->must_withdraw)
	{
		Request *cleanup = create_cleanup(w->req);

		request_resume(cleanup, withdraw(cleanup, w));
	}
}

/* A request that outlives req, with the permissions of the same caller. */
static Request *
create_cleanup(const Request *req)
{
	Request *cleanup =
		request_create_own(&withdraw_rpc, req, &withdraw_ops, NULL);

	cleanup->protocol.must_arrive = true;
	return cleanup;
}

/*
 * Request.handler.make_cleanup_request: the request ends while its put is on
 * the way.  The deletion needs the revision of that put, so a cleanup request
 * waits for the reply.
 */
static Request *
make_put_cleanup(Request *req)
{
	const Waiter *w = req->handler.state;
	Request *cleanup = create_cleanup(req);
	Waiter *copy = mcx_alloc0(cleanup->mcx, sizeof(*copy));

	copy->req = cleanup;
	copy->params.lease = w->params.lease;
	copy->range = mutex_range(cleanup->mcx, w->params.name);
	make_key(copy);
	cleanup->handler.state = copy;
	cleanup->wait.on_completion = on_abandoned_put;
	return cleanup;
}

static ReqResult
on_abandoned_put(Request *cleanup, const Completion *done)
{
	Waiter *w = cleanup->handler.state;

	note_put(w, done);
	if (!w->must_withdraw)
		return request_fail(
			cleanup, done->error != ERR_NONE ? done->error : ERR_KEY_NOT_FOUND);
	return withdraw(cleanup, w);
}

/*
 * Delete the key, unless it was put again after the waiter's put.
 * cleanup_may_pass() in the raft worker knows the form of this transaction.
 */
static ReqResult
withdraw(Request *cleanup, const Waiter *w)
{
	CompareOp compare = {
		.range = keyrange_make(w->key, BYTES_EMPTY),
		.result = COMPARE_EQUAL,
		.target = COMPARE_MOD,
		.number = w->put_revision,
	};
	KvOp delete = {.kind = KVOP_DELETE, .delete.range = compare.range};
	LogOp op = {
		.kind = LOGOP_TXN,
		.txn =
			{
				.ncompares = 1,
				.nsuccess = 1,
				.compares = &compare,
				.success = &delete,
			},
	};

	Assert(w->must_withdraw && w->put_revision > 0);
	(void) INJECTION_POINT("mutex-before-withdraw");
	return request_propose(cleanup, &op, NULL);
}

static void
on_withdrawn(Request *req)
{
	if (req->response.error != ERR_NONE)
		elog_debug("the key of a canceled request was not deleted: %s",
				   err_info(req->response.error)->text);
	request_destroy(req);
}
