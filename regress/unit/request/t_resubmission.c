/*
 * t_resubmission.c
 *    Writes and service calls whose session authorization becomes stale on the
 *    way (pending.c, servicecall.c).
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "request/pending.h"
#include "request/servicecall.h"

#include "dispatch_setup.h"

static const AuthReply stale = {.error = ERR_SESSIONAUTH_STALE};
static const AuthReply refusal = {.error = ERR_INVALID_AUTH_TOKEN};

/* The client has got exactly one answer, with this error. */
static void
expect_answer(ErrCode error)
{
	assert_int_equal(world.answer.n, 1);
	assert_string_equal(err_info(world.answer.error)->symbol,
						err_info(error)->symbol);
	assert_int_equal(pending_unsent_bytes(), 0);
}

/* The authenticator issues a current record for the token "opaque". */
static void
renew(void)
{
	assert_true(world.is_asked && world.channel == MAILBOX_TOKENS);
	double_auth_reply(&(AuthReply) {
		.identity = {.kind = IDENTITY_TOKEN, .user = BYTES_LITERAL("root")},
		.auth.check_generation = world.generation,
	});
}

/* Nothing was sent again, and nothing holds the credential any more. */
static void
expect_quiet(int nsubmitted)
{
	requests_on_completions();
	assert_int_equal(world.nsubmitted, nsubmitted);
	assert_int_equal(pending_unsent_bytes(), 0);
	assert_false(world.is_asked);
	assert_null(sessiontoken_next_in_use(NULL));
}

/* ---- writes ---- */

/* Send a put of the key "k". */
static void
send_put(const char *token)
{
	world.version.auth_enabled = true;
	double_send_bytes(RPC_KV_PUT, token, BYTES_LITERAL("\n\1k"));
}

/* A reload overtakes the write that was submitted last. */
static void
reject_write(void)
{
	const int nsubmitted = world.nsubmitted;

	world.generation++;
	double_complete(&(Completion) {.error = ERR_SESSIONAUTH_STALE});
	assert_int_equal(world.answer.n, 0);
	assert_int_equal(world.nsubmitted, nsubmitted);
}

/* Leave a write in the queue, after one submission. */
static void
queue_write(void)
{
	send_put("opaque");
	renew();
	reject_write();
}

/* Each rejection leads to one submission, with a new id and the new record. */
static void
test_write_is_sent_again(void **state)
{
	uint64_t first_id;

	queue_write();
	first_id = world.id;
	renew();
	reject_write();
	renew();
	assert_int_equal(world.auth.check_generation, 2);
	assert_true(bytes_equal_cstr(double_submitted_op().put.key, "k"));
	double_complete(
		&(Completion) {.request_id = first_id, .error = ERR_SESSIONAUTH_STALE});
	double_complete(&(Completion) {.revision = 43});
	expect_answer(ERR_NONE);
	expect_quiet(3);
}

/* A write that the raft worker has is never repeated, and gets its result. */
static void
test_write_in_flight(void **state)
{
	send_put("opaque");
	renew();
	world.generation++;
	requests_on_completions();
	renew();
	world.generation++;
	requests_on_completions();
	double_auth_reply(&refusal);
	double_complete(&(Completion) {.revision = 43});
	expect_answer(ERR_NONE);
	expect_quiet(1);
}

/* After any other error the write may have taken effect. */
static void
test_other_errors_are_final(void **state)
{
	queue_write();
	renew();
	double_complete(&(Completion) {.error = ERR_TIMEOUT});
	expect_answer(ERR_TIMEOUT);
	expect_quiet(2);
}

/* Its old position in the ring may belong to another record by now. */
static void
test_queued_write_is_cancelled(void **state)
{
	queue_write();
	request_cancel(world.req);
	assert_int_equal(world.withdrawn, 0);
	renew();
	expect_quiet(1);
}

/* A late renewal does not revive it. */
static void
test_queued_write_times_out(void **state)
{
	queue_write();
	requests_expire(INT64_MAX);
	expect_answer(ERR_TIMEOUT);
	renew();
	expect_quiet(1);
}

/* By the authenticator, and then by the replicated state. */
static void
test_queued_write_is_withdrawn(void **state)
{
	queue_write();
	double_auth_reply(&refusal);
	expect_answer(ERR_INVALID_AUTH_TOKEN);
	queue_write();
	world.are_withdrawn = true;
	world.version.auth_revision++;
	requests_on_completions();
	expect_answer(ERR_INVALID_AUTH_TOKEN);
	renew();
	expect_quiet(2);
}

/*
 * The event loop may sleep after the second put, so that must be sent at once.
 */
static void
test_queued_write_holds_up_nobody(void **state)
{
	Request *waiting;
	SessionToken *other;

	double_introduce("root");
	queue_write();
	waiting = world.req;
	other = double_acquire("root");
	other->auth.check_generation = world.generation;
	sessiontoken_release(other);
	send_put("root");
	assert_int_equal(world.nsubmitted, 2);
	request_cancel(world.req);
	request_cancel(waiting);
	renew();
	expect_quiet(2);
}

/* ---- service calls ---- */

/* Leave a call in its queue, after the service has found its record stale. */
static void
queue_call(void)
{
	world.version.auth_enabled = true;
	double_send_bytes(RPC_AUTH_USER_ADD, "opaque",
					  BYTES_LITERAL("\n\1u\x12\x10long enough word"));
	renew();
	assert_int_equal(world.service.kind, SERVICE_HASH);
	world.generation++;
	/* the doubles have one mailbox, so the reply must precede the check */
	world.reply.len = 0;
	authmsg_encode_reply(&stale, &world.reply);
	world.has_reply = true;
	servicecall_on_replies();
	assert_int_equal(world.answer.n, 0);
}

/* It goes once more, with the new record and the same arguments. */
static void
test_call_is_sent_again(void **state)
{
	queue_call();
	renew();
	assert_int_equal(world.service.kind, SERVICE_HASH);
	assert_int_equal(world.service.auth.check_generation, 1);
	assert_true(
		bytes_equal_cstr(world.service.password.secret, "long enough word"));
	/* the death of the authenticator leads to one more attempt */
	double_auth_reply(NULL);
	double_auth_reply(NULL);
	expect_answer(ERR_NOT_CHECKED);
	assert_int_equal(world.nservices, 5);
	expect_quiet(0);
}

/* The renewal comes for nobody. */
static void
test_queued_call_is_cancelled(void **state)
{
	queue_call();
	request_cancel(world.req);
	renew();
	expect_quiet(0);
}

/* A late renewal does not revive it. */
static void
test_queued_call_times_out(void **state)
{
	queue_call();
	requests_expire(INT64_MAX);
	expect_answer(ERR_TIMEOUT);
	renew();
	expect_quiet(0);
}

/*
 * The service refuses the old record, and the client is told to log in again.
 */
static void
test_queued_call_is_withdrawn(void **state)
{
	queue_call();
	double_auth_reply(&refusal);
	assert_int_equal(world.service.auth.check_generation, 0);
	double_auth_reply(&stale);
	expect_answer(ERR_INVALID_AUTH_TOKEN);
	expect_quiet(0);
}

int
main(void)
{
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(test_write_is_sent_again),
		TEST(test_write_in_flight),
		TEST(test_other_errors_are_final),
		TEST(test_queued_write_is_cancelled),
		TEST(test_queued_write_times_out),
		TEST(test_queued_write_is_withdrawn),
		TEST(test_queued_write_holds_up_nobody),
		TEST(test_call_is_sent_again),
		TEST(test_queued_call_is_cancelled),
		TEST(test_queued_call_times_out),
		TEST(test_queued_call_is_withdrawn),
	};

	requests_init();
	return cmocka_run_group_tests(tests, NULL, NULL);
}
