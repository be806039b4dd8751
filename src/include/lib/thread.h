/*
 * thread.h
 *    Starting a thread, and waiting for a condition with a deadline.
 */
#ifndef LIB_THREAD_H
#define LIB_THREAD_H

#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <string.h>

#include "utils/elog.h"

/* Call run(NULL) in a new thread.  A failure is FATAL, and names `what`. */
static inline pthread_t
thread_start(void *(*run)(void *), const char *what)
{
	pthread_t id;
	int rc = pthread_create(&id, NULL, run, NULL);

	if (rc != 0)
		elog_fatal_errno(rc, "could not start %s: %m", what);
	return id;
}

/* Like pthread_cond_wait(); false if clock_monotonic_ms() reaches until_ms. */
static inline bool
thread_wait_until(pthread_cond_t *cond, pthread_mutex_t *mutex,
				  int64_t until_ms)
{
	struct timespec until = {
		.tv_sec = until_ms / 1000,
		.tv_nsec = until_ms % 1000 * 1000000,
	};

	return pthread_cond_clockwait(cond, mutex, CLOCK_MONOTONIC, &until) !=
		   ETIMEDOUT;
}

/* The processors on which the calling thread may run; at least 1. */
static inline uint32_t
thread_count_cores(void)
{
	cpu_set_t set;

	/* the call fails only on a machine with more than CPU_SETSIZE of them */
	return sched_getaffinity(0, sizeof(set), &set) == 0 ?
			   (uint32_t) CPU_COUNT(&set) :
			   CPU_SETSIZE;
}

#endif /* LIB_THREAD_H */
