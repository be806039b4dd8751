/*
 * t_sessiontoken.c
 *    The states of a backend's credentials.  The test plays the clock and the
 *    authenticator.
 */
#include "unit_auth.h"

/* system */
#include <malloc.h>
#include <time.h>

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authn/hba/hba_check.h"
#include "authn/service.h"
#include "authn/sessiontoken.h"
#include "authn/tokencache.h"
#include "authstore/revokedtoken.h"
#include "authstore/simpletoken.h"
#include "common/modulewire.h"
#include "postmaster/subsystems.h"

#define ISSUER_ID 7
#define LOGIN_INDEX 31
#define IDLE_MS 60000

#define assert_state(token, state) \
	assert_int_equal(sessiontoken_state(token), CREDENTIAL_##state)

static const Identity eve = {
	.kind = IDENTITY_MODULE, .user = B("eve"), .roles = B("\1\0\0\0r")};
static Identity alice; /* with a simple token */

static int64_t now_ms = 1000000;

static struct
{
	int nchecks;
	Buf text;
	ServiceRequest check; /* the last; borrows from the text */
	MailboxState state;
	Buf reply;
} mailbox;

/* what sessiontoken_next_changed() has returned last; NULL: nothing */
static const SessionToken *changed;

/* ---- doubles ---- */

int
clock_gettime(clockid_t clock, struct timespec *now)
{
	*now = (struct timespec) {now_ms / 1000, now_ms % 1000 * 1000000};
	return 0;
}

size_t
mailbox_shmem_size(const ControlSizes *sizes)
{
	return 1;
}

void
mailbox_shmem_init(void *memory, const ControlSizes *sizes)
{
}

void
mailbox_reap(int slot)
{
}

void
mailbox_seal(int slot)
{
}

void
mailbox_send(MailboxChannel channel, Bytes request)
{
	assert_int_not_equal(mailbox.state, MAILBOX_WAITING);
	mailbox.state = MAILBOX_WAITING;
	mailbox.nchecks++;
	mailbox.text.len = 0;
	buf_append(&mailbox.text, request.data, request.len);
	assert_true(service_decode(buf_bytes(&mailbox.text), &mailbox.check));
	assert_int_equal(service_channel(mailbox.check.kind), channel);
}

MailboxState
mailbox_poll(MailboxChannel channel, Bytes *reply)
{
	*reply = buf_bytes(&mailbox.reply);
	return mailbox.state;
}

/* Nothing may borrow from the reply after this. */
void
mailbox_wipe(MailboxChannel channel)
{
	secret_wipe(mailbox.reply.data, mailbox.reply.len);
}

/* ---- helpers ---- */

/* One iteration of the event loop. */
static void
work(void)
{
	CredentialState state;
	SessionToken *token;

	store_publish();
	sessiontoken_work();
	while ((token = sessiontoken_next_changed(&state)) != NULL)
	{
		changed = token;
		sessiontoken_release(token);
	}
}

/* Let time pass.  The event loop runs only when the module's timer says so. */
static void
pass(int64_t ms)
{
	const int64_t until_ms = now_ms + ms;
	int64_t next_ms;

	changed = NULL;
	while ((next_ms = sessiontoken_next_work_ms()) >= 0 && next_ms <= until_ms)
	{
		if (next_ms > now_ms)
			now_ms = next_ms;
		work();
	}
	now_ms = until_ms;
}

/* Put the reply to the running check into the mailbox. */
static void
post(AuthReply reply)
{
	assert_int_equal(mailbox.state, MAILBOX_WAITING);
	reply.auth.check_generation =
		sessionauth_generation(control_reload_generation());
	mailbox.reply.len = 0;
	authmsg_encode_reply(&reply, &mailbox.reply);
	mailbox.state = MAILBOX_REPLIED;
	changed = NULL;
}

/* The authenticator accepts the credential. */
static void
accept_as(Identity identity, SessionAuth auth)
{
	post((AuthReply) {.identity = identity,
					  .auth = auth,
					  .idle_ms = identity.login_index != 0 ? IDLE_MS : 0});
	work();
}

/* The authenticator replies with an error. */
static void
refuse(ErrCode error)
{
	post((AuthReply) {.error = error});
	work();
}

/* The authenticator dies during a check. */
static void
lose_authenticator(void)
{
	assert_int_equal(mailbox.state, MAILBOX_WAITING);
	mailbox.state = MAILBOX_LOST;
	work();
}

/* Returns a reference. */
static SessionToken *
acquire(const char *text)
{
	return sessiontoken_acquire(
		&(Credentials) {.has_token = true, .token = bytes_from_cstr(text)});
}

/* Returns a reference to a new token whose check is queued. */
static SessionToken *
present(const char *text)
{
	SessionToken *token = acquire(text);

	assert_state(token, IN_DOUBT);
	assert_false(sessiontoken_can_act(token));
	sessiontoken_check(token, false);
	return token;
}

/* Returns a reference to a new token that the authenticator has accepted. */
static SessionToken *
accepted(const char *text, Identity identity, SessionAuth auth)
{
	SessionToken *token = present(text);

	accept_as(identity, auth);
	assert_ptr_equal(changed, token);
	assert_state(token, VALID);
	assert_true(sessiontoken_can_act(token));
	assert_true(identity_equal(&token->identity, &identity));
	changed = NULL;
	return token;
}

/* The token was reported as withdrawn, and a new request starts afresh. */
static void
expect_withdrawal(SessionToken *token, const char *text)
{
	SessionToken *next = acquire(text);

	assert_ptr_equal(changed, token);
	assert_state(token, WITHDRAWN);
	assert_false(sessiontoken_can_act(token) || sessiontoken_confirm(token));
	assert_state(next, IN_DOUBT);
	sessiontoken_release(next);
	sessiontoken_release(token);
	work();
}

static void
ignore_row(void *arg, Bytes key, Bytes record)
{
}

/* For the log entry of alice's login. */
static const SimpleTokenChange *
login_entry(void)
{
	static SimpleTokenChange change;

	change = (SimpleTokenChange) {store_draft(), LOGIN_INDEX, now_ms,
								  ignore_row, NULL};
	return &change;
}

static int
setup(void **state)
{
	static const ControlSizes sizes = {.nslots = 2, .max_request_bytes = 4096};
	LogOp login = {.authenticate = {.user = B("alice"),
									.is_stored = true,
									.ttl_sec = IDLE_MS / 1000,
									.max_logins = 10,
									.max_per_user = 10}};

	assert_true(control_create(&sizes, server_subsystems));
	control_attach_slot(control_claim_slot());
	control_note_hooks(0);
	hba_set_generation(0);
	unit_store_open();
	enable_auth();
	add_user("alice");
	login.authenticate.cred_rev =
		auth_user(store_draft(), B("alice"))->cred_rev;
	simpletoken_add(login_entry(), &login, false);
	alice = simpletoken_find(store_draft(), LOGIN_INDEX)->owner;
	alice.user = B("alice");
	alice.login_index = LOGIN_INDEX;
	store_draft()->issuer.id = ISSUER_ID;
	store_publish();
	mailbox.state = MAILBOX_REPLIED;
	mailbox.nchecks = 0;
	guc_token_expiry_ends_streams = false;
	return 0;
}

/* Wait until all unused entries are dropped.  The latest one would stay. */
static void
empty_cache(void)
{
	sessiontoken_release(acquire("latest"));
	now_ms += guc_auth_token_ttl * 1000;
	pass(1000);
}

/* No reference and no check may be left. */
static int
teardown(void **state)
{
	assert_null(sessiontoken_next_in_use(NULL));
	assert_false(sessiontoken_has_checks());
	empty_cache();
	unit_store_close();
	control_destroy();
	return 0;
}

/* ---- the first check ---- */

/* Requests with one token share a check, and other tokens wait their turn. */
static void
test_shared_checks(void **state)
{
	SessionToken *first = present("a");
	SessionToken *second = present("b");

	assert_ptr_equal(present("a"), first);
	/* its request ends, so it is never sent */
	sessiontoken_release(present("c"));
	assert_int_equal(mailbox.nchecks, 1);
	accept_as(alice, (SessionAuth) {0});
	assert_state(first, VALID);
	assert_state(second, IN_DOUBT);
	assert_true(bytes_equal_cstr(mailbox.check.check.credential, "b"));
	refuse(ERR_INVALID_AUTH_TOKEN);
	expect_withdrawal(second, "b");
	assert_int_equal(mailbox.nchecks, 2);
	sessiontoken_release(first);
	sessiontoken_release(first);
}

/* A request that has passed its barrier gets more than a tentative answer. */
static void
test_lagging_member(void **state)
{
	SessionToken *token = acquire("t");

	sessiontoken_check(token, true);
	assert_int_equal(mailbox.check.kind, SERVICE_TOKEN_IF_KNOWN);
	sessiontoken_check(token, false);
	refuse(ERR_NOT_CHECKED);
	assert_null(changed);
	assert_int_equal(mailbox.check.kind, SERVICE_TOKEN);
	accept_as(alice, (SessionAuth) {0});
	assert_state(token, VALID);
	sessiontoken_release(token);
}

/* The successor is asked once, because the token may be what kills it. */
static void
test_lost_authenticator(void **state)
{
	SessionToken *token = present("good");

	lose_authenticator();
	accept_as(alice, (SessionAuth) {0});
	assert_state(token, VALID);
	sessiontoken_release(token);

	token = present("deadly");
	lose_authenticator();
	lose_authenticator();
	assert_error(token->error, ERR_NOT_CHECKED);
	expect_withdrawal(token, "deadly");
}

/* A token from shared memory may read at once, and act only with its record. */
static void
test_hit(void **state)
{
	const JwtClaims claims = {.key_id = 1,
							  .cluster = ISSUER_ID,
							  .revision = alice.cred_rev,
							  .expires_s = INT64_MAX,
							  .user_len = 5,
							  .user = "alice"};
	SessionToken *token;

	tokencache_reset(0);
	tokencache_add(B("jwt"), now_ms / 1000, &claims);
	token = acquire("jwt");
	assert_state(token, VALID);
	assert_false(sessiontoken_can_act(token));
	/* only the authenticator's word gives the connection an account */
	assert_int_equal(connauth_user_key(control_own_slot()), 0);
	refuse(ERR_INVALID_AUTH_TOKEN);
	assert_state(token, WITHDRAWN);
	sessiontoken_release(token);

	token = acquire("jwt");
	accept_as(token->identity, token->auth);
	assert_true(sessiontoken_can_act(token));
	sessiontoken_release(token);
}

/*
 * A token never falls back to the user of the connection, or is taken for it.
 */
static void
test_connection_user(void **state)
{
	Credentials credentials = {.common_name = B("Alice ")};
	SessionToken *user;
	SessionToken *token;

	connauth_set_unverified(&(ConnectionAuth) {
		.is_admitted = true, .user = credentials.common_name});
	user = sessiontoken_acquire(&credentials);
	assert_true(sessiontoken_can_act(user));
	assert_int_equal(user->identity.kind, IDENTITY_CN);
	assert_true(bytes_equal(user->identity.user, credentials.common_name));
	credentials.has_token = true;
	credentials.token = credentials.common_name;
	token = sessiontoken_acquire(&credentials);
	assert_state(token, IN_DOUBT);
	sessiontoken_release(token);
	assert_int_equal(mailbox.nchecks, 0);

	control_note_hooks(MODULE_HAS(MODULE_LIMIT));
	assert_state(user, IN_DOUBT);
	assert_int_equal(mailbox.check.kind, SERVICE_CONNECTION_USER);
	accept_as(user->identity, (SessionAuth) {0});
	assert_true(sessiontoken_can_act(user));
	sessiontoken_release(user);
}

/* ---- doubt ---- */

/* After a reload an idle stream's token is checked, with its old record. */
static void
test_reload(void **state)
{
	SessionToken *token = accepted("t", alice, (SessionAuth) {.mac[0] = 1});

	control_bump_reload_generation();
	work();
	assert_int_equal(mailbox.check.auth.mac[0], 1);
	assert_true(identity_equal(&mailbox.check.identity, &alice));
	assert_false(mailbox.check.check.is_use);
	assert_state(token, IN_DOUBT);
	/* this reply is overtaken by the next change */
	post((AuthReply) {.identity = alice, .idle_ms = IDLE_MS});
	sessionauth_invalidate_all();
	work();
	assert_false(sessiontoken_can_act(token));
	accept_as(alice, (SessionAuth) {.mac[0] = 2});
	assert_state(token, VALID);
	assert_int_equal(token->auth.mac[0], 2);

	control_bump_reload_generation();
	work();
	refuse(ERR_INVALID_AUTH_TOKEN);
	expect_withdrawal(token, "t");
}

/* Running requests never get another identity. */
static void
test_changed_identity(void **state)
{
	SessionToken *token = accepted("t", eve, (SessionAuth) {0});
	Identity promoted = eve;

	promoted.roles = B("\1\0\0\0s");
	sessionauth_invalidate_all();
	work();
	accept_as(promoted, (SessionAuth) {0});
	assert_error(token->error, ERR_TOKEN_REVOKED);
	assert_true(identity_equal(&token->identity, &eve));
	assert_state(token, WITHDRAWN);
	assert_ptr_equal(acquire("t"), token->successor);
	sessiontoken_release(token);
	work();
	token = sessiontoken_next_in_use(NULL);
	assert_true(identity_equal(&token->identity, &promoted));
	assert_true(sessiontoken_can_act(token));

	/* another user does not inherit the running requests */
	promoted.user = B("mallory");
	sessionauth_invalidate_all();
	work();
	accept_as(promoted, (SessionAuth) {0});
	assert_null(token->successor);
	expect_withdrawal(token, "t");
}

/* A caller that blocks is served before those that wait in the queue. */
static void
test_blocking_check(void **state)
{
	SessionToken *token = accepted("t", eve, (SessionAuth) {0});
	SessionToken *others[2];

	others[0] = present("a");
	others[1] = present("b");
	sessionauth_invalidate_all();
	assert_false(sessiontoken_await_check(token, now_ms));
	refuse(ERR_INVALID_AUTH_TOKEN);
	assert_true(bytes_equal_cstr(mailbox.check.check.credential, "t"));
	post((AuthReply) {.identity = eve});
	assert_true(sessiontoken_confirm(token));
	refuse(ERR_INVALID_AUTH_TOKEN);
	sessiontoken_release(others[0]);
	sessiontoken_release(others[1]);
	sessiontoken_release(token);
}

/* Let all checks in this time end without a result. */
static void
fail_checks_for(int64_t ms)
{
	for (; ms > 0; ms -= 100)
	{
		pass(100);
		if (sessiontoken_has_checks())
			refuse(ERR_NOT_CHECKED);
	}
}

/*
 * The old record serves during a module's failure, but only until its deadline.
 */
static void
test_unavailable_module(void **state)
{
	SessionToken *token =
		accepted("t", eve, (SessionAuth) {.recheck_by_ms = now_ms + 30000});

	pass(9900);
	assert_false(sessiontoken_has_checks());
	pass(200);
	assert_state(token, VALID);
	accept_as(eve, (SessionAuth) {.recheck_by_ms = now_ms + 30000});
	fail_checks_for(29900);
	assert_true(sessiontoken_can_act(token));
	assert_in_range(mailbox.nchecks, 4, 12);
	pass(200);
	assert_false(sessiontoken_can_act(token));
	refuse(ERR_NOT_CHECKED);
	expect_withdrawal(token, "t");
}

/* Doubt outlasts a short failure, with pauses between checks, but not a long
 * one. */
static void
test_doubt_is_bounded(void **state)
{
	SessionToken *token = accepted("t", eve, (SessionAuth) {0});

	sessionauth_invalidate_all();
	work();
	fail_checks_for(8000);
	assert_in_range(mailbox.nchecks, 5, 20);
	pass(1000);
	accept_as(eve, (SessionAuth) {0});
	assert_state(token, VALID);

	sessionauth_invalidate_all();
	work();
	fail_checks_for(9000);
	assert_state(token, IN_DOUBT);
	pass(2000);
	refuse(ERR_NOT_CHECKED);
	expect_withdrawal(token, "t");
}

/* ---- expiry ---- */

/* Uses are reported once a second.  A use elsewhere revives an idle token. */
static void
test_idle_token(void **state)
{
	SessionToken *token = accepted("t", alice, (SessionAuth) {0});

	sessiontoken_note_use(token);
	assert_false(sessiontoken_has_checks());
	pass(1000);
	sessiontoken_note_use(token);
	assert_true(mailbox.check.check.is_use && sessiontoken_can_act(token));
	accept_as(alice, (SessionAuth) {0});
	pass(IDLE_MS - 1);
	assert_state(token, VALID);
	pass(1);
	assert_state(token, EXPIRED);
	assert_true(sessiontoken_can_act(token));
	sessiontoken_check(token, false);
	accept_as(alice, (SessionAuth) {0});
	assert_state(token, VALID);
	sessiontoken_release(token);
}

/* An expired token survives a reload, and can still be withdrawn. */
static void
test_expired_jwt(void **state)
{
	const SessionAuth jwt = {.jwt_key_id = 1,
							 .jwt_expires_s = now_ms / 1000 + 5};
	SessionToken *token;

	alice.login_index = 0;
	token = accepted("t", alice, jwt);
	pass(5000);
	assert_state(token, EXPIRED);
	control_bump_reload_generation();
	assert_state(token, IN_DOUBT);
	accept_as(alice, jwt);
	assert_state(token, EXPIRED);
	changed = NULL;
	apply_ok(op_user(LOGOP_USER_CHANGE_PASSWORD, alice.user, B("$n"), false));
	work();
	expect_withdrawal(token, "t");
}

/* The timer alone starts these checks. */
static void
test_ends_that_stop_streams(void **state)
{
	SessionToken *token =
		accepted("t", eve, (SessionAuth) {.grant_ends_s = now_ms / 1000 + 5});

	pass(5100);
	refuse(ERR_INVALID_AUTH_TOKEN);
	expect_withdrawal(token, "t");

	guc_token_expiry_ends_streams = true;
	token = accepted("t", alice, (SessionAuth) {0});
	pass(IDLE_MS + 100);
	refuse(ERR_INVALID_AUTH_TOKEN);
	expect_withdrawal(token, "t");
}

/* ---- withdrawal by the replicated state, without a check ---- */

/* Also for an entry that is only cached. */
static void
test_revoked_token(void **state)
{
	static const uint8_t hash[TOKEN_HASH_BYTES];
	SessionToken *token = accepted("t", alice, (SessionAuth) {0});

	sessiontoken_release(accepted("cached", alice, (SessionAuth) {0}));
	revokedtoken_revoke(login_entry(), hash);
	store_draft()->auth_revision++;
	work();
	expect_withdrawal(token, "t");
	token = acquire("cached");
	assert_int_equal(token->identity.kind, IDENTITY_NONE);
	sessiontoken_release(token);
}

/* No new request starts with a token after its logout. */
static void
test_logout(void **state)
{
	SessionToken *token = accepted("t", alice, (SessionAuth) {0});

	simpletoken_log_out(login_entry(), &alice);
	store_publish();
	assert_int_not_equal(sessiontoken_state(token), CREDENTIAL_VALID);
	sessiontoken_release(token);
	work();
}

/*
 * A name that now means another user withdraws the tokens of the earlier one.
 */
static void
test_name_is_taken(void **state)
{
	SessionToken *stored = accepted("a", alice, (SessionAuth) {0});
	SessionToken *foreign = accepted("e", eve, (SessionAuth) {0});

	apply_ok(op_user(LOGOP_USER_DELETE, alice.user, BYTES_EMPTY, false));
	add_user("alice");
	work();
	expect_withdrawal(stored, "a");
	add_user("eve");
	work();
	expect_withdrawal(foreign, "e");
}

/* Streams go on while authentication is off, and end when it is on again. */
static void
test_auth_off(void **state)
{
	SessionToken *token = accepted("t", alice, (SessionAuth) {0});

	apply_ok(op_plain(LOGOP_AUTH_DISABLE));
	store_draft()->logins.invalid_up_to = LOGIN_INDEX;
	work();
	assert_true(sessiontoken_can_act(token));
	apply_ok(op_plain(LOGOP_AUTH_ENABLE));
	work();
	expect_withdrawal(token, "t");
}

/* ---- memory ---- */

/* Any number may be in use.  The cache is bounded, and empties with time. */
static void
test_many_tokens(void **state)
{
	static SessionToken *tokens[5000];
	/* sanitizers report no heap here, but they look for leaks themselves */
	const size_t heap_bytes = mallinfo2().uordblks;
	size_t ncached = 0;
	char text[32];

	for (size_t i = 0; i < lengthof(tokens); i++)
	{
		snprintf(text, sizeof(text), "token %zu", i);
		tokens[i] = accepted(text, alice, (SessionAuth) {0});
		store_reclaim();
	}
	for (size_t i = 0; i < lengthof(tokens); i++)
	{
		assert_true(sessiontoken_can_act(tokens[i]));
		sessiontoken_release(tokens[i]);
	}
	assert_in_range(mallinfo2().uordblks, 0, heap_bytes + 1300 * 1024);
	for (size_t i = 0; i < lengthof(tokens); i++)
	{
		snprintf(text, sizeof(text), "token %zu", i);
		tokens[i] = acquire(text);
		/* the oldest have gone */
		assert_true(tokens[i]->is_signed || ncached == 0);
		ncached += tokens[i]->is_signed;
		sessiontoken_release(tokens[i]);
	}
	assert_in_range(ncached, 1000, lengthof(tokens) - 1);
	assert_int_equal(mailbox.nchecks, lengthof(tokens));
	empty_cache();
	assert_in_range(mallinfo2().uordblks, 0, heap_bytes + 32 * 1024);
}

/* A waiting request overtakes the checks of idle streams, but starves none. */
static void
test_order_of_checks(void **state)
{
	static const char *const order[] = {"a", "x", "b", "y", "c"};
	SessionToken *tokens[lengthof(order)];

	for (size_t i = 0; i < lengthof(order); i += 2)
		tokens[i] = accepted(order[i], eve, (SessionAuth) {0});
	sessionauth_invalidate_all();
	for (size_t i = 0; i < lengthof(order); i += 2)
		assert_state(tokens[i], IN_DOUBT);
	for (size_t i = 1; i < lengthof(order); i += 2)
		tokens[i] = present(order[i]);
	for (size_t i = 0; i < lengthof(order); i++)
	{
		accept_as(eve, (SessionAuth) {0});
		assert_ptr_equal(changed, tokens[i]);
		sessiontoken_release(tokens[i]);
	}
}

/* The issuer is asked again only about the tokens that are still being used. */
static void
test_rechecks_by_issuer(void **state)
{
	const SessionAuth auth = {.issuer_generation = 1,
							  .recheck_by_ms = now_ms + 30000};

	sessiontoken_release(accepted("unused", eve, auth));
	sessiontoken_release(accepted("used", eve, auth));
	pass(1000);
	sessiontoken_release(acquire("used"));
	sessiontoken_release(accepted("latest", alice, (SessionAuth) {0}));
	pass(10000);
	assert_int_equal(mailbox.check.kind, SERVICE_ISSUER_TOKEN);
	assert_true(
		bytes_equal(mailbox.check.check.credential, BYTES_LITERAL("used")));
	refuse(ERR_INVALID_AUTH_TOKEN);
	assert_int_not_equal(mailbox.state, MAILBOX_WAITING);
	/* the other one is no longer accepted without a check */
	sessiontoken_release(accepted("unused", eve, (SessionAuth) {0}));
}

/* A doubt that arises during a failing recheck does not depend on the issuer.
 */
static void
test_doubt_during_recheck(void **state)
{
	const SessionAuth auth = {.issuer_generation = 1,
							  .recheck_by_ms = now_ms + 30000};
	SessionToken *token = accepted("t", eve, auth);

	pass(11000);
	assert_int_equal(mailbox.check.kind, SERVICE_ISSUER_TOKEN);
	sessionauth_invalidate_policies();
	refuse(ERR_NOT_CHECKED);
	pass(1000);
	assert_int_equal(mailbox.check.kind, SERVICE_TOKEN);
	accept_as(eve, (SessionAuth) {0});
	assert_state(token, VALID);
	sessiontoken_release(token);
}

/* A new policy keeps the time of the issuer's check. */
static void
test_successor_keeps_timer(void **state)
{
	const SessionAuth auth = {.issuer_generation = 1,
							  .recheck_by_ms = now_ms + 30000};
	SessionToken *token = accepted("t", eve, auth);
	Identity promoted = eve;

	promoted.roles = B("\1\0\0\0s");
	pass(9000);
	sessionauth_invalidate_policies();
	work();
	accept_as(promoted, auth);
	pass(1100);
	assert_int_equal(mailbox.check.kind, SERVICE_ISSUER_TOKEN);

	/* a request does not fail together with that check */
	sessionauth_invalidate_policies();
	sessiontoken_check(token->successor, false);
	refuse(ERR_NOT_CHECKED);
	assert_true(sessiontoken_is_checking(token->successor));
	assert_int_equal(mailbox.check.kind, SERVICE_TOKEN);
	accept_as(promoted, (SessionAuth) {0});
	sessiontoken_release(token);
}

int
main(void)
{
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(test_shared_checks),
		TEST(test_lagging_member),
		TEST(test_lost_authenticator),
		TEST(test_hit),
		TEST(test_connection_user),
		TEST(test_reload),
		TEST(test_changed_identity),
		TEST(test_blocking_check),
		TEST(test_unavailable_module),
		TEST(test_doubt_is_bounded),
		TEST(test_idle_token),
		TEST(test_expired_jwt),
		TEST(test_ends_that_stop_streams),
		TEST(test_revoked_token),
		TEST(test_logout),
		TEST(test_name_is_taken),
		TEST(test_auth_off),
		TEST(test_many_tokens),
		TEST(test_order_of_checks),
		TEST(test_rechecks_by_issuer),
		TEST(test_doubt_during_recheck),
		TEST(test_successor_keeps_timer),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
