/*
 * consolelimit.c
 *    Limits that the kernel enforces on a backend of the console.
 *
 * A query is a program that the client writes.  The console refuses the usual
 * excesses with an error.  These two limits hold for all other code, without
 * its help, and end the process.
 *
 * Memory: RLIMIT_DATA counts all private memory of the process, and not the
 * shared store.
 *
 * Time: a cancel request, statement_timeout, read_snapshot_max_age and a closed
 * connection are noticed only in the event loop.  But SQLite cannot pause while
 * it compiles a query, sorts, or computes an expression without a loop.  The
 * timer counts processor time, so a busy machine does not make it expire.
 */
#include "server.h"

/* system */
#include <sys/resource.h>
#include <sys/time.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "console/sqlexec.h"
#include "session/consolelimit.h"

static bool is_limited;

static void limit_memory(void);
static rlim_t data_bytes(void);

void
consolelimit_begin(void)
{
	sigset_t signals;

	limit_memory();
	/* the program that started the server may have ignored or blocked it */
	signal(CONSOLELIMIT_BUSY_SIGNAL, SIG_DFL);
	sigemptyset(&signals);
	sigaddset(&signals, CONSOLELIMIT_BUSY_SIGNAL);
	sigprocmask(SIG_UNBLOCK, &signals, NULL);
	is_limited = true;
	consolelimit_restart_timer();
}

void
consolelimit_restart_timer(void)
{
	const struct itimerval timer = {
		.it_value = {.tv_sec = CONSOLELIMIT_BUSY_SECONDS}};

	if (is_limited && setitimer(ITIMER_PROF, &timer, NULL) != 0)
		elog_fatal("could not limit the time of this process: %m");
}

/*
 * Permit sqlexec_memory_bytes() more than the process has now.  A lower limit
 * stays.
 */
static void
limit_memory(void)
{
	rlim_t bytes = data_bytes() + (rlim_t) sqlexec_memory_bytes();
	struct rlimit old;

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
	/* sanitizers keep freed memory, and need much of their own */
	bytes = RLIM_INFINITY;
#endif
	if (getrlimit(RLIMIT_DATA, &old) != 0 ||
		(bytes < old.rlim_cur &&
		 setrlimit(RLIMIT_DATA, &(struct rlimit) {bytes, bytes}) != 0))
		elog_fatal("could not limit the memory of this process: %m");
}

/*
 * The private memory of this process.  0 without /proc, which makes the limit
 * stricter.
 */
static rlim_t
data_bytes(void)
{
	FILE *file = fopen("/proc/self/statm", "re");
	unsigned long pages;

	if (file == NULL)
		return 0;
	if (fscanf(file, "%*u %*u %*u %*u %*u %lu", &pages) != 1)
		pages = 0;
	fclose(file);
	return (rlim_t) pages * (rlim_t) sysconf(_SC_PAGESIZE);
}
