/*
 * guc_internal.h
 *    What the files of utils/guc share: the table of settings, and a draft.
 *
 * A draft holds a value for each setting, and where the value was given.  The
 * sources fill the draft, guc_check.c checks it, and guc.c assigns it.
 */
#ifndef UTILS_GUC_GUC_INTERNAL_H
#define UTILS_GUC_GUC_INTERNAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/buf.h"
#include "lib/bytes.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* storage/cow/slab.c can number the pages of less than twice as much */
#define SHARED_MEMORY_MOST (INT64_C(1) << 43)

typedef enum GucKind
{
	GUC_KIND_STRING,
	GUC_KIND_INT,
	GUC_KIND_BOOL,
	/* these kinds have no variable */
	GUC_KIND_IGNORED,
	GUC_KIND_IGNORED_BOOL,
	GUC_KIND_REFUSED,
	GUC_KIND_REFUSED_BOOL,
	GUC_KIND_ALIAS,
	GUC_KIND_GROUP
} GucKind;

/* one row of guclist.h */
typedef struct GucEntry
{
	GucKind kind;
	const char *name; /* with underscores */
	const char *text; /* alias: the setting's name */
	GucWhen when;
	const char *unit; /* GUC_KIND_INT; "" if it has none */
	const char *string_default;
	int64_t int_default;
	int64_t min;
	int64_t max;
	bool bool_default;
	void *variable;
} GucEntry;

extern const GucEntry guc_entries[];
extern const size_t guc_nentries;

/* from weak to strong */
typedef enum GucSource
{
	GUC_SOURCE_DEFAULT,
	GUC_SOURCE_FILE,
	GUC_SOURCE_SYSTEM, /* ALTER SYSTEM; see guc_system.c */
	GUC_SOURCE_ENV_ETCD,
	GUC_SOURCE_ENV_CLAVIGER,
	GUC_SOURCE_COMMAND_LINE
} GucSource;

typedef struct GucValue
{
	const char *string;
	int64_t integer;
	bool boolean;
	GucSource source;
	const char *where; /* "claviger.conf:12", "command line" */
} GucValue;

/*
 * a flag or an environment variable, collected before the file is read: they
 * are ignored if the file is YAML
 */
typedef struct GucGiven
{
	const GucEntry *entry;
	const char *text;
	GucSource source;
	const char *where;
} GucGiven;

typedef struct GucDraft
{
	MemContext *mcx;  /* all that the values point to */
	GucValue *values; /* by position in guc_entries */
	GucGiven *given;
	size_t ngiven;
	bool is_reload;	  /* do not repeat the warnings of the start */
	bool is_yaml;	  /* the settings file is in etcd's format */
	bool is_for_etcd; /* refuse keys of that file which etcd would ignore */
	GucSource file_source; /* which file is being read */
	/* if not NULL, these values replace the file of ALTER SYSTEM */
	const GucValue *system_values;
	char *error;
	size_t error_size;
} GucDraft;

/* ---- guc.c ---- */

/* A draft with all defaults.  The caller destroys its memory context. */
extern void guc_draft_init(GucDraft *draft, char *error, size_t error_size);
/* The values in force, as if a file had given them. */
extern void guc_draft_copy_current(GucDraft *draft);
/* Would the next start work, with `system` as the file of ALTER SYSTEM? */
extern bool guc_try_next_start(const GucDraft *system, const GucEntry *changed,
							   GucAlterCheck check);

/*
 * Find a setting by its name, with dashes or underscores, or by an
 * alias.  NULL if there is none.
 */
extern const GucEntry *guc_lookup(Bytes name);
/* the most similar name of a setting, or NULL if none is similar */
extern const char *guc_closest_name(Bytes name, MemContext *mcx);
extern GucValue *guc_draft_value(const GucDraft *draft, const GucEntry *entry);
/* writes the message and returns false */
extern bool guc_draft_fail(GucDraft *draft, const char *fmt, ...)
	__attribute__((format(printf, 2, 3)));
/*
 * Set a value from a source.  The value is checked in any case, but it does
 * not replace one from a stronger source.
 */
extern bool guc_draft_put(GucDraft *draft, const GucEntry *entry,
						  const char *text, GucSource source,
						  const char *where);

/* ---- guc_parse.c: text to values ---- */
/* hours as a whole number or a duration, or a number of revisions */
extern bool guc_parse_retention(const char *text, bool by_revision,
								int64_t *retention);
/* reason: why it is not a value of this setting */
extern bool guc_parse_int(const GucEntry *entry, const char *text,
						  int64_t *value, char *reason, size_t reason_size);
/* a copy in lower case */
extern char *guc_lower(MemContext *mcx, const char *text);

/* ---- guc_etcd.c: values with which etcd starts ---- */
/* true for flags, the environment and a YAML file */
extern bool guc_etcd_has_source(const GucDraft *draft, GucSource source);
/* the value to use in place of text, which may be text itself */
extern const char *guc_etcd_adapt(GucDraft *draft, const GucEntry *entry,
								  const char *text, const char *where);
/* for an invalid auto_compaction_retention; true if it was replaced */
extern bool guc_etcd_adapt_retention(GucDraft *draft, const GucEntry *entry,
									 GucValue *value);
/*
 * A whole number as Go or YAML writes it (0x10, 1_000; with allows_float also
 * 2e+09), in decimal digits.  NULL if the text is none.
 */
extern const char *guc_etcd_number(MemContext *mcx, const char *text,
								   bool allows_float);

/* ---- guc_url.c: lists of URLs, separated by commas ---- */
/* a copy without the blanks around each part, with schemes in lower case */
extern char *guc_trim_list(MemContext *mcx, const char *list);
/* what is wrong with one URL, or NULL */
extern const char *guc_url_problem(const char *url);
/*
 * Replace a list by one without blanks that has each URL once.  Returns what is
 * wrong with it, or NULL.
 */
extern const char *guc_tidy_urls(MemContext *mcx, const char **list);
/* true if a URL of the list begins with a or b */
extern bool guc_urls_have_scheme(const char *list, const char *a,
								 const char *b);
/* a URL of the first list whose address is in the second one too, or NULL */
extern const char *guc_urls_in_common(MemContext *mcx, const char *list,
									  const char *other);
/* the URLs whose host is not "any address" (0.0.0.0, [::]); may be empty */
extern const char *guc_urls_to_advertise(MemContext *mcx, const char *list);

/* ---- guc_source.c: where values come from ---- */
/* both fill draft->given, strong sources first */
extern bool guc_read_command_line(GucDraft *draft, int argc, char *const *argv,
								  GucCommand *command);
extern void guc_read_environment(GucDraft *draft);
/* the strongest value given for a setting, or NULL */
extern const GucGiven *guc_find_given(const GucDraft *draft,
									  const GucEntry *entry);
/* put all given values into the draft */
extern bool guc_take_given(GucDraft *draft);
/*
 * The file is YAML, so of the given values only config_file counts.  Warn of
 * the others.
 */
extern bool guc_drop_given(GucDraft *draft, const char *yaml_path);
/*
 * Handle a setting without a variable: warn that it is ignored (not again on a
 * reload), or refuse it.
 */
extern bool guc_pass_over(GucDraft *draft, const GucEntry *entry,
						  const char *value, const char *where);
/*
 * True if the value turns no feature on.  NULL stands for a value that cannot
 * be written as text.
 */
extern bool guc_is_unset_value(const char *value);

/* ---- guc_file.c ---- */
/*
 * Read the whole file, and add a zero byte.  If may_miss and there is no file,
 * text->data stays NULL.
 */
extern bool guc_read_text(GucDraft *draft, const char *path, bool may_miss,
						  Buf *text);
/*
 * Read settings in libconfig's syntax. in_data_dir: the file was found in the
 * data directory, so it must not set data_dir.
 */
extern bool guc_read_libconfig(GucDraft *draft, const char *path,
							   const Buf *text, bool in_data_dir);
/*
 * Take one setting of a file. text is the value as on the command line, or
 * NULL if it cannot be written there.
 */
extern bool guc_take_from_file(GucDraft *draft, const GucEntry *entry,
							   const char *text, const char *where);
/* fail because of an unknown name, and suggest the most similar one */
extern bool guc_fail_unknown(GucDraft *draft, const char *name,
							 const char *where);

/* ---- guc_system.c: the file of ALTER SYSTEM ---- */
/* Read it from the data directory, if it is there. */
extern bool guc_read_system(GucDraft *draft);

/* ---- guc_yaml.c ---- */
/* read settings in the syntax of etcd's file */
extern bool guc_read_yaml(GucDraft *draft, const char *path, const Buf *text);

/* ---- guc_location.c: nothing may be in an encrypted data directory ---- */
extern bool guc_draft_is_encrypted(const GucDraft *draft);
extern bool guc_draft_check_locations(GucDraft *draft);
extern bool guc_check_given_location(GucDraft *draft, const char *config_file);

/* ---- guc_check.c: validation ---- */
/* check one value by itself; may replace it by its canonical spelling */
extern bool guc_check_value(GucDraft *draft, const GucEntry *entry);
extern bool guc_check_together(GucDraft *draft);
/* can the files that the values name be read? */
extern bool guc_check_files(GucDraft *draft);

#endif /* UTILS_GUC_GUC_INTERNAL_H */
