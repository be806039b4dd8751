/*
 * consensus_wake.c
 *    The descriptor by which the other threads wake the consensus thread.
 */
#include "server.h"

/* system */
#include <sys/eventfd.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "raftworker/worker_internal.h"

/* atomic: the log, apply and persist threads already run when it is set */
static _Atomic int wake_fd = -1;

int
consensus_wake_open(void)
{
	wake_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
	if (wake_fd < 0)
		elog_fatal("could not create a descriptor: %m");
	return wake_fd;
}

void
consensus_wake(void)
{
	/*
	 * raftworker/bootstrap/force_new_cluster.c makes checkpoints before this
	 * thread has begun
	 */
	if (wake_fd < 0)
		return;
	/* EAGAIN: the counter, which nobody reads, is full after 2^64 calls */
	if (eventfd_write(wake_fd, 1) < 0 && errno != EAGAIN)
		elog_error("could not wake the consensus thread: %m");
}
