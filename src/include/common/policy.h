/*
 * policy.h
 *    The policy that modules add to the permissions of an identity: key ranges
 *    that are denied or allowed.
 *
 * The policy is part of the identity (identity.h) and travels with it in log
 * entries, so that all members decide alike.  Its encoding is:
 *
 *  policy  := flags u8, item...
 *  item    := flags u8, key, range_end   as in etcd's API, with their lengths
 *
 * An empty text means that there is no policy.
 *
 * The sources of a policy name the module and the rule behind each part of it.
 * They decide nothing, so they are neither in the identity nor in the log:
 *
 *  sources := source...
 *  source  := module, rule, policy       with their lengths
 */
#ifndef COMMON_POLICY_H
#define COMMON_POLICY_H

#include <stdbool.h>
#include <stdint.h>

#include "common/keyrange.h"
#include "lib/buf.h"

/*
 * flags of the policy: roles do not count for keys, only what is allowed here
 */
#define POLICY_REPLACE_ROLES 1

/* flags of an item */
#define POLICY_READ 1
#define POLICY_WRITE 2
#define POLICY_ALLOW 4 /* else it denies */

typedef struct PolicyItem
{
	uint8_t flags;
	KeyRange range;
} PolicyItem;

/* of the name of a rule, which is one line of UTF-8 */
#define POLICY_MAX_RULE_BYTES 200
/* rules get no names beyond this size of a list, so that it fits a message */
#define POLICY_MAX_NAMES_BYTES (12 * 1024)

typedef struct PolicySource
{
	Bytes module; /* empty: the server itself, or not known */
	Bytes rule;	  /* empty: the module has named none */
	Bytes policy; /* the part that comes from them; empty: all access is
					 refused */
} PolicySource;

/* Begin a policy if the buffer is empty, and set these flags of the policy. */
extern void policy_begin(Buf *policy, uint8_t flags);
/* range_end: see keyrange.h */
extern void policy_add(Buf *policy, uint8_t flags, Bytes key, Bytes range_end);
/* Add the items and flags of another policy. */
extern void policy_join(Buf *policy, Bytes other);
extern bool policy_is_valid(Bytes policy);

/* Returns the flags of the policy; *items is ready for policy_next(). */
extern uint8_t policy_open(Bytes policy, Cursor *items);
/*
 * Returns false at the end.  The policy must be valid; the item borrows from
 * it.
 */
extern bool policy_next(Cursor *items, PolicyItem *item);

/*
 * access: POLICY_READ or POLICY_WRITE.  Is it denied for any key of the range?
 */
extern bool policy_denies(Bytes policy, uint8_t access, const KeyRange *range);
/* Does one item deny all keys, for reading or for writing? */
extern bool policy_denies_everything(Bytes policy);
/* Is it allowed for all keys of the range, by the items together? */
extern bool policy_allows(Bytes policy, uint8_t access, const KeyRange *range);
/*
 * A range that begins at key, and whose keys the policy treats all alike.  It
 * borrows from both arguments.
 */
extern KeyRange policy_uniform_range(Bytes policy, Bytes key);

extern void policy_add_source(Buf *sources, const PolicySource *source);
/*
 * Add the sources of one module's valid policy.  rules has a line for each item
 * in turn, which names its rule; lines may be empty or missing.
 */
extern void policy_add_sources(Buf *sources, Bytes module, Bytes policy,
							   Bytes rules);
/*
 * Returns false at the end, or if the rest is malformed.  The source borrows
 * from the list.
 */
extern bool policy_next_source(Cursor *sources, PolicySource *source);

#endif /* COMMON_POLICY_H */
