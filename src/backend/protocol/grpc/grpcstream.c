/*
 * grpcstream.c
 *    One gRPC call: from headers and body to a Request, and the errors that
 *    need no Request.
 *
 * How memory is limited:
 *
 * - Small messages.  A message that fits into the first window of a stream (64
 *   kB, the default of HTTP/2) needs no reservation.  The session adds up the
 *   memory of headers and small messages whose request does not run yet.  A
 *   stream that exceeds HELD_MAX_BYTES is refused.
 * - Large messages.  When the length is known, the server reserves memory for
 *   the message and opens the window of the stream.  If the connection has too
 *   many reservations, the stream waits.  A stream with a reservation can
 *   always finish, because the window of the connection is returned at once;
 *   so waiting streams cannot block each other.
 * - Time.  A message that does not arrive in time is refused
 *   (request/recvlimit.h).
 * - Responses.  No request starts while the client has too much to read
 *   (net/outqueue.h).
 *
 * Many streams at one time.  Clients send their messages side by side, a piece
 * of each in turn; an honest client must not be refused for that.  So when a
 * connection has more than MANY_STREAMS streams, the server makes the first
 * window smaller (by a second SETTINGS frame): then the first windows of all
 * streams together fit.  The acknowledgement of the client also shrinks the
 * windows of open streams, so reserved windows are granted again.  The small
 * window stays for the rest of the connection.
 *
 * Unauthenticated clients.  A client without an identity has PREAUTH_MAX_BYTES
 * and one reservation.  An honest client may begin with many large requests, so
 * the server slows it down before it refuses: the first window shrinks to
 * little more than the length of a message, and the messages arrive one by one.
 * Once a token has been accepted, the windows open again.
 */
#include "server.h"

/* lib and utils */
#include "lib/quote.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "grpcstream.h"
#include "request/dispatch/dispatch.h"
#include "request/lifecycle.h"
#include "request/recvlimit.h"
#include "storage/ipc/workmem.h"
#include "webstream.h"

/* what a connection can reserve, in messages of the greatest size */
#define RESERVED_MESSAGES 4
/* a reservation that the server had no memory for is tried again after this */
#define MEMORY_RETRY_MS 250
/* while memory is short, messages take turns once so much is reserved */
#define TURNS_FROM_BYTES (256 * 1024)
/* a turn ends with the response, or after this */
#define TURN_MS 1000
/* headers and messages of requests that do not run yet, of one connection */
#define HELD_MAX_BYTES (32 * 1024 * 1024)
/* with more streams than this the first window becomes smaller */
#define MANY_STREAMS 100
/* sum of the small first windows; their buffers take a quarter more */
#define SMALL_WINDOWS_MAX_BYTES (16 * 1024 * 1024)
#define SMALL_WINDOW_MIN_BYTES 1024
/*
 * Limits for an unauthenticated client: on held plus reserved bytes, and on the
 * bytes that it may always hold beside a reservation.  The first is half of the
 * 2 MB that such a client may cost: the state of its streams, holes in the heap
 * and the process itself take the rest.
 */
#define PREAUTH_MAX_BYTES (1024 * 1024)
#define PREAUTH_MIN_HELD_BYTES (512 * 1024)
/* an unauthenticated client that holds more gets the narrow first window */
#define NARROW_FROM_BYTES (128 * 1024)
#define NARROW_WINDOW_BYTES 64
/* closed streams that are kept for reuse, and the memory that each may keep */
#define UNUSED_MAX 64
#define UNUSED_MCX_BYTES 8192

static void request_finished(Request *req);
static bool has_room_for_response(const Request *req);

static const RequestOps request_ops = {
	.finished = request_finished,
	.has_room = has_room_for_response,
	.message = grpcmessages_send,
	.backlog = grpcmessages_backlog,
	.ready = grpcmessages_ready,
};

static void collect_for_web(GrpcStream *stream, Bytes name, Bytes value);
static bool check_head(GrpcStream *stream);
static bool check_call(GrpcStream *stream);
static bool find_rpc(GrpcStream *stream);
static bool take_deadline(GrpcStream *stream);
static void reserve_if_large(GrpcStream *stream);
static bool grant_window(GrpcStream *stream);
static bool must_take_turns(const GrpcSession *session);
static void widen_window(GrpcStream *stream);
static void announce_window(GrpcSession *session);
static void narrow_if_due(GrpcSession *session);
static bool is_unauthenticated(const GrpcSession *session);
static void start_if_room(GrpcStream *stream);
static void start(GrpcStream *stream, Bytes message);
static void make_request(GrpcStream *stream);
static void open_bidi(GrpcStream *stream);
static void fill_request(GrpcStream *stream, Request *req);
static void wipe(Bytes secret);
static void cancel(GrpcStream *stream);
static void release_reservation(GrpcStream *stream);
static bool refuse_with_text(GrpcStream *stream, int code, int http_status,
							 const char *text);
static bool refuse_quoting(GrpcStream *stream, int code, int http_status,
						   const char *before, Bytes quoted, const char *after);

/* A new stream, without headers yet. Reuses a closed one if there is one. */
GrpcStream *
grpcstream_open(GrpcSession *session, int32_t id)
{
	GrpcStream *stream = TAILQ_FIRST(&session->unused);

	if (stream != NULL)
	{
		TAILQ_REMOVE(&session->unused, stream, link);
		session->nunused--;
	}
	else
	{
		stream = xcalloc(1, sizeof(*stream));
		stream->mcx = mcx_create(session->mcx, "stream");
	}
	stream->session = session;
	stream->id = id;
	outqueue_init(&stream->out, &session->outbox);
	TAILQ_INSERT_TAIL(&session->streams, stream, link);
	session->nstreams++;
	if (session->nstreams > MANY_STREAMS && !session->has_small_window)
	{
		session->has_small_window = true;
		announce_window(session);
	}
	return stream;
}

/*
 * One field of the headers.  If there are too many bytes of them, later fields
 * are not kept, and check_head() refuses the call.
 */
void
grpcstream_header(GrpcStream *stream, Bytes name, Bytes value)
{
	if (grpcstream_holds_too_much(stream->session))
		stream->head.is_too_large = true;
	else
		metadata_add(&stream->head, stream->mcx, name, value);
	if (stream->session->http != NULL && !stream->head.is_too_large)
		collect_for_web(stream, name, value);
	grpcstream_note_held(stream);
}

/*
 * All headers are there.  Checks them, and opens the request of a bidi stream;
 * other calls wait for their message.
 */
void
grpcstream_begin(GrpcStream *stream)
{
	GrpcSession *session = stream->session;

	Assert(stream->phase == STREAM_HEADERS);
	stream->phase = STREAM_BODY;
	stream->awaited_ms = session->now_ms;
	if (stream->web != NULL && !metadata_is_grpc(stream->head.content_type))
	{
		webstream_begin(stream);
		return;
	}
	if (!check_head(stream) || !check_call(stream))
		return;
	if (grpcstream_receive_deadline_ms(stream) < session->earliest_deadline_ms)
		session->earliest_deadline_ms = grpcstream_receive_deadline_ms(stream);
	if (session->conn.on_headers != NULL)
		session->conn.on_headers(stream->rpc, &stream->head);
	/* the client of a bidi stream expects responses before it has sent all */
	if (stream->rpc->kind == RPC_BIDI)
		open_bidi(stream);
}

/* Bytes of the body, in pieces of any size. */
void
grpcstream_data(GrpcStream *stream, Bytes data)
{
	GrpcFrameResult result;

	if (data.len > 0)
		stream->awaited_ms = stream->session->now_ms;
	if (stream->phase == STREAM_WEB)
		webstream_data(stream, data);
	if (stream->phase == STREAM_RUNNING && stream->rpc->kind == RPC_BIDI)
		grpcmessages_receive(stream, data);
	/* ignore what comes after an early response */
	if (stream->phase != STREAM_BODY)
		return;
	result = grpcframe_feed(&stream->frame, data, recvlimit_max_bytes());
	grpcstream_note_held(stream);
	if (result != GRPC_FRAME_MORE && result != GRPC_FRAME_COMPLETE)
		grpcstream_refuse_frame(stream, result);
	else if (grpcstream_holds_too_much(stream->session) &&
			 (stream->reserved_bytes == 0 ||
			  is_unauthenticated(stream->session)))
		grpcstream_refuse_excess(stream);
	else if (result == GRPC_FRAME_MORE)
	{
		narrow_if_due(stream->session);
		reserve_if_large(stream);
	}
}

/*
 * The client has sent its whole body: run the request, if there is room for its
 * response.
 */
void
grpcstream_end(GrpcStream *stream)
{
	stream->is_half_closed = true;
	if (stream->phase == STREAM_WEB)
		webstream_end(stream);
	if (stream->phase == STREAM_RUNNING && stream->rpc->kind == RPC_BIDI)
		grpcmessages_end(stream);
	if (stream->phase != STREAM_BODY)
		return;
	if (grpcframe_end(&stream->frame) == GRPC_FRAME_COMPLETE)
	{
		/* the client may have sent all before it knew of a smaller window */
		stream->wants_window = false;
		stream->phase = STREAM_READY;
		start_if_room(stream);
	}
	else if (stream->frame.prefix_len == 0)
		refuse_with_text(
			stream, GRPC_INTERNAL, 200,
			"cardinality violation: received no request message from non-client-streaming RPC");
	else
		refuse_with_text(stream, GRPC_INTERNAL, 200, "unexpected EOF");
}

/*
 * Called when nghttp2 has closed the stream, or the session ends.  Cancels a
 * request that runs, and frees the stream or keeps it for reuse.
 */
void
grpcstream_close(GrpcStream *stream)
{
	GrpcSession *session = stream->session;
	GrpcFrame frame;
	MemContext *mcx = stream->mcx;

	cancel(stream);
	grpcmessages_free(stream);
	webstream_close(stream);
	release_reservation(stream);
	session->held_bytes -= stream->held_bytes;
	stream->held_bytes = 0;
	TAILQ_REMOVE(&session->streams, stream, link);
	Assert(session->nstreams > 0);
	session->nstreams--;
	Assert(session->nendless >= stream->is_endless);
	session->nendless -= stream->is_endless;

	wipe(stream->head.token);
	wipe(stream->head.authorization);
	if (session->nunused >= UNUSED_MAX ||
		mcx_total_bytes(mcx) > UNUSED_MCX_BYTES)
	{
		grpcframe_free(&stream->frame);
		mcx_destroy(mcx);
		free(stream);
		return;
	}
	grpcframe_reset(&stream->frame);
	mcx_reset(mcx);
	frame = stream->frame;
	*stream = (GrpcStream) {.mcx = mcx, .frame = frame};
	TAILQ_INSERT_HEAD(&session->unused, stream, link);
	session->nunused++;
}

void
grpcstream_free_unused(GrpcSession *session)
{
	GrpcStream *stream;

	while ((stream = TAILQ_FIRST(&session->unused)) != NULL)
	{
		TAILQ_REMOVE(&session->unused, stream, link);
		grpcframe_free(&stream->frame);
		mcx_destroy(stream->mcx);
		free(stream);
	}
	session->nunused = 0;
}

/*
 * Answer with an error, in one HEADERS frame if nothing was sent before.  If
 * the client has not sent its whole body yet, on_frame_send() in grpc.c resets
 * the stream afterwards.
 */
void
grpcstream_refuse(GrpcStream *stream, GrpcStatus status)
{
	GrpcSession *session = stream->session;
	char http[8];
	char code[8];
	nghttp2_nv nv[] = {
		{(uint8_t *) (uintptr_t) ":status", (uint8_t *) http, 7,
		 (size_t) snprintf(http, sizeof(http), "%d", status.http_status),
		 NGHTTP2_NV_FLAG_NO_COPY_NAME},
		NV_LITERAL("content-type", "application/grpc"),
		{(uint8_t *) (uintptr_t) "grpc-status", (uint8_t *) code, 11,
		 (size_t) snprintf(code, sizeof(code), "%d", status.code),
		 NGHTTP2_NV_FLAG_NO_COPY_NAME},
		{(uint8_t *) (uintptr_t) "grpc-message", NULL, 12, 0,
		 NGHTTP2_NV_FLAG_NO_COPY_NAME},
	};
	Bytes message = status_encode_message(stream->mcx, status.text);

	Assert(stream->phase != STREAM_FINISHED && stream->phase != STREAM_WEB);
	cancel(stream);
	stream->phase = STREAM_FINISHED;
	stream->wants_window = false;
	grpcframe_reset(&stream->frame);
	release_reservation(stream);
	grpcstream_note_held(stream);
	if (stream->has_begun)
	{
		grpcmessages_finish(stream, status);
		return;
	}
	nv[3].value = (uint8_t *) (uintptr_t) message.data;
	nv[3].valuelen = message.len;
	grpcstream_submitted(
		stream, nghttp2_submit_response(session->h2, stream->id, nv,
										message.len > 0 ? 4 : 3, NULL));
}

/*
 * Refuse the calls whose deadline has passed, and those whose message did not
 * arrive in time.  Also computes when to look next.
 */
void
grpcstream_expire_all(GrpcSession *session)
{
	int64_t earliest_ms = INT64_MAX;
	GrpcStream *stream;

	if (session->now_ms < session->earliest_deadline_ms)
		return;
	/* try the reservations again that lacked memory */
	session->has_room = true;
	TAILQ_FOREACH (stream, &session->streams, link)
	{
		int64_t receive_ms = grpcstream_receive_deadline_ms(stream);

		if (stream->phase == STREAM_FINISHED || stream->phase == STREAM_WEB)
			continue;
		if (stream->deadline_ms != 0 && stream->deadline_ms <= session->now_ms)
			grpcstream_refuse(stream, status_of_interruption(
										  stream->req, ERR_DEADLINE_EXCEEDED));
		else if (receive_ms <= session->now_ms)
		{
			limitlog_report_error(ERR_REQUEST_INCOMPLETE);
			grpcstream_refuse(stream, status_of_error(ERR_REQUEST_INCOMPLETE));
		}
		else
		{
			if (stream->deadline_ms != 0 && stream->deadline_ms < earliest_ms)
				earliest_ms = stream->deadline_ms;
			if (receive_ms < earliest_ms)
				earliest_ms = receive_ms;
		}
	}
	session->earliest_deadline_ms = earliest_ms;
}

/* Called when the server stops. */
void
grpcstream_end_endless(GrpcSession *session)
{
	GrpcStream *stream;

	TAILQ_FOREACH (stream, &session->streams, link)
		if (stream->phase != STREAM_FINISHED && stream->rpc != NULL &&
			(stream->rpc->flags & RPC_FLAG_ENDLESS) != 0)
			grpcstream_refuse(stream,
							  status_of_interruption(stream->req, ERR_STOPPED));
}

/*
 * Let streams go on that wait for room, the oldest first.  A request may be
 * answered in here, but no stream leaves the list: only nghttp2 closes
 * streams, and not in here.
 */
void
grpcstream_run_waiting(GrpcSession *session)
{
	GrpcStream *stream;

	if (outbox_has_relief(&session->outbox))
	{
		session->has_room = true;
		TAILQ_FOREACH (stream, &session->streams, link)
		{
			grpcmessages_wake(stream);
			webstream_wake(stream);
		}
	}
	while (session->has_room)
	{
		session->has_room = false;
		TAILQ_FOREACH (stream, &session->streams, link)
		{
			if (stream->wants_window)
				grant_window(stream);
			else if (stream->phase == STREAM_READY)
				start_if_room(stream);
		}
	}
}

/*
 * Keep the fields of a request that may be no gRPC call: the HTTP handler
 * needs all of them.  Pseudo fields come first, so the path is known before
 * the other fields come.
 */
static void
collect_for_web(GrpcStream *stream, Bytes name, Bytes value)
{
	if (name.len > 0 && name.data[0] != ':')
	{
		if (stream->web != NULL)
			webstream_header(stream, name, value);
	}
	else if (bytes_equal_cstr(name, ":authority"))
		stream->authority = mcx_bytes_dup(stream->mcx, value);
	else if (bytes_equal_cstr(name, ":path") && !webstream_is_rpc_path(value))
		/* a request without any further field is one, too */
		webstream_header(stream, BYTES_EMPTY, BYTES_EMPTY);
}

/* ---- checks of the headers; false: refused ---- */

/* what makes it no gRPC call at all (doc/internals/etcd-api.md 1) */
static bool
check_head(GrpcStream *stream)
{
	const GrpcHead *head = &stream->head;

	if (head->is_too_large)
	{
		limitlog_report(grpcstream_holds_too_much(stream->session) ?
							LIMIT_HELD_BYTES :
							LIMIT_HEADER_BYTES);
		return refuse_with_text(
			stream, GRPC_RESOURCE_EXHAUSTED, 431,
			"claviger: the headers of the request are too large");
	}
	if (!metadata_is_grpc(head->content_type))
		return refuse_quoting(stream, GRPC_INVALID_ARGUMENT, 415,
							  "invalid gRPC request content-type ",
							  head->content_type, "");
	if (!take_deadline(stream))
		return false;
	if (!bytes_equal_cstr(head->method, "POST"))
		return refuse_quoting(stream, GRPC_INTERNAL, 405,
							  "Received a HEADERS frame with :method ",
							  head->method, " which should be POST");
	return true;
}

/* May the call begin?  If not, refuses the stream and returns false. */
static bool
check_call(GrpcStream *stream)
{
	const GrpcHead *head = &stream->head;

	if (!find_rpc(stream))
		return false;
	if (head->encoding.len > 0 && !bytes_equal_cstr(head->encoding, "identity"))
		return refuse_quoting(
			stream, GRPC_UNIMPLEMENTED, 200,
			"grpc: Decompressor is not installed for grpc-encoding ",
			head->encoding, "");
	return true;
}

/* Set stream->rpc. The texts of the errors are those of grpc-go. */
static bool
find_rpc(GrpcStream *stream)
{
	MemContext *mcx = stream->mcx;
	Bytes service;
	Bytes method;
	const char *text;

	if (!metadata_split_path(stream->head.path, &service, &method))
		return refuse_quoting(stream, GRPC_UNIMPLEMENTED, 200,
							  "malformed method name: ", stream->head.path, "");
	stream->rpc =
		stream->session->is_without_calls ? NULL : rpc_find(service, method);
	if (stream->rpc != NULL)
		return true;
	if (!stream->session->is_without_calls && rpc_service_exists(service))
		text = mcx_printf(mcx, "unknown method %s for service %s",
						  mcx_strndup(mcx, method.data, method.len),
						  mcx_strndup(mcx, service.data, service.len));
	else
		text = mcx_printf(mcx, "unknown service %s",
						  mcx_strndup(mcx, service.data, service.len));
	return refuse_with_text(stream, GRPC_UNIMPLEMENTED, 200, text);
}

/* Read grpc-timeout. A timeout of 0 has passed already. */
static bool
take_deadline(GrpcStream *stream)
{
	GrpcSession *session = stream->session;
	int64_t timeout_ms;
	const char *why;

	if (!stream->head.has_timeout)
		return true;
	if (!metadata_timeout_ms(stream->head.timeout, &timeout_ms, &why))
		return refuse_quoting(
			stream, GRPC_INTERNAL, 400,
			mcx_printf(stream->mcx, "malformed grpc-timeout: %s: ", why),
			stream->head.timeout, "");
	/*
	 * Round up from the precise clock: the client's own timer should come
	 * first.
	 */
	stream->deadline_ms = clock_monotonic_ms() + 1 + timeout_ms;
	if (timeout_ms == 0)
	{
		grpcstream_refuse(stream, status_of_error(ERR_DEADLINE_EXCEEDED));
		return false;
	}
	if (stream->deadline_ms < session->earliest_deadline_ms)
		session->earliest_deadline_ms = stream->deadline_ms;
	return true;
}

/* ---- the message ---- */

/*
 * The first window of a stream when nstreams are allowed: an equal share of
 * SMALL_WINDOWS_MAX_BYTES, within limits.
 */
uint32_t
grpcstream_small_window(uint32_t nstreams)
{
	size_t share;

	Assert(nstreams > 0);
	share = SMALL_WINDOWS_MAX_BYTES / nstreams;
	return (uint32_t) size_min(size_max(share, SMALL_WINDOW_MIN_BYTES),
							   STREAM_WINDOW_BYTES);
}

/*
 * Tell the client its new first window.  That applies when the client has
 * acknowledged the SETTINGS.
 */
static void
announce_window(GrpcSession *session)
{
	nghttp2_settings_entry entry = {
		NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE,
		session->is_narrowed ? NARROW_WINDOW_BYTES :
		!session->has_small_window ?
							   STREAM_WINDOW_BYTES :
							   grpcstream_small_window(session->max_streams)};

	if (nghttp2_submit_settings(session->h2, NGHTTP2_FLAG_NONE, &entry, 1) != 0)
		elog_fatal("nghttp2 rejected the server's settings");
}

static void
narrow_if_due(GrpcSession *session)
{
	if (!is_unauthenticated(session) || session->is_narrowed ||
		session->held_bytes <= NARROW_FROM_BYTES)
		return;
	session->is_narrowed = true;
	announce_window(session);
}

void
grpcstream_end_narrowing(GrpcSession *session)
{
	session->has_room = true;
	if (!session->is_narrowed)
		return;
	session->is_narrowed = false;
	announce_window(session);
}

static bool
is_unauthenticated(const GrpcSession *session)
{
	return unlikely(session->is_unauthenticated != NULL) &&
		   session->is_unauthenticated();
}

/*
 * The client now uses the first window of our last SETTINGS.  If that has
 * changed, open streams need their reserved windows again.
 */
void
grpcstream_settings_acknowledged(GrpcSession *session)
{
	GrpcStream *stream;

	uint32_t window = nghttp2_session_get_local_settings(
		session->h2, NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE);

	if (window == session->stream_window)
		return;
	session->stream_window = window;
	TAILQ_FOREACH (stream, &session->streams, link)
	{
		if (stream->phase != STREAM_BODY)
			continue;
		if (stream->reserved_bytes > 0)
			widen_window(stream);
		else
			reserve_if_large(stream);
	}
}

bool
grpcstream_holds_too_much(const GrpcSession *session)
{
	/* a single message has its own limit, which is higher for JSON */
	if (is_unauthenticated(session) && session->nstreams > 1)
		return session->held_bytes > PREAUTH_MIN_HELD_BYTES &&
			   session->held_bytes + session->reserved_bytes >
				   PREAUTH_MAX_BYTES;
	return session->held_bytes > HELD_MAX_BYTES;
}

/*
 * Bring the sums of the session up to date after the stream has taken or freed
 * memory.
 */
void
grpcstream_note_held(GrpcStream *stream)
{
	size_t held =
		stream->head.bytes + stream->in.cap + webstream_held_bytes(stream);

	if (stream->reserved_bytes == 0)
		held += stream->frame.cap;
	stream->session->held_bytes += held - stream->held_bytes;
	stream->held_bytes = held;
}

/*
 * When more of a partial message must arrive; INT64_MAX: no limit.  There is
 * none while the stream waits for its window, because then the server is the
 * cause.
 */
int64_t
grpcstream_receive_deadline_ms(const GrpcStream *stream)
{
	bool is_partial = stream->phase == STREAM_RUNNING &&
					  stream->rpc->kind == RPC_BIDI &&
					  stream->frame.prefix_len > 0;

	if ((stream->phase != STREAM_BODY && !is_partial) || stream->wants_window)
		return INT64_MAX;
	return stream->awaited_ms + RECVLIMIT_MS;
}

/* Refuse a call because grpcstream_holds_too_much(). */
void
grpcstream_refuse_excess(GrpcStream *stream)
{
	limitlog_report_error(ERR_TOO_MANY_REQUESTS);
	dispatch_note_refusal(&stream->head, stream->session->common_name,
						  TRAFFIC_TOO_MANY);
	grpcstream_refuse(stream, status_of_error(ERR_TOO_MANY_REQUESTS));
}

/* Refuse a call for its body. The texts are those of grpc-go. */
void
grpcstream_refuse_frame(GrpcStream *stream, GrpcFrameResult result)
{
	MemContext *mcx = stream->mcx;

	switch (result)
	{
		case GRPC_FRAME_TOO_LARGE:
			limitlog_report(LIMIT_REQUEST_BYTES);
			refuse_with_text(
				stream, GRPC_RESOURCE_EXHAUSTED, 200,
				mcx_printf(
					mcx, "grpc: received message larger than max (%u vs. %zu)",
					stream->frame.length, recvlimit_max_bytes()));
			break;
		case GRPC_FRAME_COMPRESSED:
			refuse_with_text(
				stream, GRPC_INTERNAL, 200,
				"grpc: compressed flag set with identity or empty encoding");
			break;
		case GRPC_FRAME_BAD_FLAG:
			refuse_with_text(
				stream, GRPC_INTERNAL, 200,
				mcx_printf(mcx, "grpc: received unexpected payload format %u",
						   stream->frame.prefix[0]));
			break;
		default:
			refuse_with_text(
				stream, GRPC_INTERNAL, 200,
				"cardinality violation: received multiple request messages for non-client-streaming RPC");
			break;
	}
}

/*
 * Once the length of a message is known: does it need a larger window? Then
 * reserve it, now or when there is room.
 */
static void
reserve_if_large(GrpcStream *stream)
{
	if (stream->wants_window || stream->reserved_bytes > 0 ||
		!grpcframe_has_length(&stream->frame) ||
		stream->frame.length + GRPC_PREFIX_BYTES <=
			stream->session->stream_window)
		return;
	/* older streams may be waiting, so leave it to grpcstream_run_waiting() */
	if (mmgr_is_short())
		stream->wants_window = stream->session->has_room = true;
	else
		stream->wants_window = !grant_window(stream);
}

/*
 * Reserve memory for the message of this stream, and open its window.  False
 * if it has to wait for other messages of the connection, or for memory.
 */
static bool
grant_window(GrpcStream *stream)
{
	GrpcSession *session = stream->session;
	size_t bytes = (size_t) stream->frame.length + GRPC_PREFIX_BYTES;
	size_t greatest = recvlimit_max_bytes() + GRPC_PREFIX_BYTES;
	size_t total = session->reserved_bytes + bytes;

	if (session->reserved_bytes > 0 &&
		(total > RESERVED_MESSAGES * greatest || is_unauthenticated(session)))
		return false;
	if (must_take_turns(session) ||
		!workmem_set_surplus(size_less(total, greatest)))
	{
		if (session->now_ms + MEMORY_RETRY_MS < session->earliest_deadline_ms)
			session->earliest_deadline_ms = session->now_ms + MEMORY_RETRY_MS;
		return false;
	}
	session->reserved_bytes += bytes;
	session->last_reserved = stream;
	session->last_reserved_ms = session->now_ms;
	stream->reserved_bytes = bytes;
	workmem_announce((int64_t) bytes);
	stream->wants_window = false;
	stream->awaited_ms = session->now_ms;
	if (grpcstream_receive_deadline_ms(stream) < session->earliest_deadline_ms)
		session->earliest_deadline_ms = grpcstream_receive_deadline_ms(stream);
	grpcstream_note_held(stream);
	widen_window(stream);
	return true;
}

/*
 * Must a large message wait for the previous one?  A connection whose messages
 * always overlap would never return its memory, although the store may need it.
 * A slow upload or a waiting Campaign loses its turn after TURN_MS.
 */
static bool
must_take_turns(const GrpcSession *session)
{
	return session->reserved_bytes >= TURNS_FROM_BYTES &&
		   session->last_reserved != NULL &&
		   session->now_ms < session->last_reserved_ms + TURN_MS &&
		   mmgr_is_short();
}

/*
 * Open the window for the whole message.  The server has returned no window on
 * this stream yet, so the new size counts from the first byte.
 */
static void
widen_window(GrpcStream *stream)
{
	grpcstream_submitted(stream, nghttp2_session_set_local_window_size(
									 stream->session->h2, 0, stream->id,
									 (int32_t) stream->reserved_bytes));
}

/* The request is answered, or never will be: others may have the room. */
static void
release_reservation(GrpcStream *stream)
{
	if (stream->reserved_bytes == 0)
		return;
	Assert(stream->reserved_bytes <= stream->session->reserved_bytes);
	stream->session->reserved_bytes -= stream->reserved_bytes;
	workmem_announce(-(int64_t) stream->reserved_bytes);
	(void) workmem_set_surplus(
		size_less(stream->session->reserved_bytes,
				  recvlimit_max_bytes() + GRPC_PREFIX_BYTES));
	if (stream->session->last_reserved == stream)
		stream->session->last_reserved = NULL;
	stream->session->has_room = true;
	stream->reserved_bytes = 0;
}

/* ---- the request ---- */

/*
 * Run the request, unless it has to wait for room or for the next loop
 * iteration.  If so, grpcstream_run_waiting() tries again.
 */
static void
start_if_room(GrpcStream *stream)
{
	if (priority_may_start(stream))
		start(stream, bytes_make(stream->frame.data, stream->frame.len));
}

/* Create and run the request. It may be answered when this returns. */
static void
start(GrpcStream *stream, Bytes message)
{
	make_request(stream);
	/* decodes the message, and needs its bytes no longer than this */
	dispatch_request(stream->req, message);
	/* the message may hold a password */
	wipe(bytes_make(stream->frame.data, stream->frame.len));
	grpcframe_reset(&stream->frame);
	grpcstream_note_held(stream);
}

static void
make_request(GrpcStream *stream)
{
	Request *req = request_create(stream->session->requests_mcx, stream->rpc,
								  &request_ops, stream);

	Assert(stream->req == NULL && stream->rpc != NULL);
	fill_request(stream, req);
	stream->req = req;
	stream->phase = STREAM_RUNNING;
	stream->is_endless = (stream->rpc->flags & RPC_FLAG_ENDLESS) != 0;
	stream->session->nendless += stream->is_endless;
}

static void
open_bidi(GrpcStream *stream)
{
	make_request(stream);
	dispatch_open(stream->req);
}

static void
fill_request(GrpcStream *stream, Request *req)
{
	metadata_fill_request(&stream->head, stream->session->common_name, req);
	req->protocol.deadline_ms = stream->deadline_ms;
}

static void
wipe(Bytes secret)
{
	if (secret.len > 0)
		secret_wipe((void *) (uintptr_t) secret.data, secret.len);
}

/* Forget the request that runs, if there is one. */
static void
cancel(GrpcStream *stream)
{
	if (stream->phase != STREAM_RUNNING)
		return;
	Assert(stream->req != NULL);
	request_cancel(stream->req);
	stream->req = NULL;
	stream->phase = STREAM_BODY;
}

/* ---- the response ---- */

/* RequestOps.has_room. */
static bool
has_room_for_response(const Request *req)
{
	const GrpcStream *stream = req->protocol.state;

	return outbox_has_room(&stream->session->outbox);
}

/*
 * RequestOps.finished: send the response or the error, and destroy the request.
 * A unary response is a stream with one message.
 */
static void
request_finished(Request *req)
{
	GrpcStream *stream = req->protocol.state;
	GrpcSession *session = stream->session;
	GrpcStatus status = {GRPC_OK, 200, NULL};

	Assert(stream->phase == STREAM_RUNNING && stream->req == req);
	if (req->response.error != ERR_NONE)
		status = status_of_request(req);
	else if (req->response.encoded.len > INT32_MAX)
		status = (GrpcStatus) {
			GRPC_RESOURCE_EXHAUSTED, 200,
			mcx_printf(
				stream->mcx,
				"grpc: trying to send message larger than max (%zu vs. %d)",
				req->response.encoded.len, INT32_MAX)};
	/* the request is over: grpcstream_refuse() must not cancel it */
	stream->phase = STREAM_BODY;
	stream->req = NULL;
	if (status.code == GRPC_OK)
	{
		stream->phase = STREAM_FINISHED;
		release_reservation(stream);
		session->has_succeeded = true;
		if (stream->rpc->kind == RPC_UNARY)
		{
			stream->out.must_move = true;
			session->iteration_bytes += req->response.encoded.len;
			grpcmessages_add(stream, &req->response.encoded);
		}
		grpcmessages_finish(stream, status);
	}
	else
		grpcstream_refuse(stream, status);
	request_destroy(req);
}

/*
 * Check the result of an nghttp2 call that submits frames.  It fails only for
 * a stream that is gone, or by a mistake in this directory; then nothing more
 * can be said on that stream, and it is reset.
 */
void
grpcstream_submitted(GrpcStream *stream, int rc)
{
	if (likely(rc == 0))
		return;
	elog_debug("stream %d cannot be answered: %s", stream->id,
			   nghttp2_strerror(rc));
	nghttp2_submit_rst_stream(stream->session->h2, NGHTTP2_FLAG_NONE,
							  stream->id, NGHTTP2_INTERNAL_ERROR);
}

/*
 * nghttp2 stops asking for data when there is none.  Tell it that there is
 * more, or that the response has ended.
 */
void
grpcstream_resume(GrpcStream *stream)
{
	if (!stream->is_deferred)
		return;
	stream->is_deferred = false;
	grpcstream_submitted(
		stream, nghttp2_session_resume_data(stream->session->h2, stream->id));
}

/*
 * Refuse the call with a text of our own.  Always returns false, so that a
 * check can return it.
 */
static bool
refuse_with_text(GrpcStream *stream, int code, int http_status,
				 const char *text)
{
	dispatch_note_refusal(&stream->head, stream->session->common_name,
						  code == GRPC_RESOURCE_EXHAUSTED ? TRAFFIC_TOO_LARGE :
															TRAFFIC_INVALID);
	grpcstream_refuse(stream, (GrpcStatus) {code, http_status, text});
	return false;
}

static bool
refuse_quoting(GrpcStream *stream, int code, int http_status,
			   const char *before, Bytes quoted, const char *after)
{
	return refuse_with_text(stream, code, http_status,
							mcx_printf(stream->mcx, "%s%s%s", before,
									   quote_text(stream->mcx, quoted), after));
}
