/*
 * fuzz_web.c
 *    Requests into the web console: HTTP/1.1, the checks of web.c, JSON, the
 *    login, and the whole console behind it (console_doubles.h).
 *
 * The first byte has the OPTION bits.  Each further line is one request on the
 * same connection:
 *
 *  L body      POST /login
 *  S body      POST /sql, with a token
 *  N body      POST /sql, without one
 *  R bytes     these bytes as they are; a form feed stands for CR LF
 *
 * Errors besides a crash: a line of a response that is not JSON, a success
 * without a login, and a paused query or a request that outlives its session.
 */
#include "server.h"

/* libraries */
#include <jansson.h>

/* this layer and below */
#include "console/engine/fiber.h"
#include "protocol/http/http.h"
#include "web/web.h"

#include "console_doubles.h"

/* after so many iterations the client leaves */
#define MAX_ITERATIONS 48
#define PIECE_BYTES 61

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static HttpSession *session;

static bool
claim_slot(void)
{
	return true;
}

/*
 * Be the event loop until the request is answered; output collects in `out`.
 * False if that takes too long.
 */
static bool
serve(Bytes request, Buf *out)
{
	for (size_t at = 0; at < request.len; at += PIECE_BYTES)
		(void) http_session_receive(
			session, bytes_make(request.data + at,
								size_min(PIECE_BYTES, request.len - at)));
	for (int iteration = 0; iteration < MAX_ITERATIONS; iteration++)
	{
		Bytes piece;

		http_session_on_timer(session, clock_coarse_ms());
		while ((piece = http_session_pull(session)).len > 0)
			buf_append(out, piece.data, piece.len);
		if (the_ask.done != NULL)
			end_request();
		if (http_session_streams(session) == 0)
			return true;
	}
	return false;
}

/* Lines of the head, and the sizes of chunks, end with CR LF. */
static void
check_response(Bytes text)
{
	const uint8_t *end;

	while (text.len > 0 && (end = memchr(text.data, '\n', text.len)) != NULL)
	{
		const size_t len = (size_t) (end - text.data);
		json_t *line =
			json_loadb((const char *) text.data, len, JSON_ALLOW_NUL, NULL);

		Assert(line != NULL || (len > 0 && end[-1] == '\r'));
		json_decref(line);
		text = bytes_make(end + 1, text.len - len - 1);
	}
}

static void
put_request(Buf *out, uint8_t kind, Bytes body)
{
	if (kind != 'R')
		buf_printf(out,
				   "POST /%s HTTP/1.1\r\nHost: localhost\r\n"
				   "Origin: http://localhost\r\n"
				   "Content-Type: application/json\r\n%s"
				   "Content-Length: %zu\r\n\r\n",
				   kind == 'L' ? "login" : "sql",
				   kind == 'S' ? "Authorization: Bearer t.1\r\n" : "",
				   body.len);
	for (size_t i = 0; i < body.len; i++)
	{
		if (kind == 'R' && body.data[i] == '\f')
			buf_append(out, "\r\n", 2);
		else
			buf_put_u8(out, body.data[i]);
	}
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const uint8_t *const end = data + size;
	bool goes_on = true;
	bool is_in_step = true; /* raw bytes may leave a request unfinished */

	if (size == 0)
		return 0;
	begin_input(*data++);
	become(options & OPTION_ROOT ? AUTH_ROOT_USER : "alice");
	session = http_session_create(
		mcx, &(HttpConn) {.is_loopback = true, .claim_slot = claim_slot},
		&web_handler);
	while (data < end && goes_on)
	{
		const uint8_t kind = *data++;
		const uint8_t *line_end = memchr(data, '\n', (size_t) (end - data));
		const Bytes body = bytes_make(
			data, (size_t) ((line_end != NULL ? line_end : end) - data));
		Buf request = {0};
		Buf out = {0};

		put_request(&request, kind, body);
		goes_on = serve(buf_bytes(&request), &out);
		is_in_step &= kind != 'R';
		if (is_in_step)
			check_response(buf_bytes(&out));
		Assert(!is_in_step || kind == 'L' || kind == 'S' ||
			   !bytes_has_prefix(buf_bytes(&out), "HTTP/1.1 200"));
		buf_free(&request);
		buf_free(&out);
		data = line_end != NULL ? line_end + 1 : end;
	}
	http_session_destroy(session);
	Assert(!fiber_is_paused() && the_ask.done == NULL);
	clock_us = 0;
	return 0;
}
