/*
 * pgbind.h
 *    Reads the message Bind: parameters of a statement, and formats of its
 *    columns.
 *
 * Values come as text or binary, and go on as text.
 */
#ifndef CONSOLE_PGWIRE_PGBIND_H
#define CONSOLE_PGWIRE_PGBIND_H

#include "console/console.h"
#include "lib/buf.h"

/*
 * codes of formats, 0 for text and 1 for binary: none, one for all, or one for
 * each
 */
typedef struct PgFormats
{
	uint16_t n;
	Bytes codes;
} PgFormats;

static inline bool
pgformats_is_binary(const PgFormats *formats, uint32_t i)
{
	return formats->n > 0 &&
		   formats->codes.data[2 * (formats->n == 1 ? 0 : i) + 1] == 1;
}

/* The names and formats borrow from the message. */
typedef struct PgBind
{
	const char *portal;
	const char *statement;
	PgFormats results;
	uint16_t nvalues;
	ConsoleValue *values; /* after pgbind_read_values() */

	/* for pgbind.c only */
	PgFormats formats;
	Cursor raw_values;
	Buf texts;
} PgBind;

/*
 * Parse the message.  False with the error set; then there is nothing to free.
 */
extern bool pgbind_parse(Bytes body, PgBind *bind, ConsoleError *error);
/*
 * types has nvalues entries.  False with the error set; call pgbind_free() in
 * any case.
 */
extern bool pgbind_read_values(PgBind *bind, const PgType *types,
							   ConsoleError *error);
/* Wipes the values. */
extern void pgbind_free(PgBind *bind);

#endif /* CONSOLE_PGWIRE_PGBIND_H */
