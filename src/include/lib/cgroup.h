/*
 * cgroup.h
 *    Finds the cgroups of this process, in version 1 or 2.
 */
#ifndef LIB_CGROUP_H
#define LIB_CGROUP_H

#include <limits.h>
#include <stdbool.h>

/*
 * Set dir to the directory of the cgroup for a controller, such as "memory".
 * Returns false if there is none.  In a container the directory may not exist,
 * and one of its parents stands for it.  root is "" except in tests, where it
 * is prepended to /proc and /sys.
 */
extern bool cgroup_find(const char *root, const char *controller,
						char dir[PATH_MAX]);

#endif /* LIB_CGROUP_H */
