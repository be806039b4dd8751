/*
 * keyoptions.c
 *    The options with which a tool gets the keys for encrypted data.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "storage/encryption/keyprovider.h"
#include "storage/encryption/keywrap.h"

/* this program */
#include "keyoptions.h"

#define MAX_OPTIONS 16
/* a person may have to type a passphrase, or touch a token */
#define TIMEOUT_MS (5 * 60 * 1000)

static struct
{
	int option;
	const char *value;
} given[MAX_OPTIONS];
static int ngiven;

static void load(int option, const char *value);

bool
keyoptions_take(int option, const char *value)
{
	if (option != KEYOPTION_FILE && option != KEYOPTION_COMMAND)
		return false;
	if (ngiven == MAX_OPTIONS)
		elog_fatal("there are more than %d options for keys", MAX_OPTIONS);
	given[ngiven].option = option;
	given[ngiven++].value = value;
	return true;
}

void
keyoptions_load(void)
{
	for (int i = 0; i < ngiven; i++)
		load(given[i].option, given[i].value);
	if (!keywrap_has_keys())
		load(KEYOPTION_FILE, getenv("CLAVIGER_ENCRYPTION_KEY_FILE"));
	if (!keywrap_has_keys())
		load(KEYOPTION_COMMAND, getenv("CLAVIGER_ENCRYPTION_KEY_COMMAND"));
}

/* value may be NULL or empty, and then names nothing. */
static void
load(int option, const char *value)
{
	char error[PATH_MAX + 256];

	if (value == NULL || value[0] == '\0')
		return;
	if (option == KEYOPTION_FILE ?
			!keyprovider_load_file(value, TIMEOUT_MS, error, sizeof(error)) :
			!keyprovider_load_command(value, TIMEOUT_MS, error, sizeof(error)))
		elog_fatal("%s", error);
}
