/*
 * clock.h
 *    Time, in milliseconds; the only place where clocks are read.
 */
#ifndef UTILS_CLOCK_H
#define UTILS_CLOCK_H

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

static inline int64_t
clock_realtime_ms(void)
{
	return clock_ms(CLOCK_REALTIME);
}

/*
 * CLOCK_REALTIME at the zero of CLOCK_MONOTONIC.  NTP adjusts the rates of both
 * clocks alike, so this changes only if the clock is set or the machine sleeps.
 */
static inline int64_t
clock_origin_ms(void)
{
	return clock_realtime_ms() - clock_monotonic_ms();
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
