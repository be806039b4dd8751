/*
 * peerconn.c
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
#include "peerconn.h"
#include "peertls.h"
#include "task.h"

#define READ_BYTES ((size_t) 256 * 1024)
/* an empty buffer of this size is kept */
#define KEEP_BYTES ((size_t) 4 * 1024 * 1024)

static bool wait_for(PeerConn *peerconn, ConnResult wanted,
					 int64_t deadline_ms);
static ConnResult note_result(PeerConn *peerconn, ConnResult result);
static void drop_front(Buf *buf, size_t *done);
static void shrink(Buf *buf, size_t *done);

/*
 * Take ownership of a socket.  On failure, closes the socket and returns NULL.
 */
PeerConn *
peerconn_create(int fd, bool is_tls, TlsRole role)
{
	Assert(fd >= 0);
	/* read first, so that a reload in between causes another check */
	uint64_t generation = peertls_generation();
	Conn *conn = is_tls ? peertls_connect(fd, role) : conn_create(fd, NULL);
	PeerConn *peerconn;

	if (conn == NULL)
	{
		close(fd);
		return NULL;
	}
	peerconn = xcalloc(1, sizeof(*peerconn));
	peerconn->conn = conn;
	peerconn->role = role;
	peerconn->generation = generation;
	peerconn->max_frame_bytes = WIRE_MAX_HELLO_BYTES;
	buf_init(&peerconn->in, NULL);
	buf_init(&peerconn->out, NULL);
	return peerconn;
}

void
peerconn_destroy(PeerConn *peerconn)
{
	if (peerconn == NULL)
		return;
	conn_destroy(peerconn->conn);
	buf_free(&peerconn->in);
	buf_free(&peerconn->out);
	free(peerconn);
}

/*
 * Continue the TLS handshake and read once.  Frames that were taken earlier
 * become invalid.
 */
ConnResult
peerconn_fill(PeerConn *peerconn, size_t *got)
{
	size_t room = size_min(READ_BYTES, peerconn->max_frame_bytes);
	ConnResult result = conn_handshake(peerconn->conn);

	Assert(peerconn->taken <= peerconn->in.len);
	*got = 0;
	drop_front(&peerconn->in, &peerconn->taken);
	if (result == CONN_OK)
		result = conn_read(peerconn->conn, buf_reserve(&peerconn->in, room),
						   room, got);
	peerconn->in.len += *got;
	return note_result(peerconn, result);
}

/*
 * Take the next frame from the bytes that are already read.  The frame borrows
 * from the input buffer.
 */
ConnResult
peerconn_take(PeerConn *peerconn, WireFrame *frame)
{
	Cursor rest;
	WireResult result;

	Assert(peerconn->taken <= peerconn->in.len);
	if (peerconn->taken == peerconn->in.len)
		return CONN_WANT_READ;
	rest = cursor_make(bytes_make(peerconn->in.data + peerconn->taken,
								  peerconn->in.len - peerconn->taken));
	result = wire_get_frame(&rest, peerconn->max_frame_bytes, frame);
	if (result == WIRE_TOO_LONG)
	{
		peerconn_fail(peerconn,
					  "the other side does not speak Claviger's peer protocol");
		return CONN_FAILED;
	}
	peerconn->taken = peerconn->in.len - cursor_left(&rest);
	return result == WIRE_COMPLETE ? CONN_OK : CONN_WANT_READ;
}

/* Take the next frame, reading as needed without blocking. */
ConnResult
peerconn_read(PeerConn *peerconn, WireFrame *frame)
{
	ConnResult result;
	size_t got;

	while ((result = peerconn_take(peerconn, frame)) == CONN_WANT_READ)
	{
		result = peerconn_fill(peerconn, &got);
		if (result != CONN_OK)
			break;
	}
	return result;
}

/* Write as much as the socket takes.  CONN_OK means that all is sent. */
ConnResult
peerconn_flush(PeerConn *peerconn)
{
	ConnResult result = CONN_OK;

	Assert(peerconn->sent <= peerconn->out.len);
	while (result == CONN_OK && peerconn_unsent_bytes(peerconn) > 0)
	{
		size_t sent;

		result = conn_write(peerconn->conn, peerconn->out.data + peerconn->sent,
							peerconn_unsent_bytes(peerconn), &sent);
		peerconn->sent += sent;
	}
	drop_front(&peerconn->out, &peerconn->sent);
	return note_result(peerconn, result);
}

void
peerconn_shrink(PeerConn *peerconn)
{
	shrink(&peerconn->in, &peerconn->taken);
	shrink(&peerconn->out, &peerconn->sent);
}

/*
 * Check that the peer's certificate has not expired and, after a reload, that
 * it is still accepted.
 */
bool
peerconn_is_still_trusted(PeerConn *peerconn)
{
	uint64_t generation = peertls_generation();

	if (peerconn->valid_until_s == 0)
		peerconn->valid_until_s = conn_valid_until_s(peerconn->conn);
	/* either clock may be wrong until the peers have replied */
	if (clock_system_ms() / 1000 > peerconn->valid_until_s &&
		clock_realtime_ms() / 1000 > peerconn->valid_until_s)
		return peerconn_fail(peerconn, "its certificate has expired");
	if (generation != peerconn->generation &&
		!peertls_accept(peerconn->conn, peerconn->role))
		return peerconn_fail(peerconn, "its certificate is no longer accepted");
	peerconn->generation = generation;
	return true;
}

bool
peerconn_flush_until(PeerConn *peerconn, int64_t deadline_ms)
{
	ConnResult result = peerconn_flush(peerconn);

	while (result != CONN_OK && wait_for(peerconn, result, deadline_ms))
		result = peerconn_flush(peerconn);
	return result == CONN_OK;
}

bool
peerconn_read_until(PeerConn *peerconn, WireFrame *frame, int64_t deadline_ms)
{
	ConnResult result = peerconn_read(peerconn, frame);

	while (result != CONN_OK && wait_for(peerconn, result, deadline_ms))
		result = peerconn_read(peerconn, frame);
	return result == CONN_OK;
}

/* Send all output.  Fails if the socket takes nothing for idle_ms. */
bool
peerconn_flush_all(PeerConn *peerconn, int idle_ms)
{
	ConnResult result = peerconn_flush(peerconn);

	while (result != CONN_OK &&
		   wait_for(peerconn, result, clock_monotonic_ms() + idle_ms))
		result = peerconn_flush(peerconn);
	return result == CONN_OK;
}

/* Wait for the next frame.  Fails if nothing arrives for idle_ms. */
bool
peerconn_read_next(PeerConn *peerconn, WireFrame *frame, int idle_ms)
{
	ConnResult result = peerconn_read(peerconn, frame);

	while (result != CONN_OK &&
		   wait_for(peerconn, result, clock_monotonic_ms() + idle_ms))
		result = peerconn_read(peerconn, frame);
	return result == CONN_OK;
}

bool
peerconn_fail(PeerConn *peerconn, const char *reason)
{
	snprintf(peerconn->error, sizeof(peerconn->error), "%s", reason);
	return false;
}

/* False if the connection has ended, or does not get ready in time. */
static bool
wait_for(PeerConn *peerconn, ConnResult wanted, int64_t deadline_ms)
{
	if (wanted != CONN_WANT_READ && wanted != CONN_WANT_WRITE)
		return false;
	return task_wait(conn_fd(peerconn->conn),
					 wanted == CONN_WANT_READ ? POLLIN : POLLOUT,
					 deadline_ms) ||
		   peerconn_fail(peerconn, errno == ETIMEDOUT ?
									   "the other side did not reply in time" :
									   "the server is stopping");
}

static ConnResult
note_result(PeerConn *peerconn, ConnResult result)
{
	if (result == CONN_CLOSED)
		peerconn_fail(peerconn, "the other side closed the connection");
	else if (result == CONN_FAILED)
		peerconn_fail(peerconn, conn_error(peerconn->conn));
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
