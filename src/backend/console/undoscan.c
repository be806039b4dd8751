/*
 * undoscan.c
 *    Finds the keys that RESTORE or UNDO REVISION has to change.
 *
 * Each key is examined on the newest version of the store, and nothing stays
 * pinned.  The result is still consistent, because the state at the target
 * revision never changes, and keys that change during the scan are skipped.
 */
#include "server.h"

/* this layer and below */
#include "authn/valuekeys.h"
#include "authz/authorize.h"
#include "state/lease/lease.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/valuecipher.h"
#include "state/mvcc/vlog.h"
#include "undoscan.h"

/* one call of undoscan_read() */
typedef struct Reading
{
	const UndoScan *scan;
	const StoreVersion *v;
	MemContext *mcx;
	UndoItem *item;
} Reading;

static ErrCode read_in_range(const Reading *r, const UndoPosition *position);
static ErrCode read_in_revision(const Reading *r, const UndoPosition *position);
static ErrCode examine(const Reading *r, const KvVersion *newest);
static void choose_action(const Reading *r, const KvVersion *newest,
						  const KvVersion *old);

/*
 * Examine the key that follows a position.  The item is allocated in mcx.
 * Fails with ERR_COMPACTED, ERR_PERMISSION_DENIED, ERR_NO_VALUE_KEY or
 * ERR_TIMEOUT.
 */
ErrCode
undoscan_read(const UndoScan *scan, const UndoPosition *position,
			  MemContext *mcx, UndoItem *item)
{
	const Reading r = {scan, store_pin(), mcx, item};
	ErrCode error;

	*item = (UndoItem) {0};
	if (scan->target_rev < r.v->compacted_revision)
		error = ERR_COMPACTED;
	else if (scan->keys != NULL)
		error = read_in_range(&r, position);
	else
		error = read_in_revision(&r, position);
	store_unpin();
	return valuekeys_refine_error(error);
}

/* Set a position.  The key is copied. */
void
undoscan_move(UndoPosition *position, uint64_t nkeys, Bytes key)
{
	position->nkeys = nkeys;
	position->key.len = 0;
	buf_append(&position->key, key.data, key.len);
}

/* Does the user have READ on this key in this version? */
bool
undoscan_may_read(const UndoScan *scan, const StoreVersion *v, Bytes key)
{
	AccessOp read = {.need = NEED_READ,
					 .range = {.kind = KEYRANGE_POINT, .begin = key}};

	return authorize(v, scan->reader, &(AccessList) {.ops = &read, .n = 1}) ==
		   ERR_NONE;
}

/* RESTORE: the next key of the range, which may be a deleted one. */
static ErrCode
read_in_range(const Reading *r, const UndoPosition *position)
{
	const Bytes last = buf_bytes(&position->key);
	CowCursor cursor;
	const CowItem *next =
		cowtree_seek(&r->v->keys, &cursor,
					 position->nkeys > 0 ? last : r->scan->keys->begin);

	if (next != NULL && bytes_equal(cowitem_key(next), last))
		next = cowtree_next(&cursor);
	r->item->is_end =
		next == NULL || keyrange_is_past(r->scan->keys, cowitem_key(next));
	return r->item->is_end ? ERR_NONE : examine(r, kvversion_from_item(next));
}

/* UNDO REVISION: the key of the revision's next change. */
static ErrCode
read_in_revision(const Reading *r, const UndoPosition *position)
{
	const VersionLog *log = &r->v->log;
	const int64_t revision = r->scan->target_rev + 1;
	const uint64_t at = vlog_seek(log, revision) + position->nkeys;
	const KvVersion *kv = at < log->end ? vlog_get(log, at) : NULL;
	const KvVersion *before;

	r->item->is_end = kv == NULL || kv->mod_revision != revision;
	if (r->item->is_end)
		return ERR_NONE;
	/* a revision that was imported from etcd can have changed a key twice */
	before = kvversion_prev(kv);
	if (before != NULL && before->mod_revision == revision)
		return ERR_NONE;
	return examine(
		r, kvversion_from_item(cowtree_get(&r->v->keys, kvversion_key(kv))));
}

/* Compare the newest version of a key with the one at the target revision. */
static ErrCode
examine(const Reading *r, const KvVersion *newest)
{
	const Bytes key = kvversion_key(newest);
	const KvVersion *old;
	Buf value = {.mcx = r->mcx};
	bool may_be_equal;
	int order = 1;

	r->item->change.key = mcx_bytes_dup(r->mcx, key);
	if (newest->mod_revision <= r->scan->target_rev)
		return ERR_NONE;
	if (!undoscan_may_read(r->scan, r->v, key))
		return ERR_PERMISSION_DENIED;
	Assert(r->scan->target_rev > 0);
	old = mvcc_get(r->v, key, r->scan->target_rev);
	if (old == NULL && kvversion_is_tombstone(newest))
		return ERR_NONE;
	may_be_equal = old != NULL && !kvversion_is_tombstone(newest) &&
				   old->lease == newest->lease &&
				   old->value_len == newest->value_len;
	if (old != NULL && (may_be_equal || r->scan->needs_values) &&
		!valuecipher_read(old, &value))
		return ERR_NO_VALUE_KEY;
	if (may_be_equal && !valuecipher_compare(newest, buf_bytes(&value), &order))
		return ERR_NO_VALUE_KEY;
	if (order == 0)
		return ERR_NONE;
	r->item->change.value = buf_bytes(&value);
	choose_action(r, newest, old);
	return ERR_NONE;
}

/* Complete the item of a key that differs.  old is NULL if it did not exist. */
static void
choose_action(const Reading *r, const KvVersion *newest, const KvVersion *old)
{
	UndoItem *item = r->item;
	KeyChange *change = &item->change;

	item->differs = true;
	item->restored_rev = old != NULL ? old->mod_revision : 0;
	item->bytes =
		keychange_bytes(change->key.len, old != NULL ? old->value_len : 0);
	change->mod_revision = newest->mod_revision;
	change->lease = old != NULL ? old->lease : 0;
	change->lease_revision = change->lease != 0 ? r->scan->target_rev : 0;
	change->action = KEYACTION_SKIP;
	if (newest->mod_revision > r->scan->last_rev)
		item->skip_reason = SKIP_CHANGED_LATER;
	else if (change->lease != 0 && !lease_exists(r->v, change->lease))
		item->skip_reason = SKIP_LEASE_GONE;
	else if (change->lease != 0 &&
			 lease_find_since(r->v, change->lease, r->scan->target_rev) == NULL)
		item->skip_reason = SKIP_LEASE_REUSED;
	else if (item->bytes > r->scan->max_bytes)
		item->skip_reason = SKIP_TOO_LARGE;
	else if (old == NULL)
		change->action = KEYACTION_DELETE;
	else
		change->action = kvversion_is_tombstone(newest) ? KEYACTION_CREATE :
														  KEYACTION_UPDATE;
}
