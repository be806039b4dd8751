/*
 * external_editor.c
 *    The command \e: edits a statement or a file in the user's editor.
 *
 * A text that the user has not changed is not run.  So leaving the editor
 * without saving never repeats a DELETE.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/mmgr.h"

/* this program */
#include "clavsql.h"
#include "history.h"
#include "interrupt.h"

/* The shell takes the file's name from here, so the name needs no quoting. */
#define FILE_VARIABLE "CLAVSQL_EDIT_FILE"

static bool write_last_statement(Session *session, char *path);
static void edit_file(Session *session, const char *path);
static bool read_lines(const char *path, Buf *text);

void
external_editor_run(Session *session, const char *path)
{
	const char *dir = getenv("TMPDIR");
	char temporary[PATH_MAX];

	if (path[0] != '\0')
	{
		edit_file(session, path);
		return;
	}
	snprintf(temporary, sizeof(temporary), "%s/clavsql.XXXXXX.sql",
			 dir != NULL && dir[0] != '\0' ? dir : "/tmp");
	if (!write_last_statement(session, temporary))
		return;
	edit_file(session, temporary);
	unlink(temporary);
}

/*
 * Create a file from the template in path.  The file stays empty if the last
 * statement has a password, because editors keep copies.  False after a
 * message.
 */
static bool
write_last_statement(Session *session, char *path)
{
	int fd = mkstemps(path, (int) strlen(".sql"));
	bool is_written =
		fd >= 0 && (session->last.len == 0 ||
					history_is_secret((char *) session->last.data) ||
					dprintf(fd, "%s\n", (char *) session->last.data) > 0);

	if (!is_written)
		session_fail(session, "could not write to \"%s\": %s", path,
					 strerror(errno));
	if (fd >= 0)
		close(fd);
	if (fd >= 0 && !is_written)
		unlink(path);
	return is_written;
}

static void
edit_file(Session *session, const char *path)
{
	Buf before;
	Buf after;

	buf_init(&before, NULL);
	buf_init(&after, NULL);
	/* the file may be new */
	(void) read_lines(path, &before);
	fflush(NULL);
	if (setenv(FILE_VARIABLE, path, 1) != 0 ||
		system("eval \"${VISUAL:-${EDITOR:-vi}}\" '\"$" FILE_VARIABLE "\"'") !=
			0)
		session_fail(session, "the editor failed; nothing was run");
	else if (!read_lines(path, &after))
		session_fail(session, "could not read \"%s\": %s", path,
					 file_read_strerror(errno));
	else if (bytes_equal(buf_bytes(&before), buf_bytes(&after)))
		fputs("The text is unchanged, so nothing was run.\n", stderr);
	else
	{
		buf_append(&session->edited, after.data, after.len);
		if (session->is_interactive)
			buf_write(&after, stdout);
	}
	(void) interrupt_take();
	secret_wipe(before.data, before.len);
	secret_wipe(after.data, after.len);
	buf_free(&before);
	buf_free(&after);
}

/* A text that is not empty gets a newline at its end.  False with errno set. */
static bool
read_lines(const char *path, Buf *text)
{
	int rc = file_read(path, FILE_NO_LIMIT, text);

	if (text->len > 0 && text->data[text->len - 1] != '\n')
		buf_put_u8(text, '\n');
	errno = rc;
	return rc == 0;
}
