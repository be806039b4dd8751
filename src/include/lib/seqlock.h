/*
 * seqlock.h
 *    Sequence locks: one writer changes shared data in place, and readers find
 *    out afterwards whether their copy is consistent.
 *
 *  writer                          reader
 *
 *  seqlock_write_begin(&lock);     sequence = seqlock_read_begin(&lock);
 *  shared = value;                 copy = shared;
 *  seqlock_write_end(&lock);       if (seqlock_read_end(&lock, sequence))
 *                                      ... use the copy ...
 *
 * Nobody waits, and readers write nothing, so a lock may lie in memory that is
 * read-only to them.  If the writer stops or dies during a write, all reads
 * fail until it or its successor has completed one.  A reader must therefore
 * not retry without a limit.  It must also bound any length that it uses
 * before seqlock_read_end(), because the length may be torn.
 *
 * Some data already has a version with a meaning of its own, such as the
 * generation of a slot or the number of a request.  The seqlock_version_*()
 * functions apply the same protocol to such a word.  They only detect a change
 * of the word: data that is rewritten under the same version needs a Seqlock,
 * with that version as one of the protected fields.
 *
 * Atomic accesses to the version are not enough, even sequentially consistent
 * ones.  They allow the writer's stores to become visible before the version
 * has changed, and the reader's loads to happen after its final check.  arm64
 * does reorder them, so each side has a fence.
 */
#ifndef LIB_SEQLOCK_H
#define LIB_SEQLOCK_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* Zeroed memory is a valid lock. */
typedef struct Seqlock
{
	_Atomic uint64_t sequence; /* odd during a write */
} Seqlock;

/* the result of seqlock_read_begin() before the first write has begun */
#define SEQLOCK_UNWRITTEN 0

/*
 * Change a version.  A reader that sees the new version sees all earlier stores
 * of this thread, and a reader that sees any later store no longer finds the
 * old version.  So this both invalidates data and publishes it.
 */
static inline void
seqlock_version_set(_Atomic uint64_t *version, uint64_t value)
{
	atomic_store(version, value);
	atomic_thread_fence(memory_order_release);
}

/*
 * Read a version again after copying its data.  The caller compares the result
 * with what atomic_load() returned before the copy.
 */
static inline uint64_t
seqlock_version_reread(const _Atomic uint64_t *version)
{
	atomic_thread_fence(memory_order_acquire);
	return atomic_load(version);
}

/* Is a write in progress, or was one left unfinished by a writer that died? */
static inline bool
seqlock_is_writing(const Seqlock *lock)
{
	return atomic_load(&lock->sequence) % 2 == 1;
}

/*
 * Begin a write.  There must be one writer at a time.  It may take over from a
 * writer that died, and must then rewrite all the data.
 */
static inline void
seqlock_write_begin(Seqlock *lock)
{
	seqlock_version_set(&lock->sequence, atomic_load(&lock->sequence) | 1);
}

/*
 * Publish the data.  There is no assertion that a write is in progress, because
 * some locks lie in memory that a compromised process can change.
 */
static inline void
seqlock_write_end(Seqlock *lock)
{
	atomic_store(&lock->sequence, (atomic_load(&lock->sequence) | 1) + 1);
}

/* Begin a read.  Pass the result to seqlock_read_end(). */
static inline uint64_t
seqlock_read_begin(const Seqlock *lock)
{
	return atomic_load(&lock->sequence);
}

/* Is everything that was read since seqlock_read_begin() consistent? */
static inline bool
seqlock_read_end(const Seqlock *lock, uint64_t sequence)
{
	return sequence % 2 == 0 &&
		   seqlock_version_reread(&lock->sequence) == sequence;
}

#endif /* LIB_SEQLOCK_H */
