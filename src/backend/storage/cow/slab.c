/*
 * slab.c
 *    Allocator for store memory: extents, runs of pages, pieces of one size.
 *
 *  range   |ext 0   |ext 1   |ext 2   | ... |high          total|
 *  pages   |rrrrrrrr|rr..LLLL|LL......|     | never used so far |
 *                r: chunk of one size class     L: large piece   .: free run
 *
 * A small piece (up to 32 KB) comes from a chunk, which is a run of pages cut
 * into pieces of one size class.  A bitmap of at most 64 words marks the free
 * pieces, and a summary word marks the words that are not 0, so two bit scans
 * find a free piece.  The classes grow in steps of 16 bytes up to 128 bytes,
 * and in eighths of a power of two above that.  So a piece above 128 bytes
 * wastes at most 12.5 %.
 *
 * A large piece is a run of its own.  Free runs are kept in lists by length.  A
 * run that becomes free is joined with its free neighbours.
 *
 * A table has a PageEntry for each page of 4 KB.  It leads from a pointer to
 * its chunk and from a run to its neighbours.  It also detects a pointer that
 * did not come from this allocator, or that is free already.
 *
 * Memory above `high` has never been used.  The allocator begins to use it one
 * extent after the other, and only when no free run is long enough.
 *
 * With AddressSanitizer, freed pieces are poisoned.  This detects only
 * accesses by the process that allocates, because each process has its own
 * shadow memory.  So every build with assertions also overwrites freed pieces,
 * which the other processes do notice.
 */
#include "server.h"

/* system */
#include <sys/mman.h>
#include <sys/queue.h>

/* lib and utils */
#include "lib/poison.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "slab.h"

#define PAGES_PER_EXTENT ((uint32_t) (SLAB_EXTENT_BYTES / SLAB_PAGE_BYTES))

#define STEP_BYTES 16 /* of the small classes, and the alignment */
#define STEP_MAX_BYTES 128
#define NSTEPS (STEP_MAX_BYTES / STEP_BYTES)
#define EIGHTHS 8 /* classes per power of two above that */
#define NCLASSES (NSTEPS + EIGHTHS * 8) /* 128 bytes to 32 KB: 8 doublings */

#define CHUNK_MIN_PAGES 16
#define CHUNK_MIN_PIECES 16

/* free runs: one list per length up to 64 pages, then four per doubling */
#define EXACT_BUCKETS 64
#define BUCKETS_PER_DOUBLING 4
#define NBUCKETS (EXACT_BUCKETS + BUCKETS_PER_DOUBLING * 26)
#define BUCKET_WORDS ((NBUCKETS + 63) / 64)

/*
 * a search examines at most this many runs of a list in which some are too
 * short
 */
#define BUCKET_SCAN 32

/* slab_trim_gaps() returns after about this many system calls */
#define TRIM_GAPS 256
/* slab_fill_gaps() returns after this many extents */
#define FILL_EXTENTS 2

#define WIPE_BYTE 0xdd

typedef enum PageKind
{
	PAGE_UNUSED, /* above high */
	PAGE_FREE,	 /* in a free run */
	PAGE_LARGE,	 /* first page of a large piece */
	PAGE_LARGE_REST,
	PAGE_CHUNK
} PageKind;

/* a run of pages cut into pieces of one class */
typedef struct Chunk
{
	LIST_ENTRY(Chunk) link; /* Slab.partial, while a piece is free */
	uint32_t first_page;
	uint32_t class;
	uint32_t npieces;
	uint32_t nfree;
	uint64_t summary; /* bit i: free_bits[i] is not 0 */
	uint64_t free_bits[];
} Chunk;

typedef struct PageEntry
{
	union
	{
		Chunk *chunk; /* PAGE_CHUNK */
		struct
		{
			/* first page of a free run: its neighbours in the list */
			uint32_t next; /* page number + 1; 0: none */
			uint32_t prev;
		} link;
	};
	uint32_t npages;  /* length of a free run (in its first and last page) or of
						 a large piece (in its first) */
	uint16_t kind;	  /* PageKind */
	bool is_released; /* a free page without memory, in a backed extent */
} PageEntry;

typedef struct ExtentEntry
{
	uint16_t used_pages;
	uint16_t released_pages;
	bool is_backed;
	bool was_used;
} ExtentEntry;

struct Slab
{
	uint8_t *base;
	uint32_t total_pages;
	uint32_t high; /* pages from here on were never used */
	const SlabOps *ops;
	void *ops_arg;

	PageEntry *pages; /* total_pages entries; those above high take no memory */
	ExtentEntry *extents;
	LIST_HEAD(, Chunk) partial[NCLASSES]; /* chunks with a free piece */
	uint32_t bucket[NBUCKETS]; /* first page + 1 of the first run, 0 = none */
	uint64_t bucket_bits[BUCKET_WORDS];

	size_t used_bytes;
	size_t run_pages;
	size_t backed_extents;
	size_t free_extents; /* backed and wholly free */
	size_t released_pages;
	uint32_t trim_extent; /* where slab_trim_gaps() continues */
};

static uint32_t class_of(size_t size);
static size_t class_bytes(uint32_t class);
static uint32_t class_pages(uint32_t class);
static void *small_alloc(Slab *slab, uint32_t class);
static const char *small_free(Slab *slab, uint8_t *p, size_t size);
static void *large_alloc(Slab *slab, size_t size);
static const char *large_free(Slab *slab, uint8_t *p, size_t size);
static void clobber_piece(uint8_t *p, size_t bytes);
static Chunk *chunk_create(Slab *slab, uint32_t class);
static void chunk_destroy(Slab *slab, Chunk *chunk);
static bool run_alloc(Slab *slab, uint32_t npages, uint32_t *first);
static void run_free(Slab *slab, uint32_t first, uint32_t npages);
static bool run_find(Slab *slab, uint32_t npages, uint32_t *first);
static bool run_find_in_bucket(Slab *slab, uint32_t bucket, uint32_t npages,
							   uint32_t nlook, uint32_t *first);
static uint32_t extent_release_gaps(Slab *slab, uint32_t ext);
static bool extent_find_fewest_released(const Slab *slab, uint32_t *found);
static bool extent_back_pages(Slab *slab, uint32_t ext, uint32_t first,
							  uint32_t npages);
static void mark_released(Slab *slab, uint32_t first, uint32_t npages,
						  bool is_released);
static bool grow(Slab *slab, uint32_t npages);
static void free_run_add(Slab *slab, uint32_t first, uint32_t npages);
static void free_run_remove(Slab *slab, uint32_t first);
static bool extents_take(Slab *slab, uint32_t first, uint32_t npages);
static void extents_give(Slab *slab, uint32_t first, uint32_t npages);
static bool extent_release(Slab *slab, uint32_t ext);
static bool extent_commit(Slab *slab, uint32_t ext);
static void *table_map(size_t bytes);

/*
 * Both tables are made for the whole range at once.  They take memory only as
 * far as they are used.
 */
Slab *
slab_create(void *base, size_t bytes, const SlabOps *ops, void *arg)
{
	Slab *slab = xcalloc(1, sizeof(*slab));

	Assert(bytes % SLAB_EXTENT_BYTES == 0);
	/* page numbers plus one must fit 32 bits: 16 TB */
	if (bytes / SLAB_PAGE_BYTES >= UINT32_MAX - PAGES_PER_EXTENT)
		elog_fatal("a store of %zu bytes is too large", bytes);
	slab->base = base;
	slab->total_pages = (uint32_t) (bytes / SLAB_PAGE_BYTES);
	slab->ops = ops;
	slab->ops_arg = arg;
	slab->pages = table_map((size_t) slab->total_pages * sizeof(PageEntry));
	slab->extents = table_map(bytes / SLAB_EXTENT_BYTES * sizeof(ExtentEntry));
	return slab;
}

/* Free the tables and chunks.  The range itself belongs to the caller. */
void
slab_destroy(Slab *slab)
{
	if (slab == NULL)
		return;
	for (uint32_t page = 0; page < slab->high; page++)
	{
		PageEntry *entry = &slab->pages[page];

		if (entry->kind == PAGE_CHUNK && entry->chunk->first_page == page)
		{
			uint32_t npages = class_pages(entry->chunk->class);

			free(entry->chunk);
			page += npages - 1;
		}
	}
	unpoison_piece(slab->base, (size_t) slab->high * SLAB_PAGE_BYTES);
	munmap(slab->pages, (size_t) slab->total_pages * sizeof(PageEntry));
	munmap(slab->extents,
		   slab->total_pages / PAGES_PER_EXTENT * sizeof(ExtentEntry));
	free(slab);
}

void *
slab_alloc(Slab *slab, size_t size)
{
	void *p;

	if (likely(size <= SLAB_SMALL_MAX_BYTES))
		p = small_alloc(slab, class_of(size));
	else
		p = large_alloc(slab, size);
	if (p != NULL)
		unpoison_piece(p, size);
	return p;
}

/*
 * All checks come before the first change, so a wrong pointer changes nothing.
 */
const char *
slab_free(Slab *slab, void *p, size_t size)
{
	uint8_t *piece = p;

	if (unlikely(piece < slab->base ||
				 piece >= slab->base + (size_t) slab->high * SLAB_PAGE_BYTES))
		return "pointer is outside the store";
	if (likely(size <= SLAB_SMALL_MAX_BYTES))
		return small_free(slab, piece, size);
	return large_free(slab, piece, size);
}

size_t
slab_rounded_bytes(size_t size)
{
	if (size <= SLAB_SMALL_MAX_BYTES)
		return class_bytes(class_of(size));
	return align_up(size, SLAB_PAGE_BYTES);
}

SlabStats
slab_stats(const Slab *slab)
{
	return (SlabStats) {
		.used_bytes = slab->used_bytes,
		.run_bytes = slab->run_pages * SLAB_PAGE_BYTES,
		.backed_bytes = slab->backed_extents * SLAB_EXTENT_BYTES -
						slab->released_pages * SLAB_PAGE_BYTES,
		.free_extents = slab->free_extents,
	};
}

/* An extent that the owner cannot release now stays backed. */
size_t
slab_trim(Slab *slab)
{
	size_t before = slab->backed_extents;

	for (uint32_t ext = 0; ext < slab->high / PAGES_PER_EXTENT; ext++)
	{
		if (slab->extents[ext].is_backed && slab->extents[ext].used_pages == 0)
			(void) extent_release(slab, ext);
	}
	return (before - slab->backed_extents) * SLAB_EXTENT_BYTES;
}

void
slab_trim_gaps(Slab *slab)
{
	const uint32_t nextents = slab->high / PAGES_PER_EXTENT;
	uint32_t ngaps = 0;

	for (uint32_t i = 0; i < nextents && ngaps < TRIM_GAPS; i++)
	{
		const uint32_t ext = slab->trim_extent++ % nextents;
		const ExtentEntry *entry = &slab->extents[ext];

		if (entry->used_pages > 0 &&
			entry->used_pages + entry->released_pages < (int) PAGES_PER_EXTENT)
			ngaps += extent_release_gaps(slab, ext);
	}
}

/*
 * Allocations alone seldom make an extent whole, because they leave the end of
 * a gap that is too short for any run.
 */
void
slab_fill_gaps(Slab *slab, size_t max_backed_bytes)
{
	uint32_t ext;

	for (int i = 0; i < FILL_EXTENTS; i++)
	{
		const size_t room =
			size_less(max_backed_bytes, slab_stats(slab).backed_bytes);

		if (room == 0 || !extent_find_fewest_released(slab, &ext) ||
			slab->extents[ext].released_pages * SLAB_PAGE_BYTES > room ||
			!extent_back_pages(slab, ext, ext * PAGES_PER_EXTENT,
							   PAGES_PER_EXTENT))
			return;
	}
}

size_t
slab_total_bytes(const Slab *slab)
{
	return (size_t) slab->total_pages * SLAB_PAGE_BYTES;
}

/* ---- size classes ---- */

static uint32_t
floor_log2(uint32_t n)
{
	return 31 - (uint32_t) __builtin_clz(n);
}

/*
 * The size class of a small piece.  Above STEP_MAX_BYTES, the highest bit
 * selects a power of two, and the three bits behind it one of its eighths.
 */
static uint32_t
class_of(size_t size)
{
	uint32_t n;
	uint32_t log2;

	Assert(size <= SLAB_SMALL_MAX_BYTES);
	if (size <= STEP_MAX_BYTES)
		return size == 0 ? 0 : (uint32_t) (size - 1) / STEP_BYTES;
	n = (uint32_t) size - 1;
	log2 = floor_log2(n);
	return NSTEPS + (log2 - 7) * EIGHTHS + ((n >> (log2 - 3)) & (EIGHTHS - 1));
}

/* The size of the pieces of a class. */
static size_t
class_bytes(uint32_t class)
{
	uint32_t log2;

	Assert(class < NCLASSES);
	if (class < NSTEPS)
		return (size_t) (class + 1) * STEP_BYTES;
	class -= NSTEPS;
	log2 = 7 + class / EIGHTHS;
	return ((size_t) 1 << log2) +
		   ((size_t) (class % EIGHTHS + 1) << (log2 - 3));
}

/* The length of a chunk: at least 16 pages, and at least 16 pieces. */
static uint32_t
class_pages(uint32_t class)
{
	size_t bytes = class_bytes(class) * CHUNK_MIN_PIECES;
	uint32_t npages =
		(uint32_t) ((bytes + SLAB_PAGE_BYTES - 1) / SLAB_PAGE_BYTES);

	return npages < CHUNK_MIN_PAGES ? CHUNK_MIN_PAGES : npages;
}

/* ---- small pieces ---- */

/*
 * Take a piece from the first chunk with a free one.  Returns NULL if there is
 * no memory.
 */
static void *
small_alloc(Slab *slab, uint32_t class)
{
	Chunk *chunk = LIST_FIRST(&slab->partial[class]);
	uint32_t word;
	uint32_t bit;
	size_t bytes = class_bytes(class);

	if (unlikely(chunk == NULL))
	{
		chunk = chunk_create(slab, class);
		if (chunk == NULL)
			return NULL;
	}
	Assert(chunk->nfree > 0 && chunk->summary != 0);
	word = (uint32_t) __builtin_ctzll(chunk->summary);
	bit = (uint32_t) __builtin_ctzll(chunk->free_bits[word]);
	chunk->free_bits[word] &= chunk->free_bits[word] - 1;
	if (chunk->free_bits[word] == 0)
		chunk->summary &= ~((uint64_t) 1 << word);
	if (--chunk->nfree == 0)
		LIST_REMOVE(chunk, link);
	slab->used_bytes += bytes;
	return slab->base + (size_t) chunk->first_page * SLAB_PAGE_BYTES +
		   (word * 64 + bit) * bytes;
}

/* Returns NULL, or what is wrong with the pointer. */
static const char *
small_free(Slab *slab, uint8_t *p, size_t size)
{
	size_t offset = (size_t) (p - slab->base);
	PageEntry *entry = &slab->pages[offset / SLAB_PAGE_BYTES];
	uint32_t class = class_of(size);
	uint32_t bytes = (uint32_t) class_bytes(class);
	Chunk *chunk;
	uint32_t within;
	uint32_t index;
	uint64_t mask;

	if (unlikely(entry->kind != PAGE_CHUNK))
		return "no small piece is there";
	chunk = entry->chunk;
	if (unlikely(chunk->class != class))
		return "piece has another size";
	within = (uint32_t) (offset - (size_t) chunk->first_page * SLAB_PAGE_BYTES);
	index = within / bytes;
	if (unlikely(index * bytes != within || index >= chunk->npieces))
		return "pointer is not the start of a piece";
	mask = (uint64_t) 1 << (index % 64);
	if (unlikely((chunk->free_bits[index / 64] & mask) != 0))
		return "piece is free already";

	clobber_piece(p, bytes);
	chunk->free_bits[index / 64] |= mask;
	chunk->summary |= (uint64_t) 1 << (index / 64);
	slab->used_bytes -= bytes;
	if (chunk->nfree++ == 0)
		LIST_INSERT_HEAD(&slab->partial[class], chunk, link);
	/* keep one empty chunk, so that the next allocation need not create one */
	if (chunk->nfree == chunk->npieces &&
		(LIST_FIRST(&slab->partial[class]) != chunk ||
		 LIST_NEXT(chunk, link) != NULL))
	{
		LIST_REMOVE(chunk, link);
		chunk_destroy(slab, chunk);
	}
	return NULL;
}

/*
 * Create a chunk, and put it into the list of its class.  Returns NULL if
 * there is no memory.
 */
static Chunk *
chunk_create(Slab *slab, uint32_t class)
{
	uint32_t npages = class_pages(class);
	uint32_t npieces =
		(uint32_t) (npages * SLAB_PAGE_BYTES / class_bytes(class));
	uint32_t nwords = (npieces + 63) / 64;
	uint32_t first;
	Chunk *chunk;

	Assert(nwords <= 64);
	if (!run_alloc(slab, npages, &first))
		return NULL;
	chunk = xcalloc(1, sizeof(*chunk) + nwords * sizeof(uint64_t));
	chunk->first_page = first;
	chunk->class = class;
	chunk->npieces = npieces;
	chunk->nfree = npieces;
	for (uint32_t i = 0; i < nwords; i++)
	{
		uint32_t left = npieces - i * 64;

		chunk->free_bits[i] =
			left >= 64 ? UINT64_MAX : ((uint64_t) 1 << left) - 1;
		chunk->summary |= (uint64_t) 1 << i;
	}
	for (uint32_t i = 0; i < npages; i++)
		slab->pages[first + i] =
			(PageEntry) {.chunk = chunk, .kind = PAGE_CHUNK};
	poison_piece(slab->base + (size_t) first * SLAB_PAGE_BYTES,
				 npages * SLAB_PAGE_BYTES);
	LIST_INSERT_HEAD(&slab->partial[class], chunk, link);
	return chunk;
}

static void
chunk_destroy(Slab *slab, Chunk *chunk)
{
	Assert(chunk->nfree == chunk->npieces);
	run_free(slab, chunk->first_page, class_pages(chunk->class));
	free(chunk);
}

/* ---- large pieces ---- */

/* Returns NULL if there is no memory. */
static void *
large_alloc(Slab *slab, size_t size)
{
	size_t npages = align_up(size, SLAB_PAGE_BYTES) / SLAB_PAGE_BYTES;
	uint32_t first;

	/* align_up() of a size near SIZE_MAX is 0 */
	if (size > slab_total_bytes(slab) || npages > slab->total_pages)
		return NULL;
	if (!run_alloc(slab, (uint32_t) npages, &first))
		return NULL;
	for (uint32_t i = 0; i < npages; i++)
		slab->pages[first + i] = (PageEntry) {.kind = PAGE_LARGE_REST};
	slab->pages[first].kind = PAGE_LARGE;
	slab->pages[first].npages = (uint32_t) npages;
	slab->used_bytes += npages * SLAB_PAGE_BYTES;
	return slab->base + (size_t) first * SLAB_PAGE_BYTES;
}

/* Returns NULL, or what is wrong with the pointer. */
static const char *
large_free(Slab *slab, uint8_t *p, size_t size)
{
	size_t offset = (size_t) (p - slab->base);
	uint32_t first = (uint32_t) (offset / SLAB_PAGE_BYTES);
	size_t bytes = align_up(size, SLAB_PAGE_BYTES);

	if (offset % SLAB_PAGE_BYTES != 0 || slab->pages[first].kind != PAGE_LARGE)
		return "no large piece starts there";
	if (bytes / SLAB_PAGE_BYTES != slab->pages[first].npages)
		return "piece has another size";
	clobber_piece(p, bytes);
	slab->used_bytes -= bytes;
	run_free(slab, first, (uint32_t) (bytes / SLAB_PAGE_BYTES));
	return NULL;
}

/* Make a later use of a freed piece noticeable, in builds that check. */
static void
clobber_piece(uint8_t *p, size_t bytes)
{
#ifdef USE_ASSERT_CHECKING
	unpoison_piece(p, bytes);
	memset(p, WIPE_BYTE, bytes);
#endif
	poison_piece(p, bytes);
}

/* ---- runs of pages ---- */

/*
 * Take npages from a free run.  The caller sets the page entries.  Returns
 * false if there is no memory.
 */
static bool
run_alloc(Slab *slab, uint32_t npages, uint32_t *first)
{
	uint32_t found;
	uint32_t length;

	Assert(npages > 0);
	if (!run_find(slab, npages, &found))
		return false;
	if (!extents_take(slab, found, npages))
		return false;
	length = slab->pages[found].npages;
	free_run_remove(slab, found);
	if (length > npages)
		free_run_add(slab, found + npages, length - npages);
	slab->run_pages += npages;
	*first = found;
	return true;
}

/* Join a run with its free neighbours, and put the result into its list. */
static void
run_free(Slab *slab, uint32_t first, uint32_t npages)
{
	uint32_t freed_first = first;
	uint32_t freed_pages = npages;

	Assert(npages > 0 && first + npages <= slab->high);
	slab->run_pages -= npages;
	/*
	 * mark every page, so that slab_free() detects a pointer into a free run
	 */
	for (uint32_t i = 0; i < npages; i++)
		slab->pages[first + i] = (PageEntry) {.kind = PAGE_FREE};
	if (first > 0 && slab->pages[first - 1].kind == PAGE_FREE)
	{
		uint32_t before = slab->pages[first - 1].npages;

		free_run_remove(slab, first - before);
		first -= before;
		npages += before;
	}
	if (first + npages < slab->high &&
		slab->pages[first + npages].kind == PAGE_FREE)
	{
		uint32_t after = slab->pages[first + npages].npages;

		free_run_remove(slab, first + npages);
		npages += after;
	}
	free_run_add(slab, first, npages);
	extents_give(slab, freed_first, freed_pages);
}

/* The list for free runs of this length. */
static uint32_t
bucket_of(uint32_t npages)
{
	uint32_t log2;

	Assert(npages > 0);
	if (npages <= EXACT_BUCKETS)
		return npages - 1;
	log2 = floor_log2(npages);
	return EXACT_BUCKETS + (log2 - 6) * BUCKETS_PER_DOUBLING +
		   ((npages >> (log2 - 2)) & (BUCKETS_PER_DOUBLING - 1));
}

/* The first list from this one on that has a run, or NBUCKETS. */
static uint32_t
bucket_next(const Slab *slab, uint32_t bucket)
{
	uint32_t word = bucket / 64;
	uint64_t bits;

	if (bucket >= NBUCKETS)
		return NBUCKETS;
	bits = slab->bucket_bits[word] & (UINT64_MAX << (bucket % 64));
	while (bits == 0)
	{
		if (++word == BUCKET_WORDS)
			return NBUCKETS;
		bits = slab->bucket_bits[word];
	}
	return word * 64 + (uint32_t) __builtin_ctzll(bits);
}

/*
 * Find a free run of at least npages.  If there is none, begin to use further
 * extents.  The run stays in its list.
 */
static bool
run_find(Slab *slab, uint32_t npages, uint32_t *first)
{
	uint32_t own = bucket_of(npages);
	uint32_t bucket;
	bool grown;

	if (run_find_in_bucket(slab, own, npages, BUCKET_SCAN, first))
		return true;
	/* all runs in the higher lists are long enough */
	bucket = bucket_next(slab, own + 1);
	if (bucket < NBUCKETS)
		return run_find_in_bucket(slab, bucket, npages, 1, first);
	/*
	 * Search the whole list now: a run behind the first BUCKET_SCAN may be
	 * long enough, even if grow() failed.  The new run may also be in a higher
	 * list.
	 */
	grown = grow(slab, npages);
	if (run_find_in_bucket(slab, own, npages, UINT32_MAX, first))
		return true;
	bucket = bucket_next(slab, own + 1);
	return grown && bucket < NBUCKETS &&
		   run_find_in_bucket(slab, bucket, npages, 1, first);
}

/* Find a run of at least npages among the first nlook runs of a list. */
static bool
run_find_in_bucket(Slab *slab, uint32_t bucket, uint32_t npages, uint32_t nlook,
				   uint32_t *first)
{
	for (uint32_t at = slab->bucket[bucket]; at != 0 && nlook > 0; nlook--)
	{
		PageEntry *entry = &slab->pages[at - 1];

		if (entry->npages >= npages)
		{
			*first = at - 1;
			return true;
		}
		at = entry->link.next;
	}
	return false;
}

/*
 * Begin to use further extents, until the free run that ends at `high` has
 * npages.  Returns false if the range is too small.
 */
static bool
grow(Slab *slab, uint32_t npages)
{
	uint32_t start = slab->high;
	uint32_t before = 0;
	uint64_t new_high;

	if (start > 0 && slab->pages[start - 1].kind == PAGE_FREE)
		before = slab->pages[start - 1].npages;
	new_high = align_up((uint64_t) start - before + npages, PAGES_PER_EXTENT);
	if (new_high > slab->total_pages)
		return false;
	for (uint32_t page = start; page < new_high; page++)
		slab->pages[page].kind = PAGE_FREE;
	slab->high = (uint32_t) new_high;
	if (before > 0)
		free_run_remove(slab, start - before);
	free_run_add(slab, start - before, (uint32_t) new_high - start + before);
	return true;
}

/* Put a free run into its list.  All its pages are marked PAGE_FREE. */
static void
free_run_add(Slab *slab, uint32_t first, uint32_t npages)
{
	uint32_t bucket = bucket_of(npages);
	uint32_t head = slab->bucket[bucket];

	Assert(npages > 0 && slab->pages[first].kind == PAGE_FREE);
	slab->pages[first + npages - 1].npages = npages;
	slab->pages[first].npages = npages;
	slab->pages[first].link.next = head;
	slab->pages[first].link.prev = 0;
	if (head != 0)
		slab->pages[head - 1].link.prev = first + 1;
	slab->bucket[bucket] = first + 1;
	slab->bucket_bits[bucket / 64] |= (uint64_t) 1 << (bucket % 64);
}

/* Remove a free run from its list. */
static void
free_run_remove(Slab *slab, uint32_t first)
{
	PageEntry *entry = &slab->pages[first];
	uint32_t bucket = bucket_of(entry->npages);

	Assert(entry->kind == PAGE_FREE);
	if (entry->link.next != 0)
		slab->pages[entry->link.next - 1].link.prev = entry->link.prev;
	if (entry->link.prev != 0)
		slab->pages[entry->link.prev - 1].link.next = entry->link.next;
	else
		slab->bucket[bucket] = entry->link.next;
	if (slab->bucket[bucket] == 0)
		slab->bucket_bits[bucket / 64] &= ~((uint64_t) 1 << (bucket % 64));
}

/* ---- extents ---- */

/* The number of pages that a run has in this extent. */
static uint32_t
pages_in_extent(uint32_t ext, uint32_t first, uint32_t npages)
{
	uint32_t ext_first = ext * PAGES_PER_EXTENT;
	uint32_t from = first > ext_first ? first : ext_first;
	uint32_t to = (uint32_t) size_min((size_t) first + npages,
									  (size_t) ext_first + PAGES_PER_EXTENT);

	return to - from;
}

/*
 * Back all extents of a run with memory, then count its pages as
 * used.  Returns false, and counts nothing, if there is not enough memory.
 */
static bool
extents_take(Slab *slab, uint32_t first, uint32_t npages)
{
	uint32_t first_ext = first / PAGES_PER_EXTENT;
	uint32_t last_ext = (first + npages - 1) / PAGES_PER_EXTENT;

	for (uint32_t ext = first_ext; ext <= last_ext; ext++)
	{
		if (!slab->extents[ext].is_backed && !extent_commit(slab, ext))
			return false;
		if (unlikely(slab->extents[ext].released_pages > 0) &&
			!extent_back_pages(slab, ext, first, npages))
			return false;
	}
	for (uint32_t ext = first_ext; ext <= last_ext; ext++)
	{
		ExtentEntry *entry = &slab->extents[ext];

		if (entry->used_pages == 0)
			slab->free_extents--;
		entry->used_pages += (uint16_t) pages_in_extent(ext, first, npages);
		Assert(entry->used_pages <= PAGES_PER_EXTENT);
	}
	return true;
}

/*
 * Count the pages of a run as free.  At most SLAB_KEEP_EXTENTS free extents
 * stay backed; the memory of further ones is released.
 */
static void
extents_give(Slab *slab, uint32_t first, uint32_t npages)
{
	uint32_t last_ext = (first + npages - 1) / PAGES_PER_EXTENT;

	for (uint32_t ext = first / PAGES_PER_EXTENT; ext <= last_ext; ext++)
	{
		ExtentEntry *entry = &slab->extents[ext];

		Assert(entry->used_pages >= pages_in_extent(ext, first, npages));
		entry->used_pages -= (uint16_t) pages_in_extent(ext, first, npages);
		if (entry->used_pages > 0)
			continue;
		slab->free_extents++;
		if (slab->free_extents > SLAB_KEEP_EXTENTS)
			(void) extent_release(slab, ext);
	}
}

/* Give the memory of a free extent back to the system. */
static bool
extent_release(Slab *slab, uint32_t ext)
{
	ExtentEntry *entry = &slab->extents[ext];

	Assert(entry->is_backed && entry->used_pages == 0);
	if (slab->ops == NULL ||
		!slab->ops->release(slab->ops_arg, ext * SLAB_EXTENT_BYTES))
		return false;
	mark_released(slab, ext * PAGES_PER_EXTENT, PAGES_PER_EXTENT, false);
	entry->is_backed = false;
	slab->free_extents--;
	slab->backed_extents--;
	return true;
}

/* Release the free pages of an extent.  Returns the number of attempts. */
static uint32_t
extent_release_gaps(Slab *slab, uint32_t ext)
{
	const uint32_t end = (ext + 1) * PAGES_PER_EXTENT;
	uint32_t ngaps = 0;

	Assert(slab->extents[ext].is_backed);
	for (uint32_t page = ext * PAGES_PER_EXTENT; page < end; page++)
	{
		const uint32_t first = page;

		while (page < end && slab->pages[page].kind == PAGE_FREE &&
			   !slab->pages[page].is_released)
			page++;
		if (page == first)
			continue;
		ngaps++;
		if (slab->ops->back_pages(slab->ops_arg, first * SLAB_PAGE_BYTES,
								  (page - first) * SLAB_PAGE_BYTES, false))
			mark_released(slab, first, page - first, true);
	}
	return ngaps;
}

/* Find the used extent that is closest to whole.  False if all are whole. */
static bool
extent_find_fewest_released(const Slab *slab, uint32_t *found)
{
	uint32_t fewest = PAGES_PER_EXTENT;

	if (slab->released_pages == 0)
		return false;
	for (uint32_t ext = 0; ext < slab->high / PAGES_PER_EXTENT; ext++)
	{
		const ExtentEntry *entry = &slab->extents[ext];

		if (entry->used_pages > 0 && entry->released_pages > 0 &&
			entry->released_pages < fewest)
		{
			fewest = entry->released_pages;
			*found = ext;
		}
	}
	return fewest < PAGES_PER_EXTENT;
}

/*
 * Back those of these pages that lie in an extent with gaps.  Returns false if
 * there is no memory.
 */
static bool
extent_back_pages(Slab *slab, uint32_t ext, uint32_t first, uint32_t npages)
{
	const uint32_t from = (uint32_t) size_max(first, ext * PAGES_PER_EXTENT);
	const uint32_t n = pages_in_extent(ext, first, npages);

	Assert(slab->extents[ext].is_backed &&
		   slab->extents[ext].released_pages > 0);
	if (!slab->ops->back_pages(slab->ops_arg, from * SLAB_PAGE_BYTES,
							   n * SLAB_PAGE_BYTES, true))
		return false;
	mark_released(slab, from, n, false);
	if (slab->extents[ext].released_pages == 0)
		slab->ops->became_whole(slab->ops_arg, ext * SLAB_EXTENT_BYTES);
	return true;
}

/* Set is_released of these pages, and keep the counts up to date. */
static void
mark_released(Slab *slab, uint32_t first, uint32_t npages, bool is_released)
{
	for (uint32_t page = first; page < first + npages; page++)
	{
		const int change = is_released - slab->pages[page].is_released;

		Assert(change == 0 || slab->pages[page].kind == PAGE_FREE);
		slab->pages[page].is_released = is_released;
		slab->extents[page / PAGES_PER_EXTENT].released_pages += change;
		slab->released_pages += change;
	}
}

/* Back an extent with memory. */
static bool
extent_commit(Slab *slab, uint32_t ext)
{
	ExtentEntry *entry = &slab->extents[ext];

	Assert(!entry->is_backed && entry->used_pages == 0);
	if (slab->ops != NULL &&
		!slab->ops->commit(slab->ops_arg, ext * SLAB_EXTENT_BYTES,
						   !entry->was_used))
		return false;
	entry->is_backed = true;
	entry->was_used = true;
	slab->backed_extents++;
	slab->free_extents++;
	if (slab->ops != NULL)
		slab->ops->became_whole(slab->ops_arg, ext * SLAB_EXTENT_BYTES);
	return true;
}

/*
 * Map a zeroed table.  The system provides its pages when they are first
 * written.
 */
static void *
table_map(size_t bytes)
{
	void *table = mmap(NULL, bytes, PROT_READ | PROT_WRITE,
					   MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

	if (table == MAP_FAILED)
		elog_fatal("out of memory: cannot map %zu bytes for the page table "
				   "of the store: %m",
				   bytes);
	return table;
}

/* ---- checking ---- */

typedef struct CheckSums
{
	size_t used_bytes;
	size_t run_pages;
	size_t free_runs;
	size_t partial_chunks;
} CheckSums;

/* Compare a chunk with the entries of its pages, and add it to the sums. */
static const char *
check_chunk(const Slab *slab, uint32_t page, CheckSums *sums)
{
	const Chunk *chunk = slab->pages[page].chunk;
	uint32_t nfree = 0;

	if (chunk->first_page != page)
		return "chunk begins at another page";
	for (uint32_t i = 0; i < class_pages(chunk->class); i++)
	{
		if (slab->pages[page + i].kind != PAGE_CHUNK ||
			slab->pages[page + i].chunk != chunk)
			return "page of a chunk belongs to another";
	}
	for (uint32_t i = 0; i < (chunk->npieces + 63) / 64; i++)
	{
		nfree += (uint32_t) __builtin_popcountll(chunk->free_bits[i]);
		if ((chunk->free_bits[i] != 0) != ((chunk->summary >> i & 1) != 0))
			return "summary of a chunk is wrong";
	}
	if (nfree != chunk->nfree)
		return "free count of a chunk is wrong";
	sums->partial_chunks += nfree > 0;
	sums->run_pages += class_pages(chunk->class);
	sums->used_bytes += (chunk->npieces - nfree) * class_bytes(chunk->class);
	return NULL;
}

/* Visit all runs below `high` in order, and add them up. */
static const char *
check_pages(const Slab *slab, CheckSums *sums)
{
	uint32_t page = 0;
	bool after_free = false;

	while (page < slab->high)
	{
		const PageEntry *entry = &slab->pages[page];
		const char *fault = NULL;
		uint32_t npages = entry->npages;

		switch (entry->kind)
		{
			case PAGE_CHUNK:
				fault = check_chunk(slab, page, sums);
				npages = class_pages(entry->chunk->class);
				break;
			case PAGE_LARGE:
				sums->run_pages += npages;
				sums->used_bytes += npages * SLAB_PAGE_BYTES;
				break;
			case PAGE_FREE:
				if (after_free)
					fault = "two free runs were not joined";
				else if (slab->pages[page + npages - 1].npages != npages)
					fault = "ends of a free run differ";
				sums->free_runs++;
				break;
			default:
				fault = "page that starts no run";
		}
		if (fault != NULL)
			return fault;
		after_free = entry->kind == PAGE_FREE;
		page += npages;
	}
	return page == slab->high ? NULL : "a run passes the high mark";
}

/* Compare the lists and counters with what the pages say. */
const char *
slab_check(const Slab *slab)
{
	CheckSums sums = {0};
	const char *fault = check_pages(slab, &sums);
	const Chunk *chunk;
	size_t listed = 0;
	size_t partial = 0;
	size_t backed = 0;
	size_t wholly_free = 0;
	size_t used_pages = 0;

	if (fault != NULL)
		return fault;
	for (uint32_t i = 0; i < NBUCKETS; i++)
		for (uint32_t at = slab->bucket[i]; at != 0;
			 at = slab->pages[at - 1].link.next)
		{
			if (bucket_of(slab->pages[at - 1].npages) != i)
				return "free run is in the wrong list";
			listed++;
		}
	for (uint32_t class = 0; class < NCLASSES; class ++)
		LIST_FOREACH (chunk, &slab->partial[class], link)
			partial += chunk->class == class;
	for (uint32_t ext = 0; ext < slab->high / PAGES_PER_EXTENT; ext++)
	{
		const ExtentEntry *entry = &slab->extents[ext];

		if (entry->used_pages > 0 && !entry->is_backed)
			return "extent is used but not backed";
		used_pages += entry->used_pages;
		backed += entry->is_backed;
		wholly_free += entry->is_backed && entry->used_pages == 0;
	}
	if (listed != sums.free_runs)
		return "free runs are missing from the lists";
	if (partial != sums.partial_chunks)
		return "chunk with free pieces is in no list";
	if (sums.run_pages != slab->run_pages || used_pages != slab->run_pages)
		return "count of used pages is wrong";
	if (sums.used_bytes != slab->used_bytes)
		return "count of used bytes is wrong";
	if (backed != slab->backed_extents || wholly_free != slab->free_extents)
		return "count of extents is wrong";
	return NULL;
}
