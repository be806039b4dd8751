/*
 * t_permbatch.c
 *    LOGOP_PERMISSIONS changes all or nothing, and ends no watch needlessly.
 *
 * At first alice has the role `old`, which may read the keys from a to b.
 */
#include "server.h"

/* this layer and below */
#include "authstore/permbatch.h"
#include "authstore/readpermlog.h"
#include "authz/authorize.h"

/* what the tests share */
#include "unit_usage.h"

#define ROLES(...) \
	.roles = (RoleDef[]) {__VA_ARGS__}, \
	.nroles = lengthof(((RoleDef[]) {__VA_ARGS__}))
#define USERS(...) \
	.users = (UserDef[]) {__VA_ARGS__}, \
	.nusers = lengthof(((UserDef[]) {__VA_ARGS__}))
#define DROP(name) .dropped_roles = (Bytes[]) {B(name)}, .ndropped = 1

#define WATCHED {KEYRANGE_SPAN, B("a"), B("b")}
#define EMPTY_ROLE(name_) {.name = B(name_)}
#define READER(name_) \
	{.name = B(name_), .perms = &(RolePerm) {PERM_READ, WATCHED}, .nperms = 1}
#define USER(name, role, until_s) \
	{B(name), &(Membership) {B(role), until_s}, 1, 1}

static uint32_t ncalls; /* of the sink */

static void
count_user(void *arg, Bytes name, const UserEntry *entry)
{
	ncalls++;
}

static void
count_role(void *arg, Bytes name, const RoleEntry *entry)
{
	ncalls++;
}

static const AuthSink sink = {.on_user = count_user, .on_role = count_role};

static int
setup(void **state)
{
	(void) setup_store(state);
	add_user("alice");
	add_role("old");
	give_perm("old", PERM_READ, B("a"), B("b"));
	give_role("alice", "old");
	return 0;
}

/* The entry for the present state. */
static LogOp
plan(PermBatch changes)
{
	LogOp op = {.kind = LOGOP_PERMISSIONS};
	Buf text = {.mcx = mcx};

	permbatch_encode(&changes, &text);
	op.permissions.changes = buf_bytes(&text);
	permbatch_digest(store_draft(), op.permissions.digest);
	return op;
}

#define PLAN(...) plan((PermBatch) {__VA_ARGS__})

/* alice keeps her keys, but through another role */
static LogOp
plan_move(void)
{
	return PLAN(ROLES(READER("new")),
				USERS(USER("alice", "new", 0), USER("bob", "new", T0)),
				DROP("old"));
}

static void
check_refused(LogOp op, ErrCode expected)
{
	const StoreVersion before = *store_draft();
	uint8_t digests[2][PERMISSIONS_DIGEST_BYTES];

	permbatch_digest(store_draft(), digests[0]);
	ncalls = 0;
	assert_error(auth_apply(store_draft(), &op, &sink), expected);
	permbatch_digest(store_draft(), digests[1]);
	assert_memory_equal(digests[0], digests[1], PERMISSIONS_DIGEST_BYTES);
	assert_int_equal(store_draft()->auth_revision, before.auth_revision);
	assert_int_equal(store_draft()->nread_perm_changes,
					 before.nread_perm_changes);
	assert_int_equal(ncalls, 0);
}

static void
test_all_changes_are_one_revision(void **state)
{
	const StoreVersion *v = store_draft();
	const uint64_t revision = v->auth_revision;
	const uint64_t cred_rev = auth_user(v, B("alice"))->cred_rev;
	const LogOp op = plan_move();
	uint8_t phc[AUTH_MAX_PHC_BYTES];
	const UserEntry *user;

	ncalls = 0;
	assert_error(auth_apply(store_draft(), &op, &sink), ERR_NONE);
	assert_int_equal(ncalls, 4);
	assert_int_equal(v->auth_revision, revision + 1);
	assert_null(auth_role(v, B("old")));
	assert_true(
		role_find_perm(auth_role(v, B("new")), &(KeyRange) WATCHED, NULL));

	user = auth_user(v, B("alice"));
	assert_true(user->nroles == 1 && user_has_role(user, B("new")));
	assert_int_equal(user->cred_rev, cred_rev);
	assert_true(bytes_equal(user_phc(user, phc), B("$phc")));

	/* no token of an earlier bob is valid for the new one */
	user = auth_user(v, B("bob"));
	assert_int_equal(user->cred_rev, revision + 1);
	assert_int_equal(user->phc_len, 0);
	assert_int_equal(user->first_end_s, T0);
	check_refused(op, ERR_PLAN_OUTDATED);
}

static void
test_each_change_but_a_password_outdates_a_plan(void **state)
{
	const LogOp others[] = {
		op_user(LOGOP_USER_ADD, B("carol"), B("$phc"), false),
		op_role(LOGOP_ROLE_ADD, B("idle")),
		op_grant(LOGOP_USER_GRANT_ROLE, B("carol"), B("idle")),
		op_until(B("carol"), B("idle"), T0),
		op_until(B("carol"), B("idle"), T0 + 1),
		op_perm(LOGOP_ROLE_GRANT_PERMISSION, B("old"), PERM_WRITE, B("a"),
				B("b")),
	};
	LogOp op;

	for (size_t i = 0; i < lengthof(others); i++)
	{
		op = plan_move();
		apply_ok(others[i]);
		check_refused(op, ERR_PLAN_OUTDATED);
	}
	op = plan_move();
	apply_ok(op_user(LOGOP_USER_CHANGE_PASSWORD, B("alice"), B("$n"), false));
	apply_ok(op);
}

static void
test_malformed_changes(void **state)
{
	const ErrCode invalid = ERR_INVALID_AUTH_MGMT;
	LogOp op = plan_move();
	const Bytes whole = op.permissions.changes;
	Buf longer = {.mcx = mcx};

	for (size_t len = 0; len < whole.len; len++)
	{
		op.permissions.changes =
			mcx_bytes_dup(mcx, bytes_make(whole.data, len));
		check_refused(op, invalid);
	}
	buf_append(&longer, whole.data, whole.len);
	buf_put_u8(&longer, 0);
	op.permissions.changes = buf_bytes(&longer);
	check_refused(op, invalid);

	check_refused(PLAN(ROLES(READER("b"), READER("a"))), invalid);
	check_refused(PLAN(ROLES(READER("a"), READER("a"))), invalid);
	check_refused(PLAN(ROLES(READER(""))), invalid);
	check_refused(PLAN(USERS(USER("b", "old", 0), USER("a", "old", 0))),
				  invalid);
	check_refused(PLAN(ROLES(READER("old")), DROP("old")), invalid);
}

/* Each entry begins with a valid change, which must not be made either. */
static void
test_unknown_roles(void **state)
{
	check_refused(PLAN(ROLES(READER("new")), DROP("none")), ERR_ROLE_NOT_FOUND);
	check_refused(PLAN(ROLES(READER("new")),
					   USERS(USER("alice", "new", 0), USER("bob", "none", 0))),
				  ERR_ROLE_NOT_FOUND);

	/* no user keeps a dropped role, which another role could replace later */
	apply_ok(PLAN(USERS(USER("bob", "old", 0)), DROP("old")));
	assert_int_equal(auth_user(store_draft(), B("alice"))->nroles, 0);
	assert_int_equal(auth_user(store_draft(), B("bob"))->nroles, 0);
}

static void
test_root_keeps_the_role_root(void **state)
{
	const LogOpKind modes[] = {LOGOP_AUTH_ENABLE, LOGOP_AUTH_PERMISSIVE};

	add_role("root");
	for (size_t i = 0; i < lengthof(modes); i++)
	{
		apply_ok(op_plain(modes[i]));
		check_refused(PLAN(ROLES(READER("new")), USERS(USER("root", "new", 0))),
					  ERR_INVALID_AUTH_MGMT);
		check_refused(PLAN(USERS(USER("root", "root", T0))),
					  ERR_INVALID_AUTH_MGMT);
		check_refused(PLAN(DROP("root")), ERR_INVALID_AUTH_MGMT);
	}
}

/* Does a watch of alice go on that has seen no state after `since`? */
static bool
watch_goes_on(uint64_t since)
{
	const Identity alice = {.kind = IDENTITY_CN, .user = B("alice")};

	return authorize_read_since(store_draft(), since, &alice,
								&(KeyRange) WATCHED);
}

static void
test_a_watch_follows_its_keys_to_another_role(void **state)
{
	uint64_t since = store_draft()->nread_perm_changes;

	apply_ok(plan_move());
	assert_true(watch_goes_on(since));

	/* the keys move between two roles that alice has, in both directions */
	add_role("old");
	give_role("alice", "old");
	since = store_draft()->nread_perm_changes;
	apply_ok(PLAN(ROLES(EMPTY_ROLE("new"), READER("old"))));
	assert_true(watch_goes_on(since));
	since = store_draft()->nread_perm_changes;
	apply_ok(PLAN(ROLES(READER("new"), EMPTY_ROLE("old"))));
	assert_true(watch_goes_on(since));
}

static void
test_a_watch_ends_if_it_missed_a_gap(void **state)
{
	uint64_t since = store_draft()->nread_perm_changes;

	apply_ok(PLAN(ROLES(EMPTY_ROLE("old"))));
	assert_false(watch_goes_on(since));
	apply_ok(PLAN(ROLES(READER("old"))));
	assert_false(watch_goes_on(since));

	since = store_draft()->nread_perm_changes;
	apply_ok(PLAN(USERS({.name = B("alice")})));
	apply_ok(PLAN(USERS(USER("alice", "old", 0))));
	assert_false(watch_goes_on(since));
}

static void
test_a_watch_survives_changes_that_take_nothing(void **state)
{
	const uint64_t since = store_draft()->nread_perm_changes;

	apply_ok(PLAN(ROLES(EMPTY_ROLE("new"))));
	apply_ok(PLAN(ROLES(READER("old"))));
	assert_true(watch_goes_on(since));
}

static void
test_no_store_memory_leaks(void **state)
{
	size_t used;

	readpermlog_clear(store_draft());
	used = settled_bytes();
	for (int i = 0; i < 50; i++)
	{
		apply_ok(plan_move());
		if (i % 2 == 0)
			store_publish();
		apply_ok(PLAN(ROLES({.name = B("new")})));
		apply_ok(PLAN(ROLES(READER("old")), USERS(USER("alice", "old", 0)),
					  DROP("new")));
		apply_ok(op_user(LOGOP_USER_DELETE, B("bob"), BYTES_EMPTY, false));
	}
	readpermlog_clear(store_draft());
	assert_int_equal(settled_bytes(), used);
}

static void
test_predefined_role_exists_and_stays(void **state)
{
	apply_ok(PLAN(USERS(USER("bob", AUTH_ROLE_AUDITOR, 0))));
	add_role(AUTH_ROLE_AUDITOR);
	check_refused(PLAN(DROP(AUTH_ROLE_AUDITOR)), ERR_INVALID_AUTH_MGMT);
}

static void
count_calls(void *count, Bytes name, const UserEntry *entry)
{
	++*(int *) count;
}

static void
test_dropping_roles_rewrites_a_user_once(void **state)
{
	Bytes names[] = {B("x"), B("y"), B("z")};
	int count = 0;

	for (size_t i = 0; i < lengthof(names); i++)
	{
		add_role((const char *) names[i].data);
		give_role("alice", (const char *) names[i].data);
	}
	auth_apply_changes(store_draft(),
					   &(PermBatch) {.dropped_roles = names, .ndropped = 3},
					   &(AuthSink) {.on_user = count_calls, .arg = &count});
	assert_int_equal(count, 1);
	assert_false(user_has_role(auth_user(store_draft(), B("alice")), B("z")));
	assert_true(user_has_role(auth_user(store_draft(), B("alice")), B("old")));
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown_store)
		TEST(test_all_changes_are_one_revision),
		TEST(test_each_change_but_a_password_outdates_a_plan),
		TEST(test_malformed_changes),
		TEST(test_unknown_roles),
		TEST(test_root_keeps_the_role_root),
		TEST(test_a_watch_follows_its_keys_to_another_role),
		TEST(test_a_watch_ends_if_it_missed_a_gap),
		TEST(test_dropping_roles_rewrites_a_user_once),
		TEST(test_a_watch_survives_changes_that_take_nothing),
		TEST(test_no_store_memory_leaks),
		TEST(test_predefined_role_exists_and_stays),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
