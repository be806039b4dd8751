/*
 * array.c
 *    Arrays that grow.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/elog.h"

#define FIRST_ITEMS 8

/* Returns the moved items; the new room is in *cap. */
void *
array_grow(MemContext *mcx, void *items, uint32_t *cap, size_t n,
		   size_t item_bytes)
{
	size_t room = size_max(size_max(FIRST_ITEMS, n), 2 * (size_t) *cap);
	size_t old_bytes = *cap * item_bytes;

	Assert(n > *cap && (items == NULL) == (*cap == 0));
	if (unlikely(room > UINT32_MAX))
		elog_fatal("an array of %zu items is too large", n);
	*cap = (uint32_t) room;
	return mcx == NULL ? xrealloc(items, room * item_bytes) :
						 mcx_grow(mcx, items, old_bytes, room * item_bytes);
}
