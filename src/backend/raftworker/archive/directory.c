/*
 * directory.c
 *    Lists the files of an archive, and reads the state of the spool.
 *
 * Functions with an int result return 0 or an errno.
 */
#include "server.h"

/* system */
#include <dirent.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/file_utils.h"

/* this layer and below */
#include "raftworker/archive/archive.h"
#include "storage/encryption/filetag.h"

static int compare_files(const void *a, const void *b);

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

/* Read a SPOOL_STATE_FILE.  EBADMSG means that it is damaged or forged. */
int
archive_read_state(const char *path, SpoolState *state)
{
	Buf text = {0};
	int rc = file_read(path, FILE_NO_LIMIT, &text);
	bool is_authentic = filetag_check(SPOOL_STATE_FILE, buf_bytes(&text));

	buf_put_u8(&text, '\0');
	if (rc == 0 &&
		(sscanf((char *) text.data,
				"timeline %16" SCNx64 " archived %18" SCNu64 " gap %18" SCNd64,
				&state->timeline, &state->archived_index,
				&state->gap_ms) != 3 ||
		 state->timeline == 0 || !is_authentic))
		rc = EBADMSG;
	buf_free(&text);
	return rc;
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
