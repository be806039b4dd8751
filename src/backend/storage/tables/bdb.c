/*
 * bdb.c
 *    The tables on Berkeley DB 5.3: TableOps over one private environment.
 *
 * Why these settings (measured; doc/reference/storage.md 1 and 2):
 *  DB_PRIVATE, no lock subsystem   one process, one writing thread
 *  no DB_LOG_ZERO                  zeros would make a flush faster, but no client
 *                                  waits for one, and they double the log's bytes
 *  64 MB cache, 16 KB pages        without a key index on disk the cache hardly
 *                                  matters
 *  DB_CHKSUM                       a flipped bit is an error instead of a value
 *  DB_AUTO_COMMIT nowhere          each change is in the transaction that also
 *                                  carries the applied index
 *
 * Commits use DB_TXN_NOSYNC.  After a crash the tables hold all transactions up
 * to some commit and none after it; the raft log has the rest.  A checkpoint
 * makes all earlier commits durable.
 *
 * Berkeley DB overwrites pages in place, and its log has changes instead of
 * whole pages.  doublewrite.c protects a page from a power failure during its
 * write.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* libraries */
#include <db.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/budget.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "chunk.h"
#include "doublewrite.h"
#include "freespace.h"
#include "guard.h"
#include "persist_internal.h"
#include "storage/tables/reserve.h"
#include "storage/tables/tables.h"

#define LOG_BUFFER_BYTES (1024 * 1024)
/* what the library logs for a row that it moves, beside the row itself */
#define ROW_LOG_BYTES 128
/* two leaves have at most so many rows with overflow pages */
#define OVERRUN_ROWS 1024
/* buffer of a scan; grows if a record does not fit */
#define SCAN_BYTES (1024 * 1024)
#define FILE_MODE 0600
/* see allocate_ahead(): for the table "key", and for each of the others */
#define KEY_AHEAD_BYTES ((off_t) 2 * 1024 * 1024)
#define OTHER_AHEAD_BYTES ((off_t) 4 * PAGE_BYTES)

#ifdef __SANITIZE_THREAD__
/*
 * Berkeley DB is not instrumented, so ThreadSanitizer reports its latches as
 * races and its order of mutexes as deadlocks.  Our own code is still checked.
 */
extern const char *__tsan_default_suppressions(void);

const char *
__tsan_default_suppressions(void)
{
	return "deadlock:libdb-5.3.so\nmutex:libdb-5.3.so\n"
		   "called_from_lib:libdb-5.3.so\n";
}
#endif

struct TableEnv
{
	DB_ENV *env;
	DB *tables[TABLE_COUNT];
	DB_TXN *txn;						/* the running one, or NULL */
	off_t allocated_bytes[TABLE_COUNT]; /* see allocate_ahead() */
	char dir[PATH_MAX];
};

/* the state of bdb_scan() */
typedef struct Scan
{
	TableId table;
	ChunkReader chunks;
	bool (*fn)(void *arg, Bytes key, Bytes value);
	void *arg;
} Scan;

/* the last errno that the library has reported; 0: none */
static _Atomic int system_error;

static int bdb_open(const char *dir, bool create, TableEnv **result);
static void bdb_close(TableEnv *env);
static int bdb_txn_begin(TableEnv *env);
static int bdb_put(TableEnv *env, TableId table, Bytes key, Bytes value);
static int bdb_remove(TableEnv *env, TableId table, Bytes key);
static int bdb_commit(TableEnv *env);
static void allocate_ahead(TableEnv *env, TableId table);
static void bdb_abort(TableEnv *env);
static int bdb_checkpoint(TableEnv *env);
static int remove_old_logs(TableEnv *env);
static int bdb_compact(TableEnv *env, TableId table, Buf *from,
					   uint64_t *bytes);
static int find_stop(DB *db, const Buf *from, Buf *stop, uint64_t *bytes);
static bool has_room_for_overrun(TableEnv *env, DB *db, const Buf *stop);
static int bdb_get(TableEnv *env, TableId table, Bytes key, Buf *out,
				   bool *found);
static int bdb_scan(TableEnv *env, TableId table,
					bool (*fn)(void *arg, Bytes key, Bytes value), void *arg);
static uint64_t bdb_size_bytes(TableEnv *env);
static uint64_t bdb_reclaimable_bytes(TableEnv *env);
static const char *bdb_text(TableEnv *env, int code);

static int find_tables(const char *dir);
static int environment_recover(TableEnv *env);
static int environment_open(TableEnv *env, uint32_t flags);
static int tables_open(TableEnv *env, bool create);
static int table_open(TableEnv *env, TableId table, bool create);
static int scan_bulk(DBC *cursor, DBT *key, DBT *data, Scan *scan);
static void on_error(const DB_ENV *env, const char *prefix, const char *text);
static void on_message(const DB_ENV *env, const char *text);

const TableOps bdb_table_ops = {
	.open = bdb_open,
	.close = bdb_close,
	.txn_begin = bdb_txn_begin,
	.put = bdb_put,
	.remove = bdb_remove,
	.commit = bdb_commit,
	.abort = bdb_abort,
	.checkpoint = bdb_checkpoint,
	.compact = bdb_compact,
	.get = bdb_get,
	.scan = bdb_scan,
	.size_bytes = bdb_size_bytes,
	.reclaimable_bytes = bdb_reclaimable_bytes,
	.text = bdb_text,
};

int
table_verify(const char *dir, TableId table)
{
	char path[PATH_MAX + 64];
	DB *db;
	int rc = db_create(&db, NULL, 0);

	if (rc != 0)
		return rc;
	db->set_errcall(db, on_error);
	snprintf(path, sizeof(path), "%s/%s.db", dir, table_name(table));
	/* the sandbox does not allow the default, /var/tmp */
	if ((rc = db->dbenv->set_tmp_dir(db->dbenv, dir)) != 0)
	{
		(void) db->close(db, 0);
		return rc;
	}
	/* verify() frees the handle */
	return db->verify(db, path, NULL, NULL, 0);
}

/*
 * TableOps.open.  With create, also make the directory.  On failure nothing
 * stays open; files that were written stay for the administrator to examine.
 */
static int
bdb_open(const char *dir, bool create, TableEnv **result)
{
	TableEnv *env;
	int rc;

	*result = NULL;
	if (strlen(dir) >= sizeof(env->dir))
		return ENAMETOOLONG;
	if (create && mkdir(dir, 0700) != 0 && errno != EEXIST)
		return errno;
	/* first, because the library would write a log into an empty directory */
	rc = find_tables(dir);
	if (create && rc == 0)
		return EEXIST;
	if (rc != 0 && !(create && rc == ENOENT))
		return rc;
	rc = guard_set(create);
	if (rc == 0 && !create)
		rc = guard_read_log(dir);
	if (rc == 0)
		rc = doublewrite_begin(dir);
	if (rc != 0)
		return rc;
	env = xcalloc(1, sizeof(*env));
	strcpy(env->dir, dir);
	rc = environment_recover(env);
	if (rc == 0)
		rc = INJECTION_POINT("bdb-recovered");
	if (rc == 0)
		rc = tables_open(env, create);
	/* make the names of the new files durable */
	if (rc == 0 && create)
		rc = file_sync_dir(dir);
	if (rc != 0)
	{
		bdb_close(env);
		/* the library hides the errno behind DB_RUNRECOVERY */
		return rc == DB_RUNRECOVERY && system_error != 0 ? system_error : rc;
	}
	*result = env;
	return 0;
}

/*
 * Abort an open transaction and close all handles, also of a half-opened
 * environment.
 */
static void
bdb_close(TableEnv *env)
{
	if (env == NULL)
		return;
	if (env->txn != NULL)
		bdb_abort(env);
	for (int i = 0; i < TABLE_COUNT; i++)
	{
		/* no sync: recovery restores commits after the last checkpoint */
		if (env->tables[i] != NULL)
			env->tables[i]->close(env->tables[i], DB_NOSYNC);
	}
	if (env->env != NULL)
		env->env->close(env->env, 0);
	doublewrite_end();
	free(env);
}

static int
bdb_txn_begin(TableEnv *env)
{
	Assert(env->txn == NULL);
	return env->env->txn_begin(env->env, NULL, &env->txn, 0);
}

static int
bdb_put(TableEnv *env, TableId table, Bytes key, Bytes value)
{
	DB *db = env->tables[table];
	DBT k = dbt_make(key);
	DBT v = dbt_make(value);
	int rc;

	Assert(env->txn != NULL);
	if (key.len > UINT32_MAX || value.len > UINT32_MAX)
		return EFBIG;
	if (!chunk_is_possible(table, key))
		return db->put(db, env->txn, &k, &v, 0);
	rc = chunk_insert_record(db, env->txn, key, value);
	if (rc == DB_KEYEXIST && (rc = bdb_remove(env, table, key)) == 0)
		rc = chunk_insert_record(db, env->txn, key, value);
	return rc;
}

/* A missing key is no error. */
static int
bdb_remove(TableEnv *env, TableId table, Bytes key)
{
	DB *db = env->tables[table];
	DBT k = dbt_make(key);
	int rc;

	Assert(env->txn != NULL);
	rc = db->del(db, env->txn, &k, 0);
	if (rc == 0 && chunk_is_possible(table, key))
		rc = chunk_remove_all(db, env->txn, key);
	return rc == DB_NOTFOUND ? 0 : rc;
}

/*
 * Commit without a sync: the raft log has the changes until the next
 * checkpoint.
 */
static int
bdb_commit(TableEnv *env)
{
	DB_TXN *txn = env->txn;

	Assert(txn != NULL);
	for (int i = 0; i < TABLE_COUNT; i++)
		allocate_ahead(env, (TableId) i);
	/* commit() frees the handle even if it fails */
	env->txn = NULL;
	return txn->commit(txn, DB_TXN_NOSYNC);
}

/*
 * Allocate blocks for the pages of a table that are still in the cache, and for
 * some more, without changing the size of the file.  A checkpoint or a recovery
 * then needs no free space, even if drawing on the reserve yields none.  A
 * failure is left for the write of the page to handle.
 */
static void
allocate_ahead(TableEnv *env, TableId table)
{
	const off_t ahead =
		table == TABLE_KEY ? KEY_AHEAD_BYTES : OTHER_AHEAD_BYTES;
	DB *db = env->tables[table];
	DB_MPOOLFILE *pages = db->get_mpf(db);
	off_t *allocated = &env->allocated_bytes[table];
	db_pgno_t last;
	off_t wanted;
	int fd;

	if (pages->get_last_pgno(pages, &last) != 0)
		return;
	wanted = ((off_t) last + 1) * PAGE_BYTES + ahead;
	if (wanted <= *allocated || db->fd(db, &fd) != 0)
		return;
	/* twice as far, which saves system calls */
	wanted += ahead;
	if (fallocate(fd, FALLOC_FL_KEEP_SIZE, *allocated, wanted - *allocated) ==
			0 ||
		errno != ENOSPC)
		*allocated = wanted;
}

static void
bdb_abort(TableEnv *env)
{
	DB_TXN *txn = env->txn;

	env->txn = NULL;
	if (txn != NULL)
		(void) txn->abort(txn);
}

static int
bdb_checkpoint(TableEnv *env)
{
	int rc = env->env->txn_checkpoint(env->env, 0, 0, 0);

	if (rc == 0)
		rc = INJECTION_POINT("bdb-checkpointed");
	if (rc == 0)
		rc = remove_old_logs(env);
	/* make the names of new log files durable */
	return rc != 0 ? rc : file_sync_dir(env->dir);
}

/*
 * Remove the log files that recovery no longer needs.  The library could do
 * that itself, but only after it has created yet another file.  Files that
 * cannot be listed or removed stay until the next checkpoint.  Returns 0, or
 * the errno of a failed sync.
 */
static int
remove_old_logs(TableEnv *env)
{
	char **names = NULL;
	int rc = 0;

	if (env->env->log_archive(env->env, &names, 0) != 0 || names == NULL)
		return 0;
	for (char **name = names; rc == 0 && *name != NULL; name++)
	{
		char path[PATH_MAX + 64];

		snprintf(path, sizeof(path), "%s/%s", env->dir, *name);
		if (guc_disk_reserve)
			rc = reserve_recycle_file(env->dir, path, LOG_FILE_BYTES);
		if (rc == 0 && unlink(path) != 0 && errno != ENOENT)
		{
			elog_warning("could not remove \"%s\": %s", path, strerror(errno));
			/* the library would never list the files before a gap */
			break;
		}
	}
	free(names);
	return rc;
}

/*
 * Compact a part of a table, beginning at the key *from, in one transaction.
 * Afterwards *from is where to go on, or empty at the end.  If the step might
 * fill the disk, only release the free end of the file, and return ENOSPC.
 */
static int
bdb_compact(TableEnv *env, TableId table, Buf *from, uint64_t *bytes)
{
	DB *db = env->tables[table];
	DB_COMPACT compact = {0};
	DBT start = dbt_make(buf_bytes(from));
	DBT end;
	Buf stop;
	bool has_room;
	int rc;

	buf_init(&stop, NULL);
	rc = find_stop(db, from, &stop, bytes);
	has_room = stop.len == 0 || has_room_for_overrun(env, db, &stop);
	if (rc == 0)
		rc = bdb_txn_begin(env);
	if (rc == 0)
	{
		end = dbt_make(buf_bytes(&stop));
		rc = db->compact(db, env->txn, from->len > 0 ? &start : NULL,
						 stop.len > 0 ? &end : NULL, &compact,
						 has_room ? DB_FREE_SPACE : DB_FREELIST_ONLY, NULL);
		/* a truncation has freed the blocks beyond the end of the file */
		env->allocated_bytes[table] = 0;
		if (rc == 0)
			rc = bdb_commit(env);
		else
			bdb_abort(env);
	}
	from->len = 0;
	if (rc == 0)
		buf_append(from, stop.data, stop.len);
	buf_free(&stop);
	return rc == 0 && !has_room ? ENOSPC : rc;
}

/*
 * Set stop to the key at which a step ends; empty if there is none.  For *bytes
 * see TableOps.compact.
 */
static int
find_stop(DB *db, const Buf *from, Buf *stop, uint64_t *bytes)
{
	DBT key = {.flags = DB_DBT_REALLOC};
	DBT row = {.flags = DB_DBT_REALLOC};
	const uint64_t max_bytes = *bytes;
	DBC *cursor;
	int rc = db->cursor(db, NULL, &cursor, 0);

	if (rc != 0)
		return rc;
	key.data = xmalloc(from->len + 1);
	key.size = (uint32_t) from->len;
	if (from->len > 0)
		memcpy(key.data, from->data, from->len);
	rc = cursor->get(cursor, &key, &row,
					 from->len > 0 ? DB_SET_RANGE : DB_FIRST);
	*bytes = 0;
	while (rc == 0 && *bytes < max_bytes)
	{
		*bytes += ROW_LOG_BYTES + key.size + row.size;
		rc = cursor->get(cursor, &key, &row, DB_NEXT);
	}
	if (rc == 0)
		buf_append(stop, key.data, key.size);
	free(row.data);
	free(key.data);
	(void) cursor->close(cursor);
	return rc == DB_NOTFOUND ? 0 : rc;
}

/*
 * The library moves the records of whole leaves, so a step runs past its stop.
 * Only the table "key" splits long records, so in the others that can add many
 * megabytes to its transaction.  Could the volume take twice as much log?
 */
static bool
has_room_for_overrun(TableEnv *env, DB *db, const Buf *stop)
{
	DBT key = {.size = (uint32_t) stop->len, .flags = DB_DBT_REALLOC};
	DBT none = {.flags = DB_DBT_PARTIAL | DB_DBT_USERMEM};
	VolumeSpace volume;
	uint64_t bytes = 0;
	DBC *cursor;
	int rc;

	/* this only measures; the step itself reports errors of the library */
	if (!reserve_adjust(env->dir, 0, false, &volume) ||
		db->cursor(db, NULL, &cursor, 0) != 0)
		return true;
	key.data = memcpy(xmalloc(stop->len), stop->data, stop->len);
	rc = cursor->get(cursor, &key, &none, DB_SET_RANGE);
	for (int n = 0; rc == 0 && n < OVERRUN_ROWS; n++)
	{
		DBT row = {.flags = DB_DBT_USERMEM};

		/* without a buffer, the library only reports the size */
		(void) cursor->get(cursor, &key, &row, DB_CURRENT);
		if (row.size > PAGE_BODY_BYTES)
			bytes += row.size;
		rc = cursor->get(cursor, &key, &none, DB_NEXT);
	}
	free(key.data);
	(void) cursor->close(cursor);
	return bytes == 0 || 2 * bytes + LOG_FILE_BYTES < volume.available_bytes;
}

/* Append the value of a key to *out.  A missing key is no error. */
static int
bdb_get(TableEnv *env, TableId table, Bytes key, Buf *out, bool *found)
{
	DB *db = env->tables[table];
	DBT v = {.flags = DB_DBT_REALLOC};
	ChunkReader chunks = {.missing_bytes = 0};
	Bytes value;
	int rc;

	do
	{
		DBT k = dbt_make(key);

		rc = db->get(db, env->txn, &k, &v, 0);
		value = bytes_make(v.data, v.size);
		if (rc == 0 && !chunk_take_row(&chunks, table, &key, &value))
			rc = DB_VERIFY_BAD;
		key = bytes_make(chunks.key, sizeof(chunks.key));
	} while (rc == 0 && chunks.missing_bytes > 0);
	*found = rc == 0;
	if (*found)
		buf_append(out, value.data, value.len);
	free(v.data);
	buf_free(&chunks.record);
	if (rc == DB_NOTFOUND)
		return chunks.missing_bytes > 0 ? DB_VERIFY_BAD : 0;
	return rc;
}

/*
 * Call fn for the records of a table in the order of their keys.
 *
 * The library takes a page of zeros for the end of the table, or loops for ever
 * if the page is the first leaf.  A scan reads only pages that the tree refers
 * to, so here such a page is damage.
 */
static int
bdb_scan(TableEnv *env, TableId table,
		 bool (*fn)(void *arg, Bytes key, Bytes value), void *arg)
{
	DB *db = env->tables[table];
	DBC *cursor;
	DBT key = {.flags = DB_DBT_REALLOC};
	DBT data = {.flags = DB_DBT_USERMEM, .ulen = SCAN_BYTES};
	Scan scan = {.table = table, .fn = fn, .arg = arg};
	uint64_t blank_reads = doublewrite_blank_reads();
	int rc = db->cursor(db, NULL, &cursor, DB_CURSOR_BULK);

	if (rc != 0)
		return rc;
	data.data = xmalloc(data.ulen);
	doublewrite_refuse_blanks(true);
	while ((rc = scan_bulk(cursor, &key, &data, &scan)) == 0)
		;
	doublewrite_refuse_blanks(false);
	buf_free(&scan.chunks.record);
	free(data.data);
	free(key.data);
	(void) cursor->close(cursor);
	if (doublewrite_blank_reads() != blank_reads)
	{
		elog_error("a page of table \"%s\" has been overwritten with zeros",
				   table_name(table));
		return DB_VERIFY_BAD;
	}
	if (rc == DB_NOTFOUND && scan.chunks.missing_bytes > 0)
	{
		elog_error("a chunk of a record in table \"%s\" is missing or damaged",
				   table_name(table));
		return DB_VERIFY_BAD;
	}
	return rc == DB_NOTFOUND ? 0 : rc;
}

/*
 * TableOps.size_bytes: the size of tables and log files.  Reads the directory
 * each time, so that any thread can call it.
 */
static uint64_t
bdb_size_bytes(TableEnv *env)
{
	DIR *dir = opendir(env->dir);
	struct dirent *entry;
	uint64_t sum = 0;

	if (dir == NULL)
		return 0;
	while ((entry = readdir(dir)) != NULL)
	{
		struct stat st;

		if (strcmp(entry->d_name, DOUBLEWRITE_NAME) != 0 &&
			strcmp(entry->d_name, RESERVE_NAME) != 0 &&
			fstatat(dirfd(dir), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
			S_ISREG(st.st_mode))
			sum += (uint64_t) st.st_size;
	}
	closedir(dir);
	return sum;
}

/* TableOps.reclaimable_bytes.  A file that cannot be opened adds nothing. */
static uint64_t
bdb_reclaimable_bytes(TableEnv *env)
{
	uint64_t sum = 0;

	for (int i = 0; i < TABLE_COUNT; i++)
	{
		char path[PATH_MAX + 64];
		int fd;

		snprintf(path, sizeof(path), "%s/%s.db", env->dir,
				 table_name((TableId) i));
		fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
		if (fd < 0)
			continue;
		sum += freespace_estimate(fd);
		close(fd);
	}
	return sum;
}

static const char *
bdb_text(TableEnv *env, int code)
{
	return db_strerror(code);
}

/* 0: there are tables; ENOENT: there are none; else another errno. */
static int
find_tables(const char *dir)
{
	char path[PATH_MAX + 64];
	struct stat st;

	snprintf(path, sizeof(path), "%s/%s.db", dir, table_name(TABLE_META));
	return stat(path, &st) == 0 ? 0 : errno;
}

/*
 * Open the environment with recovery, because the last process may have
 * crashed.
 *
 * Recovery may read pages of zeros.  It rebuilds those that were never written,
 * but leaves damaged ones in the cache, where bdb_scan() would not notice them.
 * So the environment is then opened again, with an empty cache.  That loses
 * nothing, because recovery ends with a checkpoint.
 */
static int
environment_recover(TableEnv *env)
{
	uint64_t blank_reads = doublewrite_blank_reads();
	int rc = environment_open(env, DB_RECOVER);

	if (rc != 0 || doublewrite_blank_reads() == blank_reads)
		return rc;
	rc = env->env->close(env->env, 0);
	env->env = NULL;
	return rc != 0 ? rc : environment_open(env, 0);
}

static int
environment_open(TableEnv *env, uint32_t flags)
{
	DB_ENV *dbenv;
	int rc = db_env_create(&env->env, 0);

	if (rc != 0)
	{
		env->env = NULL;
		return rc;
	}
	dbenv = env->env;
	dbenv->set_errcall(dbenv, on_error);
	dbenv->set_msgcall(dbenv, on_message);
	if ((rc = dbenv->set_cachesize(
			 dbenv, 0, (uint32_t) server_budget.table_cache_bytes, 1)) != 0 ||
		(rc = dbenv->set_lg_max(dbenv, LOG_FILE_BYTES)) != 0 ||
		(rc = dbenv->set_lg_bsize(dbenv, LOG_BUFFER_BYTES)) != 0 ||
		(rc = dbenv->set_lg_filemode(dbenv, FILE_MODE)) != 0)
		return rc;
	return dbenv->open(dbenv, env->dir,
					   DB_PRIVATE | DB_CREATE | DB_INIT_MPOOL | DB_INIT_TXN |
						   DB_INIT_LOG | DB_THREAD | flags,
					   FILE_MODE);
}

/*
 * One transaction for all tables, so that a crash leaves all of them or none.
 */
static int
tables_open(TableEnv *env, bool create)
{
	int rc = bdb_txn_begin(env);

	for (int i = 0; rc == 0 && i < TABLE_COUNT; i++)
		rc = table_open(env, (TableId) i, create);
	if (rc == 0)
	{
		DB_TXN *txn = env->txn;

		env->txn = NULL;
		return txn->commit(txn, DB_TXN_SYNC);
	}
	bdb_abort(env);
	return rc;
}

/*
 * Open or create one table, with checksums on its pages.  Returns 0 or the
 * library's error.
 */
static int
table_open(TableEnv *env, TableId table, bool create)
{
	DB *db;
	char file[64];
	int rc = db_create(&db, env->env, 0);

	if (rc != 0)
		return rc;
	/* the library stores both in the file when it makes the table */
	if ((rc = db->set_pagesize(db, PAGE_BYTES)) != 0 ||
		(rc = db->set_flags(db, DB_CHKSUM)) != 0)
	{
		(void) db->close(db, DB_NOSYNC);
		return rc;
	}
	snprintf(file, sizeof(file), "%s.db", table_name(table));
	/* bdb_close() must also close a handle whose open() has failed */
	env->tables[table] = db;
	rc = db->open(db, env->txn, file, NULL, DB_BTREE,
				  DB_THREAD | (create ? DB_CREATE | DB_EXCL : 0), FILE_MODE);
	/* log the name here, because the caller only knows the directory */
	if (rc != 0)
		elog_error("could not open table \"%s\": %s", table_name(table),
				   db_strerror(rc));
	return rc;
}

/*
 * Read the next rows, and pass each whole record to scan->fn.  DB_NOTFOUND at
 * the end or at a wrong chunk, ECANCELED if fn returns false.
 */
static int
scan_bulk(DBC *cursor, DBT *key, DBT *data, Scan *scan)
{
	void *run;
	int rc;

	while ((rc = cursor->get(cursor, key, data, DB_NEXT | DB_MULTIPLE_KEY)) ==
		   DB_BUFFER_SMALL)
	{
		/* the library reports the size it needs, and wants multiples of 1024 */
		uint32_t need = data->size > data->ulen ? data->size : data->ulen;

		if (need > UINT32_MAX / 2 - 1024)
			return EFBIG;
		data->ulen = (uint32_t) align_up((size_t) need * 2, 1024);
		data->data = xrealloc(data->data, data->ulen);
	}
	if (rc != 0)
		return rc;
	DB_MULTIPLE_INIT(run, data);
	for (;;)
	{
		void *k;
		void *v;
		size_t klen;
		size_t vlen;
		Bytes row_key;
		Bytes value;

		DB_MULTIPLE_KEY_NEXT(run, data, k, klen, v, vlen);
		if (run == NULL)
			return 0;
		row_key = bytes_make(k, klen);
		value = bytes_make(v, vlen);
		if (!chunk_take_row(&scan->chunks, scan->table, &row_key, &value))
			return DB_NOTFOUND;
		if (scan->chunks.missing_bytes == 0 &&
			!scan->fn(scan->arg, row_key, value))
			return ECANCELED;
	}
}

static void
on_error(const DB_ENV *env, const char *prefix, const char *text)
{
	int error = elog_message_errno(text);

	if (error != 0)
		system_error = error;
	elog_error("Berkeley DB: %s", text);
}

static void
on_message(const DB_ENV *env, const char *text)
{
	elog_debug("Berkeley DB: %s", text);
}
