/*
 * t_permfile.c
 *    Files of permissions: a dump describes its state, MANAGE and a scope bound what a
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

/* EXPLAIN, and then APPLY with the id that it gave. */
static bool
review(Statement s, LogOp *op)
{
	Report report = {.mcx = mcx, .ncolumns = 2};
	const ConsoleValue *last;

	if (!permplan_explain(store_draft(), &s, &report, &error))
		return false;
	last = &report.values[report.nvalues - 2];
	s.name = bytes_equal_cstr(last[0].text, "plan") ?
				 (const char *) last[1].text.data :
				 "";
	return permplan_make_entry(store_draft(), &s, mcx, op, &error);
}

/* id: empty for none; NULL: that of a new plan */
static bool
plan(const char *file, const char *id, LogOp *op)
{
	const Statement s = {.files = &(PermText) {.text = bytes_from_cstr(file)},
						 .nfiles = 1,
						 .name = id};

	return id == NULL ? review(s, op) :
						permplan_make_entry(store_draft(), &s, mcx, op, &error);
}

/* The same for a whole statement, which is reviewed. */
static bool
plan_statement(const char *text, LogOp *op)
{
	const Statement *s = sql_parse(bytes_from_cstr(text), NULL, 0, mcx, &error);

	return s != NULL && review(*s, op);
}

/* Returns true if the file has changed something. */
static bool
apply(const char *file)
{
	LogOp op;

	if (!plan(file, NULL, &op))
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
	const Statement s = {.files = &(PermText) {.text = B(TWO_TEAMS)},
						 .nfiles = 1};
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

static void
test_dropping_a_held_role_needs_a_plan(void **state)
{
	Buf reports = {.mcx = mcx};
	Buf roles = {.mcx = mcx};
	LogOp op;

	assert_true(apply(TWO_TEAMS "CREATE ROLE idle, ldap"));
	assert_false(plan("MANAGE ROLES LIKE 'b%'", "", &op));
	assert_string_equal(
		error.message,
		"the role b_read is dropped, but is held by ann and 1 more");
	assert_true(plan("MANAGE ROLES LIKE 'b%'", NULL, &op));
	assert_true(plan("MANAGE ROLES LIKE 'idle'", "", &op));

	role_names_add(&roles, B("ldap"));
	put_use(&reports, USAGE_OF_USER, B("eve"), buf_bytes(&roles),
			use_of(USAGE_LOGIN, KEYRANGE_ALL, T0));
	usage_apply(&(UsageChange) {store_draft(), ignore_row, NULL},
				buf_bytes(&reports));
	assert_false(plan("MANAGE ROLES LIKE 'ldap'", "", &op));
	assert_string_equal(error.sqlstate, "55000");
}

/* ---- several files ---- */

#define FILE_A \
	"$$MANAGE ROLES LIKE 'a\\_%'; CREATE ROLE a_rw; CREATE USER ann IN ROLE a_rw;" \
	"GRANT READ ON PREFIX '/a/' TO a_rw;\nASSERT ONLY a_rw, root CAN READ PREFIX '/a/'$$ FROM 'a.sql'"

static void
test_files_are_planned_together(void **state)
{
	static const char *const cases[][2] = {
		{"MANAGE ROLES LIKE 'b'; CREATE ROLE b; GRANT b TO ann", NULL},
		{"MANAGE USERS LIKE 'ann'; GRANT a_rw TO ann", NULL},
		{"MANAGE ROLES LIKE 'b'; CREATE ROLE b; GRANT READ ON KEY '/a/x' TO b",
		 "a.sql: line 2: assertion failed: the role \"b\""},
		{"MANAGE ROLES LIKE '_\\_rw'",
		 "b.sql: another file describes the role \"a_rw\""},
		{"MANAGE USERS LIKE 'ann'",
		 "b.sql: another file describes the roles of the user \"ann\""},
		{"MANAGE USERS LIKE 'bob'; CREATE USER bob IN ROLE a_rw",
		 "a.sql: another file describes the roles of the user \"bob\""},
		{"GRANT READ ON KEY 'k' TO a_rw",
		 "b.sql: line 1: the file does not manage"},
		{"", "b.sql: the file contains no statements"},
	};
	LogOp op;

	for (size_t i = 0; i < 2 * lengthof(cases); i++)
	{
		const char *b = mcx_printf(mcx, "$$%s$$ FROM 'b.sql'", cases[i / 2][0]);
		const char *message = cases[i / 2][1];
		const bool is_planned =
			plan_statement(mcx_printf(mcx, "APPLY PERMISSIONS %s, %s",
									  i % 2 ? b : FILE_A, i % 2 ? FILE_A : b),
						   &op);

		if (message == NULL ?
				!is_planned :
				is_planned ||
					!bytes_has_prefix(bytes_from_cstr(error.message), message))
			fail_msg("%s for %s", is_planned ? "no error" : error.message, b);
	}
}

/* ---- scopes ---- */

/* The first three of each list are inside the scope. */
static const char *const some_roles[] = {
	"pay_a", "pay_b", "pay_c", "payroll", "pay", "root", "clav_snapshot"};
static const char *const some_users[] = {"pay_x",	  "pay_y", "pay_z",
										 "payroll_x", "ann",   "root"};
static const char *const some_keys[] = {
	"PREFIX '/pay/'",	 "KEY '/pay/k'", "RANGE '/pay/k' TO '/pay0'",
	"PREFIX '/pay'",	 "KEY '/pay0'",	 "RANGE '/pay/k' TO '/pay0x'",
	"FROM KEY '/pay/z'", "ALL KEYS"};
static const char *const probes[] = {"/a",	  "/pay",		"/pay.",
									 "/pay0", "/payroll/k", "z",
									 "/pay/", "/pay/k",		"/pay/z"};

/* One of the first three, but sometimes any. */
#define MOSTLY_INSIDE(array) \
	(array)[unit_random(unit_random(10) == 0 ? lengthof(array) : 3)]

/* Statements that fill whichever of the roles a file manages. */
static const char *
random_statements(void)
{
	static const char *const accesses[] = {"READ", "WRITE", "READWRITE"};
	Buf text = {.mcx = mcx};

	for (uint32_t n = unit_random(8); n > 0; n--)
	{
		const char *role = MOSTLY_INSIDE(some_roles);
		const char *user = MOSTLY_INSIDE(some_users);
		const char *access = accesses[unit_random(lengthof(accesses))];
		const uint32_t kind = unit_random(8);

		if (unit_random(4) > 0)
			buf_printf(&text, "MANAGE ROLES LIKE '%s'; CREATE ROLE %s;", role,
					   role);
		if (kind < 3)
			buf_printf(&text, "GRANT %s ON %s TO %s;", access,
					   MOSTLY_INSIDE(some_keys), role);
		else if (kind < 6)
			buf_printf(&text, "CREATE USER %s; GRANT %s TO %s%s;", user, role,
					   user, kind == 5 ? " UNTIL '2999-01-01'" : "");
		else
			buf_printf(&text, "MANAGE %s LIKE '%s';", n % 2 ? "ROLES" : "USERS",
					   n % 3 ? "pay_%" : "pay\\_%");
	}
	return mcx_printf(mcx, "%.*sASSERT root CAN READ KEY 'k'", (int) text.len,
					  text.len > 0 ? (char *) text.data : "");
}

/*
 * The oracle: all that must stay as it is, as a text.  For each user this is
 * every role through which a probe is reached, with the role's end.
 * The scope's keys are left out for its roles, and its shared role "pay" for
 * its users.  Another user's membership in a role of the scope is on a line
 * that begins with "member of", and the access of its own users through its
 * roles on lines that begin with "revocable".
 */
static const char *
access_outside(void)
{
	const PermModel model = permmodel_load(store_draft(), mcx);
	const char *shared = dump("pay");
	const char *members = strstr(shared, "CREATE USER");
	Buf text = {.mcx = mcx};

	for (const UserDef *user = model.users; user < model.users + model.nusers;
		 user++)
	{
		const bool is_inside = bytes_has_prefix(user->name, "pay_");

		if (!is_inside)
			buf_printf(&text, "user %.*s\n", (int) user->name.len,
					   user->name.data);
		for (uint32_t i = 0; i < user->nroles; i++)
		{
			const Bytes name = user->roles[i].role;
			const RoleDef *role = permmodel_role(&model, name);
			const char *held =
				mcx_printf(mcx, "%.*s %.*s %" PRId64, (int) user->name.len,
						   user->name.data, (int) name.len, name.data,
						   user->roles[i].until_s);

			if (is_inside && bytes_equal_cstr(name, "pay"))
				continue;
			if (!bytes_has_prefix(name, "pay_"))
				buf_printf(&text, "%s\n", held);
			else if (!is_inside)
				buf_printf(&text, "member of %.*s: %s\n", (int) name.len,
						   name.data, held);
			for (size_t j = 0; role != NULL && j < lengthof(probes); j++)
			{
				const Bytes key = bytes_from_cstr(probes[j]);

				if (bytes_has_prefix(name, "pay_") &&
					bytes_has_prefix(key, "/pay/"))
					continue;
				for (uint32_t k = 0; k < role->nperms; k++)
				{
					if (keyrange_contains(&role->perms[k].range, key))
						buf_printf(&text, "%s%s %s %u\n",
								   is_inside && bytes_has_prefix(name, "pay_") ?
									   "revocable " :
									   "",
								   held, probes[j], role->perms[k].perm_type);
				}
			}
		}
	}
	/* the definition of the shared role, without its members */
	buf_append(&text, shared,
			   members != NULL ? (size_t) (members - shared) : strlen(shared));
	/* a module may give these roles to anybody */
	return mcx_printf(mcx, "%.*s%s%s%s", (int) text.len, text.data,
					  dump("payroll"), dump("root"), dump("clav%"));
}

/*
 * Remove from access_outside() the memberships whose role no longer exists, and
 * the access through revocable memberships that have ended.
 */
static const char *
without_ended_memberships(const char *access)
{
	Buf text = {.mcx = mcx};

	for (const char *line = access, *end; *line != '\0'; line = end)
	{
		char user[16];
		char role[16];

		end = strchr(line, '\n') + 1;
		if (sscanf(line, "revocable %15s %15s", user, role) == 2 &&
			!role_names_contain(
				user_roles(auth_user(store_draft(), bytes_from_cstr(user))),
				bytes_from_cstr(role)))
			continue;
		if (sscanf(line, "member of %15[^:]", role) != 1 ||
			auth_role(store_draft(), bytes_from_cstr(role)) != NULL)
			buf_append(&text, line, (size_t) (end - line));
	}
	return mcx_strndup(mcx, text.data, text.len);
}

static void
test_no_scoped_file_changes_access_outside(void **state)
{
	uint32_t napplied = 0;
	uint32_t nrefused = 0;

	for (uint64_t seed = 1; seed <= 400; seed++)
	{
		unit_seed(seed);
		unit_store_close();
		unit_store_open();
		mcx_reset(mcx);
		(void) apply("MANAGE USERS LIKE 'root'; CREATE USER root IN ROLE root");
		for (int round = 0; round < 50; round++)
		{
			/* the administrator's own files leave odd states behind */
			const bool is_scoped = unit_random(5) > 0;
			const char *before = access_outside();
			const char *text = mcx_printf(
				mcx, "APPLY PERMISSIONS $$%s$$%s", random_statements(),
				is_scoped ?
					" WITHIN NAME PREFIX 'pay_', KEY PREFIX '/pay/', SHARED ROLE 'pay', SHARED ROLE 'root', SHARED ROLE 'clav_snapshot'" :
					"");
			LogOp op;

			if (!plan_statement(text, &op))
				nrefused += strstr(error.message, " scope") != NULL;
			else if (op.kind != 0)
			{
				apply_ok(op);
				napplied += is_scoped;
				if (is_scoped && strcmp(access_outside(),
										without_ended_memberships(before)) != 0)
					fail_msg("seed %" PRIu64 ": %s\nchanges\n%s\ninto\n%s",
							 seed, text, before, access_outside());
			}
		}
	}
	print_message("%u scoped files applied, %u refused\n", napplied, nrefused);
	assert_true(napplied > 1000 && nrefused > 1000);
}

static void
test_a_scope_is_literal_and_never_empty(void **state)
{
	LogOp op;

	assert_false(plan_statement("APPLY PERMISSIONS " FILE_A
								" WITHIN NAME PREFIX 'a', KEY PREFIX ''",
								&op));
	assert_string_equal(error.sqlstate, "22023");
	assert_false(plan_statement("APPLY PERMISSIONS " FILE_A
								" WITHIN NAME PREFIX '_', KEY PREFIX '/a/'",
								&op));
	assert_false(plan_statement(
		"APPLY PERMISSIONS " FILE_A " WITHIN KEY PREFIX '/a/'", &op));
	assert_false(plan_statement(
		"APPLY PERMISSIONS " FILE_A " WITHIN NAME PREFIX 'a'", &op));
	assert_true(plan_statement(
		"APPLY PERMISSIONS " FILE_A
		" WITHIN NAME PREFIX 'a_', KEY PREFIX '/b/', NAME PREFIX 'an', KEY PREFIX '/a/'",
		&op));

	/* changes that the generated files hardly ever make on their own */
	assert_true(apply(TWO_TEAMS));
	assert_false(plan_statement(
		"APPLY PERMISSIONS $$CREATE USER eve$$ WITHIN NAME PREFIX 'a'", &op));
	assert_non_null(strstr(error.message, "the user \"eve\""));
	assert_false(plan_statement(
		"APPLY PERMISSIONS $$MANAGE USERS LIKE 'ann'; GRANT a_read, a_write TO ann;"
		"GRANT b_read TO ann UNTIL '2999-01-01'$$ WITHIN NAME PREFIX 'a', KEY PREFIX '/a/'",
		&op));
	assert_non_null(strstr(error.message, "the role \"b_read\""));

	/* no prefix reaches the user root, or a predefined role */
	assert_false(plan_statement(
		"APPLY PERMISSIONS $$MANAGE ROLES LIKE 'r'; CREATE ROLE r; GRANT r TO root$$ WITHIN NAME PREFIX 'r'",
		&op));
	assert_non_null(strstr(error.message, "the user \"root\""));
	assert_false(plan_statement(
		"APPLY PERMISSIONS $$MANAGE USERS LIKE 'r'; CREATE USER r IN ROLE root$$ WITHIN NAME PREFIX 'r'",
		&op));
	assert_non_null(strstr(error.message, "predefined role"));
}

static void
test_a_shared_role_is_granted_but_never_changed(void **state)
{
	static const char *const rows[][2] = {
		/* a file, and a part of its error; "": it changes nothing */
		{"MANAGE USERS LIKE 'a%'; GRANT s, a_s TO ann", NULL},
		{"MANAGE USERS LIKE 'a%'; GRANT s TO ann UNTIL '2999-01-01'", NULL},
		{"MANAGE USERS LIKE 'a%'", NULL},
		{"MANAGE USERS LIKE 'a%'; GRANT s2 TO ann", "the role \"s2\""},
		{"MANAGE USERS LIKE 'a%'; GRANT root TO ann", "predefined"},
		{"MANAGE USERS LIKE 'bob'", ""},
		{"MANAGE USERS LIKE 'bob'; GRANT s, a_s TO bob", "the user \"bob\""},
		{"MANAGE ROLES LIKE 's'; CREATE ROLE s; GRANT s TO ann, bob", ""},
		{"MANAGE ROLES LIKE 's'; GRANT WRITE ON PREFIX '/s/' TO s",
		 "shared role"},
		{"MANAGE ROLES LIKE 'a_s'", ""},
		{"MANAGE ROLES LIKE 'a_s'; CREATE ROLE a_s; GRANT READ ON KEY '/a/k' TO a_s",
		 "shared role"},
	};

	assert_true(apply(
		"MANAGE ROLES LIKE '%s%'; CREATE ROLE s; CREATE ROLE s2; CREATE ROLE a_s;"
		"GRANT READ ON PREFIX '/s/' TO s; CREATE USER ann IN ROLE s; CREATE USER bob IN ROLE s"));
	for (size_t i = 0; i < lengthof(rows); i++)
	{
		LogOp op;
		const bool is_planned = plan_statement(
			mcx_printf(
				mcx,
				"APPLY PERMISSIONS $$%s$$ WITHIN NAME PREFIX 'a', KEY PREFIX '/a/', SHARED ROLE 's', SHARED ROLE 'a_s', SHARED ROLE 'root'",
				rows[i][0]),
			&op);

		if (rows[i][1] == NULL || rows[i][1][0] == '\0' ?
				!is_planned || (op.kind == 0) != (rows[i][1] != NULL) :
				is_planned || strstr(error.message, rows[i][1]) == NULL)
			fail_msg("%s for %s", is_planned ? "no error" : error.message,
					 rows[i][0]);
	}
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
		{"ALTER ROLE r LIMIT 1 ON PREFIX 'p'", "42601"},
		{"ALTER PREFIX 'p' LIMIT 1", "42601"},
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
		STORE_TEST(test_dropping_a_held_role_needs_a_plan),
		STORE_TEST(test_files_are_planned_together),
		STORE_TEST(test_no_scoped_file_changes_access_outside),
		STORE_TEST(test_a_scope_is_literal_and_never_empty),
		STORE_TEST(test_a_shared_role_is_granted_but_never_changed),
		STORE_TEST(test_assertions),
		STORE_TEST(test_errors_name_their_line),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
