/*
 * pmchild.c
 *    Forks the postmaster's children and keeps the list of them.
 *
 * The list is a plain array.  Finding a process id when a connection ends means
 * a scan of some thousand words, which costs less than the fork at its start.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "postmaster/pmchild.h"

#define BROKER_WAIT_MS 5000

static Child *children; /* by slot */
static uint32_t nentries;
static uint32_t nused; /* later entries have never had a child */
static uint32_t counts[CHILD_BACKEND + 1];

/* closes what only the postmaster uses */
static void (*close_in_child)(void);

/* only the postmaster holds the write end; nobody writes */
static int death_pipe[2] = {-1, -1};

/* reaches its end of file when a child and its file broker have ended */
static int broker_fd = -1;

static void close_broker_fd(void);

void
pmchild_init(uint32_t nslots, void (*close_in_child_fn)(void))
{
	Assert(nslots > 0 && close_in_child_fn != NULL);
	if (pipe2(death_pipe, O_CLOEXEC) != 0)
		elog_fatal("could not create a pipe: %m");
	Assert(children == NULL);
	close_in_child = close_in_child_fn;
	nentries = nslots;
	children = xcalloc(nentries, sizeof(*children));
	memset(counts, 0, sizeof(counts));
}

void
pmchild_fini(void)
{
	free(children);
	children = NULL;
	nentries = nused = 0;
}

/*
 * Fork a child, and close the postmaster's descriptors in it.  Returns like
 * fork().  The caller registers the child with pmchild_add().
 */
pid_t
pmchild_fork(void)
{
	sigset_t at_once;
	pid_t pid = fork();

	if (pid != 0)
		return pid;
	(void) INJECTION_POINT("child-begins");
	close_in_child();
	close(death_pipe[1]);
	close_broker_fd();

	/*
	 * SIGTERM, SIGINT, SIGHUP and CONTROL_STOP_SIGNAL stay blocked, and one of
	 * them may be pending already.  Their default would end the process, even
	 * for a reload, so the child's main function first prepares to read or to
	 * ignore them.
	 */
	sigemptyset(&at_once);
	sigaddset(&at_once, SIGCHLD);
	sigaddset(&at_once, SIGQUIT);
	sigprocmask(SIG_UNBLOCK, &at_once, NULL);
	return 0;
}

/* The broker is a grandchild, so a pipe takes the place of waitpid(). */
pid_t
pmchild_fork_with_broker(pid_t (*fork_fn)(void))
{
	int ends[2];
	pid_t pid;

	Assert(broker_fd < 0);
	if (pipe2(ends, O_CLOEXEC) != 0)
		return -1;
	broker_fd = ends[0];
	if ((pid = fork_fn()) != 0)
		close(ends[1]);
	else
		close_broker_fd();
	return pid;
}

/*
 * Wait for the broker of a child that has exited.  The kernel has already
 * killed the broker, but it may still be renaming a file, and it holds the lock
 * on the data directory.
 */
void
pmchild_await_broker(void)
{
	Assert(broker_fd >= 0);
	if (poll(&(struct pollfd) {.fd = broker_fd}, 1, BROKER_WAIT_MS) == 0)
		elog_warning(
			"the file broker has not exited; a file system may be hanging");
	close_broker_fd();
}

int
pmchild_death_fd(void)
{
	return death_pipe[0];
}

void
pmchild_close_death_pipe(void)
{
	close(death_pipe[1]);
}

void
pmchild_add(ChildKind kind, pid_t pid, int slot)
{
	Assert(pid > 0 && slot >= 0 && (uint32_t) slot < nentries);
	Assert(children[slot].kind == CHILD_NONE);
	children[slot] = (Child) {.kind = kind, .pid = pid, .slot = slot};
	nused = (uint32_t) size_max(nused, (size_t) slot + 1);
	counts[kind]++;
}

/* Kind CHILD_NONE if this process is not in the list. */
Child
pmchild_remove(pid_t pid)
{
	Assert(pid > 0);
	for (uint32_t i = 0; i < nused; i++)
	{
		if (children[i].kind != CHILD_NONE && children[i].pid == pid)
		{
			Child child = children[i];

			Assert(counts[child.kind] > 0);
			children[i].kind = CHILD_NONE;
			counts[child.kind]--;
			return child;
		}
	}
	return (Child) {.kind = CHILD_NONE, .slot = -1};
}

uint32_t
pmchild_count(ChildKind kind)
{
	return counts[kind];
}

pid_t
pmchild_pid(int slot)
{
	Assert(children[slot].kind != CHILD_NONE);
	return children[slot].pid;
}

void
pmchild_signal_clients(int signo)
{
	for (uint32_t i = 0; i < nused; i++)
	{
		if (children[i].kind == CHILD_BACKEND)
			pmchild_signal_process(children[i].pid, signo);
	}
}

void
pmchild_continue_stopped(void)
{
	siginfo_t info = {.si_pid = 0};

	/* without WNOWAIT, so that each child is reported once */
	while (waitid(P_ALL, 0, &info, WSTOPPED | WNOHANG) == 0 && info.si_pid != 0)
	{
		kill(info.si_pid, SIGCONT);
		info.si_pid = 0;
	}
}

void
pmchild_signal_worker(int signo)
{
	for (uint32_t i = 0; i < nused; i++)
	{
		if (children[i].kind == CHILD_RAFT_WORKER)
			pmchild_signal_process(children[i].pid, signo);
	}
}

void
pmchild_signal_process(pid_t pid, int signo)
{
	Assert(pid > 0);
	kill(pid, signo);
	if (signo != SIGHUP && pmchild_is_stopped(pid))
		kill(pid, SIGCONT);
}

void
pmchild_kill_once(int slot, const char *reason)
{
	Child *child = &children[slot];

	Assert(slot >= 0 && (uint32_t) slot < nentries);
	if (child->kind == CHILD_NONE || child->is_killed)
		return;
	child->is_killed = true;
	kill(child->pid, SIGKILL);
	elog_warning("killing process %d: %s", (int) child->pid, reason);
}

bool
pmchild_is_stopped(pid_t pid)
{
	siginfo_t info = {.si_pid = 0};

	return waitid(P_PID, (id_t) pid, &info, WSTOPPED | WNOHANG | WNOWAIT) ==
			   0 &&
		   info.si_pid == pid;
}

/* Harmless if the pipe is closed already. */
static void
close_broker_fd(void)
{
	if (broker_fd >= 0)
		close(broker_fd);
	broker_fd = -1;
}
