/*
 * doublewrite.c
 *    Protects the pages of the tables against writes that a power failure cuts
 *    short.
 *
 * Berkeley DB writes a page over its previous version, and its log has changes,
 * not whole pages.  A page has 16 KB, but a disk writes only 512 or 4096 bytes
 * atomically.  So a power failure can leave a page that is half new and half
 * old.  Its checksum is wrong, recovery cannot apply the logged changes to it,
 * and the tables cannot be opened any more.  As in InnoDB, each page is
 * therefore written twice:
 *
 *  pwrite of a page ->  pending (memory)
 *  sync of a file   ->  1. write all pending pages as one batch to the file
 *                          "doublewrite", and sync it
 *                       2. write each page to its table, and sync those files
 *
 * At any time, a page is complete in its table or in the batch: step 1 changes
 * no table, and in step 2 the batch is durable.  The next start writes the
 * pages of a complete batch to their tables again.  That is harmless if step 2
 * was finished: the tables have not changed since, because every later change
 * overwrites the batch first.
 *
 * A new page, whose place in the table has never been written, needs no copy.
 * The batch has only its size and checksum.  If the table's page does not fit
 * them at the next start, step 2 was not finished, and so no checkpoint was.
 * The page is then filled with zeros again, and recovery rebuilds it from the
 * log like any page that was never written.
 *
 * Berkeley DB calls the functions of this file instead of the system's
 * (db_env_set_func).  A read returns the pending version of a page.  Before a
 * table is opened, all pending pages are written, because the library takes the
 * number of pages from the size of the file.
 *
 * Log files are not written twice, because their records have checksums, and
 * recovery finds the end of the log by itself.  But the library syncs a new log
 * file without its directory.  After a power failure the log file could be
 * missing, although a page with its changes is in a table, and the tables could
 * not be opened.  So hook_open() syncs the directory when a log file is
 * created.
 *
 * The first writes to a new table do not come through these functions.  They
 * need no protection, because an unfinished creation of the tables is repeated.
 *
 * Errors.  If pwrite fails, the library would write the page to its table by
 * itself.  If fdatasync fails, the library would try again and trust a success,
 * although the kernel has dropped the data.  So hook_pwrite() never fails, but
 * keeps the page.  After the first error no sync succeeds, and so no checkpoint
 * does.
 *
 * The file has a fixed size and is allocated at the start, so that a full disk
 * cannot interrupt a checkpoint.  Its format (little-endian):
 *  u64 magic, u64 bytes of the body, u32 CRC32C of the body, body
 *  body, for each page: name, u64 offset, page (varint length and bytes each)
 *  in place of a new page: u32 bytes of the page, u32 CRC32C of the page
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <stdarg.h>
#include <sys/queue.h>
#include <sys/stat.h>
#include <unistd.h>

/* libraries */
#include <db.h>
#include <isa-l/crc.h>

/* lib and utils */
#include "lib/buf.h"
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "doublewrite.h"
#include "guard.h"
#include "persist_internal.h"
#include "storage/tables/reserve.h"

#define MAGIC 0x3257424456414c43u /* "CLAVDBW2" */
/* pending pages are written when they take this much, even without a sync */
#define BATCH_BYTES ((size_t) 4 * 1024 * 1024)
/*
 * a batch with its file names and offsets, and the page that exceeded the
 * limit
 */
#define FILE_BYTES (BATCH_BYTES + BATCH_BYTES / 4)
#define MAX_NAME_BYTES 64
/* a page begins with its position in the library's log and its number */
#define PAGE_ID_BYTES 12

typedef struct OpenFile
{
	LIST_ENTRY(OpenFile) link;
	int fd;
	bool is_touched; /* pages of this batch were written to it */
	char name[MAX_NAME_BYTES];
} OpenFile;

/* No two of them overlap. */
typedef struct PendingPage
{
	STAILQ_ENTRY(PendingPage) link;
	OpenFile *file; /* valid: closing a file first writes its pages */
	off_t offset;
	size_t len;
	uint8_t data[];
} PendingPage;

static struct
{
	char *dir;
	int dir_fd;
	int fd;							  /* of the file "doublewrite" */
	LIST_HEAD(, OpenFile) files;	  /* tables that the library has opened */
	STAILQ_HEAD(, PendingPage) pages; /* oldest first */
	size_t pending_bytes;
	int error; /* the first error; no sync succeeds after it */
	uint64_t blank_reads;
	bool refuses_blanks;
	void (*on_progress)(void); /* or NULL */
} dw = {
	.dir_fd = -1,
	.fd = -1,
	.pages = STAILQ_HEAD_INITIALIZER(dw.pages),
};

static const uint8_t blank_id[PAGE_ID_BYTES];

/* the hooks pass the calls of this thread on, and do not look at dw */
static _Thread_local bool is_exempt;

static int hook_open(const char *path, int flags, ...);
static int hook_close(int fd);
static ssize_t hook_pread(int fd, void *data, size_t n, off_t offset);
static ssize_t hook_pwrite(int fd, const void *data, size_t n, off_t offset);
static int hook_fsync(int fd);
static int hook_ftruncate(int fd, off_t size);
static void set_hooks(bool ours);
static int open_batch_file(const char *dir);
static int put_back(void);
static ssize_t read_batch(uint8_t *batch);
static bool put_back_page(void *arg, Bytes name, uint64_t offset, Bytes page);
static int clear_if_torn(int fd, off_t offset, Bytes summary);
static bool is_new(const PendingPage *page);
static void put_page(Buf *body, const PendingPage *page);
static uint32_t checksum(Bytes bytes);
static ssize_t read_page(int fd, void *data, size_t n, off_t offset);
static void note_progress(void);
static OpenFile *find_file(int fd);
static bool is_table(const char *name);
static PendingPage *find_overlap(const OpenFile *file, off_t offset, size_t n);
static void add_page(OpenFile *file, const void *data, size_t n, off_t offset);
static int drain(void);
static int write_batch(void);
static int write_to_tables(void);
static void forget_pages(void);
static int allocate(int fd, size_t bytes);
static int write_all(int fd, const void *data, size_t n, off_t offset);

int
doublewrite_begin(const char *dir)
{
	int rc;

	Assert(dw.fd < 0);
	dw.dir = strcpy(xmalloc(strlen(dir) + 1), dir);
	rc = open_batch_file(dir);
	if (rc == 0)
		rc = put_back();
	if (rc != 0)
	{
		/* the next start needs the batch */
		dw.error = rc;
		doublewrite_end();
		return rc;
	}
	set_hooks(true);
	return 0;
}

/* Clears the batch if all pages are in their tables. */
void
doublewrite_end(void)
{
	OpenFile *file;

	set_hooks(false);
	/*
	 * all pages are in their tables: the next start need not write them again
	 */
	if (dw.fd >= 0 && STAILQ_EMPTY(&dw.pages) && dw.error == 0)
	{
		static const uint8_t nothing[DOUBLEWRITE_HEADER_BYTES];

		if (write_all(dw.fd, nothing, sizeof(nothing), 0) == 0)
			(void) fdatasync(dw.fd);
	}
	forget_pages();
	while ((file = LIST_FIRST(&dw.files)) != NULL)
	{
		LIST_REMOVE(file, link);
		free(file);
	}
	if (dw.fd >= 0)
		close(dw.fd);
	if (dw.dir_fd >= 0)
		close(dw.dir_fd);
	free(dw.dir);
	dw.dir = NULL;
	dw.fd = dw.dir_fd = -1;
	dw.error = 0;
	dw.on_progress = NULL;
}

void
doublewrite_set_progress_hook(void (*hook)(void))
{
	dw.on_progress = hook;
}

void
doublewrite_exempt_thread(bool on)
{
	is_exempt = on;
}

uint64_t
doublewrite_blank_reads(void)
{
	return dw.blank_reads;
}

void
doublewrite_refuse_blanks(bool on)
{
	dw.refuses_blanks = on;
}

bool
doublewrite_decode(Bytes batch,
				   bool (*fn)(void *arg, Bytes name, uint64_t offset,
							  Bytes page),
				   void *arg)
{
	Cursor cur = cursor_make(batch);
	uint64_t magic;
	uint64_t body_bytes;
	uint32_t crc;
	Bytes body;

	if (!cursor_get_u64(&cur, &magic) || magic != MAGIC ||
		!cursor_get_u64(&cur, &body_bytes) || body_bytes > FILE_BYTES ||
		!cursor_get_u32(&cur, &crc) ||
		!cursor_get_raw(&cur, (size_t) body_bytes, &body) ||
		checksum(body) != crc)
		return false;
	cur = cursor_make(body);
	while (cursor_left(&cur) > 0)
	{
		Bytes name;
		uint64_t offset;
		Bytes page;

		if (!cursor_get_bytes(&cur, &name) || name.len == 0 ||
			name.len >= MAX_NAME_BYTES ||
			memchr(name.data, '/', name.len) != NULL ||
			memchr(name.data, '\0', name.len) != NULL ||
			!cursor_get_u64(&cur, &offset) || offset > INT64_MAX ||
			!cursor_get_bytes(&cur, &page))
			return false;
		if (!fn(arg, name, offset, page))
			return true;
	}
	return true;
}

/* ---- start ---- */

/*
 * Open or create the file, with room for the largest batch.  Returns 0 or an
 * errno.
 */
static int
open_batch_file(const char *dir)
{
	int rc;

	dw.dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (dw.dir_fd < 0)
		return errno;
	dw.fd =
		openat(dw.dir_fd, DOUBLEWRITE_NAME, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	if (dw.fd < 0)
		return errno;
	rc = allocate(dw.fd, FILE_BYTES);
	if (rc == 0 && (fdatasync(dw.fd) != 0 || fsync(dw.dir_fd) != 0))
		rc = errno;
	return rc;
}

/*
 * Write the pages of the last batch to their tables.  Returns 0 or an errno.  A
 * batch that is not complete is ignored: then no page was written to its table.
 */
static int
put_back(void)
{
	uint8_t *batch = xmalloc(FILE_BYTES);
	ssize_t n = read_batch(batch);
	int rc = n < 0 ? errno : 0;

	if (rc == 0 &&
		doublewrite_decode(bytes_make(batch, (size_t) n), put_back_page, &rc))
		elog_debug(
			"the most recently written pages have been restored to their tables");
	free(batch);
	return rc;
}

/*
 * Read as much of the file as its header claims, at most FILE_BYTES.  Returns
 * the result of pread().
 */
static ssize_t
read_batch(uint8_t *batch)
{
	const ssize_t n = pread(dw.fd, batch, DOUBLEWRITE_HEADER_BYTES, 0);
	Cursor cur = cursor_make(bytes_make(batch, DOUBLEWRITE_HEADER_BYTES));
	uint64_t magic;
	uint64_t body_bytes;

	if (n != DOUBLEWRITE_HEADER_BYTES || !cursor_get_u64(&cur, &magic) ||
		!cursor_get_u64(&cur, &body_bytes) ||
		body_bytes > FILE_BYTES - DOUBLEWRITE_HEADER_BYTES)
		return n;
	return pread(dw.fd, batch, DOUBLEWRITE_HEADER_BYTES + body_bytes, 0);
}

/* Write one page, and sync its file.  Stops at the first error. */
static bool
put_back_page(void *arg, Bytes name, uint64_t offset, Bytes page)
{
	int *rc = arg;
	char path[MAX_NAME_BYTES];
	int fd;

	snprintf(path, sizeof(path), "%.*s", (int) name.len,
			 (const char *) name.data);
	fd = openat(dw.dir_fd, path, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0)
		*rc = errno;
	else
	{
		*rc = page.len == DOUBLEWRITE_SUMMARY_BYTES ?
				  clear_if_torn(fd, (off_t) offset, page) :
				  write_all(fd, page.data, page.len, (off_t) offset);
		if (*rc == 0 && fdatasync(fd) != 0)
			*rc = errno;
		close(fd);
	}
	/* a missing table is reported when the tables are opened */
	if (*rc == ENOENT)
		*rc = 0;
	return *rc == 0;
}

/* Zero a new page, unless it is complete or absent.  Returns 0 or an errno. */
static int
clear_if_torn(int fd, off_t offset, Bytes summary)
{
	Cursor cur = cursor_make(summary);
	uint8_t page[PAGE_BYTES];
	uint32_t len;
	uint32_t crc;
	ssize_t got;

	if (!cursor_get_u32(&cur, &len) || !cursor_get_u32(&cur, &crc) ||
		len > sizeof(page))
		return EBADMSG;
	got = pread(fd, page, len, offset);
	if (got <= 0)
		return got < 0 ? errno : 0;
	if (got == (ssize_t) len && checksum(bytes_make(page, len)) == crc)
		return 0;
	memset(page, 0, len);
	return write_all(fd, page, len, offset);
}

/* ---- in place of the system's calls ---- */

/* Install the functions below, or the system's. */
static void
set_hooks(bool ours)
{
	(void) db_env_set_func_open(ours ? hook_open : NULL);
	(void) db_env_set_func_close(ours ? hook_close : NULL);
	(void) db_env_set_func_pread(ours ? hook_pread : NULL);
	(void) db_env_set_func_pwrite(ours ? hook_pwrite : NULL);
	(void) db_env_set_func_fsync(ours ? hook_fsync : NULL);
	(void) db_env_set_func_ftruncate(ours ? hook_ftruncate : NULL);
}

/*
 * open() for Berkeley DB.  Remembers the descriptors of tables, and makes the
 * names of other new files durable.
 */
static int
hook_open(const char *path, int flags, ...)
{
	const char *slash = strrchr(path, '/');
	const char *name = slash != NULL ? slash + 1 : path;
	const bool creates_log =
		(flags & O_CREAT) != 0 && strncmp(name, "log.", 4) == 0;
	va_list args;
	mode_t mode;
	int fd;

	va_start(args, flags);
	mode = (mode_t) va_arg(args, int);
	va_end(args);
	guard_check_path(path);
	if (is_exempt)
		return open(path, flags | O_CLOEXEC, mode);
	/* the library takes the number of pages from the size of the file */
	if (is_table(name) && (errno = drain()) != 0)
		return -1;
	if (creates_log)
		reserve_supply_file(dw.dir, path, LOG_FILE_BYTES);
	do
		fd = open(path, flags | O_CLOEXEC, mode);
	while (fd < 0 && reserve_draw(dw.dir, errno));
	if (fd >= 0 && !is_table(name) && (flags & O_CREAT) != 0 &&
		fsync(dw.dir_fd) != 0)
	{
		if (dw.error == 0)
			dw.error = errno;
		close(fd);
		errno = dw.error;
		return -1;
	}
	/*
	 * Recovery fills the rest of a log file with zeros, which should not need
	 * free space.  On a full disk the call fails, and the file keeps its holes.
	 */
	if (fd >= 0 && creates_log)
		(void) allocate(fd, LOG_FILE_BYTES);
	if (fd >= 0 && is_table(name) && strlen(name) < MAX_NAME_BYTES)
	{
		OpenFile *file = xcalloc(1, sizeof(*file));

		file->fd = fd;
		strcpy(file->name, name);
		LIST_INSERT_HEAD(&dw.files, file, link);
	}
	return fd;
}

/*
 * close() for Berkeley DB.  For a table, the waiting pages are written first.
 */
static int
hook_close(int fd)
{
	OpenFile *file = find_file(fd);

	if (file != NULL)
	{
		/* an error is kept in dw.error, and the next sync returns it */
		(void) drain();
		LIST_REMOVE(file, link);
		free(file);
	}
	return close(fd);
}

/*
 * pread() for Berkeley DB, which must also see the pages that wait to be
 * written.
 */
static ssize_t
hook_pread(int fd, void *data, size_t n, off_t offset)
{
	const OpenFile *file = find_file(fd);
	const PendingPage *page =
		file == NULL ? NULL : find_overlap(file, offset, n);

	if (file == NULL)
		return pread(fd, data, n, offset);
	if (page == NULL)
		return read_page(fd, data, n, offset);
	if (page->offset == offset && page->len >= n)
	{
		memcpy(data, page->data, n);
		return (ssize_t) n;
	}
	/*
	 * part of a page, or more than one; the library does this only when it
	 * opens a file
	 */
	if ((errno = drain()) != 0)
		return -1;
	return pread(fd, data, n, offset);
}

/* pread() of a table; see doublewrite_blank_reads(). */
static ssize_t
read_page(int fd, void *data, size_t n, off_t offset)
{
	ssize_t got = pread(fd, data, n, offset);

	note_progress();
	if (offset > 0 && got >= PAGE_ID_BYTES &&
		memcmp(data, blank_id, sizeof(blank_id)) == 0)
	{
		dw.blank_reads++;
		/*
		 * after an error of this hook, the library would read the page itself
		 */
		if (dw.refuses_blanks)
			memset(data, 0xff, (size_t) got);
	}
	return got;
}

/* Keep the page.  Never fails: see "Errors" in the head of this file. */
static ssize_t
hook_pwrite(int fd, const void *data, size_t n, off_t offset)
{
	OpenFile *file = find_file(fd);

	/* the previous write has returned */
	note_progress();
	if (file == NULL)
		return pwrite(fd, data, n, offset);
	add_page(file, data, n, offset);
	if (dw.pending_bytes >= BATCH_BYTES)
		(void) drain();
	return (ssize_t) n;
}

/* 0 or an error, not -1 */
static int
hook_fsync(int fd)
{
	int rc;

	if (is_exempt)
		return fdatasync(fd) == 0 ? 0 : errno;
	rc = find_file(fd) != NULL ? drain() : dw.error;
	if (rc == 0 && fdatasync(fd) != 0)
		rc = dw.error = errno;
	return rc;
}

/* 0 or an error, not -1 */
static int
hook_ftruncate(int fd, off_t size)
{
	bool is_of_table = find_file(fd) != NULL;
	int rc = is_of_table ? drain() : 0;

	if (rc == 0 && ftruncate(fd, size) != 0)
		rc = errno;
	/* a page that counts as new must not come back after a power failure */
	return rc == 0 && is_of_table ? hook_fsync(fd) : rc;
}

/* See doublewrite_set_progress_hook(). */
static void
note_progress(void)
{
	if (!is_exempt && dw.on_progress != NULL)
		dw.on_progress();
}

/* ---- pages ---- */

/* The open table with this descriptor, or NULL for a log file. */
static OpenFile *
find_file(int fd)
{
	OpenFile *file;

	if (is_exempt)
		return NULL;
	LIST_FOREACH (file, &dw.files, link)
	{
		if (file->fd == fd)
			return file;
	}
	return NULL;
}

static bool
is_table(const char *name)
{
	size_t len = strlen(name);

	return len > 3 && strcmp(name + len - 3, ".db") == 0;
}

/*
 * Find a pending page that has any of these bytes.  Compares names, because
 * the library may open a table twice.
 */
static PendingPage *
find_overlap(const OpenFile *file, off_t offset, size_t n)
{
	PendingPage *page;

	STAILQ_FOREACH (page, &dw.pages, link)
	{
		if (page->offset < offset + (off_t) n &&
			page->offset + (off_t) page->len > offset &&
			strcmp(page->file->name, file->name) == 0)
			return page;
	}
	return NULL;
}

/* Add a pending page, or replace its pending version. */
static void
add_page(OpenFile *file, const void *data, size_t n, off_t offset)
{
	PendingPage *page = find_overlap(file, offset, n);

	Assert(n > 0 && offset >= 0);
	if (page != NULL && page->offset == offset && page->len == n)
	{
		memcpy(page->data, data, n);
		return;
	}
	/* does not happen, because all pages of a table have one size */
	if (page != NULL)
		(void) drain();
	page = xmalloc(sizeof(*page) + n);
	page->file = file;
	page->offset = offset;
	page->len = n;
	memcpy(page->data, data, n);
	STAILQ_INSERT_TAIL(&dw.pages, page, link);
	dw.pending_bytes += n;
}

/*
 * Write all pending pages to their tables, and make them durable.  Returns 0 or
 * the first error since the start.
 */
static int
drain(void)
{
	if (dw.error == 0 && !STAILQ_EMPTY(&dw.pages))
		dw.error = write_batch();
	if (dw.error == 0 && !STAILQ_EMPTY(&dw.pages))
		dw.error = write_to_tables();
	if (dw.error == 0)
		forget_pages();
	return dw.error;
}

/* Step 1: write all pending pages to the file "doublewrite", and sync it. */
static int
write_batch(void)
{
	Buf body;
	Buf head;
	const PendingPage *page;
	int rc;

	buf_init(&body, NULL);
	STAILQ_FOREACH (page, &dw.pages, link)
		put_page(&body, page);
	buf_init(&head, NULL);
	buf_put_u64(&head, MAGIC);
	buf_put_u64(&head, body.len);
	buf_put_u32(&head, checksum(buf_bytes(&body)));
	Assert(head.len == DOUBLEWRITE_HEADER_BYTES);
	buf_append(&head, body.data, body.len);
	rc = INJECTION_POINT("doublewrite-before-batch");
	if (rc == 0)
		rc = write_all(dw.fd, head.data, head.len, 0);
	if (rc == 0)
		rc = INJECTION_POINT("doublewrite-before-sync");
	if (rc == 0 && fdatasync(dw.fd) != 0)
		rc = errno;
	if (rc == 0)
		rc = INJECTION_POINT("doublewrite-after-sync");
	buf_free(&head);
	buf_free(&body);
	return rc;
}

static void
put_page(Buf *body, const PendingPage *page)
{
	Bytes data = bytes_make(page->data, page->len);

	buf_put_bytes(body, bytes_from_cstr(page->file->name));
	buf_put_u64(body, (uint64_t) page->offset);
	if (!is_new(page))
	{
		buf_put_bytes(body, data);
		return;
	}
	buf_put_varint(body, DOUBLEWRITE_SUMMARY_BYTES);
	buf_put_u32(body, (uint32_t) data.len);
	buf_put_u32(body, checksum(data));
}

/* Is the page's place behind the end of its table, or in a hole? */
static bool
is_new(const PendingPage *page)
{
	uint8_t id[PAGE_ID_BYTES];
	ssize_t got;

	if (page->offset == 0 || page->len != PAGE_BYTES)
		return false;
	got = pread(page->file->fd, id, sizeof(id), page->offset);
	return got == 0 ||
		   (got == sizeof(id) && memcmp(id, blank_id, sizeof(id)) == 0);
}

static uint32_t
checksum(Bytes bytes)
{
	return crc32_iscsi((unsigned char *) (uintptr_t) bytes.data,
					   (int) bytes.len, 0);
}

/* Step 2: write each page to its table, and sync the files. */
static int
write_to_tables(void)
{
	const PendingPage *page;
	OpenFile *file;
	int rc = 0;

	STAILQ_FOREACH (page, &dw.pages, link)
	{
		if (rc != 0)
			return rc;
		page->file->is_touched = true;
		rc = write_all(page->file->fd, page->data, page->len, page->offset);
		if (rc == 0)
			rc = INJECTION_POINT("doublewrite-page-placed");
	}
	LIST_FOREACH (file, &dw.files, link)
	{
		if (rc == 0 && file->is_touched && fdatasync(file->fd) != 0)
			rc = errno;
		file->is_touched = false;
	}
	if (rc == 0)
		rc = INJECTION_POINT("doublewrite-placed");
	return rc;
}

static void
forget_pages(void)
{
	PendingPage *page;

	while ((page = STAILQ_FIRST(&dw.pages)) != NULL)
	{
		STAILQ_REMOVE_HEAD(&dw.pages, link);
		free(page);
	}
	dw.pending_bytes = 0;
}

/* Allocate a file's blocks, from the reserve if necessary.  0 or an errno. */
static int
allocate(int fd, size_t bytes)
{
	int rc;

	do
		rc = posix_fallocate(fd, 0, (off_t) bytes);
	while (reserve_draw(dw.dir, rc));
	return rc;
}

/* Draws on the reserve if necessary.  Returns 0 or an errno. */
static int
write_all(int fd, const void *data, size_t n, off_t offset)
{
	const char *p = data;

	while (n > 0)
	{
		ssize_t done = pwrite(fd, p, n, offset);

		if (done < 0 && (errno == EINTR || reserve_draw(dw.dir, errno)))
			continue;
		if (done <= 0)
			return done < 0 ? errno : EIO;
		note_progress();
		p += done;
		n -= (size_t) done;
		offset += done;
	}
	return 0;
}
