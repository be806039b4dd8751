/*
 * describe.c
 *    \dt, \d, \du and \dr: tables, users and roles.
 *
 * They are queries that anybody could type: over PostgreSQL's catalogue for
 * tables, which has their comments, and over the server's tables for the rest.
 */
#include "server.h"

/* this program */
#include "clavsql.h"

void
describe_tables(Session *session, const char *argument)
{
	(void) query_print(
		session,
		"SELECT c.relname AS \"Table\","
		" pg_catalog.obj_description(c.oid, 'pg_class') AS \"What it shows\""
		" FROM pg_catalog.pg_class c"
		" JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"
		" WHERE c.relkind IN ('r', 'v')"
		" AND pg_catalog.pg_table_is_visible(c.oid)"
		" AND n.nspname <> 'pg_catalog'"
		" AND starts_with(c.relname, %s) ORDER BY 1",
		argument);
}

/* \d: list the columns of a table, or all tables if none is named. */
void
describe_table(Session *session, const char *argument)
{
	PGresult *rows;

	if (argument[0] == '\0')
	{
		describe_tables(session, argument);
		return;
	}
	rows = query_ask(session,
					 "SELECT 1 FROM pg_catalog.pg_class"
					 " WHERE relname = %s LIMIT 1",
					 argument);
	if (PQntuples(rows) == 0)
		session_fail(session,
					 "table \"%s\" does not exist; \\dt lists the tables",
					 argument);
	else
		(void) query_print(
			session,
			"SELECT a.attname AS \"Column\","
			" pg_catalog.format_type(a.atttypid, a.atttypmod) AS \"Type\","
			" pg_catalog.col_description(a.attrelid, a.attnum) AS \"Meaning\""
			" FROM pg_catalog.pg_attribute a"
			" JOIN pg_catalog.pg_class c ON c.oid = a.attrelid"
			" WHERE c.relname = %s AND a.attnum > 0"
			" AND NOT a.attisdropped ORDER BY a.attnum",
			argument);
	PQclear(rows);
}

/*
 * A server of release 3.0 has no column users.label.  The subquery then reads
 * the column of no_label instead of failing.
 */
void
describe_users(Session *session, const char *argument)
{
	(void) query_print(
		session,
		"SELECT name AS \"User\","
		" (SELECT (SELECT label FROM users l WHERE l.name = u.name)"
		" FROM (SELECT NULL::text AS label) no_label) AS \"Label\","
		" array_to_string(roles, ', ') AS \"Roles\","
		" CASE WHEN is_admin THEN 'everything'"
		" ELSE 'what its roles allow' END AS \"May do\","
		" CASE WHEN NOT can_login THEN 'nothing (NOLOGIN)'"
		" WHEN has_password THEN 'password ' || coalesce(password_scheme, '')"
		" ELSE 'certificate or module' END AS \"Logs in with\""
		" FROM users u WHERE starts_with(name, %s) ORDER BY 1",
		argument);
}

void
describe_roles(Session *session, const char *argument)
{
	(void) query_print(session,
					   "SELECT r.name AS \"Role\", CASE WHEN r.name = 'root'"
					   " THEN 'READWRITE' ELSE p.access END AS \"May\","
					   " CASE WHEN r.name = 'root' THEN 'ALL KEYS'"
					   " ELSE p.keys END AS \"Keys\" FROM roles r"
					   " LEFT JOIN permissions p ON p.role = r.name"
					   " WHERE starts_with(r.name, %s) ORDER BY 1, 3",
					   argument);
}
