/*
 * json.h
 *    JSON to protobuf and back, along the descriptors of the messages.
 *
 * The form is etcd's (doc/internals/etcd-api.md 10).  A request's JSON becomes
 * protobuf bytes, not a message, so that dispatch decodes and checks it as it
 * does for gRPC.  The JSON of a response is written directly from its protobuf
 * bytes, which saves a copy of every value.
 */
#ifndef PROTOCOL_HTTP_JSON_H
#define PROTOCOL_HTTP_JSON_H

#include <stdbool.h>
#include <stddef.h>

#include <protobuf-c/protobuf-c.h>

#include "lib/buf.h"
#include "lib/bytes.h"

/* Set up jansson, once in a process.  jsonin_to_wire() calls this itself. */
extern void jsonin_init(void);

/*
 * Append the message that text describes, an object, to wire.  False and one
 * line in error if it does not; wire then holds part of it.
 */
extern bool jsonin_to_wire(const ProtobufCMessageDescriptor *type, Bytes text,
						   Buf *wire, char *error, size_t error_size);

/*
 * Append the message as compact JSON: names as in the .proto file, fields in
 * the order of their numbers, defaults left out.  False if wire is not such a
 * message; out then holds part of it.
 */
extern bool jsonout_from_wire(const ProtobufCMessageDescriptor *type,
							  Bytes wire, Buf *out);

#endif /* PROTOCOL_HTTP_JSON_H */
