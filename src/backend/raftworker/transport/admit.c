/*
 * admit.c
 *    Replies to a hello, and passes the connection on as a stream or a call.
 *
 * An incoming connection gets a thread only here, after TLS has checked its
 * certificate.  It needs one because the check of its address may wait for DNS.
 * A call then stays in that thread.
 *
 * A verified certificate limits the ids that its hello may claim.  binding.c
 * says which members a certificate names.
 *
 *  the certificate names       it may claim
 *  current members             their ids; 0, as a member that joins; an unknown id (*)
 *  removed members only        nothing
 *  no member                   any id (*)
 *
 * (*) A member may have been added or have moved while this one was away.  A
 * member that has a leader learns of that from the log.  So it refuses these
 * claims of a certificate with a peer URI.  Other certificates may have been
 * made without regard to the peer URLs, and have to work at any time.
 */
#include "server.h"

/* system */
#include <pthread.h>

/* lib and utils */
#include "lib/tcp.h"

/* this layer and below */
#include "admit.h"
#include "binding.h"
#include "common/dataformat.h"
#include "dial.h"
#include "handover.h"
#include "origin.h"
#include "peercall.h"
#include "peererror.h"
#include "storage/ipc/raftstatus.h"
#include "task.h"

/* calls get only some of the threads, so that they cannot lock streams out */
#define MAX_THREADS 64
#define MAX_CALLS 16
/* the caller may have to wait for its disk */
#define CALL_STEP_MS 60000

typedef struct KnownMember
{
	uint64_t id;
	bool is_removed;
	char *urls;
} KnownMember;

/* how a certificate fits the id in a hello */
typedef enum Claim
{
	CLAIM_VALID,
	CLAIM_UNVERIFIED, /* the cases with (*) above */
	CLAIM_INVALID
} Claim;

static struct
{
	/* set before the first thread starts */
	uint64_t cluster_id;
	uint64_t own_id;
	const PeerOps *ops;

	/* protected by lock */
	bool has_others;
	KnownMember *members;
	uint32_t nmembers;

	_Atomic bool is_open;
	_Atomic int nthreads;
	_Atomic int ncalls;
} me;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static void serve(void *arg);
static WireHelloResult judge(const IncomingConn *incoming);
static WireHelloResult judge_member(uint64_t id, const PeerConn *from,
									bool needs_verified_claim);
static Claim check_claim(uint64_t id, const Conn *conn);
static void warn_if_unbound(uint64_t id, const Conn *conn);
static const KnownMember *find_member(uint64_t id);
static bool send_reply(IncomingConn *incoming, WireHelloResult result);
static void pass_on(IncomingConn *incoming);

void
admit_init(uint64_t cluster_id, uint64_t own_id, const PeerOps *ops)
{
	Assert(me.nthreads == 0);
	me.cluster_id = cluster_id;
	me.own_id = own_id;
	me.ops = ops;
	me.is_open = false;
	admit_set_members(NULL, 0);
}

void
admit_open(void)
{
	me.is_open = true;
}

/* Copy the list of members, by which hellos are judged from now on. */
void
admit_set_members(const PeerAddress *members, uint32_t nmembers)
{
	pthread_mutex_lock(&lock);
	while (me.nmembers > 0)
		free(me.members[--me.nmembers].urls);
	free(me.members);
	me.members = xcalloc(nmembers + 1, sizeof(*me.members));
	me.has_others = false;
	for (const PeerAddress *m = members; me.nmembers < nmembers; m++)
	{
		char *urls = xcalloc(1, m->urls.len + 1);

		if (m->urls.len > 0)
			memcpy(urls, m->urls.data, m->urls.len);
		me.members[me.nmembers++] = (KnownMember) {m->id, m->is_removed, urls};
		me.has_others |= !m->is_removed && m->id != me.own_id;
	}
	pthread_mutex_unlock(&lock);
}

/*
 * from is the member's accepted stream, if there is one.  An unverified claim
 * stays admitted, because that member may be the leader from which this one is
 * catching up.  Thread: consensus.
 */
bool
admit_allows_link(uint64_t id, const PeerConn *from)
{
	return judge_member(id, from, false) == WIRE_ACCEPTED;
}

/* Takes the connection.  To streams, a member without data looks stopped. */
void
admit_incoming(IncomingConn *incoming)
{
	if (!incoming->hello.is_call && me.ops->on_frame == NULL)
	{
		admit_close(incoming, NULL);
		return;
	}
	if (++me.nthreads <= MAX_THREADS && task_start(serve, incoming))
		return;
	me.nthreads--;
	admit_close(incoming, "no thread is available for it");
}

/*
 * Close and free an incoming connection.  A reason that is not NULL is
 * reported.
 */
void
admit_close(IncomingConn *incoming, const char *reason)
{
	char host[INET6_ADDRSTRLEN];
	char what[128];

	if (reason != NULL)
	{
		resolve_format(&incoming->address, host);
		snprintf(what, sizeof(what), "refused a peer connection from %s", host);
		peererror_report(PEERERROR_NOT_A_MEMBER, host, what, reason);
	}
	peerconn_destroy(incoming->peerconn);
	free(incoming);
}

/* Thread: one for each incoming connection. */
static void
serve(void *arg)
{
	IncomingConn *incoming = arg;
	WireHelloResult result = judge(incoming);
	bool is_call = result == WIRE_ACCEPTED && incoming->hello.is_call;

	if (is_call && ++me.ncalls > MAX_CALLS)
		result = WIRE_BUSY;
	if (result == WIRE_ACCEPTED && !is_call)
		warn_if_unbound(incoming->hello.from, incoming->peerconn->conn);
	if (peerconn_is_still_trusted(incoming->peerconn) &&
		send_reply(incoming, result) && result == WIRE_ACCEPTED)
	{
		tcp_set_autotuning(conn_fd(incoming->peerconn->conn), true, true);
		pass_on(incoming);
	}
	admit_close(incoming, NULL);
	if (is_call)
		me.ncalls--;
	me.nthreads--;
}

/*
 * Decide on a hello.  A call may come without a cluster id, because a joining
 * member has none yet.
 */
static WireHelloResult
judge(const IncomingConn *incoming)
{
	const WireHello *hello = &incoming->hello;

	if (!origin_is_allowed(incoming->peerconn->conn, &incoming->address,
						   incoming->deadline_ms))
		return WIRE_WRONG_ADDRESS;
	if (hello->oldest_format > dataformat_newest() ||
		hello->newest_format < dial_oldest_format())
		return WIRE_OTHER_FORMAT;
	if (hello->cluster_id != me.cluster_id &&
		!(hello->is_call && hello->cluster_id == 0))
		return WIRE_OTHER_CLUSTER;
	if (hello->from == me.own_id || (!hello->is_call && hello->to != me.own_id))
		return WIRE_WRONG_MEMBER;
	return judge_member(hello->from, incoming->peerconn,
						atomic_load(&raftstatus_get()->leader_id) != 0 &&
							binding_has_peer_uri(incoming->peerconn->conn));
}

/* Even the last member of a cluster tells a removed one that it was removed. */
static WireHelloResult
judge_member(uint64_t id, const PeerConn *from, bool needs_verified_claim)
{
	const KnownMember *member;
	WireHelloResult result = WIRE_ACCEPTED;
	Claim claim = CLAIM_VALID;

	pthread_mutex_lock(&lock);
	member = find_member(id);
	if (member != NULL && member->is_removed)
		result = WIRE_REMOVED;
	else if (!me.is_open || !me.has_others)
		result = WIRE_ALONE;
	else if (from != NULL && conn_verified_certificate(from->conn) != NULL)
		claim = check_claim(id, from->conn);
	pthread_mutex_unlock(&lock);
	if (claim == CLAIM_INVALID ||
		(claim == CLAIM_UNVERIFIED && needs_verified_claim))
		return WIRE_WRONG_CERTIFICATE;
	return result;
}

/* Apply the table in the head of this file.  Needs lock. */
static Claim
check_claim(uint64_t id, const Conn *conn)
{
	bool names_current = false;
	bool names_removed = false;

	for (const KnownMember *m = me.members; m < me.members + me.nmembers; m++)
	{
		if (!binding_names_member(conn, m->urls))
			continue;
		if (!m->is_removed && (m->id == id || id == 0))
			return CLAIM_VALID;
		names_current |= !m->is_removed;
		names_removed |= m->is_removed;
	}
	if (names_current ? find_member(id) != NULL : names_removed)
		return CLAIM_INVALID;
	return CLAIM_UNVERIFIED;
}

/* Tell the operator if the certificate does not set its member apart. */
static void
warn_if_unbound(uint64_t id, const Conn *conn)
{
	char reason[64] = "";
	const KnownMember *member;

	if (conn_verified_certificate(conn) == NULL)
		return;
	pthread_mutex_lock(&lock);
	member = find_member(id);
	if (member != NULL && !binding_names_member(conn, member->urls))
		strcpy(reason, "it names none of the member's peer URLs");
	for (uint32_t i = 0; member != NULL && i < me.nmembers && reason[0] == '\0';
		 i++)
	{
		if (me.members[i].id != id &&
			binding_names_member(conn, me.members[i].urls))
			snprintf(reason, sizeof(reason), "it also names %smember %" PRIx64,
					 me.members[i].is_removed ? "the removed " : "",
					 me.members[i].id);
	}
	pthread_mutex_unlock(&lock);
	if (reason[0] != '\0')
		peererror_report_unbound(id, reason);
}

/* Needs lock. */
static const KnownMember *
find_member(uint64_t id)
{
	for (uint32_t i = 0; i < me.nmembers; i++)
	{
		if (me.members[i].id == id)
			return &me.members[i];
	}
	return NULL;
}

/* Also reports a refusal.  False if the reply could not be sent. */
static bool
send_reply(IncomingConn *incoming, WireHelloResult result)
{
	const WireHello *hello = &incoming->hello;
	WireReply reply = {
		.result = result,
		.format = (uint16_t) size_max(
			size_min(hello->newest_format, dataformat_newest()),
			dial_oldest_format()),
		.cluster_id = me.cluster_id,
		.member_id = me.own_id,
	};
	char host[INET6_ADDRSTRLEN];
	char what[400];

	if (result != WIRE_ACCEPTED)
	{
		resolve_format(&incoming->address, host);
		if (hello->is_call)
			snprintf(what, sizeof(what), "refused a peer's call from %s", host);
		else
			snprintf(what, sizeof(what),
					 "refused member %" PRIx64 " (%.255s) from %s", hello->from,
					 hello->urls, host);
		peererror_report_refusal(PEERERROR_HAS_REFUSED, host, what, hello,
								 &reply);
	}
	wire_put_reply(&incoming->peerconn->out, &reply);
	return peerconn_flush_until(incoming->peerconn, incoming->deadline_ms);
}

/* Takes the PeerConn from the incoming connection. */
static void
pass_on(IncomingConn *incoming)
{
	if (incoming->hello.is_call)
	{
		PeerCall *call = peercall_create(incoming->peerconn, CALL_STEP_MS);

		if (me.ops->on_call != NULL)
			me.ops->on_call(call, incoming->hello.from);
		peercall_close(call);
	}
	else
		handover_put(&(Handover) {
			.peerconn = incoming->peerconn,
			.member_id = incoming->hello.from,
			.serial = incoming->serial,
			.hello = incoming->hello,
		});
	incoming->peerconn = NULL;
}
