/*
 * wakeup.c
 *	  An eventfd for each process slot, inherited by all processes.
 *
 * If a thread wakes many processes one by one, the first of them may take its
 * processor, and the others wait.  Linux has no call that writes to several
 * eventfds.  But each request of io_submit() can name an eventfd for its
 * completion, and the question whether an eventfd is writable completes at once.
 * io_uring could do the same, but containers and hardened systems forbid it.
 */
#include "server.h"

/* system */
#include <linux/aio_abi.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "storage/ipc/control.h"
#include "storage/ipc/wakeup.h"

/* a batch costs two system calls */
#define MIN_BATCH 3

/* set before the first fork, the same in all processes */
static int *fds;
static uint32_t nfds;

/* 0: this process wakes others one by one */
static aio_context_t batch_context;

static uint32_t send_batch(const int *slots, uint32_t n);
static void raise_descriptor_limit(void);

bool
wakeup_create_fds(uint32_t nslots)
{
	Assert(fds == NULL);
	raise_descriptor_limit();
	fds = xcalloc(nslots, sizeof(*fds));
	for (nfds = 0; nfds < nslots; nfds++)
	{
		int			saved_errno;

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
	uint32_t	i = control_sizes()->auxiliary_slots;

	while (i < nfds)
	{
		uint32_t	first = i++;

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
	uint64_t	count;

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

bool
wakeup_prepare_batches(void)
{
	/* room for two threads */
	return batch_context != 0 || syscall(SYS_io_setup, 2 * WAKEUP_BATCH, &batch_context) == 0;
}

void
wakeup_send_many(const int *slots, uint32_t n)
{
	uint32_t	sent = batch_context != 0 && n >= MIN_BATCH ? send_batch(slots, n) : 0;

	while (sent < n)
		wakeup_send(slots[sent++]);
}

/* Returns how many of the slots, from the first on, the kernel has taken. */
static uint32_t
send_batch(const int *slots, uint32_t n)
{
	struct iocb requests[WAKEUP_BATCH];
	struct iocb *list[WAKEUP_BATCH];
	struct io_event results[WAKEUP_BATCH];
	long		sent;

	Assert(n <= WAKEUP_BATCH);
	for (uint32_t i = 0; i < n; i++)
	{
		requests[i] = (struct iocb) {
			.aio_lio_opcode = IOCB_CMD_POLL,
			.aio_fildes = (uint32_t) wakeup_fd(slots[i]),
			/* a backend can fill its counter, which is then readable */
			.aio_buf = POLLOUT | POLLIN,
			.aio_flags = IOCB_FLAG_RESFD,
			.aio_resfd = (uint32_t) wakeup_fd(slots[i]),
		};
		list[i] = &requests[i];
	}
	sent = syscall(SYS_io_submit, batch_context, (long) n, list);
	/* the results say nothing, but they would fill the context; does not wait */
	(void) syscall(SYS_io_getevents, batch_context, 0L, (long) WAKEUP_BATCH, results,
				   &(struct timespec) {0});
	return sent > 0 ? (uint32_t) sent : 0;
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
