/*
 * t_sql.c
 *    The console's grammar: what a query becomes, the parts of other
 *    statements, and where errors are.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "lib/buf.h"

/* this layer and below */
#include "console/sql.h"
#include "console/sqlfunctions.h"

#define RECORDED "regress/data/console/recorded/statements.txt"

static MemContext *mcx;
static ConsoleError error;

/* ---- doubles ---- */

/* as the engine will tell from its tables */
static const SqlColumn *
table_double(const char *schema, const char *name, MemContext *unused)
{
	static const SqlColumn columns[] = {
		{"key", PG_TEXT, .is_sorted = true},
		{.name = "version", .type = PG_INT8},
		{.name = "created", .type = PG_TIMESTAMPTZ},
		{.name = "roles", .type = PG_TEXT_ARRAY},
		{"relation", PG_REGCLASS, .is_hidden = true},
		{.name = NULL},
	};

	return strcmp(name, "keys") == 0 || strcmp(name, "users") == 0 ? columns :
																	 NULL;
}

static Statement *
parse(const char *text)
{
	return sql_parse(bytes_from_cstr(text), NULL, 0, mcx, &error);
}

/* ---- queries ---- */

/*
 * What a query means is tested in t_answers.c.  Here are the forms that let
 * SQLite narrow a scan, and the types that clients are told.
 */
static const struct
{
	const char *query;
	const char *sqlite;	 /* NULL: any */
	const char *columns; /* name:type, with a blank between them */
} queries[] = {
	{"SELECT u.Key AS \"Key\" FROM users u WHERE key LIKE 'a%' AND version > 1",
	 "SELECT t1.\"key\" AS column1 FROM \"users\" AS t1 WHERE t1.\"key\" LIKE 'a%' AND t1.\"version\" > 1",
	 "Key:25"},

	/* NULLS is written only where it makes a difference */
	{"select key, created from keys order by key, 2, version desc, version nulls first limit all offset 2",
	 "SELECT t1.\"key\" AS column1, t1.\"created\" AS column2 FROM \"keys\" AS t1 "
	 "ORDER BY 1, 2 NULLS LAST, t1.\"version\" DESC NULLS FIRST, t1.\"version\" LIMIT -1 OFFSET 2",
	 "key:25 created:1184"},
	{"select 1 offset 2 rows fetch next 3 rows only",
	 "SELECT 1 AS column1 LIMIT 3 OFFSET 2", "?column?:23"},

	/* strings: bytes that are no text appear as in keys */
	{"select E'a\\n\\x41\\101\\u00e4''\\'', $x$it's$x$, E'\\xff\\0'",
	 "SELECT 'a\nAAä''''' AS column1, 'it''s' AS column2, '\\xff00' AS column3",
	 "?column?:25 ?column?:25 ?column?:25"},

	{"table users", NULL, "key:25 version:20 created:1184 roles:1009"},
	{"select relation, relation::oid, created::date, created - created, array[1] from keys",
	 NULL, "relation:25 relation:26 created:1082 ?column?:701 array:1009"},
	{"select '1'::int::text, 1 + 3000000000, 1.5, null, timestamp '2020-01-01'",
	 NULL, "text:25 ?column?:20 ?column?:1700 ?column?:25 timestamp:1114"},
	{"select count(*), sum(1), sum(version), exists(select 1), current_user, (select max(key) from keys) from keys",
	 NULL, "count:20 sum:20 sum:1700 exists:16 current_user:19 max:25"},
	{"(select null limit 1) union all (values ('a'))", NULL, "?column?:25"},
	{"with a(x) as (select 1 union select 2.5) select a.*, r from a, unnest(array[true]) r",
	 NULL, "x:1700 r:16"},
};

static const char *
columns_of(const Statement *statement)
{
	Buf buf;

	buf_init(&buf, mcx);
	for (uint32_t i = 0; i < statement->ncolumns; i++)
		buf_printf(&buf, "%s%s:%d", i > 0 ? " " : "",
				   statement->columns[i].name,
				   (int) statement->columns[i].type);
	buf_put_u8(&buf, 0);
	return (const char *) buf.data;
}

static void
test_queries(void **state)
{
	for (size_t i = 0; i < lengthof(queries); i++)
	{
		Statement *statement = parse(queries[i].query);

		if (statement == NULL)
			fail_msg("%s: %s", queries[i].query, error.message);
		if (queries[i].sqlite != NULL)
			assert_string_equal(statement->sqlite, queries[i].sqlite);
		assert_string_equal(columns_of(statement), queries[i].columns);
	}
}

static void
test_parameters(void **state)
{
	static const PgType types[] = {PG_UNKNOWN, PG_INT2};
	Statement *statement;

	statement = sql_parse(
		BYTES_LITERAL(
			"select $2, $1 + 1::bigint from keys where version > $1 and created < $3 "
			"and key = $5 and $6::regclass = relation limit $4"),
		types, lengthof(types), mcx, &error);
	assert_non_null(statement);
	assert_int_equal(statement->nparameters, 6);
	assert_int_equal(statement->columns[0].type, PG_INT2);
	assert_int_equal(statement->parameters[0], PG_INT8);
	assert_int_equal(statement->parameters[1], PG_INT2);
	assert_int_equal(statement->parameters[2], PG_TIMESTAMPTZ);
	assert_int_equal(statement->parameters[3], PG_INT8);
	assert_int_equal(statement->parameters[4], PG_TEXT);
	assert_int_equal(statement->parameters[5], PG_TEXT);
}

/* ---- what clients send ---- */

static char *
read_recorded(size_t *len)
{
	FILE *file = fopen(RECORDED, "r");
	char *text = NULL;
	size_t size = 0;
	ssize_t n;

	assert_non_null(file);
	n = getdelim(&text, &size, '\0', file);
	assert_true(n > 0);
	fclose(file);
	*len = (size_t) n;
	return text;
}

/*
 * All that clients send is taken.  These are refused: mistakes, and proposals
 * that were not chosen.
 */
static const struct
{
	const char *begin;
	const char *sqlstate;
} refused[] = {
	{"ALTER USER alice PASSWORD 'SCRAM-", "22023"},
	{"ALTER USER postgres PASSWORD 'SCRAM-", "22023"},
	{"selec 1", "42601"},
	{"ALTER ROLE alice RENAME TO bob", "42601"},
	{"GRANT READ ON keys TO admin", "42601"},
	{"GRANT SELECT ON \"/a/b\" TO admin", "42601"},
	{"GRANT READ ON SCHEMA \"/a/\" TO admin", "42601"},
	{"GRANT READ ON ALL TABLES IN SCHEMA", "42601"},
	{"GRANT READ (\"a\", \"b\") ON keys", "42601"},
	{"GRANT SELECT ON \"/registry/pods/", "42622"},
	{"GRANT READ ON keys TO admin WHERE", "42601"},
	{"CREATE POLICY p ON keys", "0A000"},
	{"CALL grant_permission", "0A000"},
	{"EXPLAIN SELECT * FROM keys", "0A000"},
	{"EXPLAIN ACCESS alice READ 'k'", "42601"},
	{"EXPLAIN (ACCESS) SELECT", "0A000"},
	{"INSERT INTO keys", "0A000"},
	{"UPDATE keys SET", "0A000"},
	{"DELETE FROM keys WHERE", "0A000"},
	{"VACUUM keys", "0A000"},
	{"ALTER CLUSTER ADD MEMBER", "0A000"},
	{"LISTEN x", "0A000"},
};

static void
test_recorded(void **state)
{
	size_t len;
	char *text = read_recorded(&len);
	size_t nrefused = 0;
	size_t n = 0;

	for (char *at = text; at <= text + len; n++)
	{
		char *end = memchr(at, 0x1e, (size_t) (text + len - at));
		size_t bytes = (size_t) ((end == NULL ? text + len : end) - at);
		Statement *statement =
			sql_parse(bytes_make(at, bytes), NULL, 0, mcx, &error);

		/* t_catalogue.c tries the queries, with the real tables */
		if (statement == NULL && strcmp(error.sqlstate, "42P01") != 0 &&
			strncasecmp(at, "select ", 7) != 0 &&
			strncasecmp(at, "with ", 5) != 0)
		{
			if (nrefused == lengthof(refused) ||
				strncmp(at, refused[nrefused].begin,
						strlen(refused[nrefused].begin)) != 0)
				fail_msg("%s: %.*s", error.message, (int) bytes, at);
			assert_string_equal(error.sqlstate, refused[nrefused].sqlstate);
			nrefused++;
		}
		at += bytes + 1;
	}
	assert_int_equal(n, 290);
	assert_int_equal(nrefused, lengthof(refused));
	free(text);
}

/* ---- other statements ---- */

static const struct
{
	const char *statement;
	StatementKind kind;
	const char *tag;
	const char *parts; /* see parts_of() */
} statements[] = {
	{"", STATEMENT_EMPTY, "", ""},
	{" /* ping */ ; -- x", STATEMENT_EMPTY, "", ""},

	{"COPY (SELECT 1) TO STDOUT", STATEMENT_COPY, "COPY", "query"},
	{"COPY ( select * from users ) TO STDOUT csv header", STATEMENT_COPY,
	 "COPY", "query csv header"},
	{"copy users to stdout with (format csv, header true)", STATEMENT_COPY,
	 "COPY", "query csv header"},
	{"DECLARE \"Srv\" NO SCROLL CURSOR WITHOUT HOLD FOR select 1",
	 STATEMENT_DECLARE, "DECLARE CURSOR", "query name=Srv"},
	{"FETCH FORWARD 10 FROM \"Srv\"", STATEMENT_FETCH, "FETCH",
	 "name=Srv number=10"},
	{"fetch all in c", STATEMENT_FETCH, "FETCH",
	 "name=c number=9223372036854775807"},
	{"fetch next from c", STATEMENT_FETCH, "FETCH", "name=c number=1"},
	{"fetch c", STATEMENT_FETCH, "FETCH", "name=c number=1"},
	{"CLOSE c", STATEMENT_CLOSE, "CLOSE CURSOR", "name=c"},
	{"close all", STATEMENT_CLOSE, "CLOSE CURSOR ALL", ""},
	{"DEALLOCATE PREPARE dbdpg_p1_1", STATEMENT_DEALLOCATE, "DEALLOCATE",
	 "name=dbdpg_p1_1"},
	{"DEALLOCATE ALL", STATEMENT_DEALLOCATE, "DEALLOCATE ALL", ""},
	{"DISCARD ALL", STATEMENT_DISCARD, "DISCARD ALL", ""},
	{"BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY", STATEMENT_BEGIN,
	 "BEGIN", "value=on"},
	{"start transaction read only;", STATEMENT_BEGIN, "START TRANSACTION",
	 "value=on"},
	{"end", STATEMENT_COMMIT, "COMMIT", ""},
	{"abort work", STATEMENT_ROLLBACK, "ROLLBACK", ""},
	{"savepoint \"A\"", STATEMENT_SAVEPOINT, "SAVEPOINT", "name=A"},
	{"release savepoint", STATEMENT_RELEASE, "RELEASE", "name=savepoint"},
	{"rollback work to savepoint a", STATEMENT_ROLLBACK_TO, "ROLLBACK",
	 "name=a"},
	{"unlisten *", STATEMENT_EMPTY, "UNLISTEN", ""},

	{"SET application_name = 'a b'", STATEMENT_SET, "SET",
	 "name=application_name value=a b"},
	{"SET SESSION search_path TO public, \"X\"", STATEMENT_SET, "SET",
	 "name=search_path value=public, X"},
	{"set local x.y to -3", STATEMENT_SET, "SET", "name=x.y value=-3"},
	{"set a = on", STATEMENT_SET, "SET", "name=a value=on"},
	{"set a to default", STATEMENT_SET, "SET", "name=a"},
	{"set time zone 'UTC'", STATEMENT_SET, "SET", "name=timezone value=UTC"},
	{"set names 'utf8'", STATEMENT_SET, "SET",
	 "name=client_encoding value=utf8"},
	{"SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY", STATEMENT_SET,
	 "SET", "name=default_transaction_read_only value=on"},
	{"reset a", STATEMENT_SET, "RESET", "name=a"},
	{"reset all", STATEMENT_SET, "RESET", ""},
	{"SHOW TRANSACTION ISOLATION LEVEL", STATEMENT_SHOW, "SHOW",
	 "name=transaction_isolation"},
	{"show key", STATEMENT_SHOW, "SHOW", "name=key"},
	{"show all", STATEMENT_SHOW, "SHOW", ""},

	{"CREATE USER Alice", STATEMENT_CREATE_USER, "CREATE ROLE", "names=alice"},
	{"create user alice with login password 'x''y' in role a, \"B\"",
	 STATEMENT_CREATE_USER, "CREATE ROLE",
	 "names=alice roles=a,B password=x'y"},
	{"create user alice nologin", STATEMENT_CREATE_USER, "CREATE ROLE",
	 "names=alice"},
	{"alter user 'a@b' password ''", STATEMENT_ALTER_USER, "ALTER ROLE",
	 "names=a@b password="},
	{"alter role a password null", STATEMENT_ALTER_USER, "ALTER ROLE",
	 "names=a"},
	{"alter user rate with rate limit 5", STATEMENT_ALTER_USER, "ALTER ROLE",
	 "names=rate number=5"},
	{"alter role none rate limit none", STATEMENT_ALTER_USER, "ALTER ROLE",
	 "names=none"},
	{"drop user if exists a, key", STATEMENT_DROP_USER, "DROP ROLE",
	 "names=a,key if_exists"},
	{"create role a, b", STATEMENT_CREATE_ROLE, "CREATE ROLE", "names=a,b"},
	{"drop role token", STATEMENT_DROP_ROLE, "DROP ROLE", "names=token"},
	{"drop role upgrade", STATEMENT_DROP_ROLE, "DROP ROLE", "names=upgrade"},
	{"GRANT a, b TO USER c, d", STATEMENT_GRANT_ROLE, "GRANT ROLE",
	 "names=c,d roles=a,b"},
	{"revoke token from c", STATEMENT_REVOKE_ROLE, "REVOKE ROLE",
	 "names=c roles=token"},

	{"GRANT READ ON KEY 'k' TO r", STATEMENT_GRANT_KEYS, "GRANT",
	 "names=r read [k]"},
	{"grant select, insert on prefix '/a/' to role r, s", STATEMENT_GRANT_KEYS,
	 "GRANT", "names=r,s read write [/a/,/a0)"},
	{"grant write on prefix E'a\\xff\\xff' to r", STATEMENT_GRANT_KEYS, "GRANT",
	 "names=r write [a\xff\xff,b)"},
	{"grant write on prefix '\\xffff' to r", STATEMENT_GRANT_KEYS, "GRANT",
	 "names=r write [\xff\xff,)"},
	{"grant all privileges on prefix '' to r", STATEMENT_GRANT_KEYS, "GRANT",
	 "names=r read write [\\0,)"},
	{"revoke readwrite on range 'a' to 'b' from r", STATEMENT_REVOKE_KEYS,
	 "REVOKE", "names=r read write [a,b)"},
	{"revoke all on from key 'a' from r", STATEMENT_REVOKE_KEYS, "REVOKE",
	 "names=r read write [a,)"},
	{"grant all on all keys to r", STATEMENT_GRANT_KEYS, "GRANT",
	 "names=r read write [\\0,)"},

	{"auth enable", STATEMENT_AUTH_ENABLE, "AUTH ENABLE", ""},
	{"auth disable", STATEMENT_AUTH_DISABLE, "AUTH DISABLE", ""},
	{"explain access alice read key '\\x6b'", STATEMENT_EXPLAIN_ACCESS,
	 "EXPLAIN", "names=alice read [k]"},
	{"explain access without read key 'k' from '::1' without tls in role tls, b",
	 STATEMENT_EXPLAIN_ACCESS, "EXPLAIN", "names=without roles=tls,b read [k]"},
	{"explain who can write prefix 'k'", STATEMENT_WHO_CAN, "EXPLAIN",
	 "write [k,l)"},
	{"suggest role for user app", STATEMENT_SUGGEST_ROLE, "SUGGEST ROLE",
	 "names=app"},
	{"suggest grants for user app", STATEMENT_SUGGEST_GRANTS, "SUGGEST GRANTS",
	 "names=app"},

	{"PUT 'a' 'b c'", STATEMENT_PUT, "PUT", "[a] value=b c"},
	{"put E'\\x61' '\\x62'", STATEMENT_PUT, "PUT", "[a] value=b"},
	{"GET 'a'", STATEMENT_GET, "GET", "[a]"},
	{"get all keys", STATEMENT_GET, "GET", "[\\0,)"},
	{"DELETE PREFIX 'a'", STATEMENT_DELETE, "DELETE", "[a,b)"},
	{"KILL SESSION 12", STATEMENT_KILL_SESSION, "KILL SESSION", "number=12"},
	{"KILL 'a-1-2'", STATEMENT_KILL_SESSION, "KILL SESSION", "value=a-1-2"},
	{"REVOKE TOKEN 'x'", STATEMENT_REVOKE_TOKEN, "REVOKE TOKEN", "value=x"},
	{"COMPACT", STATEMENT_COMPACT, "COMPACT", ""},
	{"COMPACT TO 12", STATEMENT_COMPACT, "COMPACT", "number=12"},
	{"CHECKPOINT", STATEMENT_CHECKPOINT, "CHECKPOINT", ""},
	{"ALTER SYSTEM SET a = 'b'", STATEMENT_ALTER_SYSTEM, "ALTER SYSTEM",
	 "name=a value=b"},
	{"ALTER SYSTEM RESET a", STATEMENT_ALTER_SYSTEM, "ALTER SYSTEM", "name=a"},
	{"finalize upgrade", STATEMENT_FINALIZE_UPGRADE, "FINALIZE UPGRADE", ""},
	{"RELOAD", STATEMENT_RELOAD, "RELOAD", ""},
};

static void
add_names(Buf *buf, const char *title, const char **names, uint32_t n)
{
	for (uint32_t i = 0; i < n; i++)
		buf_printf(buf, "%s%s", i == 0 ? title : ",", names[i]);
}

static void
add_keys(Buf *buf, const KeyRange *keys)
{
	if (keys->begin.len == 0)
		return;
	buf_printf(buf, " [");
	if (bytes_equal(keys->begin, bytes_make("", 1)))
		buf_printf(buf, "\\0");
	else
		buf_append(buf, keys->begin.data, keys->begin.len);
	if (keys->kind != KEYRANGE_POINT)
		buf_printf(buf, ",%.*s)", (int) keys->end.len,
				   keys->end.len == 0 ? "" : (const char *) keys->end.data);
	else
		buf_printf(buf, "]");
}

/* All that is set, in this order. */
static const char *
parts_of(const Statement *s)
{
	Buf buf;

	buf_init(&buf, mcx);
	buf_printf(&buf, "%s%s%s", s->sqlite == NULL ? "" : " query",
			   s->has_csv ? " csv" : "", s->has_header ? " header" : "");
	if (*s->name != '\0')
		buf_printf(&buf, " name=%s", s->name);
	add_names(&buf, " names=", s->names, s->nnames);
	add_names(&buf, " roles=", s->roles, s->nroles);
	if (s->has_password)
		buf_printf(&buf, " password=%.*s", (int) s->password.len,
				   (const char *) s->password.data);
	buf_printf(&buf, "%s%s%s", s->if_exists ? " if_exists" : "",
			   s->access & ACCESS_READ ? " read" : "",
			   s->access & ACCESS_WRITE ? " write" : "");
	add_keys(&buf, &s->keys);
	if (s->value.len > 0)
		buf_printf(&buf, " value=%.*s", (int) s->value.len,
				   (const char *) s->value.data);
	if (s->number != 0)
		buf_printf(&buf, " number=%" PRId64, s->number);
	buf_put_u8(&buf, 0);
	return (const char *) buf.data + (buf.len > 1);
}

static void
test_statements(void **state)
{
	for (size_t i = 0; i < lengthof(statements); i++)
	{
		Statement *statement = parse(statements[i].statement);

		if (statement == NULL)
			fail_msg("%s: %s", statements[i].statement, error.message);
		assert_int_equal(statement->kind, statements[i].kind);
		assert_string_equal(statement->tag, statements[i].tag);
		assert_string_equal(parts_of(statement), statements[i].parts);
	}
}

/* ---- errors ---- */

static const struct
{
	const char *statement;
	const char *sqlstate;
	int position;
	const char *message;
	const char *hint; /* its beginning */
} errors[] = {
	{"select ä, ö from from x", "42601", 18, "syntax error at or near \"from\"",
	 "The manual"},
	{" selec 1", "42601", 2, "syntax error at or near \"selec\"",
	 "Statements begin with SELECT"},
	{"create role team-a", "42601", 17, "syntax error at or near \"-\"",
	 "If a name contains"},
	{"grant r to a.b@c", "42601", 13, "syntax error at or near \".\"",
	 "If a name contains"},
	{"drop user ann@example.org", "42601", 14, "syntax error at or near \"@\"",
	 "If a name contains"},
	{"grant read-only to ann", "42601", 11, "syntax error at or near \"-\"",
	 "If a name contains"},
	{"explain access system:node read key 'k'", "42601", 22,
	 "syntax error at or near \":\"", "If a name contains"},
	{"grant team-a to bob", "42601", 11, "syntax error at or near \"-\"",
	 "If a name contains"},
	{"revoke r, a.b from bob", "42601", 12, "syntax error at or near \".\"",
	 "If a name contains"},
	{"create role team -a", "42601", 18, "syntax error at or near \"-\"",
	 "The syntax is"},
	{"compact 5-1", "42601", 10, "syntax error at or near \"-\"",
	 "The syntax is"},
	{"select 1 +", "42601", 11, "syntax error at end of input", "The manual"},
	{"select 1; select 2", "42601", 11,
	 "cannot insert multiple commands into a prepared statement", ""},
	{"select 'ä' || 'x", "42601", 15, "unterminated quoted string", ""},
	{"select 1 /* x", "42601", 10, "unterminated /* comment", ""},
	{"select 12a", "42601", 8, "trailing junk after numeric literal", ""},
	{"select \"\"", "42601", 8, "zero-length delimited identifier", ""},
	{"select a_name_of_more_than_sixty_three_bytes_is_never_cut_to_another_one",
	 "42622", 8, "identifier is longer than 63 bytes", "Write long names"},
	{"select \xff", "22021", 8, "invalid byte sequence for encoding \"UTF8\"",
	 ""},
	{"select load_extension('x')", "42883", 8,
	 "function load_extension() does not exist", "The manual"},
	{"select lower()", "42883", 8, "function lower() does not exist",
	 "Check the number"},
	{"select pg_array(1)", "42883", 8, "function pg_array() does not exist",
	 "The manual"},
	{"select 1 # 2", "42883", 10, "operator does not exist: #", "The manual"},
	{"select 'x'::int", "22P02", 8, "invalid input syntax for type integer",
	 "Write"},
	{"select 1::money", "42704", 11, "type \"money\" does not exist",
	 "The console has"},
	{"select * from x.y", "3F000", 15, "schema \"x\" does not exist", ""},
	{"select unnest(roles) || 'x' from users", "0A000", 8,
	 "set-returning functions are not supported here", "Call it"},
	{"select array_agg(key order by version) from keys", "0A000", 31,
	 "array_agg() can be sorted by its own argument only", "Sort"},
	{"select $0", "42P02", 8, "there is no such parameter", ""},
	{"values (1), (2, 3)", "42601", 13,
	 "VALUES lists must all be the same length", ""},

	{"create table t (a int)", "0A000", 1, "CREATE TABLE is not supported",
	 "This is a key-value store"},
	{"  insert into keys values (1)", "0A000", 3, "INSERT is not supported",
	 "Use PUT 'key' 'value'."},
	{"delete from keys", "0A000", 1, "DELETE FROM is not supported",
	 "Use DELETE KEY"},
	{"release point a", "0A000", 9, "option \"point\" is not supported", ""},
	{"rollback read only to a", "0A000", 10, "option \"read\" is not supported",
	 ""},
	{"rollback to", "42601", 12, "syntax error at end of input",
	 "The syntax is: ROLLBACK TO"},
	{"copy keys from stdin", "42601", 11, "syntax error at or near \"from\"",
	 "The syntax is: COPY"},
	{"copy (select 1) to 'file'", "42601", 20,
	 "syntax error at or near a string constant", "The syntax is: COPY"},
	{"fetch backward 1 from c", "55000", 7, "cursor can only scan forward", ""},
	{"begin deferred", "0A000", 7, "option \"deferred\" is not supported", ""},

	{"grant read on \"/a\" to r", "42601", 15,
	 "syntax error at or near \"\"/a\"\"",
	 "The syntax is: GRANT role TO user [UNTIL 'time'], or GRANT READ"},
	{"grant reed on key 'a' to r", "42601", 7, "unrecognized privilege",
	 "The privileges are"},
	{"grant read on key '' to r", "22023", 19, "a key must not be empty", ""},
	{"grant read on range 'b' to 'b' to r", "22023", 28,
	 "the key range is empty", "RANGE 'a' TO 'b' includes"},
	{"kill session 1.5", "22003", 14,
	 "a whole number up to 9223372036854775807 is expected", ""},
	{"alter user a rate limit 0", "22003", 25,
	 "the value must be between 1 and 1000000", ""},
	{"alter role a rate limit 1000001", "22003", 25,
	 "the value must be between 1 and 1000000", ""},
	{"create user a nologin password 'x'", "42601", 32,
	 "NOLOGIN cannot be combined with a password", "A user without"},
	{"create user a password 'x' nologin", "42601", 28,
	 "NOLOGIN cannot be combined with a password", "A user without"},
	{"explain access a read key 'k' with ssl", "0A000", 36,
	 "option \"ssl\" is not supported", ""},
	{"explain access a read key 'k' no tls", "0A000", 31,
	 "option \"no\" is not supported", ""},

	/* no part of a password */
	{"alter user a password secret", "42601", 23,
	 "syntax error at the password", "The syntax is: ALTER USER"},
	{"alter user a pasword 'secret'", "42601", 14,
	 "syntax error at or near \"pasword\"", "The syntax is: ALTER USER"},
	{"alter user a 'secret'", "42601", 14,
	 "syntax error at or near a string constant", "The syntax is: ALTER USER"},
	{"alter user a password 'secret", "42601", 23, "unterminated quoted string",
	 ""},
	{"alter user a password 'md50123456789abcdef0123456789abcdef'", "22023", 23,
	 "the password is already hashed", "The server hashes"},
};

static void
test_errors(void **state)
{
	for (size_t i = 0; i < lengthof(errors); i++)
	{
		if (parse(errors[i].statement) != NULL)
			fail_msg("accepted: %s", errors[i].statement);
		assert_string_equal(error.message, errors[i].message);
		assert_string_equal(error.sqlstate, errors[i].sqlstate);
		assert_int_equal(error.position, errors[i].position);
		if (strncmp(error.hint, errors[i].hint, strlen(errors[i].hint)) != 0 ||
			(*errors[i].hint == '\0') != (error.hint[0] == '\0'))
			assert_string_equal(error.hint, errors[i].hint);
	}
}

/*
 * begin, then n times part, then end: refused as too long or too deep, and with
 * little memory
 */
static void
check_refused(const char *begin, const char *part, size_t n, const char *end)
{
	Buf buf;

	buf_init(&buf, NULL);
	buf_printf(&buf, "%s", begin);
	for (size_t i = 0; i < n; i++)
		buf_append(&buf, part, strlen(part));
	buf_printf(&buf, "%s", end);
	assert_null(sql_parse(buf_bytes(&buf), NULL, 0, mcx, &error));
	assert_string_equal(error.sqlstate, "54001");
	buf_free(&buf);
	assert_true(mcx_total_bytes(mcx) < 2 * SQL_MAX_WORK_BYTES);
	mcx_reset(mcx);
}

static void
test_limits(void **state)
{
	check_refused("select ", "(", 100000, "");
	check_refused("select ", "not ", 100000, "true");
	check_refused("select ", "- ", 4000, mcx_printf(mcx, "%0100000d", 1));
	check_refused("select ", "+", 400000, "1");
	check_refused("select 1", "+1", 100000, "");
	check_refused("select ", "1,", 400000, "1");
	check_refused("select ", "(select ", 100000, "");
	check_refused("select 1", " union select 1", 60000, "");
	check_refused("select * from ", "(select * from ", 60000, "");
	check_refused("select '", "x", SQL_MAX_BYTES, "'");
	check_refused("select ", "case when true then ", 50000, "");

	/* but long lists are fine */
	for (size_t i = 0; i < 2; i++)
	{
		Buf buf;

		buf_init(&buf, mcx);
		buf_printf(&buf, "select 1 from keys where key in ('a'");
		for (size_t k = 0; k < 20000; k++)
			buf_printf(&buf, ", '%zu'", k);
		buf_printf(&buf, ")");
		assert_non_null(sql_parse(buf_bytes(&buf), NULL, 0, mcx, &error));
	}
}

/* UNTIL has always counted so, although queries have real months. */
static void
test_until(void **state)
{
	static const struct
	{
		const char *text;
		int64_t until_s;
	} cases[] = {
		{"12 months", 360 * 86400},
		{"1 hour 1 hour", 7200},
		{"1970-01-01 25:00", 90000},
		{"0.7 days", 60480},
		{"1970-01-01 23:59:59.9999999", 86399},
		{"9999-12-31 23:59:59.9999999", 253402300799},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		int64_t until_s;

		assert_true(sql_read_until(&(Statement) {.until = cases[i].text}, 0,
								   &until_s, &error));
		assert_int_equal(until_s, cases[i].until_s);
	}
}

static void
test_first_length(void **state)
{
	static const struct
	{
		const char *text;
		size_t len;
	} texts[] = {
		{"", 0},
		{"select 1", 8},
		{"select 1; select 2", 9},
		{"select ';', \";\", E'\\';', $a$;$a$ /* ; /* ; */ */ -- ;\n; x", 55},
		{"select 'a; b", 12},
		{";;", 1},
	};

	for (size_t i = 0; i < lengthof(texts); i++)
		assert_int_equal(sql_first_length(bytes_from_cstr(texts[i].text)),
						 texts[i].len);
}

static int
setup(void **state)
{
	mcx = mcx_create(NULL, "test");
	sql_table_hook = table_double;
	return 0;
}

static int
teardown(void **state)
{
	mcx_destroy(mcx);
	return 0;
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_queries, setup, teardown),
		cmocka_unit_test_setup_teardown(test_parameters, setup, teardown),
		cmocka_unit_test_setup_teardown(test_recorded, setup, teardown),
		cmocka_unit_test_setup_teardown(test_statements, setup, teardown),
		cmocka_unit_test_setup_teardown(test_errors, setup, teardown),
		cmocka_unit_test_setup_teardown(test_limits, setup, teardown),
		cmocka_unit_test_setup_teardown(test_until, setup, teardown),
		cmocka_unit_test_setup_teardown(test_first_length, setup, teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
