/*
 * priority.c
 *    Lowers the CPU priority of processes and threads by backend_nice.
 *
 * Linux divides the CPU first among scheduling groups, and then by nice value
 * within each group.  A group is a cgroup with the CPU controller or, for
 * processes in the root cgroup, a session ("autogroup" in sched(7)).
 *
 * If the server has a group to itself, nice values only rank its own processes.
 * In a shared group they would hand the CPU to the other programs.  So the
 * default lowers priorities only if the server is known to start alone.
 *
 * See "Logins under heavy load" in doc/internals/design/performance.md.
 */
#include "server.h"

/* system */
#include <sys/resource.h>
#include <unistd.h>

/* lib and utils */
#include "lib/cgroup.h"
#include "utils/guc.h"
#include "utils/priority.h"

#define NICE_IN_OWN_GROUP 15

/* set before the first fork */
static int effective_nice;

static bool has_own_group(const char *root);
static bool is_root_cgroup(const char *dir);
static bool has_file(const char *dir, const char *name);
static bool contains_only(const char *dir, const char *name, long number);
static FILE *open_file(const char *dir, const char *name);

/* An explicit setting applies wherever the server runs. */
int
priority_init(const char *root)
{
	if (guc_backend_nice >= 0)
		effective_nice = (int) guc_backend_nice;
	else
		effective_nice = has_own_group(root) ? NICE_IN_OWN_GROUP : 0;
	return effective_nice;
}

/* This needs no privilege.  If a sandbox forbids it, the priority stays. */
void
priority_lower(int advantage)
{
	const int step = effective_nice - advantage;

	Assert(advantage >= 0);
	if (step > 0)
		(void) setpriority(PRIO_PROCESS, 0,
						   getpriority(PRIO_PROCESS, 0) + step);
}

/*
 * Is this process alone in its scheduling group?  False if that is unknown.
 *
 * A cgroup without the CPU controller is scheduled as part of its parent.  The
 * walk upwards also finds a container's cgroup that is mounted at the top.
 */
static bool
has_own_group(const char *root)
{
	char dir[PATH_MAX];

	if (!cgroup_find(root, "cpu", dir))
		return false;
	for (char *slash; (slash = strrchr(dir, '/')) != NULL; *slash = '\0')
	{
		if (is_root_cgroup(dir))
			return getsid(0) == getpid() &&
				   contains_only(root,
								 "proc/sys/kernel/sched_autogroup_enabled", 1);
		if (has_file(dir, "cpu.weight") || has_file(dir, "cpu.shares"))
			return contains_only(dir, "cgroup.procs", getpid());
	}
	return false;
}

/*
 * Is this the root cgroup of the machine, and not merely of a container?  Only
 * that one has release_agent (version 1), or lacks cgroup.events (version 2).
 */
static bool
is_root_cgroup(const char *dir)
{
	return has_file(dir, "release_agent") ||
		   (has_file(dir, "cgroup.controllers") &&
			!has_file(dir, "cgroup.events"));
}

/* Does the directory contain a readable file with this name? */
static bool
has_file(const char *dir, const char *name)
{
	FILE *file = open_file(dir, name);

	if (file == NULL)
		return false;
	fclose(file);
	return true;
}

/* Does the file contain this number and no other? */
static bool
contains_only(const char *dir, const char *name, long number)
{
	FILE *file = open_file(dir, name);
	long first;
	long second;
	int n;

	if (file == NULL)
		return false;
	n = fscanf(file, "%ld %ld", &first, &second);
	fclose(file);
	return n == 1 && first == number;
}

/* Open dir/name for reading.  Returns NULL on failure. */
static FILE *
open_file(const char *dir, const char *name)
{
	char path[PATH_MAX];

	if (snprintf(path, sizeof(path), "%s/%s", dir, name) >= PATH_MAX)
		return NULL;
	return fopen(path, "re");
}
