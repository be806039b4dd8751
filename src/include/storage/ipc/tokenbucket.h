/*
 * tokenbucket.h
 *    Token buckets that all backends of a member share, for rate limits.
 */
#ifndef STORAGE_IPC_TOKENBUCKET_H
#define STORAGE_IPC_TOKENBUCKET_H

#include <stdint.h>

#include "storage/ipc/control.h"

#define TOKENBUCKET_COUNT 4096

/*
 * Names a bucket, which is full when it is first used.  It holds `rate` tokens,
 * and refills in one second.  An owner has a separate bucket for each rate.
 */
typedef struct TokenBucketKey
{
	uint64_t owner; /* a strong hash */
	uint64_t rate;	/* from 1 to 10^9 */
} TokenBucketKey;

/* subsystemlist.h */
extern size_t tokenbucket_shmem_size(const ControlSizes *sizes);
extern void tokenbucket_shmem_init(void *memory, const ControlSizes *sizes);
extern void tokenbucket_seal(int slot);

/*
 * Take n tokens, on credit if the bucket lacks them.  Returns the time at which
 * they will have been paid for.  Times are CLOCK_MONOTONIC.
 */
extern int64_t tokenbucket_take(TokenBucketKey key, uint64_t n, int64_t now_us);

/* Give back one token that was taken but not used. */
extern void tokenbucket_put_back(TokenBucketKey key, int64_t now_us);

#endif /* STORAGE_IPC_TOKENBUCKET_H */
