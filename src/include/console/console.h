/*
 * console.h
 *    What the files of the console share: errors, types, columns and values.
 */
#ifndef CONSOLE_CONSOLE_H
#define CONSOLE_CONSOLE_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/bytes.h"
#include "utils/errcodes.h"

/* an error as PostgreSQL's clients show it; texts end with a zero byte */
typedef struct ConsoleError
{
	char sqlstate[6]; /* empty: there is no error */
	char message[512];
	char detail[512]; /* empty: none */
	char hint[512];
	int position; /* in characters of the statement, from 1; 0: none */
	ErrCode code; /* of the write that has failed; ERR_NONE: none has */
} ConsoleError;

/* Set the error.  Returns false, so that a parser can end with it. */
extern bool console_fail(ConsoleError *error, const char *sqlstate,
						 const char *format, ...)
	__attribute__((format(printf, 3, 4)));

/* Add a hint to an error that is set.  Returns false, too. */
extern bool console_hint(ConsoleError *error, const char *hint);

/*
 * A time as PostgreSQL writes it: a number of ms, or with a unit.  0 for NULL,
 * and for a text that is no time.
 */
extern int64_t console_parse_ms(const char *text);

/* OIDs of PostgreSQL's types, which clients know */
typedef enum PgType
{
	PG_UNKNOWN = 0,
	PG_BOOL = 16,
	PG_BYTEA = 17,
	PG_CHAR = 18,
	PG_NAME = 19,
	PG_INT8 = 20,
	PG_INT2 = 21,
	PG_INT4 = 23,
	PG_TEXT = 25,
	PG_OID = 26,
	PG_FLOAT8 = 701,
	PG_TEXT_ARRAY = 1009,
	PG_VARCHAR = 1043,
	PG_DATE = 1082,
	PG_TIMESTAMP = 1114,
	PG_TIMESTAMPTZ = 1184,
	PG_NUMERIC = 1700,
	PG_REGCLASS = 2205,

	/* inside of queries and of the catalogue; no column of a result has them */
	PG_REGPROC = 24,
	PG_INT2_ARRAY = 1005,
	PG_OID_ARRAY = 1028,
	PG_INTERVAL = 1186,
	PG_REGTYPE = 2206,
	PG_REGNAMESPACE = 4089,
	PG_REGROLE = 4096
} PgType;

typedef struct ConsoleColumn
{
	const char *name;
	PgType type;
} ConsoleColumn;

/*
 * A value of a row, or of a parameter, as text in PostgreSQL's form ("t", "12",
 * "\x6162" for bytea,
 * "{a,b}", "2026-12-23 08:00:00.123+00").
 */
typedef struct ConsoleValue
{
	bool is_null;
	Bytes text;
} ConsoleValue;

#endif /* CONSOLE_CONSOLE_H */
