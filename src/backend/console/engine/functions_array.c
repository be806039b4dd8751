/*
 * functions_array.c
 *    Arrays and sets.
 *
 * An array is a text in PostgreSQL's form (arraytext.h).  A function that
 * returns a set returns an array of its rows, which the grammar takes apart
 * with json_each().
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/jsontext.h"

/* this layer and below */
#include "console/arraytext.h"
#include "functions.h"

/* of generate_series(), and of array_agg() */
#define MAX_ROWS 100000
#define MAX_BYTES ((size_t) 16 * 1024 * 1024)

static void add_value(Buf *out, sqlite3_value *value);
static void add_elements(Buf *out, sqlite3_value *value);
static int64_t count_elements(sqlite3_value *value);
static int compare_integers(const void *a, const void *b);
static bool give_joined(sqlite3_context *context, sqlite3_value **args);
static void give_words(sqlite3_context *context, const char *const *words,
					   size_t n);

/* ---- making arrays ---- */

void
fn_pg_array(sqlite3_context *context, int n, sqlite3_value **args)
{
	Buf out;

	buf_init(&out, NULL);
	for (int i = 0; i < n; i++)
		add_value(&out, args[i]);
	arraytext_end(&out);
	fn_give(context, &out);
}

void
fn_pg_array_cat(sqlite3_context *context, int n, sqlite3_value **args)
{
	Buf out;

	if (fn_is_null(args[0]) && fn_is_null(args[1]))
		return;
	buf_init(&out, NULL);
	add_elements(&out, args[0]);
	add_elements(&out, args[1]);
	arraytext_end(&out);
	fn_give(context, &out);
}

/* Add the value of one row to array_agg(). */
void
fn_array_agg_step(sqlite3_context *context, int n, sqlite3_value **args)
{
	Buf *out = sqlite3_aggregate_context(context, sizeof(*out));

	/* zeroed memory is an empty buffer on the heap */
	if (out == NULL)
		sqlite3_result_error_nomem(context);
	else if (out->len > MAX_BYTES)
		sqlite3_result_error_toobig(context);
	else
		add_value(out, args[0]);
}

void
fn_array_agg_final(sqlite3_context *context)
{
	Buf *out = sqlite3_aggregate_context(context, 0);

	/* the result for no rows is NULL */
	if (out == NULL || out->len == 0)
		return;
	arraytext_end(out);
	fn_give(context, out);
}

/* string_to_array(text, separator) */
void
fn_string_to_array(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes text = fn_text(args[0]);
	Bytes separator = fn_text(args[1]);
	Buf out;

	Assert(n >= 2);
	if (fn_is_null(args[0]))
		return;
	if (fn_is_null(args[1]))
	{
		fn_fail(context, "0A000", "the separator must not be NULL");
		return;
	}
	buf_init(&out, NULL);
	while (text.len > 0)
	{
		const uint8_t *end =
			separator.len == 0 ?
				NULL :
				memmem(text.data, text.len, separator.data, separator.len);
		Bytes element = bytes_make(
			text.data, end == NULL ? text.len : (size_t) (end - text.data));

		arraytext_add(&out, &element);
		if (end == NULL)
			break;
		text = bytes_make(end + separator.len,
						  text.len - element.len - separator.len);
		if (text.len == 0)
			arraytext_add(&out, &text);
	}
	arraytext_end(&out);
	fn_give(context, &out);
}

/* schema.table, with quotes or without */
void
fn_parse_ident(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes text = fn_text(args[0]);
	Buf name;
	Buf out;
	bool is_quoted = false;

	if (text.data == NULL)
		return;
	buf_init(&name, NULL);
	buf_init(&out, NULL);
	for (size_t i = 0; i <= text.len; i++)
	{
		if (i == text.len || (text.data[i] == '.' && !is_quoted))
		{
			Bytes element = buf_bytes(&name);

			arraytext_add(&out, &element);
			name.len = 0;
		}
		else if (text.data[i] == '"')
			is_quoted = !is_quoted;
		else
			buf_put_u8(&name, text.data[i]);
	}
	buf_free(&name);
	arraytext_end(&out);
	fn_give(context, &out);
}

/* ---- reading arrays ---- */

/*
 * pg_json(array, instead): the array as JSON, so that json_each() can list its
 * elements.  If it is NULL, the result is the second argument.
 */
void
fn_pg_json(sqlite3_context *context, int n, sqlite3_value **args)
{
	ArrayReader reader;
	Bytes element;
	Buf out;

	Assert(n == 2);
	if (fn_is_null(args[0]))
	{
		sqlite3_result_value(context, args[1]);
		return;
	}
	buf_init(&out, NULL);
	arraytext_open(&reader, fn_text(args[0]));
	while (arraytext_next(&reader, &element))
	{
		buf_put_u8(&out, out.len == 0 ? '[' : ',');
		if (element.data == NULL)
			buf_printf(&out, "null");
		else
			jsontext_put_string(&out, element);
	}
	arraytext_close(&reader);
	buf_printf(&out, out.len == 0 ? "[]" : "]");
	fn_give(context, &out);
}

/* array[i], counted from 1 */
void
fn_pg_element(sqlite3_context *context, int n, sqlite3_value **args)
{
	int64_t i = sqlite3_value_int64(args[1]);
	ArrayReader reader;
	Bytes element;

	if (fn_is_null(args[0]) || fn_is_null(args[1]))
		return;
	arraytext_open(&reader, fn_text(args[0]));
	while (i > 0 && arraytext_next(&reader, &element))
	{
		if (--i == 0 && element.data != NULL)
			fn_give_text(context, element);
	}
	arraytext_close(&reader);
}

/* The result of array_agg(a ORDER BY a). */
void
fn_pg_array_sort(sqlite3_context *context, int n, sqlite3_value **args)
{
	MemContext *mcx = mcx_create(NULL, "sorted array");
	bool is_descending = sqlite3_value_int(args[2]) != 0;
	Bytes *elements = NULL;
	uint32_t cap = 0;
	uint32_t nelements = 0;
	ArrayReader reader;
	Bytes element;
	Buf out;

	if (!fn_is_null(args[0]))
	{
		arraytext_open(&reader, fn_text(args[0]));
		while (arraytext_next(&reader, &element))
		{
			array_reserve(mcx, elements, cap, nelements + 1);
			/* atoll() needs the zero byte */
			elements[nelements++] =
				element.data == NULL ?
					BYTES_EMPTY :
					bytes_make(mcx_strndup(mcx, element.data, element.len),
							   element.len);
		}
		arraytext_close(&reader);
		if (nelements > 0)
			qsort(elements, nelements, sizeof(*elements),
				  sqlite3_value_int(args[1]) != 0 ? compare_integers :
													arraytext_compare_elements);
		buf_init(&out, NULL);
		for (uint32_t i = 0; i < nelements; i++)
		{
			const Bytes *next =
				&elements[is_descending ? nelements - 1 - i : i];

			arraytext_add(&out, next->data == NULL ? NULL : next);
		}
		arraytext_end(&out);
		fn_give(context, &out);
	}
	mcx_destroy(mcx);
}

static int
compare_integers(const void *a, const void *b)
{
	const char *x = (const char *) ((const Bytes *) a)->data;
	const char *y = (const char *) ((const Bytes *) b)->data;

	if (x == NULL || y == NULL)
		return arraytext_compare_elements(a, b);
	return (atoll(x) > atoll(y)) - (atoll(x) < atoll(y));
}

/* array_to_string(array, separator) */
void
fn_array_to_string(sqlite3_context *context, int n, sqlite3_value **args)
{
	if (!fn_is_null(args[0]) && !fn_is_null(args[1]))
		(void) give_joined(context, args);
}

/* The same for string_agg(), which gives NULL if no row has a value. */
void
fn_pg_array_join(sqlite3_context *context, int n, sqlite3_value **args)
{
	if (!fn_is_null(args[0]) && !give_joined(context, args))
		sqlite3_result_null(context);
}

/* Join the elements that are not NULL.  Returns whether there were any. */
static bool
give_joined(sqlite3_context *context, sqlite3_value **args)
{
	Bytes separator = fn_text(args[1]);
	ArrayReader reader;
	Bytes element;
	Buf out;
	bool is_first = true;
	bool is_good = true;

	buf_init(&out, NULL);
	arraytext_open(&reader, fn_text(args[0]));
	while (is_good && arraytext_next(&reader, &element))
	{
		if (element.data == NULL)
			continue;
		is_good = (is_first || fn_append(context, &out, separator)) &&
				  fn_append(context, &out, element);
		is_first = false;
	}
	arraytext_close(&reader);
	if (is_good)
		fn_give(context, &out);
	return !is_first;
}

void
fn_cardinality(sqlite3_context *context, int n, sqlite3_value **args)
{
	if (!fn_is_null(args[0]))
		sqlite3_result_int64(context, count_elements(args[0]));
}

/* An array without elements has no dimension, and so no length. */
void
fn_array_length(sqlite3_context *context, int n, sqlite3_value **args)
{
	int64_t count = fn_is_null(args[0]) ? 0 : count_elements(args[0]);

	if (count > 0 && sqlite3_value_int(args[1]) == 1)
		sqlite3_result_int64(context, count);
}

void
fn_array_lower(sqlite3_context *context, int n, sqlite3_value **args)
{
	if (!fn_is_null(args[0]) && count_elements(args[0]) > 0 &&
		sqlite3_value_int(args[1]) == 1)
		sqlite3_result_int(context, 1);
}

/* Only indexes have arrays that a query expands, and there are none. */
void
fn__pg_expandarray(sqlite3_context *context, int n, sqlite3_value **args)
{
	sqlite3_result_value(context, args[0]);
}

/* ---- sets ---- */

void
fn_unnest(sqlite3_context *context, int n, sqlite3_value **args)
{
	sqlite3_result_value(context, args[0]);
}

/*
 * generate_series(first, last [, step]): the result is an array of at most
 * MAX_ROWS numbers.
 */
void
fn_generate_series(sqlite3_context *context, int n, sqlite3_value **args)
{
	int64_t i = sqlite3_value_int64(args[0]);
	int64_t last = sqlite3_value_int64(args[1]);
	int64_t step = n == 3 ? sqlite3_value_int64(args[2]) : 1;
	Buf out;

	if (fn_is_null(args[0]) || fn_is_null(args[1]) || fn_is_null(args[n - 1]))
		return;
	buf_init(&out, NULL);
	if (step == 0)
	{
		fn_fail(context, "22023", "step size cannot equal zero");
		return;
	}
	for (uint32_t rows = 0; step > 0 ? i <= last : i >= last; rows++)
	{
		if (rows == MAX_ROWS)
		{
			buf_free(&out);
			fn_fail(context, "54001",
					"too many rows: generate_series() returns at most %d",
					MAX_ROWS);
			return;
		}
		buf_printf(&out, "%c%" PRId64, out.len == 0 ? '{' : ',', i);
		if (__builtin_add_overflow(i, step, &i))
			break;
	}
	arraytext_end(&out);
	fn_give(context, &out);
}

/* JDBC wants one that is not in SQL:2003. */
void
fn_pg_get_keywords(sqlite3_context *context, int n, sqlite3_value **args)
{
	static const char *const words[] = {
		"abort", "access", "analyze", "copy",	   "explain",
		"limit", "offset", "prefix",  "returning", "show"};

	give_words(context, words, lengthof(words));
}

void
fn_pg_timezone_names(sqlite3_context *context, int n, sqlite3_value **args)
{
	static const char *const words[] = {"UTC"};

	give_words(context, words, lengthof(words));
}

void
fn_current_schemas(sqlite3_context *context, int n, sqlite3_value **args)
{
	static const char *const words[] = {"pg_catalog", "public"};
	int skipped = sqlite3_value_int(args[0]) != 0 ? 0 : 1;

	give_words(context, words + skipped, lengthof(words) - (size_t) skipped);
}

/* ---- both ---- */

static void
add_value(Buf *out, sqlite3_value *value)
{
	Bytes text = fn_text(value);

	arraytext_add(out, fn_is_null(value) ? NULL : &text);
}

/* Add all elements of an array, which may be NULL. */
static void
add_elements(Buf *out, sqlite3_value *value)
{
	Bytes text = fn_text(value);
	ArrayReader reader;
	Bytes element;

	if (fn_is_null(value))
		return;
	arraytext_open(&reader, text);
	while (arraytext_next(&reader, &element))
		arraytext_add(out, element.data == NULL ? NULL : &element);
	arraytext_close(&reader);
}

static int64_t
count_elements(sqlite3_value *value)
{
	ArrayReader reader;
	Bytes element;
	int64_t count = 0;

	arraytext_open(&reader, fn_text(value));
	while (arraytext_next(&reader, &element))
		count++;
	arraytext_close(&reader);
	return count;
}

/* Set the function's result to an array of these words. */
static void
give_words(sqlite3_context *context, const char *const *words, size_t n)
{
	Buf out;

	buf_init(&out, NULL);
	for (size_t i = 0; i < n; i++)
	{
		Bytes word = bytes_from_cstr(words[i]);

		arraytext_add(&out, &word);
	}
	arraytext_end(&out);
	fn_give(context, &out);
}
