/*
 * suggest_keys.h
 *    Lists the candidates for a suggested role, and preselects some.
 */
#ifndef AUTHZ_SUGGEST_KEYS_H
#define AUTHZ_SUGGEST_KEYS_H

#include "authz/suggest.h"

/*
 * Suggestion.candidates for the user of `entry`, whose permanent roles are
 * `roles`.  The other keys and other users of each are left zero.  The array is
 * in mcx and borrows from v; *n gets its length.
 */
extern SuggestedGrant *suggest_keys(const StoreVersion *v,
									const UsageEntry *entry,
									RoleNameCursor roles, MemContext *mcx,
									uint32_t *n);

/*
 * Get the next read or write from `items`, which belong to the entry `other`.
 * If that entry is an administrator's, reads are skipped.  False at the end.
 */
extern bool suggest_next_use(const StoreVersion *v, const UsageEntry *other,
							 Cursor *items, UsageItem *item);

/* The bit ACCESS_x for USAGE_READ or USAGE_WRITE. */
static inline uint32_t
access_of_usage(UsageKind kind)
{
	return kind == USAGE_READ ? ACCESS_READ : ACCESS_WRITE;
}

#endif /* AUTHZ_SUGGEST_KEYS_H */
