/*
 * exchange.h
 *    One HTTP request and its response, for the files that respond.
 *
 * A response is given in one piece, with exchange_respond(); or in several,
 * with exchange_begin(), exchange_write() as often as needed, and
 * exchange_end().
 */
#ifndef PROTOCOL_HTTP_EXCHANGE_H
#define PROTOCOL_HTTP_EXCHANGE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/buf.h"
#include "protocol/httptransport.h"
#include "request/request.h"

#define EXCHANGE_MAX_FIELDS 12

#define CONTENT_JSON "application/json"
#define CONTENT_TEXT "text/plain; charset=utf-8"

typedef struct GatewayCall GatewayCall;
typedef struct HealthRun HealthRun;
typedef struct WebCall WebCall;

struct HttpExchange
{
	MemContext *mcx; /* of the exchange; its Request may live longer */
	HttpTransport *transport;
	const HttpHead *head;
	Bytes path;	 /* "/v3beta/" has become "/v3/" */
	Bytes query; /* behind the '?' */
	/* header fields of the response */
	HttpField fields[EXCHANGE_MAX_FIELDS];
	uint32_t nfields;
	bool has_begun; /* status and header fields are written */
	bool is_finished;
	/* state of the file that answers: one of them is set, or none */
	GatewayCall *call;
	HealthRun *health;
	WebCall *web;
};

/* in a memory context of its own, which the handler destroys */
extern HttpExchange *exchange_create(HttpTransport *transport,
									 const HttpHead *head);

/*
 * add a header field to the response, before it begins; copies value, not name
 */
extern void exchange_add_field(HttpExchange *x, const char *name, Bytes value);
/* the whole response; content_type NULL: no such field */
extern void exchange_respond(HttpExchange *x, int status,
							 const char *content_type, Bytes body);

/* begin a response whose length is not known */
extern void exchange_begin(HttpExchange *x, int status,
						   const char *content_type);
/* begin a WebSocket, if the request asked for one: each write is a message */
extern void exchange_begin_websocket(HttpExchange *x);
extern void exchange_write(HttpExchange *x, Bytes data);
extern void exchange_end(HttpExchange *x);

/* true for GET and HEAD; answers other methods with 405 */
extern bool exchange_is_read(HttpExchange *x);

/* the request's first field with this name, in lower case; empty: none */
extern Bytes exchange_field(const HttpExchange *x, const char *name);

/*
 * Get the next value of a query parameter.  *at is 0 for the first one. Returns
 * false if there is none.  Percent encoding is not decoded.
 */
extern bool exchange_query_next(const HttpExchange *x, const char *name,
								size_t *at, Bytes *value);
extern bool exchange_query_has(const HttpExchange *x, const char *name);

#endif /* PROTOCOL_HTTP_EXCHANGE_H */
