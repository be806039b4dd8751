/*
 * heaplimit.h
 *    Keeps the memory of a backend within its claim on the server's budget.
 */
#ifndef SESSION_HEAPLIMIT_H
#define SESSION_HEAPLIMIT_H

#include <stdbool.h>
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

/*
 * Claim memory outside the heap that the caller can do without.  Returns false
 * unless the client has authenticated and the server has plenty.  The caller
 * releases the memory if workmem_is_short().
 */
extern bool heaplimit_acquire_spare(size_t bytes);
extern void heaplimit_release_spare(size_t bytes);

/* The connection is being closed: do not wait for memory any more. */
extern void heaplimit_end(void);

/* The bytes that this process has allocated and not yet freed. */
extern size_t heaplimit_allocated_bytes(void);

#endif /* SESSION_HEAPLIMIT_H */
