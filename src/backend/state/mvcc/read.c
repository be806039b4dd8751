/*
 * read.c
 *    Reading keys at a revision: get, range, and the walk under both.
 *
 * A reader pins a StoreVersion and needs no lock.  The key tree of that
 * StoreVersion holds the newest version of each key.  The reader finds an older
 * version by following prev until the revision fits.
 *
 * XXX A read at an old revision walks over all younger versions of the key;
 * etcd has a binary search there.  It will be slow for a key that changes very
 * often while compactions are rare.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/pbwire.h"
#include "utils/budget.h"
#include "utils/clock.h"

/* this layer and below */
#include "mvcc_internal.h"
#include "state/mvcc/valuecipher.h"

/* the clock is read once for this many keys and older versions */
#define WORK_PER_CLOCK_READ 256

/* the numbers of a KeyValue, and what may follow the last one, fit into this */
#define KV_FRAMING_BYTES 256

/* RangeResponse, mvccpb.KeyValue */
enum
{
	RANGE_KVS = 2,
	RANGE_MORE = 3,
	RANGE_COUNT = 4,

	KV_KEY = 1,
	KV_CREATE_REVISION = 2,
	KV_MOD_REVISION = 3,
	KV_VERSION = 4,
	KV_VALUE = 5,
	KV_LEASE = 6
};

typedef struct KvArray
{
	const KvVersion **items;
	size_t n;
	uint32_t cap;
	MemContext *mcx;
	const Buf *out; /* the response that they are for, or NULL */
} KvArray;

/* an item of a sort */
typedef struct RankedKv
{
	const KvVersion *kv;
	int64_t rank; /* its position in key order */
	Bytes value;  /* only for a sort by value */
} RankedKv;

static const CowItem *scan_seek(RangeScan *scan, Bytes key);
static ErrCode range_direct(const StoreVersion *v, const RangeOp *op,
							ReadBudget *budget, Buf *out);
static ErrCode range_collected(const StoreVersion *v, const RangeOp *op,
							   ReadBudget *budget, MemContext *scratch,
							   Buf *out);
static ErrCode sorted_part(const StoreVersion *v, const RangeOp *op,
						   RangePart *part, uint64_t max_keys,
						   ReadBudget *budget, Buf *out);
static bool is_part_full(const RangePart *part, uint64_t max_keys,
						 const Buf *out);
static ErrCode collect(const StoreVersion *v, const RangeOp *op,
					   ReadBudget *budget, KvArray *kvs, int64_t *count);
static ErrCode append_kv(const RangeOp *op, const KvVersion *kv,
						 ReadBudget *budget, size_t start, Buf *out);
static bool in_key_order(const RangeOp *op);
static bool has_filter(const RangeOp *op);
static bool passes_filter(const RangeOp *op, const KvVersion *kv);
static ErrCode collected_sort(KvArray *kvs, const RangeOp *op,
							  ReadBudget *budget);
static ErrCode read_values(const KvArray *kvs, RankedKv *ranked,
						   ReadBudget *budget, Buf *values);
static int compare_for_sort(const void *a, const void *b, void *arg);
static int compare_target(const RankedKv *a, const RankedKv *b,
						  SortTarget target);
static bool kvarray_add(KvArray *kvs, const KvVersion *kv);
static ErrCode version_at(const KvVersion *newest, int64_t revision,
						  ReadBudget *budget, const KvVersion **found);

/*
 * Returns the version of a key at a revision (<= 0: newest), or NULL if the
 * key did not exist then or the revision is compacted.
 */
const KvVersion *
mvcc_get(const StoreVersion *v, Bytes key, int64_t revision)
{
	const CowItem *item;
	const KvVersion *kv;
	ReadBudget unlimited = {0};

	/* what lies behind the compacted revision may be freed under our feet */
	if (revision > 0 && revision < v->compacted_revision)
		return NULL;
	item = cowtree_get(&v->keys, key);
	if (item == NULL)
		return NULL;
	(void) version_at(kvversion_from_item(item), revision, &unlimited, &kv);
	return kv;
}

/*
 * Execute a range at op->revision.  Counting, and returning keys in key order,
 * need no list of the keys; sorting and filtering do.
 */
ErrCode
mvcc_range(const StoreVersion *v, const RangeOp *op, ReadLimit limit,
		   MemContext *scratch, Buf *out)
{
	ReadBudget budget = {.limit = limit};
	size_t start = out->len;
	ErrCode error;

	if (op->revision > v->kv_revision)
		return ERR_FUTURE_REV;
	if (op->revision > 0 && op->revision < v->compacted_revision)
		return ERR_COMPACTED;
	if (op->count_only || (in_key_order(op) && !has_filter(op)))
		error = range_direct(v, op, &budget, out);
	else
		error = range_collected(v, op, &budget, scratch, out);
	if (error != ERR_NONE)
		out->len = start;
	return error;
}

/*
 * Execute the next part of a range.  The position to continue is kept in part:
 * as a key where keys are returned in their own order, as an index of the
 * sorted array otherwise.
 */
ErrCode
mvcc_range_part(const StoreVersion *v, const RangeOp *op, RangePart *part,
				uint64_t max_keys, int64_t deadline_ms, Buf *out)
{
	ReadBudget budget = {.limit.deadline_ms = deadline_ms};
	KeyRange rest = op->range;
	RangeScan scan;
	const KvVersion *kv;

	Assert(!has_filter(op));
	Assert(op->revision <= 0 || op->revision >= v->compacted_revision);
	if (!in_key_order(op) && !op->count_only)
		return sorted_part(v, op, part, max_keys, &budget, out);
	if (part->next.len > 0)
		rest.begin = buf_bytes(&part->next);
	part->nkeys = 0;
	part->is_last = true;
	mvcc_scan_begin(&scan, v, &rest, op->revision, &budget);
	if (out == NULL && op->revision <= 0)
	{
		part->nkeys = mvcc_scan_count_rest(&scan);
		return ERR_NONE;
	}
	while ((kv = mvcc_scan_next(&scan)) != NULL)
	{
		if (is_part_full(part, max_keys, out))
		{
			/*
			 * rest begins with the bytes of part->next, which are overwritten
			 * here: the scan has ended, so nothing reads rest any more
			 */
			Bytes key = kvversion_key(kv);

			part->is_last = false;
			part->next.len = 0;
			buf_append(&part->next, key.data, key.len);
			break;
		}
		if (out != NULL && !op->keys_only)
			mvcc_scan_prefetch(&scan, kv, max_keys - part->nkeys);
		if (out != NULL &&
			!mvcc_put_kv_field(out, RANGE_KVS, kv, op->keys_only))
			return ERR_NO_VALUE_KEY;
		part->nkeys++;
	}
	return scan.error;
}

/*
 * Append a KeyValue message.  Its size is calculated first, so that the bytes
 * are written in place.
 */
bool
mvcc_put_kv_field(Buf *out, unsigned field, const KvVersion *kv, bool keys_only)
{
	Bytes key = kvversion_key(kv);
	/* only its length is used */
	Bytes value = {NULL, keys_only ? 0 : kv->value_len};
	size_t size;

	if (unlikely(valueref_drops_response(out, 0)))
		return true;
	size = pbwire_bytes_size(KV_KEY, key) +
		   pbwire_int_size(KV_CREATE_REVISION, kv->create_revision) +
		   pbwire_int_size(KV_MOD_REVISION, kv->mod_revision) +
		   pbwire_int_size(KV_VERSION, kv->version) +
		   pbwire_bytes_size(KV_VALUE, value) +
		   pbwire_int_size(KV_LEASE, kv->lease);
	pbwire_tag(out, field, PBWIRE_BYTES);
	buf_put_varint(out, size);
	(void) valueref_put_field(out, KV_KEY, kv, false);
	pbwire_put_int(out, KV_CREATE_REVISION, kv->create_revision);
	pbwire_put_int(out, KV_MOD_REVISION, kv->mod_revision);
	pbwire_put_int(out, KV_VERSION, kv->version);
	if (!keys_only && !valueref_put_field(out, KV_VALUE, kv, true))
		return false;
	pbwire_put_int(out, KV_LEASE, kv->lease);
	return true;
}

/* ---- the walk ---- */

/*
 * The scan of a range of one key looks the key up and needs no cursor.  The
 * scan at the newest revision skips parts of the tree that hold only
 * tombstones.
 *
 * The end is looked up once and then recognized by its address, so a step costs
 * the same however long the keys are.
 */
void
mvcc_scan_begin(RangeScan *scan, const StoreVersion *v, const KeyRange *range,
				int64_t revision, ReadBudget *budget)
{
	/* what lies behind the compacted revision may be freed under our feet */
	Assert(revision <= 0 || revision >= v->compacted_revision);
	scan->range = range;
	scan->revision = revision;
	scan->compacted_revision = v->compacted_revision;
	scan->keys = &v->keys;
	scan->budget = budget;
	scan->error = ERR_NONE;
	scan->nreturned = 0;
	scan->cursor.depth = 0;
	scan->next = scan->stop = NULL;
	if (range->kind == KEYRANGE_POINT)
		scan->next = cowtree_get(&v->keys, range->begin);
	else if (!keyrange_is_empty(range))
	{
		if (range->kind == KEYRANGE_SPAN)
			scan->stop = scan_seek(scan, range->end);
		scan->next = scan_seek(scan, range->begin);
	}
}

/*
 * Returns the next key that lived at the scan's revision.  The cursor moves
 * before the version is looked up, so that a caller may stop at any time.
 */
const KvVersion *
mvcc_scan_next(RangeScan *scan)
{
	while (scan->next != scan->stop)
	{
		const KvVersion *newest = kvversion_from_item(scan->next);
		const KvVersion *kv;

		scan->error = mvcc_budget_check(scan->budget);
		if (scan->error != ERR_NONE)
			break;
		if (scan->range->kind == KEYRANGE_POINT)
			scan->next = NULL;
		else if (scan->revision <= 0)
			scan->next = cowtree_next_live(&scan->cursor);
		else
			scan->next = cowtree_next(&scan->cursor);
		scan->error = version_at(newest, scan->revision, scan->budget, &kv);
		if (scan->error != ERR_NONE)
			break;
		if (kv != NULL || newest->mod_revision > scan->compacted_revision)
			scan->budget->steps++;
		else
			scan->budget->nskipped++;
		if (kv != NULL)
		{
			scan->nreturned++;
			return kv;
		}
	}
	scan->next = scan->stop;
	return NULL;
}

void
mvcc_scan_prefetch(const RangeScan *scan, const KvVersion *kv, uint64_t n)
{
	const KvVersion *kvs[MVCC_PREFETCH_VERSIONS];
	ReadBudget budget;
	RangeScan ahead;
	size_t nfound = 0;

	if (likely(valuecipher_has_key(kv)))
		return;
	budget = *scan->budget;
	ahead = *scan;
	ahead.budget = &budget;
	do
		kvs[nfound++] = kv;
	while (nfound < n && nfound < lengthof(kvs) &&
		   (kv = mvcc_scan_next(&ahead)) != NULL);
	valuecipher_prefetch(kvs, nfound);
}

/*
 * Counts with the numbers that the tree keeps about its live items.  It
 * searches only for keys of the request, since a stored key may be far longer.
 */
uint64_t
mvcc_scan_count_rest(const RangeScan *scan)
{
	uint64_t until;

	Assert(scan->revision <= 0);
	if (scan->next == scan->stop)
		return 0;
	if (scan->range->kind == KEYRANGE_POINT)
		return !scan->next->is_tombstone;
	until = scan->range->kind == KEYRANGE_SPAN ?
				cowtree_live_below(scan->keys, scan->range->end) :
				cowtree_live(scan->keys);
	return until - cowtree_live_below(scan->keys, scan->range->begin) -
		   scan->nreturned;
}

/*
 * At the newest revision, mvcc_scan_count_rest() counts the keys that need not
 * be returned.  A sort or a filter has to see every key.
 */
uint64_t
mvcc_range_max_visits(const RangeOp *op)
{
	if (op->revision > 0)
		return UINT64_MAX;
	if (op->count_only)
		return 0;
	return op->limit > 0 && in_key_order(op) && !has_filter(op) ?
			   (uint64_t) op->limit :
			   UINT64_MAX;
}

/*
 * Has the read used up its bounds, or passed its deadline?  The clock is read
 * only once in WORK_PER_CLOCK_READ calls.
 */
ErrCode
mvcc_budget_check(ReadBudget *budget)
{
	const ReadLimit *limit = &budget->limit;

	if (budget->max_steps > 0 && (budget->steps > budget->max_steps ||
								  budget->bytes > budget->max_bytes))
		return ERR_TXN_READS_TOO_MUCH;
	if (budget->work < WORK_PER_CLOCK_READ ||
		(limit->deadline_ms == 0 && !limit->must_be_short))
		return ERR_NONE;
	budget->work = 0;
	if (store_pin_is_too_old())
		return ERR_SNAPSHOT_RECLAIMED;
	if (limit->must_be_short)
		return ERR_READ_NOT_SHORT;
	return clock_monotonic_ms() < limit->deadline_ms ? ERR_NONE :
													   ERR_SNAPSHOT_TOO_OLD;
}

/* Move the cursor to the first item from key on that the scan would visit. */
static const CowItem *
scan_seek(RangeScan *scan, Bytes key)
{
	return scan->revision <= 0 ?
			   cowtree_seek_live(scan->keys, &scan->cursor, key) :
			   cowtree_seek(scan->keys, &scan->cursor, key);
}

/* ---- ranges ---- */

/*
 * Return keys in key order without a filter: each key is written at once, and
 * keys beyond the limit are only counted.
 */
static ErrCode
range_direct(const StoreVersion *v, const RangeOp *op, ReadBudget *budget,
			 Buf *out)
{
	RangeScan scan;
	const KvVersion *kv;
	uint64_t max_visits = mvcc_range_max_visits(op);
	size_t start = out->len;
	int64_t count = 0;
	ErrCode error = ERR_NONE;

	mvcc_scan_begin(&scan, v, &op->range, op->revision, budget);
	while (error == ERR_NONE && (uint64_t) count < max_visits &&
		   (kv = mvcc_scan_next(&scan)) != NULL)
	{
		if (!op->count_only && (op->limit <= 0 || count < op->limit))
		{
			if (!op->keys_only)
				mvcc_scan_prefetch(&scan, kv,
								   op->limit > 0 ?
									   (uint64_t) (op->limit - count) :
									   UINT64_MAX);
			error = append_kv(op, kv, budget, start, out);
		}
		count++;
	}
	if (error != ERR_NONE)
		return error;
	if ((uint64_t) count == max_visits)
		count += (int64_t) mvcc_scan_count_rest(&scan);
	if (!op->count_only && op->limit > 0 && count > op->limit)
		pbwire_put_uint(out, RANGE_MORE, 1);
	pbwire_put_int(out, RANGE_COUNT, count);
	return scan.error;
}

/*
 * Filter, then sort, then cut at the limit.  (If the sort target is not KEY and
 * no order is given, etcd cuts first; that response is of no use.)
 */
static ErrCode
range_collected(const StoreVersion *v, const RangeOp *op, ReadBudget *budget,
				MemContext *scratch, Buf *out)
{
	KvArray kvs = {.mcx = scratch, .out = out};
	size_t start = out->len;
	int64_t count;
	size_t nshown;
	ErrCode error = collect(v, op, budget, &kvs, &count);

	Assert(!op->count_only);
	if (error != ERR_NONE)
		return error;
	nshown = kvs.n;
	if (op->limit > 0 && (uint64_t) op->limit < nshown)
		nshown = (size_t) op->limit;
	for (size_t i = 0; i < nshown; i++)
	{
		if (!op->keys_only)
			valuecipher_prefetch(kvs.items + i, nshown - i);
		error = mvcc_budget_check(budget);
		if (error == ERR_NONE)
			error = append_kv(op, kvs.items[i], budget, start, out);
		if (error != ERR_NONE)
			return error;
	}
	if (nshown < kvs.n)
		pbwire_put_uint(out, RANGE_MORE, 1);
	pbwire_put_int(out, RANGE_COUNT, count);
	return ERR_NONE;
}

/*
 * The first part collects and sorts all keys; the following parts continue in
 * that array.
 */
static ErrCode
sorted_part(const StoreVersion *v, const RangeOp *op, RangePart *part,
			uint64_t max_keys, ReadBudget *budget, Buf *out)
{
	size_t left;

	Assert(part->next_sorted <= part->nsorted);
	if (part->sorted == NULL)
	{
		KvArray kvs = {.mcx = part->mcx};
		int64_t count;
		ErrCode error = collect(v, op, budget, &kvs, &count);

		if (error != ERR_NONE)
			return error;
		part->sorted = kvs.items;
		part->nsorted = kvs.n;
	}
	left = part->nsorted - part->next_sorted;
	for (part->nkeys = 0;
		 part->nkeys < left && !is_part_full(part, max_keys, out);
		 part->nkeys++)
	{
		const KvVersion *const *next = part->sorted + part->next_sorted++;

		if (out != NULL && !op->keys_only)
			valuecipher_prefetch(next, size_min(left, max_keys) - part->nkeys);
		if (out != NULL &&
			!mvcc_put_kv_field(out, RANGE_KVS, *next, op->keys_only))
			return ERR_NO_VALUE_KEY;
	}
	part->is_last = part->nkeys == left;
	return ERR_NONE;
}

/* On a small machine, a part with long values ends before max_keys. */
static bool
is_part_full(const RangePart *part, uint64_t max_keys, const Buf *out)
{
	return part->nkeys == max_keys ||
		   (out != NULL && part->nkeys > 0 &&
			out->len >= server_budget.entry_bytes / 8);
}

/*
 * Collects the keys that pass the filter, sorted. *count is the number of all
 * keys in the range.
 */
static ErrCode
collect(const StoreVersion *v, const RangeOp *op, ReadBudget *budget,
		KvArray *kvs, int64_t *count)
{
	RangeScan scan;
	const KvVersion *kv;

	*count = 0;
	mvcc_scan_begin(&scan, v, &op->range, op->revision, budget);
	while ((kv = mvcc_scan_next(&scan)) != NULL)
	{
		(*count)++;
		if (passes_filter(op, kv) && !kvarray_add(kvs, kv))
			return ERR_OUT_OF_MEMORY;
	}
	return scan.error != ERR_NONE ? scan.error :
									collected_sort(kvs, op, budget);
}

/*
 * Write one key.  start is where the response begins in out, for the limit on
 * its size.
 */
static ErrCode
append_kv(const RangeOp *op, const KvVersion *kv, ReadBudget *budget,
		  size_t start, Buf *out)
{
	size_t before = out->len;

	Assert(start <= out->len);
	if (!buf_try_reserve(out, KV_FRAMING_BYTES + kv->item.key_len +
								  (op->keys_only ? 0 : kv->value_len)))
		return ERR_OUT_OF_MEMORY;
	if (!mvcc_put_kv_field(out, RANGE_KVS, kv, op->keys_only))
		return ERR_NO_VALUE_KEY;
	budget->work += (uint32_t) ((out->len - before) / MVCC_BYTES_PER_WORK);
	return out->len - start > MVCC_MAX_RESPONSE_BYTES ? ERR_RESPONSE_TOO_LARGE :
														ERR_NONE;
}

/* True if the response has the order of the key tree. */
static bool
in_key_order(const RangeOp *op)
{
	return op->sort_target == SORT_BY_KEY && op->sort_order != SORT_DESCEND;
}

static bool
has_filter(const RangeOp *op)
{
	return op->min_mod_revision != 0 || op->max_mod_revision != 0 ||
		   op->min_create_revision != 0 || op->max_create_revision != 0;
}

/* Is the version within the revision bounds of a Range?  0 is no bound. */
static bool
passes_filter(const RangeOp *op, const KvVersion *kv)
{
	if (op->max_mod_revision != 0 && kv->mod_revision > op->max_mod_revision)
		return false;
	if (op->min_mod_revision != 0 && kv->mod_revision < op->min_mod_revision)
		return false;
	if (op->max_create_revision != 0 &&
		kv->create_revision > op->max_create_revision)
		return false;
	return op->min_create_revision == 0 ||
		   kv->create_revision >= op->min_create_revision;
}

/*
 * The keys come in key order, which is right for a filter without a sort.  The
 * sort compares their positions in that order and not their bytes: keys may
 * share a megabyte, and the budget of a transaction does not count that.
 */
static ErrCode
collected_sort(KvArray *kvs, const RangeOp *op, ReadBudget *budget)
{
	RankedKv *ranked;
	Buf values = {0};
	ErrCode error = ERR_NONE;

	if (kvs->n <= 1 || in_key_order(op))
		return ERR_NONE;
	/* qsort_r() allocates a second array */
	if (!mmgr_try_reserve(2 * kvs->n * sizeof(*ranked)))
		return ERR_OUT_OF_MEMORY;
	ranked = xmalloc(kvs->n * sizeof(*ranked));
	for (size_t i = 0; i < kvs->n; i++)
		ranked[i] = (RankedKv) {.kv = kvs->items[i], .rank = (int64_t) i};
	if (op->sort_target == SORT_BY_VALUE)
		error = read_values(kvs, ranked, budget, &values);
	if (error == ERR_NONE)
		qsort_r(ranked, kvs->n, sizeof(*ranked), compare_for_sort, (void *) op);
	for (size_t i = 0; i < kvs->n; i++)
		kvs->items[i] = ranked[i].kv;
	buf_free(&values);
	free(ranked);
	return error;
}

/*
 * Decrypt all values for a sort, unless they take more memory than a response
 * may.  A transaction that writes stays below that by its budget.
 */
static ErrCode
read_values(const KvArray *kvs, RankedKv *ranked, ReadBudget *budget,
			Buf *values)
{
	size_t total = 0;

	for (size_t i = 0; i < kvs->n; i++)
		total += kvs->items[i]->value_len;
	if (total > MVCC_MAX_RESPONSE_BYTES)
		return ERR_SORT_TOO_LARGE;
	if (valueref_drops_response(kvs->out, total))
		return ERR_NONE;
	/* so that the buffer does not move */
	if (!buf_try_reserve(values, total + 1))
		return ERR_OUT_OF_MEMORY;
	for (size_t i = 0; i < kvs->n; i++)
	{
		ErrCode error = mvcc_budget_check(budget);

		if (error != ERR_NONE)
			return error;
		budget->work += 1 + kvs->items[i]->value_len / MVCC_BYTES_PER_WORK;
		ranked[i].value =
			bytes_make(values->data + values->len, kvs->items[i]->value_len);
		valuecipher_prefetch(kvs->items + i, kvs->n - i);
		if (!valuecipher_read(kvs->items[i], values))
			return ERR_NO_VALUE_KEY;
	}
	return ERR_NONE;
}

/*
 * A total order: keys with equal targets are in ascending order in both
 * directions.  So every member gives the same response.
 */
static int
compare_for_sort(const void *a, const void *b, void *arg)
{
	const RangeOp *op = arg;
	int c = compare_target(a, b, op->sort_target);

	if (c != 0)
		return op->sort_order == SORT_DESCEND ? -c : c;
	return compare_target(a, b, SORT_BY_KEY);
}

static int
compare_int64(int64_t a, int64_t b)
{
	return (a > b) - (a < b);
}

/* Returns -1, 0 or 1. */
static int
compare_target(const RankedKv *a, const RankedKv *b, SortTarget target)
{
	int c = 0;

	switch (target)
	{
		case SORT_BY_KEY:
			c = compare_int64(a->rank, b->rank);
			break;
		case SORT_BY_VERSION:
			c = compare_int64(a->kv->version, b->kv->version);
			break;
		case SORT_BY_CREATE:
			c = compare_int64(a->kv->create_revision, b->kv->create_revision);
			break;
		case SORT_BY_MOD:
			c = compare_int64(a->kv->mod_revision, b->kv->mod_revision);
			break;
		case SORT_BY_VALUE:
			c = bytes_compare(a->value, b->value);
			break;
	}
	/* memcmp() may return INT_MIN, and -INT_MIN is INT_MIN again */
	return (c > 0) - (c < 0);
}

/* Returns false if the server has no memory for a longer array. */
static bool
kvarray_add(KvArray *kvs, const KvVersion *kv)
{
	if (kvs->n == kvs->cap && !mmgr_try_reserve(2 * kvs->n * sizeof(kv)))
		return false;
	array_reserve(kvs->mcx, kvs->items, kvs->cap, kvs->n + 1);
	kvs->items[kvs->n++] = kv;
	return true;
}

/* ---- one key ---- */

/*
 * Sets *found to the version of a key at a revision, or to NULL if the key did
 * not exist then.
 *
 * A key may have a million versions, so the budget is checked for each of
 * them.  Steps are the same on all members: no compaction removes versions
 * that are younger than the revision of a read.
 */
static ErrCode
version_at(const KvVersion *newest, int64_t revision, ReadBudget *budget,
		   const KvVersion **found)
{
	const KvVersion *kv = newest;

	Assert(newest != NULL);
	*found = NULL;
	budget->work++;
	while (revision > 0 && kv != NULL && kv->mod_revision > revision)
	{
		ErrCode error = mvcc_budget_check(budget);

		if (error != ERR_NONE)
			return error;
		kv = kvversion_prev(kv);
		budget->work++;
		budget->steps++;
	}
	if (kv != NULL && !kvversion_is_tombstone(kv))
		*found = kv;
	return ERR_NONE;
}
