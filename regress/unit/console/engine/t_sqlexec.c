/*
 * t_sqlexec.c
 *    Queries: what they return, to whom, and that a long one pauses.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "console/engine/tables.h"
#include "console_store.h"
#include "session/sandbox.h"

/* ---- keys ---- */

static void
test_keys(void **state)
{
	put("/a/1", "one"); /* 2 */
	put("/a/2", "two");
	put("/b/1", "three");
	put("/a/1", "ONE"); /* 5 */
	del("/a/2");

	assert_rows(
		"SELECT key, value, create_revision, mod_revision, version, lease FROM keys",
		"/a/1|ONE|2|5|2|0 /b/1|three|4|4|1|0");
	assert_rows("SELECT value FROM keys WHERE key = '/b/1'", "three");
	assert_rows(
		"SELECT value FROM public.keys WHERE key IN ('/b/1', '/a/1', '/a/2')",
		"ONE three");
	assert_rows("SELECT key FROM keys WHERE key > '/a/1' ORDER BY key LIMIT 1",
				"/b/1");
	assert_rows("SELECT key FROM keys WHERE key >= '/a/1' AND key < '/b/1'",
				"/a/1");
	assert_rows("SELECT key FROM keys WHERE key <= '/b/1' ORDER BY key DESC",
				"/b/1 /a/1");
	assert_rows("SELECT key FROM keys WHERE key > '/b' AND key < '/a'", "");
	assert_rows("SELECT key FROM keys WHERE key = NULL", "");
	assert_rows(
		"SELECT key FROM keys WHERE key = '/a/1' OR mod_revision = 4 OR key = '/b/1'",
		"/a/1 /b/1");
	assert_rows("SELECT count(*), sum(version) FROM keys", "2|3");
	assert_string_equal(
		ask_with("SELECT value FROM keys WHERE key = $1", "/b/1"), "three");
	assert_string_equal(
		ask_with("SELECT value FROM keys WHERE mod_revision = $1", "4"),
		"three");
}

/*
 * Bytes that are not text have the form \\x..., in both directions, and keep
 * their place in the order.
 */
static void
test_keys_that_are_not_text(void **state)
{
	put_with_lease(B("\0\xff"), B("1"), 0);
	put_with_lease(B("a\xff"), B("\xfe"), 0);
	put_with_lease(B("\\x61"), B("3"), 0);
	put_with_lease(B("b"), B(""), 0);
	store_publish();

	assert_rows("SELECT key, value FROM keys",
				"\\x00ff|1 \\x5c783631|3 \\x61ff|\\xfe b|");
	assert_rows("SELECT value FROM keys WHERE key = '\\x00FF'", "1");
	assert_rows("SELECT key FROM keys WHERE key = '\\x62'", "b");
	assert_rows("SELECT key FROM keys WHERE key > '\\x5d' ORDER BY key DESC",
				"b \\x61ff");
	assert_rows("SELECT max(key), min(key) FROM keys", "b|\\x00ff");
}

static void
test_history(void **state)
{
	put("a", "1"); /* 2 */
	put("b", "2");
	put("a", "3");
	del("a"); /* 5 */
	put("a", "6");

	assert_rows(
		"SELECT key, revision, change, value, version FROM history",
		"a|6|put|6|1 a|5|delete|-|- a|4|put|3|2 a|2|put|1|1 b|3|put|2|1");
	assert_rows(
		"SELECT value FROM history WHERE key = 'a' AND revision <= 4 ORDER BY revision",
		"1 3");
	assert_int_equal(mvcc_compact_begin(store_draft(), 5), ERR_NONE);
	store_publish();
	assert_rows("SELECT key, revision FROM history", "a|6 b|3");
}

static void
test_errors(void **state)
{
	assert_rows("SELECT * FROM kees", "42P01 relation \"kees\" does not exist");
	assert_rows("SELECT kee FROM keys", "42703 column \"kee\" does not exist");
	assert_rows("SELECT \"kee\" FROM keys",
				"42703 column \"kee\" does not exist");
	assert_rows("SELECT f(1)", "42883 function f() does not exist");
	assert_rows("SELECT key FROM keys a, keys b",
				"42702 column reference \"key\" is ambiguous");
	assert_rows("SELECT 1 UNION SELECT 1, 2",
				"42601 each UNION query must have the same number of columns");
	assert_rows("SELECT FROM keys", "42601 syntax error at or near \"FROM\"");
}

static const char *
ask_sqlite(const char *sql)
{
	return answer_to(&(Statement) {.kind = STATEMENT_SELECT, .sqlite = sql},
					 NULL);
}

/* What the grammar would never let through. */
static void
test_only_reads(void **state)
{
	static const char *const modules[] = {"dbstat", "json_tree", "jsonb_each",
										  "jsonb_tree", "carray"};
	ConsoleColumn column = {"rowid", PG_INT8};
	Statement rowid = {
		.sqlite = "SELECT rowid FROM keys", .columns = &column, .ncolumns = 1};
	static const char *const refused[] = {
		"ATTACH '/tmp/x' AS x",
		"CREATE TABLE t(a)",
		"CREATE TEMP TABLE t(a)",
		"PRAGMA temp_store = 1",
		"SELECT * FROM pragma_database_list",
		"SELECT load_extension('x')",
		"INSERT INTO keys VALUES (1)",
		"BEGIN",
		"VACUUM INTO '/tmp/x'",
		"SELECT * FROM sqlite_schema",
		"SELECT count(*) FROM SQLITE_SCHEMA",
		"SELECT sqlite_version()",
		"SELECT fts3_tokenizer('simple')",
		"SELECT instr('a', 'b')",
		"SELECT 'a' GLOB 'b'",
		"SELECT total(1)",
		"SELECT ntile(1) OVER ()",
		"SELECT CURRENT_TIME",
	};

	for (size_t i = 0; i < lengthof(refused); i++)
	{
		const char *answer = ask_sqlite(refused[i]);

		if (strncmp(answer, "42501 ", 6) != 0)
			fail_msg("%s: %s", refused[i], answer);
	}
	(void) ask_sqlite("DELETE FROM keys");
	assert_non_null(strstr(error.detail, "table keys may not be modified"));
	for (size_t i = 0; i < lengthof(modules); i++)
	{
		(void) ask_sqlite(mcx_printf(mcx, "SELECT * FROM %s('1')", modules[i]));
		assert_non_null(strstr(error.detail, "no such table"));
	}
	put("a", "1");
	assert_string_equal(answer_to(&rowid, NULL), "-");
	assert_rows("SELECT rowid FROM keys",
				"42703 column \"rowid\" does not exist");
}

/* Such a query needs a read barrier, and the audit names its target. */
static void
test_reads_keys_in_any_spelling(void **state)
{
	static const char *const texts[] = {
		"SELECT count(*) FROM \"keys\"",
		"SELECT count(*) FROM (SELECT 'k' AS key) x JOIN keys USING (key)",
		"SELECT count(*) FROM (SELECT 'k' AS key) x NATURAL JOIN history",
	};

	for (size_t i = 0; i < lengthof(texts); i++)
	{
		Statement statement;
		SqlExecQuery *query = prepare(texts[i], &statement);

		assert_true(sqlexec_reads_keys(query));
		sqlexec_forget(query);
	}
}

/* ---- users ---- */

static void
test_users(void **state)
{
	add_people();
	become("root");
	assert_rows(
		"SELECT * FROM users",
		"alice|{app}|f|t|2|-|-|-|-|t|f|-|f|-|-|t|f|{app}|{}|-|- bob|{clav_status}|f|t|3|-|-|-|-|t|f|-|f|-|-|t|f|{clav_status}|{}|-|- root|{root}|t|t|13|-|-|-|-|t|f|-|f|-|-|t|f|{root}|{}|-|-");
	assert_rows("SELECT username FROM memberships WHERE role = 'app'", "alice");
	assert_rows("SELECT role, access, keys FROM permissions",
				"app|READ|PREFIX '/a/' app|READWRITE|KEY 'it''s' "
				"other|WRITE|RANGE 'x' TO 'z' other|WRITE|FROM KEY '\\xff'");
	assert_rows(
		"SELECT username, access, keys, role FROM effective_permissions",
		"alice|READ|PREFIX '/a/'|app alice|READWRITE|KEY 'it''s'|app root|READWRITE|ALL KEYS|root");
	assert_rows(
		"SELECT rolname, rolsuper, rolcanlogin FROM pg_roles",
		"alice|f|t bob|f|t root|t|t app|f|f clav_status|f|f other|f|f root|t|f clav_snapshot|f|f clav_compact|f|f clav_console|f|f clav_password|f|f clav_auditor|f|f");
	assert_rows(
		"SELECT u.rolname, r.rolname FROM pg_auth_members m JOIN pg_roles u ON u.oid = m.member "
		"JOIN pg_roles r ON r.oid = m.roleid",
		"alice|app bob|clav_status root|root");

	become("alice");
	assert_rows("SELECT name FROM users", "alice");
	assert_rows("SELECT name FROM roles", "app");
	assert_rows("SELECT username, role FROM memberships", "alice|app");
	assert_rows("SELECT DISTINCT role FROM permissions", "app");
	assert_rows("SELECT DISTINCT username FROM effective_permissions", "alice");
	assert_rows("SELECT rolname FROM pg_roles", "alice app");
	assert_rows("SELECT usename FROM pg_user", "alice");
	assert_rows("SELECT count(*) FROM settings", "0");
	assert_rows("SELECT count(*) FROM metrics", "0");
	assert_rows("SELECT count(*) FROM storage", "0");
	become("bob");
	assert_rows("SELECT name FROM users", "bob");
	assert_rows(
		"SELECT value, needs_restart FROM settings WHERE name = 'max_txn_ops'",
		"128|t");
	assert_rows("SELECT count(*) FROM storage", "1");
	become(NULL);
	assert_rows("SELECT count(*) FROM users", "0");
	assert_rows("SELECT count(*) FROM roles", "0");
}

/* A module says who the user is, and gives roles. */
static void
test_user_of_a_module(void **state)
{
	Buf roles;

	add_people();
	buf_init(&roles, mcx);
	role_names_add(&roles, B("app"));
	reader = (Identity) {.kind = IDENTITY_MODULE,
						 .user = B("carol"),
						 .roles = buf_bytes(&roles)};
	assert_rows("SELECT * FROM memberships", "carol|app|-|source|-");
	assert_rows("SELECT username, keys FROM effective_permissions",
				"carol|PREFIX '/a/' carol|KEY 'it''s'");
	assert_rows("SELECT name FROM users", "");
	reader.user = B("bob");
	assert_rows("SELECT * FROM memberships", "");
	assert_rows("SELECT name FROM users", "");
}

static void
test_permissions_to_keys(void **state)
{
	put("/a/1", "1");
	put("/a/2", "2");
	put("/b/1", "3");
	put("it's", "4");
	add_people();
	become("alice");
	assert_rows("SELECT key FROM keys", "/a/1 /a/2 it's");
	assert_rows("SELECT key FROM keys WHERE key >= '/a/' AND key < '/a0'",
				"/a/1 /a/2");
	assert_rows("SELECT key FROM keys WHERE key = '/b/1'", "");
	assert_rows("SELECT key FROM history", "/a/1 /a/2 it's");
	become("bob");
	assert_rows("SELECT count(*) FROM keys", "0");
	become("root");
	assert_rows("SELECT count(*) FROM keys", "4");
	become(NULL);
	assert_rows("SELECT count(*) FROM keys", "0");
}

/* Roles whose ranges overlap, touch, and lie within each other. */
static void
test_keys_of_several_roles(void **state)
{
	static const char *const keys[] = {"a", "b", "b1", "b2", "c",
									   "d", "e", "f",  "g",	 "h"};

	for (size_t i = 0; i < lengthof(keys); i++)
		put(keys[i], "1");
	add_user("eve");
	add_role("one");
	add_role("two");
	give_role("eve", "one");
	give_role("eve", "two");
	give_perm("one", PERM_READ, B("b"), BYTES_EMPTY);
	give_perm("one", PERM_READ, B("c"), B("e"));
	give_perm("one", PERM_READWRITE, B("g"), BYTES_EMPTY);
	give_perm("two", PERM_READ, B("b"), B("b2"));
	give_perm("two", PERM_READ, B("d"), B("e"));
	give_perm("two", PERM_WRITE, B("a"), B("z"));
	enable_auth();
	store_publish();
	become("eve");
	assert_rows("SELECT key FROM keys", "b b1 c d g");
	assert_rows("SELECT key FROM history", "b b1 c d g");
	assert_rows("SELECT key FROM keys WHERE key > 'b' AND key < 'd'", "b1 c");
	assert_rows("SELECT key FROM keys WHERE key >= 'd'", "d g");
	assert_rows("SELECT key FROM keys WHERE key IN ('a', 'b', 'e', 'g')",
				"b g");
	give_perm("two", PERM_READ, B("f"), OPEN_END);
	store_publish();
	assert_rows("SELECT key FROM keys", "b b1 c d f g h");
}

static void
test_leases(void **state)
{
	assert_int_equal(lease_grant(store_draft(), 17, 60), ERR_NONE);
	assert_int_equal(lease_grant(store_draft(), -1, 100), ERR_NONE);
	put_with_lease(B("/a/1"), B("v"), 17);
	put_with_lease(B("/b/1"), B("v"), -1);
	put_with_lease(B("/a/2"), B("v"), 17);
	store_publish();
	assert_rows(
		"SELECT * FROM leases",
		"17|0000000000000011|60|-|2|-|- -1|-000000000000001|100|-|1|-|-");
	assert_rows("SELECT ttl FROM leases WHERE id = -1", "100");
	assert_rows("SELECT ttl FROM leases WHERE id = 18", "");
	assert_rows(
		"SELECT k.key, l.ttl FROM keys k JOIN leases l ON l.id = k.lease",
		"/a/1|60 /a/2|60 /b/1|100");
	assert_rows("SELECT key FROM lease_keys WHERE lease = 17", "/a/1 /a/2");
	add_people();
	become("alice");
	assert_rows("SELECT id FROM leases", "");
	assert_rows("SELECT key FROM lease_keys", "/a/1 /a/2");
	lease_set_owner(store_draft(), 17, B("alice"));
	store_publish();
	assert_rows("SELECT id, owner FROM leases", "17|alice");
	become("bob");
	assert_rows("SELECT id, owner FROM leases", "17|- -1|-");
}

/* ---- the server and the catalogue ---- */

static void
test_sessions(void **state)
{
	int slots[] = {control_claim_slot(), control_claim_slot()};
	pid_t pids[2];
	ProcSlot *empty;

	add_people();
	for (size_t i = 0; i < lengthof(slots); i++)
	{
		ProcSlot *slot = control_slot(slots[i]);

		/* only the owner of a slot sets its process id */
		if ((pids[i] = fork()) == 0)
		{
			control_attach_slot(slots[i]);
			_exit(0);
		}
		assert_int_equal(waitpid(pids[i], NULL, 0), pids[i]);
		atomic_store(&slot->state, SLOT_IDLE);
		snprintf(slot->user, sizeof(slot->user), i == 0 ? "alice" : "bob");
		snprintf(slot->peer, sizeof(slot->peer), "10.0.0.1:%zu", i);
	}
	become("alice");
	assert_rows("SELECT pid, username, address, state, rpc FROM sessions",
				mcx_printf(mcx, "%d|alice|10.0.0.1:0|idle|-", pids[0]));
	become("bob");
	assert_rows("SELECT pid FROM sessions",
				mcx_printf(mcx, "%d %d", pids[0], pids[1]));
	assert_rows("SELECT pid, usename, state FROM pg_stat_activity",
				mcx_printf(mcx, "%d|alice|idle %d|bob|idle", pids[0], pids[1]));
	assert_rows("SELECT kind, reading FROM processes", "client|- client|-");

	/* a slot has no process just after its claim, nor during its cleanup */
	empty = control_slot(control_claim_slot());
	for (uint32_t i = SLOT_STARTING; i <= SLOT_DEAD; i++)
	{
		atomic_store(&empty->state, i);
		assert_rows("SELECT count(*) FROM sessions", "2");
		assert_rows("SELECT count(*) FROM processes", "2");
	}
}

/*
 * Every table can be read, all of its columns have a type that the catalogue
 * knows, and no two have the same oid.
 */
static void
test_every_table(void **state)
{
	const RowSource *table;

	for (uint32_t i = 0; (table = tables_get(i)) != NULL; i++)
	{
		const char *answer;

		answer =
			ask(mcx_printf(mcx, "SELECT count(*), count(\"%s\") FROM %s.%s",
						   table->columns[0].name, table->schema, table->name));
		if (strchr(answer, ' ') != NULL)
			fail_msg("%s: %s", table->name, answer);
	}
	assert_rows("SELECT oid FROM pg_class GROUP BY oid HAVING count(*) > 1",
				"");
	assert_rows("SELECT count(*) FROM pg_attribute a WHERE NOT EXISTS "
				"(SELECT 1 FROM pg_type t WHERE t.oid = a.atttypid)",
				"0");
	assert_rows("SELECT count(*) FROM pg_class c WHERE relnatts <> "
				"(SELECT count(*) FROM pg_attribute WHERE attrelid = c.oid)",
				"0");
	assert_rows(
		"SELECT relname, relkind, relhasindex, tableoid FROM pg_catalog.pg_class WHERE oid = '20001'",
		"keys|r|f|1259");
	assert_rows(
		"SELECT attname FROM pg_attribute WHERE attrelid = 20001 AND attnum > 4",
		"version lease at username author_kind size label");
	assert_rows(
		"SELECT description FROM pg_description WHERE objoid = 20001 AND objsubid = 0",
		"Keys and their values.");
	assert_rows(
		"SELECT table_name FROM information_schema.tables WHERE table_schema = 'public' LIMIT 2",
		"keys history");
}

static void
test_secrets_in_options(void **state)
{
	static const struct
	{
		const char *text;
		const char *shown;
	} cases[] = {
		{"ldap server=a password=b c=d", "ldap server=a password=*** c=d"},
		{"host all all ldap password=\"b c\" d=e",
		 "host all all ldap password=*** d=e"},
		{"m password=\"b \"\"c d\"\"\" e=f; n", "m password=*** e=f; n"},
		{"m password=b\" c\" d", "m password=*** d"},
		{"m \"password=b c\" d=e", "m \"password=*** d=e"},
		{"m password_file=/etc/x token=t", "m password_file=/etc/x token=***"},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
		assert_string_equal(bytes_text(tables_without_secrets(
								mcx, bytes_from_cstr(cases[i].text))),
							cases[i].shown);
}

/* ---- long queries ---- */

#define MANY 100000

static void
put_many(void)
{
	for (int i = 0; i < MANY; i++)
	{
		char key[16];
		int len = snprintf(key, sizeof(key), "/k/%06d", i);

		put_with_lease(bytes_make(key, (size_t) len), B("v"), 0);
	}
	store_publish();
}

/*
 * Keys that the reader may not see take no time, which would tell that they
 * exist.
 */
static void
test_hidden_keys(void **state)
{
	put_many();
	add_people();
	become("alice");
	assert_rows("SELECT count(k.key) FROM generate_series(1, 10000) j "
				"LEFT JOIN keys k ON k.key > '/k/' AND k.version <> j",
				"0");
}

/*
 * A query with little to show and much to do: other work goes on, and the query
 * sees none of it.
 */
static void
test_pause(void **state)
{
	Statement statement;
	SqlExecQuery *query;
	const SqlExecReader who = {.user = "tester", .identity = &reader};
	const ConsoleValue *values;
	SqlExecStep step;
	int npauses = 0;

	put_many();
	query = prepare(
		"SELECT count(*), sum(length(value)), max(key) FROM keys WHERE value NOT IN ('a', 'b')",
		&statement);
	assert_non_null(query);
	assert_true(sqlexec_begin(query, &who, NULL, 0, &error));
	for (;;)
	{
		step = sqlexec_next(query, &values, &error);
		if (step != SQLEXEC_PAUSE)
			break;
		npauses++;
		put("/k/new", "this is longer");
		del("/k/099999");
		store_reclaim();
	}
	assert_true(npauses > 0);
	assert_int_equal(step, SQLEXEC_ROW);
	assert_string_equal(bytes_text(values[0].text), "100000");
	assert_string_equal(bytes_text(values[1].text), "100000");
	assert_string_equal(bytes_text(values[2].text), "/k/099999");
	sqlexec_forget(query);
	assert_rows("SELECT count(*) FROM keys", "100000");
}

/* On a busy machine, any step can take long enough for a pause. */
static SqlExecStep
next_row(SqlExecQuery *query, const ConsoleValue **values)
{
	SqlExecStep step;

	do
		step = sqlexec_next(query, values, &error);
	while (step == SQLEXEC_PAUSE);
	return step;
}

/* A query that is ended in a pause, and one that is ended after a few rows. */
static void
test_end_early(void **state)
{
	Statement statement;
	SqlExecQuery *query;
	SqlExecQuery *long_query;
	const SqlExecReader who = {.user = "tester", .identity = &reader};
	const ConsoleValue *values;

	put_many();
	query =
		prepare("SELECT count(*) FROM keys a, keys b WHERE a.value < b.value",
				&statement);
	for (int i = 0; i < 2; i++)
	{
		assert_true(sqlexec_begin(query, &who, NULL, 0, &error));
		assert_int_equal(sqlexec_next(query, &values, &error), SQLEXEC_PAUSE);
		assert_int_equal(sqlexec_next(query, &values, &error), SQLEXEC_PAUSE);
		sqlexec_end(query);
		assert_int_equal(atomic_load(&words[1].epoch), 0);
	}
	long_query = query;

	query = prepare("SELECT key FROM keys ORDER BY key", &statement);
	assert_true(sqlexec_begin(query, &who, NULL, 0, &error));
	for (int i = 0; i < 11; i++)
		assert_int_equal(next_row(query, &values), SQLEXEC_ROW);
	assert_int_not_equal(atomic_load(&words[1].epoch), 0);
	/* another one in between */
	assert_rows("SELECT count(*) FROM keys WHERE key LIKE '/k/00000%'", "10");
	assert_int_equal(next_row(query, &values), SQLEXEC_ROW);
	assert_string_equal(bytes_text(values[0].text), "/k/000011");
	/* it ends while another one pauses, which goes on */
	assert_true(sqlexec_begin(long_query, &who, NULL, 0, &error));
	assert_int_equal(sqlexec_next(long_query, &values, &error), SQLEXEC_PAUSE);
	sqlexec_forget(query);
	assert_int_equal(sqlexec_next(long_query, &values, &error), SQLEXEC_PAUSE);
	sqlexec_forget(long_query);
	assert_int_equal(atomic_load(&words[1].epoch), 0);
}

/* Queries that want all memory fail, and the next one works. */
/* A query loses its version in a pause, and another one between two rows. */
static void
test_expiry(void **state)
{
	const char *texts[] = {"SELECT count(*) FROM keys a, keys b",
						   "SELECT key FROM keys"};
	const SqlExecReader who = {.user = "tester", .identity = &reader};

	put_many();
	for (size_t i = 0; i < lengthof(texts); i++)
	{
		Statement statement;
		const ConsoleValue *values;
		SqlExecQuery *query = prepare(texts[i], &statement);
		int64_t end_ms;

		assert_true(sqlexec_begin(query, &who, NULL, 0, &error));
		assert_int_equal(i == 0 ? sqlexec_next(query, &values, &error) :
								  next_row(query, &values),
						 i == 0 ? SQLEXEC_PAUSE : SQLEXEC_ROW);
		end_ms = sqlexec_next_expiry_ms(engine);
		assert_true(end_ms > 0);
		sqlexec_expire(engine, end_ms - 1);
		assert_false(sqlexec_is_expired(query));
		sqlexec_expire(engine, end_ms);
		assert_true(sqlexec_is_expired(query));
		assert_int_equal(sqlexec_next_expiry_ms(engine), -1);
		assert_rows("SELECT 1", "1");
		assert_int_equal(sqlexec_next(query, &values, &error), SQLEXEC_FAILED);
		assert_string_equal(error.sqlstate, "72000");
		sqlexec_forget(query);
	}
}

#ifdef __SANITIZE_THREAD__
/* its memmem() reads the whole text in each call, so replace() is quadratic */
extern const char *__tsan_default_options(void);

const char *
__tsan_default_options(void)
{
	return "intercept_memmem=0";
}
#endif

/* expressions for long texts of zeros */
#define TIMES_TEN(text) "replace(" text ", '0', '0000000000')"
#define MEGABYTE \
	TIMES_TEN(TIMES_TEN(TIMES_TEN(TIMES_TEN(TIMES_TEN("'0000000000'")))))

static void
test_limits(void **state)
{
	static const Case cases[] = {
		{"count(*) FROM (WITH RECURSIVE t(x) AS (SELECT " MEGABYTE
		 " UNION SELECT x || 'x' FROM t) SELECT x FROM t ORDER BY x)",
		 "53200 out of memory"},
		{"length(x) FROM (WITH RECURSIVE t(x) AS (SELECT 'abcd' UNION ALL SELECT concat(x, x) FROM t) SELECT x FROM t) WHERE length(x) < 0",
		 "54000 a value is too large"},
		{"cardinality(array_agg(" MEGABYTE ")) FROM pg_attribute, pg_class",
		 "54000 a value is too large"},
		{"length(x || x) FROM (SELECT " TIMES_TEN(MEGABYTE) " AS x)",
		 "54000 a value is too large"},
		{"length(array_to_string(ARRAY(SELECT generate_series(1, 100000)), " MEGABYTE
		 "))",
		 "54000 a value is too large"},
		{"length(replace(" MEGABYTE ", '0', 'twenty characters...'))",
		 "54000 a value is too large"},
		{MEGABYTE " ~ '^(0|1)*$'",
		 "54001 regular expression is too complex for this text"},
		{"1", "1"},
	};

	check(cases, lengthof(cases));
}

/* Two long texts that are nearly equal everywhere. */
static void
test_long_texts(void **state)
{
	static const Case cases[] = {
		{"strpos(t, p || 'b')", "0"},
		{"length(replace(t, p || 'b', ''))", "4000000"},
		{"strpos(t || 'b', p || 'b')", "2000001"},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
		assert_rows(
			mcx_printf(
				mcx,
				"SELECT %s FROM (SELECT p || p AS t, p FROM (SELECT m || m AS p "
				"FROM (SELECT " MEGABYTE " AS m)))",
				cases[i].expression),
			cases[i].result);
}

/* ---- the sandbox ---- */

/* In a process that may make the system calls of a backend only. */
static void
ask_in_sandbox(void)
{
	static const Case cases[] = {
		{"count(*), max(key) FROM keys WHERE value ~ '^v+$'",
		 "100000|/k/099999"},
		{"count(*) FROM (SELECT DISTINCT key, mod_revision FROM keys ORDER BY mod_revision DESC)",
		 "100000"},
		{"now() > '2020-01-01'", "t"},
		{"to_timestamp(0) + interval '1 month' < '1971-01-01'", "t"},
		{"count(*) > 20 FROM pg_class", "t"},
	};

	sandbox_enter(0, -1);
	check(cases, lengthof(cases));
}

static void
test_sandbox(void **state)
{
	char text[256];
	int status;
	pid_t pid;

	put_many();
	assert_true(sandbox_prepare(text, sizeof(text)));
	fflush(stdout);
	pid = fork();
	assert_true(pid >= 0);
	if (pid == 0)
	{
		ask_in_sandbox();
		_exit(0);
	}
	assert_int_equal(waitpid(pid, &status, 0), pid);
	assert_int_equal(status, 0);
}

int
main(void)
{
#define TEST(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(test_keys),
		TEST(test_keys_that_are_not_text),
		TEST(test_history),
		TEST(test_errors),
		TEST(test_only_reads),
		TEST(test_reads_keys_in_any_spelling),
		TEST(test_users),
		TEST(test_user_of_a_module),
		TEST(test_permissions_to_keys),
		TEST(test_keys_of_several_roles),
		TEST(test_leases),
		TEST(test_sessions),
		TEST(test_every_table),
		TEST(test_secrets_in_options),
		TEST(test_hidden_keys),
		TEST(test_pause),
		TEST(test_end_early),
		TEST(test_expiry),
		TEST(test_limits),
		TEST(test_long_texts),
		TEST(test_sandbox),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
