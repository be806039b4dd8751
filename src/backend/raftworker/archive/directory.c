/*
 * directory.c
 *    Lists, reads and writes the files of an archive.
 *
 * Functions with an int result return 0 or an errno.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/injection.h"

/* this layer and below */
#include "raftworker/archive/archive.h"
#include "storage/encryption/filetag.h"

#define READ_BYTES ((size_t) 256 * 1024)

static int compare_files(const void *a, const void *b);
static int write_new_file(const char *path, Bytes contents);

/* Add the archive files of a directory.  Files with other names are ignored. */
int
archive_list_add(ArchiveList *list, const char *dir)
{
	DIR *stream = opendir(dir);
	struct dirent *e;
	int rc;

	if (stream == NULL)
		return errno;
	for (errno = 0; (e = readdir(stream)) != NULL; errno = 0)
	{
		size_t size = strlen(dir) + strlen(e->d_name) + sizeof("/");
		ArchiveFile file;

		if (!archive_parse_name(e->d_name, &file.name))
			continue;
		file.path = xmalloc(size);
		snprintf(file.path, size, "%s/%s", dir, e->d_name);
		array_reserve(NULL, list->files, list->cap, list->n + 1);
		list->files[list->n++] = file;
	}
	rc = errno;
	closedir(stream);
	if (list->n > 0)
		qsort(list->files, list->n, sizeof(*list->files), compare_files);
	return rc;
}

void
archive_list_free(ArchiveList *list)
{
	for (uint32_t i = 0; i < list->n; i++)
		free(list->files[i].path);
	free(list->files);
	*list = (ArchiveList) {0};
}

/* Append the whole file to out. */
int
archive_read_file(const char *path, Buf *out)
{
	struct stat st;
	ssize_t n;
	int fd;
	int rc;

	/* a FIFO would block, and a device may never end */
	if (stat(path, &st) == 0 && !S_ISREG(st.st_mode))
		return S_ISDIR(st.st_mode) ? EISDIR : EINVAL;
	if ((fd = open(path, O_RDONLY | O_CLOEXEC)) < 0)
		return errno;
	while ((n = read(fd, buf_reserve(out, READ_BYTES), READ_BYTES)) > 0)
		out->len += (size_t) n;
	rc = n < 0 ? errno : 0;
	close(fd);
	return rc;
}

/*
 * Read the SPOOL_STATE_FILE of a member whose tables have this data format.
 * EBADMSG means that it is damaged or forged.
 */
int
archive_read_state(const char *path, uint32_t format, SpoolState *state)
{
	Buf text = {0};
	int rc = archive_read_file(path, &text);
	bool is_authentic = filetag_check(SPOOL_STATE_FILE, buf_bytes(&text));

	buf_put_u8(&text, '\0');
	if (rc == 0 &&
		(sscanf((char *) text.data,
				"timeline %16" SCNx64 " archived %18" SCNu64 " gap %18" SCNd64,
				&state->timeline, &state->archived_index,
				&state->gap_ms) != 3 ||
		 state->timeline == 0 ||
		 (!is_authentic && format >= FILETAG_REQUIRED_FORMAT)))
		rc = EBADMSG;
	buf_free(&text);
	return rc;
}

/*
 * Create or replace a file durably, for its owner only.  It gets its name when
 * it is whole.  The next call for the same name removes what a crash has left.
 */
int
archive_write_file(const char *dir, const char *name, Bytes contents)
{
	char from[PATH_MAX];
	char to[PATH_MAX];
	int rc;

	if (snprintf(from, sizeof(from), "%s/.%s.tmp", dir, name) >=
		(int) sizeof(from))
		return ENAMETOOLONG;
	snprintf(to, sizeof(to), "%s/%s", dir, name);
	(void) unlink(from);
	rc = write_new_file(from, contents);
	if (rc == 0)
		rc = INJECTION_POINT("archive-before-rename");
	if (rc == 0 && (rename(from, to) != 0 || log_io_system.fsync_dir(dir) != 0))
		rc = errno;
	if (rc != 0)
		(void) unlink(from);
	return rc;
}

int
archive_write_all(int fd, Bytes bytes)
{
	for (size_t done = 0; done < bytes.len;)
	{
		ssize_t n = write(fd, bytes.data + done, bytes.len - done);

		if (n <= 0)
			return n == 0 ? EIO : errno;
		done += (size_t) n;
	}
	return 0;
}

static int
compare_files(const void *a, const void *b)
{
	const ArchiveFile *x = a;
	const ArchiveFile *y = b;

	if (x->name.first_index != y->name.first_index)
		return x->name.first_index < y->name.first_index ? -1 : 1;
	return strcmp(x->path, y->path);
}

static int
write_new_file(const char *path, Bytes contents)
{
	int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	int rc;

	if (fd < 0)
		return errno;
	rc = archive_write_all(fd, contents);
	if (rc == 0 && fsync(fd) != 0)
		rc = errno;
	if (close(fd) != 0 && rc == 0)
		rc = errno;
	return rc;
}
