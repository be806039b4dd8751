/*
 * configdir.c
 *    The option -C, with which a tool finds the settings of a server.
 *
 * -C DIR is short for CLAVIGER_CONFIG_FILE=DIR/claviger.conf.
 */
#include "server.h"

/* system */
#include <err.h>

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "raftworker/bootstrap/datadir.h"

/* this program */
#include "configdir.h"

#define EXIT_USAGE 2

/* Links stay unresolved, so that the checks see where the path leads. */
void
configdir_select(const char *dir)
{
	char path[PATH_MAX];

	if (dir[0] == '\0')
		errx(EXIT_USAGE, "--config-dir must not be empty");
	datadir_path(path, dir, SETTINGS_FILE);
	if (setenv(CONFIG_FILE_VARIABLE, path, true) != 0)
		err(EXIT_FAILURE, "could not set " CONFIG_FILE_VARIABLE);
}

/* As in the server, an empty variable counts as absent. */
const char *
configdir_file(void)
{
	const char *path = getenv(CONFIG_FILE_VARIABLE);

	return path != NULL && path[0] != '\0' ? path : NULL;
}

/* Load the settings from outside the data directory, or exit. */
void
configdir_load(const char *data_dir, bool has_key, int failure_status)
{
	char *args[] = {(char *) "", (char *) "--data-dir", (char *) data_dir};
	char error[1024];

	if (!guc_peek(data_dir != NULL ? lengthof(args) : 1, args, error,
				  sizeof(error)))
		errx(failure_status, "%s", error);
	/* a YAML file has overridden the flag */
	if (data_dir != NULL)
		guc_data_dir = data_dir;
	if (!guc_check_locations(has_key, error, sizeof(error)))
		errx(failure_status, "%s", error);
}
