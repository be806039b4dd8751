/*
 * keepalive.c
 *    LeaseKeepAlive: a stream on which each message renews a lease.
 *
 * Messages are answered one after the other.  While one is in progress, flow
 * control keeps the next ones at the client, so that many keepalives take no
 * memory here.  If the lease is unknown or has expired, the response has a time
 * of 0 and the stream goes on.  Any other error ends the stream.
 *
 * In a cluster each keepalive is a log entry.  A single member makes none
 * (state/lease/renewal.h), with one exception: after a checkpoint has saved a
 * shorter remaining time, the renewal goes through the log once.  Otherwise a
 * restart would return to the shorter time.
 *
 * Each message needs the permissions for its lease.  Only the first needs a
 * token that has not expired (request/identify.c).
 */
#include "server.h"

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "lib/pbwire.h"
#include "utils/injection.h"

/* this layer and below */
#include "command/command.h"
#include "request/handler.h"
#include "state/lease/lease.h"

/*
 * tries of a renewal, if permissions or keys of the lease change at the same
 * time
 */
#define MAX_TRIES 16

enum
{
	KEEP_ALIVE_ID = 2,
	KEEP_ALIVE_TTL = 3
};

typedef struct KeepAlive
{
	int64_t id; /* lease of the current message */
	uint32_t tries;
	bool is_busy;
	bool is_half_closed;
} KeepAlive;

static ReqResult on_message(Request *req, const void *message);
static ReqResult on_half_close(Request *req);
static ReqResult renew(Request *req);
static ReqResult renew_by_log(Request *req);
static ReqResult on_renewed(Request *req, const Completion *done);
static ReqResult on_logged(Request *req, const Completion *done);
static ReqResult respond(Request *req, int64_t revision, int64_t ttl_sec);

ReqResult
command_lease_keep_alive(Request *req)
{
	req->handler.state = mcx_alloc0(req->mcx, sizeof(KeepAlive));
	req->handler.on_message = on_message;
	req->handler.on_half_close = on_half_close;
	request_permit_stream(req);
	return REQ_PENDING;
}

static ReqResult
on_message(Request *req, const void *message)
{
	const Etcdserverpb__LeaseKeepAliveRequest *renewal = message;
	KeepAlive *state = req->handler.state;

	state->id = renewal->id;
	state->tries = 0;
	state->is_busy = true;
	return renew(req);
}

/*
 * The client sends no more messages.  Answer the current one, then end the
 * stream.
 */
static ReqResult
on_half_close(Request *req)
{
	KeepAlive *state = req->handler.state;

	state->is_half_closed = true;
	return state->is_busy ? REQ_PENDING : request_end(req);
}

static ReqResult
renew(Request *req)
{
	KeepAlive *state = req->handler.state;
	bool needs_log = lease_clocks_are_many(store_pin());

	store_unpin();
	Assert(state->is_busy);
	if (needs_log)
		return renew_by_log(req);
	return request_renew_lease(req, state->id, on_renewed);
}

static ReqResult
renew_by_log(Request *req)
{
	const KeepAlive *state = req->handler.state;
	LogOp op = {.kind = LOGOP_LEASE_RENEW, .lease.id = state->id};

	return request_propose(req, &op, on_logged);
}

/*
 * The raft worker has renewed the lease, or says why not, or asks for a log
 * entry.
 */
static ReqResult
on_renewed(Request *req, const Completion *done)
{
	KeepAlive *state = req->handler.state;

	Assert(state->is_busy);
	(void) INJECTION_POINT("lease-renewed");
	/* apply checks permissions itself, so no stream of changes can starve it */
	if (done->error == ERR_AUTH_OLD_REVISION)
		return ++state->tries < MAX_TRIES ? renew(req) : renew_by_log(req);
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	if (done->count == LEASE_NEEDS_LOG)
		return renew_by_log(req);
	return respond(req, done->revision, done->count);
}

static ReqResult
on_logged(Request *req, const Completion *done)
{
	if (done->error == ERR_LEASE_NOT_FOUND)
		return respond(req, done->revision, 0);
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	return respond(req, done->revision, done->count);
}

/* Answer the current message.  Returns what the continuation returns. */
static ReqResult
respond(Request *req, int64_t revision, int64_t ttl_sec)
{
	KeepAlive *state = req->handler.state;

	Assert(state->is_busy && ttl_sec >= 0);
	req->response.header_revision = revision;
	pbwire_put_int(&req->response.body, KEEP_ALIVE_ID, state->id);
	pbwire_put_int(&req->response.body, KEEP_ALIVE_TTL, ttl_sec);
	request_send(req, &req->response.body);
	state->is_busy = false;
	return state->is_half_closed ? request_end(req) : REQ_PENDING;
}
