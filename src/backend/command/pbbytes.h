/*
 * pbbytes.h
 *    Converts a bytes field of a decoded message to Bytes.
 */
#ifndef COMMAND_PBBYTES_H
#define COMMAND_PBBYTES_H

#include <protobuf-c/protobuf-c.h>

#include "lib/bytes.h"

/* Borrows from the message. */
static inline Bytes
pb_bytes(ProtobufCBinaryData data)
{
	return bytes_make(data.data, data.len);
}

#endif /* COMMAND_PBBYTES_H */
