/*
 * author.c
 *    The time and the author of each version of a key.
 *
 * Each name is in the store once, for as long as a version points to it.  The
 * tree of names is not replicated state: the loader rebuilds it from the rows
 * of the versions.  Only the writer searches it or looks at the counts.
 */
#include "server.h"

/* this layer and below */
#include "state/mvcc/author.h"

/* of a name; the row of a put has this much room within KVVERSION_QUOTA_BYTES
 */
#define FREE_NAME_BYTES 16

/* an item of StoreVersion.authors */
typedef struct Author
{
	CowItem item;
	uint64_t nversions; /* changed in place */
	uint8_t key[];		/* attribution_pack_kind(), then the name */
} Author;

/* Look up the name of a version's author. */
Attribution
author_get(const KvVersion *kv)
{
	const Author *author = kv->author;
	Attribution attribution = {.time_ms = kv->time_ms};

	Assert((author == NULL) == (kv->time_ms == 0));
	if (author == NULL)
		return attribution;
	attribution_unpack_kind(&attribution, author->key[0]);
	attribution.user = bytes_make(author->key + 1, author->item.key_len - 1);
	return attribution;
}

/*
 * The quota must also bound the tables, so a put pays for the name in its row.
 * A tombstone is free, or deletes could exceed the quota.  There is at most one
 * for each put, and memory and disk have their own reserves for tombstones.
 */
size_t
author_version_quota_bytes(const KvVersion *kv)
{
	if (kv->item.is_tombstone)
		return 0;
	return kvversion_size(kv) + author_name_quota_bytes(author_get(kv).user);
}

/* Only the part of a name that exceeds the row's spare room is charged. */
size_t
author_name_quota_bytes(Bytes name)
{
	return size_less(name.len, FREE_NAME_BYTES);
}

/* Find the author, or add it to the tree. */
void
author_set(StoreVersion *draft, KvVersion *kv, const Attribution *attribution)
{
	uint8_t key[1 + ATTRIBUTION_MAX_NAME_BYTES];
	const size_t len = 1 + attribution->user.len;
	Author *author;

	Assert(kv->author == NULL && len <= sizeof(key));
	if (attribution->time_ms == 0)
		return;
	key[0] = attribution_pack_kind(attribution);
	if (len > 1)
		memcpy(key + 1, attribution->user.data, len - 1);
	author = (Author *) cowtree_get(&draft->authors, bytes_make(key, len));
	if (author == NULL)
	{
		author = store_alloc_stamped(sizeof(*author) + len);
		*author = (Author) {.item.key_len = (uint32_t) len,
							.item.key_offset = offsetof(Author, key)};
		memcpy(author->key, key, len);
		cowtree_put(&draft->authors, &author->item);
	}
	author->nversions++;
	kv->author = author;
	kv->time_ms = attribution->time_ms;
}

/* For the further versions of a revision. */
void
author_share(KvVersion *kv, const KvVersion *other)
{
	Assert(kv->author == NULL && kv->mod_revision == other->mod_revision);
	kv->author = other->author;
	kv->time_ms = other->time_ms;
	if (kv->author != NULL)
		kv->author->nversions++;
}

/* The name is retired and not freed, because the version may be retired too. */
void
author_release(StoreVersion *draft, const KvVersion *kv)
{
	Author *author = kv->author;

	Assert(author == NULL || author->nversions > 0);
	if (author == NULL || --author->nversions > 0)
		return;
	cowtree_delete(&draft->authors, cowitem_key(&author->item));
	store_retire_stamped(author, sizeof(*author) + author->item.key_len);
}
