/*
 * configdir.h
 *    The option -C, with which a tool finds the settings of a server.
 */
#ifndef FRONTEND_CONFIGDIR_H
#define FRONTEND_CONFIGDIR_H

#include <stdbool.h>

#define CONFIG_FILE_VARIABLE "CLAVIGER_CONFIG_FILE"

/* Take the option -C DIR.  Programs that this one runs inherit the choice. */
extern void configdir_select(const char *dir);

/* The settings file of -C or of the environment; NULL if there is none. */
extern const char *configdir_file(void);

/*
 * Load that file and the environment into the guc_ variables, and check that
 * they name nothing in an encrypted data directory.  No file of the data
 * directory is read.  Exits with failure_status after a mistake.
 *
 * data_dir overrides the setting, unless it is NULL.  has_key: the tool has a
 * key from its options.
 */
extern void configdir_load(const char *data_dir, bool has_key,
						   int failure_status);

#endif /* FRONTEND_CONFIGDIR_H */
