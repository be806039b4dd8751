/*
 * grpc.h
 *    The gRPC protocol: HTTP/2 on one connection.
 *
 * A session takes and gives bytes; the backend's loop moves them from and to
 * the socket.  So tests can run a session from memory.
 */
#ifndef PROTOCOL_GRPC_GRPC_H
#define PROTOCOL_GRPC_GRPC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/bytes.h"
#include "protocol/httptransport.h"
#include "utils/errcodes.h"
#include "utils/mmgr.h"

typedef struct GrpcSession GrpcSession;

typedef struct GrpcOptions
{
	Bytes common_name; /* of the verified certificate */
	/* see HttpConn */
	void (*on_headers)(const RpcInfo *rpc, const GrpcHead *head);
	/* answers requests that are no gRPC calls; NULL: they are refused */
	const HttpHandlerOps *http;
	bool is_without_calls; /* no gRPC service here: Unimplemented */
	/* true while the client has no identity, and gets little memory; or NULL */
	bool (*is_unauthenticated)(void);
	/* for the handler only */
	bool is_tls;
	bool has_certificate;
	bool is_loopback;
} GrpcOptions;

/* mcx is for the requests: a cancelled one may live longer than the session */
extern GrpcSession *grpc_session_create(MemContext *mcx,
										const GrpcOptions *options);
extern void grpc_session_destroy(GrpcSession *session);

/* feed received bytes; false: the session is over, flush and close */
extern bool grpc_session_receive(GrpcSession *session, Bytes data);

/*
 * The next bytes to send (empty: nothing now); good until the next pull,
 * whatever else is called in between.
 */
extern Bytes grpc_session_pull(GrpcSession *session);
extern bool grpc_session_wants_output(const GrpcSession *session);

/* nothing more is to be received or sent: close the connection */
extern bool grpc_session_is_over(const GrpcSession *session);

/* GOAWAY now; is_over() once the running streams are answered */
extern void grpc_session_shutdown(GrpcSession *session);

/* After that call: refuse even requests that are already on their way. */
extern void grpc_session_refuse_requests(GrpcSession *session);

/* next keepalive or deadline (CLOCK_MONOTONIC ms, -1: none), and do it */
extern int64_t grpc_session_next_timer_ms(const GrpcSession *session);
extern void grpc_session_on_timer(GrpcSession *session, int64_t now_ms);

/* has a request of this connection been answered without error? */
extern bool grpc_session_has_succeeded(const GrpcSession *session);

extern uint32_t grpc_session_streams(const GrpcSession *session);

#endif /* PROTOCOL_GRPC_GRPC_H */
