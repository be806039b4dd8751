/*
 * status.c
 *    The end of a call: gRPC status code and message.
 *
 * One call must change the store at most once, but client libraries repeat a
 * call by themselves after some statuses (doc/internals/design/cluster.md has
 * the list).  Every status of a request passes prevent_retry(), which replaces
 * those statuses as soon as the request has a proposal that may take effect.
 */
#include "server.h"

/* lib and utils */
#include "lib/buf.h"

/* this layer and below */
#include "request/status.h"

/* some clients accept 8 kB of headers; encoding may triple the length */
#define MESSAGE_MAX_BYTES 2048

static GrpcStatus prevent_retry(const Request *req, GrpcStatus status);

GrpcStatus
status_of_error(ErrCode error)
{
	const ErrInfo *info = err_info(error);

	return (GrpcStatus) {info->grpc_code, 200, info->text};
}

/* clientv3 ends its watches for good on any status but Unavailable. */
GrpcStatus
status_of_rpc_error(const RpcInfo *rpc, ErrCode error)
{
	GrpcStatus status = status_of_error(error);

	if (error == ERR_TOO_MANY_CONNECTIONS && rpc->id == RPC_WATCH_WATCH)
		status.code = GRPC_UNAVAILABLE;
	return status;
}

GrpcStatus
status_of_request(const Request *req)
{
	GrpcStatus status = status_of_rpc_error(req->rpc, req->response.error);

	Assert(req->response.error != ERR_NONE);
	if (req->response.error_text != NULL)
		status.text = req->response.error_text;
	if (req->response.error_grpc_code >= 0)
		status.code = req->response.error_grpc_code;
	/* an error must never look like success */
	if (status.code == GRPC_OK)
		status.code = GRPC_INTERNAL;
	return prevent_retry(req, status);
}

GrpcStatus
status_of_interruption(const Request *req, ErrCode error)
{
	return req == NULL ? status_of_error(error) :
						 prevent_retry(req, status_of_error(error));
}

/* Bytes outside printable ASCII, and '%', are percent-encoded. */
Bytes
status_encode_message(MemContext *mcx, const char *text)
{
	static const char hex[] = "0123456789ABCDEF";
	size_t len = size_min(strlen(text), MESSAGE_MAX_BYTES);
	uint8_t *out = mcx_alloc(mcx, len * 3);
	size_t n = 0;

	for (size_t i = 0; i < len; i++)
	{
		uint8_t c = (uint8_t) text[i];

		if (c >= 0x20 && c <= 0x7e && c != '%')
		{
			out[n++] = c;
			continue;
		}
		out[n++] = '%';
		out[n++] = (uint8_t) hex[c >> 4];
		out[n++] = (uint8_t) hex[c & 15];
	}
	return bytes_make(out, n);
}

/*
 * clientv3 recognizes an error by its text, so its caller gets the same error
 * with the code Unknown as with Unavailable.
 */
static GrpcStatus
prevent_retry(const Request *req, GrpcStatus status)
{
	if (req->pending.nproposals == 0)
		return status;
	if (status.code == GRPC_DEADLINE_EXCEEDED || status.code == GRPC_CANCELED)
		status = status_of_error(ERR_TIMEOUT);
	if (status.code == GRPC_UNAVAILABLE &&
		(req->rpc->flags & RPC_FLAG_RETRIED) != 0)
		status.code = GRPC_UNKNOWN;
	return status;
}
