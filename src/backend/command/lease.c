/*
 * lease.c
 *    LeaseGrant, LeaseRevoke, LeaseTimeToLive, LeaseLeases.
 *
 * Only the leader knows the remaining time of a lease, so TimeToLive asks the
 * leader for it.  The rest of the response comes from this member.
 */
#include "server.h"

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "lib/pbwire.h"
#include "lib/random.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "command/command.h"
#include "leaserequest.h"
#include "readpinned.h"
#include "request/handler.h"
#include "state/lease/lease.h"
#include "state/lease/leasebatch.h"

/* LeaseGrantResponse, LeaseTimeToLiveResponse, LeaseLeasesResponse */
enum
{
	GRANT_ID = 2,
	GRANT_TTL = 3,

	TTL_ID = 2,
	TTL_TTL = 3,
	TTL_GRANTED = 4,
	TTL_KEYS = 5,

	LEASES_LEASES = 2,
	STATUS_ID = 1
};

typedef struct Grant
{
	int64_t id;
	int64_t ttl_sec;
	bool is_ours; /* the server has chosen the id */
} Grant;

typedef struct Listed
{
	int64_t id;
	int64_t remaining_ms;
} Listed;

static ReqResult grant_propose(Request *req);
static ReqResult on_granted(Request *req, const Completion *done);
static ReqResult serve_time_to_live(Request *req);
static ReqResult on_remaining_time(Request *req, const Completion *done);
static void require_time_to_live(Request *req, AccessList *access);
static ErrCode time_to_live_response(Request *req, const StoreVersion *v);
static bool is_hidden(const StoreVersion *v, const Identity *identity,
					  const LeaseEntry *lease);
static ErrCode leases_response(Request *req, const StoreVersion *v);
static int compare_listed(const void *a, const void *b);

int64_t
lease_effective_ttl(int64_t requested_sec)
{
	/* as in etcd, 1.5 election timeouts, rounded up to seconds */
	int64_t min_sec = (guc_election_timeout * 3 / 2 + 999) / 1000;

	return requested_sec < min_sec ? min_sec : requested_sec;
}

int64_t
lease_choose_id(const StoreVersion *v)
{
	int64_t id;

	do
	{
		id = (int64_t) (random_uint64() & INT64_MAX);
	} while (id == 0 || lease_exists(v, id));
	return id;
}

/* The identity is checked first, then the time to live, and last the quota. */
ReqResult
command_lease_grant(Request *req)
{
	const Etcdserverpb__LeaseGrantRequest *message = req->message;
	Grant *grant = mcx_alloc0(req->mcx, sizeof(*grant));
	ErrCode error = readpinned_check_need(req, NEED_IDENTITY, BYTES_EMPTY);

	if (error == ERR_NONE && message->ttl > LEASE_MAX_TTL_SEC)
		error = ERR_LEASE_TTL_TOO_LARGE;
	if (error != ERR_NONE)
		return request_fail(req, error);
	grant->id = message->id;
	grant->is_ours = message->id == 0;
	grant->ttl_sec = lease_effective_ttl(message->ttl);
	req->handler.state = grant;
	return grant_propose(req);
}

ReqResult
command_lease_revoke(Request *req)
{
	const Etcdserverpb__LeaseRevokeRequest *message = req->message;
	LogOp op = {
		.kind = LOGOP_LEASE_REVOKE,
		.lease.id = message->id,
	};

	return request_propose(req, &op, NULL);
}

ReqResult
command_lease_time_to_live(Request *req)
{
	return request_read_barrier(req, serve_time_to_live);
}

/* ---- grant ---- */

static ReqResult
grant_propose(Request *req)
{
	Grant *grant = req->handler.state;
	LogOp op = {.kind = LOGOP_LEASE_GRANT};

	Assert(grant->ttl_sec > 0);
	if (grant->is_ours)
	{
		grant->id = lease_choose_id(store_pin());
		store_unpin();
	}
	op.lease.id = grant->id;
	op.lease.ttl_sec = grant->ttl_sec;
	return request_propose(req, &op, on_granted);
}

static ReqResult
on_granted(Request *req, const Completion *done)
{
	const Grant *grant = req->handler.state;

	Assert(grant->id != 0);
	/* another client has created a lease with the id that the server chose */
	if (done->error == ERR_LEASE_EXIST && grant->is_ours)
		return grant_propose(req);
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	req->response.header_revision = done->revision;
	pbwire_put_int(&req->response.body, GRANT_ID, grant->id);
	pbwire_put_int(&req->response.body, GRANT_TTL, grant->ttl_sec);
	return REQ_DONE;
}

/* ---- time to live ---- */

/* Ask the leader for the remaining time, if the client is permitted. */
static ReqResult
serve_time_to_live(Request *req)
{
	const Etcdserverpb__LeaseTimeToLiveRequest *message = req->message;
	Buf batch = {.mcx = req->mcx};
	AccessList access;
	ErrCode error;

	require_time_to_live(req, &access);
	error = request_authorize(req, store_pin(), &access);
	store_unpin();
	if (error != ERR_NONE)
		return request_fail(req, error);
	leasebatch_encode(LEASEBATCH_TIME_TO_LIVE,
					  &(LeaseBatchItem) {.id = message->id}, 1, &batch);
	return request_submit(req, SUBMIT_LEASE_BATCH, buf_bytes(&batch),
						  on_remaining_time);
}

/* Keep the leader's result for time_to_live_response(), and respond. */
static ReqResult
on_remaining_time(Request *req, const Completion *done)
{
	LeaseResult *result;
	AccessList access;

	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	req->handler.state = result = mcx_alloc(req->mcx, sizeof(*result));
	*result = leasebatch_unpack_result(done->count);
	require_time_to_live(req, &access);
	return readpinned_run(req, &access, time_to_live_response);
}

/* List the permissions that a TimeToLive request needs. */
static void
require_time_to_live(Request *req, AccessList *access)
{
	const Etcdserverpb__LeaseTimeToLiveRequest *message = req->message;

	required_init(access, req->mcx);
	required_add(access, NEED_IDENTITY);
	if (message->keys)
		required_add_lease(access, NEED_LEASE_READ, message->id);
}

/* An unknown lease is no error, but has a time of -1. */
static ErrCode
time_to_live_response(Request *req, const StoreVersion *v)
{
	const Etcdserverpb__LeaseTimeToLiveRequest *message = req->message;
	const LeaseEntry *lease =
		lease_find_since(v, message->id, message->lease_revision);
	const LeaseResult *result = req->handler.state;
	LeaseKeyCursor cursor;

	pbwire_put_int(&req->response.body, TTL_ID, message->id);
	if (lease == NULL || result->n == 0)
	{
		pbwire_put_int(&req->response.body, TTL_TTL, -1);
		return ERR_NONE;
	}
	pbwire_put_int(&req->response.body, TTL_TTL, result->ttl_sec);
	pbwire_put_int(&req->response.body, TTL_GRANTED, lease->granted_sec);
	if (!message->keys)
		return ERR_NONE;
	for (const KvVersion *kv = lease_keys_seek(lease, &cursor, BYTES_EMPTY);
		 kv != NULL; kv = lease_keys_next(&cursor))
		pbwire_put_bytes_always(&req->response.body, TTL_KEYS,
								kvversion_key(kv));
	return ERR_NONE;
}

/* ---- list ---- */

/* Dispatch has waited for a barrier, unless this member is cut off. */
ReqResult
command_lease_leases(Request *req)
{
	AccessList access;

	required_init(&access, req->mcx);
	required_add(&access, NEED_IDENTITY);
	required_add(&access, NEED_EVERY_LEASE_READ);
	return readpinned_run(req, &access, leases_response);
}

/* Every user who knows its id could revoke a lease without keys. */
static bool
is_hidden(const StoreVersion *v, const Identity *identity,
		  const LeaseEntry *lease)
{
	AccessOp need = {.need = NEED_SELF_OR_ADMIN};

	if (v->auth_permissive || lease->owner == NULL || lease_nkeys(lease) > 0)
		return false;
	need.name = cowitem_key(&lease->owner->item);
	return authorize(v, identity, &(AccessList) {.ops = &need, .n = 1}) !=
		   ERR_NONE;
}

/* As in etcd, the leader lists the leases in the order in which they expire. */
static ErrCode
leases_response(Request *req, const StoreVersion *v)
{
	Listed *listed = mcx_alloc(req->mcx, v->leases.nitems * sizeof(*listed));
	int64_t now_ms = clock_monotonic_ms();
	size_t n = 0;
	CowCursor cursor;
	const CowItem *item;

	for (item = cowtree_seek(&v->leases, &cursor, BYTES_EMPTY); item != NULL;
		 item = cowtree_next(&cursor))
	{
		const LeaseEntry *lease = lease_from_item(item);

		if (is_hidden(v, &req->auth.identity, lease))
			continue;
		listed[n++] = (Listed) {
			.id = lease->id,
			.remaining_ms = lease_remaining_ms(lease, now_ms),
		};
	}
	qsort(listed, n, sizeof(*listed), compare_listed);
	for (size_t i = 0; i < n; i++)
	{
		pbwire_tag(&req->response.body, LEASES_LEASES, PBWIRE_BYTES);
		buf_put_varint(&req->response.body,
					   pbwire_int_size(STATUS_ID, listed[i].id));
		pbwire_put_int(&req->response.body, STATUS_ID, listed[i].id);
	}
	return ERR_NONE;
}

static int
compare_listed(const void *a, const void *b)
{
	const Listed *x = a;
	const Listed *y = b;

	if (x->remaining_ms != y->remaining_ms)
		return x->remaining_ms < y->remaining_ms ? -1 : 1;
	return (x->id > y->id) - (x->id < y->id);
}
