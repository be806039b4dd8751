/*
 * freespace.c
 *    Estimates how much a defragmentation would shorten a table's file.
 *
 * A compaction leaves free pages, and leaves that are partly empty.  Berkeley
 * DB can count both, but only by reading the whole table.  So this file reads
 * the headers of a sample of the pages: it divides the file into runs of equal
 * length, and takes one page from each.  The error is a few percent of the file
 * at most.  No state is kept, so the result is the same after a restart.
 *
 * Jobs defragment for as long as the estimate is high.  Therefore space that a
 * defragmentation would leave unused must not count.
 */
#include "server.h"

/* system */
#include <sys/stat.h>
#include <unistd.h>

/* this layer and below */
#include "freespace.h"
#include "pageformat.h"

/* a file with more pages than this gets at least half as many samples */
#define MAX_SAMPLES 1024
/* a full leaf can have this much room, if the next row is long (chunk.c) */
#define LEAF_SLACK_BYTES (PAGE_BYTES / 8)

static uint64_t sample_offset(uint64_t first, uint64_t npages);
static uint64_t page_reclaimable_bytes(const PageHeader *page);

/*
 * The length of a run is a power of two.  So a growing file keeps its samples
 * for a long time, and they stay in the kernel's cache.
 */
uint64_t
freespace_estimate(int fd)
{
	struct stat st;
	uint64_t npages;
	uint64_t run = 1;
	uint64_t sum = 0;

	if (fstat(fd, &st) != 0)
		return 0;
	npages = (uint64_t) st.st_size / PAGE_BYTES;
	while (run * MAX_SAMPLES < npages)
		run *= 2;
	for (uint64_t first = 0; first < npages; first += run)
	{
		const uint64_t n = size_min(run, npages - first);
		PageHeader page;

		if (pread(fd, &page, sizeof(page), (off_t) sample_offset(first, n)) ==
			sizeof(page))
			sum += n * page_reclaimable_bytes(&page);
	}
	Assert(sum <= (uint64_t) st.st_size);
	return sum;
}

/*
 * Choose one of npages pages from the page `first` on, and return its offset in
 * the file.  The choice is scattered, because values of equal size give the
 * file a period, which a fixed position could match.
 */
static uint64_t
sample_offset(uint64_t first, uint64_t npages)
{
	uint64_t hash = first * UINT64_C(0x9e3779b97f4a7c15);

	hash = (hash ^ (hash >> 32)) * UINT64_C(0x9e3779b97f4a7c15);
	return (first + (hash >> 32) % npages) * PAGE_BYTES;
}

/*
 * The part of a page that a defragmentation would release: all of a free page,
 * and of a leaf the share of further rows that would fit into it.  Internal
 * pages are too few to matter.
 */
static uint64_t
page_reclaimable_bytes(const PageHeader *page)
{
	const uint64_t nrows = page->nitems / 2;
	const uint64_t lower = sizeof(*page) + page->nitems * sizeof(uint16_t);
	uint64_t room;
	uint64_t capacity;

	if (page->type == PAGE_FREE)
		return PAGE_BYTES;
	/* the last leaf has no successor from which it could be filled */
	if (page->type != PAGE_LEAF || page->next == NO_PAGE || nrows == 0 ||
		page->upper > PAGE_BYTES || page->upper < lower + LEAF_SLACK_BYTES)
		return 0;
	room = page->upper - lower;
	capacity = nrows * BODY_BYTES / (BODY_BYTES - room);
	Assert(capacity >= nrows);
	return PAGE_BYTES * (capacity - nrows) / capacity;
}
