/*
 * ctl_startlog.c
 *    Reads the server's log while clav_ctl start waits for the server.
 *
 * The server may write to two places: to its stderr, which clav_ctl gives it
 * (the file of -l, or a pipe), and to the file named by the setting
 * log_outputs. clav_ctl follows both from where they ended before the start,
 * and shows the last lines if the start fails.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"

/* this program */
#include "ctl.h"

static int open_at_end(const char *path);
static char *log_outputs_file(const char *log_outputs);
static void take(StartLog *log, const char *text, size_t len);

bool
startlog_open(StartLog *log, const char *log_file, const char *log_outputs)
{
	char *second;
	int fds[2];

	*log = (StartLog) {.read_fds = {-1, -1}};
	if (log_file == NULL)
	{
		if (pipe2(fds, O_CLOEXEC) != 0)
		{
			fprintf(stderr, "clav_ctl: could not create a pipe: %s\n",
					strerror(errno));
			return false;
		}
		(void) fcntl(fds[0], F_SETFL, O_NONBLOCK);
		log->read_fds[0] = fds[0];
		log->write_fd = fds[1];
	}
	else
	{
		log->write_fd =
			open(log_file, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
		if (log->write_fd < 0)
		{
			fprintf(stderr, "clav_ctl: could not open log file %s: %s\n",
					log_file, strerror(errno));
			return false;
		}
		log->read_fds[0] = open_at_end(log_file);
	}
	second = log_outputs_file(log_outputs);
	if (second != NULL)
		log->read_fds[1] = open_at_end(second);
	free(second);
	return true;
}

void
startlog_begin(StartLog *log)
{
	Assert(log->write_fd >= 0);
	close(log->write_fd);
}

void
startlog_follow(StartLog *log)
{
	char text[STARTLOG_BYTES];
	ssize_t len;

	for (int i = 0; i < STARTLOG_SOURCES; i++)
	{
		while (log->read_fds[i] >= 0 &&
			   (len = read(log->read_fds[i], text, sizeof(text))) > 0)
			take(log, text, (size_t) len);
	}
}

/* Print the last lines that the server has logged since its start. */
void
startlog_print(StartLog *log, FILE *out)
{
	const char *text = log->text;
	size_t len;

	startlog_follow(log);
	len = log->len;
	if (log->is_cut)
	{
		const char *end = memchr(text, '\n', len);

		/* begin with a whole line */
		if (end != NULL)
		{
			len -= (size_t) (end + 1 - text);
			text = end + 1;
		}
	}
	if (len > 0)
		fprintf(out, "clav_ctl: last lines of the server log:\n");
	fwrite(text, 1, len, out);
}

/* Keep the newest STARTLOG_BYTES bytes. */
static void
take(StartLog *log, const char *text, size_t len)
{
	size_t too_many = log->len + len > sizeof(log->text) ?
						  log->len + len - sizeof(log->text) :
						  0;

	Assert(len <= sizeof(log->text));
	if (too_many > 0)
	{
		log->is_cut = true;
		log->len -= too_many;
		memmove(log->text, log->text + too_many, log->len);
	}
	memcpy(log->text + log->len, text, len);
	log->len += len;
}

/*
 * Open a log file to read the lines that follow.  A file that does not exist
 * is created, as the server would do.
 */
static int
open_at_end(const char *path)
{
	int fd = open(path, O_RDONLY | O_CREAT | O_CLOEXEC, 0600);

	if (fd >= 0)
		(void) lseek(fd, 0, SEEK_END);
	return fd;
}

/*
 * The first file in the setting log_outputs, or NULL if the log also goes to
 * stderr or stdout.  The caller frees it.
 */
static char *
log_outputs_file(const char *log_outputs)
{
	char names[PATH_MAX];
	char *rest = names;
	char *name;

	snprintf(names, sizeof(names), "%s", log_outputs);
	while ((name = strsep(&rest, ",")) != NULL)
	{
		if (!elog_is_file(name))
			return NULL;
	}
	return strndup(log_outputs, strcspn(log_outputs, ","));
}
