/*
 * guc.c
 *    The table of settings, their variables, loading and reloading.
 *
 *  command line   environment   file
 *        \             |         /        guc_source.c, guc_file.c, guc_yaml.c
 *         +-----> draft <-------+         text to value: guc_etcd.c, guc_parse.c
 *                   |
 *                checks                   guc_check.c
 *                   |
 *               variables                 here; cannot fail
 *
 * All values are read and checked before the first variable changes, so that a
 * mistake changes nothing.
 *
 * The strings behind variables are on the heap and stay until
 * guc_init_defaults().  A reload does not free a string that it replaces,
 * because a caller may hold it.  That costs a few bytes for each reload.
 */
#include "server.h"

/* system */
#include <stdarg.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/filetrust.h"
#include "utils/budget.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "guc_internal.h"

#define DEFAULT_QUOTA_BYTES (INT64_C(2) << 30)
#define SHARED_MEMORY_EXTRA (INT64_C(8) << 30)

/* ---- the variables ---- */
#define GUC_STRING(name, def, when, text) const char *guc_##name = def;
#define GUC_INT(name, def, min, max, unit, when, text) int64_t guc_##name = def;
#define GUC_BOOL(name, def, when, text) bool guc_##name = def;
#include "utils/guclist.h"
#undef GUC_STRING
#undef GUC_INT
#undef GUC_BOOL

/* ---- the table ---- */
const GucEntry guc_entries[] = {
#define GUC_STRING(name_, def, when_, text_) \
	{.kind = GUC_KIND_STRING, \
	 .name = #name_, \
	 .text = text_, \
	 .when = when_, \
	 .unit = "", \
	 .string_default = def, \
	 .variable = &guc_##name_},
#define GUC_INT(name_, def, min_, max_, unit_, when_, text_) \
	{.kind = GUC_KIND_INT, \
	 .name = #name_, \
	 .text = text_, \
	 .when = when_, \
	 .unit = unit_, \
	 .int_default = def, \
	 .min = min_, \
	 .max = max_, \
	 .variable = &guc_##name_},
#define GUC_BOOL(name_, def, when_, text_) \
	{.kind = GUC_KIND_BOOL, \
	 .name = #name_, \
	 .text = text_, \
	 .when = when_, \
	 .unit = "", \
	 .bool_default = def, \
	 .variable = &guc_##name_},
#define GUC_IGNORED(name_, text_) \
	{.kind = GUC_KIND_IGNORED, .name = #name_, .text = text_},
#define GUC_IGNORED_BOOL(name_, text_) \
	{.kind = GUC_KIND_IGNORED_BOOL, .name = #name_, .text = text_},
#define GUC_REFUSED(name_, text_) \
	{.kind = GUC_KIND_REFUSED, .name = #name_, .text = text_},
#define GUC_REFUSED_BOOL(name_, text_) \
	{.kind = GUC_KIND_REFUSED_BOOL, .name = #name_, .text = text_},
#define GUC_ALIAS(spelling, name_) \
	{.kind = GUC_KIND_ALIAS, .name = #spelling, .text = #name_},
#define GUC_GROUP(title) {.kind = GUC_KIND_GROUP, .name = "", .text = title},
#include "utils/guclist.h"
#undef GUC_STRING
#undef GUC_INT
#undef GUC_BOOL
};

const size_t guc_nentries = lengthof(guc_entries);

/* every string ever given to a variable, so that none is lost */
static char **held_strings;
static uint32_t nheld_strings;
static uint32_t held_strings_cap;

/* for guc_reload(); a copy, because a process title may overwrite argv */
static char **saved_argv;
static int saved_argc;
/* the process that called guc_load(); its children do not log a reload */
static pid_t loader_pid;

static bool peek(int argc, char **argv, bool is_for_etcd, char *error,
				 size_t error_size);
static bool draft_fill(GucDraft *draft, int argc, char *const *argv,
					   GucCommand *command);
static bool draft_fill_from_outside(GucDraft *draft);
static bool draft_fill_with_file(GucDraft *draft, const char *path);
static bool draft_read_default_file(GucDraft *draft);
static bool draft_settle_data_dir(GucDraft *draft);
static bool draft_import(GucDraft *draft, Bytes text);
static bool draft_try(const GucDraft *draft, GucTrial take_files);
static void draft_assign(const GucDraft *draft, bool all);
static void assign_quietly(const GucDraft *draft, bool all);
static void assign(const GucEntry *entry, const GucValue *value);
static bool is_current(const GucEntry *entry, const GucValue *value);
static const char *hold_string(const char *s);
static void save_argv(int argc, char *const *argv);
static void apply_log_settings(void);
static const GucEntry *setting(const char *name);
static bool name_matches(const char *name, Bytes given);
static size_t edit_distance(Bytes a, const char *b);

void
guc_init_defaults(void)
{
	for (size_t i = 0; i < guc_nentries; i++)
	{
		const GucEntry *entry = &guc_entries[i];

		if (entry->kind == GUC_KIND_STRING)
			*(const char **) entry->variable = entry->string_default;
		else if (entry->kind == GUC_KIND_INT)
			*(int64_t *) entry->variable = entry->int_default;
		else if (entry->kind == GUC_KIND_BOOL)
			*(bool *) entry->variable = entry->bool_default;
	}
	while (nheld_strings > 0)
		free(held_strings[--nheld_strings]);
	free(held_strings);
	held_strings = NULL;
	held_strings_cap = 0;
	save_argv(0, NULL);
	apply_log_settings();
}

bool
guc_load(int argc, char **argv, GucCommand *command, char *error,
		 size_t error_size)
{
	GucDraft draft;
	bool ok;

	guc_draft_init(&draft, error, error_size);
	*command = GUC_RUN;
	ok = draft_fill(&draft, argc, argv, command);
	if (ok && *command == GUC_RUN)
	{
		draft_assign(&draft, true);
		save_argv(argc, argv);
		loader_pid = getpid();
	}
	mcx_destroy(draft.mcx);
	return ok;
}

/* Assign the settings from outside the data directory, quietly. */
bool
guc_peek(int argc, char **argv, char *error, size_t error_size)
{
	return peek(argc, argv, false, error, error_size);
}

bool
guc_peek_for_etcd(int argc, char **argv, char *error, size_t error_size)
{
	return peek(argc, argv, true, error, error_size);
}

bool
guc_reload(GucTrial take_files, char *text, size_t size)
{
	GucDraft draft;
	GucCommand command = GUC_RUN;
	bool ok;

	/*
	 * before the settings, so that log rotation works even if they have a
	 * mistake
	 */
	if (!elog_reopen() && getpid() == loader_pid)
		elog_error("could not reopen the log files: %m");
	guc_draft_init(&draft, text, size);
	draft.is_reload = true;
	ok = draft_fill(&draft, saved_argc, saved_argv, &command) &&
		 (take_files == NULL || draft_try(&draft, take_files));
	if (ok)
		draft_assign(&draft, false);
	mcx_destroy(draft.mcx);
	return ok;
}

/*
 * Read all sources as a start would, so that pending changes count, and so does
 * the value that a RESET uncovers.  A message goes to system->error.
 */
bool
guc_try_next_start(const GucDraft *system, const GucEntry *changed,
				   GucAlterCheck check)
{
	GucCommand command = GUC_RUN;
	GucDraft next;
	GucDraft old;
	bool ok;

	guc_draft_init(&old, system->error, system->error_size);
	guc_draft_copy_current(&old);
	guc_draft_init(&next, system->error, system->error_size);
	next.is_reload = true;
	next.system_values = system->values;
	ok = draft_fill(&next, saved_argc, saved_argv, &command);
	/* a flag that overrides the new value may be missing at a later start */
	if (ok && guc_draft_value(system, changed)->source == GUC_SOURCE_SYSTEM)
	{
		*guc_draft_value(&next, changed) = *guc_draft_value(system, changed);
		ok = guc_check_together(&next);
	}
	if (ok)
	{
		assign_quietly(&next, true);
		ok = check(changed->variable, next.error, next.error_size);
		assign_quietly(&old, true);
	}
	mcx_destroy(next.mcx);
	mcx_destroy(old.mcx);
	return ok;
}

/*
 * The text is name=value, each with a zero byte behind it, as in an
 * environment.
 */
void
guc_export(Buf *out)
{
	for (size_t i = 0; i < guc_nentries; i++)
	{
		const GucEntry *entry = &guc_entries[i];

		if (entry->variable == NULL || entry->when != GUC_RELOAD)
			continue;
		buf_printf(out, "%s=", entry->name);
		if (entry->kind == GUC_KIND_STRING)
			buf_printf(out, "%s", *(const char **) entry->variable);
		else if (entry->kind == GUC_KIND_INT)
			buf_printf(out, "%" PRId64, *(int64_t *) entry->variable);
		else
			buf_printf(out, "%s", *(bool *) entry->variable ? "true" : "false");
		buf_put_u8(out, '\0');
	}
}

bool
guc_import(Bytes text, char *error, size_t error_size)
{
	GucDraft draft;
	bool ok;

	guc_draft_init(&draft, error, error_size);
	draft.is_reload = true;
	guc_draft_copy_current(&draft);
	ok = draft_import(&draft, text) && guc_check_together(&draft);
	if (ok)
		draft_assign(&draft, false);
	mcx_destroy(draft.mcx);
	return ok;
}

bool
guc_set(const char *name, const char *value, char *error, size_t error_size)
{
	const GucEntry *entry = guc_lookup(bytes_from_cstr(name));
	GucDraft draft;
	bool ok;

	guc_draft_init(&draft, error, error_size);
	if (entry == NULL)
		ok = guc_draft_fail(&draft, "unknown setting \"%s\"", name);
	else if (entry->variable == NULL)
		ok = guc_draft_fail(&draft, "setting \"%s\" is accepted and ignored",
							name);
	else
	{
		ok = guc_draft_put(&draft, entry, value, GUC_SOURCE_COMMAND_LINE,
						   "command line");
		if (ok)
			assign(entry, guc_draft_value(&draft, entry));
		apply_log_settings();
	}
	mcx_destroy(draft.mcx);
	return ok;
}

int64_t
guc_effective_quota(void)
{
	if (guc_quota_backend_bytes < 0)
		return INT64_MAX;
	if (guc_quota_backend_bytes == 0)
		return DEFAULT_QUOTA_BYTES;
	return guc_quota_backend_bytes;
}

bool
guc_metrics_are_extensive(void)
{
	return strcmp(guc_metrics, "extensive") == 0;
}

int64_t
guc_effective_auto_compaction_retention(void)
{
	int64_t retention;

	/* guc_check_together() has checked it, so this cannot fail */
	if (!guc_parse_retention(guc_auto_compaction_retention,
							 strcmp(guc_auto_compaction_mode, "revision") == 0,
							 &retention))
		return 0;
	return retention;
}

/*
 * How much memory the store may take.  The quota counts keys and
 * values only; trees and old versions that are still read need more.  The
 * default takes at most half of what the limits on address space and file size
 * allow, so that committed entries find a reserve.
 */
int64_t
guc_effective_shared_memory(void)
{
	const int64_t most = (int64_t) server_budget.input.mappable_bytes / 2;
	int64_t quota = guc_effective_quota();
	int64_t bytes = SHARED_MEMORY_MOST;

	if (guc_shared_memory_size > 0)
		return guc_shared_memory_size;
	/* without a quota, the machine's memory is the limit */
	if (quota == INT64_MAX)
		quota = (int64_t) sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE);
	if (quota <= (SHARED_MEMORY_MOST - SHARED_MEMORY_EXTRA) / 4)
		bytes = quota * 4 + SHARED_MEMORY_EXTRA;
	return most > 0 && most < bytes ? most : bytes;
}

const GucEntry *
guc_lookup(Bytes name)
{
	for (size_t i = 0; i < guc_nentries; i++)
	{
		const GucEntry *entry = &guc_entries[i];

		if (entry->kind == GUC_KIND_GROUP || !name_matches(entry->name, name))
			continue;
		if (entry->kind == GUC_KIND_ALIAS)
			return setting(entry->text);
		return entry;
	}
	return NULL;
}

/* Returns the setting whose name is most similar, for messages. */
const char *
guc_closest_name(Bytes name, MemContext *mcx)
{
	const char *best = NULL;
	size_t best_distance = size_max(2, name.len / 4) + 1;

	if (name.len > 64)
		return NULL;
	for (size_t i = 0; i < guc_nentries; i++)
	{
		const GucEntry *entry = &guc_entries[i];
		size_t distance;

		if (entry->kind == GUC_KIND_GROUP || entry->kind == GUC_KIND_ALIAS)
			continue;
		distance = edit_distance(name, entry->name);
		/* for a short name, any other short name is near */
		if (distance < best_distance && distance < name.len)
		{
			best = entry->name;
			best_distance = distance;
		}
	}
	return best == NULL ? NULL : mcx_strdup(mcx, best);
}

GucValue *
guc_draft_value(const GucDraft *draft, const GucEntry *entry)
{
	Assert(entry >= guc_entries && entry < guc_entries + guc_nentries);
	return &draft->values[entry - guc_entries];
}

bool
guc_draft_fail(GucDraft *draft, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	vsnprintf(draft->error, draft->error_size, fmt, args);
	va_end(args);
	return false;
}

/* The value is checked even if a stronger source has set it already. */
bool
guc_draft_put(GucDraft *draft, const GucEntry *entry, const char *text,
			  GucSource source, const char *where)
{
	GucValue *value = guc_draft_value(draft, entry);
	GucValue stronger = *value;
	char reason[256];

	if (guc_etcd_has_source(draft, source))
		text = guc_etcd_adapt(draft, entry, text, where);
	value->source = source;
	value->where = mcx_strdup(draft->mcx, where);
	switch (entry->kind)
	{
		case GUC_KIND_STRING:
			value->string = mcx_strdup(draft->mcx, text);
			break;
		case GUC_KIND_INT:
			if (!guc_parse_int(entry, text, &value->integer, reason,
							   sizeof(reason)))
				return guc_draft_fail(draft, "%s: setting \"%s\": %s", where,
									  entry->name, reason);
			break;
		case GUC_KIND_BOOL:
			if (!guc_parse_bool(text, &value->boolean))
				return guc_draft_fail(draft,
									  "%s: setting \"%s\": "
									  "must be true or false, not \"%s\"",
									  where, entry->name, text);
			break;
		default:
			return guc_draft_fail(draft, "%s: \"%s\" is not a setting", where,
								  entry->name);
	}
	if (!guc_check_value(draft, entry))
		return false;
	if (stronger.source > source)
		*value = stronger;
	return true;
}

void
guc_draft_init(GucDraft *draft, char *error, size_t error_size)
{
	*draft = (GucDraft) {
		.mcx = mcx_create(NULL, "settings draft"),
		.error = error,
		.file_source = GUC_SOURCE_FILE,
		.error_size = error_size,
	};
	if (error_size > 0)
		error[0] = '\0';
	draft->values =
		mcx_alloc0(draft->mcx, guc_nentries * sizeof(*draft->values));
	for (size_t i = 0; i < guc_nentries; i++)
	{
		draft->values[i] = (GucValue) {
			.string = guc_entries[i].string_default,
			.integer = guc_entries[i].int_default,
			.boolean = guc_entries[i].bool_default,
			.source = GUC_SOURCE_DEFAULT,
			.where = "default",
		};
	}
}

/* The body of guc_peek() and guc_peek_for_etcd(). */
static bool
peek(int argc, char **argv, bool is_for_etcd, char *error, size_t error_size)
{
	GucCommand command = GUC_RUN;
	GucDraft draft;
	bool ok;

	guc_draft_init(&draft, error, error_size);
	draft.is_reload = true;
	draft.is_for_etcd = is_for_etcd;
	ok = guc_read_command_line(&draft, argc, argv, &command) &&
		 draft_fill_from_outside(&draft);
	if (ok)
		assign_quietly(&draft, true);
	mcx_destroy(draft.mcx);
	return ok;
}

/* Read all sources and check the result. */
static bool
draft_fill(GucDraft *draft, int argc, char *const *argv, GucCommand *command)
{
	if (!guc_read_command_line(draft, argc, argv, command))
		return false;
	if (*command != GUC_RUN)
		return true;
	return draft_fill_from_outside(draft) && guc_draft_check_locations(draft) &&
		   draft_read_default_file(draft) && guc_read_system(draft) &&
		   guc_draft_check_locations(draft) && guc_check_together(draft) &&
		   guc_check_files(draft);
}

/* Take the flags, the environment and config_file, and settle data_dir. */
static bool
draft_fill_from_outside(GucDraft *draft)
{
	const GucGiven *file;

	guc_read_environment(draft);
	file = guc_find_given(draft, setting("config_file"));
	if (file == NULL || file->text[0] == '\0')
		return guc_take_given(draft) && draft_settle_data_dir(draft);
	return guc_check_given_location(draft, file->text) &&
		   draft_fill_with_file(draft, file->text);
}

/* The command line or the environment names a file. */
static bool
draft_fill_with_file(GucDraft *draft, const char *path)
{
	Buf text;
	bool ok;

	buf_init(&text, draft->mcx);
	if (!guc_read_text(draft, path, false, &text))
		return false;
	if (guc_is_yaml((const char *) text.data))
		ok = guc_drop_given(draft, path) && guc_read_yaml(draft, path, &text);
	else
		ok = guc_take_given(draft) &&
			 guc_read_libconfig(draft, path, &text, false);
	return ok && draft_settle_data_dir(draft);
}

/*
 * If no file is named, claviger.conf in the data directory is read if it
 * exists.  It must not set data_dir.
 *
 * A directory whose settings are known to be elsewhere is refused, because its
 * server would run without TLS, HBA rules and audit.
 */
static bool
draft_read_default_file(GucDraft *draft)
{
	const char *dir;
	const char *path;
	struct stat st;
	uid_t owner;
	Buf text;

	if (guc_draft_value(draft, setting("config_file"))->string[0] != '\0')
		return true;
	dir = guc_draft_value(draft, setting("data_dir"))->string;
	path = mcx_printf(draft->mcx, "%s/claviger.external", dir);
	if (lstat(path, &st) == 0)
		return guc_draft_fail(
			draft,
			"the settings of \"%s\" are in a configuration directory; use -C DIR, or specify its claviger.conf with --config-file or CLAVIGER_CONFIG_FILE; if you no longer use that directory, remove \"%s\"",
			dir, path);
	path = mcx_printf(draft->mcx, "%s/claviger.conf", dir);
	if (filetrust_has_untrusted_owner(dir, "claviger.conf", &owner))
		return guc_draft_fail(draft,
							  "%s: the settings file belongs to another "
							  "user (uid %u), and other users can write to "
							  "its directory",
							  path, (unsigned) owner);
	buf_init(&text, draft->mcx);
	if (!guc_read_text(draft, path, true, &text))
		return false;
	return text.data == NULL || guc_read_libconfig(draft, path, &text, true);
}

/*
 * The default of data_dir is NAME.claviger.  But if etcd's default exists, the
 * server must not begin with an empty store beside it.
 */
static bool
draft_settle_data_dir(GucDraft *draft)
{
	GucValue *value = guc_draft_value(draft, setting("data_dir"));
	const char *name = guc_draft_value(draft, setting("name"))->string;
	const char *own = mcx_printf(draft->mcx, "%s.claviger", name);
	const char *of_etcd = mcx_printf(draft->mcx, "%s.etcd", name);
	struct stat st;

	if (value->string[0] != '\0')
		return true;
	value->string = lstat(of_etcd, &st) == 0 ? of_etcd : own;
	return value->string == own || lstat(own, &st) != 0 ||
		   guc_draft_fail(
			   draft,
			   "both \"%s\" and \"%s\" exist; specify one of them with --data-dir",
			   own, of_etcd);
}

void
guc_draft_copy_current(GucDraft *draft)
{
	for (size_t i = 0; i < guc_nentries; i++)
	{
		const GucEntry *entry = &guc_entries[i];
		GucValue *value = &draft->values[i];

		value->source = GUC_SOURCE_FILE;
		if (entry->kind == GUC_KIND_STRING)
			value->string = *(const char **) entry->variable;
		else if (entry->kind == GUC_KIND_INT)
			value->integer = *(int64_t *) entry->variable;
		else if (entry->kind == GUC_KIND_BOOL)
			value->boolean = *(bool *) entry->variable;
	}
}

/* Read what guc_export() wrote. */
static bool
draft_import(GucDraft *draft, Bytes text)
{
	Cursor cursor = cursor_make(text);

	while (cursor_left(&cursor) > 0)
	{
		const uint8_t *end = memchr(cursor.pos, '\0', cursor_left(&cursor));
		const uint8_t *equals =
			end == NULL ? NULL :
						  memchr(cursor.pos, '=', (size_t) (end - cursor.pos));
		const GucEntry *entry =
			equals == NULL ? NULL :
							 guc_lookup(bytes_make(
								 cursor.pos, (size_t) (equals - cursor.pos)));

		if (entry == NULL || entry->variable == NULL ||
			entry->when != GUC_RELOAD)
			return guc_draft_fail(draft,
								  "the settings of the postmaster cannot "
								  "be read");
		if (!guc_draft_put(draft, entry, (const char *) equals + 1,
						   GUC_SOURCE_FILE, "postmaster"))
			return false;
		cursor.pos = end + 1;
	}
	return true;
}

/*
 * Let take_files see the new values.  The old ones come back in any case, so
 * that draft_assign() logs only changes that stay.
 */
static bool
draft_try(const GucDraft *draft, GucTrial take_files)
{
	GucDraft old;
	bool ok;

	guc_draft_init(&old, draft->error, draft->error_size);
	guc_draft_copy_current(&old);
	assign_quietly(draft, false);
	ok = take_files(draft->error, draft->error_size);
	assign_quietly(&old, false);
	if (ok)
		draft->error[0] = '\0';
	mcx_destroy(old.mcx);
	return ok;
}

/*
 * Assign the values of a checked draft. all: at start, also the GUC_START
 * settings; on a reload their names are written to draft->error instead.
 */
static void
draft_assign(const GucDraft *draft, bool all)
{
	bool is_loader = getpid() == loader_pid;

	for (size_t i = 0; i < guc_nentries; i++)
	{
		const GucEntry *entry = &guc_entries[i];
		const GucValue *value = &draft->values[i];

		if (entry->variable == NULL || is_current(entry, value))
			continue;
		if (all || entry->when == GUC_RELOAD)
		{
			assign(entry, value);
			if (!all && is_loader)
				elog_info("setting \"%s\" changed (%s)", entry->name,
						  value->where);
		}
		else
		{
			size_t used = strlen(draft->error);

			snprintf(draft->error + used, draft->error_size - used, "%s%s",
					 used == 0 ? "" : ", ", entry->name);
			if (is_loader)
				elog_write(
					LOG_LEVEL_WARNING, NULL,
					"Restart the server to apply the change.",
					"%s: setting \"%s\" cannot be changed while the server is running",
					value->where, entry->name);
		}
	}
	apply_log_settings();
}

/* Assign all settings or the GUC_RELOAD ones, and log nothing. */
static void
assign_quietly(const GucDraft *draft, bool all)
{
	for (size_t i = 0; i < guc_nentries; i++)
	{
		if (guc_entries[i].variable != NULL &&
			(all || guc_entries[i].when == GUC_RELOAD))
			assign(&guc_entries[i], &draft->values[i]);
	}
}

/* Cannot fail. */
static void
assign(const GucEntry *entry, const GucValue *value)
{
	Assert(entry->variable != NULL);
	if (is_current(entry, value))
		return;
	if (entry->kind == GUC_KIND_STRING)
		*(const char **) entry->variable = hold_string(value->string);
	else if (entry->kind == GUC_KIND_INT)
		*(int64_t *) entry->variable = value->integer;
	else if (entry->kind == GUC_KIND_BOOL)
		*(bool *) entry->variable = value->boolean;
}

/* Has the setting this value already? */
static bool
is_current(const GucEntry *entry, const GucValue *value)
{
	Assert(entry->variable != NULL);
	if (entry->kind == GUC_KIND_STRING)
		return strcmp(*(const char **) entry->variable, value->string) == 0;
	if (entry->kind == GUC_KIND_INT)
		return *(int64_t *) entry->variable == value->integer;
	return *(bool *) entry->variable == value->boolean;
}

/* Copy a string, and remember the copy until guc_init_defaults(). */
static const char *
hold_string(const char *s)
{
	size_t size = strlen(s) + 1;
	char *copy = xmalloc(size);

	array_reserve(NULL, held_strings, held_strings_cap, nheld_strings + 1);
	held_strings[nheld_strings++] = copy;
	return memcpy(copy, s, size);
}

/* Keep a copy of the command line for reloads, in place of the earlier copy. */
static void
save_argv(int argc, char *const *argv)
{
	Assert(argc >= 0);
	for (int i = 0; i < saved_argc; i++)
		free(saved_argv[i]);
	free(saved_argv);
	saved_argv = NULL;
	saved_argc = argc;
	if (argc == 0)
		return;
	saved_argv = xcalloc((size_t) argc + 1, sizeof(*saved_argv));
	for (int i = 0; i < argc; i++)
	{
		size_t size = strlen(argv[i]) + 1;

		saved_argv[i] = memcpy(xmalloc(size), argv[i], size);
	}
}

/* Pass log_level and log_format to elog. */
static void
apply_log_settings(void)
{
	static const struct
	{
		const char *name;
		LogLevel level;
	} levels[] = {
		{"debug", LOG_LEVEL_DEBUG},
		{"info", LOG_LEVEL_INFO},
		{"warning", LOG_LEVEL_WARNING},
		{"error", LOG_LEVEL_ERROR},
		/* the message of a FATAL or PANIC is always logged */
		{"panic", LOG_LEVEL_FATAL},
		{"fatal", LOG_LEVEL_FATAL},
	};

	for (size_t i = 0; i < lengthof(levels); i++)
	{
		if (strcmp(guc_log_level, levels[i].name) == 0)
			elog_set_level(levels[i].level);
	}
	elog_set_format(strcmp(guc_log_format, "json") == 0 ? LOG_FORMAT_JSON :
					strcmp(guc_log_format, "console") == 0 ?
														  LOG_FORMAT_CONSOLE :
														  LOG_FORMAT_AUTO);
}

/* Find a setting that is known to be in the list. */
static const GucEntry *
setting(const char *name)
{
	const GucEntry *entry = guc_lookup(bytes_from_cstr(name));

	Assert(entry != NULL && entry->variable != NULL);
	return entry;
}

/* Dashes and underscores are equal. */
static bool
name_matches(const char *name, Bytes given)
{
	if (strlen(name) != given.len)
		return false;
	for (size_t i = 0; i < given.len; i++)
	{
		char c = (char) given.data[i];

		if ((c == '-' ? '_' : c) != name[i])
			return false;
	}
	return true;
}

/* How many letters must be inserted, removed or changed. */
static size_t
edit_distance(Bytes a, const char *b)
{
	size_t row[128];
	size_t blen = strlen(b);

	if (blen >= lengthof(row))
		return SIZE_MAX;
	for (size_t j = 0; j <= blen; j++)
		row[j] = j;
	for (size_t i = 1; i <= a.len; i++)
	{
		size_t diagonal = row[0];
		char c = (char) a.data[i - 1];

		row[0] = i;
		for (size_t j = 1; j <= blen; j++)
		{
			size_t above = row[j];
			size_t change =
				diagonal + ((c == '-' ? '_' : c) == b[j - 1] ? 0 : 1);

			row[j] = change;
			if (above + 1 < row[j])
				row[j] = above + 1;
			if (row[j - 1] + 1 < row[j])
				row[j] = row[j - 1] + 1;
			diagonal = above;
		}
	}
	return row[blen];
}
