/*
 * keyoptions.c
 *    The options with which a tool gets the keys for encrypted data.
 */
#include "server.h"

/* lib and utils */
#include "lib/filetrust.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "storage/encryption/keyprovider.h"
#include "storage/encryption/keywrap.h"

/* this program */
#include "configdir.h"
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
static bool allows_unauthenticated;

static void load(int option, const char *value);

/* Remember a key option for keyoptions_load().  value is not copied. */
bool
keyoptions_take(int option, const char *value)
{
	if (option == KEYOPTION_CONFIG_DIR)
	{
		configdir_select(value);
		return true;
	}
	if (option == KEYOPTION_UNAUTHENTICATED)
	{
		if (!guc_parse_bool(value != NULL ? value : "true",
							&allows_unauthenticated))
			elog_fatal("\"%s\" is neither true nor false", value);
		return true;
	}
	if (option != KEYOPTION_FILE && option != KEYOPTION_COMMAND)
		return false;
	if (ngiven == MAX_OPTIONS)
		elog_fatal("more than %d key options were specified", MAX_OPTIONS);
	given[ngiven].option = option;
	given[ngiven++].value = value;
	return true;
}

/* Has keyoptions_take() noted a key? */
bool
keyoptions_are_given(void)
{
	return ngiven > 0;
}

/* Take the master key and the data directory from -C, as defaults. */
const char *
keyoptions_read_config(const char *data_dir, int failure_status)
{
	if (configdir_file() == NULL)
		return data_dir;
	configdir_load(data_dir, keyoptions_are_given(), failure_status);
	if (!keyoptions_are_given())
	{
		(void) keyoptions_take(KEYOPTION_FILE, guc_encryption_key_file);
		(void) keyoptions_take(KEYOPTION_COMMAND, guc_encryption_key_command);
	}
	return guc_data_dir;
}

/*
 * Load the keys from the options, or else from the environment.  Having a key
 * makes authenticated input mandatory, unless the user has waived that.
 */
void
keyoptions_load(void)
{
	for (int i = 0; i < ngiven; i++)
		load(given[i].option, given[i].value);
	if (!keywrap_has_keys())
		load(KEYOPTION_FILE, getenv("CLAVIGER_ENCRYPTION_KEY_FILE"));
	if (!keywrap_has_keys())
		load(KEYOPTION_COMMAND, getenv("CLAVIGER_ENCRYPTION_KEY_COMMAND"));
	if (keywrap_has_keys() && !allows_unauthenticated)
		keywrap_require_master();
}

/* Was --allow-unauthenticated given? */
bool
keyoptions_allow_unauthenticated(void)
{
	return allows_unauthenticated;
}

/* A tool that was given a key trusts the directory no more than its server. */
void
keyoptions_check_dir(const char *dir)
{
	char error[PATH_MAX + 256];

	if (keywrap_has_keys() && !filetrust_check_tree(dir, error, sizeof(error)))
		elog_fatal("%s", error);
}

/*
 * Load the keys of one option; FATAL on failure.  A NULL or empty value is
 * ignored.
 */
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
