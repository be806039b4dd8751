/*
 * t_sessionauth.c
 *    What the MAC of a session authorization covers, and when it is stale.
 */
#include "unit_auth.h"

/* system */
#include <time.h>

/* this layer and below */
#include "authn/connauth.h"
#include "authn/sessionauth.h"
#include "common/modulewire.h"
#include "postmaster/subsystems.h"

#define NOW_S 1000
/* the time of day is ahead of the monotonic clock by this */
#define BOOT_S 5000

static const Identity alice = {
	.kind = IDENTITY_TOKEN, .user = B("alice"), .cred_rev = 7};
static const Identity eve = {
	.kind = IDENTITY_MODULE,
	.user = B("eve"),
	.roles = B("\1\0\0\0r"),
	.policy = B("deny a"),
	.login_index = 3,
	.credential.is_known = true,
};

static int64_t now_ms;
static int slot;
static SessionAuth auth;

/* Replaces the system's clock, so that time passes only when a test says so. */
int
clock_gettime(clockid_t clock, struct timespec *now)
{
	*now = (struct timespec) {now_ms / 1000 +
								  (clock == CLOCK_REALTIME ? BOOT_S : 0),
							  now_ms % 1000 * 1000000};
	return 0;
}

/* A connection whose user is alice. */
static int
setup(void **state)
{
	static const ControlSizes sizes = {.nslots = 2, .max_request_bytes = 4096};

	assert_true(control_create(&sizes, server_subsystems));
	slot = control_claim_slot();
	control_attach_slot(slot);
	control_note_hooks(0);
	connauth_set_unverified(
		&(ConnectionAuth) {.is_admitted = true, .user = alice.user});
	now_ms = NOW_S * 1000;
	unit_store_open();
	enable_auth();
	add_user("alice");
	add_role("r");
	return 0;
}

static int
teardown(void **state)
{
	unit_store_close();
	control_destroy();
	return 0;
}

/* Present `auth` for this identity. */
static ErrCode
verify(const Identity *identity)
{
	return sessionauth_verify(store_draft(), slot, control_generation(slot),
							  identity, &auth);
}

/* Make `auth` a record with these fields, and see that it works. */
static void
issue(const Identity *identity, SessionAuth fields)
{
	auth = fields;
	auth.check_generation = sessionauth_generation(control_reload_generation());
	sessionauth_sign(slot, control_generation(slot), identity, &auth);
	assert_error(verify(identity), ERR_NONE);
}

/* No bit of the record can be changed. */
static void
test_covers_the_record(void **state)
{
	for (size_t bit = 0; bit < 8 * sizeof(auth); bit++)
	{
		issue(&alice, (SessionAuth) {0});
		((uint8_t *) &auth)[bit / 8] ^= (uint8_t) (1 << bit % 8);
		assert_error(verify(&alice), ERR_INTERNAL);
	}
}

/* No field of the identity can be changed or left out. */
static void
test_covers_the_identity(void **state)
{
	Identity others[12];

	for (size_t i = 0; i < lengthof(others); i++)
		others[i] = eve;
	others[0].kind = IDENTITY_INTERNAL;
	others[1].user = B("eva");
	others[2].user = B("ev");
	others[3].cred_rev++;
	others[4].roles = B("\1\0\0\0s");
	others[5].roles = BYTES_EMPTY;
	others[6].policy = B("deny z");
	others[7].policy = BYTES_EMPTY;
	others[8].login_index++;
	others[9].login_index = 0;
	others[10].credential.is_known = false;
	others[11].credential.fingerprint[CREDENTIAL_FINGERPRINT_BYTES - 1]++;
	issue(&eve, (SessionAuth) {0});
	for (size_t i = 0; i < lengthof(others); i++)
	{
		assert_false(identity_equal(&eve, &others[i]));
		assert_error(verify(&others[i]), ERR_INTERNAL);
	}
}

/* A record serves one owner of one slot. */
static void
test_covers_the_connection(void **state)
{
	const uint64_t generation = control_generation(slot);

	issue(&alice, (SessionAuth) {0});
	assert_false(sessionauth_is_signed(1 - slot, generation, &alice, &auth));
	assert_false(sessionauth_is_signed(slot, generation + 1, &alice, &auth));
	connauth_revoke(slot, generation);
	assert_error(verify(&alice), ERR_INVALID_AUTH_TOKEN);
}

/* A stale record still proves who the client was, which the audit needs. */
static void
test_generations(void **state)
{
	issue(&alice, (SessionAuth) {0});
	control_bump_reload_generation();
	assert_error(verify(&alice), ERR_SESSIONAUTH_STALE);
	issue(&alice, (SessionAuth) {0});
	sessionauth_invalidate_all();
	assert_error(verify(&alice), ERR_SESSIONAUTH_STALE);
	assert_true(sessionauth_is_authentic(slot, control_generation(slot), &alice,
										 &auth));
}

/* The earlier time of a module counts, and the expiry of a JWT does not. */
static void
test_deadlines(void **state)
{
	const int64_t end_ms = (NOW_S + 5) * 1000;
	const int64_t end_s = BOOT_S + NOW_S + 5;
	const SessionAuth cases[] = {
		{.recheck_by_ms = end_ms},
		{.grant_ends_s = end_s},
		{.recheck_by_ms = end_ms, .grant_ends_s = INT64_MAX},
		{.recheck_by_ms = end_ms + 1, .grant_ends_s = end_s},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		now_ms = end_ms - 1;
		issue(&eve, cases[i]);
		now_ms++;
		assert_error(verify(&eve), ERR_SESSIONAUTH_STALE);
	}
	issue(&alice, (SessionAuth) {.jwt_key_id = 1, .jwt_expires_s = 1});
}

/* Issue a record that depends on the present roles. */
static void
issue_for_roles(const Identity *identity)
{
	issue(identity, (SessionAuth) {.roles_digest = sessionauth_roles_digest(
									   store_draft(), identity)});
}

/* Only the user's own roles count, and also one that ends by the clock. */
static void
test_roles_of_a_stored_user(void **state)
{
	issue_for_roles(&alice);
	give_role("root", "r");
	assert_error(verify(&alice), ERR_NONE);
	apply_ok(op_until(alice.user, B("r"), BOOT_S + NOW_S + 5));
	assert_error(verify(&alice), ERR_SESSIONAUTH_STALE);
	issue_for_roles(&alice);
	now_ms += 5000;
	assert_error(verify(&alice), ERR_SESSIONAUTH_STALE);
}

/* A group that was left out becomes a role, while another role is dropped. */
static void
test_roles_of_a_module_user(void **state)
{
	issue(&eve,
		  (SessionAuth) {.role_names_digest =
							 sessionauth_role_names_digest(store_draft())});
	assert_error(verify(&eve), ERR_NONE);
	add_role("s");
	assert_error(verify(&eve), ERR_SESSIONAUTH_STALE);
	apply_ok(op_role(LOGOP_ROLE_DELETE, B("r")));
	assert_error(verify(&eve), ERR_SESSIONAUTH_STALE);
}

/* This user needs a record only where a module may add a policy. */
static void
test_connection_user(void **state)
{
	const Identity plain = {.kind = IDENTITY_CN, .user = alice.user};
	Identity limited = plain;

	limited.policy = eve.policy;
	auth = (SessionAuth) {0};
	assert_error(verify(&plain), ERR_NONE);
	assert_error(verify(&limited), ERR_INTERNAL);
	control_note_hooks(MODULE_HAS(MODULE_LIMIT));
	issue(&limited, (SessionAuth) {0});
	assert_error(verify(&plain), ERR_SESSIONAUTH_STALE);
	issue(&plain, (SessionAuth) {0});
	sessionauth_invalidate_all();
	assert_error(verify(&plain), ERR_SESSIONAUTH_STALE);
}

int
main(void)
{
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(test_covers_the_record),
		TEST(test_covers_the_identity),
		TEST(test_covers_the_connection),
		TEST(test_generations),
		TEST(test_deadlines),
		TEST(test_roles_of_a_stored_user),
		TEST(test_roles_of_a_module_user),
		TEST(test_connection_user),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
