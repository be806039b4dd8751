/*
 * t_connauth.c
 *    What the raft worker believes about the client of a slot, and what the
 *    process of the slot can change after control_seal().
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "authn/connauth.h"
#include "authn/service.h"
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

/* the record that was issued last; it goes with each claim */
static SessionAuth record;

static int
setup(void **state)
{
	record = (SessionAuth) {0};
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
static const Identity nobody = {.kind = IDENTITY_NONE};
static const Identity certified = {.kind = IDENTITY_CN,
								   .user = BYTES_LITERAL("alice")};

/* Do what the authenticator does for a valid token. */
static void
issue(int slot, uint64_t generation, const Identity *identity)
{
	record.check_generation = sessionauth_generation(0);
	sessionauth_sign(slot, generation, identity, &record);
}

/* May the client act as the identity while authentication is on? */
static bool
may_act(int slot, uint64_t generation, const Identity *identity)
{
	return sessionauth_verify(&(StoreVersion) {.auth_enabled = true}, slot,
							  generation, identity, &record) == ERR_NONE;
}

static bool
covers(int slot, IdentityKind kind, const char *user, uint64_t cred_rev)
{
	Identity identity = {
		.kind = kind, .user = bytes_from_cstr(user), .cred_rev = cred_rev};

	return may_act(slot, control_generation(slot), &identity);
}

/* Would the authenticator serve a request that only snapshots need? */
static bool
permits_snapshot(int slot, const Identity *identity)
{
	ServiceRequest request = {
		.kind = SERVICE_FILE_KEY, .identity = *identity, .auth = record};
	MailboxRequest from = {.slot = slot,
						   .generation = control_generation(slot)};
	Buf text = {0};
	ErrCode error;

	service_encode(&request, &text);
	from.text = buf_bytes(&text);
	error =
		service_accept(store_draft(), MAILBOX_AUTHENTICATOR, &from, &request);
	buf_free(&text);
	return error == ERR_NONE;
}

static void
test_tokens(void **state)
{
	char name[SLOT_USER_BYTES];
	int slot = control_claim_slot();
	uint64_t generation = control_generation(slot);

	assert_true(covers(slot, IDENTITY_NONE, "", 0));
	assert_false(covers(slot, IDENTITY_TOKEN, "alice", 7));
	/* admission ignores a late reply for an earlier owner */
	connauth_note_accepted(slot, generation - 1, BYTES_LITERAL("bob"));
	assert_int_equal(connauth_user_key(slot), 0);
	connauth_note_accepted(slot, generation, alice.user);
	connauth_note_accepted(slot, generation - 1, BYTES_LITERAL("bob"));
	/* the connection stays with its first user */
	connauth_note_accepted(slot, generation, BYTES_LITERAL("bob"));
	assert_int_not_equal(connauth_user_key(slot), 0);
	connauth_user_name(slot, name);
	assert_string_equal(name, "alice");
	assert_false(covers(slot, IDENTITY_TOKEN, "alice", 0));

	issue(slot, generation, &alice);
	assert_true(covers(slot, IDENTITY_TOKEN, "alice", 7));
	assert_false(covers(slot, IDENTITY_TOKEN, "alice", 8));
	assert_false(covers(slot, IDENTITY_TOKEN, "alic", 7));
	assert_false(covers(slot, IDENTITY_TOKEN, "root", 7));
	assert_false(covers(slot, IDENTITY_CN, "alice", 7));
	assert_false(covers(slot, IDENTITY_INTERNAL, "alice", 7));
	assert_false(covers((slot + 1) % 5, IDENTITY_TOKEN, "alice", 7));
	issue(slot, generation, &bob);
	assert_false(covers(slot, IDENTITY_TOKEN, "alice", 7));

	/* the next owner is not authenticated, also if the reply comes late */
	control_reap_slot(slot);
	while (control_claim_slot() != slot)
		continue;
	assert_false(covers(slot, IDENTITY_TOKEN, "bob", 7));
	issue(slot, generation, &bob);
	assert_false(covers(slot, IDENTITY_TOKEN, "bob", 7));
}

/* Without authentication a client may do everything while it is connected. */
static void
test_permissions_end_with_the_connection(void **state)
{
	int slot = control_claim_slot();
	uint64_t generation = control_generation(slot);

	unit_store_open();
	store_publish();
	assert_true(may_act(slot, generation, &nobody));
	control_reap_slot(slot);
	while (control_claim_slot() != slot)
		continue;
	control_attach_slot(slot);
	connauth_set_unverified(&(ConnectionAuth) {.is_admitted = true});
	assert_true(permits_snapshot(slot, &nobody));
	assert_false(may_act(slot, generation, &nobody));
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
	connauth_set_unverified(auth);
	return slot;
}

static void
verify_alice(int slot)
{
	connauth_set_verified(slot, control_generation(slot),
						  &(ConnectionAuth) {.is_admitted = true,
											 .is_tls = true,
											 .certificate = {true, "alice"},
											 .user = BYTES_LITERAL("alice")});
}

/* A backend must not evade a policy by the record of its certificate. */
static void
test_certificate_needs_its_policy(void **state)
{
	int slot = connect_as(&(ConnectionAuth) {.is_tls = true});

	verify_alice(slot);
	unit_store_open();
	add_user("alice");
	enable_auth();
	store_publish();
	control_note_hooks(0);
	assert_true(covers(slot, IDENTITY_CN, "alice", 0));
	control_note_hooks(MODULE_HAS(MODULE_LIMIT));
	assert_false(covers(slot, IDENTITY_CN, "alice", 0));
	unit_store_close();
}

static void
test_certificate(void **state)
{
	int slot = connect_as(&(ConnectionAuth) {.is_tls = true});

	/* nothing counts before the certificate that the listener demands */
	issue(slot, control_generation(slot), &bob);
	assert_false(covers(slot, IDENTITY_TOKEN, "bob", 7));
	assert_false(covers(slot, IDENTITY_NONE, "", 0));
	assert_true(connauth_needs_auth_enabled(slot));

	verify_alice(slot);
	assert_true(covers(slot, IDENTITY_TOKEN, "bob", 7));
	assert_false(connauth_needs_auth_enabled(slot));
	assert_true(covers(slot, IDENTITY_CN, "alice", 0));
	assert_false(covers(slot, IDENTITY_CN, "root", 0));
	assert_false(covers(slot, IDENTITY_TOKEN, "alice", 0));
	assert_string_equal(connauth_origin(slot).certificate.common_name, "alice");
	control_reap_slot(slot);
	assert_false(covers(slot, IDENTITY_CN, "alice", 0));
	assert_false(connauth_origin(slot).certificate.is_verified);
}

static void
test_revoked_connection(void **state)
{
	int slot = connect_as(&(ConnectionAuth) {.is_tls = true});
	uint64_t generation = control_generation(slot);

	verify_alice(slot);
	connauth_revoke(slot, generation);
	issue(slot, generation, &bob);
	assert_false(covers(slot, IDENTITY_CN, "alice", 0));
	assert_false(covers(slot, IDENTITY_TOKEN, "bob", 7));
	assert_false(connauth_origin(slot).certificate.is_verified);
	assert_true(sessionauth_is_authentic(slot, generation, &bob, &record));

	/* the next owner's record does not admit what the dead one has submitted */
	control_reap_slot(slot);
	while (control_claim_slot() != slot)
		continue;
	control_attach_slot(slot);
	connauth_set_unverified(&(ConnectionAuth) {.is_admitted = true});
	connauth_revoke(slot, generation);
	assert_true(covers(slot, IDENTITY_NONE, "", 0));
	assert_false(covers(slot, IDENTITY_CN, "alice", 0));
	assert_false(
		may_act(slot, generation, &(Identity) {.kind = IDENTITY_NONE}));
}

/* A client without a certificate cannot use authentication being off. */
static void
test_no_certificate(void **state)
{
	int slot = connect_as(&(ConnectionAuth) {
		.is_admitted = true, .is_tls = true, .needs_auth_enabled = true});

	assert_false(connauth_origin(slot).certificate.is_verified);
	unit_store_open();
	store_publish();
	assert_false(permits_snapshot(slot, &nobody));
	unit_store_close();
	control_reap_slot(slot);
	assert_false(connauth_needs_auth_enabled(slot));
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
invalidate_records(void)
{
	sessionauth_invalidate_all();
}

static void
read_key_of_records(void)
{
	(void) *(volatile uint8_t *) control_subsystem(SUBSYSTEM_SESSIONAUTH);
}

static void
write_own_connection(void)
{
	connauth_set_unverified(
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
		write_other_slot,	  invalidate_records,	 read_key_of_records,
		become_internal,	  write_other_ring,		 write_staleness,
		write_own_connection, verify_own_connection,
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
	issue(by_token, control_generation(by_token), &token);
	store_publish();
	assert_false(permits_snapshot(by_certificate, &certified));
	assert_false(permits_snapshot(by_token, &token));
	give_role("alice", AUTH_ROLE_SNAPSHOT);
	store_publish();
	assert_true(permits_snapshot(by_certificate, &certified));
	assert_true(permits_snapshot(by_token, &token));
	unit_store_close();
}

/* What is open to every client is still closed without a certificate. */
static void
test_client_that_is_not_admitted(void **state)
{
	int slot = connect_as(&(ConnectionAuth) {.is_tls = true});

	unit_store_open();
	enable_auth();
	store_publish();
	assert_false(covers(slot, IDENTITY_NONE, "", 0));
	assert_false(sessionauth_is_authentic(slot, control_generation(slot),
										  &nobody, &(SessionAuth) {0}));
	store_draft()->auth_enabled = false;
	store_draft()->auth_permissive = true;
	store_publish();
	assert_false(covers(slot, IDENTITY_NONE, "", 0));
	verify_alice(slot);
	assert_true(covers(slot, IDENTITY_NONE, "", 0));
	assert_false(permits_snapshot(slot, &nobody));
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
	connauth_set_unverified(&(ConnectionAuth) {.is_admitted = true});
	assert_false(connauth_is_admitted(slot, generation));
}

int
main(void)
{
#define WITH_AREA(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
	const struct CMUnitTest tests[] = {
		WITH_AREA(test_tokens),
		WITH_AREA(test_permissions_end_with_the_connection),
		WITH_AREA(test_certificate_needs_its_policy),
		WITH_AREA(test_certificate),
		WITH_AREA(test_revoked_connection),
		WITH_AREA(test_no_certificate),
		WITH_AREA(test_what_a_sealed_process_can_write),
		WITH_AREA(test_roles_of_the_client_decide),
		WITH_AREA(test_client_that_is_not_admitted),
		WITH_AREA(test_overwritten_record),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
