/*
 * clockjump.c
 *    Moves the clock of the day of a whole server.
 *
 * For tests, as LD_PRELOAD.  CLOCKJUMP_CONTROL names a file with one signed
 * 64-bit number in the machine's order, seconds to add; it is mapped when the
 * first process starts and stays mapped in its children, so that a test lets
 * the clock of a running server jump by writing to the file.  The monotonic
 * clocks go on as they are: the kernel does not let them jump.
 *
 * If CLOCKJUMP_BOOTTIME is set, CLOCK_BOOTTIME moves too, as it does while a
 * machine is suspended.  The modules in contrib use it for their timers.
 *
 * If CLOCKJUMP_MONOTONIC is set, so does CLOCK_MONOTONIC.  A test can then stop
 * a server and take the time off its clocks, as in a paused virtual machine.
 *
 * Two variables set the clock of the day for the whole life of a program, and
 * need no file.  CLOCKJUMP_OFFSET_MS is a signed number of milliseconds to add.
 * CLOCKJUMP_STOPPED_AT stops the clock at so many seconds since the epoch.
 *
 * libfaketime is no substitute.  A process that is killed or calls exec leaves
 * a semaphore of that library in /dev/shm, and the faketime command fails when
 * it later gets the same process ID.
 */
#define _GNU_SOURCE

/* system */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_MS INT64_C(1000000)
#define NS_PER_SEC INT64_C(1000000000)

static const _Atomic int64_t *control;
static int64_t offset_ms;
static int64_t stopped_at_s; /* 0 if the clock runs */
static bool moves_boottime;
static bool moves_monotonic;
static int (*real_clock_gettime)(clockid_t, struct timespec *);

/* The value of a variable of the environment, or 0 if it is not set. */
static int64_t
get_number(const char *name)
{
	const char *text = getenv(name);
	char *end;
	int64_t number;

	if (text == NULL)
		return 0;
	number = strtoll(text, &end, 10);
	if (end == text || *end != '\0')
		abort();
	return number;
}

static void __attribute__((constructor))
start(void)
{
	const char *path = getenv("CLOCKJUMP_CONTROL");
	void *found = dlsym(RTLD_NEXT, "clock_gettime");
	void *memory;
	int fd;

	if (found == NULL)
		abort();
	__builtin_memcpy(&real_clock_gettime, &found, sizeof(found));
	offset_ms = get_number("CLOCKJUMP_OFFSET_MS");
	stopped_at_s = get_number("CLOCKJUMP_STOPPED_AT");
	if (path == NULL)
		return;
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		abort();
	memory = mmap(NULL, sizeof(int64_t), PROT_READ, MAP_SHARED, fd, 0);
	close(fd);
	if (memory == MAP_FAILED)
		abort();
	moves_boottime = getenv("CLOCKJUMP_BOOTTIME") != NULL;
	moves_monotonic = getenv("CLOCKJUMP_MONOTONIC") != NULL;
	control = memory;
}

/* Apply the two fixed settings to a reading of the clock of the day. */
static void
set_time_of_day(struct timespec *now)
{
	int64_t ns = now->tv_sec * NS_PER_SEC + now->tv_nsec;

	if (stopped_at_s != 0)
		ns = stopped_at_s * NS_PER_SEC;
	ns += offset_ms * NS_PER_MS;
	now->tv_sec = (time_t) (ns / NS_PER_SEC);
	now->tv_nsec = (long) (ns % NS_PER_SEC);
}

int
clock_gettime(clockid_t clock, struct timespec *now)
{
	const bool is_time_of_day =
		clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
	int rc;

	/* another library's constructor may come before ours */
	if (real_clock_gettime == NULL)
		start();
	rc = real_clock_gettime(clock, now);
	if (rc == 0 && is_time_of_day)
		set_time_of_day(now);
	if (rc == 0 && control != NULL &&
		(is_time_of_day || (clock == CLOCK_BOOTTIME && moves_boottime) ||
		 ((clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE) &&
		  moves_monotonic)))
		now->tv_sec += (time_t) atomic_load(control);
	return rc;
}

int
gettimeofday(struct timeval *restrict now, void *restrict zone)
{
	struct timespec t;

	(void) zone;
	if (clock_gettime(CLOCK_REALTIME, &t) != 0)
		return -1;
	now->tv_sec = t.tv_sec;
	now->tv_usec = t.tv_nsec / 1000;
	return 0;
}

time_t
time(time_t *where)
{
	struct timespec t;

	if (clock_gettime(CLOCK_REALTIME, &t) != 0)
		return (time_t) -1;
	if (where != NULL)
		*where = t.tv_sec;
	return t.tv_sec;
}
