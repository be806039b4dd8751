/*
 * pathwalk.c
 *    Where does a path lead, and through which directories?
 *
 * realpath() tells only where a path ends.  But a path that passes through a
 * directory and leaves it by a symbolic link is also under the control of
 * whoever can write to that directory.  So this file resolves one component at
 * a time, as the kernel does.  A missing component counts as a directory.
 */
#include "server.h"

/* system */
#include <sys/stat.h>
#include <unistd.h>

/* this layer and below */
#include "lib/pathwalk.h"

#define MAX_LINKS 40 /* as in Linux */

typedef struct Walk
{
	char at[PATH_MAX];	 /* absolute and without links; "" is the root */
	const char *barrier; /* a resolved path where the walk fails, or NULL */
	int nlinks;
} Walk;

static bool walk_from_root(Walk *walk, const char *path);
static bool walk_path(Walk *walk, const char *path);
static bool walk_component(Walk *walk, const char *name, size_t len);

/* Make a path absolute and free of links.  False with errno set. */
bool
pathwalk_resolve(const char *path, char *resolved)
{
	Walk walk = {.barrier = NULL};

	if (!walk_from_root(&walk, path))
		return false;
	strcpy(resolved, walk.at[0] == '\0' ? "/" : walk.at);
	return true;
}

/*
 * A relative path also passes through the working directory and its parents.
 * Returns true if either path cannot be resolved.
 */
bool
pathwalk_enters(const char *path, const char *dir)
{
	char barrier[PATH_MAX];
	Walk walk = {.barrier = barrier};

	return !pathwalk_resolve(dir, barrier) || strcmp(barrier, "/") == 0 ||
		   !walk_from_root(&walk, path);
}

/* The paths of missing files are compared as texts. */
bool
pathwalk_is_same(const char *a, const char *b)
{
	struct stat a_stat;
	struct stat b_stat;

	if (strcmp(a, b) == 0)
		return true;
	return stat(a, &a_stat) == 0 && stat(b, &b_stat) == 0 &&
		   a_stat.st_dev == b_stat.st_dev && a_stat.st_ino == b_stat.st_ino;
}

/* Follow a path, after that of the working directory if it is relative. */
static bool
walk_from_root(Walk *walk, const char *path)
{
	char cwd[PATH_MAX];

	Assert(walk->at[0] == '\0');
	if (path[0] != '/' &&
		(getcwd(cwd, sizeof(cwd)) == NULL || !walk_path(walk, cwd)))
		return false;
	return walk_path(walk, path);
}

/* Follow a path from walk->at.  False at the barrier, or with errno set. */
static bool
walk_path(Walk *walk, const char *path)
{
	if (path[0] == '/')
		walk->at[0] = '\0';
	while (*(path += strspn(path, "/")) != '\0')
	{
		size_t len = strcspn(path, "/");

		if (!walk_component(walk, path, len))
			return false;
		path += len;
	}
	return true;
}

/* The same for one component. */
static bool
walk_component(Walk *walk, const char *name, size_t len)
{
	size_t used = strlen(walk->at);
	char target[PATH_MAX];
	ssize_t n;

	Assert(len > 0);
	if (len <= 2 && strncmp(name, "..", len) == 0)
	{
		if (len == 2 && used > 0)
			*strrchr(walk->at, '/') = '\0';
		return true;
	}
	errno = ENAMETOOLONG;
	if (used + 1 + len >= sizeof(walk->at))
		return false;
	sprintf(walk->at + used, "/%.*s", (int) len, name);
	n = readlink(walk->at, target, sizeof(target) - 1);
	if (n < 0)
		return walk->barrier == NULL ||
			   !pathwalk_is_same(walk->at, walk->barrier);
	target[n] = '\0';
	walk->at[used] = '\0';
	errno = ELOOP;
	return ++walk->nlinks <= MAX_LINKS && walk_path(walk, target);
}
