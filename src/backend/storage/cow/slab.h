/*
 * slab.h
 *    Allocator for a range of shared memory, with its tables outside of it.
 *
 * Many processes read the range, but only one allocates in it.  So free lists,
 * bitmaps and page table are in the heap of that process, and an allocation
 * touches only the piece that it returns.
 *
 * Memory comes in extents of 2 MB (a huge page).  Before an extent is used,
 * SlabOps.commit() backs it with memory.  When an extent is free again, and
 * enough others are, SlabOps.release() gives its memory back to the system.
 * An extent is "whole" while all of its pages are backed.
 *
 * Not safe for more than one thread.
 */
#ifndef STORAGE_COW_SLAB_H
#define STORAGE_COW_SLAB_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define SLAB_EXTENT_BYTES ((size_t) 2 * 1024 * 1024)
#define SLAB_PAGE_BYTES ((size_t) 4096)

/* the greatest size of a small piece; a larger one has pages of its own */
#define SLAB_SMALL_MAX_BYTES ((size_t) 32 * 1024)

/*
 * free extents that stay backed, so that a busy writer need not wait for
 * memory
 */
#define SLAB_KEEP_EXTENTS 32

typedef struct SlabOps
{
	/*
	 * Back the extent at this offset with memory.  Returns false if there is
	 * none.  If is_fresh is false, the extent was used before and released.
	 */
	bool (*commit)(void *arg, size_t offset, bool is_fresh);

	/*
	 * Release the memory of the extent at this offset.  Returns false if that
	 * failed; the extent then stays backed.
	 */
	bool (*release)(void *arg, size_t offset);

	/*
	 * Release free pages within a backed extent, or back them again.  Returns
	 * false if that failed.  Needed only with slab_trim_gaps().
	 */
	bool (*back_pages)(void *arg, size_t offset, size_t bytes, bool is_backed);

	/*
	 * The extent at this offset has become whole.  It stays so until a release
	 * of the extent, or of pages in it, succeeds.
	 */
	void (*became_whole)(void *arg, size_t offset);
} SlabOps;

typedef struct Slab Slab;

typedef struct SlabStats
{
	size_t used_bytes;	 /* in pieces given out, rounded to their class */
	size_t run_bytes;	 /* in runs of pages that hold such pieces */
	size_t backed_bytes; /* in pages that are backed */
	size_t free_extents; /* backed and wholly free */
} SlabStats;

/*
 * base and bytes are multiples of SLAB_EXTENT_BYTES; base may be any page if
 * no huge pages are wanted.  With ops NULL, the whole range is backed already,
 * and stays so.
 */
extern Slab *slab_create(void *base, size_t bytes, const SlabOps *ops,
						 void *arg);
extern void slab_destroy(Slab *slab);

/*
 * Returns memory aligned to 16 bytes, or NULL if the range is used up or
 * commit() failed.
 */
extern void *slab_alloc(Slab *slab, size_t size);

/*
 * Free a piece; size is the one that was given to slab_alloc().  Returns NULL,
 * or what is wrong with the pointer (a literal): it is not from this
 * allocator, has another size, or is free already.  Then nothing has changed.
 */
extern const char *slab_free(Slab *slab, void *p, size_t size);

/* Release the memory of all free extents.  Returns the number of bytes. */
extern size_t slab_trim(Slab *slab);

/*
 * Release the free pages of extents that are in use.  One call does a bounded
 * amount of work, and the next one continues.
 */
extern void slab_trim_gaps(Slab *slab);

/*
 * Make extents that are in use whole again, those with the fewest released
 * pages first, as long as backed_bytes stays within max_backed_bytes.  One call
 * does a bounded amount of work.
 */
extern void slab_fill_gaps(Slab *slab, size_t max_backed_bytes);

/* the number of bytes that a piece of this size takes */
extern size_t slab_rounded_bytes(size_t size);

extern SlabStats slab_stats(const Slab *slab);
extern size_t slab_total_bytes(const Slab *slab);

/* tests: check all tables.  Returns NULL, or what is wrong. */
extern const char *slab_check(const Slab *slab);

#endif /* STORAGE_COW_SLAB_H */
