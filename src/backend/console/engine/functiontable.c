/*
 * functiontable.c
 *    Makes PostgreSQL's functions known to SQLite.
 */
#include "server.h"

/* libraries */
#include <sqlite3.h>

/* this layer and below */
#include "functions.h"
#include "sqlexec_internal.h"

typedef void (*Step)(sqlite3_context *context, int n, sqlite3_value **args);

typedef struct Function
{
	const char *name;
	int nargs;
	const char *arguments; /* of sqlfunctionlist.h; NULL: nargs counts */
	Step call;			   /* for an aggregate: with each row */
	void (*final)(sqlite3_context *context); /* NULL for a plain function */
	bool is_window;							 /* final() changes nothing */
} Function;

static const Function functions[] = {
	{"like", 2, .call = fn_like},
	{"regexp", 2, .call = fn_regexp},
	{"array_agg", 1, NULL, fn_array_agg_step, fn_array_agg_final, false},
	{"pg_single", 2, NULL, fn_single_step, fn_single_final, false},
	{"pg_sum", 1, NULL, fn_sum_step, fn_sum_final, true},
	{"pg_avg", 1, NULL, fn_sum_step, fn_avg_final, true},
#define SQL_FUNCTION(name, arguments, type) \
	{#name, sizeof(arguments) - 1, arguments, .call = fn_##name},
#define SQL_INTERNAL(name, nargs) {#name, nargs, .call = fn_##name},
#include "console/sqlfunctionlist.h"
};

/* among them are SQLite's own functions that a query may call */
static const char *const builtins[] = {
#define SQL_RENAMED(name, arguments, type, sqlite_name) sqlite_name,
#include "console/sqlfunctionlist.h"
};

static void refuse_inverse(sqlite3_context *context, int n,
						   sqlite3_value **args);

/*
 * Register all functions.  They read *view at each call.  Returns a result code
 * of SQLite.  Within one run of a query they are deterministic, so SQLite
 * converts a constant only once.
 */
int
functions_register(sqlite3 *db, const RowView *const *view)
{
	const int flags = SQLITE_UTF8 | SQLITE_DETERMINISTIC;
	/* SQLite does not write there */
	void *arg = (void *) (uintptr_t) view;
	int rc = SQLITE_OK;

	for (size_t i = 0; i < lengthof(functions) && rc == SQLITE_OK; i++)
	{
		const Function *f = &functions[i];
		const int nargs =
			f->arguments != NULL && strchr(f->arguments, '+') ? -1 : f->nargs;

		if (f->final == NULL)
			rc = sqlite3_create_function(db, f->name, nargs, flags, arg,
										 f->call, NULL, NULL);
		else
			rc = sqlite3_create_window_function(
				db, f->name, nargs, flags, arg, f->call, f->final,
				f->is_window ? f->final : NULL,
				f->is_window ? refuse_inverse : NULL, NULL);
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

/* The grammar has no frames, so no row ever leaves a window. */
static void
refuse_inverse(sqlite3_context *context, int n, sqlite3_value **args)
{
	fn_fail(context, "0A000", "window frames are not supported");
}
