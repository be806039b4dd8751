/*
 * candidates.c
 *    Names that fit where the Tab key was pressed: from the server, from the
 *    disk, and our own words.
 *
 * Keys are offered like files: one level up to the next "/" at a time.  So a
 * few short queries are enough, however many keys there are.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <glob.h>
#include <strings.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/buf.h"

/* this program */
#include "clavsql.h"
#include "complete.h"

#define MAX_CANDIDATES 100
/* so many keys a query gives, and so many queries there are at most */
#define KEYS_AT_ONCE 50
#define MAX_KEY_QUERIES 20

#define TO_TEXT(x) #x
#define NUMBER_TEXT(x) TO_TEXT(x)

typedef struct Source
{
	const char *name;
	const char *query; /* NULL: by a function; %s: a string constant */
} Source;

static const Source sources[] = {
	{"@tables", "SELECT c.relname FROM pg_catalog.pg_class c"
				" JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"
				" WHERE c.relkind IN ('r', 'v') AND starts_with(c.relname, %s)"
				" AND pg_catalog.pg_table_is_visible(c.oid)"
				" AND n.nspname <> 'pg_catalog' ORDER BY 1 LIMIT 100"},
	{"@columns", "SELECT DISTINCT a.attname FROM pg_catalog.pg_attribute a"
				 " JOIN pg_catalog.pg_class c ON c.oid = a.attrelid"
				 " JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"
				 " WHERE a.attnum > 0 AND c.relkind IN ('r', 'v')"
				 " AND starts_with(a.attname, %s)"
				 " AND pg_catalog.pg_table_is_visible(c.oid)"
				 " AND n.nspname <> 'pg_catalog' ORDER BY 1 LIMIT 100"},
	{"@users", "SELECT rolname FROM pg_catalog.pg_roles"
			   " WHERE rolcanlogin AND starts_with(rolname, %s)"
			   " ORDER BY 1 LIMIT 100"},
	{"@roles", "SELECT rolname FROM pg_catalog.pg_roles"
			   " WHERE NOT rolcanlogin AND starts_with(rolname, %s)"
			   " ORDER BY 1 LIMIT 100"},
	{"@settings", "SELECT name FROM pg_catalog.pg_settings"
				  " WHERE starts_with(name, %s) ORDER BY 1 LIMIT 100"},
};

static const char *const statements[] = {
#define STATEMENT(name, syntax, text, example) name,
#include "statementlist.h"
#undef STATEMENT
};

static void add(Candidates *candidates, const char *item);
static void add_words(const char *offers, Bytes word, Candidates *candidates);
static void add_source(Session *session, const char *name, size_t len,
					   Bytes word, Candidates *candidates);
static void add_names(Session *session, const char *query, Bytes word,
					  Candidates *candidates);
static void add_keys(Session *session, Bytes word, Candidates *candidates);
static const char *add_level(Candidates *candidates, const char *key,
							 size_t typed_len);
static void add_files(Bytes word, Candidates *candidates);
static bool begins_with(const char *name, Bytes word);
static bool can_be_typed(const char *text);
static const char *name_to_type(MemContext *mcx, const char *name);
static char *quote(MemContext *mcx, const char *text, char mark,
				   bool is_closed);
static const char *unquote(MemContext *mcx, Bytes word);
static const char *like_pattern(MemContext *mcx, const char *begin);

void
candidates_find(Session *session, const char *offers, Bytes word,
				Candidates *candidates)
{
	while (*offers != '\0')
	{
		size_t len = strcspn(offers, " ");

		if (offers[0] == '@')
			add_source(session, offers, len, word, candidates);
		else
			add_words(offers, word, candidates);
		offers += len;
		offers += strspn(offers, " ");
	}
}

static void
add(Candidates *candidates, const char *item)
{
	if (candidates->n == MAX_CANDIDATES)
	{
		candidates->is_cut = true;
		return;
	}
	array_reserve(candidates->mcx, candidates->items, candidates->cap,
				  candidates->n + 1);
	candidates->items[candidates->n++] = mcx_strdup(candidates->mcx, item);
}

/* A word of ours, in small letters if the user writes such. */
static void
add_words(const char *offers, Bytes word, Candidates *candidates)
{
	char *item = mcx_strndup(candidates->mcx, offers, strcspn(offers, " "));

	if (!begins_with(item, word))
		return;
	if (word.len > 0 && islower(word.data[0]))
		for (char *c = item; *c != '\0'; c++)
			*c = (char) tolower((unsigned char) *c);
	add(candidates, item);
}

/* Add the names that complete the word from one source, such as @keys. */
static void
add_source(Session *session, const char *name, size_t len, Bytes word,
		   Candidates *candidates)
{
	Bytes source = bytes_make(name, len);

	if (bytes_equal_cstr(source, "@keys"))
		add_keys(session, word, candidates);
	else if (bytes_equal_cstr(source, "@files"))
		add_files(word, candidates);
	else if (bytes_equal_cstr(source, "@statements"))
		for (size_t i = 0; i < lengthof(statements); i++)
			add_words(statements[i], word, candidates);
	else if (bytes_equal_cstr(source, "@commands"))
		for (size_t i = 0; command_name(i) != NULL; i++)
			add_words(command_name(i), word, candidates);
	for (size_t i = 0; i < lengthof(sources); i++)
		if (bytes_equal_cstr(source, sources[i].name))
			add_names(session, sources[i].query, word, candidates);
}

/* ---- from the server ---- */

static void
add_names(Session *session, const char *query, Bytes word,
		  Candidates *candidates)
{
	const char *typed = mcx_strndup(candidates->mcx, word.data, word.len);
	PGresult *rows = query_ask(session, query, typed);

	for (int i = 0; i < PQntuples(rows); i++)
		add(candidates, name_to_type(candidates->mcx, PQgetvalue(rows, i, 0)));
	PQclear(rows);
}

/*
 * Go through the keys that begin with the word, and jump over all that are
 * below a "/" which the word does not have yet.
 */
static void
add_keys(Session *session, Bytes word, Candidates *candidates)
{
	MemContext *mcx = candidates->mcx;
	const char *typed = unquote(mcx, word);
	const char *pattern = like_pattern(mcx, typed);
	const char *next = typed;
	int nkeys = KEYS_AT_ONCE;

	for (int i = 0; i < MAX_KEY_QUERIES && nkeys == KEYS_AT_ONCE; i++)
	{
		PGresult *rows =
			query_ask(session,
					  "SELECT key FROM keys"
					  " WHERE key >= %s AND key LIKE %s"
					  " ORDER BY key LIMIT " NUMBER_TEXT(KEYS_AT_ONCE),
					  next, pattern);

		nkeys = PQntuples(rows);
		for (int row = 0; row < nkeys; row++)
		{
			const char *key = PQgetvalue(rows, row, 0);

			if (strcmp(key, next) >= 0)
				next = add_level(candidates, key, strlen(typed));
		}
		PQclear(rows);
	}
	candidates->is_cut |= nkeys == KEYS_AT_ONCE;
}

/*
 * Offer the key up to the first "/" behind what is typed.  Returns where the
 * next offer begins: in the order of keys, '0' follows '/', and "a\1" follows
 * "a".
 */
static const char *
add_level(Candidates *candidates, const char *key, size_t typed_len)
{
	MemContext *mcx = candidates->mcx;
	const char *slash = strchr(key + typed_len, '/');
	char *level = mcx_strndup(
		mcx, key, slash == NULL ? strlen(key) : (size_t) (slash + 1 - key));

	if (can_be_typed(level))
		add(candidates, quote(mcx, level, '\'', slash == NULL));
	if (slash == NULL)
		return mcx_printf(mcx, "%s\1", key);
	level[strlen(level) - 1] = '0';
	return level;
}

/* ---- from the disk ---- */

static void
add_files(Bytes word, Candidates *candidates)
{
	char *pattern = mcx_printf(candidates->mcx, "%.*s*", (int) word.len,
							   (const char *) word.data);
	glob_t found;

	if (glob(pattern, GLOB_MARK | GLOB_TILDE, NULL, &found) != 0)
		return;
	for (size_t i = 0; i < found.gl_pathc; i++)
		if (can_be_typed(found.gl_pathv[i]))
			add(candidates, found.gl_pathv[i]);
	globfree(&found);
}

/* ---- quotes ---- */

static bool
begins_with(const char *name, Bytes word)
{
	return strncasecmp(name, (const char *) word.data, word.len) == 0;
}

static bool
can_be_typed(const char *text)
{
	for (; *text != '\0'; text++)
		if ((unsigned char) *text < ' ' || *text == 0x7f)
			return false;
	return true;
}

/* A name that is not in small letters needs quotes. */
static const char *
name_to_type(MemContext *mcx, const char *name)
{
	size_t n = strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_");

	if (n > 0 && name[n] == '\0' && !isdigit((unsigned char) name[0]))
		return name;
	return quote(mcx, name, '"', true);
}

/*
 * Quote a text, doubling the marks inside.  The closing mark is added only if
 * is_closed is set.
 */
static char *
quote(MemContext *mcx, const char *text, char mark, bool is_closed)
{
	char *quoted = mcx_alloc(mcx, 2 * strlen(text) + 3);
	char *to = quoted;

	Assert(mark != '\0');
	*to++ = mark;
	for (; *text != '\0'; text++)
	{
		if (*text == mark)
			*to++ = mark;
		*to++ = *text;
	}
	if (is_closed)
		*to++ = mark;
	*to = '\0';
	return quoted;
}

/* Unquote an unfinished string: 'it''s becomes it's. */
static const char *
unquote(MemContext *mcx, Bytes word)
{
	char *text = mcx_strndup(mcx, word.data, word.len);
	char *to = text;

	if (word.len == 0 || text[0] != '\'')
		return text;
	for (const char *from = text + 1; *from != '\0'; from++)
	{
		if (from[0] == '\'' && from[1] == '\'')
			from++;
		*to++ = *from;
	}
	*to = '\0';
	return text;
}

/* A pattern of LIKE for all texts that begin so. */
static const char *
like_pattern(MemContext *mcx, const char *begin)
{
	char *pattern = mcx_alloc(mcx, 2 * strlen(begin) + 2);
	char *to = pattern;

	for (; *begin != '\0'; begin++)
	{
		if (strchr("\\%_", *begin) != NULL)
			*to++ = '\\';
		*to++ = *begin;
	}
	*to++ = '%';
	*to = '\0';
	return pattern;
}
