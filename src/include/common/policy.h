/*
 * policy.h
 *	  What modules have added to the rights of an identity: key ranges that are
 *	  denied or allowed.
 *
 * The limits are part of the identity (logop.h) and travel with it in log
 * entries, so that all members decide alike.  They are a text:
 *
 *	limits  := flags u8, item...
 *	item    := flags u8, key, range_end        as in etcd's API, with their lengths
 *
 * No text means no limits.
 */
#ifndef COMMON_POLICY_H
#define COMMON_POLICY_H

#include <stdbool.h>
#include <stdint.h>

#include "common/keyrange.h"
#include "lib/buf.h"

/* flags of the whole: roles do not count for keys, only what is allowed here */
#define POLICY_REPLACE_ROLES 1

/* flags of an item */
#define LIMIT_READ 1
#define LIMIT_WRITE 2
#define LIMIT_ALLOW 4			/* else it denies */

typedef struct Limit
{
	uint8_t		flags;
	KeyRange	range;
} Limit;

/* Begin a text, unless it has been begun; add these flags of the whole. */
extern void policy_begin(Buf *limits, uint8_t flags);
/* range_end: see keyrange.h */
extern void policy_add(Buf *limits, uint8_t flags, Bytes key, Bytes range_end);
/* Add the items and flags of another text. */
extern void policy_join(Buf *limits, Bytes other);
extern bool policy_is_valid(Bytes limits);

/* The flags of the whole; *items is ready for policy_next(). */
extern uint8_t policy_open(Bytes limits, Cursor *items);
/* False at the end.  The limit borrows from the text, which is sound. */
extern bool policy_next(Cursor *items, Limit *limit);

/* access: LIMIT_READ or LIMIT_WRITE.  Is it denied for any key of the range? */
extern bool policy_deny(Bytes limits, uint8_t access, const KeyRange *range);
/* Does one item deny all keys, for reading or for writing? */
extern bool policy_deny_everything(Bytes limits);
/* Is it allowed for all keys of the range, by the items together? */
extern bool policy_allow(Bytes limits, uint8_t access, const KeyRange *range);

#endif							/* COMMON_POLICY_H */
