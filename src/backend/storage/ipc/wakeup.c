/*
 * wakeup.c
 *    An eventfd for each process slot, inherited by all processes.
 */
#include "server.h"

/* system */
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <unistd.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "storage/ipc/control.h"
#include "storage/ipc/wakeup.h"

/* set before the first fork, the same in all processes */
static int *fds;
static uint32_t nfds;

static void raise_descriptor_limit(void);

bool
wakeup_create_fds(uint32_t nslots)
{
	Assert(fds == NULL);
	raise_descriptor_limit();
	fds = xcalloc(nslots, sizeof(*fds));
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

/*
 * The descriptors were made one after the other, so a few ranges have all of
 * them.
 */
void
wakeup_forget_others(int own_slot)
{
	uint32_t i = control_sizes()->auxiliary_slots;

	while (i < nfds)
	{
		uint32_t first = i++;

		if (first == (uint32_t) own_slot)
			continue;
		while (i < nfds && i != (uint32_t) own_slot && fds[i] == fds[i - 1] + 1)
			i++;
		(void) close_range((unsigned) fds[first], (unsigned) fds[i - 1], 0);
	}
}

void
wakeup_clear(int slot)
{
	uint64_t count;

	/* EAGAIN: the counter is 0 */
	(void) eventfd_read(wakeup_fd(slot), &count);
}

int
wakeup_fd(int slot)
{
	Assert(slot >= 0 && (uint32_t) slot < nfds);
	return fds[slot];
}

void
wakeup_send(int slot)
{
	/* EAGAIN when the counter is full, and then the owner has an edge to see */
	(void) eventfd_write(wakeup_fd(slot), 1);
}

/* If that fails, eventfd() tells whether it was needed. */
static void
raise_descriptor_limit(void)
{
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
		return;
	limit.rlim_cur = limit.rlim_max;
	(void) setrlimit(RLIMIT_NOFILE, &limit);
}
