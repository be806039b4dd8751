/*
 * write.c
 *    Changing keys: put, delete range, revoke, and loading at start.
 *
 * A change leaves the existing versions of a key as they are.  It makes a new
 * version, links it to the newest one so far, and puts it into the draft's key
 * tree instead of that one.  Old versions remain reachable as history until
 * compact.c removes them, so nothing is retired here.
 *
 * Thread: apply (or the loader before it), which can decrypt every value.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/pbwire.h"

/* this layer and below */
#include "mvcc_internal.h"
#include "state/lease/lease.h"
#include "state/mvcc/author.h"
#include "state/mvcc/prefixlimit.h"
#include "state/mvcc/valuecipher.h"
#include "state/mvcc/vlog.h"

/* PutResponse, DeleteRangeResponse */
enum
{
	PUT_PREV_KV = 2,
	DELETE_DELETED = 2,
	DELETE_PREV_KVS = 3
};

static KvVersion *version_create(Bytes key, size_t value_len);
static KvVersion *version_from_record(StoreVersion *draft,
									  const KvRecord *record);
static const KvVersion *version_link(StoreVersion *draft, KvVersion *kv);
static void version_stamp(MvccWrite *w, KvVersion *kv);
static void version_attribute(StoreVersion *draft, KvVersion *kv,
							  const Attribution *attribution);
static void version_announce(const MvccWrite *w, const KvVersion *kv);
static void lease_moves(StoreVersion *draft, const KvVersion *before,
						const KvVersion *kv);
static void delete_key(MvccWrite *w, const KvVersion *before);
static bool lives(const KvVersion *kv);

/* sink may be NULL. All changes of the entry get the same revision. */
void
mvcc_write_begin(MvccWrite *w, StoreVersion *draft, const MvccSink *sink,
				 MemContext *scratch)
{
	Assert(draft->kv_revision >= draft->compacted_revision);
	*w = (MvccWrite) {
		.draft = draft,
		.sink = sink,
		.scratch = scratch,
		.revision = draft->kv_revision + 1,
	};
}

void
mvcc_write_end(MvccWrite *w)
{
	Assert(w->draft->kv_revision == w->revision - 1);
	if (w->next_sub > 0)
		w->draft->kv_revision = w->revision;
}

/*
 * Returns ERR_LEASE_NOT_FOUND or ERR_KEY_NOT_FOUND, or puts the key.  Thread:
 * apply.
 */
ErrCode
mvcc_put(MvccWrite *w, const PutOp *op, Buf *out)
{
	const ErrCode error = mvcc_put_check_single(w->draft, op);

	if (error == ERR_NONE)
		mvcc_put_checked(w, op, out);
	return error;
}

/*
 * mvcc_put_check() for a put outside a transaction, where etcd checks the lease
 * before the key.
 */
ErrCode
mvcc_put_check_single(const StoreVersion *v, const PutOp *op)
{
	if (op->lease != 0 && !lease_exists(v, op->lease))
		return ERR_LEASE_NOT_FOUND;
	return mvcc_put_check(v, op, 0);
}

/*
 * Everything about a put that can fail.  v is the state before the put, and
 * lease_revision is as in TxnOp.
 */
ErrCode
mvcc_put_check(const StoreVersion *v, const PutOp *op, int64_t lease_revision)
{
	if ((op->ignore_value || op->ignore_lease) &&
		mvcc_get(v, op->key, 0) == NULL)
		return ERR_KEY_NOT_FOUND;
	if (op->lease != 0 &&
		lease_find_since(v, op->lease, lease_revision) == NULL)
		return ERR_LEASE_NOT_FOUND;
	return ERR_NONE;
}

/* Put a key.  The caller has called mvcc_put_check(), so this cannot fail. */
void
mvcc_put_checked(MvccWrite *w, const PutOp *op, Buf *out)
{
	const KvVersion *before = NULL;
	Buf kept = {0};
	Bytes value = op->value;
	int64_t lease = op->lease;
	KvVersion *kv;

	if (op->ignore_value || op->ignore_lease)
	{
		/*
		 * The key existed when the check ran.  Only a delete in the same
		 * transaction could have removed it, and command refuses such a
		 * transaction.  If one is in the log all the same, the key begins anew
		 * with an empty value; the member must not end here.
		 */
		before = mvcc_get(w->draft, op->key, 0);
		if (op->ignore_value && before != NULL)
			(void) valuecipher_read(before, &kept);
		if (op->ignore_value)
			value = buf_bytes(&kept);
		if (op->ignore_lease)
			lease = before != NULL ? before->lease : 0;
	}
	kv = version_create(op->key, value.len);
	version_stamp(w, kv);
	valuecipher_write(w->draft, kv, value);
	buf_free(&kept);
	before = version_link(w->draft, kv);
	if (!lives(before))
		before = NULL;
	kv->create_revision =
		before != NULL ? before->create_revision : w->revision;
	kv->version = before != NULL ? before->version + 1 : 1;
	kv->lease = lease;
	w->counts.puts++;
	w->counts.put_bytes += op->key.len + value.len;
	lease_moves(w->draft, before, kv);
	version_announce(w, kv);
	if (out != NULL && op->prev_kv && before != NULL)
		(void) mvcc_put_kv_field(out, PUT_PREV_KV, before, false);
}

/* Would a delete of this range find a live key? */
bool
mvcc_has_keys(const StoreVersion *v, const KeyRange *range)
{
	ReadBudget unlimited = {0};
	RangeScan scan;

	mvcc_scan_begin(&scan, v, range, 0, &unlimited);
	return mvcc_scan_next(&scan) != NULL;
}

/*
 * Delete the live keys of a range, each with a tombstone.  Returns their
 * number.
 */
int64_t
mvcc_delete_range(MvccWrite *w, const DeleteOp *op, Buf *out)
{
	ReadBudget unlimited = {0};
	RangeScan scan;
	const KvVersion *kv;
	const KvVersion **victims = NULL;
	size_t n = 0;
	uint32_t cap = 0;

	w->counts.deletes++;
	/*
	 * list the keys first: a cursor becomes invalid when its tree is changed
	 */
	mvcc_scan_begin(&scan, w->draft, &op->range, 0, &unlimited);
	while ((kv = mvcc_scan_next(&scan)) != NULL)
	{
		array_reserve(w->scratch, victims, cap, n + 1);
		victims[n++] = kv;
	}
	for (size_t i = 0; i < n; i++)
	{
		if (victims[i]->lease != 0)
			lease_detach(w->draft, victims[i]->lease,
						 kvversion_key(victims[i]));
		delete_key(w, victims[i]);
	}

	if (out != NULL)
		pbwire_put_int(out, DELETE_DELETED, (int64_t) n);
	for (size_t i = 0; out != NULL && op->prev_kv && i < n; i++)
		(void) mvcc_put_kv_field(out, DELETE_PREV_KVS, victims[i], false);
	return (int64_t) n;
}

/* The caller has checked that the lease exists. */
int64_t
mvcc_revoke_lease(MvccWrite *w, int64_t id)
{
	const LeaseEntry *lease = lease_find(w->draft, id);
	LeaseKeyCursor cursor;
	const KvVersion *kv;
	int64_t n = 0;

	Assert(lease != NULL);
	/*
	 * delete_key() leaves the keys attached, so the cursor over them stays
	 * valid
	 */
	for (kv = lease_keys_seek(lease, &cursor, BYTES_EMPTY); kv != NULL;
		 kv = lease_keys_next(&cursor))
	{
		delete_key(w, kv);
		n++;
	}
	lease_remove(w->draft, id);
	return n;
}

/* Like a put or a delete, but the record supplies all numbers. */
const KvVersion *
mvcc_import_version(StoreVersion *draft, const KvRecord *record,
					const MvccSink *sink)
{
	const MvccWrite w = {
		.draft = draft, .sink = sink, .revision = record->mod_revision};
	KvVersion *kv = version_from_record(draft, record);
	const KvVersion *before = version_link(draft, kv);

	Assert(kv->mod_revision >= draft->kv_revision);
	Assert(kv->mod_revision > draft->compacted_revision);
	if (!lives(before))
		before = NULL;
	lease_moves(draft, before, kv);
	version_announce(&w, kv);
	draft->kv_revision = kv->mod_revision;
	return before;
}

/*
 * Add a version from the table of versions. kv_revision of the draft follows.
 */
void
mvcc_load_version(StoreVersion *draft, const KvRecord *record)
{
	KvVersion *kv = version_from_record(draft, record);

	version_link(draft, kv);
	vlog_append(&draft->log, kv);
	if (draft->kv_revision < kv->mod_revision)
		draft->kv_revision = kv->mod_revision;
}

const char *
mvcc_load(StoreVersion *draft, Bytes key, Bytes record)
{
	const VersionLog *log = &draft->log;
	const KvVersion *last;
	KvRecord kv;
	const char *reason = kvrecord_read(key, record, draft->kv_revision, &kv);

	if (reason != NULL)
		return reason;
	last = log->end > log->first ? vlog_get(log, log->end - 1) : NULL;
	if (last != NULL && (kv.mod_revision < last->mod_revision ||
						 (kv.mod_revision == last->mod_revision &&
						  kv.sub_revision <= last->sub_revision)))
		return "an earlier record has a later revision";
	mvcc_load_version(draft, &kv);
	return NULL;
}

/* ---- one version ---- */

/* A version with its key, and room for the value; the other fields are 0. */
static KvVersion *
version_create(Bytes key, size_t value_len)
{
	KvVersion *kv = store_alloc(kvversion_alloc_size(key.len, value_len));

	Assert(key.len <= UINT32_MAX && value_len <= UINT32_MAX);
	memset(kv, 0, KVVERSION_HEADER_BYTES);
	kv->item.key_len = (uint32_t) key.len;
	kv->item.key_offset = KVVERSION_HEADER_BYTES;
	kv->value_len = (uint32_t) value_len;
	if (key.len > 0)
		memcpy(kv->bytes, key.data, key.len);
	return kv;
}

/* A complete version, which is in neither the tree nor the log yet. */
static KvVersion *
version_from_record(StoreVersion *draft, const KvRecord *record)
{
	KvVersion *kv = version_create(record->key, record->value.len);

	kv->item.is_tombstone = record->version == 0;
	kv->mod_revision = record->mod_revision;
	kv->sub_revision = record->sub_revision;
	kv->create_revision = record->create_revision;
	kv->version = record->version;
	kv->lease = record->lease;
	version_attribute(draft, kv, &record->attribution);
	valuecipher_write(draft, kv, record->value);
	return kv;
}

/*
 * Make a version the newest of its key.  Returns the newest one before, or
 * NULL.
 *
 * The caller may fill in other fields afterwards, since no reader sees the
 * draft.  So one descent into the tree is enough for a put that depends on the
 * version before.
 */
static const KvVersion *
version_link(StoreVersion *draft, KvVersion *kv)
{
	const CowItem *former = cowtree_put(&draft->keys, &kv->item);
	const KvVersion *before =
		former != NULL ? kvversion_from_item(former) : NULL;

	atomic_init(&kv->prev, before);
	draft->live_bytes += author_version_quota_bytes(kv);
	if (kv->item.is_tombstone)
		draft->history_bytes += kvversion_size(kv);
	else
		draft->tombstones_due += KVVERSION_QUOTA_BYTES + kv->item.key_len;
	if (lives(before))
	{
		draft->tombstones_due -= KVVERSION_QUOTA_BYTES + kv->item.key_len;
		draft->history_bytes += kvversion_size(before);
	}
	if (draft->longest_key < kv->item.key_len)
		draft->longest_key = kv->item.key_len;
	return before;
}

/* Give a version its position in the order of all versions, and its author. */
static void
version_stamp(MvccWrite *w, KvVersion *kv)
{
	kv->mod_revision = w->revision;
	kv->sub_revision = w->next_sub++;
	version_attribute(w->draft, kv, &w->attribution);
}

/*
 * Set the time and the author of a version that is not yet in the log.  A
 * tombstone takes them from the previous change of its revision (kvrecord.h).
 */
static void
version_attribute(StoreVersion *draft, KvVersion *kv,
				  const Attribution *attribution)
{
	const VersionLog *log = &draft->log;
	const KvVersion *last = kv->sub_revision > 0 && log->end > log->first ?
								vlog_get(log, log->end - 1) :
								NULL;

	if (kv->item.is_tombstone && last != NULL &&
		last->mod_revision == kv->mod_revision)
		author_share(kv, last);
	else
		author_set(draft, kv, attribution);
}

/* Append a complete version to the version log, and tell the sink. */
static void
version_announce(const MvccWrite *w, const KvVersion *kv)
{
	Assert(kv->mod_revision == w->revision);
	vlog_append(&w->draft->log, kv);
	if (unlikely(w->draft->prefix_limits.nitems > 0))
		prefixlimit_count_version(w->draft, kv);
	if (w->sink != NULL && w->sink->on_version != NULL)
		w->sink->on_version(w->sink->arg, kv);
}

/*
 * Detach the key from the lease it had, and attach it to its new one. before:
 * the version that lived until now, or NULL.
 */
static void
lease_moves(StoreVersion *draft, const KvVersion *before, const KvVersion *kv)
{
	if (before != NULL && before->lease != 0 && before->lease != kv->lease)
		lease_detach(draft, before->lease, kvversion_key(kv));
	/* mvcc_put_check() has found the lease */
	if (kv->lease != 0)
		(void) lease_attach(draft, kv);
}

/* Add a tombstone.  The caller detaches the key from its lease. */
static void
delete_key(MvccWrite *w, const KvVersion *before)
{
	KvVersion *tombstone = version_create(kvversion_key(before), 0);

	Assert(lives(before));
	tombstone->item.is_tombstone = true;
	version_stamp(w, tombstone);
	version_link(w->draft, tombstone);
	version_announce(w, tombstone);
}

/* True for a version that is not NULL and not a tombstone. */
static bool
lives(const KvVersion *kv)
{
	return kv != NULL && !kvversion_is_tombstone(kv);
}
