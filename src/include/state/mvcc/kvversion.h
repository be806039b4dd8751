/*
 * kvversion.h
 *    One version of one key: immutable but for its link to the older one.
 *
 *  keys tree leaf --> newest KvVersion --prev--> older --prev--> ... NULL
 *
 * A deletion is a version too, a tombstone: its `version` is 0.  Its item is
 * marked as well, because the key tree counts only live items.
 *
 * Compaction sets prev to NULL, in place, once no pinned reader can need the
 * older versions (state/mvcc/compact.c).
 */
#ifndef STATE_MVCC_KVVERSION_H
#define STATE_MVCC_KVVERSION_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "storage/cow/cowtree.h"

typedef struct KvVersion
{
	CowItem item; /* the key */
	int64_t mod_revision;
	int64_t create_revision; /* 0 in a tombstone */
	int64_t version;		 /* 0: tombstone */
	int64_t lease;
	uint32_t sub_revision; /* position within the revision */
	uint32_t value_len;
	_Atomic(const struct KvVersion *) prev;
	int64_t time_ms; /* see author.h for these two */
	struct Author *author;
	uint32_t epoch;
	uint8_t
		bytes[]; /* key, then value; only valuecipher.h can read the value */
} KvVersion;

/* less than sizeof(KvVersion), which is padded */
#define KVVERSION_HEADER_BYTES offsetof(KvVersion, bytes)
/* A header counts so much for the quota, as it did before it had an author. */
#define KVVERSION_QUOTA_BYTES ((size_t) 60)

/*
 * If the key is longer than this, a value is followed by its encryption key in
 * wrapped form (valuecipher.c).
 */
#define KVVERSION_SHORT_KEY_BYTES 128
#define KVVERSION_TRAILER_BYTES 16

/* Does a version with a key and a value of these lengths have that trailer? */
static inline bool
kvversion_has_trailer(size_t key_len, size_t value_len)
{
	return key_len > KVVERSION_SHORT_KEY_BYTES && value_len > 0;
}

/* The bytes to allocate for such a version. */
static inline size_t
kvversion_alloc_size(size_t key_len, size_t value_len)
{
	return KVVERSION_HEADER_BYTES + key_len + value_len +
		   (kvversion_has_trailer(key_len, value_len) ?
				KVVERSION_TRAILER_BYTES :
				0);
}

/* the version of an item of the key tree; NULL for NULL */
static inline const KvVersion *
kvversion_from_item(const CowItem *item)
{
	/* the item is the first member */
	return (const KvVersion *) item;
}

static inline bool
kvversion_is_tombstone(const KvVersion *kv)
{
	return kv->version == 0;
}

static inline Bytes
kvversion_key(const KvVersion *kv)
{
	return cowitem_key(&kv->item);
}

/* The bytes that a put counts for the quota, which leave out the trailer. */
static inline size_t
kvversion_size(const KvVersion *kv)
{
	return KVVERSION_QUOTA_BYTES + kv->item.key_len + kv->value_len;
}

/*
 * The next older version, or NULL.  Acquire pairs with the release in
 * state/mvcc/compact.c.  An older version was complete before it was linked.
 */
static inline const KvVersion *
kvversion_prev(const KvVersion *kv)
{
	return atomic_load_explicit(&kv->prev, memory_order_acquire);
}

#endif /* STATE_MVCC_KVVERSION_H */
