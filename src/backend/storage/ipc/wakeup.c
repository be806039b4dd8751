/*
 * wakeup.c
 *    Wakes an auxiliary process by its eventfd, and a backend by a signal.
 *
 * An eventfd for each backend would be a little cheaper to wake.  But every
 * fork would copy a table of thousands of descriptors, the table would never
 * shrink, and the limit on open files would limit the connections.
 */
#include "server.h"

/* system */
#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "storage/ipc/control.h"
#include "storage/ipc/wakeup.h"

/* how long a backend sleeps without looking for the postmaster; below 1 s */
#define DEATH_CHECK_MS 500

/* by auxiliary slot; set before the first fork, the same in all processes */
static int *fds;
static uint32_t nfds;

static bool has_awaited;
static int death_fd = -1;

bool
wakeup_create_fds(void)
{
	uint32_t nslots = control_sizes()->auxiliary_slots;

	Assert(fds == NULL);
	fds = xcalloc(nslots + 1, sizeof(*fds));
	for (nfds = 0; nfds < nslots; nfds++)
	{
		int saved_errno;

		fds[nfds] = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
		if (fds[nfds] >= 0)
			continue;
		saved_errno = errno;
		wakeup_close_fds();
		errno = saved_errno;
		return false;
	}
	return true;
}

void
wakeup_close_fds(void)
{
	for (uint32_t i = 0; i < nfds; i++)
		close(fds[i]);
	free(fds);
	fds = NULL;
	nfds = 0;
}

void
wakeup_clear(int slot)
{
	uint64_t count;

	/* EAGAIN: the counter is 0 */
	if ((uint32_t) slot < nfds)
		(void) eventfd_read(fds[slot], &count);
}

int
wakeup_fd(int slot)
{
	Assert(slot >= 0 && (uint32_t) slot < nfds);
	return fds[slot];
}

/*
 * A backend may have ended, and another program may have its process id by now.
 * That does no harm, because programs ignore the signal by default, and those
 * that handle it must expect it at any time.
 */
void
wakeup_send(int slot)
{
	pid_t pid;

	/* EAGAIN when the counter is full, and then the owner has an edge to see */
	if ((uint32_t) slot < nfds)
		(void) eventfd_write(fds[slot], 1);
	else if ((pid = control_pid(slot)) > 0)
		(void) kill(pid, WAKEUP_SIGNAL);
}

void
wakeup_set_death_fd(int fd)
{
	death_fd = fd;
}

/* A backend has blocked the signal, so it stays pending until it is taken. */
bool
wakeup_await(int64_t until_ms)
{
	int64_t left_ms = until_ms - clock_monotonic_ms();
	sigset_t signals;

	if (left_ms <= 0)
		return false;
	if (left_ms > DEATH_CHECK_MS)
		left_ms = DEATH_CHECK_MS;
	sigemptyset(&signals);
	sigaddset(&signals, WAKEUP_SIGNAL);
	/* the caller may be inside an allocation, so there is no orderly end */
	if (sigtimedwait(&signals, NULL,
					 &(struct timespec) {0, left_ms * 1000000}) < 0 &&
		poll(&(struct pollfd) {.fd = death_fd, .events = POLLIN}, 1, 0) > 0)
		_exit(EXIT_SUCCESS);
	has_awaited = true;
	return true;
}

bool
wakeup_may_be_missed(void)
{
	const bool may_be = has_awaited;

	has_awaited = false;
	return may_be;
}
