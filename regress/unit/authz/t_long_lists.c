/*
 * t_long_lists.c
 *    The shortcuts for long lists of needs change no decision.
 *
 * The oracle checks one range at a time, and a lease key by key.
 */
#include "server.h"

/* this layer and below */
#include "authz/authorize.h"

/* what the tests share */
#include "lease_keys.h"
#include "unit_usage.h"

#define ROUNDS 100
#define NEEDS 400
#define LEASES 6

static const char *const names[] = {"ann", "bob", "eve"};

/* Few keys, so that ranges often touch.  Some directly follow another key. */
static Bytes
random_key(void)
{
	uint8_t *key = mcx_alloc0(mcx, 4);

	key[0] = (uint8_t) ('a' + unit_random(20));
	return bytes_make(key, unit_random(3) > 0 ? 1 : 2 + unit_random(2));
}

/* A key, a short or empty span, or rarely an open range. */
static KeyRange
random_range(void)
{
	const Bytes begin = random_key();
	Bytes end = random_key();

	if (unit_random(3) == 0)
		return keyrange_make(begin,
							 unit_random(16) == 0 ? OPEN_END : BYTES_EMPTY);
	while (abs(end.data[0] - begin.data[0] - 2) > 3)
		end = random_key();
	return keyrange_make(begin, end);
}

/* Users with two roles each, and leases with neighbouring keys. */
static void
fill_store(void)
{
	for (size_t i = 0; i < lengthof(names); i++)
	{
		add_role(names[i]);
		add_user(names[i]);
		for (int j = 0; j < 12; j++)
		{
			KeyRange range = random_range();

			if (!keyrange_is_empty(&range))
				give_range(names[i], (PermType) unit_random(3), range);
		}
	}
	for (size_t i = 0; i < 2 * lengthof(names); i++)
		give_role(names[i / 2], names[i % lengthof(names)]);
	for (int64_t id = 1; id <= LEASES; id++)
	{
		const uint32_t first = 'a' + unit_random(18);

		for (uint32_t n = 1 + unit_random(12); n > 0; n--)
			hang(id, (char[]) {(char) (first + unit_random(3)),
							   (char) unit_random(4), 0});
		if (id < LEASES)
			lease_set_owner(store_draft(), id,
							id > 1 ? bytes_from_cstr(names[id % 3]) :
									 B("unknown"));
	}
}

/* None, or one of any length that mostly allows. */
static Bytes
random_policy(void)
{
	Buf policy = {.mcx = mcx};

	if (unit_random(3) == 0)
		return BYTES_EMPTY;
	policy_begin(&policy, unit_random(3) > 0 ? POLICY_REPLACE_ROLES : 0);
	for (uint32_t n = unit_random(80); n > 0; n--)
	{
		KeyRange range = random_range();

		policy_add(&policy,
				   (uint8_t) (unit_random(4) |
							  (unit_random(12) > 0 ? POLICY_ALLOW : 0)),
				   range.begin, keyrange_wire_end(&range));
	}
	return buf_bytes(&policy);
}

/* Does the policy count instead of the roles? */
static bool
replaces_roles(Bytes policy)
{
	return policy.len > 0 && (policy.data[0] & POLICY_REPLACE_ROLES) != 0;
}

/* The oracle for NEED_READ and NEED_WRITE. */
static bool
permits_range(Bytes user, Bytes policy, AccessNeed need, KeyRange range)
{
	const uint8_t access = need == NEED_READ ? POLICY_READ : POLICY_WRITE;
	AccessOp op = {.need = need, .range = range};

	if (policy_denies(policy, access, &range))
		return false;
	if (replaces_roles(policy))
		return policy_allows(policy, access, &range);
	return authorize(store_draft(), &(Identity) {IDENTITY_CN, .user = user},
					 &(AccessList) {.ops = &op, .n = 1}) == ERR_NONE;
}

/* The oracle for one need. */
static bool
permits(const Identity *who, const AccessOp *op)
{
	const LeaseEntry *lease = lease_find(store_draft(), op->lease);
	const AccessNeed need =
		op->need == NEED_LEASE_READ ? NEED_READ : NEED_WRITE;
	const Bytes owner =
		lease->owner != NULL ? cowitem_key(&lease->owner->item) : who->user;
	LeaseKeyCursor cursor;

	if (op->need == NEED_READ || op->need == NEED_WRITE)
		return permits_range(who->user, who->policy, op->need, op->range);
	for (const KvVersion *kv = lease_keys_seek(lease, &cursor, BYTES_EMPTY);
		 kv != NULL; kv = lease_keys_next(&cursor))
	{
		if (!permits_range(who->user, who->policy, need,
						   keyrange_make(kvversion_key(kv), BYTES_EMPTY)))
			return false;
	}
	return need == NEED_READ || bytes_equal(owner, who->user) ||
		   (!replaces_roles(who->policy) &&
			permits_range(owner, BYTES_EMPTY, NEED_WRITE, op->range));
}

/* A list grows by permitted needs.  Any other need at its end must refuse it.
 */
static void
check_growing_list(const Identity *who)
{
	static const AccessNeed needs[] = {NEED_READ, NEED_WRITE, NEED_LEASE_READ,
									   NEED_LEASE_WRITE};
	AccessOp ops[NEEDS];
	AccessList list = {.ops = ops};

	for (int i = 0; i < NEEDS; i++)
	{
		AccessOp *op = &ops[list.n++];
		bool is_permitted;

		*op = (AccessOp) {.need = needs[unit_random(4)]};
		op->range = random_range();
		op->lease = 1 + unit_random(LEASES);
		is_permitted = permits(who, op);
		if (i < 10 || i >= NEEDS - 15)
			assert_error(authorize_entry(store_draft(), who, &list),
						 is_permitted ? ERR_NONE : ERR_PERMISSION_DENIED);
		list.n -= !is_permitted;
	}
}

/* Random stores and policies. */
static void
test_decisions_match_oracle(void **state)
{
	unit_seed(unit_number_from("MODEL_SEED", 1));
	for (int i = 0; i < ROUNDS; i++)
	{
		setup_store(state);
		fill_store();
		check_growing_list(
			&(Identity) {IDENTITY_CN, B("ann"), .policy = random_policy()});
		teardown_store(state);
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_decisions_match_oracle),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
