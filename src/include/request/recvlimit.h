/*
 * recvlimit.h
 *    How large a message may be, and how slowly it may come in.
 *
 * For the protocols, which receive messages, and for the handlers that split a
 * response into messages that a client accepts.
 */
#ifndef REQUEST_RECVLIMIT_H
#define REQUEST_RECVLIMIT_H

#include <stddef.h>
#include <stdint.h>

#include "utils/guc.h"

/* etcd's allowance over max_request_bytes */
#define RECVLIMIT_OVERHEAD_BYTES (512 * 1024)
/* time allowed to receive a message, and the extra time for each kB */
#define RECVLIMIT_MS 60000
#define RECVLIMIT_MS_PER_KB 125

/* the maximum size of one message */
static inline size_t
recvlimit_max_bytes(void)
{
	return (size_t) guc_max_request_bytes + RECVLIMIT_OVERHEAD_BYTES;
}

/* The deadline of a message that began at begun_ms and has `bytes` so far. */
static inline int64_t
recvlimit_due_ms(int64_t begun_ms, size_t bytes)
{
	return begun_ms + RECVLIMIT_MS +
		   (int64_t) (bytes / 1024) * RECVLIMIT_MS_PER_KB;
}

#endif /* REQUEST_RECVLIMIT_H */
