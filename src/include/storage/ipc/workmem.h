/*
 * workmem.h
 *    Accounts for the memory of all backends together.
 *
 * Each backend costs BUDGET_CONNECTION_BYTES.  Anything more is its work
 * memory, which it claims in its process slot before it allocates.
 * session/heaplimit.c makes the claims, and postmaster/oom.c closes connections
 * when waiting does not help.
 */
#ifndef STORAGE_IPC_WORKMEM_H
#define STORAGE_IPC_WORKMEM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The following functions are for any process. */

/* The part of the pool that the store currently leaves to the backends. */
extern size_t workmem_limit_bytes(void);

/* max_connections, or as many as currently fit if that is fewer. */
extern uint32_t workmem_max_connections(void);

/*
 * The part of workmem_limit_bytes() that no backend has claimed.  Negative if
 * the store has grown into memory that is in use.  Reads all process slots.
 */
extern int64_t workmem_free_bytes(void);

/* Could a backend allocate this much if all other connections were idle? */
extern bool workmem_can_fit(size_t bytes);

/* The claim of a slot, and how much more its backend is waiting for. */
extern size_t workmem_claimed_bytes(int slot);
extern size_t workmem_wanted_bytes(int slot);

/* The following functions are for a backend. */

/*
 * Raise this backend's claim to `bytes`.  On failure the claim is unchanged,
 * and the backend is listed as waiting until a later claim succeeds or it calls
 * workmem_stop_waiting().
 */
extern bool workmem_claim(size_t bytes);
extern void workmem_stop_waiting(void);

/* Lower the claim to `bytes`; a claim that is lower already stays. */
extern void workmem_release(size_t bytes);

/* Was memory scarce at the latest claim or release? */
extern bool workmem_is_short(void);

#endif /* STORAGE_IPC_WORKMEM_H */
