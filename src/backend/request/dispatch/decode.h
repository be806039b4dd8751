/*
 * decode.h
 *    Decodes the messages of clients.
 */
#ifndef REQUEST_DISPATCH_DECODE_H
#define REQUEST_DISPATCH_DECODE_H

#include <stdbool.h>

#include <protobuf-c/protobuf-c.h>

#include "lib/bytes.h"
#include "utils/errcodes.h"
#include "utils/mmgr.h"

/*
 * Decode `wire` into *message, which is allocated in mcx.
 *
 * ERR_INTERNAL: the bytes are no message of this type; *why is set to a string
 * constant that describes the error.  ERR_TOO_MANY_OPS or ERR_TXN_TOO_DEEP: the
 * message is well-formed, but exceeds a limit of transactions; *message is not
 * set.
 */
extern ErrCode decode_message(const ProtobufCMessageDescriptor *type,
							  Bytes wire, MemContext *mcx, void **message,
							  const char **why);

#endif /* REQUEST_DISPATCH_DECODE_H */
