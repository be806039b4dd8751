/*
 * tables.c
 *    All tables of a directory, and their checkpoints.
 *
 *  manifest      names the other files              manifest.c
 *  key.ID.run    a part of the table "key"          keytable.c, run.c
 *  TABLE.ID.db   one of the other tables            smalltable.c, bdbfile.c
 *
 * No byte that a manifest covers is ever overwritten, and a file is deleted
 * only when the durable manifest does not name it.  So there is no recovery: an
 * open finds the tables of the last checkpoint, and ignores everything else.
 * See doc/internals/design/tables.md.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "utils/budget.h"
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "storage/encryption/keyring.h"
#include "tables_internal.h"

/* what the manifest has for each run, beside its bits */
#define RUN_ENTRY_BYTES 20
/* changes may always take one part in so many of the small tables' size */
#define CHANGE_SHARE 4

/* the state of tables_copy() */
typedef struct Copy
{
	Tables *to;
	TableId table;
} Copy;

static Tables *tables_make(const char *dir);
static void sweep(Tables *tables);
static const TableFile *nth_file(const Tables *tables, size_t i);
static void copy_record(void *arg, Bytes key, Bytes value);

/*
 * Begin empty tables in an existing directory, which must have none (EEXIST).
 * They exist on disk after the first checkpoint.  *result is set even after a
 * failure, and the caller closes it.
 */
int
tables_create(const char *dir, Tables **result)
{
	Tables *tables = *result = tables_make(dir);
	char path[TABLEFILE_PATH_BYTES];

	snprintf(path, sizeof(path), "%s/" MANIFEST_NAME, tables->dir.path);
	if (access(path, F_OK) == 0)
		(void) tabledir_fail(&tables->dir, EEXIST,
							 "tables already exist in \"%s\"", dir);
	return tables->dir.rc;
}

/*
 * Open the tables of the last checkpoint, without changing any file.  A table
 * is verified when it is scanned.  *result is set even after a failure, and the
 * caller closes it.
 */
int
tables_open(const char *dir, Tables **result)
{
	Tables *tables = *result = tables_make(dir);

	/* a process that was killed may have renamed the manifest without a sync */
	if (manifest_read(tables))
		(void) tabledir_sync(&tables->dir);
	return tables->dir.rc;
}

/* Discard the changes since the last checkpoint.  Harmless with NULL. */
void
tables_close(Tables *tables)
{
	if (tables == NULL)
		return;
	keytable_fini(&tables->keys);
	for (TableId table = 0; table < TABLE_SMALL_COUNT; table++)
		smalltable_fini(&tables->small[table]);
	free(tables);
}

/* The message for the first failure.  It names the file concerned. */
const char *
tables_error(const Tables *tables)
{
	Assert(tables->dir.rc != 0);
	return tables->dir.error;
}

/* What the operator can do about the first failure, or NULL. */
const char *
tables_hint(const Tables *tables)
{
	if (tables->dir.rc == TABLES_NEED_KEY)
		return "Restore claviger.keyring, and set encryption_key_file or encryption_key_command.";
	return tables->dir.rc == TABLES_DAMAGED ? DAMAGE_HINT :
											  elog_errno_hint(tables->dir.rc);
}

/*
 * Call fn for each record of a table, in the order of the keys.  The tables
 * must not have changed since they were opened.  After a failure, fn may have
 * seen a part of the records.
 */
int
tables_scan(Tables *tables, TableId table, TableRecordFn fn, void *arg)
{
	Assert(table < TABLE_COUNT);
	if (tables->dir.rc == 0 && table == TABLE_KEY)
		(void) keytable_load(&tables->keys, fn, arg);
	else if (tables->dir.rc == 0)
		(void) smalltable_scan(&tables->small[table], fn, arg);
	return tables->dir.rc;
}

/*
 * Prepare opened tables for changes, after the table "key" has been scanned.
 * This deletes what was written after the last checkpoint, so call it only when
 * nothing can reject the directory anymore.  *hooks is copied.
 */
int
tables_begin_writing(Tables *tables, const TableHooks *hooks)
{
	TableDir *dir = &tables->dir;

	dir->hooks = *hooks;
	if (access(dir->path, W_OK) != 0)
		(void) tabledir_fail(dir, errno,
							 "could not write to directory \"%s\": %s",
							 dir->path, strerror(errno));
	for (uint32_t i = 0; dir->rc == 0 && i < tables->keys.nruns; i++)
		(void) run_truncate(tables->keys.runs[i]);
	if (dir->rc == 0)
		sweep(tables);
	return dir->rc;
}

/*
 * Add or replace a record; the bytes are copied.  In the table "key", the key
 * must be greater than all others (EINVAL).
 */
int
tables_put(Tables *tables, TableId table, Bytes key, Bytes value)
{
	Assert(table < TABLE_COUNT);
	if (tables->dir.rc == 0 && table == TABLE_KEY)
		(void) keytable_put(&tables->keys, key, value);
	else if (tables->dir.rc == 0)
		smalltable_change(&tables->small[table], key, &value);
	return tables->dir.rc;
}

/* Remove a record, if it exists.  This needs no I/O. */
int
tables_remove(Tables *tables, TableId table, Bytes key)
{
	Assert(table < TABLE_COUNT);
	if (tables->dir.rc == 0 && table == TABLE_KEY)
		keytable_remove(&tables->keys, key);
	else if (tables->dir.rc == 0)
		smalltable_change(&tables->small[table], key, NULL);
	return tables->dir.rc;
}

/*
 * Do the changes of the small tables take so much memory that a checkpoint is
 * due?  The limit grows with the tables, or filling them would take quadratic
 * time.
 */
bool
tables_need_checkpoint(const Tables *tables)
{
	uint64_t change_bytes = 0;
	uint64_t file_bytes = 0;

	for (TableId table = 0; table < TABLE_SMALL_COUNT; table++)
	{
		change_bytes += tables->small[table].change_bytes;
		file_bytes += tables->small[table].stored.file.bytes;
	}
	return change_bytes > size_max(server_budget.table_change_bytes,
								   file_bytes / CHANGE_SHARE);
}

/*
 * Write and sync all files of a checkpoint except the manifest.  Only this step
 * calls TableHooks.read_row.  If those rows were newer than the changes so far,
 * the caller adds the missing changes, and repeats this step, before it calls
 * tables_checkpoint().  No table is read from memory twice for one checkpoint.
 */
int
tables_prepare_checkpoint(Tables *tables)
{
	bool ok = tables->dir.rc == 0;

	if (ok && tables->keys.tail != NULL)
		ok = run_sync(tables->keys.tail);
	for (TableId table = 0; ok && table < TABLE_SMALL_COUNT; table++)
		ok = smalltable_write(&tables->small[table]);
	return tables->dir.rc;
}

/*
 * Make all changes durable, atomically, and delete the files that are no longer
 * needed.  After a failure, the next open finds all of the changes or none.
 */
int
tables_checkpoint(Tables *tables)
{
	if (tables_prepare_checkpoint(tables) != 0 || !manifest_write(tables))
		return tables->dir.rc;
	tables->manifest.is_damaged = false;
	for (TableId table = 0; table < TABLE_SMALL_COUNT; table++)
		tables->small[table].is_rewritten = false;
	(void) INJECTION_POINT("tables-before-sweep");
	sweep(tables);
	return tables->dir.rc;
}

/*
 * Read the manifest and the small tables, and look whether the runs exist.
 * Damage is reported to TableHooks.on_damage, and is no failure of the tables.
 * This also works after a failure.
 */
void
tables_verify(Tables *tables)
{
	manifest_verify(tables);
	for (TableId table = 0; table < TABLE_SMALL_COUNT; table++)
		smalltable_verify(&tables->small[table]);
	for (uint32_t i = 0; i < tables->keys.nruns; i++)
	{
		Run *run = tables->keys.runs[i];
		char path[TABLEFILE_PATH_BYTES];

		if (access(tablefile_path(&run->file, path), R_OK) != 0)
			run_verify(run);
	}
}

/*
 * The same for the contents of the run at this position, if there is one.
 * Returns the next position, or 0 after the last run.  Only a vacuum step
 * changes the position of a run.
 */
uint32_t
tables_verify_run(Tables *tables, uint32_t position)
{
	if (position < tables->keys.nruns)
		run_verify(tables->keys.runs[position]);
	return position + 1 < tables->keys.nruns ? position + 1 : 0;
}

/* Do the tables have a file that was damaged when it was last read? */
bool
tables_are_damaged(const Tables *tables)
{
	bool is_damaged = tables->manifest.is_damaged;

	for (size_t i = 0; i < TABLE_SMALL_COUNT + tables->keys.nruns; i++)
		is_damaged |= nth_file(tables, i)->is_damaged;
	return is_damaged;
}

/*
 * tables_put() for filling new tables with any number of records.  It makes
 * checkpoints to bound the memory, so the caller must use a directory that
 * nothing opens after a crash.
 */
int
tables_fill(Tables *tables, TableId table, Bytes key, Bytes value)
{
	if (tables_need_checkpoint(tables))
		(void) tables_checkpoint(tables);
	return tables_put(tables, table, key, value);
}

/*
 * Fill new tables with all records of the tables in from_dir, and make a
 * checkpoint.  This encrypts them with the current data key.
 */
int
tables_copy(Tables *to, const char *from_dir)
{
	Copy copy = {.to = to};
	Tables *from;
	int rc = tables_open(from_dir, &from);

	for (; rc == 0 && to->dir.rc == 0 && copy.table < TABLE_COUNT; copy.table++)
		rc = tables_scan(from, copy.table, copy_record, &copy);
	if (rc != 0)
		(void) tabledir_fail(&to->dir, rc, "%s", tables_error(from));
	tables_close(from);
	return tables_checkpoint(to);
}

/* Compute the sizes, without I/O.  The table "key" must have been scanned. */
TableSizes
tables_measure(const Tables *tables)
{
	TableSizes sizes = {0};
	uint64_t manifest_bytes = 0;

	for (uint32_t i = 0; i < tables->keys.nruns; i++)
	{
		const Run *run = tables->keys.runs[i];

		sizes.file_bytes += run->file.bytes + run->unwritten.len;
		sizes.dead_bytes += run->dead_bytes;
		manifest_bytes += RUN_ENTRY_BYTES + run->dead.len;
	}
	sizes.checkpoint_bytes = sizes.rewritable_bytes = manifest_bytes;
	for (TableId table = 0; table < TABLE_SMALL_COUNT; table++)
	{
		const SmallTable *small = &tables->small[table];

		sizes.rewritable_bytes += small->stored.file.bytes;
		if (small->changes != NULL)
			sizes.checkpoint_bytes +=
				small->stored.file.bytes + small->growth_bytes;
	}
	sizes.file_bytes += sizes.rewritable_bytes;
	return sizes;
}

/* Allocate empty tables, which are encrypted if the process has a keyring. */
static Tables *
tables_make(const char *dir)
{
	Tables *tables = xcalloc(1, sizeof(*tables));

	Assert(strlen(dir) < sizeof(tables->dir.path));
	snprintf(tables->dir.path, sizeof(tables->dir.path), "%s", dir);
	tables->dir.is_encrypted = keyring_current() != NULL;
	tables->keys.dir = &tables->dir;
	tables->manifest =
		(TableFile) {.dir = &tables->dir, .name = MANIFEST_NAME, .fd = -1};
	for (TableId table = 0; table < TABLE_SMALL_COUNT; table++)
		smalltable_init(&tables->small[table], &tables->dir, table, 0);
	return tables;
}

/*
 * Delete all other files, and report those that are missing.  The tables must
 * match the durable manifest.
 */
static void
sweep(Tables *tables)
{
	const size_t n = TABLE_SMALL_COUNT + tables->keys.nruns;
	uint64_t *ids = xcalloc(n, sizeof(*ids));

	for (size_t i = 0; i < n; i++)
		ids[i] = nth_file(tables, i)->id;
	if (tabledir_sweep(&tables->dir, ids, n) < n)
		tables_verify(tables);
	free(ids);
}

/* The files of the small tables, followed by the runs. */
static const TableFile *
nth_file(const Tables *tables, size_t i)
{
	return i < TABLE_SMALL_COUNT ?
			   &tables->small[i].stored.file :
			   &tables->keys.runs[i - TABLE_SMALL_COUNT]->file;
}

/* A TableRecordFn for tables_copy(), which learns of a failure afterwards. */
static void
copy_record(void *arg, Bytes key, Bytes value)
{
	const Copy *copy = arg;

	(void) tables_fill(copy->to, copy->table, key, value);
}
