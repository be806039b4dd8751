/*
 * task.c
 *    Threads that wait for the network, and how they are stopped.
 *
 * Each attempt to dial and each call has a thread, so a silent host delays no
 * other one.  The threads are detached and only counted, so that the consensus
 * thread does not wait for one before the server stops.
 */
#include "server.h"

/* system */
#include <poll.h>
#include <pthread.h>
#include <sys/eventfd.h>
#include <unistd.h>

/* libraries */
#include <openssl/crypto.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "task.h"

typedef struct Task
{
	void (*work)(void *arg);
	void *arg;
} Task;

static _Atomic int stop_fd = -1;
static _Atomic bool is_stopping;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t count_changed = PTHREAD_COND_INITIALIZER;
static int nrunning; /* protected by lock */

static void *run(void *arg);
static void count(int change);

void
task_init(void)
{
	is_stopping = false;
	if (stop_fd >= 0)
		close(stop_fd);
	stop_fd = eventfd(0, EFD_CLOEXEC);
	if (stop_fd < 0)
		elog_fatal("could not create an event descriptor: %m");
}

void
task_stop_all(void)
{
	is_stopping = true;
	(void) eventfd_write(stop_fd, 1);
	pthread_mutex_lock(&lock);
	while (nrunning > 0)
		pthread_cond_wait(&count_changed, &lock);
	pthread_mutex_unlock(&lock);
}

int
task_stop_fd(void)
{
	return stop_fd;
}

bool
task_is_stopping(void)
{
	return is_stopping;
}

/* Run work(arg) in a new thread.  Returns false if no thread can be created. */
bool
task_start(void (*work)(void *arg), void *arg)
{
	Task *task = xmalloc(sizeof(*task));
	pthread_t thread;

	Assert(work != NULL);
	*task = (Task) {work, arg};
	count(1);
	if (pthread_create(&thread, NULL, run, task) == 0)
		return true;
	count(-1);
	free(task);
	return false;
}

/*
 * Wait for events on fd.  Returns false with errno ETIMEDOUT at the deadline,
 * or ECANCELED when the transport stops.
 */
bool
task_wait(int fd, short events, int64_t deadline_ms)
{
	struct pollfd fds[] = {{stop_fd, POLLIN, 0}, {fd, events, 0}};
	int n;

	do
	{
		int64_t left_ms = deadline_ms - clock_monotonic_ms();

		n = poll(fds, lengthof(fds), left_ms > 0 ? (int) left_ms : 0);
	} while (n < 0 && errno == EINTR);
	if (n > 0 && fds[0].revents == 0)
		return true;
	errno = n == 0 ? ETIMEDOUT : ECANCELED;
	return false;
}

/* The main function of a task's thread.  Frees the task. */
static void *
run(void *arg)
{
	Task *task = arg;

	Assert(task->work != NULL);
	pthread_detach(pthread_self());
	pthread_setname_np(pthread_self(), "peer");
	task->work(task->arg);
	free(task);
	/* the process may end as soon as the count is 0 */
	OPENSSL_thread_stop();
	count(-1);
	return NULL;
}

static void
count(int change)
{
	pthread_mutex_lock(&lock);
	nrunning += change;
	Assert(nrunning >= 0);
	pthread_cond_signal(&count_changed);
	pthread_mutex_unlock(&lock);
}
