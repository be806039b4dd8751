/*
 * functions.c
 *    Arguments, results and errors of the functions that SQLite calls.
 */
#include "server.h"

/* system */
#include <stdarg.h>

/* libraries */
#include <sqlite3.h>

/* this layer and below */
#include "functions.h"
#include "sqlexec_internal.h"

/* that of the last fn_raise() */
static ConsoleError raised;

const RowView *
fn_view(sqlite3_context *context)
{
	const RowView *const *view = sqlite3_user_data(context);

	Assert(*view != NULL);
	return *view;
}

Bytes
fn_text(sqlite3_value *value)
{
	/* this call may convert the value, so it must be the first */
	const void *text = sqlite3_value_text(value);

	return bytes_make(text, (size_t) sqlite3_value_bytes(value));
}

bool
fn_is_null(sqlite3_value *value)
{
	return sqlite3_value_type(value) == SQLITE_NULL;
}

/*
 * SQLite gets a copy, because its limit counts only the memory that it
 * allocates.
 */
void
fn_give(sqlite3_context *context, Buf *out)
{
	fn_give_text(context, buf_bytes(out));
	buf_free(out);
}

void
fn_give_text(sqlite3_context *context, Bytes text)
{
	sqlite3_result_text64(context,
						  text.len == 0 ? "" : (const char *) text.data,
						  text.len, SQLITE_TRANSIENT, SQLITE_UTF8);
}

/*
 * Append to a function's result.  Beyond SQLite's limit, frees the buffer, sets
 * the error and returns false.
 */
bool
fn_append(sqlite3_context *context, Buf *out, Bytes text)
{
	size_t limit = (size_t) sqlite3_limit(sqlite3_context_db_handle(context),
										  SQLITE_LIMIT_LENGTH, -1);

	if (text.len <= limit && out->len <= limit - text.len)
	{
		buf_append(out, text.data, text.len);
		return true;
	}
	buf_free(out);
	sqlite3_result_error_toobig(context);
	return false;
}

/* SQLite itself never gives this result code. */
void
fn_raise(sqlite3_context *context, const ConsoleError *error)
{
	raised = *error;
	sqlite3_result_error_code(context, SQLITE_CONSTRAINT_FUNCTION);
}

void
fn_fail(sqlite3_context *context, const char *sqlstate, const char *format, ...)
{
	ConsoleError error;
	char text[sizeof(error.message)];
	va_list args;

	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	(void) console_fail(&error, sqlstate, "%s", text);
	fn_raise(context, &error);
}

const ConsoleError *
functions_raised_error(void)
{
	return &raised;
}
