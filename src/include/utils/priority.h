/*
 * priority.h
 *    Lowers the CPU priority of processes and threads by backend_nice.
 */
#ifndef UTILS_PRIORITY_H
#define UTILS_PRIORITY_H

/*
 * Determine the effective value of backend_nice, and return it.  The postmaster
 * calls this while it has no children.  root is prepended to /proc and /sys,
 * and is "" except in tests.
 */
extern int priority_init(const char *root);

/*
 * Add the effective backend_nice minus `advantage`, if that is positive, to the
 * nice value of the calling thread.  New threads and children inherit it.
 */
extern void priority_lower(int advantage);

#endif /* UTILS_PRIORITY_H */
