/*
 * webstream.c
 *    A stream of HTTP/2 that is no gRPC call: the JSON API and the plain pages
 *    over the same connection.
 *
 * The server returns the window of the stream as the handler takes the body.
 * Input that the handler does not take yet waits here, one window at most.
 * Bodies and responses count in the same sums as those of gRPC calls
 * (GrpcSession), with the same limits.  A body must arrive at 8 kB/s, as over
 * HTTP/1.1.
 *
 * As in grpcmessages.c, the handler is never called while nghttp2 writes
 * frames.  read_out() only marks the stream as due, and webstream_run_due()
 * calls the handler later.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "protocol/httptransport.h"
#include "request/recvlimit.h"
#include "webstream.h"

#define MAX_TARGET_BYTES 8192
/*
 * After an early response the server still reads this much of the body.  A
 * client that is reset while it sends takes that for a failure, and ignores the
 * response.
 */
#define DISCARD_MAX_BYTES ((size_t) 8 * 1024 * 1024)

struct WebStream
{
	HttpTransport transport; /* first: callbacks come with its address */
	GrpcStream *stream;
	HttpHead head;
	uint32_t fields_size;
	bool is_bad; /* a field that may come once came twice */
	HttpExchange *exchange;
	Buf in; /* what the handler does not take yet */
	size_t discarded_bytes;
	bool has_reported_end; /* end_of_body() was called */
	bool has_response_head;
	bool is_finished;
	bool has_no_body;
	bool is_due; /* resume() is to be called */
};

static void respond(HttpTransport *transport, int status,
					const HttpField *fields, uint32_t nfields,
					int64_t body_bytes);
static void write_body(HttpTransport *transport, Bytes data);
static void end_response(HttpTransport *transport);
static void abort_response(HttpTransport *transport);
static size_t backlog(const HttpTransport *transport);
static void wake(HttpTransport *transport);

static const HttpTransportOps transport_ops = {
	respond, write_body, end_response, abort_response, backlog, wake, NULL};

static WebStream *web_create(GrpcStream *stream);
static bool check_head(GrpcStream *stream);
static bool take_body_bytes(HttpHead *head);
static void take_body(WebStream *web);
static void give(WebStream *web, Bytes data);
static ssize_t read_out(nghttp2_session *h2, int32_t id, uint8_t *out,
						size_t size, uint32_t *flags,
						nghttp2_data_source *source, void *arg);
static void reset(GrpcStream *stream, uint32_t code);
static int64_t receive_deadline_ms(const WebStream *web);
static Bytes sendable(MemContext *mcx, Bytes value);
static nghttp2_nv nv_of(Bytes name, Bytes value);

/* Is the path of the form "/package.Service/Method"? */
bool
webstream_is_rpc_path(Bytes path)
{
	const uint8_t *slash =
		path.len < 2 ? NULL : memchr(path.data + 1, '/', path.len - 1);

	/* "/package.Service/Method" */
	return slash != NULL &&
		   memchr(path.data, '.', (size_t) (slash - path.data)) != NULL;
}

/* Keep a field for the handler. An empty name only creates stream->web. */
void
webstream_header(GrpcStream *stream, Bytes name, Bytes value)
{
	WebStream *web = stream->web != NULL ? stream->web : web_create(stream);
	HttpHead *head = &web->head;

	if (name.len == 0)
		return;
	if (bytes_equal_cstr(name, "host"))
	{
		if (head->host.len == 0)
			head->host = mcx_bytes_dup(stream->mcx, value);
		return;
	}
	if (bytes_equal_cstr(name, "authorization"))
		for (uint32_t i = 0; i < head->nfields; i++)
			web->is_bad |=
				bytes_equal_cstr(head->fields[i].name, "authorization");
	if (head->nfields == web->fields_size)
	{
		head->fields = mcx_grow(
			stream->mcx, head->fields, web->fields_size * sizeof(*head->fields),
			(web->fields_size * 2 + 8) * sizeof(*head->fields));
		web->fields_size = web->fields_size * 2 + 8;
	}
	head->fields[head->nfields++] = (HttpField) {
		mcx_bytes_dup(stream->mcx, name), mcx_bytes_dup(stream->mcx, value)};
}

/*
 * All headers are there: create the exchange and start it, or reset the
 * stream.
 */
void
webstream_begin(GrpcStream *stream)
{
	GrpcSession *session = stream->session;
	WebStream *web = stream->web;

	stream->phase = STREAM_WEB;
	if (!check_head(stream))
	{
		reset(stream, NGHTTP2_PROTOCOL_ERROR);
		return;
	}
	/* the client has too much to read already */
	if (!outbox_has_room(&session->outbox))
	{
		reset(stream, NGHTTP2_REFUSED_STREAM);
		return;
	}
	stream->out.must_move = true;
	web->has_no_body = bytes_equal_cstr(web->head.method, "HEAD");
	web->transport =
		(HttpTransport) {&transport_ops, &session->conn, session->requests_mcx};
	session->nwebs++;
	web->exchange = session->http->create(&web->transport, &web->head);
	session->http->start(web->exchange);
}

/* Bytes of the body, for the handler or for `in`. */
void
webstream_data(GrpcStream *stream, Bytes data)
{
	WebStream *web = stream->web;

	if (web->exchange == NULL)
		return;
	if (web->is_finished)
		web->discarded_bytes += data.len;
	if (web->discarded_bytes > DISCARD_MAX_BYTES)
		reset(stream, NGHTTP2_NO_ERROR);
	if (web->in.len == 0 &&
		(web->is_finished || stream->session->http->wants_body(web->exchange)))
		give(web, data);
	else
		buf_append(&web->in, data.data, data.len);
	grpcstream_note_held(stream);
	if (grpcstream_holds_too_much(stream->session))
	{
		limitlog_report(LIMIT_HELD_BYTES);
		reset(stream, NGHTTP2_ENHANCE_YOUR_CALM);
	}
}

void
webstream_end(GrpcStream *stream)
{
	if (stream->web->exchange != NULL)
		take_body(stream->web);
}

/* Fields may hold a token, so they are wiped. */
void
webstream_close(GrpcStream *stream)
{
	WebStream *web = stream->web;

	if (web == NULL)
		return;
	if (web->exchange != NULL)
	{
		stream->session->http->destroy(web->exchange);
		stream->session->nwebs--;
	}
	for (uint32_t i = 0; i < web->head.nfields; i++)
		secret_wipe((void *) (uintptr_t) web->head.fields[i].value.data,
					web->head.fields[i].value.len);
	buf_free(&web->in);
	stream->web = NULL;
}

void
webstream_wake(GrpcStream *stream)
{
	if (stream->web != NULL && stream->web->exchange != NULL)
		wake(&stream->web->transport);
}

size_t
webstream_held_bytes(const GrpcStream *stream)
{
	const WebStream *web = stream->web;

	if (web == NULL || web->exchange == NULL)
		return 0;
	return web->in.cap + stream->session->http->held_bytes(web->exchange);
}

/* ---- for the session ---- */

/*
 * Call the handlers that have called wake().  One may wake another, but no
 * stream is closed in here.
 */
void
webstream_run_due(GrpcSession *session)
{
	GrpcStream *stream;

	/* a handler may make others due, but closes no stream */
	while (session->has_web_due)
	{
		session->has_web_due = false;
		TAILQ_FOREACH (stream, &session->streams, link)
		{
			WebStream *web = stream->web;

			if (web == NULL || !web->is_due)
				continue;
			web->is_due = false;
			if (web->exchange == NULL || web->is_finished)
				continue;
			session->http->resume(web->exchange);
			take_body(web);
		}
	}
}

/* The server stops: handlers end the responses that would never end. */
void
webstream_stop_all(GrpcSession *session)
{
	GrpcStream *stream;

	if (session->nwebs == 0)
		return;
	TAILQ_FOREACH (stream, &session->streams, link)
		if (stream->web != NULL && stream->web->exchange != NULL &&
			!stream->web->is_finished)
			session->http->stop(stream->web->exchange);
}

int64_t
webstream_next_timer_ms(const GrpcSession *session)
{
	int64_t next_ms = INT64_MAX;
	GrpcStream *stream;

	if (session->nwebs == 0)
		return next_ms;
	TAILQ_FOREACH (stream, &session->streams, link)
	{
		const WebStream *web = stream->web;
		int64_t exchange_ms;

		if (web == NULL || web->exchange == NULL)
			continue;
		if (receive_deadline_ms(web) < next_ms)
			next_ms = receive_deadline_ms(web);
		if (web->is_finished)
			continue;
		exchange_ms = session->http->next_timer_ms(web->exchange);
		if (exchange_ms >= 0 && exchange_ms < next_ms)
			next_ms = exchange_ms;
	}
	return next_ms;
}

/*
 * Reset the HTTP requests that did not arrive in time, and run the timers of
 * the others.
 */
void
webstream_on_timer(GrpcSession *session)
{
	GrpcStream *stream;

	if (session->nwebs == 0)
		return;
	TAILQ_FOREACH (stream, &session->streams, link)
	{
		WebStream *web = stream->web;

		if (web == NULL || web->exchange == NULL)
			continue;
		if (receive_deadline_ms(web) <= session->now_ms)
		{
			limitlog_report(LIMIT_REQUEST_TIME);
			reset(stream, NGHTTP2_CANCEL);
		}
		else if (!web->is_finished)
			session->http->on_timer(web->exchange, session->now_ms);
	}
}

/* ---- the request ---- */

static WebStream *
web_create(GrpcStream *stream)
{
	WebStream *web = mcx_alloc0(stream->mcx, sizeof(*web));

	web->stream = stream;
	buf_init(&web->in, NULL);
	stream->web = web;
	return web;
}

/*
 * Check the target and set the fields that HttpHead has by itself.
 * headcheck.c has checked the rest; any authority is allowed.  False:
 * malformed.
 */
static bool
check_head(GrpcStream *stream)
{
	WebStream *web = stream->web;
	Bytes target = stream->head.path;

	if (web->is_bad || stream->head.is_too_large ||
		target.len > MAX_TARGET_BYTES)
		return false;
	if (target.len == 0 ||
		(target.data[0] != '/' && !bytes_equal_cstr(target, "*")))
		return false;
	for (size_t i = 0; i < target.len; i++)
		if (target.data[i] <= 0x20 || target.data[i] >= 0x7f ||
			target.data[i] == '#')
			return false;
	web->head.method = stream->head.method;
	web->head.target = target;
	if (stream->authority.len > 0)
		web->head.host = stream->authority;
	return take_body_bytes(&web->head);
}

/* Set body_bytes from content-length, if there is one. */
static bool
take_body_bytes(HttpHead *head)
{
	head->body_bytes = -1;
	for (uint32_t i = 0; i < head->nfields; i++)
	{
		Bytes value = head->fields[i].value;

		if (!bytes_equal_cstr(head->fields[i].name, "content-length"))
			continue;
		if (value.len == 0 || value.len > 15)
			return false;
		head->body_bytes = 0;
		/* that these are digits, headcheck.c has checked */
		for (size_t k = 0; k < value.len; k++)
			head->body_bytes = head->body_bytes * 10 + (value.data[k] - '0');
	}
	return true;
}

/*
 * Give the handler the body that waits, if it wants some.  Then tell it of the
 * end, if the client has sent all.
 */
static void
take_body(WebStream *web)
{
	GrpcStream *stream = web->stream;
	const HttpHandlerOps *http = stream->session->http;

	if (web->in.len > 0)
	{
		if (!web->is_finished && !http->wants_body(web->exchange))
			return;
		give(web, buf_bytes(&web->in));
		buf_free(&web->in);
		grpcstream_note_held(stream);
	}
	if (!stream->is_half_closed || web->has_reported_end || web->is_finished)
		return;
	web->has_reported_end = true;
	http->end_of_body(web->exchange);
	grpcstream_note_held(stream);
}

/*
 * Pass on a piece of the body, or throw it away if the request is answered,
 * and return its window.
 */
static void
give(WebStream *web, Bytes data)
{
	GrpcStream *stream = web->stream;

	if (!web->is_finished && data.len > 0)
		stream->session->http->body(web->exchange, data);
	nghttp2_session_consume_stream(stream->session->h2, stream->id, data.len);
}

/* ---- the response ---- */

/*
 * Submit status and header fields.  body_bytes is negative if the length is not
 * known.
 */
static void
respond(HttpTransport *transport, int status, const HttpField *fields,
		uint32_t nfields, int64_t body_bytes)
{
	WebStream *web = (WebStream *) transport;
	GrpcStream *stream = web->stream;
	nghttp2_data_provider provider = {
		.source.ptr = web,
		.read_callback = read_out,
	};
	char status_text[8];
	char length_text[24];
	nghttp2_nv *nv = mcx_alloc(stream->mcx, (nfields + 2) * sizeof(*nv));
	size_t n = 0;

	Assert(!web->has_response_head);
	web->has_response_head = true;
	stream->session->has_succeeded |= status < 300;
	snprintf(status_text, sizeof(status_text), "%d", status);
	nv[n++] = nv_of(BYTES_LITERAL(":status"), bytes_from_cstr(status_text));
	for (uint32_t i = 0; i < nfields; i++)
		nv[n++] = nv_of(fields[i].name, sendable(stream->mcx, fields[i].value));
	snprintf(length_text, sizeof(length_text), "%" PRId64, body_bytes);
	if (body_bytes >= 0)
		nv[n++] = nv_of(BYTES_LITERAL("content-length"),
						bytes_from_cstr(length_text));
	grpcstream_submitted(stream,
						 nghttp2_submit_response(stream->session->h2,
												 stream->id, nv, n, &provider));
}

static void
write_body(HttpTransport *transport, Bytes data)
{
	WebStream *web = (WebStream *) transport;

	Assert(web->has_response_head && !web->is_finished);
	if (web->has_no_body || data.len == 0)
		return;
	outqueue_write(&web->stream->out, data);
	priority_rank(web->stream);
	grpcstream_resume(web->stream);
}

static void
end_response(HttpTransport *transport)
{
	WebStream *web = (WebStream *) transport;

	Assert(web->has_response_head && !web->is_finished);
	web->is_finished = true;
	grpcstream_resume(web->stream);
}

static void
abort_response(HttpTransport *transport)
{
	WebStream *web = (WebStream *) transport;

	web->is_finished = true;
	reset(web->stream, NGHTTP2_INTERNAL_ERROR);
}

static size_t
backlog(const HttpTransport *transport)
{
	return outqueue_backlog(&((const WebStream *) transport)->stream->out);
}

static void
wake(HttpTransport *transport)
{
	WebStream *web = (WebStream *) transport;

	web->is_due = true;
	web->stream->session->has_web_due = true;
}

/*
 * Callback of nghttp2: copy the next bytes of the response into a DATA frame.
 */
static ssize_t
read_out(nghttp2_session *h2, int32_t id, uint8_t *out, size_t size,
		 uint32_t *flags, nghttp2_data_source *source, void *arg)
{
	WebStream *web = source->ptr;
	GrpcStream *stream = web->stream;
	size_t n = outqueue_read(&stream->out, out, size);
	bool is_empty = stream->out.bytes == 0;

	/* there is room: the handler may have waited for it */
	if (is_empty && !web->is_finished)
		wake(&web->transport);
	if (is_empty && web->is_finished)
		*flags |= NGHTTP2_DATA_FLAG_EOF;
	else if (n == 0)
	{
		stream->is_deferred = true;
		return NGHTTP2_ERR_DEFERRED;
	}
	return (ssize_t) n;
}

/* ---- small things ---- */

static void
reset(GrpcStream *stream, uint32_t code)
{
	nghttp2_submit_rst_stream(stream->session->h2, NGHTTP2_FLAG_NONE,
							  stream->id, code);
}

/*
 * When the body must be complete; INT64_MAX: no limit.  Messages of a stream
 * may come at any time, and a body that waits for the handler is not late.
 */
static int64_t
receive_deadline_ms(const WebStream *web)
{
	if (web->stream->is_half_closed || web->in.len > 0 ||
		(web->has_response_head && !web->is_finished))
		return INT64_MAX;
	return web->stream->awaited_ms + RECVLIMIT_MS;
}

/*
 * Copy a value without control characters: clients end the stream if a header
 * holds one.
 */
static Bytes
sendable(MemContext *mcx, Bytes value)
{
	uint8_t *copy = mcx_alloc(mcx, value.len);
	size_t n = 0;

	for (size_t i = 0; i < value.len; i++)
		if ((value.data[i] >= 0x20 && value.data[i] != 0x7f) ||
			value.data[i] == '\t')
			copy[n++] = value.data[i];
	return bytes_make(copy, n);
}

static nghttp2_nv
nv_of(Bytes name, Bytes value)
{
	/* nghttp2 takes pointers without const but does not write; it copies */
	return (nghttp2_nv) {
		.name = (uint8_t *) (uintptr_t) name.data,
		.namelen = name.len,
		.value = (uint8_t *) (uintptr_t) value.data,
		.valuelen = value.len,
	};
}
