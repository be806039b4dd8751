/*
 * functions.c
 *    Makes PostgreSQL's functions known to SQLite.
 */
#include "server.h"

/* system */
#include <stdarg.h>

/* libraries */
#include <sqlite3.h>

/* this layer and below */
#include "functions.h"
#include "sqlexec_internal.h"

typedef struct Function
{
	const char *name;
	int nargs;
	void (*call)(sqlite3_context *context, int n, sqlite3_value **args);
} Function;

/* an aggregate has other functions */
#define fn_array_agg NULL

static const Function functions[] = {
	{"like", 2, fn_like},
	{"regexp", 2, fn_regexp},
#define SQL_FUNCTION(name, nargs, type) {#name, nargs, fn_##name},
#define SQL_INTERNAL(name, nargs, type) SQL_FUNCTION(name, nargs, type)
#include "console/sqlfunctionlist.h"
};

/*
 * SQLite's own functions that a query may call; it counts two operators as such
 */
static const char *const builtins[] = {
	"->",
	"->>",
#define SQL_BUILTIN(name, nargs, type, sqlite_name) sqlite_name,
#include "console/sqlfunctionlist.h"
};

/*
 * Register all functions.  They read *view at each call.  Returns a result code
 * of SQLite.
 */
int
functions_register(sqlite3 *db, const RowView *const *view)
{
	/* SQLite does not write there */
	void *arg = (void *) (uintptr_t) view;
	int rc = sqlite3_create_function(db, "array_agg", 1, SQLITE_UTF8, arg, NULL,
									 fn_array_agg_step, fn_array_agg_final);

	for (size_t i = 0; i < lengthof(functions) && rc == SQLITE_OK; i++)
	{
		const Function *f = &functions[i];

		if (f->call != NULL)
			rc = sqlite3_create_function(db, f->name, f->nargs, SQLITE_UTF8,
										 arg, f->call, NULL, NULL);
	}
	return rc;
}

bool
functions_is_listed(const char *name)
{
	for (size_t i = 0; i < lengthof(functions); i++)
	{
		if (strcmp(functions[i].name, name) == 0)
			return true;
	}
	for (size_t i = 0; i < lengthof(builtins); i++)
	{
		if (strcmp(builtins[i], name) == 0)
			return true;
	}
	return false;
}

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

void
fn_fail(sqlite3_context *context, const char *format, ...)
{
	char text[512];
	va_list args;

	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	sqlite3_result_error(context, text, -1);
}
