/*
 * fuzz_console.c
 *    Sequences of messages into a whole console session: protocol, execute,
 *    grammar and engine, on a real store.  Only subrequest.h is a double.
 *
 * The first byte has the OPTION bits.  Each further line is one step.  In it, s
 * and p are one character each, the name of a statement and of a portal; a
 * space is the unnamed one.
 *
 *  Q text          Query
 *  P s text        Parse
 *  B p s f a|b|~   Bind, with parameters (~ is null); f: the FORMAT bits
 *  D S s, D P p    Describe
 *  E p n           Execute, for n % 8 rows
 *  C S s, C P p    Close
 *  S               Sync
 *  X n             cancel the next message after n % 8 loop iterations
 *  T n             read_snapshot_max_age passes then instead
 *  W, A            another client changes a key, or a role
 *
 * The steps have no spaces between their fields: "PaSELECT 1".  A form feed in
 * a text stands for a newline.
 *
 * Errors besides a crash: a message that does not end when it is cancelled, a
 * message that ends the session, and a paused query or a request that outlives
 * its message.
 */
#include "server.h"

/* system */
#include <sys/syscall.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "authn/sessionauth.h"
#include "common/modulewire.h"
#include "console/engine/fiber.h"
#include "console/pgsession.h"
#include "console/pgwire/pgmessage.h"
#include "console/subrequest.h"
#include "request/identify.h"

#include "../unit/console_store.h"

#define OPTION_ROOT 0x01	 /* else alice */
#define OPTION_WAITS 0x02	 /* requests end in a later iteration */
#define OPTION_SLOW 0x04	 /* queries pause as often as they can */
#define OPTION_AUDITED 0x08	 /* queries wait for the audit before each scan */
#define OPTION_RECHECKS 0x10 /* a request admits each statement */

#define FORMAT_BINARY_PARAMETERS 0x01
#define FORMAT_BINARY_ROWS 0x02

/* a message is cancelled after so many iterations, and has as many to end */
#define MAX_ITERATIONS 24

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
extern size_t LLVMFuzzerMutate(uint8_t *data, size_t size, size_t max_size);
extern size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size,
									  size_t max_size, unsigned int seed);

struct SubRequest
{
	SubRequestDoneFn done; /* NULL: no request runs */
	void *arg;
};

static SubRequest the_ask;
static Buf response; /* to the request that runs */
static uint8_t options;
static int64_t clock_us; /* 0: no input runs */
static PgSession *session;
static bool is_store_changed = true;
static uint8_t interruption; /* 'X', 'T' or 0 */
static int interruption_at;

/* ---- doubles ---- */

/*
 * During an input, the monotonic clocks advance only when they are read.  So an
 * input pauses at the same places in each run.
 */
int
clock_gettime(clockid_t id, struct timespec *ts)
{
	if (clock_us == 0 ||
		(id != CLOCK_MONOTONIC && id != CLOCK_MONOTONIC_COARSE))
		return (int) syscall(SYS_clock_gettime, id, ts);
	if (id == CLOCK_MONOTONIC)
		clock_us += options & OPTION_SLOW ? 10000 : 1000;
	*ts = (struct timespec) {clock_us / 1000000, clock_us % 1000000 * 1000};
	return 0;
}

static void
end_request(void)
{
	SubRequest ended = the_ask;

	the_ask.done = NULL;
	ended.done(ended.arg, &(SubRequestResult) {.text = "",
											   .response = buf_bytes(&response),
											   .identity = &reader});
	response.len = 0;
}

/* Each request succeeds and changes nothing. */
static void
begin_request(SubRequestDoneFn done, void *arg)
{
	Assert(the_ask.done == NULL);
	the_ask = (SubRequest) {done, arg};
	if (!(options & OPTION_WAITS))
		end_request();
}

SubRequest *
subrequest_create(MemContext *parent, const Credentials *credentials)
{
	return &the_ask;
}

void
subrequest_free(SubRequest *a)
{
	subrequest_cancel(a);
}

void
subrequest_cancel(SubRequest *a)
{
	a->done = NULL;
	response.len = 0;
}

void
subrequest_set_statement(SubRequest *a, const char *tag, Bytes target)
{
}

void
subrequest_set_value(SubRequest *a, Bytes value)
{
}

bool
subrequest_is_running(const SubRequest *a)
{
	return a->done != NULL;
}

bool
subrequest_is_still_admitted(const SubRequest *a)
{
	return !(options & OPTION_RECHECKS);
}

void
subrequest_scan(SubRequest *a, const KeyRange *range, SubRequestDoneFn done,
				void *arg)
{
	begin_request(done, arg);
}

void
subrequest_rpc(SubRequest *a, RpcId rpc, ProtobufCMessage *message,
			   SubRequestDoneFn done, void *arg)
{
	begin_request(done, arg);
}

void
subrequest_reader(SubRequest *a, const KeyRange *keys, SubRequestDoneFn done,
				  void *arg)
{
	begin_request(done, arg);
}

void
subrequest_observer(SubRequest *a, SubRequestDoneFn done, void *arg)
{
	begin_request(done, arg);
}

void
subrequest_catch_up(SubRequest *a, SubRequestDoneFn done, void *arg)
{
	begin_request(done, arg);
}

void
subrequest_await_usage(SubRequest *a, SubRequestDoneFn done, void *arg)
{
	begin_request(done, arg);
}

/* The authenticator must understand each request of EXPLAIN ACCESS. */
void
subrequest_service(SubRequest *a, const AuthRequest *authreq,
				   SubRequestDoneFn done, void *arg)
{
	ExplainRequest request;
	ExplainReply reply = {.identity.kind = IDENTITY_CN};

	if (authreq->kind == AUTHREQ_EXPLAIN)
	{
		if (!authmsg_decode_explain(authreq->secret, &request))
			abort();
		if (request.roles.len > 0)
			reply.identity.kind = IDENTITY_MODULE;
		reply.identity.user = request.user;
		reply.identity.roles = request.roles;
		authmsg_encode_explanation(&reply, &response);
	}
	begin_request(done, arg);
}

void
subrequest_member_rows(SubRequest *a, const MemberRequest *request,
					   SubRequestDoneFn done, void *arg)
{
	begin_request(done, arg);
}

void
subrequest_propose(SubRequest *a, const LogOp *op, SubRequestDoneFn done,
				   void *arg)
{
	begin_request(done, arg);
}

HbaOrigin
sessionauth_origin(int slot)
{
	return (HbaOrigin) {.is_local = true, .is_console = true};
}

void
request_renew_credentials(const Credentials *credentials)
{
}

uint64_t
requests_count_revocations(void)
{
	return 0;
}

/* ---- the client ---- */

/*
 * Pass a message to the session, and be its event loop until the message is
 * done.
 */
static void
send_message(Buf *message)
{
	bool goes_on = true;
	bool is_open = pgsession_receive(session, buf_bytes(message));

	Assert(is_open);
	buf_free(message);
	for (int iteration = 0; goes_on || pgsession_streams(session) > 0 ||
							!pgsession_has_succeeded(session);
		 iteration++)
	{
		bool is_cancelled =
			iteration >= MAX_ITERATIONS ||
			(iteration == interruption_at && interruption == 'X');

		Assert(iteration < 2 * MAX_ITERATIONS);
		pgsession_on_timer(session, clock_coarse_ms());
		goes_on = pgsession_pull(session).len > 0;
		if (iteration == interruption_at && interruption == 'T')
			clock_us += guc_read_snapshot_max_age * 1000;
		if (is_cancelled)
			pgsession_cancel(session);
		/* a cancel request does not end the request that admits a statement */
		if (the_ask.done != NULL &&
			(!is_cancelled || (options & OPTION_RECHECKS)))
		{
			end_request();
			goes_on = true;
		}
	}
	Assert(!fiber_is_paused() && the_ask.done == NULL);
	interruption = 0;
}

static void
log_in(const char *user)
{
	Buf message;

	become(user);
	session =
		pgsession_create(mcx, &(PgConn) {.common_name = bytes_from_cstr(user)});
	buf_init(&message, NULL);
	buf_put_u32be(&message, 0);
	buf_put_u32be(&message, 3 << 16);
	pgmessage_put_text(&message, "user");
	pgmessage_put_text(&message, user);
	buf_put_u8(&message, 0);
	buf_set_u32be(&message, 0, (uint32_t) message.len);
	send_message(&message);
}

/* The next character of a line; a space at its end. */
static uint8_t
take_byte(Cursor *line)
{
	return cursor_left(line) > 0 ? *line->pos++ : ' ';
}

/* The bytes up to the next separator, which is skipped. */
static Bytes
take_until(Cursor *cur, uint8_t separator)
{
	Bytes part = bytes_make(cur->pos, 0);

	while (cursor_left(cur) > 0 && *cur->pos++ != separator)
		part.len++;
	return part;
}

static void
put_name(Buf *out, Cursor *line)
{
	uint8_t name = take_byte(line);

	if (name != ' ')
		buf_put_u8(out, name);
	buf_put_u8(out, 0);
}

static void
put_statement(Buf *out, Cursor *line)
{
	for (; cursor_left(line) > 0; line->pos++)
		buf_put_u8(out, *line->pos == '\f' ? '\n' : *line->pos);
	buf_put_u8(out, 0);
}

static void
put_bind(Buf *out, Cursor *line)
{
	uint8_t formats;
	uint16_t n = 0;

	put_name(out, line);
	put_name(out, line);
	formats = take_byte(line);
	buf_put_u16be(out, 1);
	buf_put_u16be(out, (formats & FORMAT_BINARY_PARAMETERS) != 0);
	for (Cursor rest = *line; cursor_left(&rest) > 0; n++)
		(void) take_until(&rest, '|');
	buf_put_u16be(out, n);
	while (cursor_left(line) > 0)
	{
		Bytes value = take_until(line, '|');
		bool is_null = bytes_equal_cstr(value, "~");

		buf_put_u32be(out, is_null ? UINT32_MAX : (uint32_t) value.len);
		buf_append(out, value.data, is_null ? 0 : value.len);
	}
	buf_put_u16be(out, 1);
	buf_put_u16be(out, (formats & FORMAT_BINARY_ROWS) != 0);
}

static void
send_line(uint8_t type, Cursor *line)
{
	Buf message;

	buf_init(&message, NULL);
	(void) pgmessage_begin(&message, (char) type);
	if (type == 'D' || type == 'C')
		buf_put_u8(&message, take_byte(line));
	if (strchr("PDCE", type) != NULL)
		put_name(&message, line);
	if (type == 'Q' || type == 'P')
		put_statement(&message, line);
	if (type == 'P')
		buf_put_u16be(&message, 0);
	if (type == 'E')
		buf_put_u32be(&message, take_byte(line) % 8);
	if (type == 'B')
		put_bind(&message, line);
	pgmessage_end(&message, 0);
	send_message(&message);
}

static void
run_step(Cursor line)
{
	uint8_t type = take_byte(&line);

	if (type != 0 && strchr("QPBDECS", type) != NULL)
		send_line(type, &line);
	else if (type == 'X' || type == 'T')
	{
		interruption = type;
		interruption_at = take_byte(&line) % 8;
	}
	else if (type == 'W' || type == 'A')
	{
		if (type == 'A')
			give_perm("app", PERM_READ, B("/b/"), B("/b0"));
		put("/a/1", "changed");
		is_store_changed = true;
	}
}

static void
make_store(void)
{
	if (mcx != NULL)
		(void) teardown(NULL);
	(void) setup(NULL);
	elog_set_level(LOG_LEVEL_FATAL);
	add_people();
	for (int i = 0; i < 40; i++)
		put(mcx_printf(mcx, "/%c/%d", 'a' + i % 2, i / 2),
			i % 5 == 0 ? "\xff" : "{\"n\": 1}");
	is_store_changed = false;
}

extern const char *__lsan_default_suppressions(void);

/*
 * The store outlives the last input.  Only its page table points to a full
 * chunk, and LeakSanitizer does not scan mapped memory.
 */
const char *
__lsan_default_suppressions(void)
{
	return "leak:^chunk_create$";
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Cursor input = cursor_make(bytes_make(data, size));

	if (is_store_changed)
		make_store();
	options = take_byte(&input);
	control_note_hooks(options & OPTION_AUDITED ? MODULE_HAS(MODULE_AUDIT) : 0);
	clock_us = 1000000;
	interruption = 0;
	log_in(options & OPTION_ROOT ? AUTH_ROOT_USER : "alice");
	while (cursor_left(&input) > 0)
		run_step(cursor_make(take_until(&input, '\n')));
	pgsession_destroy(session);
	clock_us = 0;
	return 0;
}

/* ---- mutations ---- */

/* The offset of the first line that begins at or after `at`. */
static size_t
next_line(const uint8_t *data, size_t size, size_t at)
{
	while (at < size && (at == 0 || data[at - 1] != '\n'))
		at++;
	return at;
}

/*
 * libFuzzer's mutations rarely keep lines whole, and the order of whole
 * messages is what matters here.  So half of the mutations remove a line, or
 * copy it to another place.
 */
size_t
LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t max_size,
						unsigned int seed)
{
	size_t from = next_line(data, size, (size_t) rand_r(&seed) % (size + 1));
	size_t len = from == size ? 0 : next_line(data, size, from + 1) - from;
	size_t to = next_line(data, size, (size_t) rand_r(&seed) % (size + 1));
	int choice = rand_r(&seed) % 6;

	if (choice >= 3 || len == 0 || size + len > max_size)
		return LLVMFuzzerMutate(data, size, max_size);
	if (choice == 0)
	{
		memmove(data + from, data + from + len, size - from - len);
		return size - len;
	}
	memmove(data + to + len, data + to, size - to);
	memmove(data + to, data + from + (from >= to ? len : 0), len);
	return size + len;
}
