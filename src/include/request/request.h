/*
 * request.h
 *    One request of a client, over gRPC, HTTP or the console.
 *
 * A Request's state only moves forward:
 *
 *  RECEIVED --> IDENTIFYING --> BARRIER --> PERMITTED --> WAITING --> FINISHED
 *
 *  IDENTIFYING the server finds out who sends the request, if necessary
 *              from the authenticator (identify.h), and runs the handler
 *  BARRIER     a linearizable read waits until the published version is
 *              recent enough.  The permissions are checked after that, on
 *              the version that the data comes from
 *  PERMITTED   authorize() has permitted the request
 *  WAITING     the request waits for the log or the authenticator, once or more
 *
 * A request may skip BARRIER and WAITING.  A bidi stream goes from RECEIVED to
 * PERMITTED at once.  Before PERMITTED a request can be answered only with an
 * error: finish() checks this, logs a violation and answers ERR_INTERNAL.
 *
 * A handler never waits.  It returns DONE (the response is complete), PENDING
 * (a continuation will be called) or FAILED (it has called request_fail()).  In
 * a cluster, a handler whose permission check failed runs a second time
 * (request/authbarrier.c).
 *
 * Streams.  A request of kind RPC_BIDI or RPC_SERVER_STREAM sends any number of
 * messages with request_send(), and ends with DONE or FAILED like any other.
 * The handler of a bidi stream runs when the stream is opened, before the first
 * message.  It permits the stream (request_permit_stream()), because every
 * client may open one, sets on_message, and returns PENDING, which means that
 * the stream stays open.  The permissions are checked for each message.  A
 * stream has no request timeout, only the client's deadline.
 */
#ifndef REQUEST_REQUEST_H
#define REQUEST_REQUEST_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>

#include <protobuf-c/protobuf-c.h>

#include "authn/authmsg.h"
#include "authn/sessiontoken.h"
#include "authz/authorize.h"
#include "common/logop.h"
#include "lib/buf.h"
#include "storage/ipc/ring.h"
#include "utils/errcodes.h"
#include "utils/mmgr.h"

typedef struct Request Request;

typedef enum ReqState
{
	REQ_RECEIVED,
	REQ_IDENTIFYING,
	REQ_BARRIER,
	REQ_PERMITTED,
	REQ_WAITING,
	REQ_FINISHED
} ReqState;

/* on a member that may lag; request/authbarrier.c has the diagram */
typedef enum AuthBarrierState
{
	AUTHBARRIER_SETTLED, /* decisions are final */
	AUTHBARRIER_TENTATIVE,
	AUTHBARRIER_WANTED,
	AUTHBARRIER_WAITING,
	AUTHBARRIER_CUT_OFF
} AuthBarrierState;

typedef enum ReqResult
{
	REQ_DONE,
	REQ_PENDING,
	REQ_FAILED
} ReqResult;

typedef ReqResult (*ReqHandler)(Request *req);
/* continuations: called when the wait of a PENDING request is over */
typedef ReqResult (*ReqCompletionFn)(Request *req, const Completion *done);
typedef ReqResult (*ReqReadFn)(Request *req);
typedef ReqResult (*ReqReplyFn)(Request *req, const AuthReply *reply);
/* for streams: the decoded message is in request_scratch() */
typedef ReqResult (*ReqMessageFn)(Request *req, const void *message);
typedef ReqResult (*ReqEventFn)(Request *req);
typedef ReqResult (*ReqTimerFn)(Request *req);

typedef enum RpcId
{
	RPC_NONE = 0,
#define RPC(symbol, service, method, kind, flags, request, response, handler) \
	symbol,
#include "request/rpclist.h"
#undef RPC
	RPC_COUNT
} RpcId;

typedef enum RpcKind
{
	RPC_UNARY,
	RPC_SERVER_STREAM,
	RPC_BIDI
} RpcKind;

#define RPC_FLAG_NO_HEADER 0x01	  /* response has no ResponseHeader */
#define RPC_FLAG_NO_REVISION 0x02 /* header without revision (Cluster) */
/* may last until the client leaves, so a shutdown does not wait for it */
#define RPC_FLAG_ENDLESS 0x04
/*
 * Open to every client (Authenticate, health).  The server ignores token and
 * certificate, so that the call does not fail because of an old token.
 */
#define RPC_FLAG_OPEN 0x08
/* A write that clientv3 or jetcd repeats after Unavailable; see status.c. */
#define RPC_FLAG_RETRIED 0x10

typedef struct RpcInfo
{
	RpcId id;
	const char *service; /* "etcdserverpb.KV" */
	const char *method;	 /* "Range" */
	RpcKind kind;
	uint32_t flags;
	const ProtobufCMessageDescriptor *request;
	const ProtobufCMessageDescriptor *response;
	ReqHandler handler; /* NULL: Unimplemented */
} RpcInfo;

/* The callbacks of a protocol: gRPC, HTTP or the console. */
typedef struct RequestOps
{
	/*
	 * Called exactly once for each request, when it is FINISHED.  The protocol
	 * copies or sends the response, and then calls request_destroy().
	 */
	void (*finished)(Request *req);

	/* Has the connection room for a large response?  NULL: always. */
	bool (*has_room)(const Request *req);

	/*
	 * The others are for streams.  They are NULL in a protocol without streams.
	 *
	 * message: send one message to the client.  The protocol copies the bytes
	 * or takes over the memory, and leaves the Buf empty.  It must not call
	 * functions of request/.
	 */
	void (*message)(Request *req, Buf *message);

	/*
	 * How many bytes given to message() has the client not received yet?  If
	 * the whole connection holds too much, the protocol returns a larger
	 * number, so that the stream stops sending and large reads wait.
	 */
	size_t (*backlog)(const Request *req);

	/*
	 * The stream takes messages again, after request_takes_messages() has
	 * returned false.  The protocol must not call functions of request/ here;
	 * it passes the next message on later, from the event loop.
	 */
	void (*ready)(Request *req);
} RequestOps;

/* a response up to this size does not wait until the client has read others */
#define REQUEST_SMALL_RESPONSE_BYTES (16 * 1024)

/* a stream may send while fewer bytes than this wait for the client */
#define REQUEST_BACKLOG_BYTES ((size_t) 256 * 1024)

/*
 * The parts of a Request.  Each part has one owner, which writes it.  Other
 * files only read it, unless the comment of a field says otherwise.
 */

/* Owner: the protocol by which the request came (gRPC, HTTP, console). */
typedef struct ReqProtocol
{
	const RequestOps *ops;
	void *state; /* the protocol's stream; NULL once cancelled */
	Credentials credentials;
	Bytes client_api_version; /* empty: not sent */
	bool require_leader;	  /* metadata hasleader: true */
	int64_t deadline_ms;	  /* CLOCK_MONOTONIC, 0: none */
	bool must_arrive; /* cleans up after a client that has gone; has no time
						 limit */
} ReqProtocol;

/* The request of a service call.  Part of the call, which may outlive it. */
typedef struct PendingCaller
{
	Request *req;	   /* NULL: no request waits for the reply */
	bool is_abandoned; /* the request has left the table */
} PendingCaller;

/* Owner: request/identify.c.  The identity is set before the handler runs. */
typedef struct ReqAuth
{
	SessionToken *token; /* a reference to its credential; NULL: it has none */
	LIST_ENTRY(Request) token_link;
	PendingCaller caller; /* while it waits for the check of that credential */
	Identity identity;	  /* the user who sends it; borrows from the token */
	ErrCode identity_error; /* request_authorize() returns it */
	Buf refusal; /* the source (common/policy.h) of that error, if a module has
					caused it */
	bool is_always_enforced; /* the console's: permissive mode does not apply */
	bool was_off;			 /* when the identity was looked up */
	bool was_permitted;		 /* by request_authorize(), at least once */
	bool was_unenforced;	 /* so a repeated check notes no second denial */
	ReqEventFn on_identified; /* called when the authenticator has replied */
} ReqAuth;

/* Owner: request/authbarrier.c, with authbarrier_check.c. */
typedef struct ReqAuthBarrier
{
	AuthBarrierState state;
	ReqEventFn handler; /* runs again after the barrier */
	int64_t until_ms;	/* CLOCK_MONOTONIC; the wait ends then */
} ReqAuthBarrier;

/* Owner: the handler of the RPC (command/). */
typedef struct ReqHandlerData
{
	void *state; /* allocated in Request.mcx */

	/*
	 * Called if the request is given up while the raft worker has its record.
	 * Returns a request of the server's own, whose wait.on_completion gets the
	 * worker's reply.  NULL: the reply is dropped.
	 */
	Request *(*make_cleanup_request)(Request *req);

	/* the events of a stream */
	ReqMessageFn on_message;  /* bidi: the client's next message */
	ReqEventFn on_half_close; /* the client sends no more messages; NULL: the
								 stream ends without an error */
	ReqEventFn on_writable;	  /* request_may_send() may be true again; NULL: the
								 handler does not wait for this */
} ReqHandlerData;

/*
 * Owner: the function that begins a wait, mostly in request/request.c.  It sets
 * one of the three continuations.
 */
typedef struct ReqWait
{
	/* the raft worker has replied; a stream also gets ERR_TIMEOUT here */
	ReqCompletionFn on_completion;
	ReqReadFn on_read;		   /* the published version is recent enough */
	ReqReplyFn on_reply;	   /* a service call has its reply */
	struct Proposal *proposal; /* kept for another proposal */
} ReqWait;

/* Owner: request/precheck.c. */
typedef struct ReqPrecheck
{
	bool is_undecided; /* in the list of writes that have no result yet */
	TAILQ_ENTRY(Request) link;
	uint64_t ndecided;	 /* writes of the connection, at the last check */
	size_t needed_bytes; /* for the response, after memory has run out */
} ReqPrecheck;

/* Owner: request/stream.c, with stream_abort.c. */
typedef struct ReqStream
{
	MemContext *step_mcx;	  /* request_scratch(); NULL: not used yet */
	bool is_parked;			  /* from request_park() to request_resume() */
	bool has_refused_message; /* the protocol waits for ops->ready */
	bool is_guarded;		  /* in the list of streams that need a leader */
	LIST_ENTRY(Request) guarded_link;

	/* messages that wait for the audit, oldest first; each is on the heap */
	Buf *held;
	uint32_t nheld;
	uint32_t held_cap;
	size_t held_bytes;
} ReqStream;

/* Owner: request/audit.c, with auditsend.c.  All text is in Request.mcx. */
typedef struct ReqAudit
{
	/* set by the console: further members of each event, each after a comma */
	Bytes members;

	/*
	 * Set by the handler of a login.  servicecall.c clears it when the
	 * authenticator gets the login, because that process then writes the event.
	 */
	const char *login_name;

	Bytes last_event;	/* of a unary request */
	Buf deferred;		/* the events of a change that may yet be refused */
	bool defers_read;	/* it reads keys whose reads are audited */
	uint64_t round;		/* auditfilter_round() at its first or repeated event */
	uint32_t nevents;	/* that are not yet acknowledged */
	bool has_failed;	/* a required event was not recorded, */
	bool is_suppressed; /* and the reason is ERR_AUDIT_SHARE_USED */

	/* while the raft worker has not replied to a change of keys */
	struct AuditWrite *write;			 /* on the heap; NULL: there is none */
	void (*abandon_write)(Request *req); /* for pending_give_up() */

	/* while the request is throttled */
	ReqEventFn resume; /* NULL: it is not */
	PendingCaller caller;
	TAILQ_ENTRY(Request) link;
} ReqAudit;

/* Owner: request/settle.c.  The request waits only for the audit. */
typedef struct ReqHold
{
	bool has_response; /* the handler is done */
	ReqEventFn resume; /* otherwise see request_await_audit() */
	PendingCaller caller;
	size_t bytes; /* counted in requests_held_bytes() */
} ReqHold;

/* Owner: request/pending.c. */
typedef struct ReqPending
{
	uint64_t ring_id;			 /* of its record in the ring; 0: it has none */
	SubmitKind ring_kind;		 /* kind of that record */
	uint64_t ring_position;		 /* for ring_withdraw() */
	struct RecordCopy *record;	 /* a copy that may be sent later; NULL: none */
	PendingCaller *service_call; /* NULL: it waits for none */
	int64_t expires_ms;			 /* CLOCK_MONOTONIC */
	LIST_ENTRY(Request) bucket_link;
	LIST_ENTRY(Request) link;

	/* that were applied, or may still be; lifecycle.c subtracts refused ones */
	uint32_t nproposals;
} ReqPending;

/* Owner: request/timer.c. */
typedef struct ReqTimer
{
	ReqTimerFn on_timer; /* NULL: not set */
	int64_t at_ms;		 /* CLOCK_MONOTONIC */
	uint64_t iteration;	 /* loop iteration that set it */
	TAILQ_ENTRY(Request) link;
} ReqTimer;

/* Owner: request/ratelimit.c.  The state of a call under its user's rate limit.
 */
typedef struct ReqRateLimit
{
	size_t message_bytes; /* of the request, as protobuf */
	uint64_t user_hash;
	bool is_admitted; /* it needs no further token */
	uint64_t rate;	  /* the limit at its admission; 0: none */
	size_t bytes;	  /* charged since then */

	/* while it waits */
	struct RateLimitQueue *queue; /* NULL: it does not */
	TAILQ_ENTRY(Request) link;
	uint64_t weight;	/* 1, plus the tokens that its message will cost */
	int64_t give_up_ms; /* CLOCK_MONOTONIC */
	ReqEventFn restart;
} ReqRateLimit;

/* Owner: request/rpcstats.c. */
typedef struct ReqStats
{
	/* not counted yet, because the sender was unknown at their arrival */
	uint32_t nrequests;
	size_t received_bytes;

	Bytes login_user; /* the handler of a successful login sets it */
} ReqStats;

/* in ReqResponse.header_revision: the header says 0 */
#define HEADER_REVISION_ZERO (-1)

/*
 * Owner: request/response.c.  The handler writes header_revision and body, and
 * the protocol may take over the memory of `encoded`.
 */
typedef struct ReqResponse
{
	ErrCode error;			 /* if set, body and encoded are empty */
	const char *error_text;	 /* NULL: the text of errlist.h */
	int error_grpc_code;	 /* -1: the code of errlist.h */
	int64_t header_revision; /* 0: the current revision; a stream sets it before
								each message */
	Buf body;				 /* without the header; on the heap */
	Buf encoded;			 /* the header and the body */
} ReqResponse;

struct Request
{
	/* Owner: request/lifecycle.c, with reqstate.c. */
	MemContext *mcx; /* everything of this request */
	const RpcInfo *rpc;
	void *message; /* of type rpc->request; dispatch decodes it */
	ReqState state;
	int64_t
		started_ms; /* CLOCK_MONOTONIC; ratelimit.c resets it after a wait */
	int64_t started_us; /* the same time, for metrics and the log */

	ReqProtocol protocol;
	ReqAuth auth;
	ReqAuthBarrier auth_barrier;
	ReqHandlerData handler;
	ReqWait wait;
	ReqPrecheck precheck;
	ReqStream stream;
	ReqAudit audit;
	ReqHold hold;
	ReqPending pending;
	ReqTimer timer;
	ReqRateLimit rate_limit;
	ReqStats stats;
	ReqResponse response;
};

/*
 * While this is true, nothing of the request may leave the backend: no record
 * for the raft worker, no service call, no message and no response
 * (doc/internals/design/audit.md).
 */
static inline bool
request_awaits_audit(const Request *req)
{
	return req->audit.nevents > 0 || req->audit.has_failed;
}

/* Has the client read enough of its earlier responses for a large one? */
static inline bool
request_has_room(const Request *req)
{
	const RequestOps *ops = req->protocol.ops;

	return ops->has_room == NULL || ops->has_room(req);
}

#endif /* REQUEST_REQUEST_H */
