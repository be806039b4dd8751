/*
 * keyprovider.h
 *    Loads master and recovery keys from a file or from a command.
 *
 * The keys go to keywrap.h.  Each function waits for timeout_ms at most, and
 * returns false with a line in error, which shows no key.
 */
#ifndef STORAGE_ENCRYPTION_KEYPROVIDER_H
#define STORAGE_ENCRYPTION_KEYPROVIDER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The file may be a pipe. */
extern bool keyprovider_load_file(const char *path, int64_t timeout_ms,
								  char *error, size_t error_size);

/* The descriptor that a path such as /dev/fd/7 names; negative for others. */
extern int keyprovider_inherited_fd(const char *path);

/*
 * Run a command of the shell, which prints the keys and ends with status 0.  It
 * has no input, and shares our standard error.
 */
extern bool keyprovider_load_command(const char *command, int64_t timeout_ms,
									 char *error, size_t error_size);

/* The public half of the recovery key. */
extern bool keyprovider_load_recovery_file(const char *path, int64_t timeout_ms,
										   char *error, size_t error_size);

#endif /* STORAGE_ENCRYPTION_KEYPROVIDER_H */
