/*
 * waitset.h
 *    The descriptors that the event loop of a process waits for (epoll).
 *
 * A set is itself a descriptor.  Each function ends the process if the system
 * refuses: a loop that does not hear of its descriptors would hang.
 */
#ifndef LIB_WAITSET_H
#define LIB_WAITSET_H

#include <signal.h>
#include <stdint.h>
#include <sys/epoll.h>

/* at most so many ready descriptors are reported at once */
#define WAITSET_READY 16

/*
 * A timeout for a loop that sleeps often and is nearly always woken early.  For
 * a timeout of waitset_wait() the kernel starts and stops a timer each time.
 */
typedef struct WaitTimer
{
	int fd;
	int64_t due_ms; /* -1: not running */
} WaitTimer;

extern int waitset_open(void);

/*
 * Wait for these events of fd from now on (EPOLLIN, EPOLLOUT, EPOLLET), in
 * place of those named before.  0: only for an error or the other side's end.
 */
extern void waitset_watch(int set, int fd, uint32_t events);

/* Before close(), which is not enough while a child has a copy of fd. */
extern void waitset_forget(int set, int fd);

/* Returns a new descriptor that gives these signals; the caller blocks them. */
extern int waitset_watch_signals(int set, const sigset_t *signals);

/*
 * Sleep until a descriptor is ready, a signal handler has run, or the time is
 * over (-1: never).  Returns how many descriptors are in ready.
 */
extern int waitset_wait(int set, int64_t timeout_ms, int ready[WAITSET_READY]);

/* Returns a timer whose new descriptor is in the set. */
extern WaitTimer waitset_add_timer(int set);

/*
 * Like waitset_wait(), but until clock_coarse_ms() reaches until_ms (-1:
 * never).  The sleep may also end at the time that an earlier call has named.
 * The timer's descriptor may be in ready, and needs no handling.
 */
extern int waitset_wait_until(int set, WaitTimer *timer, int64_t until_ms,
							  int ready[WAITSET_READY]);

#endif /* LIB_WAITSET_H */
