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

/* this layer and below */
#include "console/engine/fiber.h"
#include "console/pgsession.h"
#include "console/pgwire/pgmessage.h"

#include "console_doubles.h"

#define FORMAT_BINARY_PARAMETERS 0x01
#define FORMAT_BINARY_ROWS 0x02

/* a message is cancelled after so many iterations, and has as many to end */
#define MAX_ITERATIONS 24

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
extern size_t LLVMFuzzerMutate(uint8_t *data, size_t size, size_t max_size);
extern size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size,
									  size_t max_size, unsigned int seed);

static PgSession *session;
static uint8_t interruption; /* 'X', 'T' or 0 */
static int interruption_at;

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

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Cursor input = cursor_make(bytes_make(data, size));

	begin_input(take_byte(&input));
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
