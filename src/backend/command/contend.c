/*
 * contend.c
 *	  Lock and Campaign: create a key, and wait until all earlier keys are
 *	  deleted.
 *
 *	granting ---> putting ---> looking ---> held: the answer
 *	(lease 0)       |           |    ^
 *	                |           v    |  the key before it, or the own key, is deleted
 *	                |          waiting
 *	                '--> if the own key has another value, Campaign puts its value and
 *	                     looks again
 *
 * look() finds, on one pinned version, the newest of the keys that were created
 * before the client's key.  The request waits for the deletion of this key
 * only, so a release wakes one waiter and not all.  Then it looks again,
 * because earlier keys may still exist.  The request watches the client's own
 * key too, which is deleted when its lease expires.
 *
 * If the request ends early (cancelled, deadline, connection lost), its key
 * must not block other clients until the lease expires.  So on_request_gone()
 * deletes the key, but only if this request has created it: an earlier request
 * of the same client may hold the name with this key.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "contend.h"
#include "leaserequest.h"
#include "mvcc/mvcc.h"
#include "request/handler.h"
#include "request/lifecycle.h"
#include "watch/watch.h"

/* time to live if the client has no lease, as of etcd's sessions */
#define DEFAULT_TTL_SEC 60
/* a sign, 16 digits, and the end of the string */
#define HEX_BYTES 18

typedef struct Contender
{
	Request    *req;
	ContendAsk	ask;
	Bytes		key;			/* the client's key */
	KeyRange	range;			/* all keys of the name */
	AccessList	access;			/* rights that look() needs */

	bool		is_proposed;	/* the put of the key may be in the log */
	bool		is_held;		/* the client holds the name */
	int64_t		before;			/* a revision before the put of the key */

	Watch		own;
	Watch		blocker;
	Buf			blocker_key;
} Contender;

static ReqResult on_granted(Request *req, const Completion *done);
static ReqResult grant(Request *req);
static ReqResult put_key(Request *req);
static ReqResult on_put(Request *req, const Completion *done);
static ReqResult put_value(Request *req, int64_t own_revision);
static ReqResult on_value(Request *req, const Completion *done);
static ReqResult look(Request *req);
static ReqResult look_at(Request *req, const StoreVersion *v);
static ReqResult wait_for(Request *req, const StoreVersion *v,
						  const KvVersion *blocker);
static void go_on(Contender *c);
static void stop_watches(Contender *c);
static const KvVersion *newest_before(const StoreVersion *v,
									  const Contender *c, int64_t revision);
static void make_key(Contender *c);
static TxnOp *put_txn(Contender *c, int64_t revision);
static void on_request_gone(void *arg);
static void withdraw(const Contender *c);
static void on_withdrawn(Request *req);

static ErrCode watch_authorize(Watch *watch, const StoreVersion *v);
static void watch_events(Watch *watch, const StoreVersion *v,
						 const KvVersion *const *kvs, size_t n);
static void watch_ended(Watch *watch, const StoreVersion *v, ErrCode error);

static const WatchOps watch_ops = {
	.authorize = watch_authorize,
	.events = watch_events,
	.ended = watch_ended,
};

/* not in the table of RPCs, so that no client can call it */
static const RpcInfo withdraw_rpc = {
	.id = RPC_NONE,
	.service = "claviger.Contend",
	.method = "Withdraw",
	.kind = RPC_UNARY,
	.flags = RPC_FLAG_NO_HEADER,
};

static const RequestOps withdraw_ops = {
	.finished = on_withdrawn,
};

/* Check the rights first, so that no lease is granted in vain. */
ReqResult
contend(Request *req, const ContendAsk *ask)
{
	Contender  *c = mcx_alloc0(req->mcx, sizeof(*c));
	LogOp		op = {.kind = LOGOP_TXN};
	ErrCode		error;

	c->req = req;
	c->ask = *ask;
	buf_init(&c->blocker_key, req->mcx);
	c->own.ops = c->blocker.ops = &watch_ops;
	c->own.owner = c->blocker.owner = c;
	c->range = contend_range(req->mcx, ask->name);
	access_init(&c->access, req->mcx);
	access_add_range(&c->access, NEED_READ, &c->range);
	req->handler_state = c;
	make_key(c);
	op.txn = *put_txn(c, 0);
	error = request_permit(req, &op);
	if (error != ERR_NONE)
		return request_fail(req, error);
	mcx_on_reset(req->mcx, on_request_gone, c);
	return ask->lease == 0 ? grant(req) : put_key(req);
}

KeyRange
contend_range(MemContext *mcx, Bytes name)
{
	uint8_t    *begin = mcx_alloc(mcx, name.len + 1);
	uint8_t    *end = mcx_alloc(mcx, name.len + 1);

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
contend_first(const StoreVersion *v, const KeyRange *range, int64_t revision)
{
	const KvVersion *first = NULL;
	CowCursor	cursor;
	const CowItem *item;

	for (item = cowtree_seek(&v->keys, &cursor, range->begin);
		 item != NULL && !keyrange_is_past(range, cowitem_key(item));
		 item = cowtree_next(&cursor))
	{
		const KvVersion *kv = mvcc_get(v, cowitem_key(item), revision);

		if (kv != NULL && (first == NULL ||
						   kv->create_revision < first->create_revision))
			first = kv;
	}
	return first;
}

/* ---- putting the key ---- */

/* Grant a lease, because the client has not named one. */
static ReqResult
grant(Request *req)
{
	Contender  *c = req->handler_state;
	LogOp		op = {
		.kind = LOGOP_LEASE_GRANT,
		.lease.ttl_sec = lease_effective_ttl(DEFAULT_TTL_SEC),
	};

	Assert(!c->is_proposed);
	op.lease.id = c->ask.lease = lease_choose_id(store_pin());
	store_unpin();
	return request_propose(req, &op, on_granted);
}

/* The lease for a contender without one was granted, or refused. */
static ReqResult
on_granted(Request *req, const Completion *done)
{
	/* another client has created a lease with this id: choose another id */
	if (done->error == ERR_LEASE_EXIST)
		return grant(req);
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	make_key(req->handler_state);
	return put_key(req);
}

/* Propose the transaction that creates the contender's key. */
static ReqResult
put_key(Request *req)
{
	Contender  *c = req->handler_state;
	LogOp		op = {.kind = LOGOP_TXN};

	Assert(c->ask.lease != 0 && !c->is_proposed);
	c->before = store_pin()->kv_revision;
	store_unpin();
	op.txn = *put_txn(c, 0);
	c->is_proposed = true;
	return request_propose(req, &op, on_put);
}

/* The contender's key was written, or refused. */
static ReqResult
on_put(Request *req, const Completion *done)
{
	Contender  *c = req->handler_state;

	Assert(c->is_proposed && !c->is_held);
	if (done->error != ERR_NONE)
	{
		c->is_proposed = false;
		return request_fail(req, done->error);
	}
	return look(req);
}

/* Put the value, if the key still has the same create revision. */
static ReqResult
put_value(Request *req, int64_t own_revision)
{
	Contender  *c = req->handler_state;
	LogOp		op = {.kind = LOGOP_TXN};

	Assert(own_revision > 0 && !c->ask.keeps_value);
	op.txn = *put_txn(c, own_revision);
	return request_propose(req, &op, on_value);
}

static ReqResult
on_value(Request *req, const Completion *done)
{
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	return look(req);
}

/* ---- looking and waiting ---- */

/*
 * Answer if the client's key is the first, otherwise wait.  Returns what a
 * continuation returns.
 */
static ReqResult
look(Request *req)
{
	ReqResult	result = look_at(req, store_pin());

	store_unpin();
	return result;
}

/*
 * Decide on version v whether the contender holds the lock, has lost its key,
 * or must wait for the key before its own.
 */
static ReqResult
look_at(Request *req, const StoreVersion *v)
{
	Contender  *c = req->handler_state;
	ErrCode		error = request_authorize(req, v, &c->access);
	const KvVersion *own;
	const KvVersion *blocker;

	Assert(c->is_proposed && !c->is_held);
	if (error != ERR_NONE)
		return request_fail(req, error);
	own = mvcc_get(v, c->key, 0);
	if (own == NULL)
		return request_fail(req, c->ask.expired);
	if (!c->ask.keeps_value &&
		!bytes_equal(kvversion_value(own), c->ask.value))
		return put_value(req, own->create_revision);
	blocker = newest_before(v, c, own->create_revision);
	if (blocker != NULL)
		return wait_for(req, v, blocker);
	c->is_held = true;
	req->header_revision = v->kv_revision;
	c->ask.held(req, v, own);
	return REQ_DONE;
}

/* Park the request until `blocker` or the client's own key is deleted. */
static ReqResult
wait_for(Request *req, const StoreVersion *v, const KvVersion *blocker)
{
	Contender  *c = req->handler_state;
	Bytes		key = kvversion_key(blocker);

	Assert(!watch_is_started(&c->own) && !watch_is_started(&c->blocker));
	/* the watch of the last blocker has ended, so its buffer is free */
	c->blocker_key.len = 0;
	buf_append(&c->blocker_key, key.data, key.len);
	c->own.range = keyrange_make(c->key, BYTES_EMPTY);
	c->blocker.range = keyrange_make(buf_bytes(&c->blocker_key), BYTES_EMPTY);
	c->own.start_revision = c->blocker.start_revision = v->kv_revision + 1;
	watch_start(&c->own, v);
	watch_start(&c->blocker, v);
	/* after go_on(), the request is still parked */
	return req->is_parked ? REQ_PENDING : request_park(req);
}

/* One of the two watched keys was deleted: look again. */
static void
go_on(Contender *c)
{
	Request    *req = c->req;
	ReqResult	result;

	Assert(c->req->is_parked);
	stop_watches(c);
	result = look(req);
	/* look() has started new watches: the request stays parked */
	if (result == REQ_PENDING && watch_is_started(&c->own))
		return;
	request_resume(req, result);
}

static void
stop_watches(Contender *c)
{
	watch_stop(&c->own);
	watch_stop(&c->blocker);
}

/* The newest key of the name that was created before `revision`; NULL: none. */
static const KvVersion *
newest_before(const StoreVersion *v, const Contender *c, int64_t revision)
{
	const KvVersion *newest = NULL;
	CowCursor	cursor;
	const CowItem *item;

	Assert(revision > 0);
	for (item = cowtree_seek(&v->keys, &cursor, c->range.begin);
		 item != NULL && !keyrange_is_past(&c->range, cowitem_key(item));
		 item = cowtree_next(&cursor))
	{
		const KvVersion *kv = mvcc_get(v, cowitem_key(item), 0);

		if (kv != NULL && kv->create_revision < revision &&
			(newest == NULL || kv->create_revision > newest->create_revision))
			newest = kv;
	}
	return newest;
}

/* ---- what the watches tell ---- */

/*
 * Checks the identity from the start of the request: an expired token ends no
 * wait.
 */
static ErrCode
watch_authorize(Watch *watch, const StoreVersion *v)
{
	const Contender *c = watch->owner;

	return authorize(v, &c->req->identity, &c->access);
}

/* Look at the lock again if a watched key was deleted. */
static void
watch_events(Watch *watch, const StoreVersion *v, const KvVersion *const *kvs,
			 size_t n)
{
	bool		is_gone = false;

	for (size_t i = 0; i < n; i++)
		is_gone = is_gone || kvversion_is_tombstone(kvs[i]);
	if (is_gone)
		go_on(watch->owner);
}

static void
watch_ended(Watch *watch, const StoreVersion *v, ErrCode error)
{
	Contender  *c = watch->owner;

	/* the events are compacted, but the current state is enough */
	if (error == ERR_COMPACTED)
	{
		go_on(c);
		return;
	}
	stop_watches(c);
	request_resume(c->req, request_fail(c->req, error));
}

/* ---- making operations ---- */

/*
 * Set c->key.  The lease id is in hex without leading zeros; a negative id has
 * a minus, as in etcd.
 */
static void
make_key(Contender *c)
{
	Bytes		prefix = c->range.begin;
	uint64_t	lease = (uint64_t) c->ask.lease;
	bool		is_negative = c->ask.lease < 0;
	char	   *key = mcx_alloc(c->req->mcx, prefix.len + HEX_BYTES);
	int			n;

	Assert(c->range.begin.len > 0);
	memcpy(key, prefix.data, prefix.len);
	n = snprintf(key + prefix.len, HEX_BYTES, "%s%" PRIx64,
				 is_negative ? "-" : "", is_negative ? -lease : lease);
	c->key = bytes_make(key, prefix.len + (size_t) n);
}

/*
 * A transaction that puts the key if it has this create revision (0: does not
 * exist).  The result of the range in the other branch is not used.  The range
 * is there so that apply checks the right to read the other keys of the name.
 */
static TxnOp *
put_txn(Contender *c, int64_t revision)
{
	MemContext *mcx = c->req->mcx;
	TxnOp	   *txn = mcx_alloc0(mcx, sizeof(*txn));

	txn->ncompares = txn->nsuccess = txn->nfailure = 1;
	txn->compares = mcx_alloc0(mcx, sizeof(*txn->compares));
	txn->compares[0] = (CompareOp) {
		.range = keyrange_make(c->key, BYTES_EMPTY),
		.result = COMPARE_EQUAL,
		.target = COMPARE_CREATE,
		.number = revision,
	};
	txn->success = mcx_alloc0(mcx, sizeof(*txn->success));
	txn->success[0].kind = KVOP_PUT;
	txn->success[0].put = (PutOp) {
		.key = c->key,
		.value = c->ask.value,
		.lease = c->ask.lease,
	};
	txn->failure = mcx_alloc0(mcx, sizeof(*txn->failure));
	txn->failure[0].kind = KVOP_RANGE;
	txn->failure[0].range = (RangeOp) {
		.range = c->range,
		.count_only = true,
	};
	return txn;
}

/* ---- the request ends ---- */

/* Called when the memory of the request is freed, also after success. */
static void
on_request_gone(void *arg)
{
	Contender  *c = arg;

	stop_watches(c);
	if (c->is_proposed && !c->is_held)
		withdraw(c);
}

/*
 * Delete the key if this request has created it.  The deletion is a request of
 * its own, with the rights of the same caller.  Its place in the ring is behind
 * the put, if that is still on its way.
 */
static void
withdraw(const Contender *c)
{
	CompareOp	compare = {
		.range = keyrange_make(c->key, BYTES_EMPTY),
		.result = COMPARE_GREATER,
		.target = COMPARE_CREATE,
		.number = c->before,
	};
	KvOp		delete = {.kind = KVOP_DELETE,.delete.range = compare.range};
	LogOp		op = {
		.kind = LOGOP_TXN,
		.txn = {
			.ncompares = 1,
			.nsuccess = 1,
			.compares = &compare,
			.success = &delete,
		},
	};
	Request    *req = request_create_own(&withdraw_rpc, &c->req->identity,
										 &withdraw_ops, NULL);

	Assert(c->is_proposed && !c->is_held);
	req->must_arrive = true;
	request_resume(req, request_propose(req, &op, NULL));
}

static void
on_withdrawn(Request *req)
{
	if (req->error != ERR_NONE)
		elog_debug("the key of a cancelled request was not deleted: %s",
				   err_info(req->error)->text);
	request_destroy(req);
}
