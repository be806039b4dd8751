/*
 * tables_lease.c
 *    The tables leases and lease_keys.
 *
 * A lease is shown to its owner and with the role clav_status.  Its keys are
 * shown to users who may read all of them, as in etcd's API.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "rowaccess.h"
#include "state/lease/lease.h"
#include "storage/ipc/raftstatus.h"
#include "tables.h"

typedef struct LeaseScan
{
	CowCursor cursor;
	const CowItem *item; /* the current lease */
	bool is_alone;		 /* the query wants this one only */
	LeaseKeyCursor keys;
	const KvVersion *kv; /* the next key */
} LeaseScan;

/* Go to the next lease.  An id that is asked for is found at once. */
static const LeaseEntry *
next_lease(RowScan *scan)
{
	const CowTree *tree = &scan->view->version->leases;
	LeaseScan *s = scan->state;
	uint8_t key[LEASE_KEY_BYTES];

	if (s->is_alone)
		return NULL;
	s->is_alone = scan->low == scan->high;
	if (s->item != NULL)
		s->item = cowtree_next(&s->cursor);
	else if (s->is_alone)
	{
		lease_key(scan->low, key);
		s->item = cowtree_get(tree, bytes_make(key, sizeof(key)));
	}
	else
		s->item = cowtree_seek(tree, &s->cursor, BYTES_EMPTY);
	return s->item == NULL ? NULL : lease_from_item(s->item);
}

static bool
may_see_keys(const RowView *view, const LeaseEntry *lease)
{
	return row_access(view,
					  (AccessOp) {.need = NEED_LEASE_READ, .lease = lease->id});
}

/* Only the leader knows when a lease expires. */
static bool
is_leader(void)
{
	const RaftStatus *status = raftstatus_get();
	uint64_t leader = atomic_load(&status->leader_id);

	return leader != 0 && leader == atomic_load(&status->member_id);
}

/* ---- leases ---- */

#define LEASES_COLUMNS(COLUMN) \
	COLUMN(id, PG_INT8, NOT_NULL, \
		   "The lease's id, as in the column lease of keys.") \
	COLUMN(hex, PG_TEXT, NOT_NULL, \
		   "The lease ID in the format that etcdctl prints.") \
	COLUMN(ttl, PG_INT8, NOT_NULL, \
		   "Seconds that the lease lives after each keepalive.") \
	COLUMN( \
		remaining, PG_FLOAT8, NULLABLE, \
		"Seconds until it expires; NULL on a member that is not the leader.") \
	COLUMN(keys, PG_INT8, NOT_NULL, "Number of keys that are attached to it.") \
	COLUMN( \
		owner, PG_TEXT, NULLABLE, \
		"The user who created the lease; NULL: none, or a user that you are not permitted to see.") \
	LABEL_COLUMN(COLUMN)
ROW_DEFINE(LeasesRow, leases_columns, LEASES_COLUMNS);

/* The next row of leases.  Only the leader shows the remaining time. */
static RowStep
leases_next(RowScan *scan, void *out)
{
	LeasesRow *row = out;
	const LeaseEntry *lease = next_lease(scan);
	bool is_own;

	if (lease == NULL)
		return ROW_END;
	is_own =
		lease->owner != NULL && bytes_equal(cowitem_key(&lease->owner->item),
											scan->view->observer.user);
	/* not for auditors, because the id is enough to revoke an empty lease */
	if (!is_own && !row_access_server(scan->view))
		return ROW_HIDDEN;
	scan->rowid = lease->id;
	row->id = row_number(lease->id);
	/* a client can choose a negative ID, for which etcdctl needs the sign */
	row->hex = row_text(bytes_from_cstr(mcx_printf(
		rowsource_row_memory(scan),
		lease->id < 0 ? "-%015" PRIx64 : "%016" PRIx64,
		lease->id < 0 ? -(uint64_t) lease->id : (uint64_t) lease->id)));
	row->ttl = row_number(lease->granted_sec);
	if (is_leader())
		row->remaining = row_real(
			(double) lease_remaining_ms(lease, clock_monotonic_ms()) / 1000);
	row->keys = row_number((int64_t) lease_nkeys(lease));
	if (lease->owner != NULL &&
		row_access_user(scan->view, cowitem_key(&lease->owner->item)))
		row->owner = row_stored(cowitem_key(&lease->owner->item));
	return ROW_FOUND;
}

const RowSource table_leases = {
	.schema = "public",
	.name = "leases",
	.oid = 20008,
	.comment = "Leases.",
	ROW_COLUMNS(leases_columns),
	.labels = {ROW_LABEL(LeasesRow, label, owner)},
	.number_column = ROW_COLUMN_NUMBER(LeasesRow, id),
	.usual_rows = 1000,
	.state_bytes = sizeof(LeaseScan),
	.next = leases_next,
};

/* ---- lease_keys ---- */

#define LEASE_KEYS_COLUMNS(COLUMN) \
	COLUMN(lease, PG_INT8, NOT_NULL, "A lease.") \
	COLUMN(key, PG_TEXT, NOT_NULL, "A key that is attached to it.")
ROW_DEFINE(LeaseKeysRow, lease_keys_columns, LEASE_KEYS_COLUMNS);

/* The next row of lease_keys: one key of a lease that the reader may see. */
static RowStep
lease_keys_next_row(RowScan *scan, void *out)
{
	LeaseKeysRow *row = out;
	LeaseScan *s = scan->state;
	const LeaseEntry *lease;

	if (s->kv != NULL)
	{
		scan->rowid = (int64_t) (intptr_t) s->kv;
		row->lease = row_number(s->kv->lease);
		row->key = row_stored(kvversion_key(s->kv));
		s->kv = lease_keys_next(&s->keys);
		return ROW_FOUND;
	}
	lease = next_lease(scan);
	if (lease == NULL)
		return ROW_END;
	if (may_see_keys(scan->view, lease))
		s->kv = lease_keys_seek(lease, &s->keys, BYTES_EMPTY);
	return ROW_HIDDEN;
}

const RowSource table_lease_keys = {
	.schema = "public",
	.name = "lease_keys",
	.oid = 20009,
	.comment = "Keys that are attached to leases.",
	ROW_COLUMNS(lease_keys_columns),
	.has_stored_keys = true,
	.number_column = ROW_COLUMN_NUMBER(LeaseKeysRow, lease),
	.usual_rows = 1000,
	.state_bytes = sizeof(LeaseScan),
	.next = lease_keys_next_row,
};
