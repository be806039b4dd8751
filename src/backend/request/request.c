/*
 * request.c
 *    The functions that a handler calls to propose, to wait for a linearizable
 *    read, and to make a service call.
 *
 * Every change of data goes through request_propose(), which checks the
 * client's permissions first.  So no handler can forget the check.
 *
 * A change of users or roles takes three steps, which make its base index
 * (raft/node_fence.c) older than any change that began after the client gave
 * up:
 *
 *  take_base_index --> the event loop reads the socket --> submit_auth_change
 *         ^                                                       |
 *         '-------------------- it was dropped -------------------'
 *
 * While input waits unread, the client's cancellation may be behind it.  Then a
 * change that was dropped is not proposed again.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "audit.h"
#include "authbarrier.h"
#include "precheck.h"
#include "request/quota.h"
#include "request/handler.h"
#include "request/identify.h"
#include "request/lifecycle.h"
#include "request/pending.h"
#include "request/request_internal.h"
#include "request/withdrawal.h"
#include "result.h"
#include "servicecall.h"
#include "state/alarm/alarm.h"
#include "state/apply/owners.h"
#include "state/follow/follow.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

/* a larger encoding buffer is freed after use, a smaller one is kept */
#define ENTRY_KEEP_BYTES (32 * 1024)

/* pause before the third and later proposals of a change of users or roles */
#define AUTH_CHANGE_PAUSE_MS 5

/* how often a write polls for what precheck_write() awaits */
#define PRECHECK_POLL_MS 5

/* an operation that is kept for a later proposal */
typedef struct Proposal
{
	LogOp op;					   /* borrows from the request's memory only */
	ReqCompletionFn on_completion; /* the handler's */

	/* for a change of users or roles */
	int64_t until_ms; /* no further proposal after this time */
	uint32_t ndropped;
} Proposal;

/* the entry being encoded; pending_submit_ring() copies it at once */
static Buf entry;

static bool has_unread_input;

static ReqResult propose_if_needed(Request *req, const LogOp *op);
static ReqResult await_retry(Request *req);
static ReqResult poll_precheck(Request *req);
static ReqResult on_audited(Request *req);
static ReqResult propose_again(Request *req);
static bool keep_proposal(Request *req, const LogOp *op);
static ReqResult propose_auth_change(Request *req, const LogOp *op);
static ReqResult take_base_index(Request *req);
static ReqResult submit_auth_change(Request *req);
static ReqResult on_auth_change(Request *req, const Completion *done);
static ReqResult submit_entry(Request *req, const LogOp *op);
static bool encode_entry(Request *req, const LogOp *op);
static ReqResult send_entry(Request *req, const LogOp *op);
static void release_entry(void);
static size_t credential_bytes(Request *req, Identity identity);
static ReqResult begin_wait(Request *req);
static ReqResult refuse_no_space(Request *req, const LogOp *refused);
static ReqResult on_alarm_proposed(Request *req, const Completion *done);
static void on_service_reply(Request *req, const ServiceRequest *service,
							 const AuthReply *reply);

void
requests_note_input(bool is_all_read)
{
	has_unread_input = !is_all_read;
}

ErrCode
request_permit(Request *req, const LogOp *op)
{
	const StoreVersion *v = store_pin();
	AccessList access;
	TightestLimit limit;
	ErrCode error;

	required_init(&access, request_scratch(req));
	required_add_logop(&access, op);
	error = request_authorize(req, v, &access);
	/* after the permissions: only writers learn about alarms and quota */
	if (error == ERR_NONE)
		error = alarm_check(v, op);
	if (error == ERR_NONE)
		error = follow_check_writer(v, op->kind);
	if (error == ERR_NONE)
		error = op->kind == LOGOP_LOGOUT ?
					quota_check_logout(v, &req->auth.identity) :
					quota_check(v, op);
	if (error == ERR_NONE)
		error = owners_check_bytes(v, &req->auth.identity, op, &limit);
	store_unpin();
	return error == ERR_NONE || error == ERR_NOT_AUDITED ?
			   error :
			   authbarrier_refusal(req, error);
}

ReqResult
request_propose(Request *req, LogOp *op, ReqCompletionFn on_completion)
{
	ErrCode error = request_permit(req, op);
	uint32_t format;

	Assert(req->state != REQ_RECEIVED && req->state != REQ_FINISHED);
	if (error == ERR_QUOTA_EXCEEDED)
		return refuse_no_space(req, op);
	if (error != ERR_NONE)
		return request_fail(req, error);
	format = store_pin()->format;
	store_unpin();
	if (logop_format(op) > format)
		return request_fail_text(
			req, ERR_NEEDS_FORMAT, -1,
			"claviger: this needs data format %" PRIu32
			", and the cluster has format %" PRIu32
			"; upgrade all members and run FINALIZE UPGRADE",
			logop_format(op), format);
	op->identity = authbarrier_proposer(req);
	if (op->kind == LOGOP_LEASE_GRANT && op->identity.user.len > 0)
	{
		op->lease.max_owned = quota_leases_per_user(store_pin());
		store_unpin();
	}
	req->wait.on_read = NULL;
	req->wait.on_completion =
		on_completion != NULL ? on_completion : result_take;
	withdrawal_note_write(req);
	return logop_changes_auth(op->kind) ? propose_auth_change(req, op) :
										  propose_if_needed(req, op);
}

ReqResult
request_read_barrier(Request *req, ReqReadFn on_read)
{
	if (req->auth_barrier.state == AUTHBARRIER_SETTLED &&
		(!authbarrier_may_lag() || req->auth.identity_error != ERR_NONE))
		return on_read(req);
	return request_worker_barrier(req, on_read);
}

ReqResult
request_worker_barrier(Request *req, ReqReadFn on_read)
{
	Assert(on_read != NULL && req->state != REQ_RECEIVED);
	req->wait.on_completion = NULL;
	req->wait.on_read = on_read;
	pending_submit_ring(req, SUBMIT_READ, BYTES_EMPTY);
	/* a request that is permitted already is checked again after the wait */
	if (req->state != REQ_BARRIER)
		request_move(req,
					 request_is_permitted(req) ? REQ_WAITING : REQ_BARRIER);
	return REQ_PENDING;
}

ReqResult
request_call_service(Request *req, const ServiceRequest *service,
					 ReqReplyFn on_reply)
{
	const MailboxChannel channel = service_channel(service->kind);
	ErrCode error;

	if (!request_is_permitted(req))
	{
		elog_error("a password would have been hashed without permission in %s",
				   req->rpc->method);
		return request_fail(req, ERR_INTERNAL);
	}
	Assert(on_reply != NULL);
	/* the authenticator only computes, and the request may yet be refused */
	if (channel != MAILBOX_PASSWORDS && channel != MAILBOX_AUTHENTICATOR &&
		!audit_before_effect(req))
		return request_fail(req, ERR_NOT_AUDITED);
	req->wait.on_completion = NULL;
	req->wait.on_read = NULL;
	req->wait.on_reply = on_reply;
	error = servicecall_start(req, req->auth.token, service, on_service_reply);
	if (error != ERR_NONE)
		return request_fail(req, error);
	return begin_wait(req);
}

ReqResult
request_submit(Request *req, SubmitKind kind, Bytes rest,
			   ReqCompletionFn on_completion)
{
	Assert(on_completion != NULL && kind != SUBMIT_LOGOP);
	if (!request_is_permitted(req))
	{
		elog_error("%s would have called the raft worker without permission",
				   req->rpc->method);
		return request_fail(req, ERR_INTERNAL);
	}
	if (!audit_before_effect(req))
		return request_fail(req, ERR_NOT_AUDITED);
	req->wait.on_read = NULL;
	req->wait.on_completion = on_completion;
	entry.len = 0;
	identity_encode(&req->auth.identity, &entry);
	buf_append(&entry, rest.data, rest.len);
	pending_submit_ring(req, kind, buf_bytes(&entry));
	return begin_wait(req);
}

/* Like submit_entry(), unless the result is known without the log. */
static ReqResult
propose_if_needed(Request *req, const LogOp *op)
{
	PrecheckResult result;
	Completion done;

	if (!encode_entry(req, op))
		return request_fail(req, ERR_REQUEST_TOO_LARGE);
	result = precheck_write(req, op, entry.len, &done);
	if (result == PRECHECK_PROPOSE)
		return send_entry(req, op);
	release_entry();
	if (result != PRECHECK_DONE)
	{
		if (!keep_proposal(req, op))
			return request_fail(req, ERR_INTERNAL);
		return result == PRECHECK_AWAIT_AUDIT ?
				   request_await_audit(req, on_audited) :
				   await_retry(req);
	}
	if (done.error != ERR_NONE)
		return request_fail(req, done.error);
	if (req->wait.on_completion != result_take)
		return req->wait.on_completion(req, &done);
	req->response.header_revision = done.revision;
	return REQ_DONE;
}

/* All writes poll at the same instants, so that they keep their order. */
static ReqResult
await_retry(Request *req)
{
	const int64_t now_ms = clock_monotonic_ms();

	return request_wait_until(
		req, now_ms - now_ms % PRECHECK_POLL_MS + PRECHECK_POLL_MS,
		poll_precheck);
}

/* The credential may have been withdrawn during the wait. */
static ReqResult
poll_precheck(Request *req)
{
	return precheck_can_retry(req) ? request_identify(req, propose_again) :
									 await_retry(req);
}

/* A write that has waited for its event may have passed no auth barrier. */
static ReqResult
on_audited(Request *req)
{
	return request_run(req, propose_again);
}

/* Repeat all checks of the operation that has waited. */
static ReqResult
propose_again(Request *req)
{
	Proposal *kept = req->wait.proposal;

	return request_propose(req, &kept->op, kept->on_completion);
}

/* Copy the operation, because the handler's names and hashes may not last. */
static bool
keep_proposal(Request *req, const LogOp *op)
{
	Proposal *kept = req->wait.proposal;
	Buf encoded = {.mcx = req->mcx};

	if (kept != NULL && op == &kept->op)
		return true;
	kept = mcx_alloc0(req->mcx, sizeof(*kept));
	kept->on_completion = req->wait.on_completion;
	req->wait.proposal = kept;
	logop_encode(op, &encoded);
	return logop_decode(buf_bytes(&encoded), &kept->op, req->mcx);
}

/* Begin the steps that the head of this file describes. */
static ReqResult
propose_auth_change(Request *req, const LogOp *op)
{
	(void) INJECTION_POINT("auth-change-planned");
	if (!keep_proposal(req, op))
		return request_fail(req, ERR_INTERNAL);
	req->wait.proposal->until_ms = clock_coarse_ms() + guc_request_timeout_ms();
	req->wait.on_completion = on_auth_change;
	return request_wait_until(req, 0, take_base_index);
}

/*
 * Runs as a timer, so the loop reads the socket before it runs the next timer.
 */
static ReqResult
take_base_index(Request *req)
{
	req->wait.proposal->op.base_us = (uint64_t) clock_monotonic_us();
	req->wait.proposal->op.base_index = store_pin()->applied_index;
	store_unpin();
	return request_wait_until(req, 0, submit_auth_change);
}

static ReqResult
submit_auth_change(Request *req)
{
	Proposal *change = req->wait.proposal;

	/* the request may have moved to a successor of its credential */
	if (req->auth.token != NULL)
		change->op.identity = req->auth.identity;
	if (change->ndropped > 0 && has_unread_input)
		return change->on_completion(
			req, &(Completion) {.error = ERR_PROPOSAL_DROPPED});
	return submit_entry(req, &change->op);
}

static ReqResult
on_auth_change(Request *req, const Completion *done)
{
	Proposal *change = req->wait.proposal;
	int64_t now_ms = clock_coarse_ms();

	if (done->error != ERR_PROPOSAL_DROPPED || now_ms >= change->until_ms)
		return change->on_completion(req, done);
	return request_wait_until(
		req, change->ndropped++ == 0 ? 0 : now_ms + AUTH_CHANGE_PAUSE_MS,
		take_base_index);
}

/*
 * Encode an operation and send it to the raft worker, unless it is too large.
 */
static ReqResult
submit_entry(Request *req, const LogOp *op)
{
	return encode_entry(req, op) ? send_entry(req, op) :
								   request_fail(req, ERR_REQUEST_TOO_LARGE);
}

/* Encode an operation into `entry`.  Returns false if it is too large. */
static bool
encode_entry(Request *req, const LogOp *op)
{
	const uint64_t max_bytes =
		(uint64_t) guc_max_request_bytes +
		(op->kind == LOGOP_FOLLOW ? FOLLOW_OVERHEAD_BYTES : 0);
	bool fits;

	Assert(op->identity.kind == req->auth.identity.kind || req->auth.was_off);
	entry.len = 0;
	logop_encode(op, &entry);
	fits = entry.len <= max_bytes ||
		   entry.len - credential_bytes(req, op->identity) <= max_bytes;
	if (!fits)
		release_entry();
	return fits;
}

/* Send `entry`, which is the encoding of op, to the raft worker. */
static ReqResult
send_entry(Request *req, const LogOp *op)
{
	const bool is_audited = audit_before_effect(req);

	if (is_audited)
	{
		pending_submit_ring(req, SUBMIT_LOGOP, buf_bytes(&entry));
		audit_submitted(req, op);
	}
	release_entry();
	return is_audited ? begin_wait(req) : request_fail(req, ERR_NOT_AUDITED);
}

/* The contents of `entry` are no longer needed. */
static void
release_entry(void)
{
	if (entry.cap > ENTRY_KEEP_BYTES)
		buf_free(&entry);
}

/*
 * What the description of the credential adds to an entry.  It does not count
 * for the limit, so that every value that etcd accepts can be written here.
 */
static size_t
credential_bytes(Request *req, Identity identity)
{
	Buf with = {.mcx = req->mcx};
	Buf without = {.mcx = req->mcx};

	identity_encode(&identity, &with);
	identity.credential = (CredentialInfo) {.is_known = false};
	identity_encode(&identity, &without);
	return with.len - without.len;
}

/* The request is permitted, and something will continue it. */
static ReqResult
begin_wait(Request *req)
{
	request_move(req, REQ_WAITING);
	return REQ_PENDING;
}

/*
 * The quota is reached.  The first request of an administrator that finds this
 * raises the alarm, and is answered when the alarm is on.  Other users are only
 * refused: they could not clear the alarm.
 *
 * The refusal may come from an earlier version of the store, so the quota is
 * checked again.
 */
static ReqResult
refuse_no_space(Request *req, const LogOp *refused)
{
	LogOp op = {
		.kind = LOGOP_QUOTA_REACHED,
		.identity = req->auth.identity,
		.alarm.member_id = atomic_load(&raftstatus_get()->member_id),
	};
	const StoreVersion *v = store_pin();
	AccessList admin = {.ops = &(AccessOp) {.need = NEED_ADMIN}, .n = 1};
	bool raises = !alarm_is_on(v, ALARM_NO_SPACE) &&
				  quota_check(v, refused) == ERR_QUOTA_EXCEEDED &&
				  authorize(v, &req->auth.identity, &admin) == ERR_NONE;

	store_unpin();
	if (!raises)
		return request_fail(req, ERR_QUOTA_EXCEEDED);
	elog_write(LOG_LEVEL_WARNING, NULL,
			   "Delete keys and compact, then clear "
			   "the alarm, or raise quota_backend_bytes.",
			   "the storage quota has been reached: raising alarm NOSPACE");
	req->wait.on_completion = on_alarm_proposed;
	return submit_entry(req, &op);
}

/* The request fails whether or not the alarm could be raised. */
static ReqResult
on_alarm_proposed(Request *req, const Completion *done)
{
	return request_fail(req, ERR_QUOTA_EXCEEDED);
}

static void
on_service_reply(Request *req, const ServiceRequest *service,
				 const AuthReply *reply)
{
	if (req != NULL)
		request_settle(req, req->wait.on_reply(req, reply));
}
