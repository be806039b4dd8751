/*
 * t_readpermlog.c
 *    The log of permissions against a watch that sees every state.
 */
#include "common/dataformat.h"
#include "unit_auth.h"

/* this layer and below */
#include "authstore/readpermlog.h"
#include "authz/authorize.h"
#include "authz/permmodel.h"

static const Identity alice = {.kind = IDENTITY_CN,
							   .user = {(const uint8_t *) "alice", 5}};
static const KeyRange watched = {
	KEYRANGE_SPAN, {(const uint8_t *) "b", 1}, {(const uint8_t *) "d", 1}};

static bool
is_readable(void)
{
	AccessOp read = {.need = NEED_READ, .range = watched};

	return authorize(store_draft(), &alice,
					 &(AccessList) {.ops = &read, .n = 1}) == ERR_NONE;
}

static bool
was_readable(uint64_t since)
{
	return authorize_read_since(store_draft(), since, &alice, &watched);
}

/* The draft, as if all changes had been evicted from the log. */
static StoreVersion
overflowed(void)
{
	StoreVersion v = *store_draft();

	v.last_evicted = v.nread_perm_changes;
	v.read_perm_log = (CowTree) {0};
	return v;
}

/*
 * Grants are frequent enough that the range is readable for much of the time.
 */
static LogOp
random_op(void)
{
	static const char *const roles[] = {"r", "s", "t"};
	static const char keys[] = "abcdef";
	Bytes user = bytes_from_cstr(unit_random(4) ? "alice" : "bob");
	Bytes role = bytes_from_cstr(roles[unit_random(lengthof(roles))]);
	uint32_t begin = unit_random(4);
	Bytes key = bytes_make(keys + begin, 1);
	Bytes end = bytes_make(keys + begin + 1 + unit_random(2), 1);
	uint32_t n = unit_random(100);

	if (n < 25)
		return op_grant(LOGOP_USER_GRANT_ROLE, user,
						n == 0 ? B(AUTH_ROOT_ROLE) : role);
	if (n < 40)
		return op_grant(LOGOP_USER_REVOKE_ROLE, user,
						n < 28 ? B(AUTH_ROOT_ROLE) : role);
	if (n < 75)
		return op_perm(n < 60 ? LOGOP_ROLE_GRANT_PERMISSION :
								LOGOP_ROLE_REVOKE_PERMISSION,
					   role, unit_random(3), key, end);
	if (n < 83)
		return op_role(n == 75 ? LOGOP_ROLE_DELETE : LOGOP_ROLE_ADD, role);
	if (n < 93)
		return op_user(n == 83 ? LOGOP_USER_DELETE : LOGOP_USER_ADD, user,
					   BYTES_EMPTY, true);
	return op_plain(n == 93 ? LOGOP_AUTH_DISABLE : LOGOP_AUTH_ENABLE);
}

/* GRANT or REVOKE of keys or roles, or seldom DROP ROLE. */
static void
apply_random_statement(void)
{
	static const PermStatementKind kinds[] = {
		PERMSTATEMENT_GRANT_ROLE, PERMSTATEMENT_REVOKE_ROLE,
		PERMSTATEMENT_GRANT_KEYS, PERMSTATEMENT_REVOKE_KEYS};
	static const char *const roles[] = {"\1r", "\1s", "\1t", "\1r\1t"};
	static const char keys[] = "abcdef";
	MemContext *scratch = mcx_create(NULL, "statement");
	const uint32_t kind = unit_random(lengthof(kinds));
	const uint32_t begin = unit_random(4);
	PermStatement s = {
		.kind = kinds[kind],
		.users = kind < 2 ? B("\5alice") : BYTES_EMPTY,
		.roles = bytes_from_cstr(roles[unit_random(lengthof(roles))]),
		.access = 1 + unit_random(3),
		.keys = keyrange_make(bytes_make(keys + begin, 1),
							  bytes_make(keys + begin + 2, 1)),
	};

	if (s.users.len == 0 && unit_random(50) == 0)
		s.kind = PERMSTATEMENT_DROP_ROLE;
	(void) permmodel_apply(store_draft(), &s, NULL, scratch);
	mcx_destroy(scratch);
}

static void
test_no_gap_is_missed(void **state)
{
	unsigned ngaps = 0;
	unsigned nunbroken = 0;
	unsigned nneedless = 0;
	unsigned nsurvivors = 0;
	StoreVersion v;

	unit_seed(1);
	unit_store_open();
	enable_auth();
	for (int round = 0; round < 20000; round++)
	{
		uint64_t since = store_draft()->nread_perm_changes;
		bool has_watch = is_readable();
		bool has_gap = false;

		for (uint32_t n = 1 + unit_random(8); n > 0; n--)
		{
			LogOp op = random_op();

			if (unit_random(3) == 0)
				apply_random_statement();
			else
				(void) auth_apply(store_draft(), &op, NULL);
			has_gap |= !is_readable();
		}
		store_publish();
		store_reclaim();
		if (!has_watch || !is_readable())
			continue;
		assert_false(has_gap && was_readable(since));
		v = overflowed();
		if (v.last_revocation > since &&
			authorize_read_since(&v, since, &alice, &watched))
		{
			assert_false(has_gap);
			nsurvivors++;
		}
		ngaps += has_gap;
		nunbroken += !has_gap;
		nneedless += !has_gap && !was_readable(since);
	}
	assert_true(ngaps > 100);
	assert_true(nsurvivors > 100);
	assert_true(nneedless < nunbroken / 5);
	unit_store_close();
}

static void
test_history_is_bounded(void **state)
{
	uint64_t since;

	unit_store_open();
	enable_auth();
	add_user("alice");
	add_user("bob");
	add_role("r");
	give_role("alice", "r");
	give_perm("r", PERM_READ, B("a"), B("z"));
	since = store_draft()->nread_perm_changes;
	for (int i = 0; i < 10000; i++)
		give_perm("r", PERM_READ, bytes_make(&i, sizeof(i)), BYTES_EMPTY);
	assert_true(store_draft()->read_perm_log.nitems < 10000);
	assert_true(was_readable(since));

	give_role("bob", "r");
	apply_ok(op_grant(LOGOP_USER_REVOKE_ROLE, B("bob"), B("r")));
	assert_false(was_readable(since));
	assert_true(was_readable(store_draft()->nread_perm_changes - 1000));
	unit_store_close();
}

/* One bit for each key of random_op() that alice may read. */
static unsigned
readable_keys(void)
{
	unsigned keys = 0;

	for (char key = 'a'; key <= 'f'; key++)
	{
		AccessOp read = {.need = NEED_READ,
						 .range =
							 keyrange_make(bytes_make(&key, 1), BYTES_EMPTY)};

		if (authorize(store_draft(), &alice,
					  &(AccessList) {.ops = &read, .n = 1}) == ERR_NONE)
			keys |= 1u << (key - 'a');
	}
	return keys;
}

/* A cursor must end if its user has lost a key, even for a moment. */
static void
test_no_revocation_is_missed(void **state)
{
	unsigned nlosses = 0;

	unit_seed(2);
	unit_store_open();
	enable_auth();
	for (int round = 0; round < 5000; round++)
	{
		const uint64_t since = store_draft()->nread_perm_changes;
		const unsigned before = readable_keys();
		bool has_lost = false;
		Buf roles = {0};

		readpermlog_put_roles(store_draft(), &alice, &roles);
		for (uint32_t n = 1 + unit_random(4); n > 0; n--)
		{
			LogOp op = random_op();

			if (unit_random(3) == 0)
				apply_random_statement();
			else
				(void) auth_apply(store_draft(), &op, NULL);
			has_lost |= (before & ~readable_keys()) != 0;
		}
		store_publish();
		store_reclaim();
		if (has_lost)
		{
			const StoreVersion v = overflowed();

			assert_true(readpermlog_has_revocation(store_draft(), since, &alice,
												   buf_bytes(&roles)));
			assert_true(readpermlog_has_revocation(&v, since, &alice,
												   buf_bytes(&roles)));
		}
		buf_free(&roles);
		nlosses += has_lost;
	}
	assert_true(nlosses > 100);
	unit_store_close();
}

/*
 * Grants and the losses of others end no cursor.
 */
static void
test_revocations_of_others(void **state)
{
	const Identity eve = {
		.kind = IDENTITY_MODULE, .user = B("eve"), .roles = B("\1\0\0\0s")};
	uint64_t since;

	unit_store_open();
	enable_auth();
	add_user("alice");
	add_user("bob");
	add_role("r");
	add_role("s");
	since = store_draft()->nread_perm_changes;
	give_role("alice", "r");
	give_role("bob", "r");
	give_perm("s", PERM_READ, B("a"), B("z"));
	apply_ok(op_grant(LOGOP_USER_REVOKE_ROLE, B("bob"), B("r")));
	assert_false(
		readpermlog_has_revocation(store_draft(), since, &eve, eve.roles));
	apply_ok(op_perm(LOGOP_ROLE_REVOKE_PERMISSION, B("s"), PERM_READ, B("a"),
					 B("z")));
	assert_true(
		readpermlog_has_revocation(store_draft(), since, &eve, eve.roles));
	assert_false(readpermlog_has_revocation(store_draft(), since, &alice,
											B("\1\0\0\0r")));
	for (int i = 0; i < 10000; i++)
		readpermlog_add(store_draft(), (ReadPermChange) {.is_grant = true});
	assert_true(
		readpermlog_has_revocation(store_draft(), since, &eve, eve.roles));
	unit_store_close();
}

/* Dropping the record leaves a valid identity, and no user to show a change. */
static void
test_overflow_hides_no_dropped_record(void **state)
{
	const Identity bob = {.kind = IDENTITY_MODULE,
						  .user = B("sso:bob"),
						  .roles = B("\1\0\0\0s"),
						  .is_qualified = true};
	Buf roles = {0};
	StoreVersion v;
	uint64_t since;

	unit_store_open();
	store_draft()->format = DATA_FORMAT_QUALIFIED_NAMES;
	enable_auth();
	add_user("sso:bob");
	add_role("r");
	add_role("s");
	give_role("sso:bob", "r");
	give_perm("r", PERM_READ, B("a"), B("z"));
	since = store_draft()->nread_perm_changes;
	readpermlog_put_roles(store_draft(), &bob, &roles);
	assert_true(bytes_equal(buf_bytes(&roles), B("\1\0\0\0r\1\0\0\0s")));

	apply_ok(op_user(LOGOP_USER_DELETE_EXTERNAL, bob.user, BYTES_EMPTY, false));
	v = overflowed();
	assert_true(readpermlog_has_revocation(&v, since, &bob, buf_bytes(&roles)));
	assert_false(authorize_read_since(&v, since, &bob, &watched));

	/* a watch must not see what was written while the grant was gone */
	add_user("sso:bob");
	give_role("sso:bob", "r");
	v = overflowed();
	assert_true(authorize_read_since(&v, v.nread_perm_changes, &bob, &watched));
	assert_false(authorize_read_since(&v, since, &bob, &watched));
	assert_false(authorize_read_since(store_draft(), since, &bob, &watched));
	buf_free(&roles);
	unit_store_close();
}

/* After an overflow, only the changes of a user's own roles count. */
static void
test_overflow_spares_others(void **state)
{
	Identity eve = {.kind = IDENTITY_MODULE, .user = B("eve")};
	Buf roles = {0};
	uint64_t since;

	role_names_add(&roles, B(AUTH_ROLE_CONSOLE));
	role_names_add(&roles, B("r"));
	eve.roles = buf_bytes(&roles);
	unit_store_open();
	enable_auth();
	add_user("alice");
	add_role("r");
	add_role("s");
	give_role("alice", "r");
	give_perm("r", PERM_READ, B("a"), B("z"));
	since = store_draft()->nread_perm_changes;
	for (int i = 0; i < 5000; i++)
	{
		give_perm("s", PERM_READ, B("a"), B("z"));
		apply_ok(op_perm(LOGOP_ROLE_REVOKE_PERMISSION, B("s"), PERM_READ,
						 B("a"), B("z")));
	}
	assert_true(store_draft()->last_evicted > since);
	assert_true(was_readable(since));
	assert_true(authorize_read_since(store_draft(), since, &eve, &watched));
	assert_false(
		readpermlog_has_revocation(store_draft(), since, &eve, eve.roles));

	/* the role had keys in between, and looks the same as before */
	add_role(AUTH_ROLE_CONSOLE);
	give_perm(AUTH_ROLE_CONSOLE, PERM_READ, B("A"), B("Z"));
	apply_ok(op_role(LOGOP_ROLE_DELETE, B(AUTH_ROLE_CONSOLE)));
	assert_true(
		readpermlog_has_revocation(store_draft(), since, &eve, eve.roles));
	buf_free(&roles);
	unit_store_close();
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_no_gap_is_missed),
		cmocka_unit_test(test_history_is_bounded),
		cmocka_unit_test(test_no_revocation_is_missed),
		cmocka_unit_test(test_revocations_of_others),
		cmocka_unit_test(test_overflow_hides_no_dropped_record),
		cmocka_unit_test(test_overflow_spares_others),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
