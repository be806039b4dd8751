/*
 * webstream.h
 *	  A stream of HTTP/2 that is no gRPC call: private to rpc/.
 *
 * The carrier of protocol/httptransport.h for one stream.  The handler comes from the
 * creator of the session (GrpcOptions.http).  Without one, such a stream is
 * refused as a gRPC server refuses it.
 */
#ifndef PROTOCOL_GRPC_WEBSTREAM_H
#define PROTOCOL_GRPC_WEBSTREAM_H

#include "grpcstream.h"

/* Is this the path of an RPC?  Then web_header() is not needed. */
extern bool web_is_rpc_path(Bytes path);

/* one field of the headers, not a pseudo field; makes stream->web */
extern void web_header(GrpcStream *stream, Bytes name, Bytes value);
/* all headers are there, and the request is no gRPC call */
extern void web_begin(GrpcStream *stream);
extern void web_data(GrpcStream *stream, Bytes data);
extern void web_end(GrpcStream *stream);
/* the stream closes; does nothing for a gRPC call */
extern void web_close(GrpcStream *stream);
extern size_t web_held_bytes(const GrpcStream *stream);

/* the connection has room again; does nothing for a gRPC call */
extern void web_wake(GrpcStream *stream);

/* ---- for the session ---- */

extern void web_run_turns(GrpcSession *session);
extern void web_stop_all(GrpcSession *session);
/* INT64_MAX: none */
extern int64_t web_next_timer_ms(const GrpcSession *session);
extern void web_on_timer(GrpcSession *session);

#endif							/* PROTOCOL_GRPC_WEBSTREAM_H */
