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
tables_put_attribution(RowValue row[3], Attribution attribution)
{
	if (attribution.time_ms == 0)
		return;
	row[0] = row_time(attribution.time_ms);
	if (attribution.user.len > 0)
		row[1] = row_stored(attribution.user);
	row[2] = row_literal(attribution_kind_name(attribution.kind));
}

/* ---- keys ---- */

static void
keys_begin(RowScan *scan)
{
	keywalk_begin(scan->state, scan, false);
}

/* The next row of keys.  It points into the store. */
static RowStep
keys_next(RowScan *scan, RowValue *row)
{
	KeyWalk *walk = scan->state;
	const KvVersion *kv = keywalk_next(walk, scan);

	if (kv == NULL)
		return ROW_END;
	if (!walk->sees_all && !row_access_key(scan->view, kvversion_key(kv)))
		return ROW_HIDDEN;
	scan->rowid = (int64_t) (intptr_t) kv;
	row[0] = row_stored(kvversion_key(kv));
	row[1] = row_value_of(kv);
	row[2] = row_number(kv->create_revision);
	row[3] = row_number(kv->mod_revision);
	row[4] = row_number(kv->version);
	row[5] = row_number(kv->lease);
	tables_put_attribution(&row[6], author_get(kv));
	row[9] = row_number(kv->value_len);
	return ROW_FOUND;
}

static const RowColumn keys_columns[] = {
	ROW_COLUMN("key", PG_TEXT,
			   "The key; \\x and hexadecimal digits if it is not text."),
	ROW_COLUMN("value", PG_TEXT, "Its value, in the same form."),
	ROW_COLUMN("create_revision", PG_INT8,
			   "Revision at which the key was created."),
	ROW_COLUMN("mod_revision", PG_INT8, "Revision of the last change."),
	ROW_COLUMN("version", PG_INT8,
			   "Number of changes since the key was created."),
	ROW_COLUMN("lease", PG_INT8, "Lease that the key is attached to; 0: none."),
	ATTRIBUTION_COLUMNS,
	ROW_COLUMN("size", PG_INT8,
			   "Size of the value in bytes; the value is not read for this."),
};

const RowSource table_keys = {
	.schema = "public",
	.name = "keys",
	.oid = 20001,
	.comment = "Keys and their values.",
	ROW_COLUMNS(keys_columns),
	.has_stored_keys = true,
	.key_column = 1,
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

/* The next row of history: one put or deletion. */
static RowStep
history_next(RowScan *scan, RowValue *row)
{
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
	row[0] = row_stored(kvversion_key(kv));
	row[1] = row_number(kv->mod_revision);
	row[2] = row_literal(is_deletion ? "delete" : "put");
	tables_put_attribution(&row[7], author_get(kv));
	row[10] = row_number(is_deletion);
	row[11] = row_number(kv->mod_revision <= v->compacted_revision);
	if (is_deletion)
		return ROW_FOUND;
	row[3] = row_value_of(kv);
	row[4] = row_number(kv->create_revision);
	row[5] = row_number(kv->version);
	row[6] = row_number(kv->lease);
	return ROW_FOUND;
}

static const RowColumn history_columns[] = {
	ROW_COLUMN("key", PG_TEXT, "The key, as in the table keys."),
	ROW_COLUMN("revision", PG_INT8, "Revision of the change."),
	ROW_COLUMN("change", PG_TEXT, "put or delete."),
	ROW_COLUMN_OR_NULL("value", PG_TEXT, "The value after the change."),
	ROW_COLUMN_OR_NULL("create_revision", PG_INT8,
					   "Revision at which the key was created."),
	ROW_COLUMN_OR_NULL("version", PG_INT8,
					   "Number of changes since the key was created."),
	ROW_COLUMN_OR_NULL("lease", PG_INT8,
					   "Lease that the key was attached to; 0: none."),
	ATTRIBUTION_COLUMNS,
	ROW_COLUMN("deleted", PG_BOOL, "Whether the change is a deletion."),
	ROW_COLUMN("compacted", PG_BOOL,
			   "Whether the state before the change has been compacted."),
};

const RowSource table_history = {
	.schema = "public",
	.name = "history",
	.oid = 20002,
	.comment = "All changes to keys since the last compaction.",
	ROW_COLUMNS(history_columns),
	.has_stored_keys = true,
	.key_column = 1,
	.is_sorted = true,
	.number_column = 2,
	.usual_rows = 4000000,
	.state_bytes = sizeof(HistoryScan),
	.begin = history_begin,
	.next = history_next,
};
