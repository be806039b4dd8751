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
 *
 * Apply decides by the used bytes, so a compaction must lower them at once, and
 * writers wait meanwhile.  To keep that short, each limit adds up in advance
 * what each section of the version log makes obsolete.  A compaction visits
 * only the versions of the section in which it ends.  The sections differ among
 * members, but the result does not.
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
#define SECTION_VERSIONS PREFIXLIMIT_SECTION_VERSIONS

static void count_all(const StoreVersion *draft, PrefixLimit *limit);
static void uncount_sections(PrefixLimit *limit, uint64_t end_section);
static void uncount_change(StoreVersion *draft, const KvVersion *kv);
static uint64_t position_after(const VersionLog *log, int64_t revision);
static uint64_t section_of(const VersionLog *log, const KvVersion *kv);
static uint64_t obsoleted_by(const StoreVersion *v, const KvVersion *kv);
static void obsolete_add(ObsoleteBytes *obsolete, uint64_t section,
						 uint64_t bytes);
static void obsolete_free(const ObsoleteBytes *obsolete);
static void collect_txn(LimitSet *set, const TxnOp *txn);
static void collect_key(LimitSet *set, Bytes key);
static PrefixLimit *next_limit(const StoreVersion *v, Bytes key, size_t *len);

/* The limit on exactly this prefix, or NULL. */
const PrefixLimit *
prefixlimit_find(const StoreVersion *v, Bytes prefix)
{
	return (const PrefixLimit *) cowtree_get(&v->prefix_limits, prefix);
}

/* Find the limit that leaves the least room after the writer's puts. */
TightestLimit
prefixlimit_tightest(const StoreVersion *v, const Identity *writer,
					 const LogOp *op)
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
			prefixsize_cost(v, writer, op, cowitem_key(&limit->item));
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
	{
		obsolete_free(&old->obsolete);
		cowtree_delete(&draft->prefix_limits, prefix);
	}
	else
	{
		PrefixLimit *limit = store_alloc_stamped(size);

		*limit = (PrefixLimit) {
			.item.key_len = (uint32_t) prefix.len,
			.item.key_offset = offsetof(PrefixLimit, prefix),
			.max_bytes = max_bytes,
		};
		if (prefix.len > 0)
			memcpy(limit->prefix, prefix.data, prefix.len);
		if (old == NULL)
			count_all(draft, limit);
		else
		{
			atomic_init(&limit->used_bytes, atomic_load(&old->used_bytes));
			limit->obsolete = old->obsolete;
		}
		cowtree_put(&draft->prefix_limits, &limit->item);
	}
	if (old != NULL)
		store_retire_stamped(old, size);
	return ERR_NONE;
}

/* Count the last version of the version log for each limit on its key. */
void
prefixlimit_count_version(StoreVersion *draft, const KvVersion *kv)
{
	PrefixLimit *limit;
	size_t len = 0;

	while ((limit = next_limit(draft, kvversion_key(kv), &len)) != NULL)
	{
		atomic_fetch_add(&limit->used_bytes, prefixsize_of_version(draft, kv));
		obsolete_add(&limit->obsolete, (draft->log.end - 1) / SECTION_VERSIONS,
					 obsoleted_by(draft, kv));
	}
}

/* Subtract the versions that the compaction just begun has made unreadable. */
void
prefixlimit_count_compaction(StoreVersion *draft)
{
	const VersionLog *log = &draft->log;
	const uint64_t begin = position_after(log, draft->previous_compacted);
	const uint64_t end = position_after(log, draft->compacted_revision);

	Assert(log->kept_revision <= draft->previous_compacted);
	if (draft->prefix_limits.nitems == 0)
		return;
	COWTREE_FOREACH (item, &draft->prefix_limits)
		uncount_sections((PrefixLimit *) item, end / SECTION_VERSIONS);
	for (uint64_t i = size_max(begin, end - end % SECTION_VERSIONS); i < end;
		 i++)
		uncount_change(draft, vlog_get(log, i));
}

/* Count everything, after loading the keys or raising the data format. */
void
prefixlimit_recount(StoreVersion *draft)
{
	COWTREE_FOREACH (item, &draft->prefix_limits)
		count_all(draft, (PrefixLimit *) item);
}

/* Append the record of a limit. */
void
prefixlimit_save(const StoreVersion *v, const CowItem *item, Buf *out)
{
	buf_put_u8(out, RECORD_VERSION);
	buf_put_varint(out,
				   (uint64_t) container_of(item, PrefixLimit, item)->max_bytes);
}

/* The limited prefix in the key of its row. */
Bytes
prefixlimit_row_prefix(Bytes key)
{
	Assert(bytes_has_prefix(key, KEY_PREFIX));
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

/* Count the versions that the last compaction has left readable. */
static void
count_all(const StoreVersion *draft, PrefixLimit *limit)
{
	const Bytes prefix = cowitem_key(&limit->item);
	const uint64_t begin =
		position_after(&draft->log, draft->compacted_revision);
	uint64_t bytes = 0;
	CowCursor cursor;

	obsolete_free(&limit->obsolete);
	limit->obsolete =
		(ObsoleteBytes) {.first_section = begin / SECTION_VERSIONS};
	for (const CowItem *item = cowtree_seek(&draft->keys, &cursor, prefix);
		 item != NULL && bytes_begin_with(cowitem_key(item), prefix);
		 item = cowtree_next(&cursor))
	{
		const KvVersion *kv = kvversion_from_item(item);

		for (; kv != NULL && kv->mod_revision > draft->compacted_revision;
			 kv = kvversion_prev(kv))
		{
			bytes += prefixsize_of_version(draft, kv);
			if (obsoleted_by(draft, kv) > 0)
				obsolete_add(&limit->obsolete, section_of(&draft->log, kv),
							 obsoleted_by(draft, kv));
		}
		if (kv != NULL && !kvversion_is_tombstone(kv))
			bytes += prefixsize_of_version(draft, kv);
	}
	atomic_store(&limit->used_bytes, bytes);
}

/* Subtract and forget the sums of all sections before this one. */
static void
uncount_sections(PrefixLimit *limit, uint64_t end_section)
{
	ObsoleteBytes *obsolete = &limit->obsolete;
	const uint64_t n = end_section - obsolete->first_section;

	Assert(end_section >= obsolete->first_section);
	for (size_t i = 0; i < obsolete->nsums; i++)
	{
		if (i < n)
			atomic_fetch_sub(&limit->used_bytes, obsolete->sums[i]);
		obsolete->sums[i] = i + n < obsolete->nsums ? obsolete->sums[i + n] : 0;
	}
	obsolete->first_section = end_section;
}

/* Subtract what a version of the first section has made obsolete. */
static void
uncount_change(StoreVersion *draft, const KvVersion *kv)
{
	const uint64_t bytes = obsoleted_by(draft, kv);
	PrefixLimit *limit;
	size_t len = 0;

	while (bytes > 0 &&
		   (limit = next_limit(draft, kvversion_key(kv), &len)) != NULL)
	{
		Assert(limit->obsolete.nsums > 0 && limit->obsolete.sums[0] >= bytes);
		limit->obsolete.sums[0] -= bytes;
		atomic_fetch_sub(&limit->used_bytes, bytes);
	}
}

/* The position of the first version with a later revision, or the end. */
static uint64_t
position_after(const VersionLog *log, int64_t revision)
{
	return revision < INT64_MAX ? vlog_seek(log, revision + 1) : log->end;
}

/* Binary search for the section of a version that is in the log. */
static uint64_t
section_of(const VersionLog *log, const KvVersion *kv)
{
	uint64_t low = log->first / SECTION_VERSIONS;
	uint64_t high = (log->end - 1) / SECTION_VERSIONS;

	Assert(log->first < log->end);
	while (low < high)
	{
		const uint64_t middle = high - (high - low) / 2;
		const KvVersion *first = vlog_get(log, middle * SECTION_VERSIONS);

		if (first->mod_revision != kv->mod_revision ?
				first->mod_revision < kv->mod_revision :
				first->sub_revision <= kv->sub_revision)
			low = middle;
		else
			high = middle - 1;
	}
	return low;
}

/*
 * The bytes that stop counting when a compaction reaches this version: the
 * value that it replaced, and the version itself if it is a tombstone.  No
 * member removes either of them before that compaction.
 */
static uint64_t
obsoleted_by(const StoreVersion *v, const KvVersion *kv)
{
	const KvVersion *replaced = kvversion_prev(kv);
	uint64_t bytes =
		kvversion_is_tombstone(kv) ? prefixsize_of_version(v, kv) : 0;

	if (replaced != NULL && !kvversion_is_tombstone(replaced))
		bytes += prefixsize_of_version(v, replaced);
	return bytes;
}

/* Add to the sum of a section.  The array grows as needed. */
static void
obsolete_add(ObsoleteBytes *obsolete, uint64_t section, uint64_t bytes)
{
	const uint64_t at = section - obsolete->first_section;

	Assert(section >= obsolete->first_section);
	if (at >= obsolete->nsums)
	{
		const ObsoleteBytes old = *obsolete;

		obsolete->nsums = 2 * (at + 1);
		obsolete->sums = store_alloc(obsolete->nsums * sizeof(*old.sums));
		for (size_t i = 0; i < obsolete->nsums; i++)
			obsolete->sums[i] = i < old.nsums ? old.sums[i] : 0;
		obsolete_free(&old);
	}
	obsolete->sums[at] += bytes;
}

/* Free the sums at once, because no reader uses them. */
static void
obsolete_free(const ObsoleteBytes *obsolete)
{
	if (obsolete->nsums > 0)
		store_free(obsolete->sums, obsolete->nsums * sizeof(*obsolete->sums));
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
