/*
 * store_private.h
 *    What the files of storage/cow share among themselves.
 */
#ifndef STORAGE_COW_STORE_PRIVATE_H
#define STORAGE_COW_STORE_PRIVATE_H

#include <stdalign.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "storage/cow/store.h"

/*
 * At the base of the store; what lies in its first extent.  Written by
 * store_create() through the descriptor before anybody maps it, then by the
 * raft worker only.
 */
typedef struct StoreHeader
{
	/* set at creation, never changed */
	uint64_t magic;
	uint64_t reserved_bytes;

	/* atomic: see the order in version.c */
	alignas(64) _Atomic(const StoreVersion *) root;
	_Atomic uint64_t epoch; /* the number of root; moves after it */

	/* atomic, each field by itself */
	alignas(64) StoreStatus status;

	/* the version of an empty store, so that the root is never NULL */
	alignas(64) StoreVersion first;

	/* see store_fixed_area() */
	alignas(64) uint8_t fixed_area[STORE_FIXED_AREA_BYTES];
} StoreHeader;

/* read-only outside the raft worker; NULL: no store */
extern StoreHeader *store_header;

/* store.c: its parts of store_attach_writer() and store_destroy() */
extern void store_map_writable(void);
extern void store_unmap(void);

/* reclaim.c: the pin word and the hold words of the raft worker's threads */
extern StorePinWord store_worker_words[STORE_WORDS_PER_PROCESS];
/* reclaim.c: forget the retired pieces */
extern void store_forget_retired(void);

#endif /* STORAGE_COW_STORE_PRIVATE_H */
