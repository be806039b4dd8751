/*
 * keyrange.h
 *    A range of keys, normalised once.
 *
 * In etcd's API, a range is a pair (key, range_end) with special cases.  More
 * than once, two places in etcd interpreted the same pair differently, and each
 * time this was a security advisory.  Here the pair becomes a KeyRange when the
 * request arrives, and the same KeyRange is authorized and executed.
 *
 * Rules (doc/internals/etcd-api.md 6): range_end empty or absent: the single
 * key.  range_end = one byte 0x00: all keys >= key.  Else
 * [key, range_end), empty if key >= range_end.
 */
#ifndef COMMON_KEYRANGE_H
#define COMMON_KEYRANGE_H

#include <stdbool.h>

#include "lib/bytes.h"
#include "utils/mmgr.h"

typedef enum KeyRangeKind
{
	KEYRANGE_POINT, /* exactly begin */
	KEYRANGE_SPAN,	/* [begin, end) */
	KEYRANGE_FROM	/* begin and everything after it */
} KeyRangeKind;

typedef struct KeyRange
{
	KeyRangeKind kind;
	Bytes begin;
	Bytes end; /* KEYRANGE_SPAN only */
} KeyRange;

extern KeyRange keyrange_make(Bytes key, Bytes range_end);

/* There is no empty key, so all keys begin at 0x00. */
#define KEYRANGE_ALL \
	((KeyRange) {KEYRANGE_FROM, BYTES_LITERAL("\0"), {NULL, 0}})

/*
 * The keys that begin with prefix.  The result borrows prefix and end, which
 * has room for prefix.len bytes.
 */
extern KeyRange keyrange_prefix(Bytes prefix, uint8_t *end);
/* The same, with the end allocated in mcx. */
extern KeyRange keyrange_prefix_alloc(MemContext *mcx, Bytes prefix);

/* The longest prefix that all keys of the range have; borrows range->begin. */
extern Bytes keyrange_common_prefix(const KeyRange *range);
/*
 * The prefix that all keys of both ranges have, up to its last slash.  If that
 * would leave only "/" or nothing, it is their whole common prefix.  Borrows
 * from a.
 */
extern Bytes keyrange_common_directory(const KeyRange *a, const KeyRange *b);

/* true for a span with begin >= end, which contains no key */
extern bool keyrange_is_empty(const KeyRange *range);
extern bool keyrange_contains(const KeyRange *range, Bytes key);
/* true if the key is behind the range, so that a scan can stop */
extern bool keyrange_is_past(const KeyRange *range, Bytes key);

/* Do they have a key in common? */
extern bool keyrange_overlaps(const KeyRange *a, const KeyRange *b);

/* Is each key of inner, which is not empty, a key of outer? */
extern bool keyrange_covers(const KeyRange *outer, const KeyRange *inner);

/* Orders by etcd's pair (key, range_end), as the permissions of a role are. */
extern int keyrange_compare(const KeyRange *a, const KeyRange *b);

/* the range_end of etcd's pair, for stored permissions and messages */
extern Bytes keyrange_wire_end(const KeyRange *range);

#endif /* COMMON_KEYRANGE_H */
