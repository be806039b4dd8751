/*
 * reader.c
 *    Reads segments of the raft log without changing them.
 *
 * raft/segment.c knows the format.  Unlike log_load(), this reader also
 * delivers replaced entries, and goes on with the next segment after damage.
 *
 * A server may be writing the log, and the reader takes no lock:
 * - A read may miss one batch and see the next, which looks like damage.  So
 *   damage counts only if a second read ends at the same offset.
 * - The server renames a segment before it uses the file again.  So the bytes
 *   count only if the name still exists after the read.
 * - The server's writes bypass the page cache (raft/log_io.c).  These reads do
 *   so too, and leave no outdated pages there for the server to read.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <err.h>
#include <fcntl.h>
#include <libgen.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/injection.h"

/* this layer and below */
#include "raft/segment.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/encrypt.h"
#include "storage/encryption/keyring.h"

/* this program */
#include "../common/keyoptions.h"
#include "reader.h"

/* for O_DIRECT: a multiple of every device's block size */
#define BLOCK_BYTES 4096

typedef struct SegmentFile
{
	const char *path;
	bool is_listed; /* found in a directory, not named by the user */
	uint64_t number;
	uint64_t file_bytes;
	SegmentHeader header; /* all zeros if it cannot be decoded */
	uint64_t last_valid;  /* later segments replace the entries above it */
	uint64_t next_index;  /* behind its entries; 0: not known */
} SegmentFile;

typedef struct Delivery
{
	Reader *reader;
	const SegmentFile *file;
	EntryLocation location;
	Buf plain;
} Delivery;

static void check_format(const char *dir);
static void add_directory(Reader *reader, const char *path);
static void add_file(Reader *reader, SegmentFile file);
static const char *join(MemContext *mcx, const char *dir, const char *name);
static int compare_files(const void *a, const void *b);
static void check_gap(Reader *reader, const SegmentFile *before,
					  const SegmentFile *file);
static void read_segment(Reader *reader, SegmentFile *file, Buf *room);
static bool open_keyring(Reader *reader, const SegmentFile *file);
static const char *data_dir_of(Reader *reader, const SegmentFile *file);
static void deliver(void *arg, const LogEntry *entry);
static void report_end(Reader *reader, SegmentFile *file,
					   const SegmentScan *scan);
static bool read_front(Reader *reader, SegmentFile *file, uint64_t size,
					   Buf *room, Bytes *bytes);
static bool read_blocks(int fd, size_t size, Buf *room, Bytes *bytes);
static void report_header(Reader *reader, const char *path, const char *why);
static void report_errno(Reader *reader, const char *path);

void
reader_add(Reader *reader, const char *path)
{
	const char *log_dir = join(reader->mcx, path, "log");
	struct stat st;

	keyoptions_check_dir(path);
	if (stat(path, &st) != 0)
		report_errno(reader, path);
	else if (S_ISDIR(st.st_mode))
		add_directory(reader, access(log_dir, F_OK) == 0 ? log_dir : path);
	else
		add_file(reader, (SegmentFile) {.path = path});
}

/* So far, only the headers of segments have been read. */
void
reader_list_paths(Reader *reader, PathList *paths)
{
	for (uint32_t i = 0; i < reader->nfiles; i++)
	{
		pathlist_add(paths, "%s", reader->files[i].path);
		pathlist_add(paths, "%s/" KEYRING_FILE,
					 data_dir_of(reader, &reader->files[i]));
	}
	for (uint32_t i = 0; i < reader->archive.n; i++)
		pathlist_add(paths, "%s", reader->archive.files[i].path);
}

void
reader_run(Reader *reader)
{
	uint64_t last_valid = UINT64_MAX;
	uint64_t cluster_id = 0;
	Buf room = {0};

	if (reader->nfiles == 0)
		return;
	qsort(reader->files, reader->nfiles, sizeof(SegmentFile), compare_files);
	for (uint32_t i = reader->nfiles; i-- > 0;)
	{
		SegmentFile *file = &reader->files[i];
		const char *why;

		file->last_valid = last_valid;
		if (file->header.number == 0)
			continue;
		if (cluster_id == 0)
			cluster_id = file->header.cluster_id;
		if (!segment_header_fits(&file->header, file->number, cluster_id,
								 file->file_bytes, &why))
			report_header(reader, file->path, why);
		else if (file->header.first_index <= last_valid)
			last_valid = file->header.first_index - 1;
	}
	for (uint32_t i = 0; i < reader->nfiles; i++)
	{
		if (i > 0)
			check_gap(reader, &reader->files[i - 1], &reader->files[i]);
		if (reader->files[i].header.number != 0)
			read_segment(reader, &reader->files[i], &room);
	}
	buf_free(&room);
}

static void
add_directory(Reader *reader, const char *path)
{
	DIR *dir = opendir(path);
	uint32_t nbefore = reader->nfiles;
	struct dirent *e;

	if (dir == NULL)
	{
		report_errno(reader, path);
		return;
	}
	for (errno = 0; (e = readdir(dir)) != NULL; errno = 0)
	{
		SegmentFile file = {.is_listed = true};

		if (!segment_name_decode(e->d_name, &file.number))
			continue;
		file.path = join(reader->mcx, path, e->d_name);
		add_file(reader, file);
	}
	if (errno != 0)
		report_errno(reader, path);
	else if (reader->nfiles == nbefore)
	{
		warnx("directory \"%s\" contains no log segments", path);
		reader->has_failed = true;
	}
	closedir(dir);
}

/* A file without a valid header is added too, so that it leaves no gap. */
static void
add_file(Reader *reader, SegmentFile file)
{
	Buf room = {0};
	Bytes bytes;
	const char *why;

	check_format(data_dir_of(reader, &file));
	if (read_front(reader, &file, SEGMENT_HEADER_BYTES, &room, &bytes) &&
		!segment_header_decode(bytes, &file.header, &why))
	{
		report_header(reader, file.path, why);
		file.header = (SegmentHeader) {0};
	}
	buf_free(&room);
	if (!file.is_listed)
		file.number = file.header.number;
	array_reserve(reader->mcx, reader->files, reader->cap, reader->nfiles + 1);
	reader->files[reader->nfiles++] = file;
}

static const char *
join(MemContext *mcx, const char *dir, const char *name)
{
	Buf path = {.mcx = mcx};

	buf_printf(&path, "%s/%s", dir, name);
	buf_put_u8(&path, '\0');
	return (const char *) path.data;
}

static int
compare_files(const void *a, const void *b)
{
	const SegmentFile *x = a;
	const SegmentFile *y = b;

	return (x->number > y->number) - (x->number < y->number);
}

/* A user who names files may leave segments out. */
static void
check_gap(Reader *reader, const SegmentFile *before, const SegmentFile *file)
{
	uint64_t step = file->number - before->number;

	if (step == 0 && file->number != 0)
	{
		warnx("\"%s\" and \"%s\" have the same segment number: read one log at "
			  "a time",
			  before->path, file->path);
		reader->has_failed = true;
	}
	else if (step > 1 && file->is_listed && before->is_listed)
	{
		warnx("log segments are missing between \"%s\" and \"%s\"",
			  before->path, file->path);
		reader->has_damage = true;
	}
	else if (step == 1 && before->next_index != 0 &&
			 file->header.first_index > before->next_index)
	{
		warnx("log segment \"%s\" is damaged: it ends before index %" PRIu64
			  ", but the next one begins at index %" PRIu64,
			  before->path, before->next_index, file->header.first_index);
		reader->has_damage = true;
	}
}

static void
read_segment(Reader *reader, SegmentFile *file, Buf *room)
{
	Delivery delivery = {
		.reader = reader,
		.file = file,
		.location = {.path = file->path,
					 .segment = file->number,
					 .offset = SEGMENT_HEADER_BYTES},
	};
	SegmentScan scan;
	SegmentScan again;
	Bytes bytes;

	if (!file->header.is_encrypted && keywrap_master_is_required())
	{
		warnx("\"%s\" is not encrypted.  " KEYWRAP_UNAUTHENTICATED_HINT,
			  file->path);
		reader->has_damage = true;
		return;
	}
	if (!read_front(reader, file, file->header.size, room, &bytes) ||
		(file->header.is_encrypted && !open_keyring(reader, file)))
		return;
	segment_scan(bytes, &file->header, deliver, &delivery, &scan);
	buf_free(&delivery.plain);
	/* messages must follow the entries, also if both go into one pipe */
	fflush(stdout);
	(void) INJECTION_POINT("logdump-segment-read");
	if (scan.end != SEGMENT_CLEAN)
	{
		if (!read_front(reader, file, file->header.size, room, &bytes))
			return;
		segment_scan(bytes, &file->header, NULL, NULL, &again);
		if (again.next_index > scan.next_index)
			scan.end = SEGMENT_CLEAN;
	}
	segment_judge_first_batch(file->number, &scan);
	report_end(reader, file, &scan);
}

/*
 * Load the keyring of the data directory above a segment, after the segment was
 * read: a running server may have rotated.  Returns false after a message.
 */
static bool
open_keyring(Reader *reader, const SegmentFile *file)
{
	const char *data_dir = data_dir_of(reader, file);
	char error[PATH_MAX + 512];

	if (encrypt_read_keyring(data_dir, error, sizeof(error)))
		return true;
	warnx("\"%s\" is encrypted: %s", file->path, error);
	reader->has_failed = true;
	return false;
}

/* Avoids "log/..", because the log may be a link to another volume. */
static const char *
data_dir_of(Reader *reader, const SegmentFile *file)
{
	char *log_dir = dirname(mcx_strdup(reader->mcx, file->path));

	return strcmp(basename(log_dir), "log") == 0 ?
			   dirname(log_dir) :
			   join(reader->mcx, log_dir, "..");
}

static void
deliver(void *arg, const LogEntry *entry)
{
	Delivery *d = arg;
	LogEntry plain = *entry;

	d->location.is_replaced = entry->index > d->file->last_valid;
	d->location.record_bytes = segment_record_size(entry->data.len);
	if (segment_decrypt_entry(&d->file->header, &plain, &d->plain))
		d->reader->on_entry(d->reader->arg, &plain, &d->location);
	else
	{
		fflush(stdout);
		warnx("log segment \"%s\" is damaged: entry %" PRIu64
			  " is not authentic",
			  d->file->path, entry->index);
		d->reader->has_damage = true;
	}
	d->location.offset += d->location.record_bytes;
}

/* Damage among replaced entries is harmless. */
static void
report_end(Reader *reader, SegmentFile *file, const SegmentScan *scan)
{
	if (scan->end == SEGMENT_DAMAGED && scan->next_index <= file->last_valid)
	{
		warnx("log segment \"%s\" is damaged at offset %" PRIu64
			  ", index %" PRIu64 ": %s",
			  file->path, scan->chain.offset, scan->next_index, scan->why);
		reader->has_damage = true;
		return;
	}
	file->next_index = scan->next_index;
	if (scan->end == SEGMENT_TORN && file->last_valid == UINT64_MAX)
		warnx(
			"log segment \"%s\" ends with an incomplete write at offset %" PRIu64
			", index %" PRIu64,
			file->path, scan->chain.offset, scan->next_index);
}

/*
 * Read the first size bytes of the file, or all of a shorter one, into *room.
 * Returns false after a message.
 */
static bool
read_front(Reader *reader, SegmentFile *file, uint64_t size, Buf *room,
		   Bytes *bytes)
{
	/* O_NONBLOCK: the name may be that of a FIFO */
	int fd = open(file->path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	struct stat st;
	bool is_read =
		fd >= 0 && fstat(fd, &st) == 0 &&
		read_blocks(fd, size_min(size, (size_t) st.st_size), room, bytes) &&
		access(file->path, F_OK) == 0;

	if (is_read)
		file->file_bytes = (uint64_t) st.st_size;
	else if (errno == ENOENT && lstat(file->path, &st) != 0)
		warnx("log segment \"%s\" was recycled in the meantime", file->path);
	else
		report_errno(reader, file->path);
	if (fd >= 0)
		close(fd);
	return is_read;
}

/* With O_DIRECT if the file system allows it.  False with errno set. */
static bool
read_blocks(int fd, size_t size, Buf *room, Bytes *bytes)
{
	size_t whole = align_up(size, BLOCK_BYTES);
	uint8_t *data = buf_reserve(room, whole + BLOCK_BYTES);
	bool is_direct = fcntl(fd, F_SETFL, O_DIRECT) == 0;
	size_t done = 0;

	data += BLOCK_BYTES - (uintptr_t) data % BLOCK_BYTES;
	while (done < size)
	{
		ssize_t n = pread(fd, data + done, whole - done, (off_t) done);

		if (n == 0)
			break;
		if (n > 0)
			done += (size_t) n;
		else if (errno == EINVAL && is_direct && fcntl(fd, F_SETFL, 0) == 0)
			is_direct = false;
		else
			return false;
	}
	*bytes = bytes_make(data, size_min(done, size));
	return true;
}

static void
report_header(Reader *reader, const char *path, const char *why)
{
	warnx("log segment \"%s\" is damaged: %s", path, why);
	reader->has_damage = true;
}

static void
report_errno(Reader *reader, const char *path)
{
	warn("could not read \"%s\"", path);
	reader->has_failed = true;
}

/*
 * FATAL if the directory's marker names an unsupported format, whose entries
 * would look like damage.  A damaged marker must not prevent a dump.
 */
static void
check_format(const char *dir)
{
	char text[256];
	int format;

	if (datadir_read(dir, MARKER_FILE, text, sizeof(text)) == 0 &&
		sscanf(text, "format %d", &format) == 1 && format > 0)
		datadir_check_format(dir);
}
