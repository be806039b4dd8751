/*
 * grpc.c
 *    The gRPC protocol: HTTP/2 on one connection.
 *
 * nghttp2 parses and writes the frames, from and to memory; its callbacks turn
 * them into calls on streams (grpcstream.c).  This file handles the
 * connection: settings, floods of frames, pings, and its end.
 *
 * nghttp2 does not update flow-control windows by itself
 * (no_auto_window_update): grpcstream.c decides how much a client may send on
 * a stream.  RFC 7540 priorities are switched off, because no gRPC client uses
 * them, and a tree of priorities for each connection would help only an
 * attacker.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "grpcstream.h"
#include "protocol/grpc/grpc.h"
#include "webstream.h"

/* bytes that a client may have in flight on all its streams */
#define CONNECTION_WINDOW_BYTES (4 * 1024 * 1024)
#define PREAUTH_WINDOW_BYTES (128 * 1024)
/*
 * grpc_session_pull() collects this much before it returns: fewer write()
 * calls
 */
#define OUT_ENOUGH_BYTES (48 * 1024)
/* an idle connection frees a larger output buffer */
#define OUT_KEEP_BYTES 4096
/*
 * time between the two GOAWAYs, for requests that the client has already sent
 */
#define SHUTDOWN_GRACE_MS 1000
/*
 * limits of nghttp2 itself; higher than those of floodlimit.c, which log the
 * reason
 */
#define H2_RESET_BURST UINT32_MAX
#define H2_RESET_PER_SECOND 1000
#define H2_MAX_SETTINGS 32
#define H2_MAX_OUTBOUND_ACK 1000
/* bytes of padding in a frame, with the byte that says how many */
#define PADDING_MAX 256
/* frames that may wait for the client, besides three for each stream */
#define OUT_QUEUE_EXTRA 2000
/* the shortest time between pings of the server, as in gRPC for Go */
#define MIN_KEEPALIVE_MS 1000
/* a timer that runs this late shows that the backend itself was held up */
#define LATE_TIMER_MS 1000

static const uint8_t shutdown_ping[8] = {'s', 'h', 'u', 't',
										 'd', 'o', 'w', 'n'};
static const uint8_t keepalive_ping[8] = {'k', 'e', 'e', 'p',
										  'a', 'l', 'i', 'v'};

static nghttp2_session *h2_create(GrpcSession *session);
static nghttp2_session_callbacks *h2_callbacks(void);
static void submit_settings(GrpcSession *session);
static void end_preauth_limits(GrpcSession *session);
static bool needs_more_streams(const GrpcSession *session);
static void allow_more_streams(GrpcSession *session);
static void drop_output_buffer(GrpcSession *session);
static void check_output_queue(GrpcSession *session);
static void check_keepalive(GrpcSession *session);
static int64_t keepalive_due_ms(const GrpcSession *session);
static void check_responses_move(GrpcSession *session);
static void final_goaway(GrpcSession *session);
static void end_calmly(GrpcSession *session, const char *debug);
static int count_frame(GrpcSession *session, FloodKind kind);
static bool carries_nothing(const nghttp2_frame_hd *hd);
static int on_ping(GrpcSession *session, const nghttp2_ping *ping);

static GrpcStream *find_stream(const GrpcSession *session, int32_t id);
static int on_begin_frame(nghttp2_session *h2, const nghttp2_frame_hd *hd,
						  void *arg);
static int on_begin_headers(nghttp2_session *h2, const nghttp2_frame *frame,
							void *arg);
static int on_header(nghttp2_session *h2, const nghttp2_frame *frame,
					 const uint8_t *name, size_t name_len, const uint8_t *value,
					 size_t value_len, uint8_t flags, void *arg);
static int malformed(nghttp2_session *h2, int32_t id);
static bool head_is_complete(const GrpcStream *stream,
							 const nghttp2_frame *frame);
static int on_data_chunk(nghttp2_session *h2, uint8_t flags, int32_t id,
						 const uint8_t *data, size_t len, void *arg);
static int on_frame_recv(nghttp2_session *h2, const nghttp2_frame *frame,
						 void *arg);
static int on_frame_send(nghttp2_session *h2, const nghttp2_frame *frame,
						 void *arg);
static int on_stream_close(nghttp2_session *h2, int32_t id, uint32_t code,
						   void *arg);

static void *h2_malloc(size_t size, void *arg);
static void h2_free(void *p, void *arg);
static void *h2_calloc(size_t n, size_t size, void *arg);
static void *h2_realloc(void *p, size_t size, void *arg);

/*
 * Create the session of a new connection.  Its SETTINGS are the first output.
 */
GrpcSession *
grpc_session_create(MemContext *mcx, const GrpcOptions *options)
{
	MemContext *own = mcx_create(mcx, "grpc session");
	GrpcSession *session = mcx_alloc0(own, sizeof(*session));

	session->mcx = own;
	session->requests_mcx = mcx;
	session->common_name = mcx_bytes_dup(own, options->common_name);
	session->http = options->http;
	session->is_unauthenticated = options->is_unauthenticated;
	session->is_without_calls = options->is_without_calls;
	session->conn = (HttpConn) {
		.common_name = session->common_name,
		.is_tls = options->is_tls,
		.has_certificate = options->has_certificate,
		.is_loopback = options->is_loopback,
		.on_headers = options->on_headers,
	};
	buf_init(&session->out, NULL);
	TAILQ_INIT(&session->streams);
	TAILQ_INIT(&session->unused);
	LIST_INIT(&session->due);
	session->now_ms = clock_coarse_ms();
	session->last_receive_ms = session->now_ms;
	session->earliest_deadline_ms = INT64_MAX;
	floodlimit_init(&session->flood_limit, session->now_ms);
	session->h2 = h2_create(session);
	session->stream_window = STREAM_WINDOW_BYTES;
	session->has_fixed_max = guc_max_concurrent_streams > 0;
	session->max_streams = session->has_fixed_max ?
							   (uint32_t) guc_max_concurrent_streams :
							   DEFAULT_MAX_STREAMS;
	submit_settings(session);
	return session;
}

/* Cancels the requests that still run. */
void
grpc_session_destroy(GrpcSession *session)
{
	MemContext *mcx = session->mcx;

	while (!TAILQ_EMPTY(&session->streams))
		grpcstream_close(TAILQ_FIRST(&session->streams));
	nghttp2_session_del(session->h2);
	grpcstream_free_unused(session);
	buf_free(&session->out);
	mcx_destroy(mcx);
}

/*
 * Process received bytes: this may run requests and answer them.  Returns
 * false if the session takes no more input; the caller then sends the
 * remaining output and closes.
 */
bool
grpc_session_receive(GrpcSession *session, Bytes data)
{
	ssize_t n;

	if (session->is_ending || session->is_broken)
		return false;
	session->now_ms = clock_coarse_ms();
	session->last_receive_ms = session->now_ms;
	session->ping_sent_ms = 0;
	n = nghttp2_session_mem_recv(session->h2, data.data, data.len);
	if (n == NGHTTP2_ERR_FLOODED && !session->is_ending)
	{
		limitlog_report(LIMIT_FRAMES);
		end_calmly(session, "flood");
	}
	else if (n < 0 && !session->is_ending)
	{
		elog_debug("HTTP/2 connection has ended: %s",
				   nghttp2_strerror((int) n));
		session->is_broken = true;
	}
	if (n < 0)
		return false;
	grpcstream_run_waiting(session);
	check_output_queue(session);
	return !grpc_session_is_over(session);
}

/*
 * Return the next bytes to send, about OUT_ENOUGH_BYTES; empty if there is
 * nothing to send now.  Streams that have waited for room go on in here.
 */
Bytes
grpc_session_pull(GrpcSession *session)
{
	Buf *out = &session->out;

	if (unlikely(session->is_unauthenticated != NULL) &&
		!session->is_unauthenticated())
		end_preauth_limits(session);
	out->len = 0;
	while (out->len < OUT_ENOUGH_BYTES && !session->is_broken &&
		   !(session->is_ending && session->is_goaway_sent))
	{
		const uint8_t *frame;
		ssize_t n;

		grpcstream_run_waiting(session);
		grpcmessages_run_due(session);
		webstream_run_due(session);
		if (unlikely(needs_more_streams(session)) &&
			session->is_unauthenticated == NULL)
			allow_more_streams(session);
		n = nghttp2_session_mem_send(session->h2, &frame);
		if (n < 0)
			session->is_broken = true;
		if (n <= 0 && !session->has_room && LIST_EMPTY(&session->due))
			break;
		if (n > 0)
			buf_append(out, frame, (size_t) n);
	}
	if (out->len == 0)
		drop_output_buffer(session);
	return bytes_make(out->data, out->len);
}

bool
grpc_session_wants_output(const GrpcSession *session)
{
	if (session->is_broken || (session->is_ending && session->is_goaway_sent))
		return false;
	return session->has_room || !LIST_EMPTY(&session->due) ||
		   nghttp2_session_want_write(session->h2);
}

bool
grpc_session_is_over(const GrpcSession *session)
{
	if (session->is_broken)
		return true;
	if (session->is_ending)
		return session->is_goaway_sent;
	if (nghttp2_session_want_write(session->h2))
		return false;
	if (session->has_final_goaway && session->nstreams == 0)
		return true;
	return !nghttp2_session_want_read(session->h2);
}

/*
 * Stop the session without losing requests: two GOAWAYs, then the end of the
 * streams that run.  Harmless if called again.
 */
void
grpc_session_shutdown(GrpcSession *session)
{
	if (session->shutdown_ms != 0 || session->is_ending || session->is_broken)
		return;
	session->shutdown_ms = clock_coarse_ms();
	/*
	 * The first GOAWAY names no last stream, so the server still answers
	 * requests that are on their way.  When the client answers the ping it has
	 * seen the GOAWAY, and sends no further requests.
	 */
	nghttp2_submit_shutdown_notice(session->h2);
	nghttp2_submit_ping(session->h2, NGHTTP2_FLAG_NONE, shutdown_ping);
}

/* Send the second GOAWAY now.  Clients repeat later streams by themselves. */
void
grpc_session_refuse_requests(GrpcSession *session)
{
	if (!session->is_ending && !session->is_broken)
		final_goaway(session);
}

int64_t
grpc_session_next_timer_ms(const GrpcSession *session)
{
	int64_t next_ms = session->earliest_deadline_ms;
	int64_t keepalive_ms = keepalive_due_ms(session);

	if (session->is_ending || session->is_broken)
		return -1;
	if (session->wants_iteration)
		return session->now_ms;
	if (webstream_next_timer_ms(session) < next_ms)
		next_ms = webstream_next_timer_ms(session);
	if (keepalive_ms < next_ms)
		next_ms = keepalive_ms;
	if (session->outbox.nmoving > 0 &&
		session->outbox.moved_ms + guc_client_send_timeout < next_ms)
		next_ms = session->outbox.moved_ms + guc_client_send_timeout;
	if (session->shutdown_ms != 0 && !session->has_final_goaway &&
		session->shutdown_ms + SHUTDOWN_GRACE_MS < next_ms)
		next_ms = session->shutdown_ms + SHUTDOWN_GRACE_MS;
	return next_ms == INT64_MAX ? -1 : next_ms;
}

/* Check all time limits of the connection and its streams. */
void
grpc_session_on_timer(GrpcSession *session, int64_t now_ms)
{
	if (session->is_ending || session->is_broken)
		return;
	session->now_ms = now_ms;
	priority_next_iteration(session);
	grpcstream_expire_all(session);
	webstream_on_timer(session);
	check_keepalive(session);
	check_responses_move(session);
	if (session->shutdown_ms != 0 &&
		now_ms >= session->shutdown_ms + SHUTDOWN_GRACE_MS)
		final_goaway(session);
	grpcstream_run_waiting(session);
}

bool
grpc_session_has_succeeded(const GrpcSession *session)
{
	return session->has_succeeded;
}

uint32_t
grpc_session_streams(const GrpcSession *session)
{
	return session->nstreams;
}

/* ---- the connection ---- */

/*
 * Create the nghttp2 session, with limits against floods.  Flow control and the
 * checks of headers are left to this directory.
 */
static nghttp2_session *
h2_create(GrpcSession *session)
{
	nghttp2_mem mem = {NULL, h2_malloc, h2_free, h2_calloc, h2_realloc};
	nghttp2_option *option;
	nghttp2_session *h2;

	if (nghttp2_option_new(&option) != 0)
		elog_fatal_errno(ENOMEM, "out of memory");
	nghttp2_option_set_no_auto_window_update(option, 1);
	nghttp2_option_set_no_closed_streams(option, 1);
	nghttp2_option_set_max_settings(option, H2_MAX_SETTINGS);
	nghttp2_option_set_max_outbound_ack(option, H2_MAX_OUTBOUND_ACK);
	nghttp2_option_set_stream_reset_rate_limit(option, H2_RESET_BURST,
											   H2_RESET_PER_SECOND);
	/*
	 * headcheck.h; and a token with a blank around it is a bad token, not none
	 */
	nghttp2_option_set_no_http_messaging(option, 1);
	if (nghttp2_session_server_new3(&h2, h2_callbacks(), session, option,
									&mem) != 0)
		elog_fatal("nghttp2 could not create a session");
	nghttp2_option_del(option);
	return h2;
}

/* All sessions share these callbacks. They are never freed. */
static nghttp2_session_callbacks *
h2_callbacks(void)
{
	static nghttp2_session_callbacks *cb;

	if (cb != NULL)
		return cb;
	if (nghttp2_session_callbacks_new(&cb) != 0)
		elog_fatal_errno(ENOMEM, "out of memory");
	nghttp2_session_callbacks_set_on_begin_frame_callback(cb, on_begin_frame);
	nghttp2_session_callbacks_set_on_begin_headers_callback(cb,
															on_begin_headers);
	nghttp2_session_callbacks_set_on_header_callback(cb, on_header);
	nghttp2_session_callbacks_set_on_data_chunk_recv_callback(cb,
															  on_data_chunk);
	nghttp2_session_callbacks_set_on_frame_recv_callback(cb, on_frame_recv);
	nghttp2_session_callbacks_set_on_frame_send_callback(cb, on_frame_send);
	nghttp2_session_callbacks_set_on_stream_close_callback(cb, on_stream_close);
	return cb;
}

/* Queue the server's SETTINGS frame, and set the window of the connection. */
static void
submit_settings(GrpcSession *session)
{
	nghttp2_settings_entry entries[] = {
		{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, session->max_streams},
		{NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, METADATA_MAX_BYTES},
		{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, session->stream_window},
		{NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1},
	};

	if (nghttp2_submit_settings(session->h2, NGHTTP2_FLAG_NONE, entries,
								lengthof(entries)) != 0 ||
		nghttp2_session_set_local_window_size(
			session->h2, NGHTTP2_FLAG_NONE, 0,
			session->is_unauthenticated != NULL ? PREAUTH_WINDOW_BYTES :
												  CONNECTION_WINDOW_BYTES) != 0)
		elog_fatal("nghttp2 rejected the server's settings");
}

/* The client has authenticated: open the windows to their usual size. */
static void
end_preauth_limits(GrpcSession *session)
{
	session->is_unauthenticated = NULL;
	grpcstream_end_narrowing(session);
	if (nghttp2_session_set_local_window_size(session->h2, NGHTTP2_FLAG_NONE, 0,
											  CONNECTION_WINDOW_BYTES) != 0)
		session->is_broken = true;
}

/* Do endless calls leave others less than half of the default limit? */
static bool
needs_more_streams(const GrpcSession *session)
{
	return !session->has_fixed_max &&
		   session->nendless + DEFAULT_MAX_STREAMS / 2 > session->max_streams;
}

/*
 * Raise the limit on streams.  At the limit a client waits for a stream to end,
 * which throttles short calls, but would be forever behind watches or locks.
 * The limit never falls, because that would refuse calls that are on their way.
 */
static void
allow_more_streams(GrpcSession *session)
{
	const nghttp2_settings_entry entry = {
		NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS,
		session->nendless + DEFAULT_MAX_STREAMS};

	Assert(entry.value > session->max_streams);
	session->max_streams = entry.value;
	if (nghttp2_submit_settings(session->h2, NGHTTP2_FLAG_NONE, &entry, 1) != 0)
		session->is_broken = true;
}

/* Nothing is to be sent now: free the buffer if it is large. */
static void
drop_output_buffer(GrpcSession *session)
{
	Assert(session->out.len == 0);
	if (session->out.cap > OUT_KEEP_BYTES)
		buf_free(&session->out);
}

/*
 * Close the connection if too many frames wait for the client.  Streams beyond
 * max_concurrent_streams are refused with a frame each, and nothing else
 * limits those.
 */
static void
check_output_queue(GrpcSession *session)
{
	size_t max = 3 * (size_t) session->max_streams + OUT_QUEUE_EXTRA;

	if (likely(nghttp2_session_get_outbound_queue_size(session->h2) <= max))
		return;
	limitlog_report(LIMIT_UNREAD_RESPONSES);
	session->is_broken = true;
}

/*
 * Ping a client that was silent for grpc_keepalive_interval; any frame from it
 * counts as a reply.  Close the connection if none comes in
 * grpc_keepalive_timeout.
 */
static void
check_keepalive(GrpcSession *session)
{
	if (session->now_ms < keepalive_due_ms(session))
		return;
	if (session->ping_sent_ms == 0)
	{
		session->ping_sent_ms = session->now_ms;
		nghttp2_submit_ping(session->h2, NGHTTP2_FLAG_NONE, keepalive_ping);
	}
	else
	{
		limitlog_report(LIMIT_PING_REPLY);
		session->is_broken = true;
	}
}

/* The time of the next ping, or of the end of the wait for its reply. */
static int64_t
keepalive_due_ms(const GrpcSession *session)
{
	if (guc_grpc_keepalive_interval == 0 || guc_grpc_keepalive_timeout == 0)
		return INT64_MAX;
	if (session->ping_sent_ms != 0)
		return session->ping_sent_ms + guc_grpc_keepalive_timeout;
	return session->last_receive_ms +
		   (guc_grpc_keepalive_interval < MIN_KEEPALIVE_MS ?
				MIN_KEEPALIVE_MS :
				guc_grpc_keepalive_interval);
}

/*
 * Close the connection if the client has taken nothing of its responses for
 * client_send_timeout.  The socket alone does not show this: a client can read
 * the socket and still open no window for its responses.  One response that
 * moves is enough, because the outbox limits the memory of all.
 */
static void
check_responses_move(GrpcSession *session)
{
	if (session->outbox.nmoving == 0 ||
		session->now_ms < session->outbox.moved_ms + guc_client_send_timeout)
		return;
	/* a backend that was paused has not tried to send meanwhile */
	if (session->now_ms > session->outbox.moved_ms + guc_client_send_timeout +
							  LATE_TIMER_MS &&
		session->excused_ms != session->outbox.moved_ms)
	{
		session->excused_ms = session->outbox.moved_ms = session->now_ms;
		return;
	}
	limitlog_report(LIMIT_SEND_TIME);
	session->is_broken = true;
}

/*
 * Accept no more requests, and end the streams that would never end by
 * themselves.  The session is over when the others are answered.
 */
static void
final_goaway(GrpcSession *session)
{
	Assert(!session->is_ending && session->shutdown_ms != 0);
	if (session->has_final_goaway)
		return;
	session->has_final_goaway = true;
	nghttp2_submit_goaway(session->h2, NGHTTP2_FLAG_NONE,
						  nghttp2_session_get_last_proc_stream_id(session->h2),
						  NGHTTP2_NO_ERROR, NULL, 0);
	grpcstream_end_endless(session);
	webstream_stop_all(session);
}

/*
 * End the connection because of what the client did: GOAWAY ENHANCE_YOUR_CALM,
 * and nothing after it.
 */
static void
end_calmly(GrpcSession *session, const char *debug)
{
	session->is_ending = true;
	nghttp2_submit_goaway(session->h2, NGHTTP2_FLAG_NONE,
						  nghttp2_session_get_last_proc_stream_id(session->h2),
						  NGHTTP2_ENHANCE_YOUR_CALM, (const uint8_t *) debug,
						  strlen(debug));
}

/*
 * Count a frame that costs work and carries no request.  Returns what a
 * callback of nghttp2 returns: an error if there were too many, and then the
 * connection ends.
 */
static int
count_frame(GrpcSession *session, FloodKind kind)
{
	if (likely(floodlimit_count(&session->flood_limit, kind, session->now_ms)))
		return 0;
	limitlog_report(LIMIT_FRAMES);
	elog_debug("too many %s frames", floodlimit_kind_name(kind));
	end_calmly(session, "too_many_frames");
	return NGHTTP2_ERR_CALLBACK_FAILURE;
}

/*
 * A ping from the client, or the reply to the ping of grpc_session_shutdown().
 */
static int
on_ping(GrpcSession *session, const nghttp2_ping *ping)
{
	if (ping->hd.flags & NGHTTP2_FLAG_ACK)
	{
		if (session->shutdown_ms != 0 &&
			memcmp(ping->opaque_data, shutdown_ping, sizeof(shutdown_ping)) ==
				0)
			final_goaway(session);
		return 0;
	}
	if (floodlimit_ping(&session->flood_limit, session->now_ms,
						session->nstreams > 0, guc_grpc_keepalive_min_time))
		return 0;
	limitlog_report(LIMIT_PINGS);
	end_calmly(session, "too_many_pings");
	return NGHTTP2_ERR_CALLBACK_FAILURE;
}

/*
 * Does a DATA frame bring nothing? One that may hold only padding counts as
 * empty: gRPC clients do not pad, and nghttp2 returns the window for padding.
 */
static bool
carries_nothing(const nghttp2_frame_hd *hd)
{
	if (hd->flags & NGHTTP2_FLAG_END_STREAM)
		return false;
	return hd->length == 0 ||
		   ((hd->flags & NGHTTP2_FLAG_PADDED) && hd->length <= PADDING_MAX);
}

/* ---- callbacks of nghttp2 ---- */

/*
 * NULL if it is closed or was refused.  Most frames belong to the newest
 * stream.
 */
static GrpcStream *
find_stream(const GrpcSession *session, int32_t id)
{
	GrpcStream *newest = TAILQ_LAST(&session->streams, GrpcStreams);

	if (newest != NULL && newest->id == id)
		return newest;
	return nghttp2_session_get_stream_user_data(session->h2, id);
}

/* Called before the frame is read, so that floods are found early. */
static int
on_begin_frame(nghttp2_session *h2, const nghttp2_frame_hd *hd, void *arg)
{
	GrpcSession *session = arg;

	switch (hd->type)
	{
		case NGHTTP2_HEADERS:
			/* on a closed stream these reach no other callback */
			return hd->length == 0 ? count_frame(session, FLOOD_EMPTY) : 0;
		case NGHTTP2_CONTINUATION:
			return 0;
		case NGHTTP2_DATA:
			return carries_nothing(hd) ? count_frame(session, FLOOD_EMPTY) : 0;
		case NGHTTP2_RST_STREAM:
			return count_frame(session, FLOOD_RESET);
		case NGHTTP2_SETTINGS:
			return hd->flags & NGHTTP2_FLAG_ACK ?
					   0 :
					   count_frame(session, FLOOD_SETTINGS);
		case NGHTTP2_PING:
			return hd->flags & NGHTTP2_FLAG_ACK ?
					   0 :
					   count_frame(session, FLOOD_PING);
		case NGHTTP2_WINDOW_UPDATE:
			return count_frame(session, FLOOD_WINDOW_UPDATE);
		default:
			return count_frame(session, FLOOD_OTHER);
	}
}

/* Called by nghttp2: open a stream for a new request. */
static int
on_begin_headers(nghttp2_session *h2, const nghttp2_frame *frame, void *arg)
{
	GrpcSession *session = arg;
	GrpcStream *stream;

	/* trailers of a client mean nothing in gRPC */
	if (frame->headers.cat != NGHTTP2_HCAT_REQUEST)
		return count_frame(session, FLOOD_EMPTY);
	/*
	 * The last GOAWAY tells the client that this stream was not processed, and
	 * the client repeats the request elsewhere.  So do not process it, even if
	 * that GOAWAY is still in the queue and nghttp2 accepts streams.
	 */
	if (session->has_final_goaway)
	{
		nghttp2_submit_rst_stream(h2, NGHTTP2_FLAG_NONE, frame->hd.stream_id,
								  NGHTTP2_REFUSED_STREAM);
		return 0;
	}
	stream = grpcstream_open(session, frame->hd.stream_id);
	nghttp2_session_set_stream_user_data(h2, stream->id, stream);
	floodlimit_note_streams(&session->flood_limit, session->nstreams);
	if (session->nstreams == session->max_streams &&
		!needs_more_streams(session))
		limitlog_report(LIMIT_STREAMS);
	return 0;
}

/* Called by nghttp2: check one header field and pass it to its stream. */
static int
on_header(nghttp2_session *h2, const nghttp2_frame *frame, const uint8_t *name,
		  size_t name_len, const uint8_t *value, size_t value_len,
		  uint8_t flags, void *arg)
{
	GrpcStream *stream = find_stream(arg, frame->hd.stream_id);
	Bytes key = bytes_make(name, name_len);
	Bytes text = bytes_make(value, value_len);

	if (stream == NULL || stream->phase != STREAM_HEADERS)
		return 0;
	/*
	 * The request will be refused.  HPACK can repeat a field of 4 kB with one
	 * byte, so checking the rest would let a client waste CPU time cheaply.
	 */
	if (stream->head.is_too_large && key.len > 0 && key.data[0] != ':')
		return 0;
	/*
	 * Do not just ignore a malformed field.  If it is a token, the request
	 * would run without one, with the permissions of the certificate's common
	 * name.
	 */
	if (!headcheck_field(&stream->check, key, text))
		return malformed(h2, frame->hd.stream_id);
	grpcstream_header(stream, key, text);
	return 0;
}

/*
 * Reset a stream that breaks a rule of HTTP.  nghttp2 then ignores the rest of
 * it.
 */
static int
malformed(nghttp2_session *h2, int32_t id)
{
	nghttp2_submit_rst_stream(h2, NGHTTP2_FLAG_NONE, id,
							  NGHTTP2_PROTOCOL_ERROR);
	return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
}

/*
 * Called by nghttp2 with a piece of a body.  The connection's window is
 * returned at once.
 */
static int
on_data_chunk(nghttp2_session *h2, uint8_t flags, int32_t id,
			  const uint8_t *data, size_t len, void *arg)
{
	GrpcStream *stream = find_stream(arg, id);

	nghttp2_session_consume_connection(h2, len);
	if (stream == NULL)
		return 0;
	if (!headcheck_data(&stream->check, len))
		return malformed(h2, id);
	grpcstream_data(stream, bytes_make(data, len));
	return 0;
}

/*
 * Called when a frame is complete.  Headers and data were given to on_header()
 * and on_data_chunk() before.
 */
static int
on_frame_recv(nghttp2_session *h2, const nghttp2_frame *frame, void *arg)
{
	GrpcSession *session = arg;
	GrpcStream *stream;

	if (frame->hd.type == NGHTTP2_PING)
		return on_ping(session, &frame->ping);
	if (frame->hd.type == NGHTTP2_SETTINGS &&
		(frame->hd.flags & NGHTTP2_FLAG_ACK) != 0)
		grpcstream_settings_acknowledged(session);
	if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA)
		return 0;
	stream = find_stream(session, frame->hd.stream_id);
	if (stream == NULL)
		return 0;
	if (frame->hd.type == NGHTTP2_HEADERS && !head_is_complete(stream, frame))
	{
		(void) malformed(h2, stream->id);
		return 0;
	}
	if (frame->hd.type == NGHTTP2_HEADERS &&
		frame->headers.cat == NGHTTP2_HCAT_REQUEST)
	{
		/*
		 * set before grpcstream_begin(): a response then needs no reset after
		 * it
		 */
		stream->is_half_closed =
			(frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
		grpcstream_begin(stream);
	}
	/* ignore streams whose headers were refused */
	if (stream->phase == STREAM_HEADERS ||
		(frame->hd.flags & NGHTTP2_FLAG_END_STREAM) == 0)
		return 0;
	if (!headcheck_end(&stream->check))
		(void) malformed(h2, stream->id);
	else
		grpcstream_end(stream);
	return 0;
}

/*
 * Are all headers there that a request must have? Later HEADERS are trailers,
 * and those must end the stream.
 */
static bool
head_is_complete(const GrpcStream *stream, const nghttp2_frame *frame)
{
	if (frame->headers.cat == NGHTTP2_HCAT_REQUEST)
		return headcheck_complete(&stream->check);
	return (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
}

/* Called by nghttp2 after each frame that it has sent. */
static int
on_frame_send(nghttp2_session *h2, const nghttp2_frame *frame, void *arg)
{
	GrpcSession *session = arg;
	GrpcStream *stream;

	if (frame->hd.type == NGHTTP2_GOAWAY && session->is_ending &&
		frame->goaway.error_code == NGHTTP2_ENHANCE_YOUR_CALM)
		session->is_goaway_sent = true;
	/* a client can provoke resets by the server: they count like its own */
	if (frame->hd.type == NGHTTP2_RST_STREAM && !session->is_ending &&
		frame->rst_stream.error_code != NGHTTP2_NO_ERROR)
		count_frame(session, FLOOD_RESET);
	if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA)
		return 0;
	floodlimit_sent(&session->flood_limit);
	if ((frame->hd.flags & NGHTTP2_FLAG_END_STREAM) == 0)
		return 0;
	/* the request is answered before the end of its body: refuse the rest */
	stream = find_stream(session, frame->hd.stream_id);
	if (stream != NULL && !stream->is_half_closed &&
		stream->phase != STREAM_WEB)
		nghttp2_submit_rst_stream(h2, NGHTTP2_FLAG_NONE, frame->hd.stream_id,
								  NGHTTP2_NO_ERROR);
	return 0;
}

static int
on_stream_close(nghttp2_session *h2, int32_t id, uint32_t code, void *arg)
{
	GrpcStream *stream = find_stream(arg, id);

	if (stream != NULL)
		grpcstream_close(stream);
	return 0;
}

/* ---- memory for nghttp2: without memory the process ends ---- */

static void *
h2_malloc(size_t size, void *arg)
{
	return xmalloc(size);
}

static void
h2_free(void *p, void *arg)
{
	free(p);
}

static void *
h2_calloc(size_t n, size_t size, void *arg)
{
	return xcalloc(n, size);
}

static void *
h2_realloc(void *p, size_t size, void *arg)
{
	return xrealloc(p, size);
}
