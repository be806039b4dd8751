/*
 * priority.c
 *    Gives the short responses of a connection priority over the long ones.
 *
 * Sending.  nghttp2 would finish the oldest stream first.  Here a stream with
 * much to send gets a lower urgency (RFC 9218).  Such streams take turns frame
 * by frame, so that a snapshot does not starve a range.
 *
 * Starting.  One thread makes all responses, and needs milliseconds for a long
 * one.  So after ITERATION_BYTES of responses, reads of many keys wait for the
 * next iteration of the event loop, and other requests pass them.  Puts and the
 * like also pass when long responses have filled the outbox.
 *
 * The backend's loop does the rest: it reads between its writes, and leaves
 * little in the socket (session/backend.c).
 */
#include "server.h"

/* lib and utils */
#include "lib/pbwire.h"

/* this layer and below */
#include "grpcstream.h"

/* a stream with more unsent bytes is long */
#define SHORT_BYTES (32 * 1024)
#define ITERATION_BYTES (1024 * 1024)

/* RangeRequest */
#define KEY_TAG (1 << 3 | PBWIRE_BYTES)
#define RANGE_END_TAG (2 << 3 | PBWIRE_BYTES)

typedef enum Forecast
{
	FORECAST_SHORT,
	FORECAST_LONG,
	FORECAST_UNKNOWN
} Forecast;

static Forecast forecast(const GrpcStream *stream);

/* After bytes were added to the response: give the stream its urgency. */
void
priority_rank(GrpcStream *stream)
{
	bool is_long = stream->out.bytes > SHORT_BYTES;
	nghttp2_extpri priority = {
		.urgency = NGHTTP2_EXTPRI_DEFAULT_URGENCY + (is_long ? 1 : 0),
		.inc = is_long,
	};

	if (is_long == stream->is_long)
		return;
	stream->is_long = is_long;
	/* fails only for a stream that is gone */
	(void) nghttp2_session_change_extpri_stream_priority(
		stream->session->h2, stream->id, &priority, 1);
}

/*
 * May a READY stream start?  If not, grpcstream_run_waiting() will ask again.
 */
bool
priority_may_start(const GrpcStream *stream)
{
	GrpcSession *session = stream->session;

	Assert(stream->phase == STREAM_READY);
	/* no call passes if the connection has a lower limit than the usual one */
	if (!outbox_has_room(&session->outbox))
		return session->outbox.bytes >= OUTBOX_MAX_BYTES &&
			   session->outbox.bytes <
				   OUTBOX_MAX_BYTES + OUTBOX_MAX_BYTES / 4 &&
			   forecast(stream) == FORECAST_SHORT;
	if (session->iteration_bytes < ITERATION_BYTES ||
		forecast(stream) != FORECAST_LONG)
		return true;
	session->wants_iteration = true;
	return false;
}

/* An iteration of the event loop has ended. */
void
priority_next_iteration(GrpcSession *session)
{
	session->has_room |= session->wants_iteration;
	session->wants_iteration = false;
	session->iteration_bytes = 0;
}

/*
 * Guess the size of the response without decoding the request.  Encoders write
 * fields in the order of their numbers, and most transactions change one key.
 * A wrong guess delays only this connection.
 */
static Forecast
forecast(const GrpcStream *stream)
{
	Cursor cur = cursor_make(bytes_make(stream->frame.data, stream->frame.len));
	uint8_t tag;
	Bytes key;

	if (stream->rpc->kind != RPC_UNARY)
		return FORECAST_UNKNOWN;
	if (stream->rpc->id != RPC_KV_RANGE)
		return FORECAST_SHORT;
	if (!cursor_get_u8(&cur, &tag) || tag != KEY_TAG ||
		!cursor_get_bytes(&cur, &key))
		return FORECAST_UNKNOWN;
	return cursor_get_u8(&cur, &tag) && tag == RANGE_END_TAG ? FORECAST_LONG :
															   FORECAST_SHORT;
}
