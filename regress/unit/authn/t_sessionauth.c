/*
 * t_sessionauth.c
 *    What the raft worker believes about the client of a slot, and what the
 *    process of the slot can change after control_seal().
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "authn/sessionauth.h"
#include "authn/staleness.h"
#include "common/modulewire.h"
#include "postmaster/subsystems.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/slotpage.h"
#include "unit_auth.h"

static const ControlSizes sizes = {
	.nslots = 5,
	.max_request_bytes = 4096,
};

static int
setup(void **state)
{
	return control_create(&sizes, server_subsystems) && ring_create_fds() ? 0 :
																			-1;
}

static int
teardown(void **state)
{
	ring_close_fds();
	control_destroy();
	return 0;
}

static const Identity alice = {
	.kind = IDENTITY_TOKEN, .user = BYTES_LITERAL("alice"), .cred_rev = 7};
static const Identity bob = {
	.kind = IDENTITY_TOKEN, .user = BYTES_LITERAL("bob"), .cred_rev = 7};

static bool
covers(int slot, IdentityKind kind, const char *user, uint64_t cred_rev)
{
	Identity identity = {
		.kind = kind, .user = bytes_from_cstr(user), .cred_rev = cred_rev};

	return sessionauth_covers(slot, control_generation(slot), &identity);
}

static bool
permits_snapshot(int slot)
{
	return sessionauth_permits_snapshot(slot, control_generation(slot));
}

static void
test_tokens(void **state)
{
	int slot = control_claim_slot();
	uint64_t generation = control_generation(slot);

	assert_true(covers(slot, IDENTITY_NONE, "", 0));
	assert_false(covers(slot, IDENTITY_TOKEN, "alice", 7));
	/* admission ignores a late reply for an earlier owner */
	sessionauth_note_accepted(slot, generation - 1, BYTES_LITERAL("bob"));
	assert_false(sessionauth_has_any(slot));
	sessionauth_note_accepted(slot, generation, alice.user);
	sessionauth_note_accepted(slot, generation - 1, BYTES_LITERAL("bob"));
	assert_true(sessionauth_has_any(slot));
	assert_false(covers(slot, IDENTITY_TOKEN, "alice", 0));

	sessionauth_set_token(slot, generation, 3, &alice);
	assert_true(covers(slot, IDENTITY_TOKEN, "alice", 7));
	assert_false(covers(slot, IDENTITY_TOKEN, "alice", 8));
	assert_false(covers(slot, IDENTITY_TOKEN, "alic", 7));
	assert_false(covers(slot, IDENTITY_TOKEN, "root", 7));
	assert_false(covers(slot, IDENTITY_CN, "alice", 7));
	assert_false(covers(slot, IDENTITY_INTERNAL, "alice", 7));
	assert_false(covers((slot + 1) % 5, IDENTITY_TOKEN, "alice", 7));
	sessionauth_set_token(slot, generation, 3, &bob);
	assert_false(covers(slot, IDENTITY_TOKEN, "alice", 7));

	/* the next owner is not authenticated, also if the reply comes late */
	control_reap_slot(slot);
	while (control_claim_slot() != slot)
		continue;
	assert_false(covers(slot, IDENTITY_TOKEN, "bob", 7));
	sessionauth_set_token(slot, generation, 3, &bob);
	assert_false(covers(slot, IDENTITY_TOKEN, "bob", 7));
}

/* Without authentication a client may do everything while it is connected. */
static void
test_permissions_end_with_the_connection(void **state)
{
	AccessOp need = {.need = NEED_ADMIN};
	const AccessList list = {.ops = &need, .n = 1};
	int slot = control_claim_slot();
	uint64_t generation = control_generation(slot);

	unit_store_open();
	store_publish();
	assert_true(sessionauth_permits(slot, generation, &list));
	control_reap_slot(slot);
	while (control_claim_slot() != slot)
		continue;
	assert_true(sessionauth_permits(slot, control_generation(slot), &list));
	assert_false(sessionauth_permits(slot, generation, &list));
	unit_store_close();
}

/* Run in the process of a new slot; returns how it ended. */
static int
run_in_slot(int *slot, void (*run)(void))
{
	int status;
	pid_t pid;

	*slot = control_claim_slot();
	pid = fork();
	if (pid == 0)
	{
		signal(SIGSEGV, SIG_DFL);
		control_attach_slot(*slot);
		control_seal();
		run();
		_exit(0);
	}
	assert_int_equal(waitpid(pid, &status, 0), pid);
	return status;
}

/* A new slot, with the record that its backend writes before it is sealed. */
static int
connect_as(const ConnectionAuth *auth)
{
	int slot = control_claim_slot();

	control_attach_slot(slot);
	sessionauth_set_unverified(auth);
	return slot;
}

static void
verify_alice(int slot)
{
	sessionauth_set_verified(
		slot, control_generation(slot),
		&(ConnectionAuth) {.is_admitted = true,
						   .is_tls = true,
						   .certificate = {true, "alice"},
						   .user = BYTES_LITERAL("alice")});
}

/* A backend must not evade a policy by the record of its certificate. */
static void
test_certificate_needs_its_policy(void **state)
{
	AccessOp need = {.need = NEED_IDENTITY};
	const AccessList list = {.ops = &need, .n = 1};
	int slot = connect_as(&(ConnectionAuth) {.is_tls = true});

	verify_alice(slot);
	unit_store_open();
	add_user("alice");
	enable_auth();
	store_publish();
	control_note_hooks(0);
	assert_true(sessionauth_permits(slot, control_generation(slot), &list));
	control_note_hooks(MODULE_HAS(MODULE_LIMIT));
	assert_false(sessionauth_permits(slot, control_generation(slot), &list));
	unit_store_close();
}

static void *
record_again(void *arg)
{
	int slot = *(int *) arg;

	for (int i = 0; i < 300000; i++)
		sessionauth_set_token(slot, control_generation(slot), 3, &alice);
	return NULL;
}

static void
test_roles_of_a_grant(void **state)
{
	int slot = control_claim_slot();
	const Identity reader = {.kind = IDENTITY_MODULE,
							 .user = BYTES_LITERAL("eve"),
							 .roles = BYTES_LITERAL("\6\0\0\0reader")};
	Identity other = reader;
	Identity found;
	SessionAuthCopy copy;

	assert_false(sessionauth_get(slot, 5, &copy, &found));
	sessionauth_set_token(slot, control_generation(slot), 5, &reader);
	assert_true(sessionauth_covers(slot, control_generation(slot), &reader));
	other.roles = BYTES_LITERAL("\6\0\0\0writer");
	assert_false(sessionauth_covers(slot, control_generation(slot), &other));
	other.roles = BYTES_EMPTY;
	assert_false(sessionauth_covers(slot, control_generation(slot), &other));
	assert_true(sessionauth_get(slot, 5, &copy, &found));
	assert_int_equal(found.kind, IDENTITY_MODULE);
	assert_true(bytes_equal(found.user, reader.user));
	assert_true(bytes_equal(found.roles, reader.roles));
}

static void
expect_revocation(void)
{
	int slot = control_own_slot();

	/* one revocation before the first look, one after it */
	if (sessionauth_take_revoked() != 1u << 4 ||
		sessionauth_take_revoked() != 0)
		_exit(1);
	sessionauth_revoke_token(slot, 2);
	if (sessionauth_take_revoked() != 1u << 2 ||
		sessionauth_take_revoked() != 0)
		_exit(2);
}

static void
test_revocation(void **state)
{
	int slot = control_claim_slot();
	int status;
	pid_t pid;

	sessionauth_set_token(slot, control_generation(slot), 2, &alice);
	sessionauth_set_token(slot, control_generation(slot), 4, &bob);
	assert_int_equal(sessionauth_count(slot), 5);
	sessionauth_revoke_token(slot, 4);
	assert_false(covers(slot, IDENTITY_TOKEN, "bob", 7));
	assert_true(covers(slot, IDENTITY_TOKEN, "alice", 7));
	/* what bob has sent before is no fraud */
	assert_true(sessionauth_has_covered(slot, control_generation(slot), &bob));
	assert_false(
		sessionauth_has_covered(slot, control_generation(slot) + 1, &bob));
	pid = fork();
	if (pid == 0)
	{
		control_attach_slot(slot);
		expect_revocation();
		_exit(0);
	}
	assert_int_equal(waitpid(pid, &status, 0), pid);
	assert_int_equal(status, 0);
	/* a token that is shown again is recorded again */
	sessionauth_set_token(slot, control_generation(slot), 4, &bob);
	assert_true(covers(slot, IDENTITY_TOKEN, "bob", 7));
	control_reap_slot(slot);
	assert_int_equal(sessionauth_count(slot), 0);
}

/* The authenticator records a token again each time that it is renewed. */
static void
test_renewal_keeps_the_authorization(void **state)
{
	int slot = control_claim_slot();
	pthread_t thread;

	sessionauth_set_token(slot, control_generation(slot), 3, &alice);
	assert_int_equal(pthread_create(&thread, NULL, record_again, &slot), 0);
	for (int i = 0; i < 300000; i++)
		assert_true(covers(slot, IDENTITY_TOKEN, "alice", 7));
	assert_int_equal(pthread_join(thread, NULL), 0);
}

static void
test_certificate(void **state)
{
	int slot = connect_as(&(ConnectionAuth) {.is_tls = true});

	/* nothing counts before the certificate that the listener demands */
	sessionauth_set_token(slot, control_generation(slot), 0, &bob);
	assert_false(covers(slot, IDENTITY_TOKEN, "bob", 7));
	assert_false(covers(slot, IDENTITY_NONE, "", 0));
	assert_true(sessionauth_needs_auth_enabled(slot));

	verify_alice(slot);
	assert_true(covers(slot, IDENTITY_TOKEN, "bob", 7));
	assert_false(sessionauth_needs_auth_enabled(slot));
	assert_true(covers(slot, IDENTITY_CN, "alice", 0));
	assert_false(covers(slot, IDENTITY_CN, "root", 0));
	assert_false(covers(slot, IDENTITY_TOKEN, "alice", 0));
	assert_string_equal(sessionauth_origin(slot).certificate.common_name,
						"alice");
	control_reap_slot(slot);
	assert_false(covers(slot, IDENTITY_CN, "alice", 0));
	assert_false(sessionauth_origin(slot).certificate.is_verified);
}

static void
test_revoked_connection(void **state)
{
	int slot = connect_as(&(ConnectionAuth) {.is_tls = true});
	uint64_t generation = control_generation(slot);
	SessionAuthCopy copy;
	Identity found;

	verify_alice(slot);
	sessionauth_revoke_connection(slot, generation);
	sessionauth_set_token(slot, generation, 0, &bob);
	assert_false(covers(slot, IDENTITY_CN, "alice", 0));
	assert_false(covers(slot, IDENTITY_TOKEN, "bob", 7));
	assert_false(sessionauth_get(slot, 0, &copy, &found));
	assert_false(sessionauth_get(slot, SESSIONAUTH_TOKENS, &copy, &found));
	assert_false(sessionauth_origin(slot).certificate.is_verified);
	assert_true(sessionauth_has_covered(slot, generation, &bob));

	/* the next owner's record does not admit what the dead one has submitted */
	control_reap_slot(slot);
	while (control_claim_slot() != slot)
		continue;
	control_attach_slot(slot);
	sessionauth_set_unverified(&(ConnectionAuth) {.is_admitted = true});
	sessionauth_revoke_connection(slot, generation);
	assert_true(covers(slot, IDENTITY_NONE, "", 0));
	assert_false(covers(slot, IDENTITY_CN, "alice", 0));
	assert_false(sessionauth_covers(slot, generation,
									&(Identity) {.kind = IDENTITY_NONE}));
}

/* A client without a certificate cannot use authentication being off. */
static void
test_no_certificate(void **state)
{
	AccessOp need = {.need = NEED_ADMIN};
	int slot = connect_as(&(ConnectionAuth) {
		.is_admitted = true, .is_tls = true, .needs_auth_enabled = true});

	assert_false(sessionauth_origin(slot).certificate.is_verified);
	unit_store_open();
	store_publish();
	assert_false(sessionauth_permits(slot, control_generation(slot),
									 &(AccessList) {.ops = &need, .n = 1}));
	unit_store_close();
	control_reap_slot(slot);
	assert_false(sessionauth_needs_auth_enabled(slot));
}

/* what a process needs for its work */
static void
use_own_slot(void)
{
	ring_attach_backend();
	if (!ring_submit(SUBMIT_READ, 1, BYTES_LITERAL("payload")))
		_exit(1);
	mailbox_send(MAILBOX_TOKENS, BYTES_LITERAL("question"));
	counter_add(COUNTER_LOGINS, 1);
	control_set_user("alice");
}

static void
write_other_slot(void)
{
	slot_page((control_own_slot() + 1) % 5)->slot.nstreams = 1;
}

static void
write_own_authorization(void)
{
	sessionauth_set_token(control_own_slot(),
						  control_generation(control_own_slot()), 0,
						  &(Identity) {.kind = IDENTITY_TOKEN,
									   .user = BYTES_LITERAL("root"),
									   .cred_rev = 1});
}

static void
write_own_connection(void)
{
	sessionauth_set_unverified(
		&(ConnectionAuth) {.is_admitted = true, .user = BYTES_LITERAL("root")});
}

static void
verify_own_connection(void)
{
	verify_alice(control_own_slot());
}

static void
become_internal(void)
{
	control_mark_internal(control_own_slot());
}

static void
write_other_ring(void)
{
	memset(control_subsystem(SUBSYSTEM_RINGS), 0, 1024 * 1024);
}

static void
write_staleness(void)
{
	staleness_note_up_to_date(1);
}

static void
test_what_a_sealed_process_can_write(void **state)
{
	static void (*const forbidden[])(void) = {
		write_other_slot,	   write_own_authorization, become_internal,
		write_other_ring,	   write_staleness,			write_own_connection,
		verify_own_connection,
	};
	int slot;
	int status;

	assert_int_equal(run_in_slot(&slot, use_own_slot), 0);
	control_reap_slot(slot);
	for (size_t i = 0; i < lengthof(forbidden); i++)
	{
		status = run_in_slot(&slot, forbidden[i]);
		/* a sanitizer reports the fault and exits */
		if (WIFSIGNALED(status))
			assert_int_equal(WTERMSIG(status), SIGSEGV);
		else
			assert_int_not_equal(WEXITSTATUS(status), 0);
		control_reap_slot(slot);
	}
}

/* Names and policies of the same length must still differ. */
static void
test_all_bytes_are_compared(void **state)
{
	int slot = control_claim_slot();
	Identity limited = alice;

	sessionauth_set_token(slot, control_generation(slot), 0, &bob);
	assert_false(covers(slot, IDENTITY_TOKEN, "eve", 7));
	limited.policy = B("deny a");
	sessionauth_set_token(slot, control_generation(slot), 0, &limited);
	assert_true(sessionauth_covers(slot, control_generation(slot), &limited));
	assert_false(sessionauth_covers(slot, control_generation(slot), &alice));
	limited.policy = B("deny z");
	assert_false(sessionauth_covers(slot, control_generation(slot), &limited));
}

static void
test_roles_of_the_client_decide(void **state)
{
	int by_certificate = connect_as(&(ConnectionAuth) {.is_tls = true});
	int by_token = control_claim_slot();
	Identity token = alice;

	unit_store_open();
	add_user("alice");
	enable_auth();
	control_note_hooks(0);
	verify_alice(by_certificate);
	token.cred_rev = auth_user(store_draft(), token.user)->cred_rev;
	sessionauth_set_token(by_token, control_generation(by_token), 0, &token);
	store_publish();
	assert_false(permits_snapshot(by_certificate));
	assert_false(permits_snapshot(by_token));
	give_role("alice", AUTH_ROLE_SNAPSHOT);
	store_publish();
	assert_true(permits_snapshot(by_certificate));
	assert_true(permits_snapshot(by_token));
	unit_store_close();
}

/* What is open to every client is still closed without a certificate. */
static void
test_client_that_is_not_admitted(void **state)
{
	AccessOp need = {.need = NEED_NOBODY};
	int slot = connect_as(&(ConnectionAuth) {.is_tls = true});

	unit_store_open();
	enable_auth();
	store_publish();
	assert_false(sessionauth_permits(slot, control_generation(slot),
									 &(AccessList) {.ops = &need, .n = 1}));
	store_draft()->auth_enabled = false;
	store_draft()->auth_permissive = true;
	store_publish();
	assert_false(permits_snapshot(slot));
	verify_alice(slot);
	assert_true(permits_snapshot(slot));
	unit_store_close();
}

/* A refused client gains nothing when the next one overwrites its record. */
static void
test_overwritten_record(void **state)
{
	int slot = connect_as(&(ConnectionAuth) {.is_tls = true});
	uint64_t generation = control_generation(slot);

	control_reap_slot(slot);
	while (control_claim_slot() != slot)
		continue;
	control_attach_slot(slot);
	sessionauth_set_unverified(&(ConnectionAuth) {.is_admitted = true});
	assert_false(sessionauth_is_admitted(slot, generation));
}

int
main(void)
{
#define WITH_AREA(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
	const struct CMUnitTest tests[] = {
		WITH_AREA(test_tokens),
		WITH_AREA(test_permissions_end_with_the_connection),
		WITH_AREA(test_certificate_needs_its_policy),
		WITH_AREA(test_roles_of_a_grant),
		WITH_AREA(test_revocation),
		WITH_AREA(test_renewal_keeps_the_authorization),
		WITH_AREA(test_certificate),
		WITH_AREA(test_revoked_connection),
		WITH_AREA(test_no_certificate),
		WITH_AREA(test_what_a_sealed_process_can_write),
		WITH_AREA(test_all_bytes_are_compared),
		WITH_AREA(test_roles_of_the_client_decide),
		WITH_AREA(test_client_that_is_not_admitted),
		WITH_AREA(test_overwritten_record),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
