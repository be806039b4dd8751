/*
 * stream.c
 *    Requests with many messages: bidirectional and server streams.
 *
 *  request_takes_messages   may the protocol pass the next message to dispatch?
 *  request_send             pass one message of the response to the protocol
 *
 * Memory.  A stream keeps its current message (step_mcx, reset for the next
 * one) and the state of its
 * handler.  The protocol keeps the responses that the client has not received
 * yet.  When these reach REQUEST_BACKLOG_BYTES, the handler stops sending and
 * gets no further message.  So a client that sends requests without reading the
 * responses cannot fill the memory.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/elog.h"

/* this layer and below */
#include "request/handler.h"
#include "request/lifecycle.h"
#include "request/pending.h"
#include "request/request_internal.h"
#include "request/rpcstats.h"
#include "request/withdrawal.h"

/* a larger message buffer is freed after use, a smaller one is kept */
#define MESSAGE_KEEP_BYTES (32 * 1024)

/* a stream pauses while so much is held back for the audit */
#define HELD_MAX_BYTES (4 * 1024)

static void pass_message(Request *req, Buf *message);

/* ---- for the protocols ---- */

bool
request_takes_messages(Request *req)
{
	bool takes =
		!pending_has(req) && !req->stream.is_parked && request_may_send(req);

	Assert(req->rpc->kind == RPC_BIDI);
	req->stream.has_refused_message = !takes;
	return takes;
}

/* ---- for the handlers ---- */

void
request_permit_stream(Request *req)
{
	Assert(request_is_stream(req));
	if (req->state == REQ_RECEIVED)
		request_move(req, REQ_PERMITTED);
}

void
request_send(Request *req, Buf *fields)
{
	static Buf message;

	Assert(request_is_stream(req) && req->state != REQ_FINISHED);
	if (!request_is_permitted(req))
	{
		elog_error("%s was about to send without permission", req->rpc->method);
		request_fail(req, ERR_INTERNAL);
		fields->len = 0;
		return;
	}
	if (withdrawal_has_begun())
	{
		request_fail(req, ERR_CONNECTION_WITHDRAWN);
		fields->len = 0;
		return;
	}
	if ((req->rpc->flags & RPC_FLAG_NO_HEADER) == 0)
		request_put_header(req, &message);
	buf_append(&message, fields->data, fields->len);
	fields->len = 0;
	if (request_awaits_audit(req))
	{
		ReqStream *stream = &req->stream;

		array_reserve(req->mcx, stream->held, stream->held_cap,
					  stream->nheld + 1);
		stream->held[stream->nheld++] = message;
		stream->held_bytes += message.len;
		message = (Buf) {0};
		return;
	}
	Assert(req->stream.nheld == 0);
	pass_message(req, &message);
	message.len = 0;
	if (message.cap > MESSAGE_KEEP_BYTES)
		buf_free(&message);
}

/* Also false while the credential is in doubt, until identify.c resumes it. */
bool
request_may_send(const Request *req)
{
	if (req->auth.identity.kind != IDENTITY_NONE && req->auth.was_permitted)
	{
		const CredentialState state = sessiontoken_state(req->auth.token);

		if (state == CREDENTIAL_IN_DOUBT || state == CREDENTIAL_WITHDRAWN)
			return false;
	}
	return !request_is_stream(req) ||
		   (req->stream.held_bytes < HELD_MAX_BYTES &&
			req->protocol.ops->backlog(req) < REQUEST_BACKLOG_BYTES);
}

ReqResult
request_end(Request *req)
{
	return req->response.error == ERR_NONE ? REQ_DONE : REQ_FAILED;
}

MemContext *
request_scratch(Request *req)
{
	if (!request_is_stream(req))
		return req->mcx;
	if (req->stream.step_mcx == NULL)
		req->stream.step_mcx = mcx_create(req->mcx, "message");
	return req->stream.step_mcx;
}

ReqResult
request_park(Request *req)
{
	Assert(!req->stream.is_parked);
	if (!request_is_permitted(req))
	{
		elog_error("%s waits without permission", req->rpc->method);
		return request_fail(req, ERR_INTERNAL);
	}
	request_move(req, REQ_WAITING);
	req->stream.is_parked = true;
	return REQ_PENDING;
}

/* ---- for this layer ---- */

/* Send the messages that have waited for the audit, if there are any. */
bool
request_send_held(Request *req)
{
	const uint32_t n = req->stream.nheld;

	req->stream.nheld = 0;
	req->stream.held_bytes = 0;
	for (uint32_t i = 0; i < n; i++)
	{
		pass_message(req, &req->stream.held[i]);
		buf_free(&req->stream.held[i]);
	}
	return n > 0;
}

/* Count a message, and give it to the protocol. */
static void
pass_message(Request *req, Buf *message)
{
	Assert(!request_awaits_audit(req));
	rpcstats_sent(req, message->len);
	req->protocol.ops->message(req, message);
}
