/*
 * t_catalogue.c
 *    What PostgreSQL's clients ask, through the grammar and the engine.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "console_store.h"

#define RECORDED "regress/data/console/recorded/statements.txt"

/*
 * Why a recorded query may fail: it is about the tables of the server that it
 * was recorded with, or it would change something.
 */
static bool
is_expected(const char *answer)
{
	static const char *const expected[] = {
		"42883 function \"f\" does not exist",
		"0A000 not supported: pg_terminate_backend(); use KILL with the pid",
		"0A000 not supported: pg_reload_conf(); use RELOAD",
	};

	for (size_t i = 0; i < lengthof(expected); i++)
		if (strcmp(answer, expected[i]) == 0)
			return true;
	return false;
}

/*
 * An error is known by its SQLSTATE: no recorded query has a result that begins
 * so.
 */
static bool
is_error(const char *answer)
{
	return strlen(answer) > 6 && answer[5] == ' ' &&
		   strspn(answer, "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ") == 5;
}

/* Is it no query, or one that the parser is right to refuse? */
static bool
is_mistake(const char *text)
{
	return (strncasecmp(text + sql_first_word(bytes_from_cstr(text)), "select",
						6) != 0 &&
			strncasecmp(text + sql_first_word(bytes_from_cstr(text)), "with",
						4) != 0) ||
		   strcmp(error.message, "column \"created\" does not exist") == 0 ||
		   strstr(text, "similar to") != NULL ||
		   strstr(text, "grant_permission(") != NULL;
}

static void
test_recorded(void **state)
{
	static char text[200000];
	FILE *file = fopen(RECORDED, "r");
	size_t len;
	int nqueries = 0;

	assert_non_null(file);
	len = fread(text, 1, sizeof(text) - 1, file);
	assert_true(len < sizeof(text) - 1);
	fclose(file);
	add_people();
	become("root");
	for (char *at = text; at < text + len; at += strlen(at) + 1)
	{
		Statement *statement;
		const char *answer;

		*strchrnul(at, 0x1e) = '\0';
		statement = sql_parse(bytes_from_cstr(at), NULL, 0, mcx, &error);
		if (statement == NULL && !is_mistake(at))
			fail_msg("%s: %s", error.message, at);
		if (statement == NULL || statement->sqlite == NULL)
			continue;
		nqueries++;
		answer = answer_to(statement, NULL);
		if (is_error(answer) && !is_expected(answer))
			fail_msg("%s: %s", answer, at);
	}
	assert_true(nqueries > 150);
}

/* What psql shows for \du, \dt, \l and \d, and how it completes. */
static void
test_psql(void **state)
{
	add_people();
	become("root");
	assert_rows(
		"SELECT r.rolname, r.rolsuper, r.rolcanlogin, ARRAY(SELECT b.rolname FROM pg_catalog.pg_auth_members m "
		"JOIN pg_catalog.pg_roles b ON (m.roleid = b.oid) WHERE m.member = r.oid) as memberof "
		"FROM pg_catalog.pg_roles r WHERE r.rolname !~ '^pg_' ORDER BY 1",
		"alice|f|t|{app} app|f|f|{} bob|f|t|{clav_status} clav_auditor|f|f|{} clav_compact|f|f|{} clav_console|f|f|{} clav_password|f|f|{} clav_snapshot|f|f|{} clav_status|f|f|{} other|f|f|{} root|t|t|{root} root|t|f|{}");
	assert_rows(
		"SELECT n.nspname, c.relname, c.relkind, pg_catalog.pg_get_userbyid(c.relowner) FROM pg_catalog.pg_class c "
		"LEFT JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace WHERE c.relkind IN ('r','') "
		"AND n.nspname = 'public' ORDER BY 1,2 LIMIT 2",
		"public|accounts|r|root public|alarms|r|root");
	assert_rows(
		"SELECT d.datname, pg_catalog.pg_encoding_to_char(d.encoding) FROM pg_catalog.pg_database d",
		"claviger|UTF8");
	assert_rows(
		"SELECT a.attname, pg_catalog.format_type(a.atttypid, a.atttypmod), a.attnotnull FROM pg_catalog.pg_attribute a "
		"WHERE a.attrelid = '20003' AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum LIMIT 3",
		"name|text|t roles|text[]|t is_admin|boolean|t");
	assert_rows(
		"SELECT is_nullable FROM information_schema.columns WHERE table_name = 'modules' AND column_name = 'line'",
		"YES");
	assert_rows(
		"SELECT rolname FROM pg_catalog.pg_roles WHERE rolname LIKE 'al%'",
		"alice");
	assert_rows(
		"SELECT 'pg_class'::regclass, 20001::regclass, 'keys'::regclass::oid",
		"pg_class|keys|20001");
}

/* pgAdmin reads pg_settings through a function, which shows no more than the
 * table. */
static void
test_show_all_settings(void **state)
{
	const char *query =
		"SELECT s.name FROM pg_catalog.pg_show_all_settings() s "
		"WHERE s.name IN ('bytea_output', 'log_level')";

	add_people();
	become("root");
	assert_rows(query, "bytea_output log_level");
	become("alice");
	assert_rows(query, "bytea_output");
	assert_rows(
		"SELECT pg_show_all_settings()",
		"0A000 not supported: pg_show_all_settings(); use SELECT * FROM pg_settings");
}

/* Newer versions of SQLite name the rowids of a nested join themselves. */
static void
test_nested_join(void **state)
{
	add_people();
	become("root");
	assert_rows("SELECT count(*) > 0 FROM storage LEFT JOIN "
				"(users u JOIN roles r ON true) ON true",
				"t");
}

/* What people type. */
static void
test_people(void **state)
{
	put("/a/1", "{\"port\": 80}");
	put("/b", "2");
	add_people();
	become("root");
	assert_rows("SELECT key, value FROM keys WHERE key LIKE '/a/%'",
				"/a/1|{\"port\": 80}");
	assert_rows("SELECT name FROM users WHERE 'app' = ANY(roles)", "alice");
	assert_rows("SELECT name FROM users WHERE is_admin", "root");
	assert_rows(
		"SELECT name FROM users WHERE is_admin = 't' OR name IN ('bob')",
		"bob root");
	assert_rows(
		"SELECT username, keys FROM effective_permissions WHERE access <> 'READ' AND username = 'alice'",
		"alice|KEY 'it''s'");
	assert_rows(
		"SELECT count(*) FROM sessions WHERE since > now() - interval '1 hour'",
		"0");
	assert_rows("SELECT revision, keys, quota_bytes FROM storage",
				"3|2|2147483648");
	assert_rows("SELECT * FROM kees", "42P01 relation \"kees\" does not exist");
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_recorded, setup, teardown),
		cmocka_unit_test_setup_teardown(test_psql, setup, teardown),
		cmocka_unit_test_setup_teardown(test_show_all_settings, setup,
										teardown),
		cmocka_unit_test_setup_teardown(test_nested_join, setup, teardown),
		cmocka_unit_test_setup_teardown(test_people, setup, teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
