/*
 * functions_number.c
 *    Arithmetic, casts, and the aggregates that SQLite lacks.
 */
#include "server.h"

/* system */
#include <math.h>

/* this layer and below */
#include "console/sqltypes.h"
#include "functions.h"
#include "storedvalue.h"

/* The result is computed from the arguments a and b, which are float8. */
#define REAL_FUNCTION(name, result) \
	void fn_##name(sqlite3_context *context, int n, sqlite3_value **args) \
	{ \
		const double a = sqlite3_value_double(args[0]); \
		const double b = sqlite3_value_double(args[n - 1]); \
\
		(void) b; \
		errno = 0; \
		if (!fn_is_null(args[0]) && !fn_is_null(args[n - 1])) \
			give_real(context, result); \
	}

#define ROUNDING_FUNCTION(name, of_real, rounding) \
	void fn_##name(sqlite3_context *context, int n, sqlite3_value **args) \
	{ \
		give_rounded(context, n, args, of_real, rounding); \
	}

/* the state of sum() and avg() */
typedef struct Sum
{
	SqlValue total;
	int64_t count;
} Sum;

static void give_real(sqlite3_context *context, double real);
static void give_rounded(sqlite3_context *context, int n, sqlite3_value **args,
						 double (*of_real)(double), DecimalRounding rounding);
static void give_extreme(sqlite3_context *context, int n, sqlite3_value **args,
						 int sign);

/* ---- operators and casts ---- */

void
fn_pg_operate(sqlite3_context *context, int n, sqlite3_value **args)
{
	ConsoleError error;
	SqlValue a;
	SqlValue b;

	if (!storedvalue_get(args[0], &a) || !storedvalue_get(args[2], &b))
		return;
	if (sqlvalue_operate(&a, (char) fn_text(args[1]).data[0], &b,
						 (PgType) sqlite3_value_int(args[3]), &error))
		storedvalue_give(context, &a);
	else
		fn_raise(context, &error);
}

void
fn_pg_cast(sqlite3_context *context, int n, sqlite3_value **args)
{
	const PgType from = (PgType) sqlite3_value_int(args[1]);
	const PgType to = (PgType) sqlite3_value_int(args[2]);
	char text[SQLVALUE_BYTES];
	ConsoleError error;
	SqlValue value;
	bool is_good = true;

	if (fn_is_null(args[0]))
		return;
	if (sqltype_kind(to) == SQL_KIND_ARRAY || to == PG_BYTEA)
	{
		Buf out = {0};

		is_good =
			to == PG_BYTEA ?
				sqlvalue_read_bytea(fn_text(args[0]), &out, &error) :
				sqlvalue_read_array(fn_text(args[0]), to,
									fn_view(context)->now_ms, &out, &error);
		fn_give(context, &out);
	}
	else if (!sqlvalue_has_type(from))
		is_good = sqlvalue_read(fn_text(args[0]), to, fn_view(context)->now_ms,
								&value, &error);
	else if (storedvalue_get(args[0], &value) && sqlvalue_has_type(to))
		is_good = sqlvalue_cast(&value, to, &error);
	else
	{
		value.type = from;
		sqlvalue_write(&value, text);
		fn_give_text(context, bytes_from_cstr(from != PG_BOOL ? text :
											  text[0] == 't'  ? "true" :
																"false"));
	}
	if (!is_good)
	{
		error.position = sqlite3_value_int(args[3]);
		if (!sqlvalue_has_type(from))
			strcpy(error.detail,
				   "The text is that of a row, a parameter or an expression.");
		fn_raise(context, &error);
	}
	else if (sqlvalue_has_type(to))
		storedvalue_give(context, &value);
}

void
fn_pg_limit(sqlite3_context *context, int n, sqlite3_value **args)
{
	if (sqlite3_value_int64(args[0]) < 0)
		fn_fail(context, "2201W", "LIMIT and OFFSET must not be negative");
	else
		sqlite3_result_int64(
			context, fn_is_null(args[0]) ? -1 : sqlite3_value_int64(args[0]));
}

void
fn_greatest(sqlite3_context *context, int n, sqlite3_value **args)
{
	give_extreme(context, n, args, 1);
}

void
fn_least(sqlite3_context *context, int n, sqlite3_value **args)
{
	give_extreme(context, n, args, -1);
}

/* ---- functions of float8 and numeric ---- */

REAL_FUNCTION(sqrt, sqrt(a))
REAL_FUNCTION(exp, exp(a))
REAL_FUNCTION(ln, log(a))
REAL_FUNCTION(log, log10(a))
REAL_FUNCTION(power, pow(a, b))

ROUNDING_FUNCTION(round, rint, DECIMAL_NEAREST)
ROUNDING_FUNCTION(trunc, trunc, DECIMAL_TRUNCATE)
ROUNDING_FUNCTION(floor, floor, DECIMAL_FLOOR)
ROUNDING_FUNCTION(ceil, ceil, DECIMAL_CEILING)

void
fn_pg_abs(sqlite3_context *context, int n, sqlite3_value **args)
{
	SqlValue a;

	if (!storedvalue_get(args[0], &a))
		return;
	if (a.type == PG_FLOAT8)
		a.real = fabs(a.real);
	else if (a.decimal.digits < 0)
		a.decimal.digits = -a.decimal.digits;
	storedvalue_give(context, &a);
}

void
fn_sign(sqlite3_context *context, int n, sqlite3_value **args)
{
	SqlValue a;

	if (!storedvalue_get(args[0], &a))
		return;
	if (a.type == PG_FLOAT8)
		a.real = (a.real > 0) - (a.real < 0);
	else
		a.decimal = (Decimal) {decimal_compare(a.decimal, (Decimal) {0, 0}), 0};
	storedvalue_give(context, &a);
}

/* ---- aggregates ---- */

void
fn_sum_step(sqlite3_context *context, int n, sqlite3_value **args)
{
	Sum *sum = sqlite3_aggregate_context(context, sizeof(*sum));
	ConsoleError error;
	SqlValue value;

	if (sum == NULL)
		sqlite3_result_error_nomem(context);
	else if (!storedvalue_get(args[0], &value))
		return;
	else if (sum->count++ == 0)
		sum->total = value;
	else if (!sqlvalue_operate(&sum->total, '+', &value, value.type, &error))
	{
		/* SQLite still asks for the result, and discards it. */
		sum->count = 0;
		fn_raise(context, &error);
	}
}

void
fn_sum_final(sqlite3_context *context)
{
	const Sum *sum = sqlite3_aggregate_context(context, 0);

	if (sum != NULL && sum->count > 0)
		storedvalue_give(context, &sum->total);
}

void
fn_avg_final(sqlite3_context *context)
{
	const Sum *sum = sqlite3_aggregate_context(context, 0);
	ConsoleError error;
	SqlValue average;
	SqlValue count;

	if (sum == NULL || sum->count == 0)
		return;
	average = sum->total;
	count = (SqlValue) {PG_INT8, .number = sum->count};
	if (sqlvalue_cast(&count,
					  average.type == PG_NUMERIC ? PG_NUMERIC : PG_FLOAT8,
					  &error) &&
		sqlvalue_operate(&average, '/', &count, average.type, &error))
		storedvalue_give(context, &average);
	else
		fn_raise(context, &error);
}

/* Keep the one row of a scalar subquery.  The second argument is a position. */
void
fn_single_step(sqlite3_context *context, int n, sqlite3_value **args)
{
	sqlite3_value **kept = sqlite3_aggregate_context(context, sizeof(*kept));
	ConsoleError error;

	if (kept != NULL && *kept != NULL)
	{
		(void) console_fail(
			&error, "21000",
			"more than one row returned by a subquery used as an expression");
		(void) console_hint(&error,
							"Use IN, an aggregate, or ORDER BY with LIMIT 1.");
		error.position = sqlite3_value_int(args[1]);
		fn_raise(context, &error);
	}
	else if (kept == NULL || (*kept = sqlite3_value_dup(args[0])) == NULL)
		sqlite3_result_error_nomem(context);
}

void
fn_single_final(sqlite3_context *context)
{
	sqlite3_value **kept = sqlite3_aggregate_context(context, 0);

	if (kept == NULL || *kept == NULL)
		return;
	sqlite3_result_value(context, *kept);
	sqlite3_value_free(*kept);
}

/* ---- parts ---- */

/* errno is that of the function that has computed the number. */
static void
give_real(sqlite3_context *context, double real)
{
	if (errno != 0 || !isfinite(real))
		fn_fail(context, "22003", "argument or result is out of range");
	else
		sqlite3_result_double(context, real);
}

/* Round the first argument, to as many digits as the second one says. */
static void
give_rounded(sqlite3_context *context, int n, sqlite3_value **args,
			 double (*of_real)(double), DecimalRounding rounding)
{
	ConsoleError error;
	SqlValue a;

	if (!storedvalue_get(args[0], &a) || fn_is_null(args[n - 1]))
		return;
	if (a.type == PG_FLOAT8)
		sqlite3_result_double(context, of_real(a.real));
	else if (decimal_round(&a.decimal, n > 1 ? sqlite3_value_int(args[1]) : 0,
						   rounding) ||
			 sqlvalue_fail_range(PG_NUMERIC, &error))
		storedvalue_give(context, &a);
	else
		fn_raise(context, &error);
}

/* The greatest argument, or the least if sign is -1.  NULL does not count. */
static void
give_extreme(sqlite3_context *context, int n, sqlite3_value **args, int sign)
{
	sqlite3_value *best = args[0];

	for (int i = 1; i < n; i++)
	{
		int order;

		if (fn_is_null(args[i]))
			continue;
		if (fn_is_null(best))
			order = sign;
		else if (sqlite3_value_type(best) == SQLITE_INTEGER)
			order = (sqlite3_value_int64(args[i]) > sqlite3_value_int64(best)) -
					(sqlite3_value_int64(args[i]) < sqlite3_value_int64(best));
		else if (sqlite3_value_type(best) == SQLITE_FLOAT)
			order =
				(sqlite3_value_double(args[i]) > sqlite3_value_double(best)) -
				(sqlite3_value_double(args[i]) < sqlite3_value_double(best));
		else
		{
			const Bytes a = fn_text(args[i]);
			const Bytes b = fn_text(best);

			order = storedvalue_compare(NULL, (int) a.len, a.data, (int) b.len,
										b.data);
		}
		if (sign > 0 ? order > 0 : order < 0)
			best = args[i];
	}
	sqlite3_result_value(context, best);
}
