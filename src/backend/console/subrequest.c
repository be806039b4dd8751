/*
 * subrequest.c
 *    Requests that the console makes for its user.
 */
#include "server.h"

/* lib and utils */
#include "lib/jsontext.h"
#include "utils/clock.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authstore/usage.h"
#include "command/command.h"
#include "request/dispatch/dispatch.h"
#include "request/handler.h"
#include "request/identify.h"
#include "request/lifecycle.h"
#include "request/request_internal.h"
#include "request/status.h"
#include "subrequest.h"

struct SubRequest
{
	MemContext *mcx;
	const Credentials *credentials;
	Request *req; /* NULL: none is running */
	SubRequestDoneFn done;
	void *arg;
	SessionToken *token;	/* a reference, of the last reader; NULL: no user */
	Identity identity;		/* borrows from it */
	ServiceRequest service; /* of subrequest_service() */
	const LogOp *op;		/* of subrequest_propose() */
	const Bytes *password;	/* the same */
	const KeyRange *keys;	/* of subrequest_reader() and subrequest_scan() */
	AccessList access;		/* of subrequest_authorize() */
	Buf audit_members;		/* of subrequest_set_statement() */
};

/* an event has a limited size, and no valid target is longer */
#define MAX_TARGET_BYTES 128

static void on_finished(Request *req);
static Request *make_request(SubRequest *subreq, const RpcInfo *rpc,
							 SubRequestDoneFn done, void *arg);
static ReqResult wait_for_version(Request *req);
static ReqResult note_reader(Request *req);
static ReqResult note_scan(Request *req);
static ReqResult check_access(Request *req);
static ReqResult permit_anybody(Request *req);
static ReqResult wait_for_batches(Request *req);
static ReqResult wait_for_entries(Request *req);
static ReqResult call_service(Request *req);
static ReqResult propose(Request *req);
static ReqResult on_altered(Request *req, const Completion *done);
static ReqResult on_service(Request *req, const AuthReply *reply);
static ErrCode authorize_for(Request *req, AccessOp need, const KeyRange *keys);

static const RequestOps request_ops = {.finished = on_finished};

/* not in rpclist.h, because no client can call it */
static const RpcInfo select_rpc = {
	.id = RPC_NONE,
	.service = "claviger.Console",
	.method = "Select",
	.kind = RPC_UNARY,
	.flags = RPC_FLAG_NO_HEADER,
};
static const RpcInfo connect_rpc = {
	.id = RPC_NONE,
	.service = "claviger.Console",
	.method = "Connect",
	.kind = RPC_UNARY,
	.flags = RPC_FLAG_NO_HEADER | RPC_FLAG_OPEN,
};
static const RpcInfo service_rpc = {
	.id = RPC_NONE,
	.service = "claviger.Console",
	.method = "Administer",
	.kind = RPC_UNARY,
	.flags = RPC_FLAG_NO_HEADER,
};
static const RpcInfo explain_rpc = {
	.id = RPC_NONE,
	.service = "claviger.Console",
	.method = "Explain",
	.kind = RPC_UNARY,
	.flags = RPC_FLAG_NO_HEADER,
};

SubRequest *
subrequest_create(MemContext *mcx, const Credentials *credentials)
{
	SubRequest *subreq = mcx_alloc0(mcx, sizeof(*subreq));

	subreq->mcx = mcx;
	subreq->credentials = credentials;
	buf_init(&subreq->audit_members, mcx);
	return subreq;
}

void
subrequest_free(SubRequest *subreq)
{
	subrequest_cancel(subreq);
	sessiontoken_release(subreq->token);
	subreq->token = NULL;
}

void
subrequest_set_statement(SubRequest *subreq, const char *tag, Bytes target)
{
	subreq->audit_members.len = 0;
	if (tag == NULL)
		return;
	buf_printf(&subreq->audit_members, ",\"statement\":");
	jsontext_put_string(&subreq->audit_members, bytes_from_cstr(tag));
	if (target.len == 0 || target.len > MAX_TARGET_BYTES)
		return;
	buf_printf(&subreq->audit_members, ",\"target\":");
	jsontext_put_string(&subreq->audit_members, target);
}

void
subrequest_set_value(SubRequest *subreq, Bytes value)
{
	buf_printf(&subreq->audit_members, ",\"value\":");
	if (value.data == NULL)
		buf_printf(&subreq->audit_members, "null");
	else
		jsontext_put_string(
			&subreq->audit_members,
			bytes_make(value.data, size_min(value.len, GUC_ALTER_MAX_BYTES)));
}

void
subrequest_rpc(SubRequest *subreq, RpcId rpc, ProtobufCMessage *message,
			   SubRequestDoneFn done, void *arg)
{
	dispatch_unpacked(make_request(subreq, rpc_info(rpc), done, arg), message);
}

void
subrequest_reader(SubRequest *subreq, const KeyRange *keys,
				  SubRequestDoneFn done, void *arg)
{
	Request *req = make_request(subreq, &select_rpc, done, arg);

	subreq->keys = keys;
	request_begin(req);
	request_settle(req, request_run(req, wait_for_version));
}

void
subrequest_observer(SubRequest *subreq, SubRequestDoneFn done, void *arg)
{
	Request *req = make_request(subreq, &select_rpc, done, arg);

	subreq->keys = NULL;
	request_begin(req);
	request_settle(req, request_run_after_auth_barrier(req, note_reader));
}

/*
 * Check the last identity and its token against the local state, without a
 * request and without an audit event.
 */
bool
subrequest_is_still_admitted(const SubRequest *subreq)
{
	AccessOp need = required_for_console();
	ErrCode error = authorize(store_pin(), &subreq->identity,
							  &(AccessList) {.ops = &need, .n = 1});

	store_unpin();
	return error == ERR_NONE &&
		   (subreq->token == NULL || sessiontoken_can_act(subreq->token));
}

void
subrequest_scan(SubRequest *subreq, const KeyRange *range,
				SubRequestDoneFn done, void *arg)
{
	Request *req = make_request(subreq, &select_rpc, done, arg);

	subreq->keys = range;
	request_begin(req);
	request_settle(req, request_identify(req, note_scan));
}

void
subrequest_authorize(SubRequest *subreq, const AccessList *access,
					 SubRequestDoneFn done, void *arg)
{
	Request *req = make_request(subreq, &select_rpc, done, arg);

	subreq->access =
		(AccessList) {.ops = access->ops, .n = access->n, .mcx = req->mcx};
	request_begin(req);
	request_settle(req, request_identify(req, check_access));
}

void
subrequest_catch_up(SubRequest *subreq, SubRequestDoneFn done, void *arg)
{
	Request *req = make_request(subreq, &connect_rpc, done, arg);

	request_begin(req);
	request_settle(req, request_run_after_auth_barrier(req, permit_anybody));
}

void
subrequest_await_usage(SubRequest *subreq, SubRequestDoneFn done, void *arg)
{
	Request *req = make_request(subreq, &connect_rpc, done, arg);

	request_begin(req);
	request_settle(req, request_identify(req, wait_for_batches));
}

void
subrequest_service(SubRequest *subreq, const ServiceRequest *service,
				   SubRequestDoneFn done, void *arg)
{
	Request *req = make_request(
		subreq, service->kind == SERVICE_EXPLAIN ? &explain_rpc : &service_rpc,
		done, arg);

	subreq->service = *service;
	request_begin(req);
	request_settle(req, request_identify(req, call_service));
}

void
subrequest_member_rows(SubRequest *subreq, const MemberRequest *request,
					   SubRequestDoneFn done, void *arg)
{
	Request *req = make_request(subreq, &select_rpc, done, arg);

	Assert(request->kind == MEMBERREQUEST_ROWS);
	subreq->service = (ServiceRequest) {
		.kind = SERVICE_MEMBER_ROWS,
		.rows = {request->member_id, request->table, request->position},
	};
	request_begin(req);
	request_settle(req, request_identify(req, call_service));
}

void
subrequest_propose(SubRequest *subreq, const LogOp *op, const Bytes *password,
				   SubRequestDoneFn done, void *arg)
{
	Request *req = make_request(subreq, &service_rpc, done, arg);

	subreq->op = op;
	subreq->password = password;
	request_begin(req);
	/* request/precheck.c relies on the auth barrier for all other operations */
	request_settle(req, logop_changes_auth(op->kind) ?
							request_identify(req, propose) :
							request_run(req, propose));
}

bool
subrequest_is_running(const SubRequest *subreq)
{
	return subreq->req != NULL;
}

/*
 * Abandon the running request, if any.  A change that was already proposed may
 * still be applied.
 */
void
subrequest_cancel(SubRequest *subreq)
{
	Request *req = subreq->req;

	subreq->req = NULL;
	if (req != NULL)
		request_cancel(req);
}

/*
 * Create a request with the session's credentials.  A SubRequest has one
 * request at a time.
 */
static Request *
make_request(SubRequest *subreq, const RpcInfo *rpc, SubRequestDoneFn done,
			 void *arg)
{
	Request *req = request_create(subreq->mcx, rpc, &request_ops, subreq);
	const Credentials *credentials = subreq->credentials;

	Assert(done != NULL);
	Assert(subreq->req == NULL);
	req->protocol.credentials = (Credentials) {
		.has_token = credentials->has_token,
		.token = mcx_bytes_dup(req->mcx, credentials->token),
		.common_name = mcx_bytes_dup(req->mcx, credentials->common_name),
	};
	req->auth.is_always_enforced = true;
	req->audit.members =
		mcx_bytes_dup(req->mcx, buf_bytes(&subreq->audit_members));
	subreq->req = req;
	subreq->done = done;
	subreq->arg = arg;
	return req;
}

/*
 * Pass the result to the callback.  The response is valid only during that
 * call.
 */
static void
on_finished(Request *req)
{
	SubRequest *subreq = req->protocol.state;
	GrpcStatus status = {.text = ""};
	SubRequestResult result = {
		.error = req->response.error,
		.response = buf_bytes(&req->response.encoded),
		.identity = &subreq->identity,
		.token = subreq->token,
	};

	Assert(subreq->req == req);
	if (req->response.error != ERR_NONE)
		status = status_of_request(req);
	result.text = status.text;
	/* `done` may start the next request */
	subreq->req = NULL;
	subreq->done(subreq->arg, &result);
	request_destroy(req);
}

static ReqResult
wait_for_version(Request *req)
{
	return request_read_barrier(req, note_reader);
}

/*
 * Authorize use of the console, and remember the identity with a reference to
 * its token.  No permission on keys is needed unless subreq->keys is set, so
 * such users can still see their own name and roles.
 */
static ReqResult
note_reader(Request *req)
{
	SubRequest *subreq = req->protocol.state;
	ErrCode error = authorize_for(req, required_for_console(), subreq->keys);

	if (error != ERR_NONE)
		return request_fail(req, error);
	sessiontoken_release(subreq->token);
	subreq->token = sessiontoken_retain(req->auth.token);
	subreq->identity = req->auth.identity;
	return REQ_DONE;
}

/*
 * The handler of subrequest_scan(), which passes the range on to the audit log.
 */
static ReqResult
note_scan(Request *req)
{
	const SubRequest *subreq = req->protocol.state;
	AccessOp need = required_for_console();
	const AccessList access = {
		.ops = &need, .n = 1, .scan = subreq->keys, .mcx = req->mcx};
	ErrCode error = request_authorize(req, store_pin(), &access);

	store_unpin();
	return error == ERR_NONE ? REQ_DONE : request_fail(req, error);
}

/* The handler of subrequest_authorize(). */
static ReqResult
check_access(Request *req)
{
	const SubRequest *subreq = req->protocol.state;
	ErrCode error = request_authorize(req, store_pin(), &subreq->access);

	store_unpin();
	return error == ERR_NONE ? REQ_DONE : request_fail(req, error);
}

static ReqResult
permit_anybody(Request *req)
{
	ErrCode error = authorize_for(req, (AccessOp) {.need = NEED_NOBODY}, NULL);

	return error == ERR_NONE ? REQ_DONE : request_fail(req, error);
}

/*
 * Wait long enough for pending usage reports to be committed.  There is no
 * signal for that, but a member needs only USAGE_BATCH_MS and one commit unless
 * it is overloaded.
 */
static ReqResult
wait_for_batches(Request *req)
{
	if (permit_anybody(req) != REQ_DONE)
		return REQ_FAILED;
	return request_wait_until(req, clock_coarse_ms() + 3 * USAGE_BATCH_MS,
							  wait_for_entries);
}

static ReqResult
wait_for_entries(Request *req)
{
	return request_read_barrier(req, permit_anybody);
}

/*
 * Authorize and send subreq->service.  Member rows and EXPLAIN require only the
 * console, and everything else an administrator.
 */
static ReqResult
call_service(Request *req)
{
	const SubRequest *subreq = req->protocol.state;
	AccessOp need = req->rpc == &select_rpc || req->rpc == &explain_rpc ?
						required_for_console() :
						(AccessOp) {.need = NEED_ADMIN};
	ErrCode error = authorize_for(req, need, NULL);

	if (error != ERR_NONE)
		return request_fail(req, error);
	return request_call_service(req, &subreq->service, on_service);
}

/*
 * The handler of subrequest_propose().  Operations with a password take the
 * path that hashes it.
 */
static ReqResult
propose(Request *req)
{
	const SubRequest *subreq = req->protocol.state;
	LogOp op = *subreq->op;

	if (op.kind == LOGOP_STATEMENT)
		return command_perm_statement(req, &op.statement, subreq->password);
	if (logop_changes_password(&op))
		return command_set_password(req, &op, *subreq->password);
	return request_propose(req, &op,
						   op.kind == LOGOP_USER_ALTER ? on_altered : NULL);
}

/* Respond like command_perm_statement(): has the operation changed anything? */
static ReqResult
on_altered(Request *req, const Completion *done)
{
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	buf_put_u8(&req->response.body, done->count != 0);
	return REQ_DONE;
}

static ReqResult
on_service(Request *req, const AuthReply *reply)
{
	if (reply->error != ERR_NONE)
		return request_fail(req, reply->error);
	buf_append(&req->response.body, reply->text.data, reply->text.len);
	return REQ_DONE;
}

/*
 * Check one need on the current version, and READ on keys unless that is NULL.
 */
static ErrCode
authorize_for(Request *req, AccessOp need, const KeyRange *keys)
{
	const StoreVersion *v = store_pin();
	AccessList access;
	ErrCode error;

	required_init(&access, req->mcx);
	required_add_name(&access, need.need, need.name);
	if (keys != NULL)
		required_add_range(&access, NEED_READ, keys);
	error = request_authorize(req, v, &access);
	store_unpin();
	return error;
}
