/*
 * fuzz_request.c
 *    A request from its bytes to its answer, with doubles below dispatch.
 *
 * First byte: which RPC; second: who asks, and how what is below behaves; the
 * rest is the message.  Checked: each request is answered exactly once, only
 * after authorize() was asked unless with an error; what is submitted can be
 * decoded by the members who will apply it; no version stays pinned.  With
 * HOW_EARLY, the message first serves as the token in the headers of an upload.
 * For LeaseKeepAlive, each byte of the rest is an event on the stream.
 * Other requests run once more with a required audit, which may fail, and once
 * with a rate limit.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"

#include "../../src/backend/request/settle.h"
#include "../unit/dispatch_doubles.h"
#include "request/dispatch/earlyauth.h"
#include "state/lease/leasebatch.h"

/* bits of the second byte */
#define HOW_AUTH_ENABLED 0x01
#define HOW_TOKEN 0x02
#define HOW_BAD_TOKEN 0x04
#define HOW_BARRIER 0x08
#define HOW_CANCEL 0x10
#define HOW_FAILS 0x20
#define HOW_EXPIRES 0x40
#define HOW_EARLY 0x80

static void
check(bool condition)
{
	if (!condition)
		abort();
}

static const char *
who(uint8_t how)
{
	if (how & HOW_BAD_TOKEN)
		return "bad";
	return how & HOW_TOKEN ? "root" : NULL;
}

/* the authenticator says */
static const AuthReply good = {.text = BYTES_LITERAL(TEST_PHC)};
static const AuthReply failed = {.error = ERR_AUTH_FAILED};

/* whatever it waits for comes, until it is answered */
static void
play_on(uint8_t how)
{
	int rounds = 0;

	while (world.req != NULL && world.answer.n == 0)
	{
		Completion done = {.revision = 43, .index = 9};

		check(requests_outstanding() == 1);
		/*
		 * some ask the log again and again, or wait for the store: they end
		 * here
		 */
		if ((how & HOW_CANCEL) || ++rounds > 20)
		{
			request_cancel(world.req);
			world.req = NULL;
			break;
		}
		if (how & HOW_EXPIRES)
			requests_expire(INT64_MAX);
		else if (world.is_asked)
		{
			double_auth_reply((how & HOW_FAILS) ? &failed : &good);
			double_run_for_auth_change();
		}
		else
		{
			if (how & HOW_FAILS)
				done.error = ERR_KEY_NOT_FOUND;
			if (world.kind == SUBMIT_LOGOP)
				(void) double_submitted_op();
			double_complete(&done);
		}
	}
	if (world.is_asked)
		double_auth_reply(&good);
}

/* As HttpConn.on_headers does.  The check must end, and permit nothing. */
static void
check_early(uint8_t how, Bytes token)
{
	const AuthReply accepted = {
		.identity = {.kind = IDENTITY_TOKEN, .user = BYTES_LITERAL("root")},
		.auth.check_generation = world.generation};
	const AuthReply invalid = {.error = ERR_INVALID_AUTH_TOKEN};
	const AuthReply *reply = (how & HOW_FAILS) ? &invalid : &accepted;
	GrpcHead head = {0};

	metadata_add(&head, world.mcx,
				 (how & HOW_TOKEN) ? BYTES_LITERAL("token") :
									 BYTES_LITERAL("authorization"),
				 (how & HOW_BAD_TOKEN) ? BYTES_LITERAL("opaque") : token);
	earlyauth_begin(&head);
	if (how & HOW_CANCEL)
		earlyauth_cancel(&(Credentials) {.token = token});
	earlyauth_work();
	for (int rounds = 0; requests_outstanding() > 0; rounds++)
	{
		check(rounds < 20);
		if (how & HOW_EXPIRES)
			requests_expire(INT64_MAX);
		else if (world.is_asked)
			double_auth_reply(reply);
		else
			double_complete(&(Completion) {.revision = 43, .index = 9});
		earlyauth_work();
	}
	if (world.is_asked)
		double_auth_reply(reply);
	check(world.nauthorized == 0 && world.answer.n == 0 && world.pins == 0);
}

/* Complete the last submission.  A result may cover any part of its batch. */
static void
complete_keepalives(uint8_t choice)
{
	Completion done = {.revision = 43};
	LeaseBatch batch;

	if (world.kind == SUBMIT_LEASE_BATCH)
	{
		check(leasebatch_decode(bytes_make(world.payload, world.payload_len),
								&batch));
		/* the ids count up, so the batch begins with the first unanswered one
		 */
		check(batch.items[0].id == world.nmessages + 1);
		done.count = leasebatch_pack_result(
			(LeaseResult) {batch.n - choice % batch.n, choice});
		done.error = choice == 31 ? ERR_USER_EMPTY : ERR_NONE;
	}
	double_complete(&done);
}

/* Messages, results, refusals and timers in any order. */
static void
play_keepalives(uint8_t how, Bytes events)
{
	Request *req = double_request(RPC_LEASE_LEASE_KEEP_ALIVE, who(how));
	Buf message = {.mcx = world.mcx};
	bool is_closed = false;
	int nsent = 0;

	dispatch_open(req);
	for (size_t i = 0; i < events.len && world.answer.n == 0; i++)
	{
		const uint8_t event = events.data[i] % 8;
		const uint8_t choice = events.data[i] / 8;

		if (event == 0)
			requests_expire(choice == 31 ? INT64_MAX : 0);
		else if (event == 1)
			world.refuse_with = choice % 2 ? ERR_PERMISSION_DENIED : ERR_NONE;
		else if (world.is_asked)
			double_auth_reply(&failed);
		else if (req->pending.ring_id != 0)
			complete_keepalives(choice);
		else if (!is_closed && request_takes_messages(req))
		{
			is_closed = event == 2;
			message.len = 0;
			pbwire_put_int(&message, 1, nsent += !is_closed);
			if (is_closed)
				request_half_close(req);
			else
				dispatch_message(req, buf_bytes(&message));
		}
		/* no message is forgotten, and none is answered without permission */
		check(world.nmessages == nsent || requests_outstanding() > 0 ||
			  world.answer.error != ERR_NONE);
		check(world.nmessages <= nsent && world.nmessages <= world.nauthorized);
	}
	if (world.answer.n == 0)
		request_cancel(req);
	world.req = NULL;
	if (world.is_asked)
		double_auth_reply(&failed);
	check(world.pins == 0 && requests_outstanding() == 0);
}

/* Let the authenticator reply to the batch of events that it has. */
static void
reply_to_events(ErrCode error)
{
	authmsg_encode_reply(&(AuthReply) {.error = error}, &world.audit_reply);
	requests_on_completions();
}

/* Until an event is recorded, the request neither acts nor succeeds. */
static void
play_audited(RpcId id, uint8_t how, Bytes message)
{
	bool is_recorded = (rpc_info(id)->flags & RPC_FLAG_OPEN) != 0;

	world.is_audited = guc_audit_required = true;
	double_send_bytes(id, who(how), message);
	for (int round = 0; round < ((how & HOW_CANCEL) ? 2 : 20); round++)
	{
		requests_on_completions();
		requests_expire((how & HOW_EXPIRES) && round > 1 ? INT64_MAX : 0);
		check(is_recorded || world.nsubmitted == 0 ||
			  world.kind == SUBMIT_READ);
		check(is_recorded || world.answer.n == 0 ||
			  world.answer.error != ERR_NONE);
		if (world.answer.n > 0)
			break;
		if (world.is_asked)
			double_auth_reply(world.channel == MAILBOX_PASSWORDS ? &good :
																   &failed);
		else if (world.req->pending.ring_id != 0)
			double_complete(&(Completion) {.revision = 43, .index = 9});
		else if (world.has_events && round > 1)
		{
			is_recorded |= (how & HOW_FAILS) == 0;
			reply_to_events((how & HOW_FAILS) ? ERR_NOT_AUDITED : ERR_NONE);
		}
	}
	if (world.answer.n == 0)
		request_cancel(world.req);
	world.req = NULL;
	/* the result of a write whose request has given up */
	if (world.nsubmitted > 0)
		double_complete(&(Completion) {.error = ERR_TIMEOUT});
	while (world.has_events)
		reply_to_events(ERR_NONE);
	check(world.pins == 0 && requests_outstanding() == 0 &&
		  settle_held_bytes() == 0);
}

/* Give all users this limit; 0: none. */
static void
set_rate_limit(uint64_t rate)
{
	static uint64_t nchanges;

	world.rate_limit = rate;
	world.version.auth_revision += ++nchanges;
}

/* A call that waits for its limit does nothing, and may end in any way. */
static void
play_limited(RpcId id, uint8_t how, Bytes message)
{
	set_rate_limit(1);
	double_send_bytes(id, who(how), message);
	if (world.answer.n == 0 && world.req->rate_limit.queue != NULL)
	{
		requests_expire(0);
		check(world.answer.n == 0 && world.nauthorized == 0);
		if ((how & HOW_CANCEL) == 0)
		{
			set_rate_limit(0);
			for (int i = 0; i < 2; i++)
				requests_expire(clock_monotonic_ms() + 1000);
			check(world.answer.n == 1 || world.req->rate_limit.queue == NULL);
			double_run_for_auth_change();
		}
	}
	play_on(how);
	check(world.pins == 0 && requests_outstanding() == 0);
}

/* Begin a new world, as the second byte of the input describes it. */
static void
set_up(uint8_t how)
{
	double_reset();
	/* what is submitted is kept whole, so that it can be decoded */
	guc_max_request_bytes = sizeof(world.payload);
	world.version.auth_enabled = (how & HOW_AUTH_ENABLED) != 0;
	atomic_store(&world.raft.reads_are_local, (how & HOW_BARRIER) == 0);
}

extern int LLVMFuzzerInitialize(int *argc, char ***argv);
extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerInitialize(int *argc, char ***argv)
{
	elog_set_level(LOG_LEVEL_FATAL);
	requests_init();
	return 0;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	uint8_t how;
	RpcId id;

	if (size < 2)
		return 0;
	how = data[1];
	id = (RpcId) (1 + data[0] % (RPC_COUNT - 1));
	/*
	 * Other streams do not end by themselves, and Lock and Campaign wait for
	 * others: what comes in on them is fuzzed by fuzz_grpc.
	 */
	if (id != RPC_LEASE_LEASE_KEEP_ALIVE &&
		(rpc_info(id)->kind != RPC_UNARY || rpc_info(id)->service[0] == 'v'))
		return 0;
	set_up(how);
	if (id == RPC_LEASE_LEASE_KEEP_ALIVE)
	{
		play_keepalives(how, bytes_make(data + 2, size - 2));
		return 0;
	}
	if (how & HOW_EARLY)
		check_early(how, bytes_make(data + 2, size - 2));
	double_send_bytes(id, who(how), bytes_make(data + 2, size - 2));
	play_on(how);
	check(world.answer.n == 1 || (world.answer.n == 0 && world.req == NULL));
	check(world.answer.n == 0 || world.answer.error != ERR_NONE ||
		  world.nauthorized > 0);
	check(world.answer.error != ERR_INTERNAL ||
		  strncmp(world.answer.text, "grpc: ", 6) == 0);
	check(world.pins == 0);
	check(requests_outstanding() == 0);
	set_up(how);
	play_audited(id, how, bytes_make(data + 2, size - 2));
	set_up(how);
	play_limited(id, how, bytes_make(data + 2, size - 2));
	return 0;
}
