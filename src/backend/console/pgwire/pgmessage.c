/*
 * pgmessage.c
 *    The layout of PostgreSQL's messages, version 3.
 */
#include "server.h"

/* lib and utils */
#include "lib/utf8.h"

/* this layer and below */
#include "pgmessage.h"
#include "pgtypes.h"

static void put_field(Buf *out, char type, const char *text);
static void put_clean_text(Buf *out, const char *text);
static PgType known_type(PgType type);

size_t
pgmessage_begin(Buf *out, char type)
{
	size_t begin = out->len;

	buf_put_u8(out, (uint8_t) type);
	buf_put_u32be(out, 0);
	return begin;
}

void
pgmessage_end(Buf *out, size_t begin)
{
	/* the length does not count the type */
	buf_set_u32be(out, begin + 1, (uint32_t) (out->len - begin - 1));
}

void
pgmessage_put_text(Buf *out, const char *text)
{
	buf_append(out, text, strlen(text) + 1);
}

bool
pgmessage_get_text(Cursor *cur, const char **text)
{
	const uint8_t *end =
		cursor_left(cur) == 0 ? NULL : memchr(cur->pos, '\0', cursor_left(cur));

	if (end == NULL)
		return false;
	*text = (const char *) cur->pos;
	cur->pos = end + 1;
	return true;
}

/* Fail unless the text is UTF-8 without zero bytes. */
bool
pgmessage_check_text(Bytes text, ConsoleError *error)
{
	size_t n;

	for (size_t i = 0; i < text.len; i += n)
	{
		n = text.data[i] == '\0' ? 0 :
								   utf8_sequence(text.data + i, text.len - i);
		if (n == 0)
			return console_fail(
				error, "22021",
				"invalid byte sequence for encoding \"UTF8\": 0x%02x",
				text.data[i]);
	}
	return true;
}

bool
pgmessage_malformed(ConsoleError *error)
{
	return console_fail(error, "08P01", "invalid message format");
}

/* ---- messages to the client ---- */

void
pgmessage_plain(Buf *out, char type)
{
	pgmessage_end(out, pgmessage_begin(out, type));
}

void
pgmessage_authentication(Buf *out, uint32_t code)
{
	size_t begin = pgmessage_begin(out, 'R');

	buf_put_u32be(out, code);
	pgmessage_end(out, begin);
}

void
pgmessage_parameter_status(Buf *out, const char *name, const char *value)
{
	size_t begin = pgmessage_begin(out, 'S');

	pgmessage_put_text(out, name);
	put_clean_text(out, value);
	pgmessage_end(out, begin);
}

/* Append an ErrorResponse, or a NoticeResponse for a warning. */
void
pgmessage_error(Buf *out, const char *severity, const ConsoleError *error)
{
	size_t begin =
		pgmessage_begin(out, strcmp(severity, "WARNING") == 0 ? 'N' : 'E');
	char position[16] = "";

	Assert(strlen(error->sqlstate) == 5);
	if (error->position > 0)
		snprintf(position, sizeof(position), "%d", error->position);
	/* the second is never translated, but for us there is no difference */
	put_field(out, 'S', severity);
	put_field(out, 'V', severity);
	put_field(out, 'C', error->sqlstate);
	put_field(out, 'M', error->message);
	put_field(out, 'D', error->detail);
	put_field(out, 'H', error->hint);
	put_field(out, 'P', position);
	buf_put_u8(out, 0);
	pgmessage_end(out, begin);
}

/* A field that is empty is left out. */
static void
put_field(Buf *out, char type, const char *text)
{
	if (text[0] == '\0')
		return;
	buf_put_u8(out, (uint8_t) type);
	put_clean_text(out, text);
}

/*
 * With a question mark for each byte that is not UTF-8: a key may have any
 * bytes, and a text that was too long for its buffer may end within a
 * character.  Some drivers fail over such a text.
 */
static void
put_clean_text(Buf *out, const char *text)
{
	size_t left = strlen(text);

	while (left > 0)
	{
		size_t n = utf8_sequence((const uint8_t *) text, left);

		buf_append(out, n == 0 ? "?" : text, size_max(n, 1));
		text += size_max(n, 1);
		left -= size_max(n, 1);
	}
	buf_put_u8(out, 0);
}

void
pgmessage_ready(Buf *out, char transaction)
{
	size_t begin = pgmessage_begin(out, 'Z');

	buf_put_u8(out, (uint8_t) transaction);
	pgmessage_end(out, begin);
}

void
pgmessage_complete(Buf *out, const char *tag)
{
	size_t begin = pgmessage_begin(out, 'C');

	pgmessage_put_text(out, tag);
	pgmessage_end(out, begin);
}

/*
 * Table and number of a column are 0: it is not one that a client could change.
 * The type modifier -1 means that there is none.
 */
void
pgmessage_columns(Buf *out, const ConsoleColumn *columns, uint32_t n,
				  const bool *is_binary)
{
	size_t begin = pgmessage_begin(out, 'T');

	buf_put_u16be(out, (uint16_t) n);
	for (uint32_t i = 0; i < n; i++)
	{
		PgType type = known_type(columns[i].type);

		pgmessage_put_text(out, columns[i].name);
		buf_put_u32be(out, 0);
		buf_put_u16be(out, 0);
		buf_put_u32be(out, type);
		buf_put_u16be(out, (uint16_t) pgtypes_size(type));
		buf_put_u32be(out, UINT32_MAX);
		buf_put_u16be(out, is_binary != NULL && is_binary[i]);
	}
	pgmessage_end(out, begin);
}

void
pgmessage_parameters(Buf *out, const PgType *types, uint32_t n)
{
	size_t begin = pgmessage_begin(out, 't');

	buf_put_u16be(out, (uint16_t) n);
	for (uint32_t i = 0; i < n; i++)
		buf_put_u32be(out, known_type(types[i]));
	pgmessage_end(out, begin);
}

/* Drivers look up a type that they do not know, and 0 is not in pg_type. */
static PgType
known_type(PgType type)
{
	return type == PG_UNKNOWN ? PG_TEXT : type;
}

void
pgmessage_copy_out(Buf *out, uint32_t ncolumns)
{
	size_t begin = pgmessage_begin(out, 'H');

	buf_put_u8(out, 0);
	buf_put_u16be(out, (uint16_t) ncolumns);
	for (uint32_t i = 0; i < ncolumns; i++)
		buf_put_u16be(out, 0);
	pgmessage_end(out, begin);
}
