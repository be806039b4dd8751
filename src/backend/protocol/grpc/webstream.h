/*
 * webstream.h
 *    A stream of HTTP/2 that is no gRPC call: private to protocol/grpc/.
 *
 * The transport of protocol/httptransport.h for one stream.  The handler comes
 * from the creator of the session (GrpcOptions.http).  Without one, such a
 * stream is refused as a gRPC server refuses it.
 */
#ifndef PROTOCOL_GRPC_WEBSTREAM_H
#define PROTOCOL_GRPC_WEBSTREAM_H

#include "grpcstream.h"

/* Is this the path of an RPC?  Then webstream_header() is not needed. */
extern bool webstream_is_rpc_path(Bytes path);

/* one field of the headers, not a pseudo field; makes stream->web */
extern void webstream_header(GrpcStream *stream, Bytes name, Bytes value);
/* all headers are there, and the request is no gRPC call */
extern void webstream_begin(GrpcStream *stream);
extern void webstream_data(GrpcStream *stream, Bytes data);
extern void webstream_end(GrpcStream *stream);
/* the stream closes; does nothing for a gRPC call */
extern void webstream_close(GrpcStream *stream);
extern size_t webstream_held_bytes(const GrpcStream *stream);

/* the connection has room again; does nothing for a gRPC call */
extern void webstream_wake(GrpcStream *stream);

/* ---- for the session ---- */

extern void webstream_run_due(GrpcSession *session);
extern void webstream_stop_all(GrpcSession *session);
/* INT64_MAX: none */
extern int64_t webstream_next_timer_ms(const GrpcSession *session);
extern void webstream_on_timer(GrpcSession *session);

#endif /* PROTOCOL_GRPC_WEBSTREAM_H */
