/*
 * consolelimit.h
 *    Limits that the kernel enforces on a backend of the console.
 */
#ifndef SESSION_CONSOLELIMIT_H
#define SESSION_CONSOLELIMIT_H

#include <signal.h>

/* processor time of one iteration of the event loop */
#define CONSOLELIMIT_BUSY_SECONDS 5
/* ends a backend that exceeds it */
#define CONSOLELIMIT_BUSY_SIGNAL SIGPROF

/*
 * Set the limits.  Call after execute_prepare_process() and before
 * sandbox_enter().
 */
extern void consolelimit_begin(void);

/*
 * The event loop begins an iteration.  Does nothing without
 * consolelimit_begin().
 */
extern void consolelimit_restart_timer(void);

#endif /* SESSION_CONSOLELIMIT_H */
