/*
 * pidfile.c
 *    Reads and writes DATA/claviger.pid, for the postmaster and clav_ctl.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <unistd.h>

/* this layer and below */
#include "postmaster/pidfile.h"
#include "raftworker/bootstrap/datadir.h"

static bool read_field(FILE *file, char *field, int size);

bool
pidfile_write(const char *data_dir, const PidFile *pidfile)
{
	/* other fields follow, so this must be one line that read_field() takes */
	const int reload_len = (int) size_min(strcspn(pidfile->reload_text, "\n"),
										  sizeof(pidfile->reload_text) - 2);
	char text[4096];

	snprintf(text, sizeof(text),
			 "%d\n%lld\n%s\n%s\n%lld\n%s\n%.*s\n%" PRIx64 "\n%s\n",
			 (int) pidfile->pid, pidfile->started_ms, pidfile->state,
			 pidfile->addresses, pidfile->reloaded_us,
			 pidfile->reload_failed ? "failed" : "ok", reload_len,
			 pidfile->reload_text, pidfile->conditions, pidfile->socket_name);
	errno = datadir_publish(data_dir, PIDFILE_NAME, bytes_from_cstr(text));
	return errno == 0;
}

bool
pidfile_read(const char *data_dir, PidFile *pidfile)
{
	char path[PATH_MAX];
	char number[32];
	char outcome[16];
	char conditions[32];
	int fd;
	FILE *file;
	bool is_valid;

	memset(pidfile, 0, sizeof(*pidfile));
	if (snprintf(path, sizeof(path), "%s/%s", data_dir, PIDFILE_NAME) >=
		(int) sizeof(path))
		return false;
	fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	if (fd < 0)
		return false;
	if ((file = fdopen(fd, "r")) == NULL)
	{
		close(fd);
		return false;
	}
	is_valid = read_field(file, number, sizeof(number));
	pidfile->pid = atoi(number);
	is_valid = is_valid && read_field(file, number, sizeof(number));
	pidfile->started_ms = atoll(number);
	is_valid =
		is_valid && read_field(file, pidfile->state, sizeof(pidfile->state)) &&
		read_field(file, pidfile->addresses, sizeof(pidfile->addresses)) &&
		read_field(file, number, sizeof(number)) &&
		read_field(file, outcome, sizeof(outcome)) &&
		read_field(file, pidfile->reload_text, sizeof(pidfile->reload_text));
	/* a server of release 2.0 writes no more, and must still be stopped */
	if (read_field(file, conditions, sizeof(conditions)) &&
		read_field(file, pidfile->socket_name, sizeof(pidfile->socket_name)))
		pidfile->conditions = strtoull(conditions, NULL, 16);
	fclose(file);
	if (!is_valid || pidfile->pid <= 0)
		return false;
	pidfile->reloaded_us = atoll(number);
	pidfile->reload_failed = strcmp(outcome, "ok") != 0;
	return true;
}

void
pidfile_remove(const char *data_dir)
{
	char path[PATH_MAX];

	if (snprintf(path, sizeof(path), "%s/%s", data_dir, PIDFILE_NAME) <
		(int) sizeof(path))
		unlink(path);
}

/*
 * Read a line without its newline.  False if there is none or it is too long.
 */
static bool
read_field(FILE *file, char *field, int size)
{
	size_t len;

	if (fgets(field, size, file) == NULL)
	{
		field[0] = '\0';
		return false;
	}
	len = strlen(field);
	if (len == 0 || field[len - 1] != '\n')
		return false;
	field[len - 1] = '\0';
	return true;
}
