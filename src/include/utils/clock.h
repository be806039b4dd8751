/*
 * clock.h
 *    Time, in milliseconds; the only place where clocks are read.
 */
#ifndef UTILS_CLOCK_H
#define UTILS_CLOCK_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <time.h>

static inline int64_t
clock_ms(clockid_t id)
{
	struct timespec ts;

	clock_gettime(id, &ts);
	return (int64_t) ts.tv_sec * 1000 + ts.tv_nsec / 1000000;
}

static inline int64_t
clock_monotonic_ms(void)
{
	return clock_ms(CLOCK_MONOTONIC);
}

/*
 * The same clock at the kernel's last tick: up to 10 ms behind (4 with
 * HZ=250).  It is several times cheaper on many virtual machines, where the
 * time stamp counter is slow.  For ages and deadlines while a request is
 * handled, which needs the time a dozen times.
 */
static inline int64_t
clock_coarse_ms(void)
{
	return clock_ms(CLOCK_MONOTONIC_COARSE);
}

/*
 * This machine's time of day, however wrong it is.  For comparing clocks, and
 * for times that the kernel or a tool interprets.
 */
static inline int64_t
clock_system_ms(void)
{
	return clock_ms(CLOCK_REALTIME);
}

/*
 * The limits that the clocks of a majority of the voters set to the time of
 * day, as times since 1970 at the zero of CLOCK_BOOTTIME.  So a step of the
 * system clock does not move them, and they advance while the machine sleeps.
 * Each field is valid by itself.  All zero means that there are no limits.
 */
typedef struct ClockBounds
{
	_Atomic bool is_set;
	_Atomic bool is_confirmed; /* see clock_is_confirmed() */
	_Atomic int64_t earliest_ms;
	_Atomic int64_t latest_ms; /* may be CLOCK_UNBOUNDED_MS */
} ClockBounds;

#define CLOCK_UNBOUNDED_MS (INT64_MAX / 2)
/*
 * Clocks that differ by no more than this agree (doc/access/history.md,
 * "Clocks"). The alert ClavigerClocksDiffer has the same threshold.
 */
#define CLOCK_TOLERANCE_MS 1000

/*
 * In shared memory, and written by raftworker/peerprobe.c.  NULL in the tools,
 * and while the server has no control area.
 */
extern ClockBounds *clock_bounds;

/*
 * The time of day by which everything expires and is recorded, in milliseconds
 * since 1970: the system clock, unless a majority of the voters contradict it.
 * Any thread.
 */
extern int64_t clock_realtime_ms(void);

/*
 * Do recent readings of a majority of the voters' clocks agree?  If so, and if
 * only a minority of the clocks is wrong, clock_realtime_ms() is right to
 * within CLOCK_TOLERANCE_MS.  A single server is its own majority.  Any thread.
 */
extern bool clock_is_confirmed(void);

/*
 * CLOCK_REALTIME at the zero of CLOCK_MONOTONIC.  NTP adjusts the rates of both
 * clocks alike, so this changes only if the clock is set or the machine sleeps.
 */
static inline int64_t
clock_origin_ms(void)
{
	return clock_system_ms() - clock_monotonic_ms();
}

/* the last second of the year 9999, since 1970; no stored time is later */
#define CLOCK_MAX_S UINT64_C(253402300799)

/* For times that are stored: from 1 to CLOCK_MAX_S, whatever the clock says. */
static inline int64_t
clock_realtime_s(void)
{
	const int64_t now_s = clock_realtime_ms() / 1000;

	return now_s < 1					 ? 1 :
		   now_s < (int64_t) CLOCK_MAX_S ? now_s :
										   (int64_t) CLOCK_MAX_S;
}

static inline int64_t
clock_monotonic_us(void)
{
	struct timespec ts;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	return (int64_t) ts.tv_sec * 1000000 + ts.tv_nsec / 1000;
}

/* The monotonic time at which it will be at_s since 1970; never negative. */
static inline int64_t
clock_monotonic_at(int64_t at_s)
{
	const int64_t bounded_s = at_s < 0 ? 0 :
							  at_s < (int64_t) CLOCK_MAX_S ?
										 at_s :
										 (int64_t) CLOCK_MAX_S;
	const int64_t at_ms =
		bounded_s * 1000 - clock_realtime_ms() + clock_monotonic_ms();

	return at_ms > 0 ? at_ms : 0;
}

/* the earlier of two times; -1 means none */
static inline int64_t
clock_earlier(int64_t a, int64_t b)
{
	if (a < 0 || b < 0)
		return a < 0 ? b : a;
	return a < b ? a : b;
}

#endif /* UTILS_CLOCK_H */
