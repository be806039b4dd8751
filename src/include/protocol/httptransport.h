/*
 * httptransport.h
 *    The interface between the two halves of an HTTP exchange.
 *
 * A transport moves one request and its response over a connection: the
 * HTTP/1.1 session of protocol/http/, or a stream of HTTP/2 in protocol/grpc/.
 * A handler makes the response: protocol/http/route.c, or web/web.c.  Both run
 * in one process and one thread.
 *
 *  transport                    handler
 *  head is complete ------------> create, start
 *  a piece of the body ---------> body      (as often as there are pieces)
 *  the body is complete --------> end_of_body
 *           respond <------------
 *           write   <------------           (as often as it likes)
 *           end     <------------
 *  next loop iteration ---------> resume
 *  it is over, or gone ---------> destroy
 *
 * The handler may answer from within any of these calls, or later.  After end()
 * it does not use the transport again, but may still receive more of the body.
 * destroy() comes exactly once, and never while the handler calls the
 * transport.  If it comes before end(), nobody waits for the response any more.
 */
#ifndef PROTOCOL_HTTPTRANSPORT_H
#define PROTOCOL_HTTPTRANSPORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/bytes.h"
#include "request/dispatch/metadata.h"
#include "utils/mmgr.h"

/* of a request, whichever way it came */
#define HTTP_MAX_HEAD_BYTES 65536
#define HTTP_MAX_FIELDS 256

typedef struct HttpField
{
	Bytes name;	 /* in lower case */
	Bytes value; /* without blanks around it */
} HttpField;

/* the transport has checked all of it */
typedef struct HttpHead
{
	Bytes method;
	Bytes target;	   /* begins with '/', or is "*" */
	Bytes host;		   /* as sent, with its port; empty: not sent */
	HttpField *fields; /* without Host and what frames the body */
	uint32_t nfields;
	int64_t body_bytes; /* -1: not known before its end */
	/*
	 * The request asks for a WebSocket.  If the handler answers with 101, each
	 * write() is one message, and the messages of the client are the body.  It
	 * has no end as long as the client keeps the WebSocket open.
	 */
	bool is_websocket;
} HttpHead;

/* of the connection; set once */
typedef struct HttpConn
{
	Bytes common_name; /* of the verified certificate */
	bool is_tls;
	bool has_certificate; /* the client showed one, and it was good */
	bool is_loopback;	  /* the listener has a loopback address */
	bool is_for_metrics;  /* a listener of listen_metrics_urls */
	/* of the web console: preauth_claim_slot(); else NULL */
	bool (*claim_slot)(void);
	/* the headers of a call have arrived, but not its body; may be NULL */
	void (*on_headers)(const RpcInfo *rpc, const GrpcHead *head);
} HttpConn;

typedef struct HttpTransport HttpTransport;

typedef struct HttpTransportOps
{
	/*
	 * Status and fields, once; they are copied.  body_bytes -1: not known.  To
	 * a request that would be a WebSocket status may be 101, without fields.
	 * The transport adds the fields that describe the length of the body.
	 */
	void (*respond)(HttpTransport *transport, int status,
					const HttpField *fields, uint32_t nfields,
					int64_t body_bytes);
	/* some of the body; copied, never refused */
	void (*write)(HttpTransport *transport, Bytes data);
	void (*end)(HttpTransport *transport);
	/*
	 * end an incomplete response, so that the client sees that it is incomplete
	 */
	void (*abort)(HttpTransport *transport);
	/* unsent bytes; SIZE_MAX if the connection has no room for more */
	size_t (*backlog)(const HttpTransport *transport);
	/* ask for a call of resume(); it comes later, not from within */
	void (*wake)(HttpTransport *transport);
	/* before respond(): the connection ends after it.  NULL for HTTP/2 */
	void (*close_after)(HttpTransport *transport);
} HttpTransportOps;

struct HttpTransport
{
	const HttpTransportOps *ops;
	const HttpConn *conn;
	MemContext *mcx; /* for exchanges; outlives the transport */
};

typedef struct HttpExchange HttpExchange;

typedef struct HttpHandlerOps
{
	/*
	 * head is valid until destroy().  This only creates the exchange, and
	 * start() follows, because the transport must know the exchange before it
	 * is answered.
	 */
	HttpExchange *(*create)(HttpTransport *transport, const HttpHead *head);
	void (*start)(HttpExchange *exchange);
	/* may body() be called?  If not, the transport keeps the bytes */
	bool (*wants_body)(const HttpExchange *exchange);
	void (*body)(HttpExchange *exchange, Bytes data);
	void (*end_of_body)(HttpExchange *exchange);
	/* the client may have taken some of the response, or wake() was called */
	void (*resume)(HttpExchange *exchange);
	/* the server stops: end a response that would never end by itself */
	void (*stop)(HttpExchange *exchange);
	/* CLOCK_MONOTONIC ms, -1: none */
	int64_t (*next_timer_ms)(const HttpExchange *exchange);
	void (*on_timer)(HttpExchange *exchange, int64_t now_ms);
	/* memory for parts of the body */
	size_t (*held_bytes)(const HttpExchange *exchange);
	void (*destroy)(HttpExchange *exchange);
} HttpHandlerOps;

#endif /* PROTOCOL_HTTPTRANSPORT_H */
