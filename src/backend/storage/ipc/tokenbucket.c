/*
 * tokenbucket.c
 *    Token buckets that all backends of a member share, for rate limits.
 *
 * A bucket is one number, the time at which it will be full again, as in the
 * generic cell rate algorithm (GCRA).  So a compare-and-swap takes tokens, and
 * nothing has to refill the bucket.
 *
 * The buckets form a hash table with linear probing.  A full bucket equals an
 * unused one, so any other key may take it over, and none is ever removed.  If
 * that happens just as its owner takes tokens, those tokens are charged to the
 * new key, which is harmless.
 *
 * Every backend can write the table, so any number may be found in it.  The
 * arithmetic is unsigned for that reason.  Only the requests of users with a
 * rate limit depend on the table.
 */
#include "server.h"

/* this layer and below */
#include "storage/ipc/tokenbucket.h"

#define SECOND_NS UINT64_C(1000000000)
#define MAX_PROBES 16

/* atomic: written by all backends */
typedef struct TokenBucket
{
	_Atomic uint64_t tag;
	_Atomic uint64_t full_ns; /* CLOCK_MONOTONIC */
} TokenBucket;

/* set before the first fork, the same in all processes */
static TokenBucket *buckets;

static uint64_t advance(TokenBucketKey key, uint64_t by_ns, uint64_t now_ns);
static TokenBucket *find_bucket(uint64_t tag, uint64_t now_ns);

/* Subsystem.size */
size_t
tokenbucket_shmem_size(const ControlSizes *sizes)
{
	return TOKENBUCKET_COUNT * sizeof(TokenBucket);
}

/* Subsystem.init */
void
tokenbucket_shmem_init(void *memory, const ControlSizes *sizes)
{
	buckets = memory;
}

/* Subsystem.seal */
void
tokenbucket_seal(int slot)
{
	control_allow_write(buckets, TOKENBUCKET_COUNT * sizeof(TokenBucket));
}

/* A bucket is out of debt one second before it is full. */
int64_t
tokenbucket_take(TokenBucketKey key, uint64_t n, int64_t now_us)
{
	const uint64_t full_ns =
		advance(key, n * (SECOND_NS / key.rate), (uint64_t) now_us * 1000);

	return (int64_t) (full_ns / 1000) - (int64_t) (SECOND_NS / 1000);
}

/* This shortens later waits, but not those that have begun. */
void
tokenbucket_put_back(TokenBucketKey key, int64_t now_us)
{
	(void) advance(key, -(SECOND_NS / key.rate), (uint64_t) now_us * 1000);
}

/* Move the time at which a bucket is full, and return the new time. */
static uint64_t
advance(TokenBucketKey key, uint64_t by_ns, uint64_t now_ns)
{
	TokenBucket *bucket = find_bucket(key.owner + key.rate, now_ns);
	uint64_t old_ns = atomic_load(&bucket->full_ns);
	uint64_t new_ns;

	Assert(key.rate > 0 && key.rate <= SECOND_NS);
	do
		new_ns = (old_ns > now_ns ? old_ns : now_ns) + by_ns;
	while (!atomic_compare_exchange_weak(&bucket->full_ns, &old_ns, new_ns));
	return new_ns;
}

/*
 * The bucket with this tag, or else a full one that gets the tag.  If there is
 * neither, this process uses a private bucket, so that the limit still holds
 * for each connection, and the clients of other connections do not pay.
 */
static TokenBucket *
find_bucket(uint64_t tag, uint64_t now_ns)
{
	static TokenBucket overflow;

	for (uint64_t i = 0; i < MAX_PROBES; i++)
	{
		TokenBucket *bucket = &buckets[(tag + i) % TOKENBUCKET_COUNT];

		if (atomic_load(&bucket->tag) == tag)
			return bucket;
	}
	for (uint64_t i = 0; i < MAX_PROBES; i++)
	{
		TokenBucket *bucket = &buckets[(tag + i) % TOKENBUCKET_COUNT];
		uint64_t old_tag = atomic_load(&bucket->tag);

		if (atomic_load(&bucket->full_ns) <= now_ns &&
			(atomic_compare_exchange_strong(&bucket->tag, &old_tag, tag) ||
			 old_tag == tag))
			return bucket;
	}
	return &overflow;
}
