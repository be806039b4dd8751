/*
 * fiber.c
 *    Work that can pause in the middle: it runs on a stack of its own.
 *
 *  fiber_run() ----swapcontext()---> loop() --> fn() --> ... --> fiber_rest()
 *       ^                              |                              |
 *       '---- fn has returned ---------'                              |
 *       '---- the time is over ---------------------------------------'
 *
 * The stack is made once and stays until the process ends.  Below it is a page
 * that cannot be accessed, so that an overflow is a SIGSEGV and not a write
 * into other memory.
 *
 * Each side has a signal mask of its own, which swapcontext() sets with a
 * system call (rt_sigprocmask, which the sandbox permits).  The fiber copies
 * the mask of the process at the first fiber_run(), so the process must not
 * change it later.
 */
#include "server.h"

/* system */
#include <sys/mman.h>
#include <ucontext.h>
#include <unistd.h>
#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/common_interface_defs.h>
#endif

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "fiber.h"

/* as much as the main stack has; only pages that are used take memory */
#define STACK_BYTES ((size_t) 8 * 1024 * 1024)

typedef struct Side
{
	ucontext_t context;
	/* for AddressSanitizer, which has to know on which stack the program is */
	const void *stack;
	size_t stack_bytes;
} Side;

static Side outside;
static Side inside;
static bool is_started;
static bool is_inside;
static bool is_paused;
static bool is_cancelled;
static int64_t deadline_us;
static void (*work)(void *arg);
static void *work_arg;

static void make_context(void);
static void loop(void);
static void switch_sides(Side *from, Side *to);
static void finish_switch(void *fake_stack, Side *from);

/*
 * Map the fiber's stack with a guard page below it.  Further calls do nothing.
 */
bool
fiber_prepare(void)
{
	size_t guard = (size_t) sysconf(_SC_PAGESIZE);
	uint8_t *memory;

	if (inside.stack != NULL)
		return true;
	memory = mmap(NULL, guard + STACK_BYTES, PROT_READ | PROT_WRITE,
				  MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (memory == MAP_FAILED)
		return false;
	if (mprotect(memory, guard, PROT_NONE) != 0)
	{
		munmap(memory, guard + STACK_BYTES);
		return false;
	}
	inside.stack = memory + guard;
	inside.stack_bytes = STACK_BYTES;
	return true;
}

/*
 * Start or continue fn on the fiber.  Returns true if fn has returned, false if
 * it has paused.
 */
bool
fiber_run(void (*fn)(void *arg), void *arg, int64_t slice_us)
{
	Assert(fn != NULL);
	Assert(inside.stack != NULL && !is_inside);
	Assert(!is_paused || (work == fn && work_arg == arg));
	if (!is_started)
		make_context();
	work = fn;
	work_arg = arg;
	deadline_us = clock_monotonic_us() + slice_us;
	is_inside = true;
	switch_sides(&outside, &inside);
	is_inside = false;
	return !is_paused;
}

bool
fiber_is_paused(void)
{
	return is_paused;
}

void
fiber_cancel(void)
{
	Assert(is_paused);
	is_cancelled = true;
	(void) fiber_run(work, work_arg, 0);
	is_cancelled = false;
	Assert(!is_paused);
}

bool
fiber_rest(void)
{
	if (!is_inside || is_cancelled)
		return !is_cancelled;
	if (clock_monotonic_us() < deadline_us)
		return true;
	is_paused = true;
	switch_sides(&inside, &outside);
	is_paused = false;
	return !is_cancelled;
}

bool
fiber_pause(void)
{
	deadline_us = 0;
	return fiber_rest();
}

/* Not in fiber_prepare(), because a backend unblocks a signal after that. */
static void
make_context(void)
{
	if (getcontext(&inside.context) != 0)
		elog_fatal("could not start a fiber: %m");
	inside.context.uc_stack.ss_sp = (void *) inside.stack;
	inside.context.uc_stack.ss_size = inside.stack_bytes;
	makecontext(&inside.context, loop, 0);
	is_started = true;
}

/* The other stack begins here, and comes back here for each piece of work. */
static void
loop(void)
{
	finish_switch(NULL, &outside);
	for (;;)
	{
		work(work_arg);
		switch_sides(&inside, &outside);
	}
}

static void
switch_sides(Side *from, Side *to)
{
	void *fake_stack = NULL;

#ifdef __SANITIZE_ADDRESS__
	__sanitizer_start_switch_fiber(&fake_stack, to->stack, to->stack_bytes);
#endif
	(void) swapcontext(&from->context, &to->context);
	finish_switch(fake_stack, to);
}

/* fake_stack: of the stack that runs again; from: the one that was left */
static void
finish_switch(void *fake_stack, Side *from)
{
#ifdef __SANITIZE_ADDRESS__
	__sanitizer_finish_switch_fiber(fake_stack, &from->stack,
									&from->stack_bytes);
#endif
}
