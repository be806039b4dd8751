/*
 * tables_encryption.c
 *    The table encryption: whether this member encrypts, and with which keys.
 */
#include "server.h"

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "rowaccess.h"
#include "storage/encryption/envelope.h"
#include "storage/ipc/raftstatus.h"
#include "tables.h"

static RowValue
row_key_id(RowScan *scan, uint32_t id)
{
	return row_text(
		bytes_from_cstr(mcx_printf(rowsource_row_memory(scan), KEY_ID, id)));
}

#define ENCRYPTION_COLUMNS(COLUMN) \
	COLUMN(is_encrypted, PG_BOOL, NOT_NULL, \
		   "Whether log, tables and archive are encrypted.") \
	COLUMN(encrypts_snapshots, PG_BOOL, NOT_NULL, \
		   "Whether the snapshots that clients save are encrypted.") \
	COLUMN(master_key, PG_TEXT, NULLABLE, "Id of the master key.") \
	COLUMN(recovery_key, PG_TEXT, NULLABLE, \
		   "Id of the recovery key, if there is one.") \
	COLUMN(data_key, PG_TEXT, NULLABLE, \
		   "Id of the key that encrypts new records.") \
	COLUMN(rotated_at, PG_TIMESTAMPTZ, NULLABLE, \
		   "When that key was generated.") \
	COLUMN( \
		older_keys, PG_INT8, NULLABLE, \
		"Earlier data keys that may still be in use for some records; 0 after a restart.")
ROW_DEFINE(EncryptionRow, encryption_columns, ENCRYPTION_COLUMNS);

/*
 * Return the table's only row, if the user may see server state.  The key
 * columns are NULL on a member that does not encrypt.
 */
static RowStep
encryption_next(RowScan *scan, void *out)
{
	EncryptionRow *row = out;
	const EncryptionStatus *status = &raftstatus_get()->encryption;
	uint32_t data_key_id = status->data_key_id;
	bool *is_given = scan->state;

	if (*is_given || !row_access_server(scan->view))
		return ROW_END;
	*is_given = true;
	row->is_encrypted = row_number(data_key_id != 0);
	row->encrypts_snapshots =
		row_number(data_key_id != 0 && guc_encrypt_snapshots);
	if (data_key_id == 0)
		return ROW_FOUND;
	row->master_key = row_key_id(scan, status->master_key_id);
	if (status->recovery_key_id != 0)
		row->recovery_key = row_key_id(scan, status->recovery_key_id);
	row->data_key = row_key_id(scan, data_key_id);
	row->rotated_at = row_time(status->created_ms);
	row->older_keys = row_number(status->older_keys);
	return ROW_FOUND;
}

const RowSource table_encryption = {
	.schema = "public",
	.name = "encryption",
	.oid = 20050,
	.comment = "Encryption at rest on this member.",
	ROW_COLUMNS(encryption_columns),
	.usual_rows = 1,
	.state_bytes = sizeof(bool),
	.next = encryption_next,
};
