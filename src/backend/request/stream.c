/*
 * stream.c
 *	  Requests with many messages: bidirectional and server streams.
 *
 *	request_takes_messages   may the door pass the next message to dispatch?
 *	request_half_close       the client sends no more messages: call on_half_close
 *	request_writable         the client has received enough: call on_writable
 *	request_send             pass one message of the answer to the door
 *
 * Memory.  A stream keeps its current message (step_mcx, reset for the next
 * one), the identity of its client (identity_mcx), and the state of its
 * handler.  The door keeps the answers that the client has not received yet.
 * When these reach REQUEST_BACKLOG_BYTES, the handler stops sending and gets no
 * further message.  So a client that sends requests without reading the answers
 * cannot fill the memory.
 *
 * Leader.  A client may require that the cluster has a leader (metadata
 * hasleader).  Such a stream ends when this member has seen no leader for three
 * election timeouts, as in etcd, so that the client tries another member.
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "request/handler.h"
#include "request/identify.h"
#include "request/lifecycle.h"
#include "request/pending.h"
#include "request/request_internal.h"
#include "request/rpcstats.h"
#include "storage/ipc/raftstatus.h"

/* a larger message buffer is freed after use, a smaller one is kept */
#define MESSAGE_KEEP_BYTES (256 * 1024)
#define LEADERLESS_TIMEOUTS 3

/* requests that may go on for any time */
static LIST_HEAD(, Request) lasting;
static uint64_t nrevocations;	/* calls of stream_end_token() */

/* streams whose client requires a leader */
static LIST_HEAD(, Request) guarded;
static int64_t next_check_ms;	/* valid while the list is not empty */
static int64_t leaderless_ms;	/* when the leader was missed first; 0: there is
								 * a leader */

/* ---- for the doors ---- */

bool
request_takes_messages(Request *req)
{
	bool		takes = !pending_has(req) && !req->is_parked &&
		request_may_send(req);

	Assert(req->rpc->kind == RPC_BIDI);
	req->has_refused_message = !takes;
	return takes;
}

void
request_half_close(Request *req)
{
	Assert(request_is_stream(req));
	request_settle(req, req->on_half_close != NULL ?
				   req->on_half_close(req) : request_end(req));
}

void
request_writable(Request *req)
{
	Assert(request_is_stream(req));
	/* the watches of a stream go on while its next message waits */
	if (req->on_writable != NULL && (!pending_has(req) || req->rpc->kind == RPC_BIDI))
		request_settle(req, req->on_writable(req));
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
	static Buf	message;

	Assert(request_is_stream(req) && req->state != REQ_ANSWERED);
	if (!request_is_permitted(req))
	{
		elog_error("%s was about to send without permission",
				   req->rpc->method);
		request_fail(req, ERR_INTERNAL);
		fields->len = 0;
		return;
	}
	if ((req->rpc->flags & RPC_FLAG_NO_HEADER) == 0)
		request_put_header(req, &message);
	buf_append(&message, fields->data, fields->len);
	fields->len = 0;
	rpcstats_sent(req, message.len);
	req->ops->message(req, &message);
	message.len = 0;
	if (message.cap > MESSAGE_KEEP_BYTES)
		buf_free(&message);
}

bool
request_may_send(const Request *req)
{
	return req->ops->backlog(req) < REQUEST_BACKLOG_BYTES;
}

ReqResult
request_end(Request *req)
{
	return req->error == ERR_NONE ? REQ_DONE : REQ_FAILED;
}

MemContext *
request_scratch(Request *req)
{
	if (!request_is_stream(req))
		return req->mcx;
	if (req->step_mcx == NULL)
		req->step_mcx = mcx_create(req->mcx, "message");
	return req->step_mcx;
}

ReqResult
request_park(Request *req)
{
	Assert(!req->is_parked);
	if (!request_is_permitted(req))
	{
		elog_error("%s waits without permission", req->rpc->method);
		return request_fail(req, ERR_INTERNAL);
	}
	request_move(req, REQ_WAITING);
	req->is_parked = true;
	return REQ_PENDING;
}

void
request_resume(Request *req, ReqResult result)
{
	req->is_parked = false;
	request_settle(req, result);
}

/* ---- streams that need a leader ---- */

void
stream_guard(Request *req)
{
	Assert(request_is_stream(req));
	if (!req->require_leader || req->is_guarded)
		return;
	if (LIST_EMPTY(&guarded))
	{
		leaderless_ms = 0;
		next_check_ms = req->started_ms + guc_election_timeout;
	}
	req->is_guarded = true;
	LIST_INSERT_HEAD(&guarded, req, guarded_link);
}

void
stream_unguard(Request *req)
{
	Assert(!req->is_guarded || !LIST_EMPTY(&guarded));
	if (!req->is_guarded)
		return;
	LIST_REMOVE(req, guarded_link);
	req->is_guarded = false;
}

void
stream_keep(Request *req)
{
	Assert(!req->is_lasting);
	req->is_lasting = true;
	LIST_INSERT_HEAD(&lasting, req, lasting_link);
}

void
stream_forget(Request *req)
{
	if (req->is_lasting)
		LIST_REMOVE(req, lasting_link);
	req->is_lasting = false;
}

uint64_t
requests_count_revocations(void)
{
	return nrevocations;
}

/* Fail all lasting requests that use this token, because it was revoked. */
void
stream_end_token(Bytes token)
{
	Request    *req = LIST_FIRST(&lasting);

	nrevocations++;
	while (req != NULL)
	{
		if (!credentials_are(&req->credentials, token))
		{
			req = LIST_NEXT(req, lasting_link);
			continue;
		}
		stream_forget(req);
		pending_give_up(req);
		/* a client that may still come logs in again, and its watches go on */
		request_settle(req, request_fail(req, ERR_TOKEN_REVOKED));
		/* start at the front: request_settle() may destroy other requests too */
		req = LIST_FIRST(&lasting);
	}
}

int64_t
stream_next_check_ms(void)
{
	return LIST_EMPTY(&guarded) ? -1 : next_check_ms;
}

/*
 * Fail the streams that require a leader, after LEADERLESS_TIMEOUTS election
 * timeouts without one.
 */
void
stream_check_leader(int64_t now_ms)
{
	Request    *req;

	if (LIST_EMPTY(&guarded) || now_ms < next_check_ms)
		return;
	next_check_ms = now_ms + guc_election_timeout;
	if (atomic_load(&store_raft_status()->leader_id) != 0)
	{
		leaderless_ms = 0;
		return;
	}
	if (leaderless_ms == 0)
		leaderless_ms = now_ms;
	if (now_ms - leaderless_ms < LEADERLESS_TIMEOUTS * guc_election_timeout)
		return;
	/*
	 * start at the front each time: request_settle() may destroy other streams
	 * too
	 */
	while ((req = LIST_FIRST(&guarded)) != NULL)
	{
		stream_unguard(req);
		pending_give_up(req);
		request_settle(req, request_fail(req, ERR_NO_LEADER));
	}
}
