/*
 * sqlvalue.h
 *    Booleans, numbers, times and intervals by PostgreSQL's rules: input,
 *    output, casts and arithmetic.
 *
 * The parser checks constants with these functions, and the executor computes
 * with them.  A function that returns false has set the error.  No error quotes
 * the value, which may be a secret.
 */
#ifndef CONSOLE_SQLVALUE_H
#define CONSOLE_SQLVALUE_H

#include "common/timetext.h"
#include "console/console.h"
#include "lib/buf.h"
#include "lib/decimal.h"

/* enough for the text of each value */
#define SQLVALUE_BYTES 128

/*
 * The type tells which field counts.  The others are valid too, usually zero,
 * so that a mistake about a type cannot corrupt memory.
 */
typedef struct SqlValue
{
	PgType type;
	int64_t number; /* a date or time: microseconds since 1970, in UTC */
	double real;	/* finite */
	Decimal decimal;
	Interval interval;
} SqlValue;

/* Is it one of the types of this file? */
extern bool sqlvalue_has_type(PgType type);

/* Read a text as a value of the type.  now_ms: for 'now' and 'today'. */
extern bool sqlvalue_read(Bytes text, PgType type, int64_t now_ms,
						  SqlValue *value, ConsoleError *error);

/* Read a text as a bytea, and append its form "\x6162" to the buffer. */
extern bool sqlvalue_read_bytea(Bytes text, Buf *out, ConsoleError *error);

/*
 * Read a text as an array of the type, and write it into the empty buffer, so
 * that equal arrays have equal texts.
 */
extern bool sqlvalue_read_array(Bytes text, PgType type, int64_t now_ms,
								Buf *out, ConsoleError *error);

/* PostgreSQL's text of the value, but that of an interval is its seconds. */
extern void sqlvalue_write(const SqlValue *value, char text[SQLVALUE_BYTES]);

/*
 * Convert a number to another type of numbers or to bool, or a time to another
 * type of times.  A cast to the value's own type checks its range.
 */
extern bool sqlvalue_cast(SqlValue *value, PgType type, ConsoleError *error);

/*
 * Compute `*a op b`, where op is one of + - * / %.  The operands are two
 * integers, two other numbers of one type, two times, two intervals, a time and
 * an interval or a number of days, or an interval and a float8.  type is that
 * of the result.
 */
extern bool sqlvalue_operate(SqlValue *a, char op, const SqlValue *b,
							 PgType type, ConsoleError *error);

/* The error for a value that the type cannot hold.  Returns false. */
extern bool sqlvalue_fail_range(PgType type, ConsoleError *error);

#endif /* CONSOLE_SQLVALUE_H */
