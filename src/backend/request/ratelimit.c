/*
 * ratelimit.c
 *    Delays the calls of users who have a RATE LIMIT.
 *
 *  dispatch --> identify --> ratelimit_run --------------------> handler
 *                  ^               | the user's bucket is empty
 *                  |               v
 *                  `--restart--- queue --> ERR_RATE_LIMIT
 *
 * A call needs one token from its user's bucket (storage/ipc/tokenbucket.h) to
 * start.  Its bytes cost further tokens, which are taken on credit once they
 * are known.  Watch and keepalive streams never get here.
 *
 * A connection has a queue for each user whose calls wait.  The queue reserves
 * one token, for whichever call is first when the token is due.  So the user's
 * connections are served in round-robin order, and a canceled call costs
 * nothing.  Each waiting call has a timer: the first one for the token, and the
 * others for the time at which they give up.
 *
 * doc/internals/design/rate-limits.md gives the reasons for these rules.
 */
#include "server.h"

/* libraries */
#include <openssl/sha.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "authbarrier.h"
#include "authstore/authstore.h"
#include "request/handler.h"
#include "request/ratelimit.h"
#include "storage/cow/store.h"
#include "storage/ipc/tokenbucket.h"
#include "storage/ipc/traffic.h"
#include "timer.h"

typedef struct RateLimitQueue
{
	LIST_ENTRY(RateLimitQueue) link;
	TAILQ_HEAD(RateLimitCalls, Request) calls; /* never empty */
	uint64_t weight;						   /* the sum of its calls' */
	TokenBucketKey bucket; /* of the reserved token; rate 0: there is none */
	int64_t due_us;		   /* when that token may be used */
} RateLimitQueue;

/* this many bytes cost as much as a call, as in the ranking of traffic.c */
#define BYTES_PER_TOKEN 4096
/* the bytes of a call cost at most the tokens of this time */
#define MAX_CHARGE_S 10
/*
 * Waiting calls hold streams and memory that their connection also needs for
 * keepalives, watches and other users.  By default, grpc.c keeps at least 500
 * streams for short calls.
 */
#define MAX_WEIGHT 400
/* how often a queue checks whether its limit has changed */
#define POLL_MS 100

static LIST_HEAD(, RateLimitQueue) queues;
static uint64_t total_weight; /* of all queues */
static bool has_delayed;

static ReqResult run_limited(Request *req, uint64_t rate);
static bool make_room(uint64_t own_weight);
static void enqueue(RateLimitQueue *queue, Request *req);
static ReqResult on_timer(Request *req);
static void release_due_calls(RateLimitQueue *queue);
static void reserve(RateLimitQueue *queue, uint64_t rate, int64_t now_us);
static void admit(Request *req, uint64_t rate);
static ReqResult refuse(Request *req);
static uint64_t limit_of(const Request *req);
static uint64_t hash_user(Bytes name);

/*
 * The handler may run again after an auth barrier.  A call that has started
 * never waits then, even if its user has just been given a limit.
 */
ReqResult
ratelimit_run(Request *req, ReqEventFn restart)
{
	const uint64_t rate = limit_of(req);

	Assert(req->rpc->kind != RPC_BIDI && req->rate_limit.queue == NULL);
	/* the handler could find the user after a read barrier, which is too late
	 */
	if (unlikely(req->auth.identity_error != ERR_NONE) &&
		req->auth_barrier.state == AUTHBARRIER_TENTATIVE)
		return request_fail(req,
							authbarrier_refusal(req, req->auth.identity_error));
	if (likely(rate == 0))
		req->rate_limit.is_admitted = true;
	if (req->rate_limit.is_admitted)
		return req->rpc->handler(req);
	req->rate_limit.restart = restart;
	return run_limited(req, rate);
}

/* Small messages of a stream add up.  Does nothing for other users. */
void
ratelimit_charge(Request *req, size_t bytes)
{
	ReqRateLimit *limit = &req->rate_limit;
	uint64_t charged;

	if (likely(limit->rate == 0))
		return;
	charged = limit->bytes / BYTES_PER_TOKEN;
	limit->bytes = size_min(limit->bytes + bytes,
							limit->rate * MAX_CHARGE_S * BYTES_PER_TOKEN);
	(void) tokenbucket_take((TokenBucketKey) {limit->user_hash, limit->rate},
							limit->bytes / BYTES_PER_TOKEN - charged,
							clock_monotonic_us());
}

/*
 * The request's clock starts again, so that the wait does not count toward its
 * timeout, and does not make the server look slow in the metrics and the log.
 */
void
ratelimit_forget(Request *req)
{
	RateLimitQueue *queue = req->rate_limit.queue;
	int64_t now_us;
	bool was_first;

	if (likely(queue == NULL))
		return;
	now_us = clock_monotonic_us();
	traffic_add(req->auth.identity.user, TRAFFIC_WAITED_MS,
				(uint64_t) (now_us / 1000 - req->started_ms));
	req->started_us = now_us;
	req->started_ms = now_us / 1000;

	was_first = TAILQ_FIRST(&queue->calls) == req;
	TAILQ_REMOVE(&queue->calls, req, rate_limit.link);
	req->rate_limit.queue = NULL;
	Assert(queue->weight >= req->rate_limit.weight);
	queue->weight -= req->rate_limit.weight;
	total_weight -= req->rate_limit.weight;
	if (TAILQ_EMPTY(&queue->calls))
	{
		reserve(queue, 0, now_us);
		LIST_REMOVE(queue, link);
		free(queue);
	}
	else if (was_first)
		timer_set(TAILQ_FIRST(&queue->calls), 0, on_timer);
}

/* Such a client is identified, although no request may be permitted yet. */
bool
ratelimit_has_delayed(void)
{
	return has_delayed;
}

/* ratelimit_run() for a user with a limit. */
static ReqResult
run_limited(Request *req, uint64_t rate)
{
	const uint64_t user_hash = hash_user(req->auth.identity.user);
	RateLimitQueue *queue;

	req->rate_limit.user_hash = user_hash;
	LIST_FOREACH (queue, &queues, link)
	{
		if (queue->bucket.owner == user_hash)
			break;
	}
	if (queue == NULL)
	{
		const TokenBucketKey bucket = {user_hash, rate};
		const int64_t now_us = clock_monotonic_us();
		const int64_t due_us = tokenbucket_take(bucket, 1, now_us);

		if (due_us <= now_us)
		{
			admit(req, rate);
			return req->rpc->handler(req);
		}
		(void) make_room(0);
		queue = xmalloc(sizeof(*queue));
		*queue = (RateLimitQueue) {.bucket = bucket, .due_us = due_us};
		TAILQ_INIT(&queue->calls);
		LIST_INSERT_HEAD(&queues, queue, link);
	}
	else if (!make_room(queue->weight))
		return refuse(req);
	enqueue(queue, req);
	return REQ_PENDING;
}

/*
 * If too much waits on this connection, refuse the newest calls of the heaviest
 * queues.  Returns false if the queue of the new call, which has own_weight, is
 * among the heaviest.  So one user's flood does not displace another's calls.
 */
static bool
make_room(uint64_t own_weight)
{
	const uint64_t nstreams = (uint64_t) guc_max_concurrent_streams;
	const uint64_t max =
		nstreams == 0 ? MAX_WEIGHT : size_min(MAX_WEIGHT, (nstreams + 1) / 2);

	while (total_weight >= max)
	{
		RateLimitQueue *heaviest = LIST_FIRST(&queues);
		RateLimitQueue *queue;
		Request *newest;

		LIST_FOREACH (queue, &queues, link)
		{
			if (queue->weight > heaviest->weight)
				heaviest = queue;
		}
		if (heaviest->weight <= own_weight)
			return false;
		newest = TAILQ_LAST(&heaviest->calls, RateLimitCalls);
		ratelimit_forget(newest);
		timer_set(newest, 0, refuse);
	}
	return true;
}

/*
 * Append a call to its queue.  It gives up after half of its time, because a
 * write that starts just before its deadline would have an unknown outcome.
 */
static void
enqueue(RateLimitQueue *queue, Request *req)
{
	ReqRateLimit *limit = &req->rate_limit;
	const int64_t deadline_ms = req->protocol.deadline_ms;

	Assert(req->state == REQ_IDENTIFYING);
	limit->queue = queue;
	limit->weight = 1 + limit->message_bytes / BYTES_PER_TOKEN;
	limit->give_up_ms =
		deadline_ms == 0 ? INT64_MAX : (req->started_ms + deadline_ms) / 2;
	timer_set(req, TAILQ_EMPTY(&queue->calls) ? 0 : limit->give_up_ms,
			  on_timer);
	TAILQ_INSERT_TAIL(&queue->calls, req, rate_limit.link);
	queue->weight += limit->weight;
	total_weight += limit->weight;
	has_delayed = true;
	counter_add(COUNTER_RATE_LIMIT_DELAYED, 1);
}

/* The timer of a waiting call. */
static ReqResult
on_timer(Request *req)
{
	if (clock_monotonic_ms() >= req->rate_limit.give_up_ms)
		return refuse(req);
	Assert(TAILQ_FIRST(&req->rate_limit.queue->calls) == req);
	release_due_calls(req->rate_limit.queue);
	return REQ_PENDING;
}

/*
 * Let as many calls restart as there are tokens, and set the timer of the next
 * one.  Frees the queue if none remains.
 */
static void
release_due_calls(RateLimitQueue *queue)
{
	const int64_t now_us = clock_monotonic_us();

	for (Request *req = TAILQ_FIRST(&queue->calls), *next; req != NULL;
		 req = next)
	{
		const uint64_t rate = limit_of(req);

		next = TAILQ_NEXT(req, rate_limit.link);
		reserve(queue, rate, now_us);
		if (queue->due_us > now_us)
		{
			const int64_t at_ms = clock_earlier(queue->due_us / 1000 + 1,
												now_us / 1000 + POLL_MS);

			timer_set(req, clock_earlier(at_ms, req->rate_limit.give_up_ms),
					  on_timer);
			return;
		}
		queue->bucket.rate = 0; /* the token is used */
		admit(req, rate);
		ratelimit_forget(req);
		timer_set(req, 0, req->rate_limit.restart);
	}
}

/*
 * Make the queue hold a token at this rate, or none if the rate is 0.  A token
 * of an earlier limit goes back to its bucket.
 */
static void
reserve(RateLimitQueue *queue, uint64_t rate, int64_t now_us)
{
	if (rate != 0 && rate == queue->bucket.rate)
		return;
	if (queue->bucket.rate != 0)
		tokenbucket_put_back(queue->bucket, now_us);
	queue->bucket.rate = rate;
	queue->due_us =
		rate == 0 ? now_us : tokenbucket_take(queue->bucket, 1, now_us);
}

/* The call has its token, and pays for its message.  rate may be 0. */
static void
admit(Request *req, uint64_t rate)
{
	req->rate_limit.is_admitted = true;
	req->rate_limit.rate = rate;
	ratelimit_charge(req, req->rate_limit.message_bytes);
}

/* Fail a call.  request_settle() then removes it from its queue. */
static ReqResult
refuse(Request *req)
{
	counter_add(COUNTER_RATE_LIMIT_REFUSED, 1);
	return request_fail(req, ERR_RATE_LIMIT);
}

/* The current limit of the request's user; 0: there is none, or no user. */
static uint64_t
limit_of(const Request *req)
{
	SessionToken *token = req->auth.token;
	const StoreVersion *v;
	uint64_t rate;

	if (token == NULL)
		return 0;
	v = store_pin();
	if (unlikely(token->rate_limit_revision != v->auth_revision))
	{
		token->rate_limit = identity_rate_limit(v, &req->auth.identity);
		token->rate_limit_revision = v->auth_revision;
	}
	rate = store_authenticates(v) ? token->rate_limit : 0;
	store_unpin();
	return rate;
}

/* A strong hash, so that nobody can choose a name that shares a bucket. */
static uint64_t
hash_user(Bytes name)
{
	uint8_t digest[SHA256_DIGEST_LENGTH];
	uint64_t hash;

	if (SHA256(name.data, name.len, digest) == NULL)
		elog_fatal("SHA-256 is not available");
	memcpy(&hash, digest, sizeof(hash));
	return hash;
}
