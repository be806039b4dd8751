/*
 * t_command_lease.c
 *    Leases and locks in a backend: what is asked of the raft worker, and what
 *    becomes of its answers.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>
#include "etcdserverpb.pb-c.h"
#include "v3lockpb.pb-c.h"

/* this layer and below */
#include "request/withdrawal.h"
#include "state/lease/leasebatch.h"

#include "dispatch_setup.h"

/* the operation that was submitted last */
static LogOp
submitted(LogOpKind kind)
{
	LogOp op;

	assert_int_equal(world.kind, SUBMIT_LOGOP);
	op = double_submitted_op();
	assert_int_equal(op.kind, kind);
	return op;
}

/* The last submission renews the n leases from first_id on. */
static void
expect_batch(int64_t first_id, uint32_t n)
{
	LeaseBatch batch;

	assert_int_equal(world.kind, SUBMIT_LEASE_BATCH);
	assert_true(leasebatch_decode(bytes_make(world.payload, world.payload_len),
								  &batch));
	assert_int_equal(batch.n, n);
	for (uint32_t i = 0; i < n; i++)
		assert_int_equal(batch.items[i].id, first_id + i);
}

/* The leader's result covers n leases, of which the last has this TTL. */
static void
complete_batch(uint32_t n, int64_t ttl)
{
	double_complete(&(Completion) {
		.revision = 43,
		.count = leasebatch_pack_result((LeaseResult) {n, ttl})});
}

/* ---- grant ---- */

static void
send_grant(int64_t id, int64_t ttl)
{
	Etcdserverpb__LeaseGrantRequest message =
		ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;

	message.id = id;
	message.ttl = ttl;
	double_send(RPC_LEASE_LEASE_GRANT, NULL, &message);
}

static void
grant_keeps_to_the_bounds(void **state)
{
	send_grant(7, 9000000000);
	assert_int_equal(submitted(LOGOP_LEASE_GRANT).lease.ttl_sec, 9000000000);
	double_complete(&(Completion) {.revision = 43});
	assert_int_equal(world.answer.error, ERR_NONE);
	double_reset();
	/* one and a half elections of 1000 ms, in full seconds */
	send_grant(7, -9000000000);
	assert_int_equal(submitted(LOGOP_LEASE_GRANT).lease.ttl_sec, 2);
	double_complete(&(Completion) {.revision = 43});
	double_reset();
	send_grant(7, 9000000001);
	assert_int_equal(world.nsubmitted, 0);
	assert_int_equal(world.answer.error, ERR_LEASE_TTL_TOO_LARGE);
}

static void
grant_chooses_until_one_is_free(void **state)
{
	int64_t first;

	send_grant(0, 5);
	first = submitted(LOGOP_LEASE_GRANT).lease.id;
	assert_true(first > 0);
	double_complete(&(Completion) {.error = ERR_LEASE_EXIST});
	assert_int_equal(world.answer.n, 0);
	assert_true(submitted(LOGOP_LEASE_GRANT).lease.id > 0);
	assert_int_not_equal(submitted(LOGOP_LEASE_GRANT).lease.id, first);
	double_complete(&(Completion) {.revision = 43});
	assert_int_equal(world.answer.error, ERR_NONE);

	/* but what the client has chosen is what it gets, or nothing */
	double_reset();
	send_grant(first, 5);
	double_complete(&(Completion) {.error = ERR_LEASE_EXIST});
	assert_int_equal(world.answer.error, ERR_LEASE_EXIST);
	assert_int_equal(world.nsubmitted, 1);
}

static void
grant_asks_for_the_right_first(void **state)
{
	world.refuse_with = ERR_USER_EMPTY;
	send_grant(7, 9000000001);
	assert_int_equal(world.answer.error, ERR_USER_EMPTY);
	assert_int_equal(world.nsubmitted, 0);
}

/* ---- keepalive ---- */

static Request *
keep_alive_open(void)
{
	Request *req = double_request(RPC_LEASE_LEASE_KEEP_ALIVE, NULL);

	dispatch_open(req);
	assert_int_equal(world.answer.n, 0);
	return req;
}

static void
keep_alive_send(Request *req, int64_t id)
{
	Buf message;

	buf_init(&message, world.mcx);
	pbwire_put_int(&message, 1, id);
	assert_true(request_takes_messages(req));
	dispatch_message(req, buf_bytes(&message));
}

static void
expect_ttl(int n, int64_t id, int64_t ttl)
{
	Etcdserverpb__LeaseKeepAliveResponse *answer;

	assert_int_equal(world.nmessages, n);
	answer = etcdserverpb__lease_keep_alive_response__unpack(
		NULL, world.sent_len, world.sent);
	assert_non_null(answer);
	assert_int_equal(answer->id, id);
	assert_int_equal(answer->ttl, ttl);
	assert_int_equal(answer->header->revision, 43);
	etcdserverpb__lease_keep_alive_response__free_unpacked(answer, NULL);
}

static void
keep_alive_in_batches(void **state)
{
	Request *req = keep_alive_open();

	for (int64_t id = 7; id <= 9; id++)
	{
		keep_alive_send(req, id);
		assert_int_equal(world.asked[1].need, NEED_LEASE_WRITE);
		assert_int_equal(world.asked[1].lease, id);
	}
	assert_int_equal(world.nsubmitted, 0);
	requests_expire(0);
	expect_batch(7, 3);
	/* the next message waits in the protocol layer */
	assert_false(request_takes_messages(req));
	complete_batch(2, 10);
	expect_ttl(2, 8, 10);
	expect_batch(9, 1);
	complete_batch(1, 20);
	expect_ttl(3, 9, 20);
	assert_int_equal(world.nready, 1);
	keep_alive_send(req, 8);
	/* the client sends nothing more, and still gets its answer */
	request_half_close(req);
	assert_int_equal(world.answer.n, 0);
	complete_batch(1, 0);
	expect_ttl(4, 8, 0);
	assert_int_equal(world.answer.n, 1);
	assert_int_equal(world.answer.error, ERR_NONE);
}

static void
keep_alive_answers_before_a_refusal(void **state)
{
	Request *req = keep_alive_open();

	keep_alive_send(req, 7);
	world.refuse_with = ERR_PERMISSION_DENIED;
	keep_alive_send(req, 8);
	expect_batch(7, 1);
	assert_false(request_takes_messages(req));
	complete_batch(1, 10);
	expect_ttl(1, 7, 10);
	assert_int_equal(world.answer.error, ERR_PERMISSION_DENIED);
}

/* The test for withdrawal_set_check(). */
static bool
is_always_withdrawn(void)
{
	return true;
}

/* Whenever a connection loses its certificate, no response follows. */
static void
keep_alive_on_withdrawn_connection(void **state)
{
	enum
	{
		BEFORE_REQUEST,
		BEFORE_RESPONSE,
		BEFORE_END
	};

	for (int when = BEFORE_REQUEST; when <= BEFORE_END; when++)
	{
		Request *req;

		double_reset();
		req = keep_alive_open();
		if (when == BEFORE_RESPONSE)
			keep_alive_send(req, 7);
		requests_expire(0);
		withdrawal_set_check(is_always_withdrawn);
		if (when == BEFORE_REQUEST)
			keep_alive_send(req, 7);
		else if (when == BEFORE_RESPONSE)
			complete_batch(1, 10);
		else
			request_half_close(req);
		withdrawal_set_check(NULL);
		assert_int_equal(world.answer.error, ERR_CONNECTION_WITHDRAWN);
		assert_int_equal(world.nsubmitted, when == BEFORE_RESPONSE);
	}
}

static void
keep_alive_with_a_full_batch(void **state)
{
	Request *req = keep_alive_open();

	for (int64_t id = 1; id <= LEASEBATCH_MAX_LEASES; id++)
		keep_alive_send(req, id);
	expect_batch(1, LEASEBATCH_MAX_LEASES);
	assert_false(request_takes_messages(req));
	requests_expire(0);
	assert_int_equal(world.nsubmitted, 1);
	complete_batch(LEASEBATCH_MAX_LEASES - 1, 10);
	/* a result for more leases than were sent */
	complete_batch(2, 10);
	assert_int_equal(world.answer.error, ERR_INTERNAL);
}

/* ---- lock ---- */

static void
send_lock(const char *name, int64_t lease)
{
	V3lockpb__LockRequest message = V3LOCKPB__LOCK_REQUEST__INIT;

	message.name.data = (uint8_t *) name;
	message.name.len = strlen(name);
	message.lease = lease;
	double_send(RPC_LOCK_LOCK, NULL, &message);
}

static void
expect_put(const LogOp *op, const char *key, int64_t lease)
{
	assert_int_equal(op->txn.ncompares, 1);
	assert_int_equal(op->txn.compares[0].target, COMPARE_CREATE);
	assert_int_equal(op->txn.compares[0].number, 0);
	assert_true(bytes_equal_cstr(op->txn.compares[0].range.begin, key));
	assert_int_equal(op->txn.nsuccess, 1);
	assert_true(bytes_equal_cstr(op->txn.success[0].put.key, key));
	assert_int_equal(op->txn.success[0].put.lease, lease);
}

static void
lock_without_the_right_leaves_nothing(void **state)
{
	world.refuse_with = ERR_PERMISSION_DENIED;
	send_lock("l", 0);
	assert_int_equal(world.answer.error, ERR_PERMISSION_DENIED);
	assert_int_equal(world.nsubmitted, 0);
}

static void
lock_grants_and_puts(void **state)
{
	LogOp op;
	int64_t lease;
	char key[64];

	send_lock("l", 0);
	op = submitted(LOGOP_LEASE_GRANT);
	lease = op.lease.id;
	assert_int_equal(op.lease.ttl_sec, 60);
	double_complete(&(Completion) {.error = ERR_LEASE_EXIST});
	op = submitted(LOGOP_LEASE_GRANT);
	assert_int_not_equal(op.lease.id, lease);
	lease = op.lease.id;
	double_complete(&(Completion) {.revision = 42});
	snprintf(key, sizeof(key), "l/%" PRIx64, (uint64_t) lease);
	op = submitted(LOGOP_TXN);
	expect_put(&op, key, lease);
	/* refused: there is nothing to take back */
	double_complete(&(Completion) {.error = ERR_LEASE_NOT_FOUND});
	assert_int_equal(world.answer.error, ERR_LEASE_NOT_FOUND);
	assert_int_equal(world.nsubmitted, 3);
}

/* its key has been put, and is gone when it looks; a later key is a retry's */
static void
lock_without_its_key_deletes_nothing(void **state)
{
	LogOp op;

	send_lock("l", 0x1a);
	op = submitted(LOGOP_TXN);
	expect_put(&op, "l/1a", 0x1a);
	/* an earlier call's key was in the way, and is gone now */
	double_complete(&(Completion) {.revision = 42});
	op = submitted(LOGOP_TXN);
	expect_put(&op, "l/1a", 0x1a);
	double_complete(&(Completion) {.revision = 43, .count = 1});
	assert_int_equal(world.answer.n, 1);
	assert_string_equal(world.answer.text, "mutex: session is expired");
	assert_int_equal(world.nsubmitted, 2);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int
main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(grant_keeps_to_the_bounds),
		TEST(grant_chooses_until_one_is_free),
		TEST(grant_asks_for_the_right_first),
		TEST(keep_alive_in_batches),
		TEST(keep_alive_answers_before_a_refusal),
		TEST(keep_alive_on_withdrawn_connection),
		TEST(keep_alive_with_a_full_batch),
		TEST(lock_without_the_right_leaves_nothing),
		TEST(lock_grants_and_puts),
		TEST(lock_without_its_key_deletes_nothing),
	};

	requests_init();
	return cmocka_run_group_tests(tests, NULL, NULL);
}
