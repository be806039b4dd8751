/*
 * capacity.h
 *    How large the store may become, and how much of that is used.
 *
 * Admission, Status, the metrics and the console all take their figures from
 * these functions.  They only compute, so any process and thread may call them.
 * Members can get different results, so apply must not decide by them.
 */
#ifndef STORAGE_IPC_CAPACITY_H
#define STORAGE_IPC_CAPACITY_H

#include <stdbool.h>
#include <stdint.h>

#include "utils/errcodes.h"

/*
 * The shares, as divisors of the capacity.  A user needs no permission to add
 * to these four, which together take half of the capacity at most.
 */
#define CAPACITY_LOGOUTS_PART 4
#define CAPACITY_LEASES_PART 8
#define CAPACITY_TOKENS_PART 16
#define CAPACITY_USAGE_PART 16
/* the reserve for the role root: above the quota, and within the memory */
#define CAPACITY_ROOT_PART 20
/* by default, one user may take this part of the leases and of the tokens */
#define CAPACITY_USER_PART 4
/* for the tokens, and for the usage record, however small the capacity is */
#define CAPACITY_LEAST_SHARE_BYTES (256 * 1024)
/* a put takes up to about this many times its claim in memory */
#define CAPACITY_MEMORY_PER_CLAIM 2

/* The two limits of the store, and what counts toward each. */
typedef struct StoreSize
{
	uint64_t quota_bytes; /* 1 to INT64_MAX */
	uint64_t stored_bytes;
	uint64_t memory_limit_bytes; /* for data, including root's reserve */
	uint64_t memory_bytes;		 /* with what deleting all keys would keep */
} StoreSize;

/* The quota or the memory without root's reserve, whichever is smaller. */
extern uint64_t capacity_bytes(const StoreSize *size);

/* How much of the capacity is used.  Root can take this above the capacity. */
extern uint64_t capacity_used_bytes(const StoreSize *size);

/* Are all puts and lease grants of users without the role root refused? */
extern bool capacity_is_reached(const StoreSize *size);

/*
 * May a user without the role root add `claim` bytes (prefixsize_claim())?
 * Returns ERR_NONE, or names the limit with ERR_USER_QUOTA_EXCEEDED or
 * ERR_USER_STORE_FULL.
 */
extern ErrCode capacity_admit(const StoreSize *size, uint64_t claim);

/*
 * A member must delay further claims while those that it has admitted, and that
 * are not yet in *size, add up to this many bytes.  The result is at least 1.
 */
extern uint64_t capacity_unapplied_limit(const StoreSize *size,
										 uint64_t nmembers);

#endif /* STORAGE_IPC_CAPACITY_H */
