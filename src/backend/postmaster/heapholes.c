/*
 * heapholes.c
 *    Keeps backends from allocating in the pages that they inherit.
 *
 * Loading settings and certificates leaves small free pieces all over the
 * postmaster's heap, and malloc() hands those out first.  For each such piece
 * that a backend uses, the kernel copies a whole page.  So the postmaster
 * allocates the holes itself.  The allocations of a backend then lie together
 * at the end of the heap, and the inherited pages stay shared.
 *
 * Only the saving depends on how glibc works.  With another allocator, such as
 * that of a sanitizer, no hole is found.
 */
#include "server.h"

/* system */
#include <malloc.h>
#include <sys/queue.h>
#include <unistd.h>

/* this layer and below */
#include "postmaster/heapholes.h"

/* glibc caches free pieces of these sizes, each for its own size only */
#define LARGEST_BYTES 1032
#define SMALLEST_BYTES 24
#define STEP_BYTES 16

/*
 * Filling and releasing fragments the heap, by about 2 kB for each reload.  A
 * heap with more free space than this is left alone, which ends that growth.
 */
#define MAX_FREE_BYTES (4 * 1024 * 1024)

typedef struct Filler
{
	SLIST_ENTRY(Filler) link;
} Filler;

static SLIST_HEAD(, Filler) fillers;
static bool is_filled;

static void fill_range(uintptr_t begin, uintptr_t end, size_t bytes);

/* Large pieces come first, so that few are needed. */
void
heapholes_fill(void)
{
	struct mallinfo2 heap;
	uintptr_t end;

	if (is_filled)
		return;
	is_filled = true;
	heap = mallinfo2();
	if (heap.fordblks > MAX_FREE_BYTES)
		return;
	end = (uintptr_t) sbrk(0);
	/* keepcost is the free space at the end of the heap, which is no hole */
	for (size_t n = LARGEST_BYTES; n >= SMALLEST_BYTES; n -= STEP_BYTES)
		fill_range(end - heap.arena, end - heap.keepcost, n);
}

/* Free the holes, so that the data of a reload can use them. */
void
heapholes_release(void)
{
	Filler *filler;

	is_filled = false;
	while ((filler = SLIST_FIRST(&fillers)) != NULL)
	{
		SLIST_REMOVE_HEAD(&fillers, link);
		free(filler);
	}
}

/*
 * Allocate pieces of one size until one lies outside the range.  Lack of memory
 * is no error here.
 */
static void
fill_range(uintptr_t begin, uintptr_t end, size_t bytes)
{
	Filler *filler;
	void *larger;

	Assert(bytes >= sizeof(Filler));
	while ((filler = malloc(bytes)) != NULL && (uintptr_t) filler >= begin &&
		   (uintptr_t) filler < end)
		SLIST_INSERT_HEAD(&fillers, filler, link);

	/*
	 * Return the last piece to the end of the heap.  At its present size glibc
	 * would cache it, and each reload would add one more.
	 */
	larger = realloc(filler, 2 * LARGEST_BYTES);
	free(larger != NULL ? larger : filler);
}
