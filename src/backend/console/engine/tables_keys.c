/*
 * tables_keys.c
 *    The tables keys and history.
 *
 * keys is read in the order of the index, from the first key that the query can
 * want to the last one.  So a lookup takes O(log n), and a query with LIMIT
 * ends after a few keys.
 *
 * history has every version that is kept.  A compaction removes versions in
 * place: at or below the compacted revision, only the newest version of a key
 * may be read (state/mvcc/compact.c).
 */
#include "server.h"

/* this layer and below */
#include "keywalk.h"
#include "rowaccess.h"
#include "state/mvcc/author.h"
#include "state/mvcc/vlog.h"
#include "tables.h"

/* The name must lie in the version that the query reads. */
void
tables_put_attribution(Attribution attribution, RowValue *at,
					   RowValue *username, RowValue *author_kind)
{
	if (attribution.time_ms == 0)
		return;
	*at = row_time(attribution.time_ms);
	if (attribution.user.len > 0)
		*username = row_stored(attribution.user);
	*author_kind = row_literal(attribution_kind_name(attribution.kind));
}

/* ---- keys ---- */

static void
keys_begin(RowScan *scan)
{
	keywalk_begin(scan->state, scan, false);
}

#define KEYS_COLUMNS(COLUMN) \
	COLUMN(key, PG_TEXT, NOT_NULL, \
		   "The key; \\x and hexadecimal digits if it is not text.") \
	COLUMN(value, PG_TEXT, NOT_NULL, "Its value, in the same form.") \
	COLUMN(create_revision, PG_INT8, NOT_NULL, \
		   "Revision at which the key was created.") \
	COLUMN(mod_revision, PG_INT8, NOT_NULL, "Revision of the last change.") \
	COLUMN(version, PG_INT8, NOT_NULL, \
		   "Number of changes since the key was created.") \
	COLUMN(lease, PG_INT8, NOT_NULL, \
		   "Lease that the key is attached to; 0: none.") \
	ATTRIBUTION_COLUMNS(COLUMN) \
	COLUMN(size, PG_INT8, NOT_NULL, \
		   "Size of the value in bytes; the value is not read for this.") \
	LABEL_COLUMN(COLUMN)
ROW_DEFINE(KeysRow, keys_columns, KEYS_COLUMNS);

/* The next row of keys.  It points into the store. */
static RowStep
keys_next(RowScan *scan, void *out)
{
	KeysRow *row = out;
	KeyWalk *walk = scan->state;
	const KvVersion *kv = keywalk_next(walk, scan);

	if (kv == NULL)
		return ROW_END;
	if (!walk->sees_all && !row_access_key(scan->view, kvversion_key(kv)))
		return ROW_HIDDEN;
	scan->rowid = (int64_t) (intptr_t) kv;
	row->key = row_stored(kvversion_key(kv));
	row->value = row_value_of(kv);
	row->create_revision = row_number(kv->create_revision);
	row->mod_revision = row_number(kv->mod_revision);
	row->version = row_number(kv->version);
	row->lease = row_number(kv->lease);
	tables_put_attribution(author_get(kv), &row->at, &row->username,
						   &row->author_kind);
	row->size = row_number(kv->value_len);
	return ROW_FOUND;
}

const RowSource table_keys = {
	.schema = "public",
	.name = "keys",
	.oid = 20001,
	.comment = "Keys and their values.",
	ROW_COLUMNS(keys_columns),
	.labels = {ROW_LABEL(KeysRow, label, username)},
	.has_stored_keys = true,
	.key_column = ROW_COLUMN_NUMBER(KeysRow, key),
	.is_sorted = true,
	.usual_rows = 1000000,
	.state_bytes = sizeof(KeyWalk),
	.begin = keys_begin,
	.next = keys_next,
};

/* ---- history ---- */

typedef struct HistoryScan
{
	KeyWalk walk;
	const KvVersion
		*kv; /* the next version of the current key; NULL: go to the next key */
} HistoryScan;

static void
history_begin(RowScan *scan)
{
	HistoryScan *s = scan->state;

	keywalk_begin(&s->walk, scan, true);
}

/* The version before this one, if it may be read. */
static const KvVersion *
history_before(const StoreVersion *v, const KvVersion *kv)
{
	return kv->mod_revision <= v->compacted_revision ? NULL :
													   kvversion_prev(kv);
}

/*
 * Find the next version from the current position on; NULL: there are no more.
 */
static const KvVersion *
history_find(RowScan *scan)
{
	HistoryScan *s = scan->state;
	const KvVersion *kv = s->kv;

	if (kv == NULL)
		kv = keywalk_next(&s->walk, scan);
	if (kv == NULL)
		return NULL;
	s->kv = history_before(scan->view->version, kv);
	return kv;
}

#define HISTORY_COLUMNS(COLUMN) \
	COLUMN(key, PG_TEXT, NOT_NULL, "The key, as in the table keys.") \
	COLUMN(revision, PG_INT8, NOT_NULL, "Revision of the change.") \
	COLUMN(change, PG_TEXT, NOT_NULL, "put or delete.") \
	COLUMN(value, PG_TEXT, NULLABLE, "The value after the change.") \
	COLUMN(create_revision, PG_INT8, NULLABLE, \
		   "Revision at which the key was created.") \
	COLUMN(version, PG_INT8, NULLABLE, \
		   "Number of changes since the key was created.") \
	COLUMN(lease, PG_INT8, NULLABLE, \
		   "Lease that the key was attached to; 0: none.") \
	ATTRIBUTION_COLUMNS(COLUMN) \
	COLUMN(deleted, PG_BOOL, NOT_NULL, "Whether the change is a deletion.") \
	COLUMN(compacted, PG_BOOL, NOT_NULL, \
		   "Whether the state before the change has been compacted.") \
	LABEL_COLUMN(COLUMN)
ROW_DEFINE(HistoryRow, history_columns, HISTORY_COLUMNS);

/* The next row of history: one put or deletion. */
static RowStep
history_next(RowScan *scan, void *out)
{
	HistoryRow *row = out;
	const StoreVersion *v = scan->view->version;
	const KvVersion *kv = history_find(scan);
	bool is_deletion;

	if (kv == NULL)
		return ROW_END;
	is_deletion = kvversion_is_tombstone(kv);
	/* a compaction may have removed such a deletion on other members */
	if ((is_deletion && kv->mod_revision <= v->compacted_revision) ||
		kv->mod_revision < scan->low || kv->mod_revision > scan->high ||
		!row_access_key(scan->view, kvversion_key(kv)))
		return ROW_HIDDEN;
	scan->rowid = (int64_t) (intptr_t) kv;
	row->key = row_stored(kvversion_key(kv));
	row->revision = row_number(kv->mod_revision);
	row->change = row_literal(is_deletion ? "delete" : "put");
	tables_put_attribution(author_get(kv), &row->at, &row->username,
						   &row->author_kind);
	row->deleted = row_number(is_deletion);
	row->compacted = row_number(kv->mod_revision <= v->compacted_revision);
	if (is_deletion)
		return ROW_FOUND;
	row->value = row_value_of(kv);
	row->create_revision = row_number(kv->create_revision);
	row->version = row_number(kv->version);
	row->lease = row_number(kv->lease);
	return ROW_FOUND;
}

const RowSource table_history = {
	.schema = "public",
	.name = "history",
	.oid = 20002,
	.comment = "All changes to keys since the last compaction.",
	ROW_COLUMNS(history_columns),
	.labels = {ROW_LABEL(HistoryRow, label, username)},
	.has_stored_keys = true,
	.key_column = ROW_COLUMN_NUMBER(HistoryRow, key),
	.is_sorted = true,
	.number_column = ROW_COLUMN_NUMBER(HistoryRow, revision),
	.usual_rows = 4000000,
	.state_bytes = sizeof(HistoryScan),
	.begin = history_begin,
	.next = history_next,
};
