/*
 * response.c
 *    What the client gets: an error, or the header and the body.
 */
#include "server.h"

/* system */
#include <stdarg.h>

/* lib and utils */
#include "lib/pbwire.h"

/* this layer and below */
#include "request/handler.h"
#include "request/request_internal.h"
#include "storage/cow/store.h"
#include "storage/ipc/raftstatus.h"

/* field numbers of ResponseHeader, and of the header in every response */
#define HEADER_FIELD 1
#define HEADER_CLUSTER_ID 1
#define HEADER_MEMBER_ID 2
#define HEADER_REVISION 3
#define HEADER_RAFT_TERM 4
/* more than tag, length and four numbers need; the length fits into one byte */
#define HEADER_MAX_BYTES 64

static int64_t current_revision(void);

ReqResult
request_fail(Request *req, ErrCode error)
{
	Assert(error != ERR_NONE);
	/* release builds have no assertions: never turn a failure into a success */
	req->response.error = error == ERR_NONE ? ERR_INTERNAL : error;
	req->response.error_text = NULL;
	req->response.error_grpc_code = -1;
	return REQ_FAILED;
}

ReqResult
request_fail_text(Request *req, ErrCode error, int grpc_code, const char *fmt,
				  ...)
{
	char text[512];
	va_list args;

	va_start(args, fmt);
	vsnprintf(text, sizeof(text), fmt, args);
	va_end(args);
	request_fail(req, error);
	req->response.error_text = mcx_strdup(req->mcx, text);
	req->response.error_grpc_code = grpc_code;
	return REQ_FAILED;
}

/*
 * Put the header, field 1, in front of the body.  This moves the body within
 * its buffer instead of copying it, because a large body would need its memory
 * twice until the response is sent.
 */
void
request_make_response(Request *req)
{
	uint8_t room[HEADER_MAX_BYTES];
	Buf header = {.data = room, .cap = sizeof(room), .mcx = req->mcx};

	Assert(req->response.error == ERR_NONE && req->response.encoded.len == 0);
	if ((req->rpc->flags & RPC_FLAG_NO_HEADER) == 0)
	{
		request_put_header(req, &header);
		buf_reserve(&req->response.body, header.len);
		if (req->response.body.len > 0)
			memmove(req->response.body.data + header.len,
					req->response.body.data, req->response.body.len);
		memcpy(req->response.body.data, header.data, header.len);
		req->response.body.len += header.len;
	}
	req->response.encoded = req->response.body;
	buf_init(&req->response.body, NULL);
}

void
request_put_header(const Request *req, Buf *out)
{
	const RaftStatus *status = raftstatus_get();
	int64_t revision = 0;
	size_t start;

	if ((req->rpc->flags & RPC_FLAG_NO_REVISION) == 0 &&
		req->response.header_revision != HEADER_REVISION_ZERO)
		revision = req->response.header_revision != 0 ?
					   req->response.header_revision :
					   current_revision();
	pbwire_tag(out, HEADER_FIELD, PBWIRE_BYTES);
	buf_put_u8(out, 0); /* the length, which is set below */
	start = out->len;
	pbwire_put_uint(out, HEADER_CLUSTER_ID, atomic_load(&status->cluster_id));
	pbwire_put_uint(out, HEADER_MEMBER_ID, atomic_load(&status->member_id));
	pbwire_put_int(out, HEADER_REVISION, revision);
	pbwire_put_uint(out, HEADER_RAFT_TERM, atomic_load(&status->term));
	Assert(out->len - start < HEADER_MAX_BYTES);
	out->data[start - 1] = (uint8_t) (out->len - start);
}

static int64_t
current_revision(void)
{
	int64_t revision = store_pin()->kv_revision;

	store_unpin();
	return revision;
}
