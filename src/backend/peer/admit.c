/*
 * admit.c
 *	  Answers a hello, and passes the connection on as a stream or a call.
 *
 * A visitor gets a thread only here, after TLS has checked its certificate.  It
 * needs one because the check of its address may wait for DNS.  A call then
 * stays in that thread.
 */
#include "server.h"

/* system */
#include <pthread.h>

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "admit.h"
#include "call.h"
#include "handover.h"
#include "origin.h"
#include "task.h"
#include "trouble.h"

/* calls get only some of the threads, so that they cannot lock streams out */
#define MAX_THREADS 64
#define MAX_CALLS 16
/* the caller may have to wait for its disk */
#define CALL_STEP_MS 60000

static struct
{
	/* set before the first thread starts */
	uint64_t	cluster_id;
	uint64_t	own_id;
	const PeerOps *ops;

	/* protected by lock */
	bool		has_others;
	uint64_t   *removed;
	uint32_t	nremoved;
	uint32_t	removed_cap;

	_Atomic bool is_open;
	_Atomic int nthreads;
	_Atomic int ncalls;
} me;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static bool is_listed(const PeerAddress *members, uint32_t nmembers, uint64_t id);
static void serve(void *arg);
static WireVerdict judge(const Visitor *visitor);
static bool send_answer(Visitor *visitor, WireVerdict verdict);
static void pass_on(Visitor *visitor);

void
admit_init(uint64_t cluster_id, uint64_t own_id, const PeerOps *ops)
{
	Assert(me.nthreads == 0);
	me.cluster_id = cluster_id;
	me.own_id = own_id;
	me.ops = ops;
	me.is_open = false;
	admit_set_members(NULL, 0, NULL, 0);
}

void
admit_open(void)
{
	me.is_open = true;
}

/*
 * Note whether there are other members, and which ids to refuse.  A removed
 * member is admitted while it is still listed.
 */
void
admit_set_members(const PeerAddress *members, uint32_t nmembers,
				  const uint64_t *removed, uint32_t nremoved)
{
	pthread_mutex_lock(&lock);
	me.has_others = nmembers > (is_listed(members, nmembers, me.own_id) ? 1 : 0);
	array_reserve(NULL, me.removed, me.removed_cap, nremoved);
	me.nremoved = 0;
	for (uint32_t i = 0; i < nremoved; i++)
	{
		if (!is_listed(members, nmembers, removed[i]))
			me.removed[me.nremoved++] = removed[i];
	}
	pthread_mutex_unlock(&lock);
}

/* Even the last member of a cluster tells a removed one that it was removed. */
WireVerdict
admit_judge_member(uint64_t id)
{
	WireVerdict verdict;

	pthread_mutex_lock(&lock);
	verdict = me.is_open && me.has_others ? WIRE_ACCEPTED : WIRE_ALONE;
	for (uint32_t i = 0; i < me.nremoved; i++)
	{
		if (me.removed[i] == id)
			verdict = WIRE_REMOVED;
	}
	pthread_mutex_unlock(&lock);
	return verdict;
}

void
admit_visitor(Visitor *visitor)
{
	if (++me.nthreads <= MAX_THREADS && task_start(serve, visitor))
		return;
	me.nthreads--;
	admit_dismiss(visitor, "there is no thread for it");
}

/*
 * Close the connection and free the visitor.  A reason that is not NULL is
 * reported.
 */
void
admit_dismiss(Visitor *visitor, const char *reason)
{
	char		host[INET6_ADDRSTRLEN];
	char		what[128];

	if (reason != NULL)
	{
		resolve_format(&visitor->address, host);
		snprintf(what, sizeof(what), "refused a peer connection from %s", host);
		trouble_report(TROUBLE_STRANGER, what, reason);
	}
	channel_destroy(visitor->channel);
	free(visitor);
}

static bool
is_listed(const PeerAddress *members, uint32_t nmembers, uint64_t id)
{
	for (uint32_t i = 0; i < nmembers; i++)
	{
		if (members[i].id == id)
			return true;
	}
	return false;
}

/* Thread: one for each visitor. */
static void
serve(void *arg)
{
	Visitor    *visitor = arg;
	WireVerdict verdict = judge(visitor);
	bool		is_call = verdict == WIRE_ACCEPTED && visitor->hello.is_call;

	if (is_call && ++me.ncalls > MAX_CALLS)
		verdict = WIRE_BUSY;
	if (channel_is_still_trusted(visitor->channel) &&
		send_answer(visitor, verdict) && verdict == WIRE_ACCEPTED)
		pass_on(visitor);
	admit_dismiss(visitor, NULL);
	if (is_call)
		me.ncalls--;
	me.nthreads--;
}

/*
 * Decide on a hello.  A call may come without a cluster id, because a joining
 * member has none yet.
 */
static WireVerdict
judge(const Visitor *visitor)
{
	const WireHello *hello = &visitor->hello;

	if (!origin_is_allowed(visitor->channel->conn, &visitor->address,
						   visitor->deadline_ms))
		return WIRE_WRONG_ADDRESS;
	if (hello->oldest_version > WIRE_NEWEST_VERSION ||
		hello->newest_version < WIRE_OLDEST_VERSION)
		return WIRE_OTHER_VERSION;
	if (hello->cluster_id != me.cluster_id &&
		!(hello->is_call && hello->cluster_id == 0))
		return WIRE_OTHER_CLUSTER;
	if (hello->from == me.own_id || (!hello->is_call && hello->to != me.own_id))
		return WIRE_WRONG_MEMBER;
	return admit_judge_member(hello->from);
}

/* Also reports a refusal.  False if the answer could not be sent. */
static bool
send_answer(Visitor *visitor, WireVerdict verdict)
{
	const WireHello *hello = &visitor->hello;
	WireAnswer	answer = {
		.verdict = verdict,
		.version = (uint16_t) size_min(hello->newest_version, WIRE_NEWEST_VERSION),
		.cluster_id = me.cluster_id,
		.member_id = me.own_id,
	};
	char		host[INET6_ADDRSTRLEN];
	char		what[400];

	if (verdict != WIRE_ACCEPTED)
	{
		resolve_format(&visitor->address, host);
		if (hello->is_call)
			snprintf(what, sizeof(what), "refused a peer's call from %s", host);
		else
			snprintf(what, sizeof(what), "refused member %" PRIx64 " (%.255s) from %s",
					 hello->from, hello->urls, host);
		trouble_report_refusal(TROUBLE_HAS_REFUSED, what, hello, &answer);
	}
	wire_put_answer(&visitor->channel->out, &answer);
	return channel_flush_until(visitor->channel, visitor->deadline_ms);
}

/* Takes the channel from the visitor. */
static void
pass_on(Visitor *visitor)
{
	if (visitor->hello.is_call)
	{
		PeerCall   *call = call_create(visitor->channel, CALL_STEP_MS);

		if (me.ops->on_call != NULL)
			me.ops->on_call(call, visitor->hello.from);
		peer_call_close(call);
	}
	else
		handover_put(&(Handover) {
			.channel = visitor->channel,
			.member_id = visitor->hello.from,
			.serial = visitor->serial,
			.hello = visitor->hello,
		});
	visitor->channel = NULL;
}
