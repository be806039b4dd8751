/*
 * stream_abort.c
 *    Ends streams when the leader is missing.
 *
 * A client may require that the cluster has a leader (metadata hasleader). Such
 * a stream ends when this member has seen no leader for three election
 * timeouts, as in etcd, so that the client tries another member.
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "request/handler.h"
#include "request/pending.h"
#include "request/request_internal.h"
#include "storage/ipc/raftstatus.h"

#define LEADERLESS_TIMEOUTS 3

/* streams whose client requires a leader */
static LIST_HEAD(, Request) guarded;
static int64_t next_check_ms; /* valid while the list is not empty */
static int64_t
	leaderless_ms; /* when the leader was missed first; 0: there is a leader */

void
request_stream_guard(Request *req)
{
	Assert(request_is_stream(req));
	if (!req->protocol.require_leader || req->stream.is_guarded)
		return;
	if (LIST_EMPTY(&guarded))
	{
		leaderless_ms = 0;
		next_check_ms = req->started_ms + guc_election_timeout;
	}
	req->stream.is_guarded = true;
	LIST_INSERT_HEAD(&guarded, req, stream.guarded_link);
}

void
request_stream_unguard(Request *req)
{
	Assert(!req->stream.is_guarded || !LIST_EMPTY(&guarded));
	if (!req->stream.is_guarded)
		return;
	LIST_REMOVE(req, stream.guarded_link);
	req->stream.is_guarded = false;
}

int64_t
request_stream_next_check_ms(void)
{
	return LIST_EMPTY(&guarded) ? -1 : next_check_ms;
}

/*
 * Fail the streams that require a leader, after LEADERLESS_TIMEOUTS election
 * timeouts without one.
 */
void
request_stream_check_leader(int64_t now_ms)
{
	Request *req;

	if (LIST_EMPTY(&guarded) || now_ms < next_check_ms)
		return;
	next_check_ms = now_ms + guc_election_timeout;
	if (atomic_load(&raftstatus_get()->leader_id) != 0)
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
		request_stream_unguard(req);
		pending_give_up(req);
		request_settle(req, request_fail(req, ERR_NO_LEADER));
	}
}
