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
 * This is done once, and the pieces are never freed.  A backend keeps the old
 * version of every page that the postmaster writes after the fork, so freeing
 * and filling the holes at each reload would leave the backends of each reload
 * with their own copy of the whole heap.
 *
 * Only the saving depends on how glibc works.  With another allocator, such as
 * that of a sanitizer, no hole is found.
 */
#include "server.h"

/* system */
#include <malloc.h>
#include <unistd.h>

/* lib and utils */
#include "utils/injection.h"

/* this layer and below */
#include "postmaster/heapholes.h"

/* glibc caches free pieces of these sizes, each for its own size only */
#define LARGEST_BYTES 1032
#define SMALLEST_BYTES 24
#define STEP_BYTES 16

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
	if (INJECTION_POINT("heap-holes-fill"))
		return;
	heap = mallinfo2();
	end = (uintptr_t) sbrk(0);
	/* keepcost is the free space at the end of the heap, which is no hole */
	for (size_t n = LARGEST_BYTES; n >= SMALLEST_BYTES; n -= STEP_BYTES)
		fill_range(end - heap.arena, end - heap.keepcost, n);
}

/*
 * Allocate pieces of one size until one lies outside the range.  Lack of memory
 * is no error here.
 */
static void
fill_range(uintptr_t begin, uintptr_t end, size_t bytes)
{
	void *piece;
	void *larger;

	do
		piece = malloc(bytes);
	while ((uintptr_t) piece >= begin && (uintptr_t) piece < end);

	/*
	 * Return the last piece to the end of the heap.  At its present size glibc
	 * would cache it.
	 */
	larger = realloc(piece, 2 * LARGEST_BYTES);
	free(larger != NULL ? larger : piece);
}
