/*
 * t_identity.c
 *    From credentials to an identity, and what a connection remembers of
 *    tokens.
 *
 * Rules: doc/reference/etcd-auth.md 3, doc/design/tokens.md.
 */
#include "server.h"

/* system */
#include <time.h>

/* this layer and below */
#include "authn/identity.h"
#include "authn/sessionauth.h"
#include "authn/sessiontoken.h"
#include "authstore/simpletoken.h"
#include "postmaster/subsystems.h"

/* what the tests share */
#include "unit_auth.h"

static int64_t test_now_ms = 1000000;

/* Replaces the system's clock, so that time passes only when a test says so. */
int
clock_gettime(clockid_t clock, struct timespec *now)
{
	*now = (struct timespec) {test_now_ms / 1000, test_now_ms % 1000 * 1000000};
	return 0;
}

#define LOGIN_INDEX 31

static MemContext *mcx;
static int nended; /* calls of on_end() */

#define TOKEN(text) (&(Credentials) {.has_token = true, .token = (text)})

static void
on_end(const Credentials *credentials)
{
	nended++;
}

static void
on_row(void *arg, Bytes key, Bytes record)
{
}

/* For the entry of the login that all tokens here have. */
static SimpleTokenChange
login_entry(void)
{
	return (SimpleTokenChange) {store_draft(), LOGIN_INDEX, test_now_ms, on_row,
								NULL};
}

static int
setup(void **state)
{
	const LogOp op = {.authenticate = {.user = B("alice"),
									   .is_stored = true,
									   .ttl_sec = 60,
									   .max_logins = 10,
									   .max_per_user = 10}};
	SimpleTokenChange change;

	if (!control_create(
			&(ControlSizes) {.nslots = 1, .max_request_bytes = 4096},
			server_subsystems))
		return -1;
	control_attach_slot(control_claim_slot());
	mcx = mcx_create(NULL, "test");
	unit_store_open();
	enable_auth();
	add_user("alice");
	add_user("bob");
	change = login_entry();
	simpletoken_add(&change, &op, false);
	return 0;
}

static int
teardown(void **state)
{
	unit_store_close();
	control_destroy();
	mcx_destroy(mcx);
	return 0;
}

static const TokenCheck *
check_of(const Credentials *credentials)
{
	static TokenCheck check;

	sessiontoken_assign(credentials, &check, on_end);
	return &check;
}

/* The authenticator has found that the token is this user's. */
static Bytes
grant(const char *token, const char *user)
{
	const UserEntry *entry = auth_user(store_draft(), bytes_from_cstr(user));
	AuthReply reply = {
		.identity = {.kind = IDENTITY_TOKEN,
					 .user = bytes_from_cstr(user),
					 .cred_rev = entry->cred_rev,
					 .login_index = LOGIN_INDEX},
		.good_ms = 60000,
	};

	sessiontoken_keep(check_of(TOKEN(bytes_from_cstr(token))), &reply);
	return bytes_from_cstr(token);
}

static Bytes
login(const char *user)
{
	return grant("token", user);
}

/* ERR_NOT_CHECKED: the authenticator has to be asked */
static ErrCode
resolve(bool has_token, Bytes token, Bytes common_name, Identity *identity)
{
	Credentials credentials = {has_token, token, common_name};
	ErrCode error = ERR_UNKNOWN;
	bool is_due;

	memset(identity, 0xaa, sizeof(*identity));
	sessionauth_set_unverified(
		&(ConnectionAuth) {.is_admitted = true, .user = common_name});
	if (!identity_resolve(store_draft(), &credentials, mcx, identity, &error,
						  &is_due))
		return ERR_NOT_CHECKED;
	assert_false(is_due);
	return error;
}

static void
assert_is(const Identity *identity, IdentityKind kind, const char *user)
{
	assert_int_equal(identity->kind, kind);
	assert_true(bytes_equal_cstr(identity->user, user));
}

static void
test_token(void **state)
{
	Identity identity;

	assert_error(resolve(true, login("alice"), BYTES_EMPTY, &identity),
				 ERR_NONE);
	assert_is(&identity, IDENTITY_TOKEN, "alice");
	assert_int_equal(identity.cred_rev,
					 auth_user(store_draft(), B("alice"))->cred_rev);
}

static void
test_token_before_common_name(void **state)
{
	Identity identity;

	assert_error(resolve(true, login("alice"), B("bob"), &identity), ERR_NONE);
	assert_is(&identity, IDENTITY_TOKEN, "alice");
}

static void
test_common_name(void **state)
{
	Identity identity;

	assert_error(resolve(false, BYTES_EMPTY, B("bob"), &identity), ERR_NONE);
	assert_is(&identity, IDENTITY_CN, "bob");
}

/* the name counts as it stands in the certificate, never as that of a user */
static void
test_names_of_no_user(void **state)
{
	static const Bytes names[] = {BYTES_LITERAL("mallory"),
								  BYTES_LITERAL("Alice"),
								  BYTES_LITERAL("alice "),
								  BYTES_LITERAL("alice\0"),
								  BYTES_LITERAL("alice\0.example.com"),
								  BYTES_LITERAL("\0")};
	Identity identity;

	for (size_t i = 0; i < lengthof(names); i++)
	{
		assert_error(resolve(false, BYTES_EMPTY, names[i], &identity),
					 ERR_NONE);
		assert_int_equal(identity.kind, IDENTITY_CN);
		assert_true(bytes_equal(identity.user, names[i]));
		assert_null(auth_user(store_draft(), identity.user));
	}
	assert_error(resolve(false, BYTES_EMPTY, BYTES_EMPTY, &identity), ERR_NONE);
	assert_is(&identity, IDENTITY_NONE, "");
}

/* a token never falls back to the certificate */
static void
test_unknown_tokens(void **state)
{
	Bytes good = login("alice");
	const Bytes others[] = {
		B("x"),
		B("alice"),
		B("\0"),
		B("Bearer token"),
		B("token."),
		bytes_make(good.data, good.len - 1),
		bytes_make(good.data + 1, good.len - 1),
	};
	Identity identity;

	for (size_t i = 0; i < lengthof(others); i++)
	{
		assert_error(resolve(true, others[i], B("bob"), &identity),
					 ERR_NOT_CHECKED);
		assert_is(&identity, IDENTITY_NONE, "");
	}
	assert_error(resolve(true, BYTES_EMPTY, B("bob"), &identity),
				 ERR_INVALID_AUTH_TOKEN);
	assert_is(&identity, IDENTITY_NONE, "");
	assert_error(resolve(true, good, B("bob"), &identity), ERR_NONE);
	/* the authenticator has changed its mind */
	sessiontoken_keep(check_of(TOKEN(good)),
					  &(AuthReply) {.error = ERR_INVALID_AUTH_TOKEN});
	assert_error(resolve(true, good, B("bob"), &identity), ERR_NOT_CHECKED);
}

static void
test_many_tokens(void **state)
{
	Identity identity;
	char token[16];
	int nknown = 0;

	for (int i = 0; i < 100; i++)
	{
		snprintf(token, sizeof(token), "t%d", i);
		grant(token, i % 2 == 0 ? "alice" : "bob");
		assert_error(resolve(true, B("t0"), BYTES_EMPTY, &identity), ERR_NONE);
		test_now_ms += 5;
	}
	for (int i = 0; i < 100; i++)
	{
		snprintf(token, sizeof(token), "t%d", i);
		if (resolve(true, bytes_from_cstr(token), BYTES_EMPTY, &identity) !=
			ERR_NONE)
			continue;
		assert_is(&identity, IDENTITY_TOKEN, i % 2 == 0 ? "alice" : "bob");
		nknown++;
	}
	assert_int_equal(nknown, 32);
}

/* good for a time, and due for a renewal before that, which is told once */
static void
test_time_of_a_token(void **state)
{
	AuthReply reply = {.identity = {.kind = IDENTITY_TOKEN,
									.user = B("alice"),
									.cred_rev = 1,
									.login_index = 1},
					   .good_ms = 400};
	bool is_due;
	int ndue = 0;

	assert_in_range(check_of(TOKEN(B("t")))->token_slot, 0, 31);
	assert_false(sessiontoken_find(TOKEN(B("t")), &is_due));
	sessiontoken_keep(check_of(TOKEN(B("t"))), &reply);
	assert_true(sessiontoken_find(TOKEN(B("t")), &is_due));
	assert_false(is_due);
	for (int i = 0; i < 10; i++)
	{
		test_now_ms += 20;
		assert_true(sessiontoken_find(TOKEN(B("t")), &is_due));
		ndue += is_due;
	}
	assert_int_equal(ndue, 1);
	test_now_ms += 300;
	assert_false(sessiontoken_find(TOKEN(B("t")), &is_due));
	/* a JWT is due after half of its time */
	reply.identity.login_index = 0;
	reply.good_ms = 2000;
	sessiontoken_keep(check_of(TOKEN(B("t"))), &reply);
	test_now_ms += 500;
	assert_true(sessiontoken_find(TOKEN(B("t")), &is_due));
	assert_false(is_due);
	test_now_ms += 600;
	assert_true(sessiontoken_find(TOKEN(B("t")), &is_due));
	assert_true(is_due);
}

/* No token is the user of the connection, however it is spelt. */
static void
test_connection_user_is_no_token(void **state)
{
	const Credentials bob = {.common_name = B("bob")};
	AuthReply reply = {.identity = {.kind = IDENTITY_CN, .user = B("bob")},
					   .good_ms = 60000};
	bool is_due;
	uint32_t slot = check_of(&bob)->token_slot;

	sessiontoken_keep(check_of(&bob), &reply);
	assert_non_null(sessiontoken_find(&bob, &is_due));
	assert_null(sessiontoken_find(TOKEN(B("bob")), &is_due));
	assert_null(sessiontoken_find(TOKEN(B("\0bob")), &is_due));
	nended = 0;
	sessiontoken_revoke(slot, on_end);
	assert_int_equal(nended, 1);
	assert_null(sessiontoken_find(&bob, &is_due));
}

/* a module has authenticated the user, who need not be stored */
static void
test_grant_with_roles(void **state)
{
	const Bytes token = B("external");
	AuthReply reply = {
		.identity = {.kind = IDENTITY_MODULE,
					 .user = B("eve"),
					 .roles = B("\1\0\0\0r")},
		.good_ms = 60000,
	};
	Identity identity;

	sessiontoken_keep(check_of(TOKEN(token)), &reply);
	assert_error(resolve(true, token, B("bob"), &identity), ERR_NONE);
	assert_is(&identity, IDENTITY_MODULE, "eve");
	assert_true(bytes_equal(identity.roles, reply.identity.roles));
}

/* authentication was off and is on again: everybody logs in again */
static void
test_logins_before_are_void(void **state)
{
	Bytes token = login("alice");
	Identity identity;

	store_draft()->logins.invalid_up_to = LOGIN_INDEX;
	assert_error(resolve(true, token, BYTES_EMPTY, &identity),
				 ERR_INVALID_AUTH_TOKEN);
	store_draft()->logins.invalid_up_to = LOGIN_INDEX - 1;
	assert_error(resolve(true, token, BYTES_EMPTY, &identity), ERR_NONE);
}

static void
test_logout_counts_at_once(void **state)
{
	const SimpleTokenChange change = login_entry();
	Bytes token = login("alice");
	Identity identity;

	assert_error(resolve(true, token, BYTES_EMPTY, &identity), ERR_NONE);
	simpletoken_log_out(&change, &identity);
	assert_error(resolve(true, token, BYTES_EMPTY, &identity), ERR_NOT_CHECKED);
}

static void
test_token_of_other_credentials(void **state)
{
	Bytes token = login("alice");
	Identity identity;

	apply_ok(op_user(LOGOP_USER_CHANGE_PASSWORD, B("alice"), B("$n"), false));
	assert_error(resolve(true, token, B("bob"), &identity),
				 ERR_INVALID_AUTH_TOKEN);
	token = login("alice");
	assert_error(resolve(true, token, BYTES_EMPTY, &identity), ERR_NONE);
	apply_ok(op_user(LOGOP_USER_DELETE, B("alice"), BYTES_EMPTY, false));
	assert_error(resolve(true, token, B("bob"), &identity),
				 ERR_INVALID_AUTH_TOKEN);
	/* of the same name, but not the one who logged in */
	add_user("alice");
	assert_error(resolve(true, token, B("bob"), &identity),
				 ERR_INVALID_AUTH_TOKEN);
	assert_is(&identity, IDENTITY_NONE, "");
}

static void
test_auth_off(void **state)
{
	Identity identity;
	Bytes token = login("alice");

	apply_ok(op_plain(LOGOP_AUTH_DISABLE));
	assert_error(resolve(true, B("bad"), B("bob"), &identity), ERR_NONE);
	assert_is(&identity, IDENTITY_NONE, "");
	assert_error(resolve(true, token, B("bob"), &identity), ERR_NONE);
	assert_is(&identity, IDENTITY_NONE, "");
	assert_error(resolve(false, BYTES_EMPTY, B("bob"), &identity), ERR_NONE);
	assert_is(&identity, IDENTITY_NONE, "");
}

/* the request keeps its identity longer than the pin */
static void
test_identity_outlives_the_version(void **state)
{
	Identity identity;
	const UserEntry *alice = auth_user(store_draft(), B("alice"));

	assert_error(resolve(true, login("alice"), BYTES_EMPTY, &identity),
				 ERR_NONE);
	assert_true(identity.user.data < (const uint8_t *) alice ||
				identity.user.data >= (const uint8_t *) alice + alice->size);
	apply_ok(op_user(LOGOP_USER_DELETE, B("alice"), BYTES_EMPTY, false));
	store_publish();
	while (store_reclaim() > 0)
		;
	assert_is(&identity, IDENTITY_TOKEN, "alice");
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
		TEST(test_token),
		TEST(test_token_before_common_name),
		TEST(test_common_name),
		TEST(test_names_of_no_user),
		TEST(test_unknown_tokens),
		TEST(test_many_tokens),
		TEST(test_time_of_a_token),
		TEST(test_connection_user_is_no_token),
		TEST(test_grant_with_roles),
		TEST(test_logins_before_are_void),
		TEST(test_logout_counts_at_once),
		TEST(test_token_of_other_credentials),
		TEST(test_auth_off),
		TEST(test_identity_outlives_the_version),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
