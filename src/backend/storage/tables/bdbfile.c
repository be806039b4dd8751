/*
 * bdbfile.c
 *    A Berkeley DB B-tree that is written once, and afterwards only read.
 *
 * This is the only file that calls the library.  A database that never changes
 * needs no environment, log or recovery.
 *
 * The library trusts the offsets and links in its pages.  So it opens a file
 * only after the file has matched the SHA-256 in the manifest.  That also keeps
 * a checkpoint from copying recent damage into a new, valid file.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <malloc.h>
#include <pthread.h>
#include <sys/stat.h>
#include <unistd.h>

/* libraries */
#include <openssl/evp.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "bdbfile.h"
#include "storage/tables/reserve.h"

#define PAGE_BYTES 4096
/* a file is hashed in pieces of this size */
#define HASH_BYTES (64 * 1024)

static bool fail_to_read(const BdbReader *reader, int rc);
static void allocate(TableFile *file, uint64_t bytes);
static bool seal(BdbFile *to);
static bool hash_file(const TableFile *file, uint8_t *sha256);
static int open_database(const TableFile *file, uint32_t flags, DB **db);
static DBT dbt_make(Bytes bytes);
static void configure_library(void);
static void *allocate_zeroed(size_t size);
static void *reallocate_zeroed(void *old, size_t size);
static int skip_sync(int fd);
static void on_error(const DB_ENV *env, const char *prefix, const char *text);

/* Is the file on disk the one that was written? */
bool
bdbfile_verify(const BdbFile *expected)
{
	TableFile file = expected->file;
	uint8_t sha256[sizeof(expected->sha256)];
	uint64_t size;
	const bool is_read =
		tablefile_open(&file, &size) && hash_file(&file, sha256);

	tablefile_close(&file);
	if (is_read && (size != file.bytes ||
					memcmp(sha256, expected->sha256, sizeof(sha256)) != 0))
		return tablefile_reject(&file, "it has a wrong checksum");
	return is_read;
}

/* Verify and open a file.  The caller closes the reader in any case. */
void
bdbfile_reader_open(BdbReader *reader, const BdbFile *from)
{
	int rc;

	*reader = (BdbReader) {.from = from};
	if (!bdbfile_verify(from))
		return;
	/* with a mapping, a read error would be a signal */
	rc = open_database(&from->file, DB_RDONLY | DB_NOMMAP, &reader->db);
	if (rc == 0)
		rc = reader->db->cursor(reader->db, NULL, &reader->cursor, 0);
	if (rc != 0)
		(void) fail_to_read(reader, rc);
}

/* Move to the next row.  False at the end or after a failure. */
bool
bdbfile_reader_next(BdbReader *reader)
{
	DBT key = {0};
	DBT value = {0};
	int rc;

	/* We count, because the library takes a page of zeros for the end. */
	if (reader->from->file.dir->rc != 0 || reader->nread == reader->from->nrows)
		return false;
	rc = reader->cursor->get(reader->cursor, &key, &value, DB_NEXT);
	if (rc != 0)
		return fail_to_read(reader, rc);
	reader->key = bytes_make(key.data, key.size);
	reader->value = bytes_make(value.data, value.size);
	reader->nread++;
	return true;
}

/* Close a reader, which may also have been only zeroed. */
void
bdbfile_reader_close(BdbReader *reader)
{
	/* this also closes the cursor */
	if (reader->db != NULL)
		(void) reader->db->close(reader->db, DB_NOSYNC);
}

/*
 * Create to->file, with room for about expected_bytes of rows.  Failures are
 * reported by bdbfile_writer_close().
 */
void
bdbfile_writer_open(BdbWriter *writer, BdbFile *to, uint64_t expected_bytes)
{
	Assert(to->nrows == 0);
	*writer = (BdbWriter) {.to = to};
	if (tablefile_create(&to->file))
		allocate(&to->file, expected_bytes + 4 * PAGE_BYTES);
	if ((writer->rc = to->file.dir->rc) == 0)
		writer->rc = open_database(&to->file, DB_CREATE, &writer->db);
}

/* Add a row, whose key must be the greatest. */
void
bdbfile_writer_put(BdbWriter *writer, Bytes key, Bytes value)
{
	DBT k = dbt_make(key);
	DBT v = dbt_make(value);

	if (writer->rc == 0)
		writer->rc = writer->db->put(writer->db, NULL, &k, &v, DB_NOOVERWRITE);
	writer->to->nrows++;
	tabledir_note_progress(writer->to->file.dir);
}

/*
 * Sync the file, and record its size and hash.  Returns 0, or an errno after
 * deleting the file.  A failed write is not recorded in the TableDir, so that
 * the caller can try again with another file.
 */
int
bdbfile_writer_close(BdbWriter *writer)
{
	TableFile *file = &writer->to->file;
	char path[TABLEFILE_PATH_BYTES];
	int rc = INJECTION_POINT("tables-write-small");

	/* ENOMEM: the cache is full of unwritable pages, and a flush says why */
	if (rc == 0 && writer->db != NULL &&
		(writer->rc == 0 || writer->rc == ENOMEM))
		rc = writer->db->sync(writer->db, 0);
	if (writer->db != NULL)
		(void) writer->db->close(writer->db, DB_NOSYNC);
	if (rc == 0)
		rc = writer->rc;
	if (rc == 0 && (file->dir->rc != 0 || !seal(writer->to)))
		rc = file->dir->rc;
	if (rc != 0 && file->fd >= 0)
		(void) unlink(tablefile_path(file, path));
	tablefile_close(file);
	return rc < 0 ? EIO : rc;
}

/* An estimate of the space for a key or a value.  Long ones get own pages. */
uint64_t
bdbfile_item_bytes(size_t len)
{
	return len < PAGE_BYTES / 8 ? len + len / 4 + 8 :
								  len + len / 64 + PAGE_BYTES;
}

/* Record an errno, or a negative code of the library.  Returns false. */
static bool
fail_to_read(const BdbReader *reader, int rc)
{
	return rc > 0 ? tablefile_fail(&reader->from->file, "read", rc) :
					tablefile_reject(&reader->from->file, db_strerror(rc));
}

/*
 * Give a new file its blocks in advance, because the library's writes cannot
 * draw on the reserve.  After a failure the file may still fit, since the size
 * is a generous estimate.
 */
static void
allocate(TableFile *file, uint64_t bytes)
{
	while (fallocate(file->fd, FALLOC_FL_KEEP_SIZE, 0, (off_t) bytes) != 0 &&
		   reserve_draw_bytes(file->dir->path, errno, bytes))
		continue;
}

/* Free the blocks that were not used, sync the file, and describe it. */
static bool
seal(BdbFile *to)
{
	struct stat st;

	if (fstat(to->file.fd, &st) != 0 || ftruncate(to->file.fd, st.st_size) != 0)
		return tablefile_fail(&to->file, "truncate", errno);
	to->file.bytes = (uint64_t) st.st_size;
	return hash_file(&to->file, to->sha256) && tablefile_sync(&to->file);
}

/* Compute the SHA-256 of the first file->bytes bytes of an open file. */
static bool
hash_file(const TableFile *file, uint8_t *sha256)
{
	EVP_MD_CTX *sha = EVP_MD_CTX_new();
	bool is_hashed =
		sha != NULL && EVP_DigestInit_ex(sha, EVP_sha256(), NULL) == 1;
	bool is_read = true;
	Buf piece = {0};

	for (uint64_t at = 0; is_hashed && is_read && at < file->bytes;
		 at += piece.len)
	{
		is_read = tablefile_read(
			file, at, size_min(file->bytes - at, HASH_BYTES), &piece);
		is_hashed = EVP_DigestUpdate(sha, piece.data, piece.len) == 1;
	}
	if (!is_hashed || EVP_DigestFinal_ex(sha, sha256, NULL) != 1)
		is_read = tablefile_fail(file, "hash", ENOMEM);
	EVP_MD_CTX_free(sha);
	buf_free(&piece);
	return is_read;
}

/* Returns the library's code.  *db is NULL after a failure. */
static int
open_database(const TableFile *file, uint32_t flags, DB **db)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	char path[TABLEFILE_PATH_BYTES];
	DB *handle;
	int rc;

	(void) pthread_once(&once, configure_library);
	*db = NULL;
	if ((rc = db_create(&handle, NULL, 0)) != 0)
		return rc;
	handle->set_errcall(handle, on_error);
	if ((rc = handle->set_pagesize(handle, PAGE_BYTES)) == 0 &&
		(rc = handle->open(handle, NULL, tablefile_path(file, path), NULL,
						   DB_BTREE, flags, 0600)) == 0)
		*db = handle;
	else
		(void) handle->close(handle, DB_NOSYNC);
	return rc;
}

/* The library only reads these bytes. */
static DBT
dbt_make(Bytes bytes)
{
	Assert(bytes.len <= UINT32_MAX);
	return (DBT) {.data = (void *) (uintptr_t) bytes.data,
				  .size = (uint32_t) bytes.len};
}

/* These settings apply to the whole process, and cannot fail. */
static void
configure_library(void)
{
	(void) db_env_set_func_malloc(allocate_zeroed);
	(void) db_env_set_func_realloc(reallocate_zeroed);
	(void) db_env_set_func_fsync(skip_sync);
}

/*
 * The library also writes the unused parts of its pages, which must not contain
 * values or keys that this process has freed.
 */
static void *
allocate_zeroed(size_t size)
{
	return xcalloc(1, size);
}

/* See allocate_zeroed(). */
static void *
reallocate_zeroed(void *old, size_t size)
{
	void *new = allocate_zeroed(size);

	if (old != NULL)
		memcpy(new, old, size_min(size, malloc_usable_size(old)));
	free(old);
	return new;
}

/*
 * seal() syncs each file once.  The library would repeat a sync that fails, and
 * trust the second result.
 */
static int
skip_sync(int fd)
{
	return 0;
}

/* On a full disk the library complains about each page of its cache. */
static void
on_error(const DB_ENV *env, const char *prefix, const char *text)
{
	elog_debug("Berkeley DB: %s", text);
}
