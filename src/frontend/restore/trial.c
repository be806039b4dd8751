/*
 * trial.c
 *    Turns restored tables into those of a trial copy (trial.h).
 */
#include "server.h"

/* this layer and below */
#include "state/lease/lease.h"
#include "state/snapshot/snapcheck.h"

/* this program */
#include "trial.h"

/*
 * Replace each lease of the snapshot, and add the mark.  Returns 0 or an errno.
 */
int
trial_write_leases(Bytes snapshot, const TableOps *ops, TableEnv *env)
{
	LeaseEntry lease = {.granted_sec = TRIAL_LEASE_SEC};
	uint8_t mark[LEASE_KEY_BYTES];
	SnapRecord record = {.table = SNAP_LEASES, .key = {mark, sizeof(mark)}};
	SnapReader reader;
	Buf value;
	int rc;

	if (!snapreader_open(&reader, snapshot))
		return EIO;
	if ((rc = ops->txn_begin(env)) != 0)
		return rc;
	lease_key(TRIAL_MARK_LEASE, mark);
	buf_init(&value, NULL);
	lease_encode(&lease, &value);
	do
	{
		if (record.table == SNAP_LEASES)
			rc = ops->put(env, snapshot_table_id(SNAP_LEASES), record.key,
						  buf_bytes(&value));
	} while (rc == 0 && snapreader_next(&reader, &record));
	buf_free(&value);
	return rc != 0 ? rc : reader.error != NULL ? EIO : ops->commit(env);
}
