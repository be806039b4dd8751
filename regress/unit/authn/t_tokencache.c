/*
 * t_tokencache.c
 *    The token cache, and the lookup of tokens in shared memory.
 */
/*
 * needs: auth lease common storage/cow comm/validity storage/ipc
 * utils/injection request/callhistory postmaster/subsystems
 */
#include "server.h"

/* system */
#include <signal.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

/* lib and utils */
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authn/hba/hba_check.h"
#include "authn/sessiontoken.h"
#include "authn/token_simple.h"
#include "authn/tokencache.h"
#include "authn/tokenlookup.h"
#include "common/modulewire.h"
#include "postmaster/subsystems.h"

/* what the tests share */
#include "unit_auth.h"

#define NOW_S 1000
#define TTL_SEC 300
#define TOKEN(text) (&(Credentials) {.has_token = true, .token = (text)})

static int64_t test_now_ms;
static MemContext *mcx;

/* Replaces the system's clock, so that time passes only when a test says so. */
int
clock_gettime(clockid_t clock, struct timespec *now)
{
	*now = (struct timespec) {test_now_ms / 1000, test_now_ms % 1000 * 1000000};
	return 0;
}

static int
setup(void **state)
{
	static const ControlSizes sizes = {.nslots = 2, .max_request_bytes = 4096};

	if (!control_create(&sizes, server_subsystems))
		return -1;
	control_attach_slot(control_claim_slot());
	test_now_ms = NOW_S * 1000;
	mcx = mcx_create(NULL, "test");
	unit_store_open();
	store_draft()->issuer.id = 7;
	enable_auth();
	add_user("alice");
	tokencache_reset(0);
	tokenlookup_begin(true);
	hba_set_generation(0);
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

static Bytes
numbered(const char *prefix, int i)
{
	return bytes_from_cstr(mcx_printf(mcx, "%s%d", prefix, i));
}

static void
add_jwt(Bytes token, Bytes user, uint64_t revision)
{
	JwtClaims claims = {.key_id = 1,
						.cluster = store_draft()->issuer.id,
						.revision = revision,
						.expires_s = NOW_S + 100,
						.user_len = (uint32_t) user.len};

	memcpy(claims.user, user.data, user.len);
	tokencache_add(token, NOW_S, &claims);
}

static bool
is_cached(Bytes token, int64_t now_s)
{
	JwtClaims claims;

	return tokencache_find(token, now_s, &claims);
}

static void
on_row(void *arg, Bytes key, Bytes record)
{
}

static const SimpleTokenChange *
next_entry(void)
{
	static SimpleTokenChange change;

	change = (SimpleTokenChange) {store_draft(), ++store_draft()->applied_index,
								  test_now_ms, on_row, NULL};
	return &change;
}

/* With roles, a module has named the user. */
static Bytes
add_simple(Bytes user, Bytes roles, int64_t expires_s)
{
	const SimpleTokenChange *change = next_entry();
	const UserEntry *stored = auth_user(store_draft(), user);
	char random[TOKEN_RANDOM_CHARS + 1];
	LogOp op = {
		.authenticate.user = user,
		.authenticate.cred_rev = stored != NULL ? stored->cred_rev : 0,
		.authenticate.is_stored = roles.len == 0,
		.authenticate.roles = roles,
		.authenticate.expires_s = expires_s,
		.authenticate.ttl_sec = TTL_SEC,
		.authenticate.max_logins = 100,
		.authenticate.max_per_user = 100,
	};

	token_make_random(random, op.authenticate.token_hash);
	simpletoken_add(change, &op, false);
	return bytes_from_cstr(
		mcx_printf(mcx, "%s.i%" PRIu64, random, change->index));
}

/*
 * Does a new backend accept the token at once?  A child starts without entries.
 */
static bool
hits(Bytes token)
{
	int status;

	store_publish();
	if (fork() == 0)
	{
		SessionToken *entry = sessiontoken_acquire(TOKEN(token));

		if (sessiontoken_state(entry) != CREDENTIAL_VALID)
			_exit(1);
		if (entry->identity.kind == IDENTITY_TOKEN &&
			!bytes_equal_cstr(entry->identity.user, "alice"))
			_exit(2);
		_exit(0);
	}
	assert_true(wait(&status) > 0 && WIFEXITED(status));
	assert_in_range(WEXITSTATUS(status), 0, 1);
	return status == 0;
}

/* ---- the cache ---- */

static void
test_time_and_reload(void **state)
{
	add_jwt(B("a.b.c"), B("alice"), 1);
	assert_true(is_cached(B("a.b.c"), NOW_S));
	assert_true(is_cached(B("a.b.c"), NOW_S + 99));
	assert_false(is_cached(B("a.b.c"), NOW_S + 100));
	/* the clock was set back, perhaps before the claim nbf */
	assert_false(is_cached(B("a.b.c"), NOW_S - 1));
	assert_false(is_cached(B("a.b.d"), NOW_S));
	control_bump_reload_generation();
	assert_false(is_cached(B("a.b.c"), NOW_S));
	tokencache_reset(control_reload_generation());
	assert_false(is_cached(B("a.b.c"), NOW_S));
	add_jwt(B("a.b.c"), B("alice"), 1);
	assert_true(is_cached(B("a.b.c"), NOW_S));
}

static void
test_only_a_digest(void **state)
{
	const Bytes token = B("head.claims.signature");
	const void *memory = control_subsystem(SUBSYSTEM_TOKEN_CACHE);
	size_t bytes = tokencache_shmem_size(control_sizes());
	uint8_t digest[TOKEN_HASH_BYTES];

	add_jwt(token, B("alice"), 1);
	token_digest(token, digest);
	assert_non_null(memmem(memory, bytes, digest, sizeof(digest)));
	assert_null(memmem(memory, bytes, "signature", 9));
	assert_false(is_cached(bytes_make(digest, sizeof(digest)), NOW_S));
}

static void
test_long_name(void **state)
{
	char name[TOKENCACHE_MAX_USER_BYTES + 1];

	memset(name, 'n', sizeof(name));
	add_jwt(B("fits"), bytes_make(name, sizeof(name) - 1), 1);
	add_jwt(B("long"), bytes_make(name, sizeof(name)), 1);
	assert_true(is_cached(B("fits"), NOW_S));
	assert_false(is_cached(B("long"), NOW_S));
}

static void
test_flood_evicts_its_own(void **state)
{
	for (int i = 0; i < 500; i++)
		add_jwt(numbered("honest", i), numbered("user", i % 50), 1);
	for (int i = 0; i < 4 * TOKENCACHE_ENTRIES; i++)
		add_jwt(numbered("flood", i), B("mallory"), 1);
	for (int i = 0; i < 500; i++)
		assert_true(is_cached(numbered("honest", i), NOW_S));
	/* and a full cache has room for others */
	for (int i = 0; i < 500; i++)
		add_jwt(numbered("late", i), numbered("user", i % 50), 1);
	for (int i = 0; i < 500; i++)
		assert_true(is_cached(numbered("late", i), NOW_S));
}

static void
test_writer_dies(void **state)
{
#ifdef USE_INJECTION
	pid_t pid = fork();
	int status;

	if (pid == 0)
	{
		setenv("CLAVIGER_INJECT", "tokencache-writing=kill", 1);
		injection_reload();
		add_jwt(B("half"), B("alice"), 1);
		_exit(0);
	}
	assert_int_equal(waitpid(pid, &status, 0), pid);
	assert_true(WIFSIGNALED(status));
	assert_false(is_cached(B("half"), NOW_S));
	add_jwt(B("half"), B("alice"), 1);
	assert_true(is_cached(B("half"), NOW_S));
#endif
}

/* Another process rewrites one entry all the time. */
static void
test_no_torn_entry(void **state)
{
	char names[2][TOKENCACHE_MAX_USER_BYTES];
	int ntorn = 0;
	pid_t pid;

	memset(names[0], 'a', sizeof(names[0]));
	memset(names[1], 'b', sizeof(names[1]));
	pid = fork();
	for (uint64_t i = 0; pid == 0; i++)
	{
		add_jwt(B("t"), bytes_make(names[i % 2], sizeof(names[0])), i % 2);
		if (i == 300000)
			_exit(0);
	}
	while (waitpid(pid, NULL, WNOHANG) == 0)
	{
		JwtClaims claims;

		for (int i = 0; i < 100; i++)
			ntorn += tokencache_find(B("t"), NOW_S, &claims) &&
					 memcmp(claims.user, names[claims.revision],
							sizeof(names[0])) != 0;
	}
	assert_int_equal(ntorn, 0);
}

/* ---- the lookup in a backend ---- */

static void
test_jwt_follows_the_store(void **state)
{
	uint64_t revision = store_draft()->auth_revision;

	add_jwt(B("now"), B("alice"), revision);
	add_jwt(B("old"), B("alice"), 0);
	add_jwt(B("next"), B("alice"), revision + 1);
	add_jwt(B("nobody"), B("nobody"), revision);
	assert_true(hits(B("now")));
	assert_false(hits(B("old")) || hits(B("next")) || hits(B("nobody")));
	apply_ok(op_user(LOGOP_USER_CHANGE_PASSWORD, B("alice"), B("$n"), false));
	assert_false(hits(B("now")));
	assert_true(hits(B("next")));
	apply_ok(op_user(LOGOP_USER_DELETE, B("alice"), BYTES_EMPTY, false));
	add_user("alice");
	assert_false(hits(B("next")));
}

static void
test_simple_token(void **state)
{
	Bytes token = add_simple(B("alice"), BYTES_EMPTY, 0);
	Bytes revoked = add_simple(B("alice"), BYTES_EMPTY, 0);
	uint8_t hash[TOKEN_HASH_BYTES];
	uint64_t index;
	Buf uses = {.mcx = mcx};

	assert_true(hits(token) && hits(revoked));
	assert_true(token_parse(revoked, hash, &index));
	simpletoken_remove(next_entry(), hash);
	assert_false(hits(revoked));
	test_now_ms += TTL_SEC * 1000;
	assert_true(hits(token));
	test_now_ms += 1000;
	assert_false(hits(token));
	/* another member reports a use */
	login_uses_add(&uses, index - 1, 5000);
	simpletoken_note_uses(next_entry(), buf_bytes(&uses));
	assert_true(hits(token));
	tokenlookup_begin(false);
	assert_false(hits(token));
}

static void
test_left_to_the_authenticator(void **state)
{
	Bytes token = add_simple(B("alice"), BYTES_EMPTY, 0);

	/* the login of a module needs no further call of that module */
	assert_true(hits(add_simple(B("eve"), B("\1\0\0\0r"), 0)));
	assert_true(hits(add_simple(B("alice"), BYTES_EMPTY, NOW_S + 100)));
	control_note_hooks(MODULE_HAS(MODULE_LIMIT));
	assert_false(hits(token));
	control_note_hooks(MODULE_HAS(MODULE_AUDIT));
	assert_false(hits(token));
	control_note_hooks(MODULE_HAS(MODULE_ADMIT));
	assert_true(hits(token));
	/* this backend has not yet read the new HBA rules */
	control_bump_reload_generation();
	assert_false(hits(token));
}

/* The expiry time that a module gave overrides the token's time to live. */
static void
test_expiry_time_of_a_module(void **state)
{
	Bytes token = add_simple(B("alice"), BYTES_EMPTY, NOW_S + 1);
	AuthReply reply;

	assert_true(tokenlookup_find(store_draft(), token, NULL, &reply));
	assert_error(reply.error, ERR_NONE);
	test_now_ms += 1000;
	assert_true(tokenlookup_find(store_draft(), token, NULL, &reply));
	assert_error(reply.error, ERR_INVALID_AUTH_TOKEN);
}

/* NULL: there is no HBA file. */
static void
install_rules(const char *rules)
{
	Buf files = {.mcx = mcx};
	char error[256];

	hba_encode_files(rules != NULL, bytes_from_cstr(rules != NULL ? rules : ""),
					 B(""), B(""), &files);
	assert_true(hba_install(buf_bytes(&files), error, sizeof(error)));
}

static void
test_hit_obeys_hba_rules(void **state)
{
	Bytes token = add_simple(B("alice"), BYTES_EMPTY, 0);

	install_rules("host alice all password");
	assert_true(hits(token));
	install_rules("host alice all reject");
	assert_false(hits(token));
	install_rules(NULL);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
		TEST(test_time_and_reload),
		TEST(test_only_a_digest),
		TEST(test_long_name),
		TEST(test_flood_evicts_its_own),
		TEST(test_writer_dies),
		TEST(test_no_torn_entry),
		TEST(test_jwt_follows_the_store),
		TEST(test_simple_token),
		TEST(test_left_to_the_authenticator),
		TEST(test_expiry_time_of_a_module),
		TEST(test_hit_obeys_hba_rules),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
