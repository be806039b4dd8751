/*
 * reportrows.c
 *    The rows of a report, and the texts that reports make of names, keys and
 *    times.
 *
 * Clients choose keys, and in permissive mode also names.  An administrator
 * runs the statements of a report, so these texts must be safe for any bytes.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/utf8.h"

/* this layer and below */
#include "common/keytext.h"
#include "common/timetext.h"
#include "console/sql.h"
#include "reportrows.h"

/* of an identifier; a string constant may be longer */
#define MAX_IDENTIFIER_BYTES 63

static const char *finish(Buf *text);

/*
 * Append a row.  The texts are not copied, and a NULL pointer becomes an SQL
 * NULL.
 */
void
reportrows_put(Report *report, const char *const *texts)
{
	array_reserve(report->mcx, report->values, report->cap,
				  report->nvalues + report->ncolumns);
	for (uint32_t i = 0; i < report->ncolumns; i++)
		report->values[report->nvalues++] = (ConsoleValue) {
			.is_null = texts[i] == NULL, .text = bytes_from_cstr(texts[i])};
}

void
reportrows_put_statement(Report *report, const char *statement,
						 const char *comment)
{
	Assert(report->ncolumns == 1);
	reportrows_put(report, (const char *const[]) {reportrows_line(
							   report->mcx, statement, comment)});
}

/*
 * Join a statement and a comment; either may be NULL.  Control characters in
 * the comment are replaced, so that a newline in a key cannot inject a
 * statement.
 */
const char *
reportrows_line(MemContext *mcx, const char *statement, const char *comment)
{
	Buf text = {.mcx = mcx};

	if (statement != NULL)
		buf_printf(&text, "%s;%s", statement, comment != NULL ? "  " : "");
	if (comment != NULL)
		buf_printf(&text, "-- ");
	for (const char *c = comment; c != NULL && *c != '\0'; c++)
		buf_put_u8(&text, (uint8_t) *c < ' ' ? '?' : (uint8_t) *c);
	return finish(&text);
}

bool
reportrows_can_quote(Bytes name)
{
	return name.len > 0 && utf8_is_text(name);
}

/*
 * Quote a name if necessary.  A name that is too long for an identifier becomes
 * a string constant.  The caller must have checked reportrows_can_quote().
 */
const char *
reportrows_quote(MemContext *mcx, Bytes name)
{
	const char quote = name.len > MAX_IDENTIFIER_BYTES ? '\'' : '"';
	const char *plain = mcx_strndup(mcx, name.data, name.len);
	Buf text = {.mcx = mcx};

	Assert(reportrows_can_quote(name));
	if (quote == '"' && sql_is_plain_name(plain))
		return plain;
	buf_put_quoted(&text, name, quote, quote);
	return finish(&text);
}

/*
 * Format any name for display, in hexadecimal unless it is plain text.  Use
 * reportrows_quote() for names in statements.
 */
const char *
reportrows_name(MemContext *mcx, Bytes name)
{
	Buf text = {.mcx = mcx};

	if (keytext_is_plain(name))
		return mcx_strndup(mcx, name.data, name.len);
	keytext_put_hex(&text, name);
	return finish(&text);
}

const char *
reportrows_keys(MemContext *mcx, const KeyRange *keys)
{
	Buf text = {.mcx = mcx};

	keytext_put_range(&text, keys);
	return finish(&text);
}

const char *
reportrows_time(MemContext *mcx, int64_t seconds)
{
	char text[TIMETEXT_BYTES];

	if (seconds == 0)
		return NULL;
	timetext_write(seconds * 1000, text);
	return mcx_printf(mcx, "%.*s+00", (int) strlen("2026-12-23 08:00:00"),
					  text);
}

const char *
reportrows_access(uint32_t access)
{
	return access == ACCESS_READ  ? "READ" :
		   access == ACCESS_WRITE ? "WRITE" :
									"READWRITE";
}

static const char *
finish(Buf *text)
{
	buf_put_u8(text, 0);
	return (const char *) text->data;
}
