/*
 * child.c
 *    Runs the steps of a switch in a child process.
 *
 * However the child ends (an error, a timeout, a signal or a crash), the parent
 * is still there to lift the fence.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"

/* this program */
#include "follow.h"

static const int interrupts[] = {SIGHUP, SIGINT, SIGTERM};
static volatile sig_atomic_t child;
static volatile sig_atomic_t is_interrupted;

static void on_interrupt(int signo);

/*
 * From now on, signals interrupt only children.  Returns zeroed memory that is
 * shared with them, for notes on their progress.
 */
void *
child_prepare(size_t shared_bytes)
{
	void *shared = mmap(NULL, shared_bytes, PROT_READ | PROT_WRITE,
						MAP_SHARED | MAP_ANONYMOUS, -1, 0);

	if (shared == MAP_FAILED)
		elog_fatal_errno(ENOMEM, "out of memory");
	for (size_t i = 0; i < lengthof(interrupts); i++)
	{
		if (signal(interrupts[i], on_interrupt) == SIG_IGN)
			(void) signal(interrupts[i], SIG_IGN);
	}
	return shared;
}

/*
 * Call work(arg) in a child, and return its exit status.  The child limits its
 * time with alarm().  A rollback is not interruptible.
 */
int
child_run(void (*work)(void *), void *arg, bool is_interruptible,
		  unsigned timeout_s)
{
	const pid_t pid = fork();
	int status = 0;

	if (pid == 0)
	{
		(void) prctl(PR_SET_PDEATHSIG, SIGKILL);
		work(arg);
		exit(EXIT_SUCCESS);
	}
	child = pid > 0 && is_interruptible ? pid : 0;
	if (is_interrupted)
		on_interrupt(0);
	if (pid < 0 || TEMP_FAILURE_RETRY(waitpid(pid, &status, 0)) != pid)
		elog_fatal("could not run a child process: %m");
	child = 0;
	if (WIFEXITED(status))
		return WEXITSTATUS(status);
	if (WTERMSIG(status) == SIGALRM)
		elog_error("a step took longer than %u s (--timeout)", timeout_s);
	else
		elog_error("the switch was interrupted");
	return EXIT_FAILURE;
}

/* Has a signal asked this program to end? */
bool
child_is_interrupted(void)
{
	return is_interrupted;
}

/* Signal handler.  It does nothing in a child, where `child` is 0. */
static void
on_interrupt(int signo)
{
	is_interrupted = true;
	if (child > 0)
		(void) kill(child, SIGKILL);
}
