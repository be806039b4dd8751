/*
 * prefixlimit.c
 *    Limits on the bytes that are stored under a prefix, history included.
 *
 * Each limit has a row in the table "auth":
 *
 *  key      "limit/", prefix
 *  record   version u8, max_bytes varint
 *
 * The used bytes follow from the keys, so they are not on disk.
 * state/apply/owners.c decides to whom the limits apply.
 */
#include "server.h"

/* this layer and below */
#include "state/mvcc/prefixlimit.h"
#include "state/mvcc/prefixsize.h"
#include "state/mvcc/vlog.h"

/* the limits on the puts of an operation, each of them once */
typedef struct LimitSet
{
	const StoreVersion *v;
	uint32_t n;
	const PrefixLimit *limits[PREFIXLIMIT_MAX_COUNT];
} LimitSet;

#define KEY_PREFIX "limit/"
#define RECORD_VERSION 1

static void uncount_version(StoreVersion *draft, const KvVersion *kv);
static void collect_txn(LimitSet *set, const TxnOp *txn);
static void collect_key(LimitSet *set, Bytes key);
static PrefixLimit *next_limit(const StoreVersion *v, Bytes key, size_t *len);

/* The limit on exactly this prefix, or NULL. */
const PrefixLimit *
prefixlimit_find(const StoreVersion *v, Bytes prefix)
{
	return (const PrefixLimit *) cowtree_get(&v->prefix_limits, prefix);
}

/* Find the limit that leaves the least room after the puts of op. */
TightestLimit
prefixlimit_tightest(const StoreVersion *v, const LogOp *op)
{
	TightestLimit tightest = {.left_bytes = INT64_MAX};
	LimitSet set; /* too large to clear for each put */

	set.v = v;
	set.n = 0;
	if (op->kind == LOGOP_PUT)
		collect_key(&set, op->put.key);
	else if (op->kind == LOGOP_TXN)
		collect_txn(&set, &op->txn);
	for (uint32_t i = 0; i < set.n; i++)
	{
		const PrefixLimit *limit = set.limits[i];
		const uint64_t bytes =
			atomic_load(&limit->used_bytes) +
			prefixsize_cost(v, op, cowitem_key(&limit->item));
		const int64_t left_bytes = limit->max_bytes - (int64_t) bytes;

		if (left_bytes < tightest.left_bytes)
			tightest = (TightestLimit) {limit, left_bytes};
	}
	return tightest;
}

/*
 * Set a limit, or remove it if max_bytes is negative.  For a new limit, all
 * versions under the prefix are visited.  An error leaves the draft unchanged.
 */
ErrCode
prefixlimit_set(StoreVersion *draft, Bytes prefix, int64_t max_bytes)
{
	const PrefixLimit *old = prefixlimit_find(draft, prefix);
	const size_t size = sizeof(PrefixLimit) + prefix.len;

	if (old == NULL && max_bytes < 0)
		return ERR_NO_BYTE_LIMIT;
	if (prefix.len > PREFIXLIMIT_MAX_PREFIX_BYTES)
		return ERR_LIMIT_PREFIX_TOO_LONG;
	if (old == NULL && draft->prefix_limits.nitems >= PREFIXLIMIT_MAX_COUNT)
		return ERR_TOO_MANY_BYTE_LIMITS;
	if (max_bytes < 0)
		cowtree_delete(&draft->prefix_limits, prefix);
	else
	{
		PrefixLimit *limit = store_alloc(size);

		*limit = (PrefixLimit) {
			.item.key_len = (uint32_t) prefix.len,
			.item.key_offset = offsetof(PrefixLimit, prefix),
			.max_bytes = max_bytes,
			.used_bytes = old != NULL ? atomic_load(&old->used_bytes) :
										prefixsize_count(draft, prefix),
		};
		if (prefix.len > 0)
			memcpy(limit->prefix, prefix.data, prefix.len);
		cowtree_put(&draft->prefix_limits, &limit->item);
	}
	if (old != NULL)
		store_retire(old, size);
	return ERR_NONE;
}

/* Add a new version to the used bytes of each limit on its key. */
void
prefixlimit_count_version(StoreVersion *draft, const KvVersion *kv)
{
	PrefixLimit *limit;
	size_t len = 0;

	while ((limit = next_limit(draft, kvversion_key(kv), &len)) != NULL)
		atomic_fetch_add(&limit->used_bytes, prefixsize_of_version(kv));
}

/*
 * Subtract the versions that the compaction just begun has made unreadable.
 * These are the tombstones since the previous compacted revision, and the
 * values that the changes since then have replaced.  No member can have removed
 * them yet, so all members get the same result.
 */
void
prefixlimit_count_compaction(StoreVersion *draft)
{
	const VersionLog *log = &draft->log;

	Assert(log->kept_revision <= draft->previous_compacted);
	if (draft->prefix_limits.nitems == 0)
		return;
	for (uint64_t i = vlog_seek(log, draft->previous_compacted + 1);
		 i < log->end; i++)
	{
		const KvVersion *kv = vlog_get(log, i);
		const KvVersion *replaced = kvversion_prev(kv);

		if (kv->mod_revision > draft->compacted_revision)
			break;
		if (replaced != NULL && !kvversion_is_tombstone(replaced))
			uncount_version(draft, replaced);
		if (kvversion_is_tombstone(kv))
			uncount_version(draft, kv);
	}
}

/* Count everything, after loading the keys. */
void
prefixlimit_recount(StoreVersion *draft)
{
	COWTREE_FOREACH (item, &draft->prefix_limits)
		atomic_store(&((PrefixLimit *) item)->used_bytes,
					 prefixsize_count(draft, cowitem_key(item)));
}

/* Append the row of a prefix.  Without a limit, only the key is appended. */
void
prefixlimit_encode(const StoreVersion *v, Bytes prefix, Buf *key, Buf *record)
{
	const PrefixLimit *limit = prefixlimit_find(v, prefix);

	buf_append(key, KEY_PREFIX, strlen(KEY_PREFIX));
	buf_append(key, prefix.data, prefix.len);
	if (limit == NULL)
		return;
	buf_put_u8(record, RECORD_VERSION);
	buf_put_varint(record, (uint64_t) limit->max_bytes);
}

/* Is this row of the table "auth" a limit? */
bool
prefixlimit_owns_row(Bytes key)
{
	return bytes_has_prefix(key, KEY_PREFIX);
}

/* The limited prefix in the key of such a row. */
Bytes
prefixlimit_row_prefix(Bytes key)
{
	Assert(prefixlimit_owns_row(key));
	return bytes_make(key.data + strlen(KEY_PREFIX),
					  key.len - strlen(KEY_PREFIX));
}

/*
 * Add such a row to the draft, or only check it if draft is NULL.  Returns
 * NULL, or a static text that says why the row is invalid.
 */
const char *
prefixlimit_load(StoreVersion *draft, Bytes key, Bytes record)
{
	const Bytes prefix = prefixlimit_row_prefix(key);
	Cursor cur = cursor_make(record);
	uint8_t version;
	uint64_t max_bytes;

	if (prefix.len > PREFIXLIMIT_MAX_PREFIX_BYTES ||
		!cursor_get_u8(&cur, &version) || version != RECORD_VERSION ||
		!cursor_get_short_varint(&cur, &max_bytes) || max_bytes > INT64_MAX ||
		cursor_left(&cur) != 0)
		return "the record is not a storage limit";
	if (draft != NULL &&
		prefixlimit_set(draft, prefix, (int64_t) max_bytes) != ERR_NONE)
		return "there are too many storage limits";
	return NULL;
}

/* Subtract a version from the used bytes of each limit on its key. */
static void
uncount_version(StoreVersion *draft, const KvVersion *kv)
{
	const uint64_t bytes = prefixsize_of_version(kv);
	PrefixLimit *limit;
	size_t len = 0;

	while ((limit = next_limit(draft, kvversion_key(kv), &len)) != NULL)
	{
		Assert(atomic_load(&limit->used_bytes) >= bytes);
		atomic_fetch_sub(&limit->used_bytes, bytes);
	}
}

/* Add the limits on the puts of both branches. */
static void
collect_txn(LimitSet *set, const TxnOp *txn)
{
	for (uint32_t i = 0; i < txn->nsuccess + txn->nfailure; i++)
	{
		const KvOp *op = i < txn->nsuccess ? &txn->success[i] :
											 &txn->failure[i - txn->nsuccess];

		if (op->kind == KVOP_PUT)
			collect_key(set, op->put.key);
		else if (op->kind == KVOP_TXN)
			collect_txn(set, &op->txn);
	}
}

/* Add the limits on one key. */
static void
collect_key(LimitSet *set, Bytes key)
{
	const PrefixLimit *limit;
	size_t len = 0;

	while ((limit = next_limit(set->v, key, &len)) != NULL)
	{
		uint32_t i = 0;

		while (i < set->n && set->limits[i] != limit)
			i++;
		Assert(i < lengthof(set->limits));
		if (i == set->n)
			set->limits[set->n++] = limit;
	}
}

/*
 * The next of the nested limits on a key, or NULL.  *len must start at 0.
 *
 * Each search finds the first limit that begins with *len bytes of the key.
 * Any further limit on the key is longer than the part which that one shares
 * with the key.
 */
static PrefixLimit *
next_limit(const StoreVersion *v, Bytes key, size_t *len)
{
	while (*len <= key.len)
	{
		const Bytes start = bytes_make(key.data, *len);
		CowCursor cursor;
		PrefixLimit *limit =
			(PrefixLimit *) cowtree_seek(&v->prefix_limits, &cursor, start);
		size_t common = *len;

		if (limit == NULL ||
			!bytes_begin_with(cowitem_key(&limit->item), start))
			break;
		while (common < size_min(key.len, limit->item.key_len) &&
			   key.data[common] == limit->prefix[common])
			common++;
		*len = common + 1;
		if (common == limit->item.key_len)
			return limit;
	}
	return NULL;
}
