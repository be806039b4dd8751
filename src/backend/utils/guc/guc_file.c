/*
 * guc_file.c
 *    Reads settings from claviger.conf, a file in libconfig's syntax.
 *
 *  name = "m1";  heartbeat_interval = 100;  grpc_keepalive_interval = "2h";
 *  listen_client_urls = ["https://10.0.0.1:2379", "http://127.0.0.1:2379"];
 *
 * libconfig 1.5 reads an integer of more than 32 bits without the suffix L as a
 * different number, without an error.  So a first pass over the text adds the
 * suffix where it is needed.  This pass also refuses @include, because it would
 * not see the included files, and a name that is assigned twice, because
 * libconfig's message does not say which one it is.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* libraries */
#include <libconfig.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/buf.h"
#include "lib/file_utils.h"

/* this layer and below */
#include "guc_internal.h"

#define FILE_MAX_BYTES (1024 * 1024)

typedef struct Assignment
{
	Bytes name;
	int line;
} Assignment;

/* the assignments that the first pass has seen */
typedef struct Assignments
{
	Assignment *all;
	uint32_t n;
	uint32_t cap;
} Assignments;

static bool first_pass(GucDraft *draft, const char *path, const Buf *text,
					   Buf *out);
static bool add_assignment(GucDraft *draft, const char *path, Assignments *seen,
						   Assignment assignment);
static bool text_assigns(const char *text, const GucEntry *entry);
static const char *token_end(const char *p);
static bool is_assignment(const char *p, const char *end);
static const char *skip_quiet(const char *p);
static const char *integer_end(const char *p, bool *needs_suffix, bool *fits);
static bool take_settings(GucDraft *draft, const char *path,
						  const config_setting_t *root, bool in_data_dir);
static bool take_setting(GucDraft *draft, const char *where,
						 const config_setting_t *item, bool in_data_dir);
static const char *value_text(GucDraft *draft, const config_setting_t *item);
static const char *list_text(GucDraft *draft, const config_setting_t *item);

bool
guc_read_libconfig(GucDraft *draft, const char *path, const Buf *text,
				   bool in_data_dir)
{
	Buf widened;
	config_t config;
	bool ok;

	Assert(text->len > 0 && text->data[text->len - 1] == '\0');
	buf_init(&widened, draft->mcx);
	if (!first_pass(draft, path, text, &widened))
		return false;
	config_init(&config);
	if (config_read_string(&config, (const char *) widened.data) != CONFIG_TRUE)
		ok =
			guc_draft_fail(draft, "%s:%d: %s", path, config_error_line(&config),
						   config_error_text(&config));
	else
		ok = take_settings(draft, path, config_root_setting(&config),
						   in_data_dir);
	config_destroy(&config);
	return ok;
}

bool
guc_read_text(GucDraft *draft, const char *path, bool may_miss, Buf *text)
{
	int rc = file_read(path, FILE_MAX_BYTES, text);

	if (may_miss && (rc == ENOENT || rc == ENOTDIR))
		return true;
	if (rc == EISDIR || rc == EINVAL)
		return guc_draft_fail(
			draft, "%s: the settings file is not a regular file", path);
	if (rc == EFBIG)
		return guc_draft_fail(
			draft, "%s: the settings file is larger than 1 MiB", path);
	/* if the file may be absent, EACCES is about the directory */
	if (rc != 0)
		return guc_draft_fail(draft, "%s: cannot read the settings file: %s%s",
							  path, strerror(rc),
							  may_miss && rc == EACCES ?
								  "; does the data directory belong to another "
								  "user?" :
								  "");
	if (bytes_find(buf_bytes(text), '\0') != NULL)
		return guc_draft_fail(
			draft, "%s: the settings file contains a zero byte", path);
	buf_put_u8(text, '\0');
	return true;
}

/* An assignment ends at its semicolon, or else where the next one begins. */
void
guc_merge_texts(const char *text, const char *stronger, Buf *out)
{
	bool is_dropped = false;

	for (const char *p = text, *end; *p != '\0'; p = end)
	{
		end = token_end(p);
		if (is_assignment(p, end))
			is_dropped = text_assigns(
				stronger, guc_lookup(bytes_make(p, (size_t) (end - p))));
		if (!is_dropped || strchr("#/\n", *p) != NULL)
			buf_append(out, p, (size_t) (end - p));
		is_dropped &= *p != ';';
	}
	buf_printf(out, "\n%s%c", stronger, '\0');
}

/*
 * Copy the text, and add an L to each integer that needs it.  Strings,
 * comments and names are copied unchanged.  Line numbers stay the same, for
 * messages.
 */
static bool
first_pass(GucDraft *draft, const char *path, const Buf *text, Buf *out)
{
	const char *p = (const char *) text->data;
	int line = 1;
	Assignments seen = {.n = 0};

	while (*p != '\0')
	{
		const char *end = skip_quiet(p);
		bool needs_suffix = false;
		bool fits = true;

		if (end == p && isdigit((unsigned char) *p))
			end = integer_end(p, &needs_suffix, &fits);
		else if (end == p)
			end = p + 1;
		if (!fits)
			return guc_draft_fail(draft, "%s:%d: the number %.*s is too large",
								  path, line, (int) (end - p), p);
		if (*p == '@')
			return guc_draft_fail(draft, "%s:%d: @include is not supported",
								  path, line);
		if (is_assignment(p, end) &&
			!add_assignment(
				draft, path, &seen,
				(Assignment) {bytes_make(p, (size_t) (end - p)), line}))
			return false;
		for (const char *q = p; q < end; q++)
			line += *q == '\n';
		buf_append(out, p, (size_t) (end - p));
		if (needs_suffix)
			buf_put_u8(out, 'L');
		p = end;
	}
	buf_put_u8(out, '\0');
	return true;
}

/* Fails if the name has been assigned before. */
static bool
add_assignment(GucDraft *draft, const char *path, Assignments *seen,
			   Assignment assignment)
{
	for (uint32_t i = 0; i < seen->n; i++)
	{
		if (bytes_equal(seen->all[i].name, assignment.name))
			return guc_draft_fail(
				draft, "%s:%d: setting \"%.*s\" was already specified (%s:%d)",
				path, assignment.line, (int) assignment.name.len,
				assignment.name.data, path, seen->all[i].line);
	}
	array_reserve(draft->mcx, seen->all, seen->cap, seen->n + 1);
	seen->all[seen->n++] = assignment;
	return true;
}

/* Does the text assign this setting, under any of its names? */
static bool
text_assigns(const char *text, const GucEntry *entry)
{
	for (const char *p = text, *end; *p != '\0'; p = end)
	{
		end = token_end(p);
		if (is_assignment(p, end) &&
			guc_lookup(bytes_make(p, (size_t) (end - p))) == entry)
			return true;
	}
	return false;
}

/* The end of the string, comment, name or other character at p. */
static const char *
token_end(const char *p)
{
	const char *end = skip_quiet(p);

	Assert(*p != '\0');
	return end == p ? p + 1 : end;
}

/* Is this token the name in an assignment? */
static bool
is_assignment(const char *p, const char *end)
{
	return isalpha((unsigned char) *p) &&
		   strspn(end + strspn(end, " \t\r\n"), "=:") > 0;
}

/*
 * Returns the end of a string, comment or name that begins at p, or p if there
 * is none.
 */
static const char *
skip_quiet(const char *p)
{
	if (*p == '"')
	{
		for (p++; *p != '\0' && *p != '"'; p++)
		{
			if (*p == '\\' && p[1] != '\0')
				p++;
		}
		return *p == '"' ? p + 1 : p;
	}
	if (*p == '#' || (p[0] == '/' && p[1] == '/'))
		return p + strcspn(p, "\n");
	if (p[0] == '/' && p[1] == '*')
	{
		const char *end = strstr(p + 2, "*/");

		return end == NULL ? p + strlen(p) : end + 2;
	}
	if (isalpha((unsigned char) *p) || *p == '*' || *p == '_')
	{
		while (isalnum((unsigned char) *p) || *p == '-' || *p == '_' ||
			   *p == '*')
			p++;
	}
	return p;
}

/*
 * Returns the end of the number at p. libconfig checks fractions and suffixes
 * itself, but not whether a number with a suffix fits.
 */
static const char *
integer_end(const char *p, bool *needs_suffix, bool *fits)
{
	bool is_hex = p[0] == '0' && (p[1] == 'x' || p[1] == 'X');
	char *end;
	unsigned long long value;

	Assert(isdigit((unsigned char) *p));
	errno = 0;
	value = strtoull(p, &end, is_hex ? 16 : 10);
	if (!is_hex && (*end == '.' || *end == 'e' || *end == 'E'))
	{
		/* skip the rest of the fraction */
		while (isalnum((unsigned char) *end) || *end == '.' ||
			   ((*end == '+' || *end == '-') &&
				(end[-1] == 'e' || end[-1] == 'E')))
			end++;
		return end;
	}
	*fits = errno == 0 && value <= INT64_MAX;
	*needs_suffix = *fits && value > INT32_MAX && *end != 'L';
	/* the suffix may be doubled */
	while (*end == 'L')
		end++;
	return end;
}

/* Put the settings of a parsed file into the draft, up to the first mistake. */
static bool
take_settings(GucDraft *draft, const char *path, const config_setting_t *root,
			  bool in_data_dir)
{
	int n = config_setting_length(root);

	for (int i = 0; i < n; i++)
	{
		const config_setting_t *item =
			config_setting_get_elem(root, (unsigned) i);
		const char *where = mcx_printf(draft->mcx, "%s:%d", path,
									   (int) config_setting_source_line(item));

		if (!take_setting(draft, where, item, in_data_dir))
			return false;
	}
	return true;
}

static bool
take_setting(GucDraft *draft, const char *where, const config_setting_t *item,
			 bool in_data_dir)
{
	const char *name = config_setting_name(item);
	const GucEntry *entry = guc_lookup(bytes_from_cstr(name));

	if (entry == NULL)
		return guc_fail_unknown(draft, name, where);
	if (entry->variable == &guc_data_dir && in_data_dir)
		return guc_draft_fail(
			draft,
			"%s: setting \"data_dir\" is not allowed in a settings file inside the data directory; specify a configuration directory with -C, or the file with --config-file",
			where);
	return guc_take_from_file(draft, entry, value_text(draft, item), where);
}

bool
guc_take_from_file(GucDraft *draft, const GucEntry *entry, const char *text,
				   const char *where)
{
	if (entry->variable == NULL)
		return guc_pass_over(draft, entry, text, where);
	if (entry->variable == &guc_config_file)
		return guc_draft_fail(draft,
							  "%s: setting \"config_file\" is not allowed "
							  "in the file itself",
							  where);
	/* a name has several spellings */
	if (guc_draft_value(draft, entry)->source == draft->file_source)
		return guc_draft_fail(
			draft, "%s: setting \"%s\" was already specified (%s)", where,
			entry->name, guc_draft_value(draft, entry)->where);
	if (text == NULL)
		return guc_draft_fail(draft,
							  "%s: setting \"%s\": must be a string, a "
							  "whole number, true or false, or a list of "
							  "strings",
							  where, entry->name);
	return guc_draft_put(draft, entry, text, draft->file_source, where);
}

bool
guc_fail_unknown(GucDraft *draft, const char *name, const char *where)
{
	const char *closest = guc_closest_name(bytes_from_cstr(name), draft->mcx);

	if (closest == NULL)
		return guc_draft_fail(draft, "%s: unknown setting \"%s\"", where, name);
	return guc_draft_fail(draft,
						  "%s: unknown setting \"%s\"; did you mean "
						  "\"%s\"?",
						  where, name, closest);
}

/* The value as on the command line, or NULL if it cannot be written there. */
static const char *
value_text(GucDraft *draft, const config_setting_t *item)
{
	switch (config_setting_type(item))
	{
		case CONFIG_TYPE_STRING:
			return config_setting_get_string(item);
		case CONFIG_TYPE_INT:
			return mcx_printf(draft->mcx, "%d", config_setting_get_int(item));
		case CONFIG_TYPE_INT64:
			return mcx_printf(draft->mcx, "%lld",
							  config_setting_get_int64(item));
		case CONFIG_TYPE_BOOL:
			return config_setting_get_bool(item) ? "true" : "false";
		case CONFIG_TYPE_ARRAY:
		case CONFIG_TYPE_LIST:
			return list_text(draft, item);
		default:
			return NULL;
	}
}

/*
 * The strings of a list, joined by commas.  NULL if an element is no string.
 */
static const char *
list_text(GucDraft *draft, const config_setting_t *item)
{
	Buf text;

	buf_init(&text, draft->mcx);
	for (int i = 0; i < config_setting_length(item); i++)
	{
		const char *part = config_setting_get_string_elem(item, i);

		if (part == NULL)
			return NULL;
		buf_printf(&text, "%s%s", i == 0 ? "" : ",", part);
	}
	buf_put_u8(&text, '\0');
	return (const char *) text.data;
}
