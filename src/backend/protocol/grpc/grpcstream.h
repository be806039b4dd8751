/*
 * grpcstream.h
 *    Sessions and streams of gRPC; private to protocol/grpc/.
 *
 *  HEADERS -> BODY -> READY -> RUNNING -> FINISHED -> (closed)
 *
 * An error leads from each phase to FINISHED, and a reset by the client closes
 * the stream.  In READY the request waits until the outbox has room.  FINISHED
 * means that the status is known; messages may still wait for the client.
 *
 * A bidirectional call is RUNNING from its headers on.
 */
#ifndef PROTOCOL_GRPC_GRPCSTREAM_H
#define PROTOCOL_GRPC_GRPCSTREAM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

#include <nghttp2/nghttp2.h>

#include "floodlimit.h"
#include "grpcframe.h"
#include "headcheck.h"
#include "lib/buf.h"
#include "net/outqueue.h"
#include "protocol/grpc/grpc.h"
#include "request/dispatch/metadata.h"
#include "request/request.h"
#include "request/status.h"
#include "utils/mmgr.h"

/*
 * The first window: what a client may send on a stream before the server knows
 * how long the message is.  It becomes smaller when many streams are open.
 */
#define STREAM_WINDOW_BYTES 65535
/* the first limit on streams if max_concurrent_streams is 0 */
#define DEFAULT_MAX_STREAMS 1000

typedef enum StreamPhase
{
	STREAM_HEADERS,
	STREAM_BODY,
	STREAM_READY,
	STREAM_RUNNING,
	STREAM_FINISHED,
	STREAM_WEB /* no gRPC call: webstream.c */
} StreamPhase;

typedef struct WebStream WebStream;

typedef struct GrpcStream
{
	GrpcSession *session;
	TAILQ_ENTRY(GrpcStream) link; /* session->streams, or unused */
	int32_t id;
	StreamPhase phase;
	bool is_half_closed; /* the client has sent END_STREAM */
	bool wants_window;	 /* waits for a reservation */
	bool is_endless;	 /* counted in session->nendless */
	MemContext *mcx;	 /* of head */
	GrpcHead head;
	HeadCheck check;
	Bytes authority; /* only if the session serves HTTP */
	WebStream *web;	 /* NULL: certainly a gRPC call */
	const RpcInfo *rpc;
	int64_t deadline_ms; /* 0: none */
	GrpcFrame frame;
	int64_t awaited_ms;	   /* since when the next bytes are awaited */
	size_t held_bytes;	   /* part of session->held_bytes */
	size_t reserved_bytes; /* part of session->reserved_bytes */
	Request *req;		   /* RUNNING */

	/* the response: messages with their prefixes, or the body of a web page */
	OutQueue out;
	bool is_long; /* has a lower priority; see priority.c */

	/*
	 * Bidi streams: bytes that came while the request takes no message.  It has
	 * taken the first in_taken of them.
	 */
	Buf in;
	size_t in_taken;
	bool has_reported_end; /* the request knows of is_half_closed */
	bool has_begun;		   /* the headers of the response are submitted */
	bool is_deferred;	   /* nghttp2 waits for grpcstream_resume() */
	bool wants_room;	   /* the handler waits until less is unsent */
	bool has_end;		   /* end is known: trailers after out */
	GrpcStatus end;
	bool is_due; /* in session->due */
	LIST_ENTRY(GrpcStream) due_link;
} GrpcStream;

typedef TAILQ_HEAD(GrpcStreams, GrpcStream) GrpcStreams;

struct GrpcSession
{
	MemContext *mcx;
	/*
	 * Requests are allocated here, not in mcx, because a cancelled request may
	 * live longer than the session.
	 */
	MemContext *requests_mcx;
	nghttp2_session *h2;
	Bytes common_name;
	const HttpHandlerOps *http; /* NULL: gRPC only */
	bool is_without_calls;		/* gRPC finds no service here */
	HttpConn conn;				/* for http */
	uint32_t nwebs;				/* streams that http answers */
	bool has_web_due;			/* one of them has called wake() */
	FloodLimit flood_limit;
	Buf out;

	GrpcStreams streams; /* open ones, oldest first */
	uint32_t nstreams;
	uint32_t nendless;	  /* those that have begun an RPC_FLAG_ENDLESS call */
	uint32_t max_streams; /* as last announced to the client */
	bool has_fixed_max;	  /* max_concurrent_streams was set */
	GrpcStreams unused;	  /* closed ones, for reuse */
	uint32_t nunused;
	uint32_t stream_window; /* what a stream may send before it is granted more,
							   as the client has acknowledged */
	/* the first window is small, because many streams are open */
	bool has_small_window;
	/* the first window is minimal, because the client is unauthenticated */
	bool is_narrowed;
	/* NULL: the client is not limited, or no longer */
	bool (*is_unauthenticated)(void);

	/*
	 * Memory.  held_bytes: headers and small messages of requests that do not
	 * run yet.  reserved_bytes: for large messages, until their request is
	 * answered.  outbox: what the client has not taken.  has_room: one of the
	 * last two has become smaller, so waiting streams may go on.
	 */
	size_t held_bytes;
	size_t reserved_bytes;
	Outbox outbox;
	bool has_room;
	/* the stream that got the last reservation, while it has it; or NULL */
	const GrpcStream *last_reserved;
	int64_t last_reserved_ms;
	LIST_HEAD(, GrpcStream) due; /* grpcmessages.c has work for them */
	bool has_succeeded;			 /* a request was answered without error */

	/* priority.c */
	/* of unary responses in this loop iteration */
	size_t iteration_bytes;
	/* a stream waits for the next iteration */
	bool wants_iteration;

	/* time */
	int64_t now_ms;				  /* when this call came in */
	int64_t earliest_deadline_ms; /* or earlier; INT64_MAX: none */
	int64_t last_receive_ms;
	int64_t ping_sent_ms; /* keepalive; 0: none outstanding */
	int64_t excused_ms;	 /* when client_send_timeout was restarted, once only */
	int64_t shutdown_ms; /* 0: not shutting down */
	bool has_final_goaway;

	/* the end */
	bool is_ending; /* a last GOAWAY is on its way */
	bool is_goaway_sent;
	bool is_broken; /* close without a GOAWAY */
};

extern GrpcStream *grpcstream_open(GrpcSession *session, int32_t id);
/* one field of the headers */
extern void grpcstream_header(GrpcStream *stream, Bytes name, Bytes value);
/* all headers are there */
extern void grpcstream_begin(GrpcStream *stream);
extern void grpcstream_data(GrpcStream *stream, Bytes data);
/* END_STREAM */
extern void grpcstream_end(GrpcStream *stream);
/* nghttp2 has forgotten it: cancels what runs, frees */
extern void grpcstream_close(GrpcStream *stream);

/* answer with an error in any phase before FINISHED; cancels the request */
extern void grpcstream_refuse(GrpcStream *stream, GrpcStatus status);
extern void grpcstream_refuse_excess(GrpcStream *stream);
/* refuse calls whose deadline has passed or whose message is late */
extern void grpcstream_expire_all(GrpcSession *session);
/* end the streams that would never end by themselves */
extern void grpcstream_end_endless(GrpcSession *session);
/* the client has acknowledged SETTINGS, perhaps with a new first window */
extern void grpcstream_settings_acknowledged(GrpcSession *session);
/* the first window when many streams are open and nstreams are allowed */
extern uint32_t grpcstream_small_window(uint32_t nstreams);
/* the client has authenticated: give it the usual first window */
extern void grpcstream_end_narrowing(GrpcSession *session);
/* let streams go on that wait for room */
extern void grpcstream_run_waiting(GrpcSession *session);
/* give the memory of closed streams back */
extern void grpcstream_free_unused(GrpcSession *session);

/* ---- between grpcstream.c and grpcmessages.c ---- */

/* is held_bytes over its limit? */
extern bool grpcstream_holds_too_much(const GrpcSession *session);
extern void grpcstream_note_held(GrpcStream *stream);
/* when the message on its way must be complete; INT64_MAX: no limit */
extern int64_t grpcstream_receive_deadline_ms(const GrpcStream *stream);
extern void grpcstream_refuse_frame(GrpcStream *stream, GrpcFrameResult result);
/* check the result of an nghttp2 submission */
extern void grpcstream_submitted(GrpcStream *stream, int rc);
/* the response has more bytes, or has ended: let nghttp2 ask for them */
extern void grpcstream_resume(GrpcStream *stream);

/* RequestOps of calls with many messages */
extern void grpcmessages_send(Request *req, Buf *message);
extern size_t grpcmessages_backlog(const Request *req);
extern void grpcmessages_ready(Request *req);
/* DATA and END_STREAM of a bidi stream that runs */
extern void grpcmessages_receive(GrpcStream *stream, Bytes data);
extern void grpcmessages_end(GrpcStream *stream);
/* add a message to the response; empties its buffer */
extern void grpcmessages_add(GrpcStream *stream, Buf *message);
/* end the response with this status; an error drops messages not yet begun */
extern void grpcmessages_finish(GrpcStream *stream, GrpcStatus status);
extern void grpcmessages_free(GrpcStream *stream);
/*
 * the connection has room again: a stream that waits for it may ask once more
 */
extern void grpcmessages_wake(GrpcStream *stream);
/* run the handlers that can go on; may answer requests, closes no stream */
extern void grpcmessages_run_due(GrpcSession *session);

/* ---- priority.c ---- */

extern void priority_rank(GrpcStream *stream);
extern bool priority_may_start(const GrpcStream *stream);
extern void priority_next_iteration(GrpcSession *session);

#define NV_STATIC (NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE)
/* nghttp2 takes pointers without const but does not write */
#define NV_LITERAL(name, value) \
	{(uint8_t *) (uintptr_t) (name), (uint8_t *) (uintptr_t) (value), \
	 sizeof(name) - 1, sizeof(value) - 1, NV_STATIC}

#endif /* PROTOCOL_GRPC_GRPCSTREAM_H */
