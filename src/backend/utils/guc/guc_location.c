/*
 * guc_location.c
 *    Keeps the configuration out of an encrypted data directory.
 *
 * No key authenticates settings, rules or certificates, and none encrypts a
 * private key.  So none of them may be in that directory, or be reached
 * through it (doc/internals/design/encryption-at-rest.md, "The configuration
 * directory").  Neither may a file that the server writes, because a link could
 * be put in its place.
 *
 * The checks look at names only, and open no file.
 */
#include "server.h"

/* system */
#include <libgen.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/pathwalk.h"
#include "utils/elog.h"

/* this layer and below */
#include "guc_internal.h"

const char *const guc_config_entries[] = {
	"claviger.conf", "claviger_hba.conf", "claviger_ident.conf",
	"tls",			 "fixtures",		  NULL};

static bool check_all(GucDraft *draft);
static bool check_command_owner(GucDraft *draft);
static bool check_setting(GucDraft *draft, const char *name);
static const char *path_in_word(const GucDraft *draft, const char *name,
								char *word);
static bool check_path(GucDraft *draft, const char *what, const char *path);
static bool check_working_dir(GucDraft *draft);
static bool has_entry(const GucDraft *draft, const char *name);
static GucValue *value_of(const GucDraft *draft, const char *name);

/*
 * Check a draft if its data directory is encrypted.  The caller does so before
 * it reads a file of that directory, and again afterwards, because the file may
 * have named a master key.
 */
bool
guc_draft_check_locations(GucDraft *draft)
{
	return !guc_draft_is_encrypted(draft) || check_all(draft);
}

/* Check config_file before it is read, as far as flags and variables allow. */
bool
guc_check_given_location(GucDraft *draft, const char *config_file)
{
	GucDraft given;
	bool ok;

	guc_draft_init(&given, draft->error, draft->error_size);
	for (size_t i = draft->ngiven; i-- > 0;)
		guc_draft_value(&given, draft->given[i].entry)->string =
			draft->given[i].text;
	ok = value_of(&given, "data_dir")->string[0] == '\0' ||
		 !guc_draft_is_encrypted(&given) ||
		 check_path(&given, "config_file", config_file);
	mcx_destroy(given.mcx);
	return ok;
}

/* Check the settings in force.  has_key: a tool has a key from its options. */
bool
guc_check_locations(bool has_key, char *error, size_t error_size)
{
	GucDraft draft;
	bool ok;

	guc_draft_init(&draft, error, error_size);
	guc_draft_copy_current(&draft);
	ok = has_key ? check_all(&draft) : guc_draft_check_locations(&draft);
	mcx_destroy(draft.mcx);
	return ok;
}

/* Check a further path against the settings in force.  what has named it. */
bool
guc_check_location(const char *what, const char *path, char *error,
				   size_t error_size)
{
	GucDraft draft;
	bool ok;

	guc_draft_init(&draft, error, error_size);
	guc_draft_copy_current(&draft);
	ok = !guc_draft_is_encrypted(&draft) || check_path(&draft, what, path);
	mcx_destroy(draft.mcx);
	return ok;
}

/* An operator may expect that rules beside the settings file are read. */
const char *
guc_unused_rules_warning(void)
{
	char file[PATH_MAX];
	char rules[PATH_MAX];
	struct stat st;

	snprintf(file, sizeof(file), "%s", guc_config_file);
	snprintf(rules, sizeof(rules), "%s/claviger_hba.conf", dirname(file));
	if (guc_config_file[0] == '\0' || lstat(rules, &st) != 0)
		return NULL;
	return "claviger_hba.conf next to the settings file is not in use; specify it in the setting hba_file";
}

/*
 * The master key decides, since an attacker can remove the keyring.  A keyring
 * only extends the checks to a command that was given no key.
 */
bool
guc_draft_is_encrypted(const GucDraft *draft)
{
	return value_of(draft, "encryption_key_file")->string[0] != '\0' ||
		   value_of(draft, "encryption_key_command")->string[0] != '\0' ||
		   has_entry(draft, "claviger.keyring");
}

/*
 * Configuration in the directory is refused and not ignored: a server that
 * ignored its HBA rules would admit clients that they reject.
 */
static bool
check_all(GucDraft *draft)
{
	const char *dir = value_of(draft, "data_dir")->string;
	const GucValue *command = value_of(draft, "encryption_key_command");
	const char *home = getenv("HOME");
	const char *found = NULL;

	Assert(dir[0] != '\0');
	if (command->source == GUC_SOURCE_SYSTEM ||
		value_of(draft, "encryption_key_file")->source == GUC_SOURCE_SYSTEM)
		found = "claviger.auto.conf";
	for (int i = 0; found == NULL && guc_config_entries[i] != NULL; i++)
	{
		if (has_entry(draft, guc_config_entries[i]))
			found = guc_config_entries[i];
	}
	if (found != NULL)
		return guc_draft_fail(
			draft,
			"%s/%s: an encrypted data directory must not contain configuration or private keys; "
			"if you trust its files, move them " GUC_MOVE_HINT
			"; if you did not put them there, remove them",
			dir, found);
	if (!draft->is_reload && !check_working_dir(draft))
		return false;
	if (command->string[0] != '\0' && !check_command_owner(draft))
		return false;
	if (command->string[0] != '\0' && home != NULL &&
		pathwalk_enters(home, dir))
		return guc_draft_fail(
			draft,
			"encryption_key_command would read its own settings from the encrypted data directory \"%s\"; "
			"set HOME to another directory",
			dir);
	if (value_of(draft, "auto_tls")->boolean &&
		value_of(draft, "cert_file")->string[0] == '\0')
		return guc_draft_fail(
			draft,
			"auto_tls would keep a private key in the encrypted data directory \"%s\"; "
			"set cert_file and key_file instead",
			dir);
	for (size_t i = 0; i < guc_nentries; i++)
	{
		/* a reload must not wait for the mount of an archive that hangs */
		if (draft->is_reload && guc_entries[i].when == GUC_START)
			continue;
		if (guc_entries[i].kind == GUC_KIND_STRING &&
			!check_setting(draft, guc_entries[i].name))
			return false;
	}
	return true;
}

/*
 * The settings usually belong to the server's user.  If root ran their command,
 * for example in clav_check, that user could become root.
 */
static bool
check_command_owner(GucDraft *draft)
{
	const char *file = value_of(draft, "config_file")->string;
	const char *paths[] = {file, dirname(mcx_strdup(draft->mcx, file))};
	struct stat st;

	if (geteuid() != 0 || file[0] == '\0')
		return true;
	for (size_t i = 0; i < lengthof(paths); i++)
	{
		if (stat(paths[i], &st) == 0 && st.st_uid != 0)
			return guc_draft_fail(
				draft,
				"encryption_key_command will not be run as root, because \"%s\" belongs to another user; run this as that user, with runuser -u",
				paths[i]);
	}
	return true;
}

/*
 * Check the paths in a setting.  A new setting is covered if its name has
 * _file or _directory.  wal_dir is not, because it names data.  The postmaster
 * checks the options of modules when it has parsed them.
 */
static bool
check_setting(GucDraft *draft, const char *name)
{
	char *rest = mcx_strdup(draft->mcx, value_of(draft, name)->string);
	const char *separators =
		strstr(name, "_command") != NULL ? " \t\n\"'`=<>|&;()" : ",";
	char *word;

	if (strstr(name, "_file") != NULL || strstr(name, "_directory") != NULL)
		return check_path(draft, name, rest);
	while ((word = strsep(&rest, separators)) != NULL)
	{
		if (!check_path(draft, name, path_in_word(draft, name, word)))
			return false;
	}
	return true;
}

/* The path to check in one word of a setting, or "".  May modify the word. */
static const char *
path_in_word(const GucDraft *draft, const char *name, char *word)
{
	char *found;

	if (strcmp(name, "log_outputs") == 0 && elog_is_file(word))
		return word;
	if (strcmp(name, "auth_token") == 0 &&
		(found = strstr(word, "-key=")) != NULL)
		return found + strlen("-key=");
	/* only the shell knows all files of a command; this finds the plain ones */
	if (strstr(name, "_command") != NULL && strchr(word, '/') != NULL)
		return word;
	if (strstr(name, "listen_") == name &&
		(found = strstr(word, "://")) != NULL &&
		strncmp(word + strspn(word, " "), "unix", strlen("unix")) == 0)
	{
		/* bind() follows no link in the last component */
		found = dirname(found + strlen("://"));
		if (!pathwalk_is_same(found, value_of(draft, "data_dir")->string))
			return found;
	}
	return "";
}

/* Fail if the path leads into or through the data directory. */
static bool
check_path(GucDraft *draft, const char *what, const char *path)
{
	const char *dir = value_of(draft, "data_dir")->string;

	if (path[0] == '\0' || !pathwalk_enters(path, dir))
		return true;
	return (path[0] == '/' || check_working_dir(draft)) &&
		   guc_draft_fail(
			   draft,
			   "%s: \"%s\" must be outside the encrypted data directory; move it " GUC_MOVE_HINT,
			   what, path);
}

/* Fail if relative paths begin in the data directory. */
static bool
check_working_dir(GucDraft *draft)
{
	const char *dir = value_of(draft, "data_dir")->string;

	return !pathwalk_enters(".", dir) ||
		   guc_draft_fail(
			   draft,
			   "the working directory must be outside the encrypted data directory \"%s\"",
			   dir);
}

/* Does the data directory have this entry, even as a dangling link? */
static bool
has_entry(const GucDraft *draft, const char *name)
{
	const char *dir = value_of(draft, "data_dir")->string;
	struct stat st;

	return lstat(mcx_printf(draft->mcx, "%s/%s", dir, name), &st) == 0;
}

/* The draft's value of a setting that is known to exist. */
static GucValue *
value_of(const GucDraft *draft, const char *name)
{
	return guc_draft_value(draft, guc_lookup(bytes_from_cstr(name)));
}
