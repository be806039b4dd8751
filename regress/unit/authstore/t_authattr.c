/*
 * t_authattr.c
 *    Each line of authattrlist.h has one encoding, and survives all operations
 *    that do not name it.
 */
#include "server.h"

/* lib and utils */
#include "lib/codec.h"

/* this layer and below */
#include "authstore/authimport.h"
#include "authz/permmodel.h"

/* what the tests share */
#include "unit_auth.h"

#define USER B("u")
#define ROLE B("r")

/* A tag and a value, either of which may be just out of range. */
static AuthAttrChange
random_pair(void)
{
	const unsigned tag = unit_random(AUTHATTR_END + 1);
	const uint64_t max = tag < AUTHATTR_END ? authattr_info(tag)->max : 1;
	const uint64_t values[] = {0, 1, max, max + 1};

	return (AuthAttrChange) {tag, values[unit_random(lengthof(values))]};
}

/* Is the tag known, and the value within its limit? */
static bool
is_in_range(AuthAttrChange pair)
{
	return (int) pair.attr < AUTHATTR_END &&
		   pair.value <= authattr_info(pair.attr)->max;
}

/* Unknown, foreign, repeated and misordered tags are refused, as is 0. */
static void
test_only_the_canonical_encoding_is_accepted(void **state)
{
	unit_seed(1);
	for (int i = 0; i < 20000; i++)
	{
		const AuthAttrOwner owner = i % 2 ? ATTR_OF_ROLE : ATTR_OF_USER;
		Buf text = {0};
		Buf again = {0};
		bool is_valid = true;
		int last = -1;
		AuthAttrs attrs;
		Cursor cur;

		for (uint32_t n = unit_random(4); n > 0; n--)
		{
			const AuthAttrChange pair = random_pair();

			buf_put_u8(&text, (uint8_t) pair.attr);
			buf_put_varint(&text, pair.value);
			is_valid &= is_in_range(pair) && pair.value != 0 &&
						(int) pair.attr > last &&
						authattr_info(pair.attr)->owner == owner;
			last = (int) pair.attr;
		}
		/* a value that is cut short, or longer than necessary */
		if (text.len > 0 && unit_random(8) == 0)
		{
			text.data[text.len - 1] |= 0x80;
			buf_append(&text, "", unit_random(2));
			is_valid = false;
		}
		cur = cursor_make(buf_bytes(&text));
		assert_int_equal(authattr_decode(&cur, owner, &attrs), is_valid);
		if (is_valid)
		{
			authattr_encode(&attrs, owner, &again);
			assert_true(bytes_equal(buf_bytes(&again), buf_bytes(&text)));
		}
		buf_free(&text);
		buf_free(&again);
	}
}

/* Otherwise a compromised backend could revive an old password's tokens. */
static void
test_only_attributes_with_clauses_can_be_changed(void **state)
{
	unit_seed(1);
	for (int i = 0; i < 1000; i++)
	{
		const AuthAttrChange pair = random_pair();
		Buf text = {0};
		Codec c;

		buf_put_u8(&text, (uint8_t) pair.attr);
		buf_put_varint(&text, pair.value);
		c = codec_decoder(buf_bytes(&text), NULL);
		assert_int_equal(authattr_code_change(&c, &(AuthAttrChange) {0}),
						 is_in_range(pair) &&
							 authattr_info(pair.attr)->set != NULL);
		buf_free(&text);
	}
}

/* Apply would ignore the attribute, so the whole batch is refused. */
static void
test_a_batch_has_no_attributes(void **state)
{
	MemContext *mcx = mcx_create(NULL, "batch");

	for (int no_password = 0; no_password <= 1; no_password++)
	{
		Buf record = {.mcx = mcx};
		Buf text = {.mcx = mcx};

		unit_store_open();
		apply_ok(op_user(LOGOP_USER_ADD, USER, BYTES_EMPTY, no_password));
		user_encode(auth_user(store_draft(), USER), &record);
		buf_append(&text, "\0\1", 2);
		buf_put_bytes(&text, USER);
		buf_put_bytes(&text, buf_bytes(&record));
		buf_put_u8(&text, 0);
		assert_int_equal(
			permbatch_decode(buf_bytes(&text), mcx, &(PermBatch) {0}),
			!no_password);
		unit_store_close();
	}
	mcx_destroy(mcx);
}

/* Rewrite USER or ROLE in one of the ways that apply has.  It may fail. */
static void
change_randomly(MemContext *mcx)
{
	StoreVersion *draft = store_draft();
	const KeyRange key = keyrange_make(B("k"), BYTES_EMPTY);
	RoleDef role = {ROLE, &(RolePerm) {PERM_READ, key},
					.nperms = unit_random(2)};
	UserDef users[] = {
		{.name = B("root")},
		{USER, &(Membership) {ROLE, 0}, .nroles = unit_random(2)}};
	const PermBatch batch = {&role, 1, users, .nusers = lengthof(users)};
	const LogOp file = permbatch_make_entry(draft, &batch, mcx);
	const Bytes granted = unit_random(2) ? ROLE : B("other");
	const LogOp ops[] = {
		file,
		{LOGOP_FOLLOW_AUTH,
		 .follow = {.permissions = file.permissions.changes,
					.passwords = {.n = 2, .items = B("\2$a\0\2$b\0")}}},
		{LOGOP_STATEMENT,
		 .statement = {PERMSTATEMENT_GRANT_KEYS, .roles = B("\1r"),
					   .access = ACCESS_WRITE, .keys = key}},
		{LOGOP_STATEMENT, .statement = {PERMSTATEMENT_CREATE_USER, B("\1u"),
										B("\1r"), .if_exists = true}},
		{LOGOP_USER_REHASH,
		 .rehash = {USER, auth_user(draft, USER)->cred_rev, B("$c")}},
		{LOGOP_USER_ALTER,
		 .user = {USER, B("$d"), .action = USER_RETAIN_PASSWORD, .until_s = 1}},
		{LOGOP_USER_ALTER, .user = {USER, .action = USER_DISCARD_PASSWORD}},
		{LOGOP_PASSWORDS_EXPIRED, .expired_s = 1},
		op_user(LOGOP_USER_CHANGE_PASSWORD, USER, B("$e"), false),
		op_grant(LOGOP_USER_GRANT_ROLE, USER, granted),
		op_grant(LOGOP_USER_REVOKE_ROLE, USER, granted),
		op_until(USER, granted, 1),
		op_expired(1),
		op_role(LOGOP_ROLE_ADD, granted),
		op_role(LOGOP_ROLE_DELETE, B("other")),
		op_perm(LOGOP_ROLE_GRANT_PERMISSION, ROLE, PERM_READ, key.begin,
				key.end),
		op_perm(LOGOP_ROLE_REVOKE_PERMISSION, ROLE, 0, key.begin, key.end),
	};
	const LogOp *op = &ops[unit_random(lengthof(ops))];

	if (op->kind == LOGOP_FOLLOW_AUTH)
		assert_error(auth_import(draft, &op->follow, NULL, mcx), ERR_NONE);
	else if (op->kind == LOGOP_STATEMENT)
		assert_error(permmodel_apply(draft, &op->statement, NULL, mcx),
					 ERR_NONE);
	else
		(void) auth_apply(draft, op, NULL);
}

/* Both entries get all attributes, whoever owns them, so both are covered. */
static void
test_other_changes_keep_attributes(void **state)
{
	MemContext *mcx = mcx_create(NULL, "changes");
	AuthAttrs attrs = {0};

	unit_seed(1);
	unit_store_open();
	add_user("u");
	add_role("r");
	AUTHATTR_FOREACH (attr)
		attrs.values[attr] = authattr_info(attr)->set != NULL;
	((UserEntry *) auth_user(store_draft(), USER))->attrs = attrs;
	((RoleEntry *) auth_role(store_draft(), ROLE))->attrs = attrs;
	for (int i = 0; i < 3000; i++)
	{
		AuthAttrs of_user;

		change_randomly(mcx);
		of_user = auth_user(store_draft(), USER)->attrs;
		of_user.old_cred_rev = 0; /* it follows the password */
		assert_memory_equal(&of_user, &attrs, sizeof(attrs));
		assert_memory_equal(&auth_role(store_draft(), ROLE)->attrs, &attrs,
							sizeof(attrs));
		mcx_reset(mcx);
	}
	unit_store_close();
	mcx_destroy(mcx);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_only_the_canonical_encoding_is_accepted),
		cmocka_unit_test(test_only_attributes_with_clauses_can_be_changed),
		cmocka_unit_test(test_a_batch_has_no_attributes),
		cmocka_unit_test(test_other_changes_keep_attributes),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
