/*
 * channel.c
 *    One connection to another member, as frames in and frames out.
 *
 * Each direction has one flat buffer.  So a batch of frames leaves with one
 * write, and a frame is handed on where it was read.  The buffer for reading
 * grows with the bytes that have come, not with the length that they announce.
 */
#include "server.h"

/* system */
#include <poll.h>
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "channel.h"
#include "credentials.h"
#include "task.h"

#define READ_BYTES ((size_t) 256 * 1024)
/* an empty buffer of this size is kept */
#define KEEP_BYTES ((size_t) 4 * 1024 * 1024)

static bool wait_for(Channel *channel, ConnResult wanted, int64_t deadline_ms);
static ConnResult note_result(Channel *channel, ConnResult result);
static void drop_front(Buf *buf, size_t *done);
static void shrink(Buf *buf, size_t *done);

/*
 * Take ownership of a socket.  On failure, closes the socket and returns NULL.
 */
Channel *
channel_create(int fd, bool is_tls, TlsRole role)
{
	Assert(fd >= 0);
	/* read first, so that a reload in between causes another check */
	uint64_t generation = credentials_generation();
	Conn *conn = is_tls ? credentials_connect(fd, role) : conn_create(fd, NULL);
	Channel *channel;

	if (conn == NULL)
	{
		close(fd);
		return NULL;
	}
	channel = xcalloc(1, sizeof(*channel));
	channel->conn = conn;
	channel->role = role;
	channel->generation = generation;
	channel->max_frame_bytes = WIRE_MAX_HELLO_BYTES;
	buf_init(&channel->in, NULL);
	buf_init(&channel->out, NULL);
	return channel;
}

void
channel_destroy(Channel *channel)
{
	if (channel == NULL)
		return;
	conn_destroy(channel->conn);
	buf_free(&channel->in);
	buf_free(&channel->out);
	free(channel);
}

/*
 * Continue the TLS handshake and read once.  Frames that were taken earlier
 * become invalid.
 */
ConnResult
channel_fill(Channel *channel, size_t *got)
{
	size_t room = size_min(READ_BYTES, channel->max_frame_bytes);
	ConnResult result = conn_handshake(channel->conn);

	Assert(channel->taken <= channel->in.len);
	*got = 0;
	drop_front(&channel->in, &channel->taken);
	if (result == CONN_OK)
		result = conn_read(channel->conn, buf_reserve(&channel->in, room), room,
						   got);
	channel->in.len += *got;
	return note_result(channel, result);
}

/*
 * Take the next frame from the bytes that are already read.  The frame borrows
 * from the input buffer.
 */
ConnResult
channel_take(Channel *channel, WireFrame *frame)
{
	Cursor rest;
	WireResult result;

	Assert(channel->taken <= channel->in.len);
	if (channel->taken == channel->in.len)
		return CONN_WANT_READ;
	rest = cursor_make(bytes_make(channel->in.data + channel->taken,
								  channel->in.len - channel->taken));
	result = wire_get_frame(&rest, channel->max_frame_bytes, frame);
	if (result == WIRE_TOO_LONG)
	{
		channel_fail(channel,
					 "the other side does not speak Claviger's peer protocol");
		return CONN_FAILED;
	}
	channel->taken = channel->in.len - cursor_left(&rest);
	return result == WIRE_COMPLETE ? CONN_OK : CONN_WANT_READ;
}

/* Take the next frame, reading as needed without blocking. */
ConnResult
channel_read(Channel *channel, WireFrame *frame)
{
	ConnResult result;
	size_t got;

	while ((result = channel_take(channel, frame)) == CONN_WANT_READ)
	{
		result = channel_fill(channel, &got);
		if (result != CONN_OK)
			break;
	}
	return result;
}

/* Write as much as the socket takes.  CONN_OK means that all is sent. */
ConnResult
channel_flush(Channel *channel)
{
	ConnResult result = CONN_OK;

	Assert(channel->sent <= channel->out.len);
	while (result == CONN_OK && channel_unsent_bytes(channel) > 0)
	{
		size_t sent;

		result = conn_write(channel->conn, channel->out.data + channel->sent,
							channel_unsent_bytes(channel), &sent);
		channel->sent += sent;
	}
	drop_front(&channel->out, &channel->sent);
	return note_result(channel, result);
}

void
channel_shrink(Channel *channel)
{
	shrink(&channel->in, &channel->taken);
	shrink(&channel->out, &channel->sent);
}

/*
 * Check that the peer's certificate has not expired and, after a reload, that
 * it is still accepted.
 */
bool
channel_is_still_trusted(Channel *channel)
{
	uint64_t generation = credentials_generation();

	if (channel->valid_until_s == 0)
		channel->valid_until_s = conn_valid_until_s(channel->conn);
	if (clock_realtime_ms() / 1000 > channel->valid_until_s)
		return channel_fail(channel, "its certificate has expired");
	if (generation != channel->generation &&
		!credentials_accept(channel->conn, channel->role))
		return channel_fail(channel, "its certificate is no longer accepted");
	channel->generation = generation;
	return true;
}

bool
channel_flush_until(Channel *channel, int64_t deadline_ms)
{
	ConnResult result = channel_flush(channel);

	while (result != CONN_OK && wait_for(channel, result, deadline_ms))
		result = channel_flush(channel);
	return result == CONN_OK;
}

bool
channel_read_until(Channel *channel, WireFrame *frame, int64_t deadline_ms)
{
	ConnResult result = channel_read(channel, frame);

	while (result != CONN_OK && wait_for(channel, result, deadline_ms))
		result = channel_read(channel, frame);
	return result == CONN_OK;
}

bool
channel_fail(Channel *channel, const char *reason)
{
	snprintf(channel->error, sizeof(channel->error), "%s", reason);
	return false;
}

/* False if the connection has ended, or does not get ready in time. */
static bool
wait_for(Channel *channel, ConnResult wanted, int64_t deadline_ms)
{
	if (wanted != CONN_WANT_READ && wanted != CONN_WANT_WRITE)
		return false;
	return task_wait(conn_fd(channel->conn),
					 wanted == CONN_WANT_READ ? POLLIN : POLLOUT,
					 deadline_ms) ||
		   channel_fail(channel, errno == ETIMEDOUT ?
									 "the other side did not reply in time" :
									 "the server stops");
}

static ConnResult
note_result(Channel *channel, ConnResult result)
{
	if (result == CONN_CLOSED)
		channel_fail(channel, "the other side has closed the connection");
	else if (result == CONN_FAILED)
		channel_fail(channel, conn_error(channel->conn));
	return result;
}

/* Moves the rest only if it is the smaller part, so the cost stays linear. */
static void
drop_front(Buf *buf, size_t *done)
{
	Assert(*done <= buf->len);
	if (*done == 0 || *done < buf->len - *done)
		return;
	buf->len -= *done;
	memmove(buf->data, buf->data + *done, buf->len);
	*done = 0;
}

static void
shrink(Buf *buf, size_t *done)
{
	if (*done < buf->len || buf->cap <= KEEP_BYTES)
		return;
	buf_free(buf);
	buf_init(buf, NULL);
	*done = 0;
}
