/*
 * memlimit.c
 *    Compares settings with the limits of the machine, once at start.
 *
 * The store is in memory, and the quota on stored bytes limits its size.  If
 * the quota is larger than the memory of the machine or the cgroup, the kernel
 * may kill the server much later.  The server therefore logs a warning when it
 * starts.  It does start, because the data may stay far below the quota.
 *
 * The limit of a cgroup also applies to its children, so every level up to the
 * top is read.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "memlimit.h"

/* for index and headers, beside keys and values (doc/results/speed.md) */
#define OVERHEAD_PERCENT 30
#define LINE_BYTES 4096

static int64_t cgroup_limit(const char *root, const char *line);
static int64_t least_on_path(const char *root, const char *mount,
							 const char *path, const char *file);
static int64_t read_limit(const char *path);
static int64_t least(int64_t a, int64_t b);

int64_t
memlimit_bytes(const char *root)
{
	int64_t limit = (int64_t) sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE);
	char path[PATH_MAX];
	char line[LINE_BYTES];
	FILE *file;

	snprintf(path, sizeof(path), "%s/proc/self/cgroup", root);
	file = fopen(path, "re");
	if (file == NULL)
		return limit;
	while (fgets(line, sizeof(line), file) != NULL)
	{
		line[strcspn(line, "\n")] = '\0';
		limit = least(limit, cgroup_limit(root, line));
	}
	fclose(file);
	return limit;
}

void
memlimit_check_quota(void)
{
	int64_t limit = memlimit_bytes("");
	int64_t quota = guc_effective_quota();
	char detail[256];

	if (quota <= limit / (100 + OVERHEAD_PERCENT) * 100)
		return;
	snprintf(detail, sizeof(detail),
			 "The quota is %lld MB, and %d %% more is "
			 "needed around it; the machine or its cgroup has %lld MB.",
			 (long long) (quota >> 20), OVERHEAD_PERCENT,
			 (long long) (limit >> 20));
	elog_write(LOG_LEVEL_WARNING, detail,
			   "Lower quota_backend_bytes or give "
			   "the server more memory.",
			   "the quota does not fit into memory");
}

/*
 * The limit of the cgroup in a line of /proc/self/cgroup, "0::/a/b" (version 2)
 * or "5:memory:/a/b" (version 1).  INT64_MAX: none.
 */
static int64_t
cgroup_limit(const char *root, const char *line)
{
	const char *controllers = strchr(line, ':');
	const char *path =
		controllers == NULL ? NULL : strchr(controllers + 1, ':');

	if (path == NULL || path[1] != '/')
		return INT64_MAX;
	if (path == controllers + 1)
		return least_on_path(root, "/sys/fs/cgroup", path + 1, "memory.max");
	if (strncmp(controllers + 1, "memory:", 7) == 0)
		return least_on_path(root, "/sys/fs/cgroup/memory", path + 1,
							 "memory.limit_in_bytes");
	return INT64_MAX;
}

/* The smallest limit of the cgroup at path and of its parents. */
static int64_t
least_on_path(const char *root, const char *mount, const char *path,
			  const char *file)
{
	int64_t limit = INT64_MAX;
	size_t len = strlen(path);

	for (;;)
	{
		char name[PATH_MAX];

		if (snprintf(name, sizeof(name), "%s%s%.*s/%s", root, mount, (int) len,
					 path, file) < (int) sizeof(name))
			limit = least(limit, read_limit(name));
		if (len == 0)
			return limit;
		while (len > 0 && path[--len] != '/')
			continue;
	}
}

/* INT64_MAX if the file is missing or has no number, as in "max". */
static int64_t
read_limit(const char *path)
{
	FILE *file = fopen(path, "re");
	long long limit;
	int nfields;

	if (file == NULL)
		return INT64_MAX;
	nfields = fscanf(file, "%lld", &limit);
	fclose(file);
	return nfields == 1 && limit > 0 ? limit : INT64_MAX;
}

static int64_t
least(int64_t a, int64_t b)
{
	return a < b ? a : b;
}
