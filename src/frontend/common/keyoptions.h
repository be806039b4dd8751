/*
 * keyoptions.h
 *    The options with which a tool gets the keys for encrypted data.
 */
#ifndef FRONTEND_KEYOPTIONS_H
#define FRONTEND_KEYOPTIONS_H

#include <stdbool.h>

enum
{
	KEYOPTION_FILE = 0x4000,
	KEYOPTION_COMMAND
};

/* for the table of getopt_long() */
/* clang-format off */
#define KEYOPTIONS_LONG \
	{"encryption-key-file", required_argument, NULL, KEYOPTION_FILE}, \
	{"encryption-key-command", required_argument, NULL, KEYOPTION_COMMAND}
/* clang-format on */

#define KEYOPTIONS_HELP \
	"  --encryption-key-file FILE    has master keys, or the private recovery key\n" \
	"  --encryption-key-command CMD  prints them\n"

/* Note such an option; each may be repeated.  False for any other option. */
extern bool keyoptions_take(int option, const char *value);

/*
 * Add the keys of these options to the process (storage/encryption/keywrap.h).
 * If there are no options and no keys, use the server's variables
 * CLAVIGER_ENCRYPTION_KEY_FILE or _COMMAND.  A failure is FATAL.
 */
extern void keyoptions_load(void);

#endif /* FRONTEND_KEYOPTIONS_H */
