/*
 * recvlimit.h
 *    How large a message may be, and how long its sender may pause.
 *
 * For the protocols, which receive messages, and for the handlers that split a
 * response into messages that a client accepts.
 */
#ifndef REQUEST_RECVLIMIT_H
#define REQUEST_RECVLIMIT_H

#include <stddef.h>

#include "utils/guc.h"

/* etcd's allowance over max_request_bytes */
#define RECVLIMIT_OVERHEAD_BYTES (512 * 1024)
/* a message fails if none of its bytes arrive for this long */
#define RECVLIMIT_MS 60000

/* the maximum size of one message */
static inline size_t
recvlimit_max_bytes(void)
{
	return (size_t) guc_max_request_bytes + RECVLIMIT_OVERHEAD_BYTES;
}

#endif /* REQUEST_RECVLIMIT_H */
