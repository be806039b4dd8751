/*
 * settings.c
 *    Settings of one console session: SET and SHOW.
 *
 * PostgreSQL's clients set these when they connect, and some read them back.
 * Most have no effect here: there is one encoding, one schema and one form of
 * dates.
 */
#include "server.h"

/* system */
#include <strings.h>

/* lib and utils */
#include "lib/buf.h"

/* this layer and below */
#include "settings.h"

#define MAX_VALUE_BYTES 256

typedef struct Setting
{
	const char *name;
	const char *initial;
} Setting;

static const Setting known[] = {
	{"application_name", ""},
	{"bytea_output", "hex"},
	{"client_encoding", "UTF8"},
	{"client_min_messages", "notice"},
	{"datestyle", "ISO, MDY"},
	{"default_transaction_isolation", "repeatable read"},
	{"default_transaction_read_only", "off"},
	{"extra_float_digits", "1"},
	{"idle_in_transaction_session_timeout", "0"},
	{"in_hot_standby", "off"},
	{"integer_datetimes", "on"},
	{"intervalstyle", "postgres"},
	{"is_superuser", "off"},
	{"key_output", "hex"},
	{"lock_timeout", "0"},
	{"password_encryption", "argon2id: use ALTER USER u PASSWORD '...'"},
	{"search_path", "\"$user\", public"},
	{"server_encoding", "UTF8"},
	{"server_version", "15.0 (Claviger)"},
	{"server_version_num", "150000"},
	{"session_authorization", ""},
	{"standard_conforming_strings", "on"},
	{"statement_timeout", "0"},
	{"timezone", "UTC"},
	{"transaction_isolation", "repeatable read"},
	{"transaction_read_only", "off"},
};

struct SessionSettings
{
	char *values[lengthof(known)]; /* points into text; NULL: the default */
	char text[lengthof(known)][MAX_VALUE_BYTES];
	MemContext *mcx;
	const char *defaults[lengthof(known)]; /* in mcx; NULL: that of known[] */
};

static void set_query(Statement *s, Buf *text, const char *const *names,
					  uint32_t n);
static int find(const char *name);

SessionSettings *
settings_create(MemContext *mcx)
{
	SessionSettings *settings = mcx_alloc0(mcx, sizeof(*settings));

	settings->mcx = mcx;
	return settings;
}

const char *
settings_get(const SessionSettings *settings, const char *name)
{
	int i = find(name);

	if (i < 0)
		return NULL;
	if (settings->values[i] != NULL)
		return settings->values[i];
	if (settings->defaults[i] != NULL)
		return settings->defaults[i];
	return i == find("transaction_read_only") ?
			   settings_get(settings, "default_transaction_read_only") :
			   known[i].initial;
}

/* A value that is misspelt counts as "on". */
bool
settings_is_read_only(const SessionSettings *settings)
{
	const char *value = settings_get(settings, "transaction_read_only");

	return strcasecmp(value, "off") != 0 && strcasecmp(value, "false") != 0 &&
		   strcasecmp(value, "no") != 0 && strcmp(value, "0") != 0;
}

bool
settings_set(SessionSettings *settings, const char *name, const char *value)
{
	int i = find(name);

	if (name[0] == '\0')
	{
		int kept = find("transaction_read_only");
		char *mode = settings->values[kept];

		memset(settings->values, 0, sizeof(settings->values));
		settings->values[kept] = mode;
	}
	if (i < 0)
		return name[0] == '\0';
	settings->values[i] = value == NULL ? NULL : settings->text[i];
	if (value != NULL)
		snprintf(settings->text[i], MAX_VALUE_BYTES, "%s", value);
	return true;
}

void
settings_set_default(SessionSettings *settings, const char *name,
					 const char *value)
{
	int i = find(name);

	if (i >= 0)
		settings->defaults[i] = mcx_strndup(
			settings->mcx, value, strnlen(value, MAX_VALUE_BYTES - 1));
}

const SessionSettings *
settings_save(const SessionSettings *settings, MemContext *mcx)
{
	return memcpy(mcx_alloc(mcx, sizeof(*settings)), settings,
				  sizeof(*settings));
}

void
settings_restore(SessionSettings *settings, const SessionSettings *saved)
{
	*settings = *saved;
}

void
settings_query(MemContext *mcx, Statement *s)
{
	Buf text = {.mcx = mcx};

	if (s->name[0] == '\0')
	{
		buf_printf(
			&text,
			"SELECT name, value, description FROM settings ORDER BY name");
		set_query(s, &text, (const char *[]) {"name", "setting", "description"},
				  3);
		return;
	}
	buf_printf(&text, "SELECT value FROM settings WHERE name = ");
	buf_put_quoted(&text, bytes_from_cstr(s->name), '\'', '\'');
	set_query(s, &text, &s->name, 1);
}

void
settings_key_query(MemContext *mcx, Statement *s)
{
	const KeyRange *keys = &s->keys;
	Buf text;

	buf_init(&text, mcx);
	buf_printf(&text, "SELECT key, value FROM keys WHERE key %s '\\x",
			   keys->kind == KEYRANGE_POINT ? "=" : ">=");
	buf_put_hex(&text, keys->begin);
	buf_put_u8(&text, '\'');
	if (keys->kind == KEYRANGE_SPAN)
	{
		buf_printf(&text, " AND key < '\\x");
		buf_put_hex(&text, keys->end);
		buf_put_u8(&text, '\'');
	}
	set_query(s, &text, (const char *[]) {"key", "value"}, 2);
}

/* Give the statement a query for SQLite, whose n columns are text. */
static void
set_query(Statement *s, Buf *text, const char *const *names, uint32_t n)
{
	buf_put_u8(text, 0);
	s->sqlite = (const char *) text->data;
	s->columns = mcx_alloc(text->mcx, n * sizeof(*s->columns));
	for (s->ncolumns = 0; s->ncolumns < n; s->ncolumns++)
		s->columns[s->ncolumns] = (ConsoleColumn) {names[s->ncolumns], PG_TEXT};
}

static int
find(const char *name)
{
	for (size_t i = 0; i < lengthof(known); i++)
	{
		if (strcasecmp(known[i].name, name) == 0)
			return (int) i;
	}
	return -1;
}
