/*
 * t_hashcipher.c
 *    Password hashes in store memory are encrypted, and lists of them are
 *    decrypted.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "authstore/hashcipher.h"
#include "postmaster/subsystems.h"

#include "unit_auth.h"

#define PHC "$argon2id$v=19$m=64,t=1,p=1$c2FsdHNhbHQ$aGFzaGhhc2g"

static const ControlSizes sizes = {
	.nslots = 2,
	.max_connections = 1,
	.max_request_bytes = 4096,
};

static int
setup(void **state)
{
	unit_store_open();
	return control_create(&sizes, server_subsystems) ? 0 : -1;
}

static int
teardown(void **state)
{
	control_destroy();
	unit_store_close();
	return 0;
}

static const UserEntry *
make_user(const char *name, const char *phc)
{
	LogOp op = {
		.kind = LOGOP_USER_ADD,
		.user = {.name = bytes_from_cstr(name), .phc = bytes_from_cstr(phc)},
	};

	assert_int_equal(auth_apply(store_draft(), &op, NULL), ERR_NONE);
	return auth_user(store_draft(), op.user.name);
}

static void
store_has_no_plain_hash(void **state)
{
	const UserEntry *alice = make_user("alice", PHC);
	const UserEntry *bob = make_user("bob", PHC);
	uint8_t phc[AUTH_MAX_PHC_BYTES];

	/* algorithm and cost are for people; salt and hash are for nobody */
	assert_string_equal(alice->phc_scheme, "$argon2id$v=19$m=64,t=1,p=1");
	assert_null(memmem(alice, alice->size, "c2Fs", 4));
	assert_null(memmem(alice, alice->size, "aGFz", 4));
	/* two users with the same hash do not look the same */
	assert_false(
		bytes_equal(user_encrypted_phc(alice), user_encrypted_phc(bob)));
	assert_true(bytes_equal(user_phc(alice, phc), B(PHC)));
	assert_true(bytes_equal(user_phc(bob, phc), B(PHC)));
}

static void
scheme_of_other_hashes(void **state)
{
	assert_string_equal(
		make_user(
			"etcd",
			"$2a$10$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy")
			->phc_scheme,
		"$2a$10");
	assert_string_equal(make_user("none", "")->phc_scheme, "");
	assert_string_equal(make_user("odd", "x")->phc_scheme, "");
	assert_string_equal(make_user("pair", PHC "\n99 " PHC)->phc_scheme,
						"$argon2id$v=19$m=64,t=1,p=1");
}

static void
hash_survives_a_change_of_roles(void **state)
{
	LogOp op = {
		.kind = LOGOP_USER_GRANT_ROLE,
		.grant = {.user = B("alice"), .role = B("root")},
	};
	uint64_t nonce = make_user("alice", PHC)->phc_nonce;
	const UserEntry *alice;
	uint8_t phc[AUTH_MAX_PHC_BYTES];

	assert_int_equal(auth_apply(store_draft(), &op, NULL), ERR_NONE);
	alice = auth_user(store_draft(), B("alice"));
	assert_true(alice->phc_nonce != nonce);
	assert_true(bytes_equal(user_phc(alice, phc), B(PHC)));
}

static void
list_add(Buf *list, const UserEntry *user)
{
	hashcipher_list_add(list, user->phc_nonce, user_encrypted_phc(user));
}

static void
lists_are_decrypted(void **state)
{
	Buf list;
	Buf plain;
	Buf want;
	static const uint8_t too_long[AUTH_MAX_PHC_BYTES + 1];

	buf_init(&list, NULL);
	buf_init(&plain, NULL);
	buf_init(&want, NULL);
	list_add(&list, make_user("alice", PHC));
	list_add(&list, make_user("none", ""));
	list_add(&list, make_user("bob", "x"));
	buf_put_bytes(&want, B(PHC));
	buf_put_bytes(&want, BYTES_EMPTY);
	buf_put_bytes(&want, B("x"));
	assert_true(hashcipher_list_decrypt(buf_bytes(&list), &plain));
	assert_true(bytes_equal(buf_bytes(&plain), buf_bytes(&want)));

	/* what a backend may send that was taken over */
	for (size_t cut = 1; cut < 10; cut++)
		assert_false(hashcipher_list_decrypt(
			bytes_make(list.data, list.len - cut), &plain));
	list.len = 0;
	buf_put_u64(&list, 0);
	buf_put_bytes(&list, bytes_make(too_long, sizeof(too_long)));
	assert_false(hashcipher_list_decrypt(buf_bytes(&list), &plain));
	buf_free(&list);
	buf_free(&plain);
	buf_free(&want);
}

int
main(void)
{
#define TEST(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(store_has_no_plain_hash),
		TEST(scheme_of_other_hashes),
		TEST(hash_survives_a_change_of_roles),
		TEST(lists_are_decrypted),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
