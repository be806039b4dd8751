/*
 * bulk.c
 *    Writes new tables in one go, without log and transactions.
 *
 * The persist thread writes a record up to three times: into a log file, into
 * the file doublewrite, and into its table.  Tables that
 * are thrown away after a crash need only the last write.  So each table is a
 * database without an environment here.  Its pages refer to no position in a
 * log, and the environment that bdb.c makes later adopts them.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <unistd.h>

/* libraries */
#include <db.h>

/* lib and utils */
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "chunk.h"
#include "doublewrite.h"
#include "guard.h"
#include "persist_internal.h"
#include "rowcipher.h"
#include "storage/encryption/keyring.h"
#include "storage/tables/bulk.h"

/* records come in order, so only the right edge of a tree is in use */
#define CACHE_BYTES (1024 * 1024)
/* start the disk after so many bytes, so that the last sync has little left */
#define WRITE_BACK_BYTES (8 * 1024 * 1024)

typedef struct BulkTable
{
	DB *db;
	int fd; /* -1: not open */
	size_t unwritten_bytes;
} BulkTable;

struct BulkTables
{
	BulkTable tables[TABLE_COUNT];
	bool is_encrypted;
	RowCipher cipher; /* if so */
};

/* the state of bulk_copy() in one table */
typedef struct Copy
{
	BulkTables *to;
	TableId table;
	int rc;
} Copy;

static int open_source(const char *dir, TableReader *from);
static bool copy_row(void *arg, Bytes key, Bytes value);
static int put_row(BulkTables *bulk, TableId id, Bytes key, Bytes value);
static int open_table(BulkTable *table, const char *dir, const char *name);
static int put_meta(void *arg, Bytes key, Bytes value);
static void on_error(const DB_ENV *env, const char *prefix, const char *text);

int
bulk_open(const char *dir, const PersistMeta *meta, BulkTables **result)
{
	BulkTables *bulk = xcalloc(1, sizeof(*bulk));
	int rc = 0;

	doublewrite_exempt_thread(true);
	guard_exempt_thread(true);
	bulk->is_encrypted = keyring_current() != NULL;
	if (bulk->is_encrypted)
		rowcipher_init(&bulk->cipher);
	for (int i = 0; i < TABLE_COUNT; i++)
	{
		bulk->tables[i].fd = -1;
		if (rc == 0)
			rc = open_table(&bulk->tables[i], dir, table_name((TableId) i));
	}
	if (rc == 0 && meta != NULL)
		rc = tables_write_meta(meta, put_meta, bulk);
	if (rc != 0)
		bulk_close(bulk);
	*result = rc == 0 ? bulk : NULL;
	return rc;
}

int
bulk_put(BulkTables *bulk, TableId id, Bytes key, Bytes value)
{
	if (bulk->is_encrypted)
		value = rowcipher_encrypt(&bulk->cipher, id, key, value);
	return put_row(bulk, id, key, value);
}

/*
 * The library repeats a sync that fails, and trusts the second one.  Our own
 * descriptor reports every write that has failed since it was opened.
 */
int
bulk_finish(BulkTables *bulk)
{
	int rc = INJECTION_POINT("bulk-before-sync");

	if (rc == 0 && bulk->is_encrypted)
		rc = put_row(bulk, TABLE_META, META_DIGEST,
					 rowcipher_save_digest(&bulk->cipher));
	for (int i = 0; rc == 0 && i < TABLE_COUNT; i++)
	{
		BulkTable *table = &bulk->tables[i];

		rc = table->db->sync(table->db, 0);
		if (rc == 0 && fsync(table->fd) != 0)
			rc = errno;
	}
	return rc;
}

void
bulk_close(BulkTables *bulk)
{
	if (bulk == NULL)
		return;
	for (int i = 0; i < TABLE_COUNT; i++)
	{
		BulkTable *table = &bulk->tables[i];

		if (table->db != NULL)
			(void) table->db->close(table->db, DB_NOSYNC);
		if (table->fd >= 0)
			close(table->fd);
	}
	rowcipher_fini(&bulk->cipher);
	free(bulk);
	guard_exempt_thread(false);
	doublewrite_exempt_thread(false);
}

/*
 * One thread works in the environment and outside it.  The scans must not be
 * exempt from doublewrite.c, which notices pages of zeros.
 */
int
bulk_copy(const char *from_dir, const char *to_dir)
{
	TableReader from;
	Copy copy = {.to = NULL};
	int rc = open_source(from_dir, &from);

	if (rc != 0)
		return rc;
	rc = bulk_open(to_dir, NULL, &copy.to);
	doublewrite_exempt_thread(false);
	for (; rc == 0 && copy.table < TABLE_COUNT; copy.table++)
		rc = from.ops->scan(from.env, copy.table, copy_row, &copy);
	doublewrite_exempt_thread(true);
	if (copy.rc != 0)
		rc = copy.rc;
	if (rc == 0)
		rc = bulk_finish(copy.to);
	bulk_close(copy.to);
	from.ops->close(from.env);
	return rc;
}

/* Plaintext is accepted only while the directory is being converted. */
static int
open_source(const char *dir, TableReader *from)
{
	if (keyring_is_converting())
	{
		int rc;

		from->ops = &bdb_table_ops;
		rc = from->ops->open(dir, false, &from->env);
		if (rc != 0 || !tables_are_encrypted(from))
			return rc;
		from->ops->close(from->env);
	}
	from->ops = tables_ops();
	return from->ops->open(dir, false, &from->env);
}

static bool
copy_row(void *arg, Bytes key, Bytes value)
{
	Copy *copy = arg;

	doublewrite_exempt_thread(true);
	copy->rc = bulk_put(copy->to, copy->table, key, value);
	doublewrite_exempt_thread(false);
	return copy->rc == 0;
}

static int
put_row(BulkTables *bulk, TableId id, Bytes key, Bytes value)
{
	BulkTable *table = &bulk->tables[id];
	DBT k = dbt_make(key);
	DBT v = dbt_make(value);
	int rc;

	if (key.len > UINT32_MAX || value.len > UINT32_MAX)
		return EFBIG;
	table->unwritten_bytes += key.len + value.len;
	if (table->unwritten_bytes >= WRITE_BACK_BYTES)
	{
		/* only a hint; bulk_finish() learns of errors */
		(void) sync_file_range(table->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
		table->unwritten_bytes = 0;
	}
	if (chunk_is_possible(id, key))
		rc = chunk_insert_record(table->db, NULL, key, value);
	else
		rc = table->db->put(table->db, NULL, &k, &v, DB_NOOVERWRITE);
	if (rc != ENOMEM)
		return rc;
	/* the cache may be full of pages that cannot be written; a sync says why */
	rc = table->db->sync(table->db, 0);
	return rc != 0 ? rc : ENOMEM;
}

/* bulk_close() also closes a table whose opening has failed. */
static int
open_table(BulkTable *table, const char *dir, const char *name)
{
	char path[PATH_MAX];
	DB *db;
	int rc;

	if (snprintf(path, sizeof(path), "%s/%s.db", dir, name) >= PATH_MAX)
		return ENAMETOOLONG;
	if ((rc = db_create(&db, NULL, 0)) != 0)
		return rc;
	table->db = db;
	db->set_errcall(db, on_error);
	if ((rc = db->set_cachesize(db, 0, CACHE_BYTES, 1)) != 0 ||
		(rc = db->set_pagesize(db, PAGE_BYTES)) != 0 ||
		(rc = db->set_flags(db, DB_CHKSUM)) != 0 ||
		(rc = db->open(db, NULL, path, NULL, DB_BTREE, DB_CREATE | DB_EXCL,
					   0600)) != 0)
		return rc;
	table->fd = open(path, O_WRONLY | O_CLOEXEC);
	return table->fd < 0 ? errno : 0;
}

static int
put_meta(void *arg, Bytes key, Bytes value)
{
	return bulk_put(arg, TABLE_META, key, value);
}

/* On a full disk the library complains about each page of its cache. */
static void
on_error(const DB_ENV *env, const char *prefix, const char *text)
{
	elog_debug("Berkeley DB: %s", text);
}
