/*
 * handover.c
 *    New streams on their way to the consensus thread.
 *
 * After the handover only the consensus thread touches a stream, so frames
 * need no lock and no change of thread.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <sys/eventfd.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "handover.h"

static int wake_fd = -1;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static STAILQ_HEAD(, Handover) queue = STAILQ_HEAD_INITIALIZER(queue);

int
handover_open(void)
{
	wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (wake_fd < 0)
		elog_fatal("could not create an event descriptor: %m");
	return wake_fd;
}

void
handover_clear(void)
{
	Handover handover;

	while (handover_take(&handover))
		peerconn_destroy(handover.peerconn);
}

void
handover_put(const Handover *handover)
{
	Handover *copy = xmalloc(sizeof(*copy));

	*copy = *handover;
	pthread_mutex_lock(&lock);
	STAILQ_INSERT_TAIL(&queue, copy, next);
	pthread_mutex_unlock(&lock);
	handover_wake();
}

void
handover_wake(void)
{
	(void) eventfd_write(wake_fd, 1);
}

/*
 * Take the oldest item, whose connection the caller then owns.  Returns false
 * if there is none.
 */
bool
handover_take(Handover *handover)
{
	Handover *first;

	pthread_mutex_lock(&lock);
	first = STAILQ_FIRST(&queue);
	if (first != NULL)
		STAILQ_REMOVE_HEAD(&queue, next);
	pthread_mutex_unlock(&lock);
	if (first == NULL)
		return false;
	*handover = *first;
	free(first);
	return true;
}
