/*
 * guc.h
 *    Settings: one list (guclist.h), one variable each (guc_<name>).
 *
 * Settings are read from the command line, the environment and a file.  They
 * are checked together before the first variable is assigned, so assigning
 * cannot fail.  A reload with a mistake changes nothing and says where the
 * mistake is.
 */
#ifndef UTILS_GUC_H
#define UTILS_GUC_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "lib/buf.h"
#include "lib/bytes.h"

typedef enum GucWhen
{
	GUC_START,
	GUC_RELOAD
} GucWhen;

#define GUC_STRING(name, def, when, text) extern const char *guc_##name;
#define GUC_INT(name, def, min, max, unit, when, text) \
	extern int64_t guc_##name;
#define GUC_BOOL(name, def, when, text) extern bool guc_##name;
#define GUC_IGNORED(name, text)
#include "utils/guclist.h"
#undef GUC_STRING
#undef GUC_INT
#undef GUC_BOOL
#undef GUC_IGNORED

/* what the command line asks for */
typedef enum GucCommand
{
	GUC_RUN,
	GUC_SHOW_HELP,
	GUC_SHOW_VERSION
} GucCommand;

/*
 * Set every variable to its default.  Tests and tools call only this.  Frees
 * the strings of earlier settings, so no caller may still hold one.
 */
extern void guc_init_defaults(void);

/*
 * Read the settings from command line, environment and file.  On a mistake
 * returns false, and error names file, line, setting and reason in one line;
 * then nothing has been assigned.  With GUC_SHOW_HELP or GUC_SHOW_VERSION
 * nothing is assigned either: the caller prints and ends.
 *
 * Afterwards guc_data_dir is never empty, guc_log_level is one of debug, info,
 * warning, error, panic, fatal, and log level and format are in force. argv is
 * copied.  A process that wants to reload must not change its current
 * directory, because relative names are opened from there.
 */
extern bool guc_load(int argc, char **argv, GucCommand *command, char *error,
					 size_t error_size);

/*
 * For tools: like guc_load(), but only from the command line, the environment
 * and config_file.  Each value is checked by itself only, nothing is logged,
 * and the log settings do not take effect.  Call guc_check_locations() before
 * you use a file or a command that the settings name.
 */
extern bool guc_peek(int argc, char **argv, char *error, size_t error_size);

/*
 * The same for the settings of an etcd.  Fails for a key of a YAML file that
 * this server would apply but etcd ignores, and for YAML of another kind.
 */
extern bool guc_peek_for_etcd(int argc, char **argv, char *error,
							  size_t error_size);

/* completes "move it", in messages about configuration in a data directory */
#define GUC_MOVE_HINT \
	"as described under \"Moving the configuration\" in doc/administration/operations.md"

/*
 * If the data directory is encrypted, or has_key: does it contain no
 * configuration, and does no setting lead into it?  False with a line in error.
 * guc_load() and guc_reload() include this check.
 */
extern bool guc_check_locations(bool has_key, char *error, size_t error_size);
/* The same for a path from another source, which is named in what. */
extern bool guc_check_location(const char *what, const char *path, char *error,
							   size_t error_size);

/* For a server without HBA rules: a warning if it overlooks some, or NULL. */
extern const char *guc_unused_rules_warning(void);

/* the entries of a data directory that are configuration; ends with NULL */
extern const char *const guc_config_entries[];

/* Read true, false, 1, 0 and Go's other words for them.  False for others. */
extern bool guc_parse_bool(const char *text, bool *value);

/* Does this entry of the environment, NAME=value, name a setting? */
extern bool guc_variable_is_setting(const char *assignment);

/* Is the word after this one of a command line its value, as in --name m1? */
extern bool guc_flag_needs_value(const char *flag);

/* False with a line in error. */
typedef bool (*GucTrial)(char *error, size_t error_size);

/*
 * Open the log files again and read all settings again.  Assigns the
 * GUC_RELOAD settings, and warns of GUC_START settings that differ.  A mistake
 * changes nothing.  Children take the settings over with guc_import().
 *
 * take_files: loads the files that the settings name; NULL: there are none.  It
 * is called while the new values are in the variables.  If it fails, the old
 * ones come back.
 *
 * text: after a mistake one line as from guc_load(), otherwise the names of
 * the settings that need a restart, separated by commas.
 *
 * A string that is replaced is not freed, because a caller may hold
 * it.  Threads other than the caller must not read settings; pass them values
 * instead.
 */
extern bool guc_reload(GucTrial take_files, char *text, size_t size);

/*
 * For processes that must not open files.  guc_export() appends the values of
 * the GUC_RELOAD settings that are in force; guc_import() assigns them in
 * another process, after the checks of a reload except those of files.  Returns
 * false with a line in error, and changes nothing, if a value is not valid.
 */
extern void guc_export(Buf *out);
extern bool guc_import(Bytes text, char *error, size_t error_size);

/*
 * Set one setting by name, as --name=value would (tests, clav_ctl).  Checks
 * the value by itself, not together with the other settings.
 */
extern bool guc_set(const char *name, const char *value, char *error,
					size_t error_size);

/* A setting as people see it, in the order of guclist.h. */
typedef struct GucInfo
{
	const char *name;
	const char *group; /* the heading that it is under */
	const char *text;
	const char *kind; /* "string", "integer", "bool" */
	const char *unit; /* "" if it has none */
	GucWhen when;
	/* as in the file; of a string, the variable itself */
	const char *value;
	const char *default_value;
	char number[24];
	char default_number[24];
} GucInfo;

/*
 * The setting at this position, from 0 on.  False: there are no more.  value
 * and default_value may point into info.
 */
extern bool guc_describe(size_t i, GucInfo *info);

/*
 * Could the server work after a change of the setting with this variable?  All
 * variables have the values of the next start.  False with a line in error.
 */
typedef bool (*GucAlterCheck)(const void *variable, char *error,
							  size_t error_size);

/*
 * Change a setting in the file that is read after the settings file,
 * DATA_DIR/claviger.auto.conf (ALTER SYSTEM).  value NULL: take it out.  It
 * counts from the next reload or start on.  Only settings that
 * guc_is_alterable() are taken, and only if `check` agrees.
 *
 * text: on failure what is wrong; otherwise a notice (the setting needs a
 * restart), or empty.
 */
extern bool guc_alter_system(const char *name, const char *value,
							 GucAlterCheck check, char *text, size_t size);

/* the longest value that it takes, so that the audit has each value whole */
#define GUC_ALTER_MAX_BYTES 128

/* May ALTER SYSTEM change this setting?  If so, its value is no secret. */
extern bool guc_is_alterable(const char *name);

/*
 * Append the settings of a file in libconfig's syntax to out, one on each line,
 * for another such file.  No variable changes.  edit gets each setting's name
 * and its value, which is "" unless the setting is a string; both last until
 * edit returns.  edit returns the string to write, or NULL to leave the setting
 * out.  False with a line in error if the file is unreadable or has a mistake.
 */
typedef const char *(*GucEdit)(const char *name, const char *value);
extern bool guc_copy_file(const char *path, GucEdit edit, Buf *out, char *error,
						  size_t error_size);

/*
 * Append two texts in libconfig's syntax to out, and a zero byte.  Settings
 * that the second one assigns are left out of the first.  Comments stay.
 */
extern void guc_merge_texts(const char *text, const char *stronger, Buf *out);

/* true if the first setting of a text has the form "name: value" */
extern bool guc_is_yaml(const char *text);

extern void guc_print_help(FILE *out);
/* every setting with its text as comment and its default commented out */
extern void guc_print_sample(FILE *out);
/* doc/reference/settings.md */
extern void guc_print_manual(FILE *out);

/* derived */
extern int64_t guc_effective_quota(void); /* 0 = 2 GiB, <0 = INT64_MAX */
/* ms, or revisions if that is the mode; 0: off */
extern int64_t guc_effective_auto_compaction_retention(void);
extern bool guc_metrics_are_extensive(void);
extern int64_t guc_effective_shared_memory(void);

/* room for emulated_etcd_version, whose numbers have at most three digits */
#define ETCD_VERSION_BYTES sizeof("999.999.999")

/*
 * Write emulated_etcd_version without its patch number, followed by suffix,
 * which is "" or ".0".  etcd gives the versions of its cluster and its storage
 * in these forms.  Returns out.
 */
static inline const char *
guc_etcd_minor_version(const char *suffix, char out[ETCD_VERSION_BYTES])
{
	const char *version = guc_emulated_etcd_version;

	snprintf(out, ETCD_VERSION_BYTES, "%.*s%s",
			 (int) (strrchr(version, '.') - version), version, suffix);
	return out;
}

/* How long a request waits for the cluster, as in etcd. */
static inline int64_t
guc_request_timeout_ms(void)
{
	return 5000 + 2 * guc_election_timeout;
}

/* How long a new backend is left alone, so that its client can authenticate. */
static inline int64_t
guc_grace_period_ms(void)
{
	return guc_handshake_timeout / 10;
}

#endif /* UTILS_GUC_H */
