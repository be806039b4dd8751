/*
 * array.h
 *    Arrays that grow: a pointer to the items, and how many there is room for.
 */
#ifndef LIB_ARRAY_H
#define LIB_ARRAY_H

#include <stddef.h>
#include <stdint.h>

#include "utils/mmgr.h"

/*
 * Make room for n items in all.  `items` and `cap` are variables or fields of
 * the caller, NULL and 0 at first; the items may move.  The room doubles, so
 * that adding one item at a time stays cheap.  The memory is that of mcx, or
 * of the heap if mcx is NULL; then the caller frees `items`.
 */
#define array_reserve(mcx, items, cap, n) \
	((n) <= (cap) ? (void) 0 : \
					(void) ((items) = array_grow(mcx, items, &(cap), n, \
												 sizeof(*(items)))))

/* for array_reserve() only */
extern void *array_grow(MemContext *mcx, void *items, uint32_t *cap, size_t n,
						size_t item_bytes);

#endif /* LIB_ARRAY_H */
