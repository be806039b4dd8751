/*
 * t_module_policy.c
 *    Decisions about an identity that has a module's policy.
 */
#include "server.h"

/* this layer and below */
#include "authz/authorize.h"
#include "common/policy.h"

/* what the tests share */
#include "lease_keys.h"
#include "unit_auth.h"

static Buf policy;

static int
setup(void **state)
{
	unit_store_open();
	enable_auth();
	add_role("app");
	give_perm("app", PERM_READWRITE, B("a"), B("b"));
	add_user("alice");
	give_role("alice", "app");
	add_user("bob");
	give_role("bob", "app");
	buf_init(&policy, NULL);
	return 0;
}

static int
teardown(void **state)
{
	buf_free(&policy);
	unit_store_close();
	return 0;
}

static Identity
with_policy(const char *user)
{
	return (Identity) {.kind = IDENTITY_CN,
					   .user = bytes_from_cstr(user),
					   .policy = buf_bytes(&policy)};
}

static ErrCode
decide(const char *user, AccessOp op)
{
	const Identity identity = with_policy(user);

	return authorize(store_draft(), &identity,
					 &(AccessList) {.ops = &op, .n = 1});
}

static void
test_barred_administrator_sees_no_other_user(void **state)
{
	const AccessOp other = {.need = NEED_SELF_OR_ADMIN, .name = B("alice")};
	const AccessOp self = {.need = NEED_SELF_OR_ADMIN, .name = B("root")};

	assert_error(decide("root", other), ERR_NONE);
	policy_begin(&policy, 0);
	policy_add(&policy, POLICY_READ | POLICY_WRITE, B("\0"), B("\0"));
	assert_error(decide("root", other), ERR_PERMISSION_DENIED);
	assert_error(decide("root", self), ERR_NONE);
}

/* Where policies replace roles, the owner's roles prove nothing. */
static void
test_lease_of_another_user(void **state)
{
	const AccessOp attach = {.need = NEED_LEASE_WRITE,
							 .lease = 1,
							 .range = keyrange_make(B("a2"), BYTES_EMPTY)};

	hang(1, "a1");
	lease_set_owner(store_draft(), 1, B("bob"));
	assert_error(decide("alice", attach), ERR_NONE);
	policy_begin(&policy, POLICY_REPLACE_ROLES);
	policy_add(&policy, POLICY_ALLOW | POLICY_WRITE, B("a"), B("b"));
	assert_error(decide("alice", attach), ERR_PERMISSION_DENIED);
	assert_error(decide("bob", attach), ERR_NONE);
}

static void
test_denial_is_attributed_to_the_policy(void **state)
{
	AccessOp read = {.need = NEED_READ,
					 .range = keyrange_make(B("a1"), BYTES_EMPTY)};
	Identity alice;

	policy_begin(&policy, 0);
	policy_add(&policy, POLICY_READ, B("a1"), BYTES_EMPTY);
	alice = with_policy("alice");
	assert_true(authorize_policy_denies(store_draft(), &alice, &read));
	read.range.begin = B("z");
	assert_false(authorize_policy_denies(store_draft(), &alice, &read));
}

int
main(void)
{
#define TEST(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(test_barred_administrator_sees_no_other_user),
		TEST(test_lease_of_another_user),
		TEST(test_denial_is_attributed_to_the_policy),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
