/*
 * mutex.c
 *	  Lock and Campaign: create a key, and wait until all earlier keys are
 *	  deleted.
 *
 *	granting ---> putting ---> looking ---> held: the answer
 *	(lease 0)       |           |    ^
 *	                |           v    |  the key before it, or the own key, is deleted
 *	                |          waiting
 *	                '--> if the key exists already, put it again and look again
 *
 * look() finds, on one pinned version, the newest of the keys that were created
 * before the client's key.  The request waits for the deletion of this key
 * only, so a release wakes one waiter and not all.  Then it looks again,
 * because earlier keys may still exist.  The request watches the client's own
 * key too, which is deleted when its lease expires.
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
#include "state/watch/watch.h"

/* time to live if the client has no lease, as of etcd's sessions */
#define DEFAULT_TTL_SEC 60
/* a sign, 16 digits, and the end of the string */
#define HEX_BYTES 18

typedef struct Contender
{
	Request    *req;
	MutexRequest	ask;
	Bytes		key;			/* the client's key */
	KeyRange	range;			/* all keys of the name */
	AccessList	access;			/* rights that look() needs */

	int64_t		put_revision;	/* of the request's last put; 0: none yet */
	bool		must_withdraw;	/* delete the key at the end (rule 2) */
	int64_t		put_as_first;	/* the key's create revision, if the request has
								 * put the key when it was the first (rule 3) */

	Watch		own;
	Watch		blocker;
	Buf			blocker_key;
} Contender;

static ReqResult on_granted(Request *req, const Completion *done);
static ReqResult grant(Request *req);
static ReqResult put_key(Request *req, int64_t create_revision);
static ReqResult on_put(Request *req, const Completion *done);
static void note_put(Contender *c, const Completion *done);
static ReqResult look(Request *req);
static ReqResult look_at(Request *req, const StoreVersion *v);
static bool must_put_again(const Contender *c, const KvVersion *own,
						   bool is_first);
static ReqResult wait_for(Request *req, const StoreVersion *v,
						  const KvVersion *blocker);
static void go_on(Contender *c);
static void stop_watches(Contender *c);
static const KvVersion *newest_before(const StoreVersion *v,
									  const Contender *c, int64_t revision);
static void make_key(Contender *c);
static TxnOp *put_txn(Contender *c, int64_t revision);
static void on_request_gone(void *arg);
static Request *create_cleanup(const Request *req);
static Request *make_heir(Request *req);
static ReqResult on_inherited_put(Request *heir, const Completion *done);
static ReqResult withdraw(Request *cleanup, const Contender *c);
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
mutex_acquire(Request *req, const MutexRequest *ask)
{
	Contender  *c = mcx_alloc0(req->mcx, sizeof(*c));
	LogOp		op = {.kind = LOGOP_TXN};
	ErrCode		error;

	c->req = req;
	c->ask = *ask;
	buf_init(&c->blocker_key, req->mcx);
	c->own.ops = c->blocker.ops = &watch_ops;
	c->own.owner = c->blocker.owner = c;
	c->range = mutex_range(req->mcx, ask->name);
	required_init(&c->access, req->mcx);
	required_add_range(&c->access, NEED_READ, &c->range);
	req->handler.state = c;
	make_key(c);
	op.txn = *put_txn(c, 0);
	error = request_permit(req, &op);
	if (error != ERR_NONE)
		return request_fail(req, error);
	mcx_on_reset(req->mcx, on_request_gone, c);
	return ask->lease == 0 ? grant(req) : put_key(req, 0);
}

KeyRange
mutex_range(MemContext *mcx, Bytes name)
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
mutex_first_waiter(const StoreVersion *v, const KeyRange *range, int64_t revision)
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
	Contender  *c = req->handler.state;
	LogOp		op = {
		.kind = LOGOP_LEASE_GRANT,
		.lease.ttl_sec = lease_effective_ttl(DEFAULT_TTL_SEC),
	};

	Assert(c->put_revision == 0);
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
	make_key(req->handler.state);
	return put_key(req, 0);
}

/* Put the key, if it has this create revision (0: does not exist). */
static ReqResult
put_key(Request *req, int64_t create_revision)
{
	Contender  *c = req->handler.state;
	LogOp		op = {.kind = LOGOP_TXN};

	Assert(c->ask.lease != 0);
	op.txn = *put_txn(c, create_revision);
	req->handler.make_cleanup_request = make_heir;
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
	return look(req);
}

/* If the transaction has put the key, note the revision and apply rule 2. */
static void
note_put(Contender *c, const Completion *done)
{
	const StoreVersion *v;
	const KvVersion *own;

	if (done->error != ERR_NONE || done->count == 0)
		return;
	v = store_pin();
	own = mvcc_get(v, c->key, 0);
	c->put_revision = done->revision;
	c->must_withdraw = own != NULL && own->mod_revision == done->revision &&
		(own->create_revision == done->revision ||
		 newest_before(v, c, own->create_revision) != NULL);
	store_unpin();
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
	Contender  *c = req->handler.state;
	ErrCode		error = request_authorize(req, v, &c->access);
	const KvVersion *own;
	const KvVersion *blocker;

	if (error != ERR_NONE)
		return request_fail(req, error);
	own = mvcc_get(v, c->key, 0);
	/* the key of an earlier request was deleted before this one could put it */
	if (own == NULL && c->put_revision == 0)
		return put_key(req, 0);
	if (own == NULL)
		return request_fail(req, c->ask.expired);
	blocker = newest_before(v, c, own->create_revision);
	if (must_put_again(c, own, blocker == NULL))
	{
		if (blocker == NULL)
			c->put_as_first = own->create_revision;
		return put_key(req, own->create_revision);
	}
	if (blocker != NULL)
		return wait_for(req, v, blocker);
	c->must_withdraw = false;
	req->response.header_revision = v->kv_revision;
	c->ask.held(req, v, own);
	return REQ_DONE;
}

/* Does rule 1, a Campaign's value or rule 3 demand a put of the existing key? */
static bool
must_put_again(const Contender *c, const KvVersion *own, bool is_first)
{
	if (c->put_revision == 0)
		return true;
	if (!c->ask.keeps_value && !bytes_equal(kvversion_value(own), c->ask.value))
		return true;
	return is_first && own->mod_revision != c->put_revision &&
		own->create_revision != c->put_as_first;
}

/* Park the request until `blocker` or the client's own key is deleted. */
static ReqResult
wait_for(Request *req, const StoreVersion *v, const KvVersion *blocker)
{
	Contender  *c = req->handler.state;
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
	/* The client may repeat a call that ends now: rules 1 to 3 cover that. */
	req->pending.nproposals = 0;
	/* after go_on(), the request is still parked */
	return req->stream.is_parked ? REQ_PENDING : request_park(req);
}

/* One of the two watched keys was deleted: look again. */
static void
go_on(Contender *c)
{
	Request    *req = c->req;
	ReqResult	result;

	Assert(c->req->stream.is_parked);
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

	return authorize(v, &c->req->auth.identity, &c->access);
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
		.ignore_value = revision != 0 && c->ask.keeps_value,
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
	if (c->must_withdraw)
	{
		Request    *cleanup = create_cleanup(c->req);

		request_resume(cleanup, withdraw(cleanup, c));
	}
}

/* A request that outlives req, with the rights of the same caller. */
static Request *
create_cleanup(const Request *req)
{
	Request    *cleanup = request_create_own(&withdraw_rpc, &req->auth.identity,
											 &withdraw_ops, NULL);

	cleanup->protocol.must_arrive = true;
	return cleanup;
}

/*
 * Request.handler.make_cleanup_request: the request ends while its put is on the way.  The
 * deletion needs the revision of that put, so the heir waits for the answer.
 */
static Request *
make_heir(Request *req)
{
	const Contender *c = req->handler.state;
	Request    *heir = create_cleanup(req);
	Contender  *copy = mcx_alloc0(heir->mcx, sizeof(*copy));

	copy->req = heir;
	copy->ask.lease = c->ask.lease;
	copy->range = mutex_range(heir->mcx, c->ask.name);
	make_key(copy);
	heir->handler.state = copy;
	heir->wait.on_completion = on_inherited_put;
	return heir;
}

static ReqResult
on_inherited_put(Request *heir, const Completion *done)
{
	Contender  *c = heir->handler.state;

	note_put(c, done);
	if (!c->must_withdraw)
		return request_fail(heir, done->error != ERR_NONE ? done->error :
							ERR_KEY_NOT_FOUND);
	return withdraw(heir, c);
}

/*
 * Delete the key, unless it was put again after the contender's put.
 * cleanup_may_pass() in the raft worker knows the form of this transaction.
 */
static ReqResult
withdraw(Request *cleanup, const Contender *c)
{
	CompareOp	compare = {
		.range = keyrange_make(c->key, BYTES_EMPTY),
		.result = COMPARE_EQUAL,
		.target = COMPARE_MOD,
		.number = c->put_revision,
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

	Assert(c->must_withdraw && c->put_revision > 0);
	(void) INJECTION_POINT("contend-before-withdraw");
	return request_propose(cleanup, &op, NULL);
}

static void
on_withdrawn(Request *req)
{
	if (req->response.error != ERR_NONE)
		elog_debug("the key of a cancelled request was not deleted: %s",
				   err_info(req->response.error)->text);
	request_destroy(req);
}
