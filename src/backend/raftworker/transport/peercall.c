/*
 * peercall.c
 *    A connection of its own for one request with a long reply.
 *
 * Both sides wait in their own threads.  The frames mean nothing to the
 * transport.  A call that has failed once stays broken.
 */
#include "server.h"

/* this layer and below */
#include "dial.h"
#include "peercall.h"
#include "peertls.h"
#include "task.h"

struct PeerCall
{
	PeerConn *peerconn;
	int timeout_ms;
};

static bool is_usable(PeerCall *call);

PeerCall *
peercall_create(PeerConn *peerconn, int timeout_ms)
{
	PeerCall *call = xmalloc(sizeof(*call));

	*call = (PeerCall) {peerconn, timeout_ms};
	peerconn->max_frame_bytes = WIRE_MAX_FRAME_BYTES;
	return call;
}

/*
 * Connect to the first of the URLs that accepts the call.  Blocks.  Returns
 * NULL with a text in `error` on failure.
 */
PeerCall *
peercall_open(Bytes urls, uint64_t cluster_id, uint64_t own_id, int timeout_ms,
			  char *error, size_t error_size)
{
	Dial dial = {
		.hello = {.is_call = true, .cluster_id = cluster_id, .from = own_id},
		.connect_ms = timeout_ms,
		.handshake_ms = timeout_ms,
	};
	PeerConn *peerconn;

	Assert(timeout_ms > 0);
	if (!peertls_ensure(error, error_size))
		return NULL;
	wire_copy_urls(dial.urls, urls);
	peerconn = dial_run(&dial);
	if (peerconn != NULL)
		return peercall_create(peerconn, timeout_ms);
	snprintf(error, error_size, "%s: %s", dial.url, dial.reason);
	return NULL;
}

bool
peercall_send(PeerCall *call, Bytes frame)
{
	if (!is_usable(call))
		return false;
	if (frame.len > WIRE_MAX_FRAME_BYTES)
		return peerconn_fail(call->peerconn, "a frame is too long");
	wire_put_frame(&call->peerconn->out, WIRE_CALL, frame);
	return peerconn_flush_all(call->peerconn, call->timeout_ms);
}

/* Wait for the next frame, and copy it to *frame. */
bool
peercall_receive(PeerCall *call, Buf *frame)
{
	WireFrame next;

	if (!is_usable(call) ||
		!peerconn_read_next(call->peerconn, &next, call->timeout_ms))
		return false;
	if (next.kind != WIRE_CALL)
		return peerconn_fail(call->peerconn, "a frame is not valid");
	frame->len = 0;
	buf_append(frame, next.body.data, next.body.len);
	return true;
}

const char *
peercall_error(const PeerCall *call)
{
	return call->peerconn->error;
}

void
peercall_close(PeerCall *call)
{
	if (call == NULL)
		return;
	peerconn_destroy(call->peerconn);
	free(call);
}

static bool
is_usable(PeerCall *call)
{
	if (task_is_stopping())
		return peerconn_fail(call->peerconn, "the server is stopping");
	return call->peerconn->error[0] == '\0' &&
		   peerconn_is_still_trusted(call->peerconn);
}
