/*
 * usageset.h
 *    What one user has done: a short list of key ranges and kinds of calls.
 *
 * A set forgets no use.  When it has too many ranges, it merges neighbours into
 * their directory.  A backend, the authenticator and apply each keep such sets,
 * so that all of them have bounds (authstore/usage.h shows the path).
 */
#ifndef AUTHSTORE_USAGESET_H
#define AUTHSTORE_USAGESET_H

#include <stdbool.h>
#include <stdint.h>

#include "authstore/authstore.h"
#include "common/keyrange.h"
#include "lib/buf.h"

/* These three are part of the state machine. */
#define USAGE_MAX_RANGES 64 /* of reads, and as many of writes */
#define USAGE_KEY_BYTES 128 /* a longer key counts as its prefix */
/* a repeated use changes the time of the last use only after so long */
#define USAGE_REFRESH_S (30 * 60)

/* these numbers are in the log: never renumber */
typedef enum UsageKind
{
	USAGE_READ,
	USAGE_WRITE,

	/* these have KEYRANGE_ALL, which means nothing */
	USAGE_LOGIN,
	USAGE_IDENTITY, /* a call that each user may make, such as LeaseGrant */
	USAGE_ADMIN,	/* a call that only the role root permits */
	USAGE_SNAPSHOT, /* from here on: a call that a predefined role permits */
	USAGE_COMPACT,
	USAGE_STATUS,
	USAGE_CONSOLE,
	USAGE_PASSWORD,
	USAGE_AUDITOR,
	USAGE_KINDS
} UsageKind;

typedef struct UsageItem
{
	UsageKind kind;
	/* true: some of these keys were used; false: a request named all of them */
	bool is_merged;
	KeyRange keys;
	int64_t first_s; /* since 1970, by the clock of the member that saw it */
	int64_t last_s;
} UsageItem;

/* Begins zeroed.  Its memory is on the heap. */
typedef struct UsageSet
{
	struct UsageSetItem **items; /* by kind, then by keys */
	uint32_t n;
	uint32_t cap;
	uint32_t nchanged; /* items that usageset_take_changed() has yet to give */
	uint32_t hint;	   /* the item that was found last */
} UsageSet;

/*
 * The keys at which the permissions of a user begin or end.  Set v and roles,
 * and leave the rest zero.  Valid while v is pinned and unchanged.
 */
typedef struct UsageEdges
{
	const StoreVersion *v;
	RoleNameCursor roles;
	Buf role_names; /* roles may borrow from it */

	/* collected when they are first needed */
	MemContext *mcx;
	Bytes *keys;
	uint32_t n;
} UsageEdges;

extern void usageedges_free(UsageEdges *edges);

/* The predefined role that permits this kind of call, root included, or NULL.
 */
extern const char *usagekind_role(UsageKind kind);
/* The reverse; USAGE_KINDS: the role is not predefined. */
extern UsageKind usagekind_of_role(Bytes role);
/* "READ", "WRITE", "LOGIN", "ANY USER", or the name of the role */
extern const char *usagekind_name(UsageKind kind);

/* Would `old` stay as it is if `item` were added to its set? */
extern bool usageitem_includes(const UsageItem *old, const UsageItem *item);

/*
 * Add a copy of the item.  Returns the item of the set that stands for it,
 * which is valid until the set changes.
 *
 * Ranges are not merged across an edge while another merge is possible.  So
 * a merged range nearly always lies wholly inside or outside each permission.
 * The result depends on the arguments alone.
 */
extern const UsageItem *usageset_add(UsageSet *set, const UsageItem *item,
									 UsageEdges *edges);

/*
 * Append the encoding of items that are new or have changed since they were
 * last taken.  Stops before `out` would have more than max_bytes.
 */
extern void usageset_take_changed(UsageSet *set, Buf *out, size_t max_bytes);
/* Append the encoding of all items. */
extern void usageset_encode(const UsageSet *set, Buf *out);
/* Fill an empty set from what usageset_encode() wrote; no item has changed. */
extern void usageset_decode(UsageSet *set, Bytes items);
/* The set is empty afterwards, and may be used again. */
extern void usageset_free(UsageSet *set);

extern void usageitem_put(Buf *out, const UsageItem *item);
/*
 * Read the next encoded item, which borrows from the cursor's bytes.  Returns
 * false at the end, and without moving at an item that is malformed.
 */
extern bool usageitem_next(Cursor *items, UsageItem *item);
/* Could usageset_encode() have written these bytes? */
extern bool usageset_is_valid(Bytes items);

#endif /* AUTHSTORE_USAGESET_H */
