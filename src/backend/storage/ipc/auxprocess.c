/*
 * auxprocess.c
 *    What all auxiliary processes share: start, waiting, proposals, end.
 *
 * An auxiliary process has the same rings as a backend, and sleeps by the same
 * rule: arm the wakeup, look for completions, wait.
 *
 * Each proposal has a number and an entry in a table, number % MAX_PROPOSALS.
 * The numbers increase by one, so an entry that is still in use means that as
 * many proposals are outstanding as the table holds; then auxprocess_propose()
 * returns false.
 *
 * The postmaster sends CONTROL_STOP_SIGNAL when no client is left and before it
 * stops the raft worker, so that the raft worker still carries out last
 * proposals.  SIGQUIT ends the process at once.  SIGINT from a terminal and
 * SIGTERM from systemd reach all processes; only the postmaster acts on them.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <signal.h>
#include <sys/signalfd.h>
#include <unistd.h>

/* lib and utils */
#include "lib/proctitle.h"
#include "lib/waitset.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/takesettings.h"
#include "storage/ipc/wakeup.h"

#define MAX_PROPOSALS RING_MAX_OUTSTANDING
/* two heartbeats for each check of the postmaster, so that one may be late */
#define HEARTBEAT_MS 500

typedef struct Proposal
{
	uint64_t id; /* 0: the entry is free */
	AuxiliaryDoneFn done;
	void *arg;
} Proposal;

static int waitset = -1;
static int signal_fd = -1;
static int death_fd = -1;
static bool is_stopping;
static uint64_t reload_generation;
static Proposal proposals[MAX_PROPOSALS];
static uint64_t last_id;
static Buf entry;

static bool submit(SubmitKind kind, Bytes payload, AuxiliaryDoneFn done,
				   void *arg);
static void set_signals(void);
static void sleep_until(int64_t until_ms);
static int wait_for_events(int64_t until_ms, int ready[WAITSET_READY]);
static void read_signals(void);
static void deliver(void);
static void reload_if_requested(void);

/* Called once, before any other function of this file. */
void
auxprocess_begin(const AuxiliaryStart *start, const char *name)
{
	Assert(waitset < 0);
	elog_set_process_name(name);
	proctitle_set(name);
	set_signals();
	death_fd = start->death_fd;
	control_attach_slot(start->slot);
	reload_generation = start->reload_generation;
	ring_attach_backend();
	/* without a client there is no handshake to wait for */
	atomic_store(&control_self()->state, SLOT_ACTIVE);
	waitset_watch(waitset, wakeup_fd(control_own_slot()), EPOLLIN | EPOLLET);
	if (death_fd >= 0)
		waitset_watch(waitset, death_fd, 0); /* epoll always reports EPOLLHUP */
	(void) INJECTION_POINT("auxiliary-attached");
}

uint64_t
auxprocess_reload_generation(void)
{
	return reload_generation;
}

int
auxprocess_signal_fd(void)
{
	return signal_fd;
}

void
auxprocess_watch(int fd)
{
	waitset_watch(waitset, fd, EPOLLIN);
}

/* Sleep once, unless a result has arrived already. */
bool
auxprocess_wait(int64_t timeout_ms)
{
	Assert(waitset >= 0);
	if (!is_stopping)
		sleep_until(timeout_ms < 0 ? -1 : clock_monotonic_ms() + timeout_ms);
	deliver();
	reload_if_requested();
	return !is_stopping;
}

/* The id of a proposal, modulo MAX_PROPOSALS, is its index in the table. */
bool
auxprocess_propose(LogOp *op, AuxiliaryDoneFn done, void *arg)
{
	op->identity = (Identity) {.kind = IDENTITY_INTERNAL};
	entry.len = 0;
	logop_encode(op, &entry);
	return entry.len <= (uint64_t) guc_max_request_bytes &&
		   submit(SUBMIT_LOGOP, buf_bytes(&entry), done, arg);
}

bool
auxprocess_read_barrier(AuxiliaryDoneFn done, void *arg)
{
	return submit(SUBMIT_READ, BYTES_EMPTY, done, arg);
}

/* The counterpart of a backend's request_submit(). */
bool
auxprocess_submit(SubmitKind kind, Bytes rest, AuxiliaryDoneFn done, void *arg)
{
	entry.len = 0;
	identity_encode(&(Identity) {.kind = IDENTITY_INTERNAL}, &entry);
	buf_append(&entry, rest.data, rest.len);
	return submit(kind, buf_bytes(&entry), done, arg);
}

bool
auxprocess_is_leader(void)
{
	const RaftStatus *status = raftstatus_get();

	return raftstatus_is_open() &&
		   atomic_load(&status->leader_id) == atomic_load(&status->member_id);
}

void
auxprocess_end(void)
{
	elog_debug("ends");
	_exit(0);
}

static bool
submit(SubmitKind kind, Bytes payload, AuxiliaryDoneFn done, void *arg)
{
	Proposal *stored = &proposals[(last_id + 1) % MAX_PROPOSALS];

	if (stored->id != 0 || !ring_submit(kind, last_id + 1, payload))
		return false;
	*stored = (Proposal) {.id = ++last_id, .done = done, .arg = arg};
	return true;
}

/* ---- waiting ---- */

/* SIGHUP and CONTROL_STOP_SIGNAL arrive through signal_fd. */
static void
set_signals(void)
{
	sigset_t signals;

	signal(SIGPIPE, SIG_IGN);
	signal(SIGINT, SIG_IGN);
	signal(SIGTERM, SIG_IGN);
	signal(SIGQUIT, SIG_DFL);
	sigemptyset(&signals);
	sigaddset(&signals, CONTROL_STOP_SIGNAL);
	sigaddset(&signals, SIGHUP);
	sigprocmask(SIG_BLOCK, &signals, NULL);
	waitset = waitset_open();
	signal_fd = waitset_watch_signals(waitset, &signals);
}

/*
 * Sleep at most once, until the moment until_ms or, if it is -1, until an
 * event.
 */
static void
sleep_until(int64_t until_ms)
{
	int ready[WAITSET_READY];
	int n = wait_for_events(ring_arm_completions() ? until_ms : 0, ready);

	for (int i = 0; i < n; i++)
	{
		if (ready[i] == death_fd)
			_exit(0);
		if (ready[i] == signal_fd)
			read_signals();
		if (ready[i] == wakeup_fd(control_own_slot()))
			wakeup_clear(control_own_slot());
	}
	(void) INJECTION_POINT("auxiliary-loop");
}

/*
 * Like waitset_wait(), but until a moment (-1: no limit), and with heartbeats
 * meanwhile.  These do not return to the caller, so an idle process does no
 * work.
 */
static int
wait_for_events(int64_t until_ms, int ready[WAITSET_READY])
{
	for (;;)
	{
		int64_t now_ms = clock_monotonic_ms();
		int64_t wake_ms = clock_earlier(until_ms, now_ms + HEARTBEAT_MS);
		int n;

		atomic_fetch_add(&control_self()->heartbeats, 1);
		(void) INJECTION_POINT("auxiliary-heartbeat");
		n = waitset_wait(waitset, wake_ms > now_ms ? wake_ms - now_ms : 0,
						 ready);
		if (n > 0 || wake_ms == until_ms)
			return n;
	}
}

static void
read_signals(void)
{
	struct signalfd_siginfo info;

	while (read(signal_fd, &info, sizeof(info)) == (ssize_t) sizeof(info))
	{
		/*
		 * SIGHUP only wakes the process: reload_if_requested() compares
		 * generations
		 */
		if (info.ssi_signo == CONTROL_STOP_SIGNAL)
			is_stopping = true;
	}
}

/* Hand each completion to the callback of its proposal. */
static void
deliver(void)
{
	Completion done;

	while (ring_completion_next(&done))
	{
		Proposal *stored = &proposals[done.request_id % MAX_PROPOSALS];
		Proposal proposal = *stored;

		/* free the entry first, because the callback may propose again */
		if (proposal.id == done.request_id)
		{
			stored->id = 0;
			if (proposal.done != NULL)
				proposal.done(proposal.arg, &done);
		}
		ring_completion_done();
	}
}

/*
 * Reopen the log files and take the settings over, if the postmaster has
 * announced a reload since the last call.
 */
static void
reload_if_requested(void)
{
	uint64_t generation = control_reload_generation();

	if (generation == reload_generation)
		return;
	reload_generation = generation;
	/* the postmaster reports a log file that cannot be opened */
	(void) elog_reopen();
	published_take_settings();
}
