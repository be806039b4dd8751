/*
 * waitset.c
 *	  The descriptors that the event loop of a process waits for (epoll).
 */
#include "server.h"

/* system */
#include <sys/signalfd.h>

/* lib and utils */
#include "lib/waitset.h"
#include "utils/elog.h"

int
waitset_open(void)
{
	int			set = epoll_create1(EPOLL_CLOEXEC);

	if (set < 0)
		elog_fatal("could not create an epoll descriptor: %s",
				   strerror(errno));
	return set;
}

void
waitset_watch(int set, int fd, uint32_t events)
{
	struct epoll_event event = {.events = events,.data.fd = fd};

	Assert(set >= 0 && fd >= 0);
	if (epoll_ctl(set, EPOLL_CTL_MOD, fd, &event) != 0 &&
		(errno != ENOENT || epoll_ctl(set, EPOLL_CTL_ADD, fd, &event) != 0))
		elog_fatal("could not wait for a descriptor: %s", strerror(errno));
}

void
waitset_forget(int set, int fd)
{
	if (epoll_ctl(set, EPOLL_CTL_DEL, fd, NULL) != 0)
		elog_fatal("could not stop waiting for a descriptor: %s", strerror(errno));
}

int
waitset_watch_signals(int set, const sigset_t *signals)
{
	int			fd = signalfd(-1, signals, SFD_NONBLOCK | SFD_CLOEXEC);

	if (fd < 0)
		elog_fatal("could not create a signal descriptor: %s",
				   strerror(errno));
	waitset_watch(set, fd, EPOLLIN);
	return fd;
}

int
waitset_wait(int set, int64_t timeout_ms, int ready[WAITSET_READY])
{
	struct epoll_event events[WAITSET_READY];
	int			timeout = timeout_ms > INT_MAX ? INT_MAX : (int) timeout_ms;
	int			n = epoll_wait(set, events, WAITSET_READY, timeout);

	Assert(timeout_ms >= -1);
	if (n < 0 && errno != EINTR)
		elog_fatal("waiting for events failed: %s", strerror(errno));
	for (int i = 0; i < n; i++)
		ready[i] = events[i].data.fd;
	return n < 0 ? 0 : n;
}
