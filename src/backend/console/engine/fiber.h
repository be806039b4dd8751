/*
 * fiber.h
 *    Work that can pause in the middle: it runs on a stack of its own.
 *
 * SQLite can end a statement early, but it cannot interrupt one and go on
 * later.  So the SQL executor runs the statement in a fiber.  The work calls
 * fiber_rest() often.  When its time is over, fiber_rest() leaves the stack as
 * it is and returns to the caller of fiber_run(), which continues the work
 * later.
 *
 * A process has one fiber.  It is no thread: only one of the two stacks runs at
 * a time.
 */
#ifndef CONSOLE_ENGINE_FIBER_H
#define CONSOLE_ENGINE_FIBER_H

#include <stdbool.h>
#include <stdint.h>

/*
 * Allocate the stack, before the process restricts its system calls.  Harmless
 * if it exists.  Returns false with errno set.
 */
extern bool fiber_prepare(void);

/*
 * Run fn(arg), or continue it if it is paused.  Returns true if fn has
 * returned, false if it is paused after about slice_us.
 */
extern bool fiber_run(void (*fn)(void *arg), void *arg, int64_t slice_us);
extern bool fiber_is_paused(void);

/*
 * Let the paused work end: from now on, its fiber_rest() returns false. Returns
 * when it has ended.
 */
extern void fiber_cancel(void);

/*
 * In fn: pause if the time is over.  Returns false if the work shall end.
 * Anywhere else it does nothing and returns true.
 */
extern bool fiber_rest(void);
/* The same, but pause whatever the time is. */
extern bool fiber_pause(void);

#endif /* CONSOLE_ENGINE_FIBER_H */
