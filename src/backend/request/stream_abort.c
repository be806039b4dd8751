/*
 * stream_abort.c
 *    Ends long requests when their token is revoked or the leader is missing.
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
#include "authn/sessiontoken.h"
#include "request/handler.h"
#include "request/identify.h"
#include "request/pending.h"
#include "request/request_internal.h"
#include "storage/ipc/raftstatus.h"

#define LEADERLESS_TIMEOUTS 3

/* requests that may go on for any time */
static LIST_HEAD(, Request) lasting;
static uint64_t nrevocations; /* calls of request_stream_end_token() */

/* streams whose client requires a leader */
static LIST_HEAD(, Request) guarded;
static int64_t next_check_ms; /* valid while the list is not empty */
static int64_t
	leaderless_ms; /* when the leader was missed first; 0: there is a leader */

static void end_revoked(Request *req);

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

void
request_stream_keep(Request *req)
{
	Assert(!req->stream.is_lasting);
	req->stream.is_lasting = true;
	LIST_INSERT_HEAD(&lasting, req, stream.lasting_link);
}

void
request_stream_forget(Request *req)
{
	if (req->stream.is_lasting)
		LIST_REMOVE(req, stream.lasting_link);
	req->stream.is_lasting = false;
}

bool
request_stream_has_user(Bytes user)
{
	const Request *req;

	LIST_FOREACH (req, &lasting, stream.lasting_link)
	{
		if (bytes_equal(req->auth.identity.user, user))
			return true;
	}
	return false;
}

uint64_t
requests_count_revocations(void)
{
	return nrevocations;
}

/* Fail all lasting requests with these credentials, which were revoked. */
void
request_stream_end_token(const Credentials *credentials)
{
	Request *req = LIST_FIRST(&lasting);

	nrevocations++;
	while (req != NULL)
	{
		if (!sessiontoken_same_credentials(&req->protocol.credentials,
										   credentials))
		{
			req = LIST_NEXT(req, stream.lasting_link);
			continue;
		}
		end_revoked(req);
		req = LIST_FIRST(&lasting);
	}
}

void
request_stream_end_tokens_if(IdentityTestFn must_end, const void *arg)
{
	Request *req = LIST_FIRST(&lasting);

	while (req != NULL)
	{
		if (!req->protocol.credentials.has_token ||
			req->auth.identity.kind == IDENTITY_NONE ||
			!must_end(&req->auth.identity, arg))
		{
			req = LIST_NEXT(req, stream.lasting_link);
			continue;
		}
		end_revoked(req);
		req = LIST_FIRST(&lasting);
	}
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

/*
 * A client that is still allowed logs in again and resumes its watches.  This
 * may destroy other requests too, so the caller starts at the front again.
 */
static void
end_revoked(Request *req)
{
	request_stream_forget(req);
	pending_give_up(req);
	request_settle(req, request_fail(req, ERR_TOKEN_REVOKED));
}
