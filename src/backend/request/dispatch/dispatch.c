/*
 * dispatch.c
 *    Passes requests and messages to the handlers of their RPCs.
 *
 *  dispatch_request    decode, do the common checks, call the handler
 *  dispatch_unpacked   the same for a message that the server has built itself
 *  dispatch_open       the same for a bidi stream, which has no message yet
 *  dispatch_message    decode the next message of a stream, call on_message
 *
 * request/ has the functions that a handler calls, and passes the response to
 * the protocol.
 */
#include "server.h"

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "lib/utf8.h"
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "decode.h"
#include "request/dispatch/dispatch.h"
#include "request/dispatch/earlyauth.h"
#include "request/handler.h"
#include "request/identify.h"
#include "request/lifecycle.h"
#include "request/pending.h"
#include "request/ratelimit.h"
#include "request/request_internal.h"
#include "request/rpcstats.h"
#include "request/withdrawal.h"
#include "storage/cow/store.h"
#include "storage/ipc/raftstatus.h"

static ReqResult decode_and_run(Request *req, Bytes wire);
static ReqResult run_handler(Request *req, ErrCode decoded);
static ReqResult start_call(Request *req);
static ReqResult restart_call(Request *req);
static ReqResult take_message(Request *req, Bytes wire);
static ReqResult give_message(Request *req);
static ReqResult run(Request *req, ReqEventFn handler);
static bool needs_auth_barrier(const Request *req);
static ErrCode check_preconditions(const Request *req);
static bool serves_on_learner(const Request *req);
static bool awaits_promotion(const Request *req);
static ReqResult fail_unknown_method(Request *req);
static ReqResult fail_unmarshalling(Request *req, const char *why);

void
dispatch_request(Request *req, Bytes message)
{
	Assert(req->rpc->kind != RPC_BIDI || req->rpc->handler == NULL);
	request_begin(req);
	rpcstats_received(req, message.len);
	req->rate_limit.message_bytes = message.len;
	request_settle(req, decode_and_run(req, message));
}

void
dispatch_unpacked(Request *req, ProtobufCMessage *message)
{
	Assert(req->rpc->kind != RPC_BIDI);
	Assert(message->descriptor == req->rpc->request);
	Assert(protobuf_c_message_check(message));
	request_begin(req);
	rpcstats_received(req, 0);
	req->rate_limit.message_bytes = protobuf_c_message_get_packed_size(message);
	req->message = message;
	request_settle(req, run_handler(req, ERR_NONE));
}

void
dispatch_open(Request *req)
{
	Assert(req->rpc->kind == RPC_BIDI || req->rpc->handler == NULL);
	request_begin(req);
	request_settle(req, run_handler(req, ERR_NONE));
}

void
dispatch_message(Request *req, Bytes message)
{
	Assert(!pending_has(req));
	rpcstats_received(req, message.len);
	request_settle(req, take_message(req, message));
}

/* Count the refusal for the user whose credential is in the headers. */
void
dispatch_note_refusal(const GrpcHead *head, Bytes common_name,
					  TrafficCounter refusal)
{
	Credentials credentials = {0};

	metadata_credentials(head, common_name, &credentials);
	rpcstats_rejected(&credentials, refusal);
}

static ReqResult
decode_and_run(Request *req, Bytes wire)
{
	const char *why = "";
	ErrCode decoded;

	if (req->rpc->handler == NULL)
		return fail_unknown_method(req);
	decoded =
		decode_message(req->rpc->request, wire, req->mcx, &req->message, &why);
	if (decoded == ERR_INTERNAL)
		return fail_unmarshalling(req, why);
	return run_handler(req, decoded);
}

/*
 * Do the common checks, identify the client, and call the handler.  `decoded`
 * is ERR_NONE or an exceeded limit, which etcd reports after the common checks.
 */
static ReqResult
run_handler(Request *req, ErrCode decoded)
{
	ErrCode refused;

	if (req->rpc->handler == NULL)
		return fail_unknown_method(req);
	refused = check_preconditions(req);
	if (refused == ERR_NONE)
		refused = decoded;
	if (refused != ERR_NONE)
		return request_fail(req, refused);
	/*
	 * any client may open a bidi stream; its messages are identified one by one
	 */
	if (req->rpc->kind == RPC_BIDI)
		return req->rpc->handler(req);
	return run(req, start_call);
}

/* The client is known: call the handler when its rate limit allows that. */
static ReqResult
start_call(Request *req)
{
	return ratelimit_run(req, restart_call);
}

/* Repeat all checks after that wait, because the token may have expired. */
static ReqResult
restart_call(Request *req)
{
	return run_handler(req, ERR_NONE);
}

/*
 * Decode the next message of a stream into memory that is reset for each
 * message.
 */
static ReqResult
take_message(Request *req, Bytes wire)
{
	const char *why = "";
	ErrCode decoded;

	Assert(req->rpc->kind == RPC_BIDI);
	mcx_reset(request_scratch(req));
	decoded = decode_message(req->rpc->request, wire, req->stream.step_mcx,
							 &req->message, &why);
	if (decoded == ERR_INTERNAL)
		return fail_unmarshalling(req, why);
	if (decoded != ERR_NONE)
		return request_fail(req, decoded);
	if (req->handler.on_message == NULL)
	{
		elog_error("%s has nothing to take a message", req->rpc->method);
		return request_fail(req, ERR_INTERNAL);
	}
	return run(req, give_message);
}

/* The sender of the message is known: call on_message. */
static ReqResult
give_message(Request *req)
{
	Assert(req->message != NULL && req->handler.on_message != NULL);
	return req->handler.on_message(req, req->message);
}

static ReqResult
run(Request *req, ReqEventFn handler)
{
	earlyauth_cancel(&req->protocol.credentials);
	if (withdrawal_has_begun())
		return request_fail(req, ERR_CONNECTION_WITHDRAWN);
	return needs_auth_barrier(req) ?
			   request_run_after_auth_barrier(req, handler) :
			   request_run(req, handler);
}

/*
 * These requests use a permission without a log entry or a linearizable read.
 * Status and MemberList are not among them, because they must work on a member
 * that lags.
 */
static bool
needs_auth_barrier(const Request *req)
{
	const Etcdserverpb__WatchRequest *watch = req->message;
	const Etcdserverpb__AlarmRequest *alarm = req->message;

	switch (req->rpc->id)
	{
		case RPC_WATCH_WATCH:
			return watch->request_union_case ==
				   ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
		case RPC_MAINTENANCE_ALARM:
			return alarm->action ==
				   ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET;
		case RPC_LEASE_LEASE_LEASES:
		case RPC_MAINTENANCE_DEFRAGMENT:
		case RPC_MAINTENANCE_DOWNGRADE:
		case RPC_MAINTENANCE_HASH:
		case RPC_MAINTENANCE_HASH_KV:
		case RPC_MAINTENANCE_MOVE_LEADER:
		case RPC_MAINTENANCE_SNAPSHOT:
			return true;
		default:
			return false;
	}
}

/* The checks that all RPCs have in common, in etcd's order. */
static ErrCode
check_preconditions(const Request *req)
{
	const RaftStatus *status = raftstatus_get();

	/* An unloaded store has no users, and would permit everything. */
	if (!raftstatus_is_open())
		return ERR_NO_LEADER;
	if (atomic_load(&status->is_learner) && !serves_on_learner(req))
		return ERR_NOT_SUPPORTED_FOR_LEARNER;
	if (awaits_promotion(req))
		return ERR_FOLLOWING;
	if (!utf8_is_valid(req->protocol.client_api_version))
		return ERR_INVALID_CLIENT_API_VERSION;
	if (req->protocol.require_leader && atomic_load(&status->leader_id) == 0 &&
		clock_monotonic_ms() >= atomic_load(&status->leader_expected_ms))
		return ERR_NO_LEADER;
	return ERR_NONE;
}

/* May a learner answer this request?  It has all data, but may be behind. */
static bool
serves_on_learner(const Request *req)
{
	const Etcdserverpb__RangeRequest *range = req->message;

	switch (req->rpc->id)
	{
		case RPC_NONE: /* the read of the health pages */
		case RPC_MAINTENANCE_STATUS:
		case RPC_MAINTENANCE_SNAPSHOT:
			return true;
		case RPC_KV_RANGE:
			return range != NULL && range->serializable;
		default:
			return false;
	}
}

/*
 * Would the request get a wrong answer because the cluster follows an etcd?
 * Its keys may be stale, and its leases incomplete.  Writes are refused later,
 * after their permissions have been checked.
 */
static bool
awaits_promotion(const Request *req)
{
	const Etcdserverpb__RangeRequest *range = req->message;
	bool is_following;

	switch (req->rpc->id)
	{
		case RPC_KV_RANGE:
		case RPC_KV_RANGE_STREAM:
			if (range != NULL && range->serializable)
				return false;
			break;
		case RPC_KV_TXN:
		case RPC_WATCH_WATCH:
		case RPC_LEASE_LEASE_TIME_TO_LIVE:
		case RPC_LEASE_LEASE_KEEP_ALIVE:
		case RPC_LOCK_LOCK:
		case RPC_ELECTION_CAMPAIGN:
		case RPC_ELECTION_LEADER:
		case RPC_ELECTION_OBSERVE:
			break;
		default:
			return false;
	}
	is_following = follow_is_active(&store_pin()->follow);
	store_unpin();
	return is_following;
}

static ReqResult
fail_unknown_method(Request *req)
{
	return request_fail_text(req, ERR_UNIMPLEMENTED, -1,
							 "unknown method %s for service %s",
							 req->rpc->method, req->rpc->service);
}

static ReqResult
fail_unmarshalling(Request *req, const char *why)
{
	return request_fail_text(req, ERR_INTERNAL, -1,
							 "grpc: error unmarshalling request: %s", why);
}
