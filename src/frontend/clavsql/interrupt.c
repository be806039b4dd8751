/*
 * interrupt.c
 *    Ctrl-C: ends what the user waits for, not the program.
 *
 * System calls go on after the signal, so that the standard library loses no
 * output.  Only interrupt_wait() returns early.
 */
#include "server.h"

/* system */
#include <poll.h>
#include <signal.h>
#include <time.h>

/* this program */
#include "interrupt.h"

static volatile sig_atomic_t is_interrupted;

static void on_interrupt(int signo);

void
interrupt_catch(void)
{
	struct sigaction action = {.sa_handler = on_interrupt};

	action.sa_flags = SA_RESTART;
	sigemptyset(&action.sa_mask);
	sigaction(SIGINT, &action, NULL);
}

bool
interrupt_is_pending(void)
{
	return is_interrupted != 0;
}

bool
interrupt_take(void)
{
	bool was_interrupted = is_interrupted != 0;

	is_interrupted = 0;
	return was_interrupted;
}

/*
 * Wait until fd is readable.  Returns false after Ctrl-C or the timeout.
 * Either argument may be -1 for none.
 */
bool
interrupt_wait(int fd, int timeout_ms)
{
	struct pollfd poll_fd = {.fd = fd, .events = POLLIN};
	struct timespec timeout = {timeout_ms / 1000, timeout_ms % 1000 * 1000000L};
	sigset_t with_sigint;
	sigset_t before;
	int rc = -1;

	/* ppoll() lets the signal in: none is lost between the look and the wait */
	sigemptyset(&with_sigint);
	sigaddset(&with_sigint, SIGINT);
	sigprocmask(SIG_BLOCK, &with_sigint, &before);
	while (!is_interrupted && rc < 0)
	{
		rc = ppoll(&poll_fd, 1, timeout_ms < 0 ? NULL : &timeout, &before);
		if (rc < 0 && errno != EINTR)
			break;
	}
	sigprocmask(SIG_SETMASK, &before, NULL);
	return rc > 0;
}

static void
on_interrupt(int signo UNUSED)
{
	is_interrupted = 1;
}
