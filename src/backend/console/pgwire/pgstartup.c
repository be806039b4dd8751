/*
 * pgstartup.c
 *    The first packets of a connection, which have no type.
 *
 *  version 4 bytes: 3.0, or a code of a request
 *  name, value, ..., an empty name
 */
#include "server.h"

/* system */
#include <strings.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "pgmessage.h"
#include "pgstartup.h"

#define VERSION_3_0 0x30000u
#define CODE_CANCEL 80877102
#define CODE_TLS 80877103
#define CODE_GSS 80877104

static bool parse_parameters(PgStartup *startup, ConsoleError *error);
static bool is_extension(const char *name);
static bool is_utf8(const char *text);
static void read_options(const char *options, PgSettingFn fn, void *arg);
static char *next_word(char **text);
static void read_assignment(char *text, PgSettingFn fn, void *arg);

/*
 * Parse a packet without its length field.  *startup borrows from the packet.
 */
bool
pgstartup_parse(Bytes packet, PgStartup *startup, ConsoleError *error)
{
	Cursor cur = cursor_make(packet);
	uint32_t version;
	uint32_t pid;

	*startup = (PgStartup) {.kind = PGSTARTUP_SESSION};
	if (!cursor_get_u32be(&cur, &version))
		return console_fail(error, "08P01", "invalid length of startup packet");
	switch (version)
	{
		case CODE_TLS:
			startup->kind = PGSTARTUP_TLS;
			return true;
		case CODE_GSS:
			startup->kind = PGSTARTUP_GSS;
			return true;
		case CODE_CANCEL:
			startup->kind = PGSTARTUP_CANCEL;
			if (!cursor_get_u32be(&cur, &pid) ||
				!cursor_get_u32be(&cur, &startup->cancel_key))
				return console_fail(error, "08P01",
									"invalid length of cancel request");
			startup->pid = (int32_t) pid;
			return true;
		default:
			break;
	}
	if (version >> 16 != VERSION_3_0 >> 16)
		return console_fail(
			error, "0A000",
			"unsupported frontend protocol %u.%u: server supports 3.0",
			version >> 16, version & 0xffff);
	startup->is_newer = version > VERSION_3_0;
	startup->parameters = cur;
	return parse_parameters(startup, error);
}

/*
 * Check the pairs of name and value, find the user, and count the protocol
 * extensions.
 */
static bool
parse_parameters(PgStartup *startup, ConsoleError *error)
{
	Cursor cur = startup->parameters;
	const char *name;
	const char *value;

	Assert(startup->kind == PGSTARTUP_SESSION);
	for (;;)
	{
		if (!pgmessage_get_text(&cur, &name) ||
			(name[0] != '\0' && !pgmessage_get_text(&cur, &value)))
			return console_fail(
				error, "08P01",
				"invalid startup packet layout: expected terminator as last byte");
		if (name[0] == '\0')
			break;
		if (is_extension(name))
			startup->nextensions++;
		else if (strcmp(name, "user") == 0)
			startup->user = value;
		else if (strcmp(name, "replication") == 0 &&
				 strcasecmp(value, "false") != 0)
			return console_fail(error, "0A000", "replication is not supported");
	}
	if (startup->user == NULL || startup->user[0] == '\0')
		return console_fail(error, "28000",
							"no user name specified in startup packet");
	return pgmessage_check_text(bytes_from_cstr(startup->user), error);
}

static bool
is_extension(const char *name)
{
	return strncmp(name, "_pq_.", 5) == 0;
}

static bool
is_utf8(const char *text)
{
	ConsoleError ignored;

	return pgmessage_check_text(bytes_from_cstr(text), &ignored);
}

/*
 * Append NegotiateProtocolVersion if the client wants a newer version or
 * extensions.
 */
void
pgstartup_negotiate(const PgStartup *startup, Buf *out)
{
	Cursor cur = startup->parameters;
	const char *name;
	const char *value;
	size_t begin;

	if (!startup->is_newer && startup->nextensions == 0)
		return;
	begin = pgmessage_begin(out, 'v');
	buf_put_u32be(out, VERSION_3_0);
	buf_put_u32be(out, startup->nextensions);
	while (pgmessage_get_text(&cur, &name) && pgmessage_get_text(&cur, &value))
		if (is_extension(name))
			pgmessage_put_text(out, name);
	pgmessage_end(out, begin);
}

/* ---- settings ---- */

/*
 * The encoding is left out: there is only UTF-8, and the client is told so.  So
 * are values that are not valid in it, because a driver may take a setting such
 * as application_name from anywhere.
 */
void
pgstartup_settings(const PgStartup *startup, PgSettingFn fn, void *arg)
{
	Cursor cur = startup->parameters;
	const char *name;
	const char *value;

	while (pgmessage_get_text(&cur, &name) && pgmessage_get_text(&cur, &value))
	{
		if (!is_utf8(name) || !is_utf8(value) || is_extension(name) ||
			strcmp(name, "user") == 0 || strcmp(name, "database") == 0 ||
			strcmp(name, "replication") == 0 ||
			strcmp(name, "client_encoding") == 0)
			continue;
		if (strcmp(name, "options") == 0)
			read_options(value, fn, arg);
		else
			fn(arg, name, value);
	}
}

/*
 * "-c name=value", "-cname=value" or "--name=value", as for PostgreSQL's server
 * program (PGOPTIONS).  Its other options are ignored.
 */
static void
read_options(const char *options, PgSettingFn fn, void *arg)
{
	MemContext *mcx = mcx_create(NULL, "startup options");
	char *text = mcx_strdup(mcx, options);
	char *word;

	while ((word = next_word(&text)) != NULL)
	{
		if (strcmp(word, "-c") == 0 && (word = next_word(&text)) != NULL)
			read_assignment(word, fn, arg);
		else if (word != NULL &&
				 (strncmp(word, "-c", 2) == 0 || strncmp(word, "--", 2) == 0))
			read_assignment(word + 2, fn, arg);
	}
	mcx_destroy(mcx);
}

/*
 * The next word, in place; a backslash takes away the meaning of a blank.
 * NULL: no more.
 */
static char *
next_word(char **text)
{
	char *from = *text + strspn(*text, " \t\n");
	char *word = from;
	char *to = from;

	if (*from == '\0')
		return NULL;
	while (*from != '\0' && strchr(" \t\n", *from) == NULL)
	{
		if (*from == '\\' && from[1] != '\0')
			from++;
		*to++ = *from++;
	}
	*text = *from == '\0' ? from : from + 1;
	*to = '\0';
	return word;
}

/* Split name=value in place and pass both to fn.  Other texts are ignored. */
static void
read_assignment(char *text, PgSettingFn fn, void *arg)
{
	char *equals = strchr(text, '=');

	if (equals == NULL || equals == text)
		return;
	*equals = '\0';
	for (char *c = text; *c != '\0'; c++)
		if (*c == '-')
			*c = '_';
	fn(arg, text, equals + 1);
}
