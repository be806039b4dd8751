/*
 * dispatch.h
 *    Passes requests and messages to the handlers of their RPCs.
 *
 * For the protocols.  Used in backends only, which have one thread.  The
 * functions that take a Request may answer and destroy it before they return.
 */
#ifndef REQUEST_DISPATCH_DISPATCH_H
#define REQUEST_DISPATCH_DISPATCH_H

#include <stdbool.h>

#include <protobuf-c/protobuf-c.h>

#include "lib/bytes.h"
#include "request/dispatch/metadata.h"
#include "request/request.h"
#include "storage/ipc/traffic.h"

extern const RpcInfo *rpc_info(RpcId id);
/* The RPC with these names, or NULL. */
extern const RpcInfo *rpc_find(Bytes service, Bytes method);
extern bool rpc_service_exists(Bytes service);

/* Decode the message of a unary RPC or a server stream, and run the handler. */
extern void dispatch_request(Request *req, Bytes message);

/*
 * The same for a message that the server has built itself.  The message is of
 * type rpc->request, has valid UTF-8 in its strings, and lives as long as the
 * request.  The handler may change it: passwords are overwritten.
 */
extern void dispatch_unpacked(Request *req, ProtobufCMessage *message);

/* Run the handler of a bidi stream, which has no message yet. */
extern void dispatch_open(Request *req);

/*
 * Decode the next message of a bidi stream, and call on_message.  Allowed only
 * while request_takes_messages() returns true.
 */
extern void dispatch_message(Request *req, Bytes message);

/* The protocol has refused a call or a message instead of dispatching it. */
extern void dispatch_note_refusal(const GrpcHead *head, Bytes common_name,
								  TrafficCounter refusal);

#endif /* REQUEST_DISPATCH_DISPATCH_H */
