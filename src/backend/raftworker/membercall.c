/*
 * membercall.c
 *    Carries the console's requests to the admin workers of other members.
 *
 *  backend --mailbox--> raft worker --call--> raft worker --mailbox--> admin worker
 *                       forward()             membercall_serve()
 *
 * forward() does not trust the backend: the request leaves with the permissions
 * that the session authorization gives.  membercall_serve() trusts those
 * permissions if the caller is a member.
 *
 * Each request is a call of its own, and no state outlasts it.  The consensus
 * thread takes no part.
 */
#include "server.h"

/* system */
#include <poll.h>
#include <pthread.h>
#include <sys/queue.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "authn/service.h"
#include "membercall.h"
#include "raftworker/memberrequest.h"
#include "state/membership/member.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/wakeup.h"
#include "transport/task.h"

/* few, because a member accepts 16 calls at a time, also for snapshots */
#define FORWARD_THREADS 3
/* for the wait in the queue, and for each step of a call */
#define CALL_TIMEOUT_MS 5000
/* above the admin worker's limit for KILL SESSION, and below the caller's */
#define ADMIN_TIMEOUT_MS 4500
#define ADMIN_POLL_MS 2
#define IDLE_WAIT_MS 60000

/* a backend's request; each process slot has one at most */
typedef struct Waiting
{
	STAILQ_ENTRY(Waiting) link;
	MailboxRequest request; /* its text is the one below */
	int64_t since_ms;
	uint8_t text[];
} Waiting;

/* protects queue, and the service's side of MAILBOX_MEMBERS */
static pthread_mutex_t queue_lock = PTHREAD_MUTEX_INITIALIZER;
static STAILQ_HEAD(, Waiting) queue = STAILQ_HEAD_INITIALIZER(queue);

/* a call's thread is using the requester's side of MAILBOX_ADMIN */
static atomic_flag is_admin_busy = ATOMIC_FLAG_INIT;

static void run_forwarder(void *unused);
static Waiting *take_next(void);
static bool is_kill(Bytes text);
static void send_reply(const MailboxRequest *to, const AuthReply *reply);
static bool forward(const Waiting *waiting, Buf *reply);
static ErrCode translate(const StoreVersion *v, const MailboxRequest *from,
						 MemberRequest *request);
static void call_member(Bytes urls, const MemberRequest *request, Buf *reply);
static void take_reply(Bytes frame, Buf *reply);
static bool is_member(uint64_t id);
static bool call_admin_worker(Bytes request, Buf *reply);
static bool sleep_before(int64_t deadline_ms);

void
membercall_start(void)
{
	mailbox_serve(MAILBOX_MEMBERS);
	for (int i = 0; i < FORWARD_THREADS; i++)
	{
		if (!task_start(run_forwarder, NULL))
			elog_fatal("could not start a thread for calls to other members");
	}
}

/*
 * Pass another member's request to the admin worker, and send back the reply or
 * an SQLSTATE with the reason.  This blocks for up to ADMIN_TIMEOUT_MS while it
 * waits for the admin worker.
 */
void
membercall_serve(PeerCall *call, uint64_t from, Bytes frame)
{
	MemberRequest request;
	Buf reply;

	buf_init(&reply, NULL);
	buf_put_u8(&reply, MEMBERREQUEST_MAGIC);
	if (!is_member(from))
		buf_printf(&reply, "42501the member does not know the caller");
	else if (!memberrequest_decode(frame, &request))
		buf_printf(&reply, "XX000malformed request");
	else if (request.member_id != atomic_load(&raftstatus_get()->member_id))
		buf_printf(&reply, "58000another member has the member's peer URL");
	else if (!raftstatus_is_open())
		buf_printf(&reply, "57P03the member is not serving clients yet");
	else
	{
		if (request.kind == MEMBERREQUEST_KILL)
			elog_info(
				"the console of member %" PRIx64
				" requested termination of the connection of process %" PRIu32,
				from, request.pid);
		if (!call_admin_worker(frame, &reply))
			buf_printf(&reply, "58000the member's admin worker did not reply");
	}
	(void) peercall_send(call, buf_bytes(&reply));
	buf_free(&reply);
}

/* ---- the requester's member.  Thread: one of FORWARD_THREADS. ---- */

/*
 * Main loop of a forwarder thread.  Every request that it takes gets a reply.
 */
static void
run_forwarder(void *unused)
{
	while (!task_is_stopping())
	{
		Waiting *waiting = take_next();
		Buf reply;

		if (waiting == NULL)
		{
			(void) task_wait(wakeup_fd(control_own_slot()), POLLIN,
							 clock_monotonic_ms() + IDLE_WAIT_MS);
			continue;
		}
		buf_init(&reply, NULL);
		if (forward(waiting, &reply))
			send_reply(&waiting->request,
					   &(AuthReply) {.text = buf_bytes(&reply)});
		else
			send_reply(&waiting->request,
					   &(AuthReply) {.error = ERR_SESSIONAUTH_STALE});
		buf_free(&reply);
		free(waiting);
	}
}

/*
 * Move new requests into the queue, and return the first one, which the caller
 * frees, or NULL.  The mailboxes alone would always prefer the lowest slots.
 * KILL SESSION goes to the front, because any console user can fill the queue
 * with queries.
 */
static Waiting *
take_next(void)
{
	MailboxRequest request;
	Waiting *waiting;
	bool has_more;

	wakeup_clear(control_own_slot());
	pthread_mutex_lock(&queue_lock);
	while (mailbox_next(MAILBOX_MEMBERS, &request))
	{
		waiting = xmalloc(sizeof(*waiting) + request.text.len);
		memcpy(waiting->text, request.text.data, request.text.len);
		waiting->request = request;
		waiting->request.text.data = waiting->text;
		waiting->since_ms = clock_monotonic_ms();
		if (is_kill(request.text))
			STAILQ_INSERT_HEAD(&queue, waiting, link);
		else
			STAILQ_INSERT_TAIL(&queue, waiting, link);
	}
	if ((waiting = STAILQ_FIRST(&queue)) != NULL)
		STAILQ_REMOVE_HEAD(&queue, link);
	has_more = !STAILQ_EMPTY(&queue);
	pthread_mutex_unlock(&queue_lock);
	if (has_more)
		wakeup_send(control_own_slot());
	return waiting;
}

/* Does this request, which is not authorized yet, ask for KILL SESSION? */
static bool
is_kill(Bytes text)
{
	ServiceRequest service;

	return service_decode(text, &service) &&
		   service.kind == SERVICE_MEMBER_KILL;
}

/* Reply to a backend.  The caller must not hold queue_lock. */
static void
send_reply(const MailboxRequest *to, const AuthReply *reply)
{
	Buf encoded;

	buf_init(&encoded, NULL);
	authmsg_encode_reply(reply, &encoded);
	pthread_mutex_lock(&queue_lock);
	mailbox_reply(MAILBOX_MEMBERS, to->slot, to->id, buf_bytes(&encoded));
	pthread_mutex_unlock(&queue_lock);
	buf_free(&encoded);
}

/*
 * Call the other member, without holding a version of the store meanwhile.
 * Returns false if the backend must renew its session authorization first.
 */
static bool
forward(const Waiting *waiting, Buf *reply)
{
	StoreHold hold;
	const StoreVersion *v = store_hold_in_worker(&hold);
	const MemberEntry *member;
	const MemberStatus *status;
	MemberRequest request;
	const ErrCode error = translate(v, &waiting->request, &request);
	Buf urls;

	buf_init(&urls, NULL);
	if (error != ERR_NONE)
		buf_printf(reply, "42501permission denied");
	else if ((member = member_find(v, request.member_id)) == NULL)
		buf_printf(reply, "42704there is no such member");
	else if ((status = member_status(request.member_id)) == NULL ||
			 atomic_load(&status->connected_since_ms) == 0)
		buf_printf(reply, "58000the member is not connected");
	else if (clock_monotonic_ms() - waiting->since_ms > CALL_TIMEOUT_MS)
		buf_printf(reply,
				   "53000too many requests are waiting for other members");
	else
		buf_append(&urls, member_info(member).peer_urls.data,
				   member->peer_urls_len);
	store_release_in_worker(&hold);
	if (reply->len == 0)
		call_member(buf_bytes(&urls), &request, reply);
	buf_free(&urls);
	return error != ERR_SESSIONAUTH_STALE;
}

/*
 * Turn a backend's request into one for another member, with the permissions of
 * the backend's client.  Returns as service_accept().
 */
static ErrCode
translate(const StoreVersion *v, const MailboxRequest *from,
		  MemberRequest *request)
{
	ServiceRequest service;
	const ErrCode error = service_accept(v, MAILBOX_MEMBERS, from, &service);

	if (error != ERR_NONE)
		return error;
	Assert(service.kind == SERVICE_MEMBER_KILL ||
		   service.kind == SERVICE_MEMBER_ROWS);
	if (service.kind == SERVICE_MEMBER_KILL)
		*request = (MemberRequest) {
			.kind = MEMBERREQUEST_KILL,
			.member_id = service.session.member_id,
			.pid = service.session.pid,
			.started_ms = service.session.started_ms,
		};
	else
		*request = (MemberRequest) {
			.kind = MEMBERREQUEST_ROWS,
			.member_id = service.rows.member_id,
			.table = service.rows.table,
			.position = service.rows.position,
		};
	request->observer = observer_of(v, &service.identity);
	return ERR_NONE;
}

/*
 * Send a request to another member and wait.  Appends the reply, or an SQLSTATE
 * and the reason for the failure.
 */
static void
call_member(Bytes urls, const MemberRequest *request, Buf *reply)
{
	const RaftStatus *status = raftstatus_get();
	char error[600];
	PeerCall *call = peercall_open(urls, atomic_load(&status->cluster_id),
								   atomic_load(&status->member_id),
								   CALL_TIMEOUT_MS, error, sizeof(error));
	Buf frame;

	if (call == NULL)
	{
		buf_printf(reply, "58000the member cannot be reached at %s", error);
		return;
	}
	buf_init(&frame, NULL);
	memberrequest_encode(request, &frame);
	if (peercall_send(call, buf_bytes(&frame)) &&
		peercall_receive(call, &frame))
		take_reply(buf_bytes(&frame), reply);
	else
		buf_printf(reply, "58000the member did not reply: %s",
				   peercall_error(call));
	buf_free(&frame);
	peercall_close(call);
}

/*
 * Check a member's reply and append it without its magic byte.  An older
 * release, which accepts only snapshot calls, replies with a refusal that lacks
 * that byte.
 */
static void
take_reply(Bytes frame, Buf *reply)
{
	if (frame.len == 0 || frame.data[0] != MEMBERREQUEST_MAGIC)
		buf_printf(reply, "0A000" MEMBERREQUEST_UNKNOWN);
	else if (frame.len <= strlen("00000") ||
			 frame.len > MEMBERREQUEST_MAX_REPLY_BYTES)
		buf_printf(reply, "XX000the member's reply is malformed");
	else
		buf_append(reply, frame.data + 1, frame.len - 1);
}

/* ---- the member that is called.  Thread: one for each call. ---- */

static bool
is_member(uint64_t id)
{
	StoreHold hold;
	bool is_found = member_find(store_hold_in_worker(&hold), id) != NULL;

	store_release_in_worker(&hold);
	return is_found;
}

/*
 * Append the admin worker's reply.  False if there is none in time.  The thread
 * polls, because the wakeups of this process are for the forwarders.
 */
static bool
call_admin_worker(Bytes request, Buf *reply)
{
	int64_t deadline_ms = clock_monotonic_ms() + ADMIN_TIMEOUT_MS;
	MailboxState state;
	AuthReply decoded;
	Bytes encoded;
	bool has_reply;
	Buf text;

	while (atomic_flag_test_and_set(&is_admin_busy))
	{
		if (!sleep_before(deadline_ms))
			return false;
	}
	buf_init(&text, NULL);
	service_encode(
		&(ServiceRequest) {.kind = SERVICE_FROM_MEMBER, .frame = request},
		&text);
	mailbox_send(MAILBOX_ADMIN, buf_bytes(&text));
	buf_free(&text);
	do
		state = mailbox_poll(MAILBOX_ADMIN, &encoded);
	while (state == MAILBOX_WAITING && sleep_before(deadline_ms));
	has_reply =
		state == MAILBOX_REPLIED && authmsg_decode_reply(encoded, &decoded);
	if (has_reply)
		buf_append(reply, decoded.text.data, decoded.text.len);
	atomic_flag_clear(&is_admin_busy);
	return has_reply;
}

/* Sleep for a moment.  False at the deadline, or when the server stops. */
static bool
sleep_before(int64_t deadline_ms)
{
	(void) poll(NULL, 0, ADMIN_POLL_MS);
	return clock_monotonic_ms() < deadline_ms && !task_is_stopping();
}
