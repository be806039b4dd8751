/*
 * heartbeat.c
 *    Tells a stalled auxiliary process from one that is busy or starved.
 *
 * A missing heartbeat alone proves little.  Auxiliary processes have a low
 * priority, and may wait for a CPU for a long time.  Replacing them then would
 * add to the overload.  So the postmaster asks the kernel why the process is
 * silent, and counts the time according to the answer
 * (doc/internals/design/member-faults.md, "Stalled processes").
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <time.h>
#include <unistd.h>

/* this layer and below */
#include "heartbeat.h"
#include "postmaster/pmchild.h"
#include "watchdog.h"

static RunState thread_state(int tasks_fd, const char *tid);

/*
 * The current state of a child.  All threads count, because the main thread may
 * be waiting for a mutex that a starved thread holds.
 */
RunState
heartbeat_run_state(pid_t pid)
{
	RunState state = RUN_BLOCKED;
	const struct dirent *task;
	char path[32];
	DIR *tasks;

	/* this works even if /proc hides the child, as with ProtectProc= */
	if (pmchild_is_stopped(pid))
		return RUN_BLOCKED;
	snprintf(path, sizeof(path), "/proc/%d/task", (int) pid);
	tasks = opendir(path);
	if (tasks == NULL)
		return RUN_UNKNOWN;
	while (state != RUN_RUNNABLE && (task = readdir(tasks)) != NULL)
	{
		RunState thread;

		if (task->d_name[0] == '.')
			continue;
		thread = thread_state(dirfd(tasks), task->d_name);
		if (thread > state)
			state = thread;
	}
	closedir(tasks);
	return state;
}

/* The CPU time of all threads of a process, or 0 if it is not available. */
int64_t
heartbeat_cpu_ms(pid_t pid)
{
	clockid_t clock;
	struct timespec used;

	if (clock_getcpuclockid(pid, &clock) != 0 ||
		clock_gettime(clock, &used) != 0)
		return 0;
	return (int64_t) used.tv_sec * 1000 + used.tv_nsec / 1000000;
}

/*
 * The time to charge to a process that has had no heartbeat since the last
 * check, and has used so much CPU time.  The result is at most STALL_CHECK_MS,
 * however long ago that check was, because the whole machine may have been
 * paused.
 */
int64_t
heartbeat_lost_ms(RunState state, int64_t used_cpu_ms)
{
	if (state == RUN_BLOCKED)
		return STALL_CHECK_MS;
	if (state == RUN_UNKNOWN || used_cpu_ms > STALL_CHECK_MS)
		return STALL_CHECK_MS / HEARTBEAT_OVERLOAD_FACTOR;
	return used_cpu_ms > 0 ? used_cpu_ms / HEARTBEAT_OVERLOAD_FACTOR : 0;
}

/* Read the thread's file "stat", which begins with "TID (NAME) STATE". */
static RunState
thread_state(int tasks_fd, const char *tid)
{
	char path[32];
	char text[64] = "";
	const char *name_end = NULL;
	int fd;

	snprintf(path, sizeof(path), "%.20s/stat", tid);
	fd = openat(tasks_fd, path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return RUN_UNKNOWN;
	if (read(fd, text, sizeof(text) - 1) > 0)
		name_end = strrchr(text, ')');
	close(fd);
	if (name_end == NULL || strlen(name_end) < 3 || name_end[2] == 'D')
		return RUN_UNKNOWN;
	return name_end[2] == 'R' ? RUN_RUNNABLE : RUN_BLOCKED;
}
