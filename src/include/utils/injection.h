/*
 * injection.h
 *    Named points where a test can make a process die, stop or fail.
 *
 * CLAVIGER_INJECT="point=kill,other=error:28,third=sleep:50" in the
 * environment of a build with USE_INJECTION; "point@3=kill" fires at the
 * third passage.  In other builds the macro is nothing.
 *
 *  kill        SIGKILL to the own process
 *  abort       abort()
 *  stop        SIGSTOP to the own process
 *  error:N     the point returns errno N (1 to 4095)
 *  sleep:MS    wait so many milliseconds, then go on
 *  hold        wait until the file that armed the point is removed
 *
 * "point?/path=kill" fires when the file /path exists, or /path.PID with the
 * pid of the process that passes, and removes the file.  So a test arms a point
 * of a running server for the first process that passes, or for a certain one,
 * and it fires once.  With "hold", each thread that passes waits as long as
 * /path exists.
 *
 * Each process counts passages; a child begins with the numbers of its parent.
 * The same point may be named more than once (point@1=.., point@2=..).
 */
#ifndef UTILS_INJECTION_H
#define UTILS_INJECTION_H

#include <stdbool.h>

#ifdef USE_INJECTION
/* returns the errno to fail with, or 0 to go on; any thread */
extern int injection_run(const char *point);
/*
 * read the environment again and count from zero; tests, while one thread runs
 */
extern void injection_reload(void);
/* Does this file arm a point?  A confined process may remove it. */
extern bool injection_is_trigger(const char *path);
#define INJECTION_IS_TRIGGER(path) injection_is_trigger(path)
#define INJECTION_POINT(point) injection_run(point)
#else
#define INJECTION_IS_TRIGGER(path) false
#define INJECTION_POINT(point) 0
#endif

#endif /* UTILS_INJECTION_H */
