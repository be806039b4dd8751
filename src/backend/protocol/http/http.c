/*
 * http.c
 *    The HTTP/1.1 protocol: one connection, one request after the other.
 *
 *  HEAD --head is complete--> BODY --its end--> RESPONSE --its end--> HEAD
 *    |                          |                  |
 *    |                       101|                  |
 *    |                          v                  |
 *    |                      WEBSOCKET--both closed-+-------------> OVER
 *    |                          |                  |
 *    '--malformed, too late-----+------------------'----> LINGER --> OVER
 *
 * This is a transport of protocol/httptransport.h.  If a request is answered
 * before its whole body has arrived, the server reads and ignores the rest, if
 * that is short.  Otherwise the connection ends, but not at once: in phase
 * LINGER the server still reads for a moment.  If it closed a socket with
 * unread bytes, the kernel would reset the connection, and the client could
 * lose the response.
 *
 * Memory: a client can send requests ahead; INPUT_MAX_BYTES of them are kept.
 * net/outqueue.h limits the responses: no further request begins while too much
 * waits for the client, and the handler of a stream asks for the backlog before
 * it writes.
 *
 * Time: a head must be complete http_header_timeout after its first byte, a
 * body comes at 8 kB/s or better, an idle connection ends after
 * http_idle_timeout.  Those of a WebSocket are in websocket.c.
 */
#include "server.h"

/* lib and utils */
#include "lib/buf.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "httpbody.h"
#include "httphead.h"
#include "httptext.h"
#include "net/outqueue.h"
#include "protocol/http/http.h"
#include "request/recvlimit.h"
#include "websocket.h"

#define INPUT_MAX_BYTES (128 * 1024)
/* an idle connection does not keep a larger input buffer than this */
#define KEEP_BYTES 16384
/* the longest rest of a body that is read and ignored */
#define DISCARD_MAX_BYTES (256 * 1024)
#define LINGER_MS 1000
/* empty lines before a request: RFC 9112 2.2 asks for one */
#define EMPTY_LINES_MAX 4

typedef enum SessionPhase
{
	PHASE_HEAD,
	PHASE_BODY,
	PHASE_RESPONSE,
	PHASE_WEBSOCKET,
	PHASE_LINGER,
	PHASE_OVER
} SessionPhase;

struct HttpSession
{
	HttpTransport transport; /* first: callbacks come with its address */
	HttpConn conn;
	const HttpHandlerOps *handler;
	MemContext *mcx;
	SessionPhase phase;

	/* received and not yet read: in.data[in_pos .. in.len) */
	Buf in;
	size_t in_pos;
	size_t scanned; /* of the head, by httphead_length() */
	uint32_t empty_lines;
	Outbox outbox; /* of out alone */
	OutQueue out;
	size_t given; /* bytes of out that the last pull() returned */

	/* the request under way */
	MemContext *head_mcx;
	HttpHead1 head;
	HttpBody body;
	uint64_t body_bytes; /* so far */
	HttpExchange *exchange;
	WebSocket *websocket; /* not NULL: to the end of the connection */
	bool has_response_head;
	bool is_finished;
	bool is_chunked;  /* the response */
	bool has_no_body; /* the response: to HEAD, or 204 */
	bool is_aborted;
	bool closes; /* after this response */

	bool is_advancing;
	bool is_stopping;
	bool has_succeeded;
	int64_t now_ms;
	int64_t phase_ms; /* its begin; BODY: last progress; LINGER: its end */
	bool head_has_begun;
};

static void respond(HttpTransport *transport, int status,
					const HttpField *fields, uint32_t nfields,
					int64_t body_bytes);
static void write_body(HttpTransport *transport, Bytes data);
static void end_response(HttpTransport *transport);
static void abort_response(HttpTransport *transport);
static size_t backlog(const HttpTransport *transport);
static void wake(HttpTransport *transport);
static void close_after(HttpTransport *transport);

static const HttpTransportOps transport_ops = {
	respond, write_body, end_response, abort_response,
	backlog, wake,		 close_after};

static void advance(HttpSession *session);
static bool advance_head(HttpSession *session);
static void skip_empty_lines(HttpSession *session);
static bool begin_request(HttpSession *session, Bytes head);
static bool advance_body(HttpSession *session);
static bool advance_response(HttpSession *session);
static bool advance_websocket(HttpSession *session);
static bool take_messages(HttpSession *session);
static void end_exchange(HttpSession *session);
static void wipe_fields(HttpHead *head);
static void refuse_request(HttpSession *session, int status, const char *why);
static void linger(HttpSession *session);
static void enter(HttpSession *session, SessionPhase phase);
static void take_input(HttpSession *session, size_t n);
static Bytes unread(const HttpSession *session);
static bool rest_of_body_is_small(const HttpSession *session);
static int64_t phase_limit_ms(const HttpSession *session);
static bool is_held(const HttpSession *session);
static HttpSession *session_of(HttpTransport *transport);

/* Could these first bytes of a connection begin an HTTP/1.1 request? */
bool
http_starts_here(Bytes data)
{
	/* methods are capital letters; the caller has recognized HTTP/2 before */
	for (size_t i = 0; i < size_min(data.len, 8); i++)
	{
		uint8_t c = data.data[i];

		if (i > 0 && c == ' ')
			return true;
		if (!((c >= 'A' && c <= 'Z') || (i > 0 && c == '-') ||
			  (i < 2 && (c == '\r' || c == '\n'))))
			return false;
	}
	return true;
}

HttpSession *
http_session_create(MemContext *mcx, const HttpConn *conn,
					const HttpHandlerOps *handler)
{
	MemContext *own = mcx_create(mcx, "http session");
	HttpSession *session = mcx_alloc0(own, sizeof(*session));

	session->mcx = own;
	session->handler = handler;
	session->conn = *conn;
	session->conn.common_name = mcx_bytes_dup(own, conn->common_name);
	session->transport = (HttpTransport) {&transport_ops, &session->conn, mcx};
	session->head_mcx = mcx_create(own, "http head");
	buf_init(&session->in, NULL);
	outqueue_init(&session->out, &session->outbox);
	session->now_ms = clock_coarse_ms();
	session->phase_ms = session->now_ms;
	return session;
}

/*
 * Cancels a request that runs.  Received bytes are wiped: they may hold a
 * token.
 */
void
http_session_destroy(HttpSession *session)
{
	MemContext *mcx = session->mcx;

	end_exchange(session);
	if (session->websocket != NULL)
		websocket_destroy(session->websocket);
	take_input(session, unread(session).len);
	buf_free(&session->in);
	outqueue_clear(&session->out);
	mcx_destroy(mcx);
}

bool
http_session_receive(HttpSession *session, Bytes data)
{
	session->now_ms = clock_coarse_ms();
	if (session->phase == PHASE_OVER)
		return false;
	if (session->phase != PHASE_LINGER)
		buf_append(&session->in, data.data, data.len);
	if (session->websocket != NULL)
		websocket_heard(session->websocket);
	advance(session);
	return session->phase != PHASE_OVER;
}

bool
http_session_wants_input(const HttpSession *session)
{
	return unread(session).len < INPUT_MAX_BYTES;
}

/*
 * Return the next bytes to send; empty if there is nothing to send now.  Calls
 * the handler, which may have waited for room.
 */
Bytes
http_session_pull(HttpSession *session)
{
	Bytes next;

	session->now_ms = clock_coarse_ms();
	/* the caller has sent what the last call returned */
	outqueue_take(&session->out, session->given);
	if (session->websocket != NULL && session->out.bytes == 0)
		websocket_flushed(session->websocket);
	if (session->exchange != NULL && !session->is_finished)
		session->handler->resume(session->exchange);
	advance(session);
	next = outqueue_next(&session->out);
	session->given = next.len;
	return next;
}

bool
http_session_is_over(const HttpSession *session)
{
	return session->phase == PHASE_OVER && session->out.bytes == 0;
}

/* Answer the request that runs, then end the connection. */
void
http_session_shutdown(HttpSession *session)
{
	session->now_ms = clock_coarse_ms();
	session->is_stopping = true;
	session->closes = true;
	if (session->exchange != NULL && !session->is_finished)
		session->handler->stop(session->exchange);
	/*
	 * between two requests; a request that is only partly here is not answered
	 */
	else if (session->phase == PHASE_HEAD)
		enter(session, PHASE_OVER);
	advance(session);
}

int64_t
http_session_next_timer_ms(const HttpSession *session)
{
	int64_t limit_ms = phase_limit_ms(session);

	if (session->exchange == NULL || session->is_finished)
		return limit_ms;
	return clock_earlier(limit_ms,
						 session->handler->next_timer_ms(session->exchange));
}

/*
 * Run the handler's timer, and act if the current phase has reached its time
 * limit.
 */
void
http_session_on_timer(HttpSession *session, int64_t now_ms)
{
	int64_t limit_ms = phase_limit_ms(session);

	session->now_ms = now_ms;
	if (session->exchange != NULL && !session->is_finished)
		session->handler->on_timer(session->exchange, now_ms);
	if (limit_ms >= 0 && now_ms >= limit_ms)
		switch (session->phase)
		{
			case PHASE_HEAD:
				limitlog_report(session->head_has_begun ?
									LIMIT_HTTP_HEADER_TIME :
									LIMIT_HTTP_IDLE);
				/* an idle connection just ends */
				if (session->head_has_begun)
					refuse_request(session, 408,
								   "the request did not arrive in time");
				else
					enter(session, PHASE_OVER);
				break;
			case PHASE_BODY:
				limitlog_report(LIMIT_REQUEST_TIME);
				refuse_request(session, 408,
							   "the request did not arrive in time");
				break;
			case PHASE_WEBSOCKET:
				websocket_on_timer(session->websocket, is_held(session),
								   now_ms);
				break;
			default:
				enter(session, PHASE_OVER);
				break;
		}
	advance(session);
}

bool
http_session_has_succeeded(const HttpSession *session)
{
	return session->has_succeeded;
}

uint32_t
http_session_streams(const HttpSession *session)
{
	return session->exchange != NULL && !session->is_finished;
}

/* ---- the phases of a request ---- */

/*
 * Do all that is possible now.  A handler may call the transport from within;
 * such calls only change the state, and the loop here goes on from it.
 */
static void
advance(HttpSession *session)
{
	bool moves = !session->is_advancing;

	session->is_advancing = true;
	while (moves)
	{
		switch (session->phase)
		{
			case PHASE_HEAD:
				moves = advance_head(session);
				break;
			case PHASE_BODY:
				moves = advance_body(session);
				break;
			case PHASE_RESPONSE:
				moves = advance_response(session);
				break;
			case PHASE_WEBSOCKET:
				moves = advance_websocket(session);
				break;
			default:
				take_input(session, unread(session).len);
				moves = false;
				break;
		}
		if (!moves)
			session->is_advancing = false;
	}
}

/*
 * Each of these functions does one step in its phase.  They return false if
 * nothing more can happen without new input, output or a response.
 */
static bool
advance_head(HttpSession *session)
{
	Bytes data;
	size_t len;

	/* read no further request while the client leaves responses unread */
	if (!outbox_has_room(&session->outbox))
		return false;
	skip_empty_lines(session);
	data = unread(session);
	if (data.len > 0 && !session->head_has_begun)
	{
		session->head_has_begun = true;
		session->phase_ms = session->now_ms;
	}
	if (session->empty_lines > EMPTY_LINES_MAX)
	{
		refuse_request(session, 400, "malformed request");
		return true;
	}
	len = httphead_length(data, &session->scanned);
	if (len > HTTP_MAX_HEAD_BYTES ||
		(len == 0 && data.len > HTTP_MAX_HEAD_BYTES))
	{
		refuse_request(session, 431, "the header of the request is too large");
		return true;
	}
	return len > 0 && begin_request(session, bytes_make(data.data, len));
}

static void
skip_empty_lines(HttpSession *session)
{
	Bytes data;

	while ((data = unread(session)).len >= 2 && !session->head_has_begun &&
		   data.data[0] == '\r' && data.data[1] == '\n' &&
		   session->empty_lines <= EMPTY_LINES_MAX)
	{
		take_input(session, 2);
		session->empty_lines++;
	}
}

/* Parse the head and start the exchange, which may answer at once. */
static bool
begin_request(HttpSession *session, Bytes head)
{
	const char *why;
	int status = httphead_parse(head, session->head_mcx, &session->head, &why);

	if (status == 0)
		status = websocket_check_head(&session->head, &why);
	if (status != 0)
	{
		refuse_request(session, status, why);
		return true;
	}
	take_input(session, head.len);
	httpbody_init(&session->body, session->head.head.body_bytes);
	session->body_bytes = 0;
	session->has_response_head = session->is_finished = session->is_aborted =
		false;
	session->has_no_body = bytes_equal_cstr(session->head.head.method, "HEAD");
	session->closes = session->head.wants_close || session->is_stopping;
	enter(session, PHASE_BODY);
	session->exchange =
		session->handler->create(&session->transport, &session->head.head);
	session->handler->start(session->exchange);
	/*
	 * a client that sent Expect: 100-continue skips the body once it has a
	 * response
	 */
	if (session->head.expects_continue && session->body.state != HTTPBODY_END)
	{
		if (!session->has_response_head)
			outqueue_write(&session->out,
						   BYTES_LITERAL("HTTP/1.1 100 Continue\r\n\r\n"));
		else
			session->closes = true;
	}
	return true;
}

/*
 * Pass the next piece of the body to the handler.  Returns false if the session
 * must wait.
 */
static bool
advance_body(HttpSession *session)
{
	Cursor input = cursor_make(unread(session));
	size_t before = cursor_left(&input);
	Bytes piece;

	Assert(session->exchange != NULL);
	/*
	 * already answered: read and ignore the rest of the body, unless it is
	 * long
	 */
	if (session->is_finished && session->body.state != HTTPBODY_END &&
		(session->closes || !rest_of_body_is_small(session)))
	{
		linger(session);
		return true;
	}
	if (!session->is_finished && session->body.state != HTTPBODY_END &&
		!session->handler->wants_body(session->exchange))
		return false;
	piece = httpbody_next(&session->body, &input);
	if (piece.len > 0)
	{
		session->body_bytes += piece.len;
		session->phase_ms = session->now_ms;
		session->handler->body(session->exchange, piece);
	}
	take_input(session, before - cursor_left(&input));
	if (session->body.state == HTTPBODY_BAD)
	{
		refuse_request(session, 400, "malformed chunked body");
		return true;
	}
	if (session->body.state != HTTPBODY_END)
		return piece.len > 0;
	enter(session, PHASE_RESPONSE);
	session->handler->end_of_body(session->exchange);
	return true;
}

/*
 * After a complete response, go on to the next request or to the end of the
 * connection.  Returns false if the session must wait.
 */
static bool
advance_response(HttpSession *session)
{
	if (!session->is_finished)
		return false;
	end_exchange(session);
	if (session->closes)
	{
		/* unread bytes: close only after the client has read the response */
		if (unread(session).len > 0 && !session->is_aborted)
			linger(session);
		else
			enter(session, PHASE_OVER);
		return true;
	}
	enter(session, PHASE_HEAD);
	return true;
}

/*
 * The exchange ends when it is answered, the connection when both sides have
 * closed.
 */
static bool
advance_websocket(HttpSession *session)
{
	WebSocket *ws = session->websocket;

	if (session->is_finished)
	{
		websocket_close(ws, session->is_aborted	 ? WEBSOCKET_INTERNAL_ERROR :
							session->is_stopping ? WEBSOCKET_GOING_AWAY :
												   WEBSOCKET_NORMAL);
		end_exchange(session);
	}
	switch (websocket_state(ws))
	{
		case WEBSOCKET_OVER:
			end_exchange(session);
			enter(session, PHASE_OVER);
			return true;
		case WEBSOCKET_FAILED:
			linger(session);
			return true;
		default:
			return take_messages(session);
	}
}

/* Give the handler the next piece of the client's messages. */
static bool
take_messages(HttpSession *session)
{
	WebSocket *ws = session->websocket;
	HttpExchange *x = session->exchange;
	Cursor input = cursor_make(unread(session));
	size_t before = cursor_left(&input);
	Bytes piece;
	bool moves;

	if (x != NULL && !session->handler->wants_body(x))
		return false;
	moves = websocket_next(ws, &input, &piece);
	if (x != NULL && piece.len > 0)
		session->handler->body(x, piece);
	take_input(session, before - cursor_left(&input));
	if (moves && x != NULL && websocket_state(ws) == WEBSOCKET_ENDED)
		session->handler->end_of_body(x);
	return moves;
}

/* Destroy the exchange, if there is one, and forget the head. */
static void
end_exchange(HttpSession *session)
{
	if (session->exchange != NULL)
		session->handler->destroy(session->exchange);
	session->exchange = NULL;
	session->is_finished = false;
	wipe_fields(&session->head.head);
	session->head = (HttpHead1) {.head.body_bytes = 0};
	mcx_reset(session->head_mcx);
}

/* A field may hold a token. */
static void
wipe_fields(HttpHead *head)
{
	for (uint32_t i = 0; i < head->nfields; i++)
		if (head->fields[i].value.len > 0)
			secret_wipe((void *) (uintptr_t) head->fields[i].value.data,
						head->fields[i].value.len);
}

/*
 * Answer a malformed or late request without the handler, and end the
 * connection.  If the handler has begun a response, only end the connection.
 */
static void
refuse_request(HttpSession *session, int status, const char *why)
{
	const char *reason = httptext_reason(status);
	Buf text;

	if (session->has_response_head && session->exchange != NULL)
	{
		end_exchange(session);
		linger(session);
		return;
	}
	end_exchange(session);
	if (status == 414 || status == 431)
		limitlog_report(LIMIT_HEADER_BYTES);
	elog_debug("HTTP request refused with %d: %s", status, why);
	buf_init(&text, session->head_mcx);
	buf_printf(&text,
			   "HTTP/1.1 %d %s\r\n"
			   "Content-Type: text/plain; charset=utf-8\r\n"
			   "X-Content-Type-Options: nosniff\r\n"
			   "Content-Length: %zu\r\n"
			   "%s"
			   "Connection: close\r\n\r\n"
			   "%d %s: %s\n",
			   status, reason, strlen(reason) + strlen(why) + 7,
			   status == 426 ? "Upgrade: websocket\r\n"
							   "Sec-WebSocket-Version: 13\r\n" :
							   "",
			   status, reason, why);
	outqueue_write(&session->out, buf_bytes(&text));
	linger(session);
}

/*
 * End the connection, but go on reading for LINGER_MS, so that the client gets
 * the response.
 */
static void
linger(HttpSession *session)
{
	end_exchange(session);
	enter(session, PHASE_LINGER);
	session->phase_ms = session->now_ms + LINGER_MS;
}

/* Begin a phase; its time limit counts from now. */
static void
enter(HttpSession *session, SessionPhase phase)
{
	Assert(session->phase != PHASE_OVER || phase == PHASE_OVER);
	session->phase = phase;
	session->phase_ms = session->now_ms;
	session->scanned = 0;
	session->empty_lines = 0;
	session->head_has_begun = false;
}

/* Drop n bytes of input, and wipe them: tokens and passwords come this way. */
static void
take_input(HttpSession *session, size_t n)
{
	Assert(n <= session->in.len - session->in_pos);
	if (n > 0)
		secret_wipe(session->in.data + session->in_pos, n);
	session->in_pos += n;
	session->scanned = 0;
	if (session->in_pos < session->in.len)
	{
		/* move the rest down, but not for every piece */
		if (session->in_pos > INPUT_MAX_BYTES)
		{
			memmove(session->in.data, session->in.data + session->in_pos,
					session->in.len - session->in_pos);
			session->in.len -= session->in_pos;
			session->in_pos = 0;
		}
		return;
	}
	session->in.len = session->in_pos = 0;
	if (session->in.cap > KEEP_BYTES)
		buf_free(&session->in);
}

static Bytes
unread(const HttpSession *session)
{
	if (session->in.len == session->in_pos)
		return BYTES_EMPTY;
	return bytes_make(session->in.data + session->in_pos,
					  session->in.len - session->in_pos);
}

static bool
rest_of_body_is_small(const HttpSession *session)
{
	if (session->head.is_chunked)
		return session->body_bytes < DISCARD_MAX_BYTES;
	return session->body.left < DISCARD_MAX_BYTES;
}

/* When the present phase takes too long; -1: no limit. */
static int64_t
phase_limit_ms(const HttpSession *session)
{
	switch (session->phase)
	{
		case PHASE_HEAD:
			return session->phase_ms + (session->head_has_begun ?
											guc_http_header_timeout :
											guc_http_idle_timeout);
		case PHASE_BODY:
			/* the messages of a stream may come at any time */
			return session->has_response_head && !session->is_finished ?
					   -1 :
					   session->phase_ms + RECVLIMIT_MS;
		case PHASE_WEBSOCKET:
			return websocket_next_timer_ms(session->websocket,
										   is_held(session));
		case PHASE_LINGER:
			return session->phase_ms;
		default:
			return -1;
	}
}

/* Does output wait for the client, or input for the handler? */
static bool
is_held(const HttpSession *session)
{
	return session->out.bytes + unread(session).len > 0;
}

/* ---- the response: what the handler calls ---- */

static HttpSession *
session_of(HttpTransport *transport)
{
	return (HttpSession *) transport;
}

/*
 * Queue the status line and the header fields.  body_bytes is negative if the
 * length is not known.  Status 101 turns the connection into a WebSocket.
 */
static void
respond(HttpTransport *transport, int status, const HttpField *fields,
		uint32_t nfields, int64_t body_bytes)
{
	HttpSession *session = session_of(transport);
	Buf head;

	Assert(!session->has_response_head);
	session->has_response_head = true;
	if (status == 101)
	{
		session->is_chunked = false;
		session->closes = true;
		session->websocket =
			websocket_create(session->mcx, &session->head, &session->out);
		enter(session, PHASE_WEBSOCKET);
		return;
	}
	session->has_succeeded |= status < 300;
	session->is_chunked =
		body_bytes < 0 && !session->head.is_http10 && !session->has_no_body;
	if (session->phase == PHASE_BODY && session->body.state != HTTPBODY_END &&
		!rest_of_body_is_small(session))
		session->closes = true;
	/* HTTP/1.0 has no chunks: the body ends with the connection */
	if (body_bytes < 0 && session->head.is_http10)
		session->closes = true;

	buf_init(&head, session->head_mcx);
	buf_printf(&head, "HTTP/1.1 %d %s\r\n", status, httptext_reason(status));
	for (uint32_t i = 0; i < nfields; i++)
	{
		httptext_put_name(&head, fields[i].name);
		buf_append(&head, ": ", 2);
		httptext_put_value(&head, fields[i].value);
		buf_append(&head, "\r\n", 2);
	}
	httptext_put_date(&head);
	if (session->is_chunked)
		buf_printf(&head, "Transfer-Encoding: chunked\r\n");
	else if (body_bytes >= 0)
		buf_printf(&head, "Content-Length: %" PRId64 "\r\n", body_bytes);
	if (session->closes)
		buf_printf(&head, "Connection: close\r\n");
	buf_append(&head, "\r\n", 2);
	outqueue_write(&session->out, buf_bytes(&head));
}

/* Queue a piece of the body: plain, as a chunk, or as a WebSocket message. */
static void
write_body(HttpTransport *transport, Bytes data)
{
	HttpSession *session = session_of(transport);
	char size[24];

	Assert(session->has_response_head && !session->is_finished);
	if (session->websocket != NULL)
	{
		/* also true for an error, but after that the connection ends anyway */
		session->has_succeeded = true;
		websocket_send(session->websocket, data);
		return;
	}
	/* an empty chunk would be the last one */
	if (data.len == 0 || session->has_no_body)
		return;
	if (session->is_chunked)
	{
		snprintf(size, sizeof(size), "%zx\r\n", data.len);
		outqueue_write(&session->out, bytes_from_cstr(size));
	}
	outqueue_write(&session->out, data);
	if (session->is_chunked)
		outqueue_write(&session->out, BYTES_LITERAL("\r\n"));
}

static void
end_response(HttpTransport *transport)
{
	HttpSession *session = session_of(transport);

	Assert(session->has_response_head && !session->is_finished);
	if (session->is_chunked)
		outqueue_write(&session->out, BYTES_LITERAL("0\r\n\r\n"));
	session->is_finished = true;
}

/* Without its last chunk the client can see that the response is incomplete. */
static void
abort_response(HttpTransport *transport)
{
	HttpSession *session = session_of(transport);

	session->is_aborted = true;
	session->is_finished = true;
	session->closes = true;
}

static size_t
backlog(const HttpTransport *transport)
{
	return outqueue_backlog(&((const HttpSession *) transport)->out);
}

/*
 * Nothing to do: the backend's loop calls http_session_pull() after each
 * event, and that calls the handler.
 */
static void
wake(HttpTransport *transport)
{
}

static void
close_after(HttpTransport *transport)
{
	session_of(transport)->closes = true;
}
