/*
 * t_answers.c
 *    Queries get PostgreSQL's answer or an error.
 *
 * These are chosen cases.  regress/t/clients/postgres_answers.t compares
 * generated queries with a real PostgreSQL.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "lib/utf8.h"

/* this layer and below */
#include "console_store.h"

static void
test_numbers(void **state)
{
	static const Case cases[] = {
		{"7 / 2, -7 / 2, -7 % 2, 2 ^ 3", "3|-3|-1|8"},
		{"7::numeric / 4, 1 / 3.0",
		 "1.7500000000000000|0.33333333333333333333"},
		{"0.1 + 0.2 = 0.3, 1.50 = 1.5, 10.0 > 9.0, 1.50 * 2", "t|t|t|3.00"},
		{"round(2.5), round(2.5::float8), round(1234.5, -2), round(1, 2)",
		 "3|2|1200|1.00"},
		{"floor(-0.1), ceil(-0.1), trunc(1.99, 1), (-2.5)::int", "-1|0|1.9|-3"},
		{"1e15::float8, 0.1::float8 + 0.2::float8",
		 "1e+15|0.30000000000000004"},
		{"greatest(1, NULL, 2.5), least(NULL::int, NULL)", "2.5|-"},
		{"sum(x) / count(*), avg(x) FROM (VALUES (1::bigint), (2)) t(x)",
		 "1.5000000000000000|1.5000000000000000"},
		{"count(DISTINCT x), max(x) FROM (VALUES (9.5), (9.50), (10)) t(x)",
		 "2|10"},
		{"count(*) FROM (VALUES (1.0), (2)) a(x) JOIN (VALUES (1.00), (3)) b(x) USING (x)",
		 "1"},
		{"-2147483648, -9223372036854775808 % -1", "-2147483648|0"},
		{"2147483647 + 1", "22003 integer out of range"},
		{"abs(-2147483648)", "22003 integer out of range"},
		{"-9223372036854775808 / -1", "22003 bigint out of range"},
		{"1e30 * 1e30", "22003 numeric out of range"},
		{"1 / 0", "22012 division by zero"},
		{"sqrt(-1)", "22003 argument or result is out of range"},
		{"1 LIMIT -1", "2201W LIMIT and OFFSET must not be negative"},
	};

	check(cases, lengthof(cases));
}

static void
test_times(void **state)
{
	static const Case cases[] = {
		{"now()::date = current_date, now() = 'now', 'today' <= now()",
		 "t|t|t"},
		{"timestamptz '2026-12-23T08:30:01.5Z'", "2026-12-23 08:30:01.500+00"},
		{"timestamptz '2026-12-23 08:30:01.5+01:30'::text",
		 "2026-12-23 07:00:01.5+00"},
		{"timestamptz '1969-12-31 23:59:59.000009-01'",
		 "1970-01-01 00:59:59.000009+00"},
		{"timestamptz '2027-01-04 23:30-02'::date, date '2027-01-04 23:30-02'",
		 "2027-01-05|2027-01-04"},
		{"date '2027-03-01' - 1, date '2027-03-01' - date '2027-02-01'",
		 "2027-02-28|28"},
		{"date '2024-01-31' + interval '1 month'", "2024-02-29 00:00:00"},
		{"timestamptz '2027-03-31' - interval '1 year 1 mon'",
		 "2026-02-28 00:00:00.000+00"},
		{"timestamptz '2026-12-31' - '2026-12-30', interval '-00:05:00'",
		 "86400|-300"},
		{"interval '1 day' = interval '24 hours', interval '1 mon' / 4",
		 "t|648000"},
		{"extract(day FROM interval '36 hours'), extract(epoch FROM interval '1.5 s')",
		 "0|1.500000"},
		{"extract('YEAR' FROM date '2026-12-23'), to_timestamp(1.5)",
		 "2026|1970-01-01 00:00:01.500+00"},
		{"date_trunc('week', timestamptz '2026-12-23 08:00')",
		 "2026-12-21 00:00:00.000+00"},
		{"date_trunc('quarter', timestamp '2026-12-23 08:00')",
		 "2026-10-01 00:00:00"},
		{"to_timestamp('1e300'::float8)",
		 "22008 timestamp with time zone out of range"},
		{"extract(week FROM date '2027-01-03'), extract(isoyear FROM date '2027-01-03')",
		 "53|2026"},
		{"extract(hour FROM current_date)",
		 "22023 unit is not supported for this type"},
		{"date '01-02-03'", "22007 invalid input syntax for type date"},
		{"interval '1 moon'", "22007 invalid input syntax for type interval"},
	};

	check(cases, lengthof(cases));
}

static void
test_functions_of_text(void **state)
{
	static const Case cases[] = {
		{"'abc' LIKE 'a%'", "t"},
		{"'Abc' LIKE 'a%'", "f"},
		{"'abc' LIKE '_b_'", "t"},
		{"'\xc3\xa9' LIKE '_'", "t"},
		{"'\xe2\x82\xac' LIKE '%__'", "f"},
		{"'a\xe2\x82\xac' LIKE '%__'", "t"},
		{"'a%c' LIKE 'a\\%c'", "t"},
		{"'abc' LIKE 'a\\%c'", "f"},
		{"'aXbXc' LIKE '%X%c'", "t"},
		{"'ab' LIKE '%b%b'", "f"},
		{"'' LIKE '%'", "t"},
		{"'\\x2f61ff' LIKE '/a%'", "t"},
		{"NULL LIKE 'a'", "-"},
		{"'users' ~ '^(users)$'", "t"},
		{"'x' ~ '('",
		 "2201B invalid regular expression: missing closing parenthesis"},
		{"'a' ~ '^((?1))'", "0A000 this regular expression is not supported"},
		{"quote_ident('abc') FROM pg_database", "abc"},
		{"quote_ident('A\"b') FROM pg_database", "\"A\"\"b\""},
		{"quote_literal('it''s')", "'it''s'"},
		{"left('\xc3\xa9tat', 2)", "\xc3\xa9t"},
		{"left('abc', -1)", "ab"},
		{"right('abc', 2)", "bc"},
		{"right('abc', -5)", ""},
		{"split_part('a/b/c', '/', 2)", "b"},
		{"split_part('a/b/c', '/', 4)", ""},
		{"concat('a', NULL, 1)", "a1"},
		{"starts_with('abc', 'ab')", "t"},
		{"octet_length('\\x0001')", "2"},
		{"encode('abc', 'base64')", "YWJj"},
		{"encode('ab', 'base64')", "YWI="},
		{"encode('\\x00ff', 'hex')", "00ff"},
		{"decode('YWI=', 'base64')", "\\x6162"},
		{"convert_from('\\x6162', 'UTF8')", "ab"},
		{"'t'::bool", "t"},
		{"'of'::bool", "f"},
		{"'x'::text::bool", "22P02 invalid input syntax for type boolean"},
		{"pg_size_pretty(123456789::bigint)", "118 MB"},
		{"pg_size_pretty(100::bigint)", "100 bytes"},
		{"pg_size_pretty(9223372036854775807)", "8192 PB"},
		{"strpos('\xc3\xa9tat', 'a')", "3"},
		{"strpos('abc', 'x')", "0"},
		{"strpos('abc', '')", "1"},
		{"strpos('abc', NULL)", "-"},
		{"replace('a-b-', '-', '/*')", "a/*b/*"},
		{"replace('abc', '', 'x')", "abc"},
		{"replace('abc', 'x', '')", "abc"},
		{"replace('aaa', 'aa', NULL)", "-"},
		{"btrim('  a b ')", "a b"},
		{"ltrim('xyabx', 'yx')", "abx"},
		{"rtrim('xab\xc3\xa9x', 'x\xc3\xa9')", "xab"},
		{"btrim('\xc3\xa9\xc3\xa9', '\xc3\xa9')", ""},
		{"btrim(' a ', '')", " a "},
		{"btrim('a', NULL)", "-"},
		{"split_part('a/b/c', '/', -1)", "c"},
		{"substr('abcd', 0, 3), substr('abcd', -5), substr('abcd', 3, 9)",
		 "ab|abcd|cd"},
		{"substr('abcd', 1, -1)",
		 "22011 negative substring length not allowed"},
		{"substring('/pay/a' FROM '/(.)'), substring('ab12' FROM '\\d+')",
		 "p|12"},
		{"substring('ab' FROM 'x')", "-"},
		{"substring('ab' FROM 'a|ab')",
		 "0A000 this regular expression is not supported"},
		{"'a b' ~ 'a\\b'", "0A000 this regular expression is not supported"},
		{"'a' LIKE 'a\\'",
		 "22025 LIKE pattern must not end with escape character"},
		{"'x' || true || 1.50, concat(true, 1.50)", "xtrue1.50|t1.50"},
		{"length('\\x0001'::bytea), 'a'::bytea", "2|\\x61"},
	};

	check(cases, lengthof(cases));
}

static void
test_arrays(void **state)
{
	static const Case cases[] = {
		{"ARRAY['a', 'b c', NULL, '', 'null'], ARRAY[true]",
		 "{a,\"b c\",NULL,\"\",\"null\"}|{t}"},
		{"'{ a , \"b\" }'::text[] = ARRAY['a', 'b'], ARRAY[]::int[]", "t|{}"},
		{"('{a,b}'::text[])[2], ('{a,b}'::text[])[3], (ARRAY[4])[1] / 3",
		 "b|-|1"},
		{"ARRAY['a'] || ARRAY['b', 'c'], ARRAY['a'] || '{b'::text",
		 "{a,b,c}|{a,\"{b\"}"},
		{"array_to_string('{a,NULL,b}'::text[], ', ')", "a, b"},
		{"string_to_array('a,b,', ','), string_to_array('', ',')",
		 "{a,b,\"\"}|{}"},
		{"array_upper(ARRAY[1, 2], 1), array_lower(ARRAY[1], 1)", "2|1"},
		{"array_upper('{}'::int[], 1), cardinality('{}'::int[])", "-|0"},
		{"x::text[] FROM (VALUES ('{NULL}'), ('{\"a b\"}'), ('{a,b}'), ('{a}'), ('{}')) t(x) ORDER BY 1",
		 "{} {a} {a,b} {\"a b\"} {NULL}"},
		{"generate_series(3, 1, -2)", "3 1"},
		{"generate_series(1, 1000000000)",
		 "54001 too many rows: generate_series() returns at most 100000"},
		{"parse_ident('public.\"a.b\"') FROM pg_database", "{public,a.b}"},
		{"array_agg(x ORDER BY x), array_agg(DISTINCT x::text) FROM unnest('{10,NULL,9}'::int[]) x",
		 "{9,10,NULL}|{10,9,NULL}"},
		{"string_agg(x, ',') FROM (VALUES (NULL)) t(x)", "-"},
		{"3 = ANY ('{1,3}'), '01' = ANY (ARRAY['1']), 1 = ANY (NULL)", "t|f|-"},
	};

	check(cases, lengthof(cases));
}

static void
test_functions_of_the_catalogue(void **state)
{
	static const Case cases[] = {
		{"'pg_catalog.pg_class'::regclass::oid", "1259"},
		{"'keys'::regclass::oid", "20001"},
		{"'20001'::regclass::oid", "20001"},
		{"'kees'::regclass::oid", "42P01 relation \"kees\" does not exist"},
		{"to_regclass('kees')", "-"},
		{"20001::regclass", "keys"},
		{"'text[]'::regtype::oid", "1009"},
		{"format_type(23, -1)", "integer"},
		{"1009::regtype", "text[]"},
		{"to_regtype('hstore')", "-"},
		{"'pg_catalog.array_in'::regproc::oid", "750"},
		{"750::regproc", "array_in"},
		{"2200::regnamespace", "public"},
		{"'alice'::regrole::oid", "100000"},
		{"pg_get_userbyid(100000)", "alice"},
		{"pg_get_userbyid(10)", "root"},
		{"pg_get_userbyid(100005)", "other"},
		{"pg_get_userbyid(7)", "unknown (OID=7)"},
		{"pg_table_is_visible(20001)", "t"},
		{"col_description(20001, 1) LIKE 'The key%'", "t"},
		{"obj_description(20001, 'pg_class')", "Keys and their values."},
		{"current_setting('server_version_num')", "150000"},
		{"current_setting('max_txn_ops')", "128"},
		{"current_setting('x')",
		 "42704 unrecognized configuration parameter \"x\""},
		{"current_setting('x', true)", "-"},
		{"current_user", "tester"},
		{"current_schemas(true)", "{pg_catalog,public}"},
		{"pg_terminate_backend(1)",
		 "0A000 not supported: pg_terminate_backend(); use KILL with the pid"},
	};

	add_people();
	become("root");
	check(cases, lengthof(cases));
}

static void
test_queries(void **state)
{
	static const Case cases[] = {
		{"x / 2, y > '2027-01-04' FROM (WITH w AS (VALUES (1.0, date '2027-1-5')) TABLE w) t(x, y)",
		 "0.50000000000000000000|t"},
		{"x / 2 FROM (SELECT 1 UNION SELECT 3.0) t(x) ORDER BY 1",
		 "0.50000000000000000000 1.5000000000000000"},
		{"1 \"day\", 2 \"month day\"", "1|2"},
		{"1 UNION SELECT 2 INTERSECT SELECT 3", "1"},
		{"-version AS version FROM keys ORDER BY version", "-2 -1"},
		{"version + 1 AS v, count(*) FROM keys GROUP BY version + 1 ORDER BY v",
		 "2|1 3|1"},
		{"key FROM keys ORDER BY 1 + 1, true::int, key DESC", "b a"},
		{"* FROM (VALUES (1, 'x')) a(i, key) RIGHT JOIN (SELECT key, version FROM keys) k USING (key)",
		 "a|-|2 b|-|1"},
		{"k.key FROM generate_series(1, 2) n LEFT JOIN keys k ON k.version = n + 1 ORDER BY k.key",
		 "a -"},
		{"count(*) FROM keys k LEFT JOIN roles ON k.key LIKE 'x'", "2"},
		{"count(*) FROM (SELECT false FROM keys GROUP BY key) k(b) LEFT JOIN roles ON b",
		 "2"},
		{"key FROM keys WHERE key = ANY (ARRAY['\\x61'::bytea])", "a"},
		{"(SELECT x FROM (VALUES (b, a)) v(x, y)), (VALUES (b)) FROM (SELECT interval '1 s' a, 2.0 b) t",
		 "2.0|2.0"},
		{"count(*) FROM (SELECT DISTINCT a FROM (VALUES (9007199254740992), (9007199254740993)) v(a) UNION ALL SELECT 1::float8) t",
		 "3"},
		{"timestamp with time zone '2027-01-04' > '2027-01-03', current_schema",
		 "t|public"},
		{"(SELECT x FROM keys LEFT JOIN (SELECT o.key FROM (SELECT 1) z) s(x) ON version = 9 LIMIT 1) FROM keys o",
		 "- -"},
		{"count(*) FROM keys RIGHT JOIN generate_series(0, 3) n ON version = n",
		 "4"},
		{"(WITH keys AS (SELECT 1) SELECT count(*) FROM keys), (SELECT count(*) FROM keys)",
		 "1|2"},
		{"(SELECT key FROM keys WHERE version = 2), (SELECT 1 WHERE false)",
		 "a|-"},
		{"key IS DISTINCT FROM 'a' AS from, (SELECT 1 FROM keys LIMIT 1) FROM keys",
		 "f|1 t|1"},
	};

	put("a", "1");
	put("a", "2");
	put("b", "x");
	check(cases, lengthof(cases));
}

/* Each error has a hint, and the position at which the case has ^. */
static void
test_refusals(void **state)
{
	static const Case cases[] = {
		{"1 FROM keys WHERE at > now() ^- 1", "42883"},
		{"1 FROM keys WHERE at ^> 20270104", "42883"},
		{"1 FROM keys WHERE key ^= 1", "42883"},
		{"1 FROM keys WHERE version ^LIKE '1%'", "42883"},
		{"1 FROM keys WHERE ^version", "42804"},
		{"^'x'::int", "22P02"},
		{"'ä', ^value::int FROM keys", "22P02"},
		{"now()::^int", "42846"},
		{"1::^uuid", "42704"},
		{"1::^char", "0A000"},
		{"^has_table_privilege('keys', 'INSERT')", "0A000"},
		{"1::numeric^(5, 1)", "0A000"},
		{"interval '1' ^day", "42601"},
		{"key COLLATE ^\"de_DE\" FROM keys", "42704"},
		{"^lower(1)", "42883"},
		{"coalesce(1, ^now())", "42804"},
		{"1 UNION SELECT ^true", "42804"},
		{"version, ^key FROM keys GROUP BY version", "42803"},
		{"^key, count(*) FROM keys", "42803"},
		{"count(*) FROM keys GROUP BY version ORDER BY ^key", "42803"},
		{"(SELECT ^k.key) FROM keys k GROUP BY version", "42803"},
		{"1 FROM keys WHERE ^count(*) > 1", "42803"},
		{"(SELECT ^max(k.key)) FROM keys k", "0A000"},
		{"^(SELECT key FROM keys)", "21000"},
		{"DISTINCT key FROM keys ORDER BY ^version", "42P10"},
		{"1 FROM users ORDER BY ^ARRAY[1]", "0A000"},
		{"1 FROM keys ^FULL JOIN history USING (key)", "0A000"},
		{"1 FROM keys k, LATERAL (SELECT ^k.key) s", "0A000"},
		{"(SELECT string_agg('x', ^k.key)) FROM keys k", "0A000"},
		{"1 FROM users RIGHT JOIN unnest(roles) r ON true^", "42P10"},
		{"(WITH RECURSIVE r(n) AS ^(SELECT 1 UNION ALL SELECT DISTINCT 3 FROM r) TABLE r)",
		 "42P19"},
		{"(WITH RECURSIVE a AS (TABLE keys), ^keys AS (SELECT 1) SELECT 1)",
		 "42P19"},
		{"(WITH RECURSIVE r AS (SELECT 1 UNION TABLE r UNION TABLE ^r) TABLE r)",
		 "42P19"},
		{"EXISTS (SELECT ^1 FROM keys WHERE false ORDER BY count(*))", "0A000"},
		{"9007199254740993 BETWEEN 0::float8 AND ^9007199254740992", "42804"},
		{"^(1, 2) = (1, 2)", "0A000"},
	};

	put("a", "1");
	put("b", "x");
	for (size_t i = 0; i < lengthof(cases); i++)
	{
		const char *text = cases[i].expression;
		const int before = (int) strcspn(text, "^");
		const char *answer = ask(
			mcx_printf(mcx, "SELECT %.*s%s", before, text, text + before + 1));

		if (strncmp(answer, cases[i].result, 5) != 0 || error.hint[0] == '\0' ||
			error.position != 8 + (int) utf8_count(bytes_make(text, before)))
			fail_msg("%s: %s, at %d", text, answer, error.position);
	}
}

static void
test_parameters(void **state)
{
	put("a", "1");
	assert_string_equal(ask_with("SELECT $1 + 1.0", " 0.25 "), "1.25");
	assert_string_equal(
		ask_with("SELECT key FROM keys WHERE version = ANY ($1)", "{1,2}"),
		"a");
	assert_string_equal(
		ask_with("SELECT key FROM keys WHERE version = $1", "1x"),
		"22P02 invalid input syntax for type bigint");
}

/* SQLite computes a call with constant arguments only once in each run. */
static void
test_second_run(void **state)
{
	const SqlExecReader who = {.user = "tester", .identity = &reader};
	const char *const users[] = {"alice", "bob"};
	const ConsoleValue *values;
	Statement statement;
	SqlExecQuery *query;

	add_people();
	query = prepare("SELECT pg_has_role('alice', 'app', 'member')", &statement);
	for (size_t i = 0; i < lengthof(users); i++)
	{
		SqlExecStep step;

		become(users[i]);
		assert_true(sqlexec_begin(query, &who, NULL, 0, &error));
		do
			step = sqlexec_next(query, &values, &error);
		while (step == SQLEXEC_PAUSE);
		assert_int_equal(step, SQLEXEC_ROW);
		/* alice is hidden from bob */
		assert_int_equal(values[0].is_null, i == 1);
		sqlexec_end(query);
	}
	sqlexec_forget(query);
}

int
main(void)
{
#define TEST(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(test_numbers),
		TEST(test_times),
		TEST(test_functions_of_text),
		TEST(test_arrays),
		TEST(test_functions_of_the_catalogue),
		TEST(test_queries),
		TEST(test_refusals),
		TEST(test_parameters),
		TEST(test_second_run),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
