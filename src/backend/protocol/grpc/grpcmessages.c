/*
 * grpcmessages.c
 *    The messages of a call: those of the client go to the request, one by
 *    one; those of the request wait here until the client takes them.
 *
 *  client -- DATA --> frame --> dispatch_message
 *                      \-> in, while the request takes no message
 *  client <-- DATA -- out <-- ops->message
 *
 * How memory is limited:
 *
 * - in.  The server returns the window of a bidi stream as bytes reach the
 *   frame.  While the request takes no message, bytes stay in `in` and the
 *   window closes, so `in` holds one window at most.  It counts as held
 *   (GrpcSession.held_bytes), and a message must arrive in time, as for unary
 *   calls.
 * - out.  The handler stops sending when grpcmessages_backlog() is too large,
 *   and goes on when the client has taken half of it.  net/outqueue.h also
 *   limits what all streams of the connection have unsent.
 *
 * No handler runs while nghttp2 writes frames, because it could change the
 * response that is being written.  So read_messages() only puts the stream into
 * the list session->due, and grpc_session_pull() runs the handler afterwards.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "grpcstream.h"
#include "request/dispatch/dispatch.h"
#include "request/lifecycle.h"
#include "request/recvlimit.h"

static void begin_response(GrpcStream *stream);
static void go_on_sending(GrpcStream *stream);
static ssize_t read_messages(nghttp2_session *h2, int32_t id, uint8_t *out,
							 size_t size, uint32_t *flags,
							 nghttp2_data_source *source, void *arg);
static void submit_trailers(GrpcStream *stream);
static void take_input(GrpcStream *stream);
static void feed(GrpcStream *stream, Bytes *data);
static bool is_running(const GrpcStream *stream);
static void make_due(GrpcStream *stream);
static void unlink_due(GrpcStream *stream);

/* ---- for the request (RequestOps) ---- */

/* RequestOps.message. Takes the message, and leaves its buffer empty. */
void
grpcmessages_send(Request *req, Buf *message)
{
	GrpcStream *stream = req->protocol.state;

	Assert(stream->req == req && !stream->has_end);
	grpcmessages_add(stream, message);
	/* a client that is only refused has not shown that it may connect */
	if (req->auth.was_permitted)
		stream->session->has_succeeded = true;
	go_on_sending(stream);
}

/*
 * RequestOps.backlog.  If the result stops the handler, the handler is called
 * again when there is room.
 */
size_t
grpcmessages_backlog(const Request *req)
{
	GrpcStream *stream = req->protocol.state;
	size_t backlog = outqueue_backlog(&stream->out);

	/* a lease must not expire because another stream is not being read */
	if (stream->out.bytes == 0 && req->rpc->id == RPC_LEASE_LEASE_KEEP_ALIVE)
		return 0;
	if (backlog >= REQUEST_BACKLOG_BYTES)
		stream->wants_room = true;
	return backlog;
}

/* RequestOps.ready: the request takes messages again. */
void
grpcmessages_ready(Request *req)
{
	make_due(req->protocol.state);
}

/* ---- for the session ---- */

/* Put the five bytes of gRPC before the message, and both into the queue. */
void
grpcmessages_add(GrpcStream *stream, Buf *message)
{
	uint8_t prefix[GRPC_PREFIX_BYTES];

	Assert(message->len <= UINT32_MAX);
	grpcframe_write_prefix(prefix, (uint32_t) message->len);
	outqueue_add(&stream->out, bytes_make(prefix, sizeof(prefix)), message);
	priority_rank(stream);
}

/*
 * Bytes of a bidi stream that runs.  Messages may be handled, and the stream
 * answered, before this returns.
 */
void
grpcmessages_receive(GrpcStream *stream, Bytes data)
{
	if (stream->in_taken == stream->in.len)
		feed(stream, &data);
	if (data.len == 0 || !is_running(stream))
		return;
	buf_append(&stream->in, data.data, data.len);
	grpcstream_note_held(stream);
}

/*
 * The client has sent its last message.  The request learns this after it has
 * taken all messages.
 */
void
grpcmessages_end(GrpcStream *stream)
{
	take_input(stream);
}

/*
 * End the response: trailers with this status follow the messages.  If it is an
 * error, messages of which nothing is sent are thrown away, so that the client
 * learns of it soon.  A message that has begun is finished; otherwise the
 * client would see a broken stream.  The responses to one batch of keepalives
 * are sent nevertheless, or the client would give those leases up.
 */
void
grpcmessages_finish(GrpcStream *stream, GrpcStatus status)
{
	Assert(!stream->has_end);
	stream->end = status;
	if (status.text != NULL)
		stream->end.text = mcx_strdup(stream->mcx, status.text);
	stream->has_end = true;
	if (stream->in.data != NULL)
	{
		buf_free(&stream->in);
		stream->in_taken = 0;
		grpcstream_note_held(stream);
	}
	if (status.code != GRPC_OK &&
		(stream->rpc->id != RPC_LEASE_LEASE_KEEP_ALIVE ||
		 stream->out.bytes > REQUEST_SMALL_RESPONSE_BYTES))
		outqueue_cut(&stream->out);
	go_on_sending(stream);
}

void
grpcmessages_free(GrpcStream *stream)
{
	buf_free(&stream->in);
	outqueue_clear(&stream->out);
	unlink_due(stream);
}

void
grpcmessages_wake(GrpcStream *stream)
{
	if (stream->wants_room)
		make_due(stream);
}

/*
 * Run handlers that can go on.  Requests may be answered, but no stream is
 * closed.
 */
void
grpcmessages_run_due(GrpcSession *session)
{
	GrpcStream *stream;

	while ((stream = LIST_FIRST(&session->due)) != NULL)
	{
		unlink_due(stream);
		if (!is_running(stream))
			continue;
		if (stream->wants_room && stream->out.bytes < REQUEST_BACKLOG_BYTES / 2)
		{
			stream->wants_room = false;
			request_writable(stream->req);
		}
		if (is_running(stream) && stream->rpc->kind == RPC_BIDI)
			take_input(stream);
	}
}

/* ---- to the client ---- */

/* Submit the headers of the response; nghttp2 then calls read_messages(). */
static void
begin_response(GrpcStream *stream)
{
	static const nghttp2_nv nv[] = {
		NV_LITERAL(":status", "200"),
		NV_LITERAL("content-type", "application/grpc"),
	};
	nghttp2_data_provider provider = {
		.source.ptr = stream,
		.read_callback = read_messages,
	};

	stream->has_begun = true;
	grpcstream_submitted(
		stream, nghttp2_submit_response(stream->session->h2, stream->id, nv,
										lengthof(nv), &provider));
}

/* Headers first, if they are not sent yet. */
static void
go_on_sending(GrpcStream *stream)
{
	if (!stream->has_begun)
		begin_response(stream);
	else
		grpcstream_resume(stream);
}

/*
 * Callback of nghttp2: copy the next bytes of the response into a DATA frame.
 */
static ssize_t
read_messages(nghttp2_session *h2, int32_t id, uint8_t *out, size_t size,
			  uint32_t *flags, nghttp2_data_source *source, void *arg)
{
	GrpcStream *stream = source->ptr;
	size_t n = outqueue_read(&stream->out, out, size);

	if (stream->wants_room && stream->out.bytes < REQUEST_BACKLOG_BYTES / 2)
		make_due(stream);
	if (stream->has_end && stream->out.bytes == 0)
	{
		*flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
		submit_trailers(stream);
	}
	else if (n == 0)
	{
		stream->is_deferred = true;
		return NGHTTP2_ERR_DEFERRED;
	}
	return (ssize_t) n;
}

/* The status of the call, after its last message. */
static void
submit_trailers(GrpcStream *stream)
{
	static const nghttp2_nv ok[] = {NV_LITERAL("grpc-status", "0")};
	char code[8];
	nghttp2_nv nv[] = {
		{(uint8_t *) (uintptr_t) "grpc-status", (uint8_t *) code, 11, 0,
		 NGHTTP2_NV_FLAG_NO_COPY_NAME},
		{(uint8_t *) (uintptr_t) "grpc-message", NULL, 12, 0,
		 NGHTTP2_NV_FLAG_NO_COPY_NAME},
	};
	Bytes message = BYTES_EMPTY;

	/* the usual end, without a copy of the field */
	if (likely(stream->end.code == GRPC_OK && stream->end.text == NULL))
	{
		grpcstream_submitted(stream, nghttp2_submit_trailer(stream->session->h2,
															stream->id, ok,
															lengthof(ok)));
		return;
	}
	if (stream->end.text != NULL)
		message = status_encode_message(stream->mcx, stream->end.text);
	nv[0].valuelen =
		(size_t) snprintf(code, sizeof(code), "%d", stream->end.code);
	nv[1].value = (uint8_t *) (uintptr_t) message.data;
	nv[1].valuelen = message.len;
	grpcstream_submitted(stream,
						 nghttp2_submit_trailer(stream->session->h2, stream->id,
												nv, message.len > 0 ? 2 : 1));
}

/* ---- from the client ---- */

/*
 * Give the request the messages that wait in `in`, as far as it takes them.
 * Then tell it of the end, if the client has sent all.
 */
static void
take_input(GrpcStream *stream)
{
	if (stream->in_taken < stream->in.len)
	{
		Bytes rest = bytes_make(stream->in.data + stream->in_taken,
								stream->in.len - stream->in_taken);

		feed(stream, &rest);
		if (!is_running(stream))
			return;
		stream->in_taken = stream->in.len - rest.len;
		if (rest.len > 0)
			return;
		buf_free(&stream->in);
		stream->in_taken = 0;
		grpcstream_note_held(stream);
	}
	if (!stream->is_half_closed || stream->has_reported_end)
		return;
	if (stream->frame.prefix_len > 0)
		grpcstream_refuse(stream,
						  (GrpcStatus) {GRPC_INTERNAL, 200, "unexpected EOF"});
	else if (request_takes_messages(stream->req))
	{
		stream->has_reported_end = true;
		request_half_close(stream->req);
	}
}

/*
 * Cut messages out of the front of data and give them to the request, until it
 * takes no more.  The stream may be answered afterwards.
 */
static void
feed(GrpcStream *stream, Bytes *data)
{
	GrpcSession *session = stream->session;

	while (data->len > 0 && request_takes_messages(stream->req))
	{
		GrpcFrame *frame = &stream->frame;
		size_t before = data->len;
		GrpcFrameResult result;

		stream->awaited_ms = session->now_ms;
		result = grpcframe_take(frame, data, recvlimit_max_bytes());
		nghttp2_session_consume_stream(session->h2, stream->id,
									   before - data->len);
		grpcstream_note_held(stream);
		if (result == GRPC_FRAME_MORE && !grpcstream_holds_too_much(session))
		{
			if (grpcstream_receive_deadline_ms(stream) <
				session->earliest_deadline_ms)
				session->earliest_deadline_ms =
					grpcstream_receive_deadline_ms(stream);
			return;
		}
		if (result == GRPC_FRAME_MORE)
			grpcstream_refuse_excess(stream);
		else if (result != GRPC_FRAME_COMPLETE)
			grpcstream_refuse_frame(stream, result);
		else
			dispatch_message(stream->req, bytes_make(frame->data, frame->len));
		if (!is_running(stream))
			return;
		grpcframe_reset(frame);
		grpcstream_note_held(stream);
	}
}

static bool
is_running(const GrpcStream *stream)
{
	return stream->phase == STREAM_RUNNING;
}

/* ---- session->due: streams whose handler or input can go on ---- */

static void
make_due(GrpcStream *stream)
{
	if (stream->is_due)
		return;
	stream->is_due = true;
	LIST_INSERT_HEAD(&stream->session->due, stream, due_link);
}

static void
unlink_due(GrpcStream *stream)
{
	if (!stream->is_due)
		return;
	LIST_REMOVE(stream, due_link);
	stream->is_due = false;
}
