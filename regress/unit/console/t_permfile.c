/*
 * t_permfile.c
 *    Files of permissions: a dump describes its state, MANAGE bounds what a
 *    file changes, and ASSERT and errors stop it.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "console/permfile.h"
#include "console/permplan.h"

/* what the tests share */
#include "hostile_names.h"
#include "unit_usage.h"

#define TWO_TEAMS \
	"MANAGE ROLES LIKE '%'; GRANT root TO root;" \
	"CREATE ROLE a_read, a_write, b_read;" \
	"GRANT READ ON PREFIX '/a/' TO a_read;" \
	"GRANT WRITE ON PREFIX '/a/' TO a_write;" \
	"GRANT READ ON PREFIX '/b/' TO b_read;" \
	"CREATE USER ann IN ROLE a_read, a_write, b_read;" \
	"CREATE USER bob IN ROLE a_read, b_read;"

static ConsoleError error;

static bool
plan(const char *file, const char *id, LogOp *op)
{
	const Statement s = {.value = bytes_from_cstr(file), .name = id};

	return permplan_make_entry(store_draft(), &s, mcx, op, &error);
}

/* Returns true if the file has changed something. */
static bool
apply(const char *file)
{
	LogOp op;

	if (!plan(file, "", &op))
		fail_msg("%s in\n%s", error.message, file);
	if (op.kind != 0)
		apply_ok(op);
	return op.kind != 0;
}

/* message: how it begins */
static void
expect_error(const char *file, const char *sqlstate, const char *message)
{
	LogOp op;

	if (plan(file, "", &op))
		fail_msg("no error in\n%s", file);
	if (strcmp(error.sqlstate, sqlstate) != 0 ||
		!bytes_has_prefix(bytes_from_cstr(error.message), message))
		fail_msg("%s %s in\n%s", error.sqlstate, error.message, file);
}

/* pattern NULL: all roles and users */
static const char *
dump(const char *pattern)
{
	Report report = {.mcx = mcx, .ncolumns = 1};
	Buf text = {.mcx = mcx};

	permplan_dump(store_draft(),
				  &(Statement) {.value = bytes_from_cstr(pattern)}, &report);
	for (uint32_t i = 0; i < report.nvalues; i++)
		buf_printf(&text, "%s\n", report.values[i].text.data);
	return mcx_strndup(mcx, text.data, text.len);
}

static bool
has_role(const char *user, const char *role)
{
	return user_has_role(auth_user(store_draft(), bytes_from_cstr(user)),
						 bytes_from_cstr(role));
}

/* ---- dumps ---- */

/* Change the state by single entries, of which some fail. */
static void
change_randomly(const Bytes *names, uint32_t n)
{
	for (uint32_t i = 0; i < 4 * n; i++)
	{
		const Bytes user = names[unit_random(n)];
		const Bytes role = names[i % n];
		const KeyRange keys = hostile_range();
		const LogOp ops[] = {
			op_user(LOGOP_USER_ADD, user, B("$phc"), false),
			op_role(LOGOP_ROLE_ADD, role),
			op_until(user, role,
					 i % 3 == 0 ? CLOCK_MAX_S - unit_random(100) : 0),
			op_grant(LOGOP_USER_GRANT_ROLE, user, B(AUTH_ROLE_STATUS)),
			{.kind = LOGOP_ROLE_GRANT_PERMISSION, .role = {role, i % 3, keys}},
			{.kind = LOGOP_ROLE_LIMIT,
			 .limit = {role, i % 5 == 0 ? BYTES_EMPTY : keys.begin,
					   i % 7 == 0 ? INT64_MAX : i % 4}},
		};

		for (size_t j = 0; j < lengthof(ops); j++)
		{
			if (unit_random(3) > 0)
				(void) auth_apply(store_draft(), &ops[j], NULL);
		}
	}
}

static void
expect_digest(const uint8_t *expected)
{
	uint8_t digest[PERMISSIONS_DIGEST_BYTES];

	permbatch_digest(store_draft(), digest);
	assert_memory_equal(digest, expected, sizeof(digest));
}

static void
test_a_dump_describes_its_state(void **state)
{
	Bytes names[lengthof(hostile_names) + 2] = {B("root"),
												B(AUTH_ROLE_COMPACT)};
	uint8_t digest[PERMISSIONS_DIGEST_BYTES];

	for (size_t i = 0; i < lengthof(hostile_names); i++)
		names[2 + i] = bytes_from_cstr(hostile_names[i]);
	for (uint64_t seed = 1; seed <= 3; seed++)
	{
		const char *file;

		unit_seed(seed);
		change_randomly(names, lengthof(names));
		permbatch_digest(store_draft(), digest);
		file = dump(NULL);
		assert_false(apply(file));
		assert_false(apply(dump("%a%")));

		unit_store_close();
		unit_store_open();
		assert_true(apply(file));
		expect_digest(digest);

		/* the file undoes all later changes but new users and predefined roles
		 */
		for (size_t i = 0; i < lengthof(names); i++)
			(void) auth_apply(
				store_draft(),
				&(LogOp) {.kind = LOGOP_USER_ADD, .user = {names[i]}}, NULL);
		(void) apply(
			"MANAGE ROLES LIKE '%'; GRANT root TO root; CREATE ROLE root, clav_compact");
		(void) apply(file);
		permbatch_digest(store_draft(), digest);
		change_randomly(names, lengthof(names));
		assert_true(apply(file));
		expect_digest(digest);
	}
}

static void
test_names_that_no_statement_can_have_are_left_alone(void **state)
{
	add_user("\xff");
	add_user("ann");
	add_role("\xfe");
	give_role("\xff", "root");
	give_role("ann", "\xfe");
	assert_false(apply(dump(NULL)));
	assert_false(apply(
		"MANAGE ROLES LIKE '%'; MANAGE USERS LIKE '%'; GRANT root TO root"));
}

/* ---- MANAGE ---- */

static void
test_a_file_changes_only_its_roles(void **state)
{
	const char *other;

	assert_true(apply(TWO_TEAMS));
	other = dump("b%");
	/* the order of the statements does not matter */
	assert_true(apply("GRANT a_read TO ann; GRANT READ ON KEY 'k' TO a_read;"
					  "CREATE ROLE a_read; MANAGE ROLES LIKE 'a\\_%'"));
	assert_string_equal(dump("b%"), other);
	assert_string_equal(dump("a%"), "MANAGE ROLES LIKE 'a%';\n"
									"CREATE ROLE a_read;\n"
									"GRANT READ ON KEY 'k' TO a_read;\n"
									"CREATE USER ann;\n"
									"GRANT a_read TO ann;\n");
	expect_error("-- nothing\n;", "42601", "the file contains no statements");
	expect_error("CREATE ROLE c", "42501", "line 1: the file does not manage");
	expect_error("MANAGE ROLES LIKE 'a%'; GRANT READ ON ALL KEYS TO b_read",
				 "42501", "line 1");
	expect_error(
		"MANAGE ROLES LIKE 'a%'; ALTER ROLE b_read LIMIT 1 ON PREFIX ''",
		"42501", "line 1");
	expect_error("MANAGE ROLES LIKE 'a%'; GRANT root TO ann", "42501",
				 "line 1");
	expect_error("MANAGE ROLES LIKE 'a%'; CREATE USER eve IN ROLE root",
				 "42501", "line 1");
}

static void
test_a_file_changes_only_its_users(void **state)
{
	assert_true(apply(TWO_TEAMS));
	assert_true(apply("MANAGE USERS LIKE 'b%'; GRANT a_write TO bob"));
	assert_true(has_role("bob", "a_write") && !has_role("bob", "b_read"));
	assert_true(has_role("ann", "b_read"));
	expect_error("MANAGE USERS LIKE 'b%'; GRANT root TO bob, ann", "42501",
				 "line 1");

	/* a user is never dropped */
	assert_true(apply("MANAGE USERS LIKE 'b%'"));
	assert_int_equal(auth_user(store_draft(), B("bob"))->nroles, 0);
}

static void
test_no_file_locks_root_out(void **state)
{
	PermBatch changes;

	expect_error("MANAGE ROLES LIKE '%'", "0LP01", "the file would revoke");
	expect_error("MANAGE USERS LIKE 'r%'", "0LP01", "the file would revoke");
	expect_error("MANAGE ROLES LIKE '%'; GRANT root TO root;\n"
				 "GRANT root TO root UNTIL '2999-01-01'",
				 "0LP01", "line 2");
	assert_false(permfile_read_initial(B("MANAGE ROLES LIKE '%'"), true, mcx,
									   &changes, &error));
}

static void
test_a_grant_that_has_ended_is_left_out(void **state)
{
	const char *file = "MANAGE USERS LIKE 'ann'; CREATE USER ann;"
					   "GRANT root TO ann UNTIL '2023-11-14T22:13:20Z'";
	PermBatch changes;

	assert_true(apply(file));
	assert_false(has_role("ann", "root"));
	assert_false(apply(file));

	/* all members of a new cluster must begin with the same state */
	assert_true(permfile_read_initial(bytes_from_cstr(file), false, mcx,
									  &changes, &error));
	assert_int_equal(changes.users[0].roles[0].until_s, T0);
}

static void
test_the_id_of_a_plan(void **state)
{
	const Statement s = {.value = B(TWO_TEAMS)};
	Report report = {.mcx = mcx, .ncolumns = 2};
	const char *id;
	LogOp op;

	assert_true(permplan_explain(store_draft(), &s, &report, &error));
	id = (const char *) report.values[report.nvalues - 1].text.data;
	assert_true(plan(TWO_TEAMS "-- a comment", id, &op));
	assert_false(plan(TWO_TEAMS "CREATE ROLE c", id, &op));
	add_user("eve");
	assert_false(plan(TWO_TEAMS, id, &op));
	assert_string_equal(error.sqlstate, "40001");
}

/* ---- ASSERT, and errors ---- */

static void
test_assertions(void **state)
{
	static const struct
	{
		const char *text;
		const char *culprit; /* NULL: the assertion holds */
	} cases[] = {
		{"ASSERT a_read, root CAN READ PREFIX '/a/x'", NULL},
		{"ASSERT a_read CAN READ PREFIX '/a'", "a_read"},
		{"ASSERT a_read CAN READWRITE KEY '/a/x'", "a_read"},
		{"ASSERT a_read, b_read CAN READ KEY '/a/x'", "b_read"},
		{"ASSERT a_write, b_read CANNOT READ PREFIX '/a/'", NULL},
		{"ASSERT b_read CANNOT READ PREFIX '/'", "b_read"},
		{"ASSERT a_write CANNOT READWRITE KEY '/a/x'", "a_write"},
		{"ASSERT clav_snapshot CANNOT READ KEY 'k'", "clav_snapshot"},
		{"ASSERT ONLY a_read, root CAN READ PREFIX '/a/'", NULL},
		{"ASSERT ONLY a_read CAN READ PREFIX '/a/'", "root"},
		{"ASSERT ONLY a_read, root CAN READ PREFIX '/'", "b_read"},
		{"ASSERT ONLY a_read, root CAN READ PREFIX '/a/'; GRANT clav_snapshot TO bob",
		 "clav_snapshot"},
		{"ASSERT b_read CANNOT WRITE KEY 'k'; GRANT WRITE ON ALL KEYS TO b_read",
		 "b_read"},
	};
	LogOp op;

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		const char *file = mcx_printf(mcx, "%s\n%s", TWO_TEAMS, cases[i].text);

		if (cases[i].culprit == NULL)
			assert_true(plan(file, "", &op));
		else
			expect_error(file, "P0004",
						 mcx_printf(mcx,
									"line 2: assertion failed: the role \"%s\"",
									cases[i].culprit));
	}

	/* an assertion also sees the roles that the file does not manage */
	assert_true(apply(TWO_TEAMS));
	expect_error("ASSERT ONLY root CAN READ KEY '/b/x'", "P0004", "line 1");
	expect_error("ASSERT typo CANNOT READ KEY 'k'", "42704", "line 1");
}

static void
test_errors_name_their_line(void **state)
{
	static const char *const cases[][2] = {
		{"GRANT GRANT GRANT", "42601"},
		{"CREATE ROLE \"open", "42601"},
		{"CREATE USER u PASSWORD 'secret'", "42601"},
		{"REVOKE r FROM root", "42601"},
		{"DROP ROLE r", "42601"},
		{"EXPLAIN GRANT r TO root", "42601"},
		{"AUTH DISABLE", "42601"},
		{"SELECT 1", "42601"},
		{"CREATE USER E'\\xff'", "22021"},
		{"GRANT r TO root UNTIL '8 hours'", "22007"},
		{"GRANT r TO root UNTIL 'now'", "22007"},
		{"GRANT r TO root UNTIL 'soon'", "22007"},
		{"GRANT r TO root; GRANT r TO root UNTIL '2999-01-01'", "42710"},
		{"GRANT r TO root UNTIL '2001-01-01'; CREATE USER root IN ROLE r",
		 "42710"},
		{"ALTER ROLE r LIMIT 1 ON PREFIX 'p'; ALTER ROLE r LIMIT 2 ON PREFIX 'p'",
		 "42710"},
		{"GRANT r\nTO nobody", "42704"},
		{"GRANT READ ON KEY 'k' TO r2", "42704"},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		expect_error(
			mcx_printf(mcx,
					   "CREATE ROLE r; -- one; two\n"
					   "GRANT READ ON KEY 'a;\nb' TO r;\n"
					   "/* four\nfive */\n"
					   "  %s;\nMANAGE ROLES LIKE 'r_'; MANAGE ROLES LIKE 'r'",
					   cases[i][0]),
			cases[i][1], "line 6: ");
		assert_null(strstr(error.message, "secret"));
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		STORE_TEST(test_a_dump_describes_its_state),
		STORE_TEST(test_names_that_no_statement_can_have_are_left_alone),
		STORE_TEST(test_a_file_changes_only_its_roles),
		STORE_TEST(test_a_file_changes_only_its_users),
		STORE_TEST(test_no_file_locks_root_out),
		STORE_TEST(test_a_grant_that_has_ended_is_left_out),
		STORE_TEST(test_the_id_of_a_plan),
		STORE_TEST(test_assertions),
		STORE_TEST(test_errors_name_their_line),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
