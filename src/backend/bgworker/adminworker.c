/*
 * adminworker.c
 *    The admin worker: does for the console what a sealed backend cannot do.
 *
 * It signals other processes, writes claviger.auto.conf, and serves the
 * consoles of other members.  authn/servicelist.h lists these services with
 * their permissions.  It also keeps the history of calls
 * (request/callhistory.h), and watches the master key (keycheck.c).
 *
 * Signals are sent through a pidfd.  After opening it, the worker looks the
 * process up again, so that a reused process id does not make it signal another
 * process.  glibc 2.34 has no wrappers for these system calls.
 */
#include "server.h"

/* system */
#include <poll.h>
#include <signal.h>
#include <sys/queue.h>
#include <sys/syscall.h>
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/gucsystem.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "altercheck.h"
#include "authn/service.h"
#include "bgworker/adminworker.h"
#include "keycheck.h"
#include "request/callhistory.h"
#include "request/rpcstats.h"
#include "storage/encryption/filetag.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/control.h"
#include "storage/ipc/mailbox.h"

typedef struct Reply
{
	const char *sqlstate; /* "00000": done */
	char text[1024];
	Buf page;	   /* instead of the text */
	ErrCode error; /* instead of all that; for the backend, not its client */
} Reply;

/* a KILL SESSION that has no reply yet, because the process still runs */
typedef struct PendingKill
{
	LIST_ENTRY(PendingKill) link;
	MailboxRequest request; /* its text is no longer valid */
	int32_t pid;
	int pidfd;
	int64_t began_ms;
	bool is_forced; /* SIGKILL was sent */
} PendingKill;

/* from SIGINT to SIGKILL */
#define KILL_GRACE_MS 2000
/* from SIGINT to the reply that the process has not ended */
#define KILL_TIMEOUT_MS 4000
#define KILL_POLL_MS 10

static pid_t postmaster;
static PutPageFn put_page;
static LIST_HEAD(, PendingKill) kills;

static int64_t note_calls(void);
static void serve(const MailboxRequest *request);
static bool call_handler(const MailboxRequest *request,
						 const ServiceRequest *service, Reply *reply);
static bool serve_member(const MailboxRequest *request, Bytes text,
						 Reply *reply);
static void send_reply(const MailboxRequest *request, const Reply *reply);
static void refuse_request(Reply *reply, const char *sqlstate,
						   const char *text);
static void cancel(const CancelRequest *request);
static bool begin_kill(const MailboxRequest *request, const SessionId *session,
					   Reply *reply);
static int64_t advance_kills(void);
static bool is_kill_over(PendingKill *pending, Reply *reply);
static void set(const ServiceRequest *service, Reply *reply);
static void reload(Reply *reply);
static int find_client(int32_t pid, uint64_t started_ms);
static int signal_client(int32_t pid, uint64_t started_ms, int signo);

void
adminworker_set_put_page(PutPageFn fn)
{
	put_page = fn;
}

/*
 * Do for console sessions what their sandbox forbids, until the server stops.
 */
void
AdminWorkerMain(const AuxiliaryStart *start)
{
	MailboxRequest request;

	postmaster = getppid();
	auxprocess_begin(start, "admin worker");
	/* the data keys of the fork remain valid until the server stops */
	guc_system_set_tag_ops((GucTagOps) {filetag_check, filetag_set});
	mailbox_serve(MAILBOX_ADMIN);
	do
	{
		while (mailbox_next(MAILBOX_ADMIN, &request))
			serve(&request);
	} while (auxprocess_wait(clock_earlier(
		clock_earlier(note_calls(), advance_kills()), keycheck_work())));
	auxprocess_end();
}

/* Returns after how many milliseconds to call it again. */
static int64_t
note_calls(void)
{
	int64_t now_ms = clock_monotonic_ms();
	RpcSums totals[RPC_COUNT] = {{0}};
	RpcStats stats;

	if (callhistory_time_left(now_ms) == 0)
	{
		for (int id = RPC_NONE + 1; id < RPC_COUNT; id++)
		{
			rpcstats_get((RpcId) id, &stats);
			totals[id] = rpcstats_sum(&stats);
		}
		callhistory_end_period(totals, now_ms, clock_realtime_ms());
	}
	return callhistory_time_left(now_ms);
}

/* Reply to one request with an SQLSTATE and a text. */
static void
serve(const MailboxRequest *request)
{
	ServiceRequest service;
	const ErrCode error =
		service_accept(store_pin(), MAILBOX_ADMIN, request, &service);
	Reply reply = {.sqlstate = "00000"};
	bool is_pending = false;

	store_unpin();
	if (error == ERR_NONE)
		is_pending = call_handler(request, &service, &reply);
	else if (error == ERR_SESSIONAUTH_STALE)
		reply.error = error;
	else if (error == ERR_PERMISSION_DENIED)
		refuse_request(&reply, "42501", "permission denied");
	else
		refuse_request(&reply, "XX000", "malformed request");
	if (!is_pending)
		send_reply(request, &reply);
	buf_free(&reply.page);
}

/* Run a permitted request.  Returns true if advance_kills() sends the reply. */
static bool
call_handler(const MailboxRequest *request, const ServiceRequest *service,
			 Reply *reply)
{
	switch (service->kind)
	{
		case SERVICE_CANCEL:
			cancel(&service->cancel);
			return false;
		case SERVICE_KILL:
			return begin_kill(request, &service->session, reply);
		case SERVICE_SET:
		case SERVICE_RESET:
			set(service, reply);
			return false;
		case SERVICE_RELOAD:
			reload(reply);
			return false;
		case SERVICE_FROM_MEMBER:
			return serve_member(request, service->frame, reply);
		default:
			elog_fatal("service %d has no handler", (int) service->kind);
	}
}

/*
 * Serve the console of another member.  The request states its own permissions,
 * so no backend may send it.  Returns true if advance_kills() sends the reply.
 */
static bool
serve_member(const MailboxRequest *request, Bytes text, Reply *reply)
{
	MemberRequest asked;

	if (!memberrequest_decode(text, &asked) ||
		(asked.kind == MEMBERREQUEST_KILL && !asked.observer.is_admin))
		refuse_request(reply, "42501", "permission denied");
	else if (asked.kind == MEMBERREQUEST_KILL)
		return begin_kill(
			request,
			&(SessionId) {asked.member_id, asked.pid, asked.started_ms}, reply);
	else if (asked.kind != MEMBERREQUEST_ROWS ||
			 !put_page(&asked, &reply->page))
		refuse_request(reply, "0A000", MEMBERREQUEST_UNKNOWN);
	return false;
}

static void
send_reply(const MailboxRequest *request, const Reply *reply)
{
	Buf text;
	Buf encoded;

	buf_init(&text, NULL);
	buf_init(&encoded, NULL);
	buf_printf(&text, "%s%s", reply->sqlstate, reply->text);
	buf_append(&text, reply->page.data, reply->page.len);
	authmsg_encode_reply(
		&(AuthReply) {.error = reply->error, .text = buf_bytes(&text)},
		&encoded);
	mailbox_reply(MAILBOX_ADMIN, request->slot, request->id,
				  buf_bytes(&encoded));
	buf_free(&text);
	buf_free(&encoded);
}

static void
refuse_request(Reply *reply, const char *sqlstate, const char *text)
{
	reply->sqlstate = sqlstate;
	snprintf(reply->text, sizeof(reply->text), "%s", text);
}

/* The client learns nothing of the result, as with PostgreSQL. */
static void
cancel(const CancelRequest *request)
{
	int32_t pid = (int32_t) request->pid;
	int slot = find_client(pid, 0);
	int fd;

	if (slot >= 0 && request->key != 0 &&
		atomic_load(&control_slot(slot)->cancel_key) == request->key &&
		(fd = signal_client(pid, 0, CONTROL_CANCEL_SIGNAL)) >= 0)
		close(fd);
}

/*
 * Begin KILL SESSION; advance_kills() sends the reply.  Returns false with the
 * refusal set if there is no such session.
 */
static bool
begin_kill(const MailboxRequest *request, const SessionId *session,
		   Reply *reply)
{
	int32_t pid = (int32_t) session->pid;
	/*
	 * SIGTERM would wait for a query without end, or for a client that does not
	 * read
	 */
	int pidfd = signal_client(pid, session->started_ms, SIGINT);
	PendingKill *pending;

	if (pidfd < 0)
	{
		refuse_request(reply, "42704", "there is no such session");
		return false;
	}
	pending = xmalloc(sizeof(*pending));
	*pending = (PendingKill) {.request = *request,
							  .pid = pid,
							  .pidfd = pidfd,
							  .began_ms = clock_monotonic_ms()};
	LIST_INSERT_HEAD(&kills, pending, link);
	return true;
}

/*
 * Reply to each KILL SESSION that is finished.  Returns after how many
 * milliseconds to call it again, or -1.
 */
static int64_t
advance_kills(void)
{
	PendingKill *next;

	for (PendingKill *pending = LIST_FIRST(&kills); pending != NULL;
		 pending = next)
	{
		Reply reply = {.sqlstate = "00000"};

		next = LIST_NEXT(pending, link);
		if (!is_kill_over(pending, &reply))
			continue;
		send_reply(&pending->request, &reply);
		LIST_REMOVE(pending, link);
		close(pending->pidfd);
		free(pending);
	}
	return LIST_EMPTY(&kills) ? -1 : KILL_POLL_MS;
}

/*
 * Has the process ended, or is the time over?  A backend sees SIGINT only in
 * its event loop, so a backend that is stuck gets SIGKILL.
 */
static bool
is_kill_over(PendingKill *pending, Reply *reply)
{
	int64_t waited_ms = clock_monotonic_ms() - pending->began_ms;

	if (poll(&(struct pollfd) {.fd = pending->pidfd, .events = POLLIN}, 1, 0) >
		0)
	{
		elog_info(
			"terminated the connection of process %d at the request of the console",
			pending->pid);
		return true;
	}
	if (pending->is_forced && waited_ms >= KILL_TIMEOUT_MS)
	{
		refuse_request(
			reply, "58000",
			"the session's process was killed but has not exited yet");
		return true;
	}
	if (!pending->is_forced && waited_ms >= KILL_GRACE_MS)
	{
		(void) syscall(SYS_pidfd_send_signal, pending->pidfd, SIGKILL, NULL, 0);
		pending->is_forced = true;
	}
	return false;
}

/* ALTER SYSTEM SET or RESET. */
static void
set(const ServiceRequest *service, Reply *reply)
{
	char *name = strndup((const char *) service->setting.name.data,
						 service->setting.name.len);
	char *value = strndup((const char *) service->setting.value.data,
						  service->setting.value.len);

	if (guc_alter_system(name, service->kind == SERVICE_RESET ? NULL : value,
						 altercheck_run, reply->text, sizeof(reply->text)))
		elog_info(
			"setting %s was changed in claviger.auto.conf from the console",
			name);
	else
		reply->sqlstate = "22023";
	free(name);
	free(value);
}

static void
reload(Reply *reply)
{
	elog_info("reload requested from the console");
	/* if it has ended, this process has another parent */
	if (getppid() != postmaster || kill(postmaster, SIGHUP) != 0)
		refuse_request(reply, "58000", "the postmaster is not responding");
}

/*
 * The slot of a process that serves a client, and has begun at started_ms
 * unless that is 0.  -1: there is none.
 */
static int
find_client(int32_t pid, uint64_t started_ms)
{
	for (uint32_t i = control_sizes()->auxiliary_slots;
		 i < control_slots_used() && pid > 0; i++)
	{
		const ProcSlot *slot = control_slot((int) i);
		uint32_t state = atomic_load(&slot->state);

		if (control_pid((int) i) == pid && state >= SLOT_HANDSHAKE &&
			state <= SLOT_ACTIVE &&
			(started_ms == 0 || (uint64_t) slot->started_ms == started_ms))
			return (int) i;
	}
	return -1;
}

/*
 * Signal a client's backend.  The pidfd and the second lookup ensure that no
 * other process with a reused id gets the signal.  Returns the pidfd, which the
 * caller closes, or -1.
 */
static int
signal_client(int32_t pid, uint64_t started_ms, int signo)
{
	int fd = find_client(pid, started_ms) < 0 ?
				 -1 :
				 (int) syscall(SYS_pidfd_open, pid, 0);

	if (fd < 0 || (find_client(pid, started_ms) >= 0 &&
				   syscall(SYS_pidfd_send_signal, fd, signo, NULL, 0) == 0))
		return fd;
	close(fd);
	return -1;
}
