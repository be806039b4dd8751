/*
 * keyusage.h
 *    Which keys users have really read and written: for SUGGEST ROLE
 *    (console/reports.c).
 *
 *  backend: keyusage_add() --new item--> authenticator: keyusage_keep()
 *                                        --> table in shared memory
 *
 * The summary of a user is a short list of keys and prefixes.  When a directory
 * (up to a "/") has more than a few keys in it, the directory replaces them.
 * So the list stays small, and a backend has new items to report only at the
 * beginning.
 *
 * The summaries are empty at each start of the server.
 */
#ifndef AUTHZ_KEYUSAGE_H
#define AUTHZ_KEYUSAGE_H

#include <stdbool.h>
#include <stdint.h>

#include "common/keyrange.h"
#include "storage/ipc/control.h"

#define USAGE_MAX_ITEMS 32
#define USAGE_TEXT_BYTES 120

#define USAGE_READ 1
#define USAGE_WRITE 2

typedef struct UsageItem
{
	uint8_t access; /* bits USAGE_x */
	bool is_prefix; /* else a single key; an empty prefix is all keys */
	uint8_t len;
	uint8_t text[USAGE_TEXT_BYTES];
} UsageItem;

typedef struct UsageSet
{
	uint32_t n;
	UsageItem items[USAGE_MAX_ITEMS];
} UsageSet;

/*
 * The keys of a request as an item: a range that is no prefix becomes the
 * prefix that has it.
 */
extern UsageItem keyusage_item(uint8_t access, const KeyRange *range);
/*
 * Add an item.  False if the set has it already.  Merges items if there are too
 * many.
 */
extern bool keyusage_add(UsageSet *set, const UsageItem *item);

extern KeyRange keyusage_range(const UsageItem *item);

/* longer names are not noted */
#define USAGE_USER_BYTES 256

/*
 * Authenticator: the user has done this.  Users beyond the first 256 are not
 * noted.
 */
extern void keyusage_keep(Bytes user, const UsageItem *item);
/* Copy the items of a user; returns how many.  Any process. */
extern uint32_t keyusage_get(Bytes user, UsageItem items[USAGE_MAX_ITEMS]);

/* subsystemlist.h */
extern size_t keyusage_shmem_size(const ControlSizes *sizes);
extern void keyusage_shmem_init(void *memory, const ControlSizes *sizes);

#endif /* AUTHZ_KEYUSAGE_H */
