/*
 * keyoptions.h
 *    The options with which a tool gets the keys for encrypted data.
 */
#ifndef FRONTEND_KEYOPTIONS_H
#define FRONTEND_KEYOPTIONS_H

#include <stdbool.h>

enum
{
	KEYOPTION_CONFIG_DIR = 'C',
	KEYOPTION_FILE = 0x4000,
	KEYOPTION_COMMAND,
	KEYOPTION_UNAUTHENTICATED
};

/* for the table of getopt_long(); the short options must include "C:" */
/* clang-format off */
#define KEYOPTIONS_LONG \
	{"config-dir", required_argument, NULL, KEYOPTION_CONFIG_DIR}, \
	{"encryption-key-file", required_argument, NULL, KEYOPTION_FILE}, \
	{"encryption-key-command", required_argument, NULL, KEYOPTION_COMMAND}, \
	{"allow-unauthenticated", optional_argument, NULL, KEYOPTION_UNAUTHENTICATED}
/* clang-format on */

#define KEYOPTIONS_HELP \
	"  --encryption-key-file FILE    read master keys or the private recovery key\n" \
	"                                from FILE\n" \
	"  --encryption-key-command CMD  read those keys from the output of CMD\n" \
	"  --allow-unauthenticated       accept input that no master key authenticates\n"

/* Note such an option; each may be repeated.  False for any other option. */
extern bool keyoptions_take(int option, const char *value);

/* Has a key been named? */
extern bool keyoptions_are_given(void);

/*
 * Note the master key of -C, unless options name keys.  Returns data_dir or, if
 * that is NULL, the directory of -C, if any.  Exits after a mistake.
 */
extern const char *keyoptions_read_config(const char *data_dir,
										  int failure_status);

/*
 * Add the keys of these options to the process (storage/encryption/keywrap.h).
 * If there are no options and no keys, use the server's variables
 * CLAVIGER_ENCRYPTION_KEY_FILE or _COMMAND.  A failure is FATAL.
 *
 * If the process then has any key, its input must be authenticated by a master
 * key, unless --allow-unauthenticated was given.
 */
extern void keyoptions_load(void);

/* Was --allow-unauthenticated given? */
extern bool keyoptions_allow_unauthenticated(void);

/* If there is a key: FATAL if dir contains a link or a special file. */
extern void keyoptions_check_dir(const char *dir);

#endif /* FRONTEND_KEYOPTIONS_H */
