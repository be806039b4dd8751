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
 * Later holes must therefore close by merging with their neighbors.  A piece in
 * glibc's per-thread cache (tcache) never merges, and each new TLS context
 * would scatter those pieces further, so the server runs without that cache.
 *
 * Only the saving depends on how glibc works.  With another allocator, such as
 * that of a sanitizer, no hole is found.
 */
#include "server.h"

/* system */
#include <malloc.h>
#include <sys/auxv.h>
#include <unistd.h>

/* lib and utils */
#include "lib/filemark.h"
#include "utils/injection.h"

/* this layer and below */
#include "postmaster/heapholes.h"

/* glibc can cache free pieces of these sizes, each for its own size only */
#define LARGEST_BYTES 1032
#define SMALLEST_BYTES 24
#define STEP_BYTES 16

#define TUNABLES "GLIBC_TUNABLES"
#define TCACHE_COUNT "glibc.malloc.tcache_count="

static bool is_filled;

static bool runs_directly(const char *program);
static void fill_range(uintptr_t begin, uintptr_t end, size_t bytes);

/*
 * glibc reads its tunables only when a program is loaded, and mallopt() has no
 * counterpart to this one.  AT_EXECFN, unlike /proc/self/exe, preserves the
 * name of the process.  With AT_SECURE, as after setcap, glibc removes the
 * tunable from the environment, so the program would execute itself forever.
 */
void
heapholes_disable_tcache(char **argv)
{
	const char *program = (const char *) getauxval(AT_EXECFN);
	const char *given = getenv(TUNABLES);
	char *tunables;

	if (given == NULL)
		given = "";
	if (strstr(given, TCACHE_COUNT) != NULL || getauxval(AT_SECURE) != 0 ||
		program == NULL || !runs_directly(program))
		return;
	if (asprintf(&tunables, TCACHE_COUNT "0%s%s", given[0] != '\0' ? ":" : "",
				 given) < 0)
		return;
	if (setenv(TUNABLES, tunables, 1) == 0)
		execv(program, argv);
	free(tunables);
}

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
 * Has the kernel itself loaded this file?  Otherwise execv() would leave an
 * emulator such as Valgrind, or lose the options of an explicit ld.so, for
 * which AT_BASE is 0.
 */
static bool
runs_directly(const char *program)
{
	const FileMark named = filemark_take(program);
	const FileMark running = filemark_take("/proc/self/exe");

	return getauxval(AT_BASE) != 0 && filemark_equal(&named, &running);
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
	 * might cache it.
	 */
	larger = realloc(piece, 2 * LARGEST_BYTES);
	free(larger != NULL ? larger : piece);
}
