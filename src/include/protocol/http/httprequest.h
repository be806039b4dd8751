/*
 * httprequest.h
 *    An HTTP request, for the files that respond to it.
 *
 * An HttpExchange is one request together with the state of its response.
 */
#ifndef PROTOCOL_HTTP_HTTPREQUEST_H
#define PROTOCOL_HTTP_HTTPREQUEST_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/buf.h"
#include "protocol/httptransport.h"
#include "request/request.h"

#define HTTPRESPONSE_MAX_FIELDS 12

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
	HttpField fields[HTTPRESPONSE_MAX_FIELDS];
	uint32_t nfields;
	bool has_begun; /* status and header fields are written */
	bool is_finished;
	/* state of the file that answers: one of them is set, or none */
	GatewayCall *call;
	HealthRun *health;
	WebCall *web;
};

/* in a memory context of its own, which the handler destroys */
extern HttpExchange *httprequest_create(HttpTransport *transport,
										const HttpHead *head);

/* the request's first field with this name, in lower case; empty: none */
extern Bytes httprequest_field(const HttpExchange *x, const char *name);

/*
 * Get the next value of a query parameter.  *at is 0 for the first one. Returns
 * false if there is none.  Percent encoding is not decoded.
 */
extern bool httprequest_query_next(const HttpExchange *x, const char *name,
								   size_t *at, Bytes *value);
extern bool httprequest_query_has(const HttpExchange *x, const char *name);

#endif /* PROTOCOL_HTTP_HTTPREQUEST_H */
