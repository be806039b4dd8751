/*
 * waitset.c
 *    The descriptors that the event loop of a process waits for (epoll).
 */
#include "server.h"

/* system */
#include <sys/signalfd.h>
#include <sys/timerfd.h>

/* lib and utils */
#include "lib/waitset.h"
#include "utils/clock.h"
#include "utils/elog.h"

static bool start_timer(WaitTimer *timer, int64_t due_ms);

int
waitset_open(void)
{
	int set = epoll_create1(EPOLL_CLOEXEC);

	if (set < 0)
		elog_fatal("could not create an epoll descriptor: %m");
	return set;
}

void
waitset_watch(int set, int fd, uint32_t events)
{
	struct epoll_event event = {.events = events, .data.fd = fd};

	Assert(set >= 0 && fd >= 0);
	if (epoll_ctl(set, EPOLL_CTL_MOD, fd, &event) != 0 &&
		(errno != ENOENT || epoll_ctl(set, EPOLL_CTL_ADD, fd, &event) != 0))
		elog_fatal("could not wait for a descriptor: %m");
}

void
waitset_forget(int set, int fd)
{
	if (epoll_ctl(set, EPOLL_CTL_DEL, fd, NULL) != 0)
		elog_fatal("could not stop waiting for a descriptor: %m");
}

int
waitset_watch_signals(int set, const sigset_t *signals)
{
	int fd = signalfd(-1, signals, SFD_NONBLOCK | SFD_CLOEXEC);

	if (fd < 0)
		elog_fatal("could not create a signal descriptor: %m");
	waitset_watch(set, fd, EPOLLIN);
	return fd;
}

int
waitset_wait(int set, int64_t timeout_ms, int ready[WAITSET_READY])
{
	struct epoll_event events[WAITSET_READY];
	int timeout = timeout_ms > INT_MAX ? INT_MAX : (int) timeout_ms;
	int n = epoll_wait(set, events, WAITSET_READY, timeout);

	Assert(timeout_ms >= -1);
	if (n < 0 && errno != EINTR)
		elog_fatal("waiting for events failed: %m");
	for (int i = 0; i < n; i++)
		ready[i] = events[i].data.fd;
	return n < 0 ? 0 : n;
}

WaitTimer
waitset_add_timer(int set)
{
	int fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC);

	if (fd < 0)
		elog_fatal("could not create a timer descriptor: %m");
	/* with EPOLLET the descriptor need not be read */
	waitset_watch(set, fd, EPOLLIN | EPOLLET);
	return (WaitTimer) {.fd = fd, .due_ms = -1};
}

/* A running timer is left alone, unless it would expire too late. */
int
waitset_wait_until(int set, WaitTimer *timer, int64_t until_ms,
				   int ready[WAITSET_READY])
{
	bool may_sleep = clock_earlier(timer->due_ms, until_ms) == timer->due_ms ||
					 start_timer(timer, until_ms);
	int n = waitset_wait(set, may_sleep ? -1 : 0, ready);

	for (int i = 0; i < n; i++)
	{
		if (ready[i] == timer->fd)
			timer->due_ms = -1;
	}
	return n;
}

/*
 * Returns false if the time has passed.  The kernel gets a duration: its clock
 * is ahead of the coarse one, so a point in time would make the caller spin.
 */
static bool
start_timer(WaitTimer *timer, int64_t due_ms)
{
	int64_t ms = due_ms - clock_coarse_ms();
	struct itimerspec setting = {.it_value = {ms / 1000, ms % 1000 * 1000000}};

	if (ms <= 0)
		return false;
	if (timerfd_settime(timer->fd, 0, &setting, NULL) != 0)
		elog_fatal("could not start a timer: %m");
	timer->due_ms = due_ms;
	return true;
}
