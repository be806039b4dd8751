/*
 * suggest_keys.h
 *    Chooses the ranges of keys for a suggested role.
 */
#ifndef AUTHZ_SUGGEST_KEYS_H
#define AUTHZ_SUGGEST_KEYS_H

#include "authz/suggest.h"

/*
 * The grants for the user of `entry`, whose permanent roles are `roles`, in the
 * order of Suggestion.grants.  Their evidence and other users are left zero.
 * The array is in mcx and borrows from v; *ngrants gets its length.
 */
extern SuggestedGrant *suggest_keys(const StoreVersion *v,
									const UsageEntry *entry,
									RoleNameCursor roles, MemContext *mcx,
									uint32_t *ngrants);

/* The bit ACCESS_x for USAGE_READ or USAGE_WRITE. */
static inline uint32_t
access_of_usage(UsageKind kind)
{
	return kind == USAGE_READ ? ACCESS_READ : ACCESS_WRITE;
}

#endif /* AUTHZ_SUGGEST_KEYS_H */
