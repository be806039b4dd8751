/*
 * functions_catalogue.c
 *    What the catalogue knows: names of oids, comments, settings, the server.
 *
 * Clients call these functions for each row of a catalogue query.  So they look
 * into the descriptions themselves, and run no query.
 */
#include "server.h"

/* system */
#include <strings.h>
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "catalogue.h"
#include "common/timetext.h"
#include "functions.h"
#include "rowaccess.h"
#include "storage/ipc/raftstatus.h"
#include "tables.h"

/* A function whose result is always the same. */
#define ALWAYS_NULL(name) \
	void fn_##name(sqlite3_context *context, int n, sqlite3_value **args) \
	{ \
	}
#define ALWAYS_NUMBER(name, number) \
	void fn_##name(sqlite3_context *context, int n, sqlite3_value **args) \
	{ \
		sqlite3_result_int(context, number); \
	}
#define ALWAYS_TEXT(name, text) \
	void fn_##name(sqlite3_context *context, int n, sqlite3_value **args) \
	{ \
		sqlite3_result_text(context, text, -1, SQLITE_STATIC); \
	}

/* there are no indexes, constraints, functions and partitions */
ALWAYS_NULL(pg_get_partkeydef)
ALWAYS_NULL(pg_get_statisticsobjdef_columns)
ALWAYS_NULL(pg_get_function_result)
ALWAYS_NULL(pg_get_function_arguments)
ALWAYS_NULL(pg_get_functiondef)
ALWAYS_NULL(pg_get_constraintdef)
ALWAYS_NULL(pg_get_indexdef)
ALWAYS_NULL(pg_get_viewdef)
ALWAYS_NULL(shobj_description)
ALWAYS_TEXT(pg_tablespace_location, "")

/* no session can take an advisory lock */
ALWAYS_TEXT(pg_advisory_unlock_all, "")

/* each table decides for each row */
ALWAYS_NUMBER(has_database_privilege, 1)
ALWAYS_NUMBER(has_schema_privilege, 1)
ALWAYS_NUMBER(has_table_privilege, 1)

ALWAYS_NUMBER(pg_type_is_visible, 1)
ALWAYS_NUMBER(pg_function_is_visible, 1)
ALWAYS_NUMBER(pg_relation_is_publishable, 0)
ALWAYS_NUMBER(pg_is_in_recovery, 0)
ALWAYS_NUMBER(pg_is_wal_replay_paused, 0)

/* tables are made while they are read */
ALWAYS_NUMBER(pg_table_size, 0)
ALWAYS_NUMBER(pg_relation_size, 0)
ALWAYS_NUMBER(pg_total_relation_size, 0)

ALWAYS_TEXT(version, "PostgreSQL 15.0 (Claviger " CLAVIGER_VERSION ")")
ALWAYS_TEXT(current_database, CATALOGUE_DATABASE)
ALWAYS_TEXT(current_schema, "public")

static const RowSource *find_table(Bytes name);
static const RowSource *table_of_oid(sqlite3_value *value);
static const CatalogueType *find_type(Bytes name);
static bool pass_number(sqlite3_context *context, sqlite3_value *value);
static void give_name_or_number(sqlite3_context *context, sqlite3_value *value,
								const char *name);
static Bytes without_schema(Bytes name, const char *schema);
static Bytes person_of(const StoreVersion *v, sqlite3_value *value);
static bool give_person(sqlite3_context *context, int64_t oid);

/* ---- tables ---- */

void
fn_to_regclass(sqlite3_context *context, int n, sqlite3_value **args)
{
	const RowSource *table = find_table(fn_text(args[0]));

	if (table != NULL)
		sqlite3_result_int64(context, table->oid);
}

/* The cast to regclass: from the name of a table to its oid. */
void
fn_pg_regclass_in(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes name = fn_text(args[0]);

	if (pass_number(context, args[0]))
		return;
	if (find_table(name) == NULL)
		fn_fail(context, "42P01", "relation \"%.*s\" does not exist",
				(int) size_min(name.len, 100), (const char *) name.data);
	else
		fn_to_regclass(context, n, args);
}

void
fn_pg_regclass_out(sqlite3_context *context, int n, sqlite3_value **args)
{
	const RowSource *table = table_of_oid(args[0]);

	give_name_or_number(context, args[0], table == NULL ? NULL : table->name);
}

void
fn_pg_table_is_visible(sqlite3_context *context, int n, sqlite3_value **args)
{
	const RowSource *table = table_of_oid(args[0]);

	if (table != NULL)
		sqlite3_result_int(context,
						   strcmp(table->schema, "information_schema") != 0);
}

/* obj_description(oid, 'pg_class') */
void
fn_obj_description(sqlite3_context *context, int n, sqlite3_value **args)
{
	const RowSource *table = table_of_oid(args[0]);
	const RowSource *kind = n == 2 ? find_table(fn_text(args[1])) : NULL;

	if (table != NULL && table->comment != NULL &&
		(n == 1 || (kind != NULL && kind->oid == OID_PG_CLASS)))
		sqlite3_result_text(context, table->comment, -1, SQLITE_STATIC);
}

void
fn_col_description(sqlite3_context *context, int n, sqlite3_value **args)
{
	const RowSource *table = table_of_oid(args[0]);
	int64_t column = sqlite3_value_int64(args[1]);

	if (table != NULL && column > 0 && column <= table->ncolumns &&
		table->columns[column - 1].comment != NULL)
		sqlite3_result_text(context, table->columns[column - 1].comment, -1,
							SQLITE_STATIC);
}

/* The text of an expression is stored as it is, and no table has any. */
void
fn_pg_get_expr(sqlite3_context *context, int n, sqlite3_value **args)
{
	sqlite3_result_value(context, args[0]);
}

/* ---- types ---- */

void
fn_to_regtype(sqlite3_context *context, int n, sqlite3_value **args)
{
	const CatalogueType *type = find_type(fn_text(args[0]));

	if (type != NULL)
		sqlite3_result_int64(context, type->oid);
}

/* The cast to regtype: from the name of a type to its oid. */
void
fn_pg_regtype_in(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes name = fn_text(args[0]);

	if (pass_number(context, args[0]))
		return;
	if (find_type(name) == NULL)
		fn_fail(context, "42704", "type \"%.*s\" does not exist",
				(int) size_min(name.len, 100), (const char *) name.data);
	else
		fn_to_regtype(context, n, args);
}

void
fn_pg_regtype_out(sqlite3_context *context, int n, sqlite3_value **args)
{
	const CatalogueType *type =
		catalogue_find_type((uint32_t) sqlite3_value_int64(args[0]));

	give_name_or_number(context, args[0], type == NULL ? NULL : type->title);
}

void
fn_format_type(sqlite3_context *context, int n, sqlite3_value **args)
{
	const CatalogueType *type =
		catalogue_find_type((uint32_t) sqlite3_value_int64(args[0]));

	if (!fn_is_null(args[0]))
		sqlite3_result_text(context, type == NULL ? "???" : type->title, -1,
							SQLITE_STATIC);
}

/* The only functions with an oid are those by which types read a text. */
void
fn_pg_regproc_in(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes name = without_schema(fn_text(args[0]), "pg_catalog.");
	const CatalogueType *type;

	if (pass_number(context, args[0]))
		return;
	for (uint32_t i = 0; (type = catalogue_type(i)) != NULL; i++)
	{
		if (!bytes_equal_cstr(name, type->input_name))
			continue;
		sqlite3_result_int64(context, type->input);
		return;
	}
	fn_fail(context, "42883", "function \"%.*s\" does not exist",
			(int) size_min(name.len, 100), (const char *) name.data);
}

/*
 * The name of a function's oid.  Only the input functions of types are known.
 */
void
fn_pg_regproc_out(sqlite3_context *context, int n, sqlite3_value **args)
{
	int64_t oid = sqlite3_value_int64(args[0]);
	const CatalogueType *type;
	const char *name = oid == 0 ? "-" : NULL;

	for (uint32_t i = 0; name == NULL && (type = catalogue_type(i)) != NULL;
		 i++)
	{
		if (type->input == oid)
			name = type->input_name;
	}
	give_name_or_number(context, args[0], name);
}

/* ---- schemas, users ---- */

static const char *const schemas[] = {"pg_catalog", "public",
									  "information_schema"};

/* The cast to regnamespace: from the name of a schema to its oid. */
void
fn_pg_regnamespace_in(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes name = fn_text(args[0]);

	if (pass_number(context, args[0]))
		return;
	for (size_t i = 0; i < lengthof(schemas); i++)
	{
		if (!bytes_equal_cstr(name, schemas[i]))
			continue;
		sqlite3_result_int64(context, catalogue_schema_oid(schemas[i]));
		return;
	}
	fn_fail(context, "3F000", "schema \"%.*s\" does not exist",
			(int) size_min(name.len, 100), (const char *) name.data);
}

void
fn_pg_regnamespace_out(sqlite3_context *context, int n, sqlite3_value **args)
{
	const char *name = NULL;

	for (size_t i = 0; i < lengthof(schemas); i++)
	{
		if (catalogue_schema_oid(schemas[i]) == sqlite3_value_int64(args[0]))
			name = schemas[i];
	}
	give_name_or_number(context, args[0], name);
}

/*
 * The cast to regrole.  A user or role that the reader may not see counts as
 * missing.
 */
void
fn_pg_regrole_in(sqlite3_context *context, int n, sqlite3_value **args)
{
	const StoreVersion *v = fn_view(context)->version;
	Bytes name = fn_text(args[0]);

	if (pass_number(context, args[0]))
		return;
	if (auth_user(v, name) != NULL && row_access_user(fn_view(context), name))
		sqlite3_result_int64(context, catalogue_user_oid(v, name));
	else if (auth_role_is_known(v, name) &&
			 row_access_role(fn_view(context), name))
		sqlite3_result_int64(context, catalogue_role_oid(v, name));
	else
		fn_fail(context, "42704", "role \"%.*s\" does not exist",
				(int) size_min(name.len, 100), (const char *) name.data);
}

void
fn_pg_regrole_out(sqlite3_context *context, int n, sqlite3_value **args)
{
	if (!fn_is_null(args[0]) &&
		!give_person(context, sqlite3_value_int64(args[0])))
		give_name_or_number(context, args[0], NULL);
}

/*
 * pg_has_role([user,] role, privilege).  Like a superuser, an administrator has
 * all roles, but none of PostgreSQL's own, for which clients ask.  The result
 * is NULL for a user who is hidden or does not exist.
 */
void
fn_pg_has_role(sqlite3_context *context, int n, sqlite3_value **args)
{
	const RowView *view = fn_view(context);
	const StoreVersion *v = view->version;
	const Bytes name = n == 3 ? person_of(v, args[0]) : view->observer.user;
	const Bytes role = person_of(v, args[n - 2]);
	const UserEntry *user = auth_user(v, name);
	Buf names = {0};
	RoleNameCursor roles;

	if (bytes_equal(name, view->observer.user))
		roles = identity_roles(v, view->identity, false, &names);
	else if (user != NULL && row_access_user(view, name))
		roles = user_roles(user);
	else
		return;
	sqlite3_result_int(
		context,
		role_names_contain(roles, role) ||
			(role_names_contain(roles, BYTES_LITERAL(AUTH_ROOT_ROLE)) &&
			 auth_role_is_known(v, role)));
	buf_free(&names);
}

void
fn_pg_get_userbyid(sqlite3_context *context, int n, sqlite3_value **args)
{
	char text[64];

	if (fn_is_null(args[0]) ||
		give_person(context, sqlite3_value_int64(args[0])))
		return;
	snprintf(text, sizeof(text), "unknown (OID=%" PRId64 ")",
			 (int64_t) sqlite3_value_int64(args[0]));
	sqlite3_result_text(context, text, -1, SQLITE_TRANSIENT);
}

void
fn_pg_current_user(sqlite3_context *context, int n, sqlite3_value **args)
{
	fn_give_text(context, bytes_from_cstr(fn_view(context)->user));
}

/* ---- the server ---- */

void
fn_pg_encoding_to_char(sqlite3_context *context, int n, sqlite3_value **args)
{
	sqlite3_result_text(context, sqlite3_value_int(args[0]) == 6 ? "UTF8" : "",
						-1, SQLITE_STATIC);
}

/* current_setting(name [, missing_ok]) */
void
fn_current_setting(sqlite3_context *context, int n, sqlite3_value **args)
{
	const char *name = (const char *) sqlite3_value_text(args[0]);
	MemContext *mcx;
	const char *value;

	if (name == NULL)
		return;
	mcx = mcx_create(NULL, "setting");
	value = catalogue_setting(fn_view(context), name, mcx);
	if (value != NULL)
		fn_give_text(context, bytes_from_cstr(value));
	else if (n == 1 || sqlite3_value_int(args[1]) == 0)
		fn_fail(context, "42704",
				"unrecognized configuration parameter \"%.100s\"", name);
	mcx_destroy(mcx);
}

/* Clients set values that are in force already, and read the result. */
void
fn_set_config(sqlite3_context *context, int n, sqlite3_value **args)
{
	sqlite3_result_value(context, args[1]);
}

void
fn_pg_database_size(sqlite3_context *context, int n, sqlite3_value **args)
{
	const RowView *view = fn_view(context);

	sqlite3_result_int64(context,
						 row_access_server(view) ?
							 (int64_t) raftstatus_used_bytes(view->version) :
							 0);
}

void
fn_pg_backend_pid(sqlite3_context *context, int n, sqlite3_value **args)
{
	sqlite3_result_int(context, getpid());
}

/* When the raft worker was started, which lives as long as the server. */
void
fn_pg_postmaster_start_time(sqlite3_context *context, int n,
							sqlite3_value **args)
{
	int64_t boot_ms = clock_realtime_ms() - clock_ms(CLOCK_BOOTTIME);
	char text[TIMETEXT_BYTES];

	timetext_write(
		boot_ms + atomic_load(&raftstatus_get()->resources.started_ms), text);
	sqlite3_result_text(context, text, -1, SQLITE_TRANSIENT);
}

/* A query changes nothing. */
#define REFUSED(name, instead) \
	void fn_##name(sqlite3_context *context, int n, sqlite3_value **args) \
	{ \
		fn_fail(context, "0A000", "not supported: " #name "(); use " instead); \
	}

REFUSED(pg_cancel_backend, "KILL with the pid")
REFUSED(pg_terminate_backend, "KILL with the pid")
REFUSED(pg_reload_conf, "RELOAD")

/* In FROM, the grammar replaces this function with the table. */
REFUSED(pg_show_all_settings, "SELECT * FROM pg_settings")

/* ---- names ---- */

/* The rest of a name that begins so; else the whole name. */
static Bytes
without_schema(Bytes name, const char *schema)
{
	size_t len = strlen(schema);

	if (name.len <= len || memcmp(name.data, schema, len) != 0)
		return name;
	return bytes_make(name.data + len, name.len - len);
}

/* "keys", keys, public.keys, pg_catalog.pg_class; NULL: there is none. */
static const RowSource *
find_table(Bytes name)
{
	const RowSource *table;

	if (name.data == NULL)
		return NULL;
	if (name.len > 2 && name.data[0] == '"')
		name = bytes_make(name.data + 1, name.len - 2);
	for (uint32_t i = 0; (table = tables_get(i)) != NULL; i++)
	{
		size_t len = strlen(table->schema);

		if (name.len > len + 1 && name.data[len] == '.' &&
					memcmp(name.data, table->schema, len) == 0 ?
				bytes_equal_cstr(
					bytes_make(name.data + len + 1, name.len - len - 1),
					table->name) :
				bytes_equal_cstr(name, table->name))
			return table;
	}
	return NULL;
}

static const RowSource *
table_of_oid(sqlite3_value *value)
{
	int64_t oid = sqlite3_value_int64(value);
	const RowSource *table;

	for (uint32_t i = 0; (table = tables_get(i)) != NULL; i++)
	{
		if (table->oid == oid)
			return table;
	}
	return NULL;
}

/* By both of its names: int4, integer. */
static const CatalogueType *
find_type(Bytes name)
{
	const CatalogueType *type;

	if (name.data == NULL)
		return NULL;
	name = without_schema(name, "pg_catalog.");
	for (uint32_t i = 0; (type = catalogue_type(i)) != NULL; i++)
	{
		if (bytes_equal_cstr(name, type->name) ||
			bytes_equal_cstr(name, type->title))
			return type;
	}
	return bytes_equal_cstr(name, "int") ? catalogue_find_type(PG_INT4) : NULL;
}

/* An oid passes unchanged, also as text; so does NULL.  False: it is a name. */
static bool
pass_number(sqlite3_context *context, sqlite3_value *value)
{
	if (fn_is_null(value))
		return true;
	if (sqlite3_value_numeric_type(value) != SQLITE_INTEGER)
		return false;
	sqlite3_result_int64(context, sqlite3_value_int64(value));
	return true;
}

static void
give_name_or_number(sqlite3_context *context, sqlite3_value *value,
					const char *name)
{
	if (fn_is_null(value))
		return;
	if (name != NULL)
		sqlite3_result_text(context, name, -1, SQLITE_STATIC);
	else
		fn_give_text(context, fn_text(value));
}

/*
 * The name of a user or role that the reader may see; see catalogue_user_oid().
 */
static bool
give_person(sqlite3_context *context, int64_t oid)
{
	const RowView *view = fn_view(context);
	bool is_user;
	Bytes name = catalogue_person(view->version, oid, &is_user);

	if (oid == OID_OWNER)
		name = BYTES_LITERAL(CATALOGUE_OWNER);
	else if (name.len == 0 || !(is_user ? row_access_user(view, name) :
										  row_access_role(view, name)))
		return false;
	fn_give_text(context, name);
	return true;
}

/* The user or role that an argument names, by its oid or by its name. */
static Bytes
person_of(const StoreVersion *v, sqlite3_value *value)
{
	bool is_user;

	if (sqlite3_value_type(value) == SQLITE_INTEGER)
		return catalogue_person(v, sqlite3_value_int64(value), &is_user);
	return fn_text(value);
}
