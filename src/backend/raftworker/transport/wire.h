/*
 * wire.h
 *    The bytes between two members: frames, the hello and its reply.
 */
#ifndef RAFTWORKER_TRANSPORT_WIRE_H
#define RAFTWORKER_TRANSPORT_WIRE_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"

#define WIRE_HEAD_BYTES 5
#define WIRE_MAX_URLS_BYTES 2048
#define WIRE_MAX_HELLO_BYTES 4096
/*
 * Above the greatest max_request_bytes that can be set.  This member's setting
 * does not count: it must take every entry that another member has accepted.
 */
#define WIRE_MAX_FRAME_BYTES ((size_t) 128 * 1024 * 1024)

/* kinds of frames; lower numbers are a PeerFrameKind */
enum
{
	WIRE_HELLO = 128,
	WIRE_REPLY = 129,
	WIRE_KEEPALIVE = 130, /* empty: the sender is alive */
	WIRE_CALL = 131
};

typedef struct WireFrame
{
	uint8_t kind;
	Bytes body; /* borrowed */
} WireFrame;

typedef enum WireResult
{
	WIRE_COMPLETE,
	WIRE_INCOMPLETE,
	WIRE_TOO_LONG
} WireResult;

typedef struct WireHello
{
	uint16_t oldest_format; /* the data format in force at the sender */
	uint16_t newest_format; /* the newest that its release supports */
	bool is_call;
	uint64_t cluster_id;			/* 0 in the call of a member that joins */
	uint64_t from;					/* likewise */
	uint64_t to;					/* 0 in a call */
	char urls[WIRE_MAX_URLS_BYTES]; /* the sender's; printable ASCII */
} WireHello;

/* these numbers are sent on the wire */
typedef enum WireHelloResult
{
	WIRE_ACCEPTED = 0,
	WIRE_OTHER_FORMAT = 1,
	WIRE_OTHER_CLUSTER = 2,
	WIRE_WRONG_MEMBER = 3,
	WIRE_REMOVED = 4,
	WIRE_ALONE = 5,
	WIRE_WRONG_ADDRESS = 6,
	WIRE_BUSY = 7,
	WIRE_WRONG_CERTIFICATE = 8,
	WIRE_REFUSED /* any reason of a later release */
} WireHelloResult;

typedef struct WireReply
{
	WireHelloResult result;
	uint16_t format;	 /* of those that the member can use, the nearest to the
							hello's newest */
	uint64_t cluster_id; /* of the member that replies */
	uint64_t member_id;
} WireReply;

extern void wire_put_frame(Buf *out, uint8_t kind, Bytes body);
/* Moves the cursor only if the frame is complete. */
extern WireResult wire_get_frame(Cursor *in, size_t max_bytes,
								 WireFrame *frame);

/* These append and read whole frames.  False: the frame is something else. */
extern void wire_put_hello(Buf *out, const WireHello *hello);
extern bool wire_get_hello(const WireFrame *frame, WireHello *hello);
extern void wire_put_reply(Buf *out, const WireReply *reply);
extern bool wire_get_reply(const WireFrame *frame, WireReply *reply);

/* Copy as many whole URLs of a list as fit. */
extern void wire_copy_urls(char copy[WIRE_MAX_URLS_BYTES], Bytes urls);

#endif /* RAFTWORKER_TRANSPORT_WIRE_H */
