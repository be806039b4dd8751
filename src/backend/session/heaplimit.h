/*
 * heaplimit.h
 *    Keeps the memory of a backend within its claim on the server's budget.
 */
#ifndef SESSION_HEAPLIMIT_H
#define SESSION_HEAPLIMIT_H

#include <stddef.h>
#include <stdint.h>

/*
 * From now on, allocations of this process wait while the server is out of
 * memory, and end the process if waiting does not help.  Needs a process slot.
 */
extern void heaplimit_begin(void);

/*
 * Call before the event loop sleeps: gives back memory that is no longer used.
 * Returns when to call again (clock_coarse_ms()), or -1.
 */
extern int64_t heaplimit_work(void);

/* The connection is being closed: do not wait for memory any more. */
extern void heaplimit_end(void);

/* The bytes that this process has allocated and not yet freed. */
extern size_t heaplimit_allocated_bytes(void);

#endif /* SESSION_HEAPLIMIT_H */
