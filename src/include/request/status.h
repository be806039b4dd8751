/*
 * status.h
 *    The end of a call: gRPC status code and message.
 */
#ifndef REQUEST_STATUS_H
#define REQUEST_STATUS_H

#include "lib/bytes.h"
#include "request/request.h"
#include "utils/errcodes.h"
#include "utils/mmgr.h"

/* codes of gRPC, for responses that have no line in errlist.h */
#define GRPC_OK 0
#define GRPC_CANCELED 1
#define GRPC_UNKNOWN 2
#define GRPC_INVALID_ARGUMENT 3
#define GRPC_DEADLINE_EXCEEDED 4
#define GRPC_PERMISSION_DENIED 7
#define GRPC_RESOURCE_EXHAUSTED 8
#define GRPC_UNIMPLEMENTED 12
#define GRPC_INTERNAL 13
#define GRPC_UNAVAILABLE 14

typedef struct GrpcStatus
{
	int code;
	int http_status;  /* 200, unless the request is no gRPC call */
	const char *text; /* before percent encoding */
} GrpcStatus;

extern GrpcStatus status_of_error(ErrCode error);
/* the same, except where the clients of this RPC need another code */
extern GrpcStatus status_of_rpc_error(const RpcInfo *rpc, ErrCode error);

/*
 * These two never return a status on which a client repeats a write that the
 * request may have made.
 *
 * status_of_request() is for a request that was answered with an error, and
 * borrows the request's text.  status_of_interruption() is for a call that its
 * protocol ends with `error`; req is NULL if the call has no request yet.
 */
extern GrpcStatus status_of_request(const Request *req);
extern GrpcStatus status_of_interruption(const Request *req, ErrCode error);

/*
 * The value of the header grpc-message.  Cut to a length that clients accept.
 */
extern Bytes status_encode_message(MemContext *mcx, const char *text);

#endif /* REQUEST_STATUS_H */
