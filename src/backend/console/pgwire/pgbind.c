/*
 * pgbind.c
 *    Reads the message Bind: parameters of a statement, and formats of its
 *    columns.
 *
 *  portal, statement       texts
 *  formats                 number, codes
 *  values                  number; for each its length (-1: null) and its bytes
 *  formats of the columns  number, codes
 *
 * The whole message is checked first, then the values are read once more with
 * their types.
 */
#include "server.h"

/* this layer and below */
#include "pgbind.h"
#include "pgmessage.h"
#include "pgtypes.h"

static bool get_formats(Cursor *cur, PgFormats *formats);
static bool get_value(Cursor *cur, bool *is_null, Bytes *value);
static bool read_value(PgBind *bind, uint16_t i, PgType type, Bytes raw,
					   ConsoleError *error);

/*
 * Check the layout of a Bind message.  *bind borrows from body; the values are
 * converted later.
 */
bool
pgbind_parse(Bytes body, PgBind *bind, ConsoleError *error)
{
	Cursor cur = cursor_make(body);
	bool is_null;
	Bytes value;
	bool is_valid;

	*bind = (PgBind) {.nvalues = 0};
	is_valid = pgmessage_get_text(&cur, &bind->portal) &&
			   pgmessage_get_text(&cur, &bind->statement) &&
			   get_formats(&cur, &bind->formats) &&
			   cursor_get_u16be(&cur, &bind->nvalues);
	bind->raw_values = cur;
	for (uint16_t i = 0; is_valid && i < bind->nvalues; i++)
		is_valid = get_value(&cur, &is_null, &value);
	if (!is_valid || !get_formats(&cur, &bind->results) ||
		cursor_left(&cur) > 0)
		return pgmessage_malformed(error);
	if (bind->formats.n > 1 && bind->formats.n != bind->nvalues)
		return console_fail(
			error, "08P01",
			"bind message has %u parameter formats but %u parameters",
			bind->formats.n, bind->nvalues);
	return true;
}

static bool
get_formats(Cursor *cur, PgFormats *formats)
{
	if (!cursor_get_u16be(cur, &formats->n) ||
		!cursor_get_raw(cur, formats->n * sizeof(uint16_t), &formats->codes))
		return false;
	for (size_t i = 0; i < formats->codes.len; i += sizeof(uint16_t))
		if (formats->codes.data[i] != 0 || formats->codes.data[i + 1] > 1)
			return false;
	return true;
}

static bool
get_value(Cursor *cur, bool *is_null, Bytes *value)
{
	uint32_t len;

	*value = BYTES_EMPTY;
	if (!cursor_get_u32be(cur, &len))
		return false;
	*is_null = len == UINT32_MAX;
	return *is_null || cursor_get_raw(cur, len, value);
}

/*
 * Convert the parameters to text, after pgbind_parse().  The caller calls
 * pgbind_free() even after a failure.
 */
bool
pgbind_read_values(PgBind *bind, const PgType *types, ConsoleError *error)
{
	Cursor cur = bind->raw_values;
	size_t at = 0;

	Assert(bind->values == NULL);
	bind->values = xcalloc(bind->nvalues + 1u, sizeof(*bind->values));
	buf_init(&bind->texts, NULL);
	/* so much that it does not grow, which could leave copies of a secret */
	(void) buf_reserve(&bind->texts, PGTYPES_MAX_TEXT(cursor_left(&cur)) +
										 bind->nvalues * PGTYPES_MAX_TEXT(0));
	for (uint16_t i = 0; i < bind->nvalues; i++)
	{
		Bytes raw;

		(void) get_value(&cur, &bind->values[i].is_null, &raw);
		if (!bind->values[i].is_null &&
			!read_value(bind, i, types[i], raw, error))
			return false;
	}
	/* now the texts do not move any more */
	for (uint16_t i = 0; i < bind->nvalues; i++)
	{
		bind->values[i].text.data = bind->texts.data + at;
		at += bind->values[i].text.len;
	}
	return true;
}

/* Append the text of a value to the others, and note its length. */
static bool
read_value(PgBind *bind, uint16_t i, PgType type, Bytes raw,
		   ConsoleError *error)
{
	size_t begin = bind->texts.len;
	Bytes text;

	if (!pgformats_is_binary(&bind->formats, i))
		buf_append(&bind->texts, raw.data, raw.len);
	else if (!pgtypes_to_text(type, raw, &bind->texts))
		return console_fail(error, "22P03",
							"incorrect binary data format in bind parameter %d",
							i + 1);
	text = bytes_make(bind->texts.data + begin, bind->texts.len - begin);
	bind->values[i].text.len = text.len;
	return pgmessage_check_text(text, error);
}

void
pgbind_free(PgBind *bind)
{
	secret_wipe(bind->texts.data, bind->texts.len);
	buf_free(&bind->texts);
	free(bind->values);
	bind->values = NULL;
}
