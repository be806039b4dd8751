/*
 * history.c
 *    The statements of earlier sessions: ~/.clavsql_history.
 *
 * Each statement is one line, in which \n stands for a line break and \\ for a
 * backslash.  A session adds a statement when it runs, so sessions at the same
 * time do not overwrite each other, and a crash loses nothing.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/buf.h"

/* this program */
#include "history.h"

#define FILE_NAME ".clavsql_history"
/* the file is shortened to the half when it is longer */
#define MAX_FILE_BYTES (1024 * 1024)
#define MAX_STATEMENT_BYTES (64 * 1024)

static FILE *open_file(const char *mode, int flags);
static void shorten(FILE *file);

/*
 * Call fn for each saved statement, oldest first.  A file that has grown too
 * long is shortened.
 */
void
history_file_load(void (*fn)(void *arg, const char *statement), void *arg)
{
	FILE *file = open_file("r+", O_RDWR);
	char *line = NULL;
	size_t size = 0;
	ssize_t len;

	if (file == NULL)
		return;
	shorten(file);
	while ((len = getline(&line, &size, file)) > 0)
	{
		char *to = line;

		for (const char *from = line; *from != '\0' && *from != '\n'; from++)
		{
			if (*from == '\\' && (from[1] == '\\' || from[1] == 'n'))
				*to++ = *++from == 'n' ? '\n' : '\\';
			else
				*to++ = *from;
		}
		*to = '\0';
		fn(arg, line);
	}
	free(line);
	fclose(file);
}

/*
 * Append a statement as one line.  Very long statements are left out, and
 * errors are ignored.
 */
void
history_file_add(const char *statement)
{
	FILE *file;
	Buf line;

	if (strlen(statement) > MAX_STATEMENT_BYTES)
		return;
	file = open_file("a", O_WRONLY | O_APPEND | O_CREAT);
	if (file == NULL)
		return;
	buf_init(&line, NULL);
	for (const char *c = statement; *c != '\0'; c++)
	{
		if (*c == '\n' || *c == '\\')
			buf_put_u8(&line, '\\');
		buf_put_u8(&line, *c == '\n' ? 'n' : (uint8_t) *c);
	}
	buf_put_u8(&line, '\n');
	buf_write(&line, file);
	buf_free(&line);
	fclose(file);
}

bool
history_is_secret(const char *statement)
{
	return strcasestr(statement, "password") != NULL ||
		   (strcasestr(statement, "revoke") != NULL &&
			strcasestr(statement, "token") != NULL);
}

/* NULL: there is no home directory, no such file, or it is a symbolic link. */
static FILE *
open_file(const char *mode, int flags)
{
	const char *home = getenv("HOME");
	char path[PATH_MAX];
	FILE *file;
	int fd;

	if (home == NULL || home[0] == '\0')
		return NULL;
	snprintf(path, sizeof(path), "%s/" FILE_NAME, home);
	fd = open(path, flags | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd < 0)
		return NULL;
	(void) fchmod(fd, 0600);
	file = fdopen(fd, mode);
	if (file == NULL)
		close(fd);
	return file;
}

/* Keep the newer half of a long file, from the beginning of a line on. */
static void
shorten(FILE *file)
{
	char *kept = NULL;
	size_t size = 0;
	struct stat st;
	Buf rest;

	if (fstat(fileno(file), &st) != 0 || st.st_size <= MAX_FILE_BYTES)
		return;
	buf_init(&rest, NULL);
	fseek(file, (long) st.st_size - MAX_FILE_BYTES / 2, SEEK_SET);
	if (getline(&kept, &size, file) > 0)
	{
		ssize_t len;

		while ((len = getline(&kept, &size, file)) > 0)
			buf_append(&rest, kept, (size_t) len);
		rewind(file);
		if (ftruncate(fileno(file), 0) == 0)
			buf_write(&rest, file);
	}
	free(kept);
	buf_free(&rest);
	rewind(file);
}
