/*
 * prefixsize.c
 *    Counts the bytes that are stored under chosen prefixes, history included.
 *
 * Each such prefix has a counter, which is an item of a tree in the
 * StoreVersion.  The counters follow from the keys, so they are not on disk.
 * All StoreVersions share a counter, and its count changes in place: a put
 * copies nothing for it.
 */
#include "server.h"

/* this layer and below */
#include "state/lease/lease.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/prefixsize.h"

/*
 * What a version counts beside key and value.  Apply decides by this number,
 * so it must not follow sizeof(KvVersion).
 */
#define VERSION_BYTES 64

typedef struct PrefixSize
{
	CowItem item;			/* the prefix */
	_Atomic uint64_t bytes; /* written by the apply thread, read by all */
	bool is_wanted;			/* apply thread only */
	uint8_t prefix[];
} PrefixSize;

/* a walk over the puts of an operation */
typedef struct Costing
{
	const StoreVersion *v;
	Bytes prefix;
	bool counts_tombstones;
} Costing;

static uint64_t op_cost(Costing *costing, const LogOp *op);
static uint64_t txn_cost(Costing *costing, const TxnOp *txn);
static uint64_t branch_cost(Costing *costing, const KvOp *ops, uint32_t n);
static uint64_t put_cost(Costing *costing, const PutOp *put);
static uint64_t count_prefix(const StoreVersion *v, Bytes prefix);
static uint64_t version_bytes(const KvVersion *kv);
static size_t common_length(Bytes a, Bytes b);

uint64_t
prefixsize_read(const StoreVersion *v, Bytes prefix)
{
	const PrefixSize *size =
		(const PrefixSize *) cowtree_get(&v->prefix_sizes, prefix);

	return size == NULL ? 0 : atomic_load(&size->bytes);
}

uint64_t
prefixsize_cost(const StoreVersion *v, const LogOp *op, Bytes prefix)
{
	return op_cost(&(Costing) {.v = v, .prefix = prefix}, op);
}

/*
 * An overwrite needs no further tombstone, but finding that out costs a search.
 */
uint64_t
prefixsize_claim(const StoreVersion *v, const LogOp *op)
{
	if (op->kind == LOGOP_LEASE_GRANT)
		return LEASE_LIVE_BYTES;
	return op_cost(&(Costing) {.v = v, .counts_tombstones = true}, op);
}

void
prefixsize_want(StoreVersion *draft, Bytes prefix)
{
	PrefixSize *size = (PrefixSize *) cowtree_get(&draft->prefix_sizes, prefix);

	if (size == NULL)
	{
		size = store_alloc(sizeof(*size) + prefix.len);
		size->item = (CowItem) {
			.key_len = (uint32_t) prefix.len,
			.key_offset = offsetof(PrefixSize, prefix),
		};
		if (prefix.len > 0)
			memcpy(size->prefix, prefix.data, prefix.len);
		atomic_init(&size->bytes, count_prefix(draft, prefix));
		cowtree_put(&draft->prefix_sizes, &size->item);
	}
	size->is_wanted = true;
}

/*
 * Drop the counters that prefixsize_want() has not named since the last call.
 */
void
prefixsize_drop_unwanted(StoreVersion *draft)
{
	CowCursor cursor;
	const CowItem *item =
		cowtree_seek(&draft->prefix_sizes, &cursor, BYTES_EMPTY);

	while (item != NULL)
	{
		PrefixSize *size = (PrefixSize *) item;
		Bytes prefix = cowitem_key(item);

		if (size->is_wanted)
		{
			size->is_wanted = false;
			item = cowtree_next(&cursor);
			continue;
		}
		cowtree_delete(&draft->prefix_sizes, prefix);
		item = cowtree_seek(&draft->prefix_sizes, &cursor, prefix);
		store_retire(size, sizeof(*size) + prefix.len);
	}
}

/*
 * Prefixes may be nested, so several counters may count the version.  Each
 * search finds the first counter that begins with len bytes of the key.  Any
 * further counter of the key is longer than the part which that one shares with
 * the key.
 */
void
prefixsize_add(StoreVersion *draft, const KvVersion *kv)
{
	Bytes key = kvversion_key(kv);
	size_t common;

	for (size_t len = 0; len <= key.len; len = common + 1)
	{
		CowCursor cursor;
		PrefixSize *size = (PrefixSize *) cowtree_seek(
			&draft->prefix_sizes, &cursor, bytes_make(key.data, len));

		if (size == NULL)
			return;
		common = common_length(cowitem_key(&size->item), key);
		if (common < len)
			return;
		if (common == size->item.key_len)
			atomic_fetch_add(&size->bytes, version_bytes(kv));
	}
}

/*
 * XXX Writers wait meanwhile.  That hurts with millions of versions under
 * limited prefixes.
 */
void
prefixsize_recount(StoreVersion *draft)
{
	COWTREE_FOREACH (item, &draft->prefix_sizes)
		atomic_store(&((PrefixSize *) item)->bytes,
					 count_prefix(draft, cowitem_key(item)));
}

static uint64_t
op_cost(Costing *costing, const LogOp *op)
{
	if (op->kind == LOGOP_PUT)
		return put_cost(costing, &op->put);
	return op->kind == LOGOP_TXN ? txn_cost(costing, &op->txn) : 0;
}

static uint64_t
txn_cost(Costing *costing, const TxnOp *txn)
{
	uint64_t success = branch_cost(costing, txn->success, txn->nsuccess);
	uint64_t failure = branch_cost(costing, txn->failure, txn->nfailure);

	return success > failure ? success : failure;
}

static uint64_t
branch_cost(Costing *costing, const KvOp *ops, uint32_t n)
{
	uint64_t cost = 0;

	for (uint32_t i = 0; i < n; i++)
	{
		if (ops[i].kind == KVOP_PUT)
			cost += put_cost(costing, &ops[i].put);
		else if (ops[i].kind == KVOP_TXN)
			cost += txn_cost(costing, &ops[i].txn);
	}
	return cost;
}

/* A put with ignore_value is short, but stores the old value once more. */
static uint64_t
put_cost(Costing *costing, const PutOp *put)
{
	uint64_t bare = VERSION_BYTES + put->key.len;
	const KvVersion *old;

	if (common_length(costing->prefix, put->key) < costing->prefix.len)
		return 0;
	old = put->ignore_value ? mvcc_get(costing->v, put->key, 0) : NULL;
	return (costing->counts_tombstones ? 2 * bare : bare) +
		   (old != NULL ? old->value_len : put->value.len);
}

static uint64_t
count_prefix(const StoreVersion *v, Bytes prefix)
{
	uint64_t bytes = 0;
	CowCursor cursor;

	for (const CowItem *item = cowtree_seek(&v->keys, &cursor, prefix);
		 item != NULL && common_length(prefix, cowitem_key(item)) == prefix.len;
		 item = cowtree_next(&cursor))
	{
		const KvVersion *kv = kvversion_from_item(item);

		for (; kv != NULL && kv->mod_revision > v->compacted_revision;
			 kv = kvversion_prev(kv))
			bytes += version_bytes(kv);
		if (kv != NULL && !kvversion_is_tombstone(kv))
			bytes += version_bytes(kv);
	}
	return bytes;
}

static uint64_t
version_bytes(const KvVersion *kv)
{
	return VERSION_BYTES + kvversion_key(kv).len + kv->value_len;
}

/* The length of the longest prefix of both. */
static size_t
common_length(Bytes a, Bytes b)
{
	size_t n = 0;

	while (n < a.len && n < b.len && a.data[n] == b.data[n])
		n++;
	return n;
}
