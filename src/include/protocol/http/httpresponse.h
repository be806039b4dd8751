/*
 * httpresponse.h
 *    Writes the response to an HTTP request.
 *
 * A response is given in one piece, with httpresponse_send(); or in several,
 * with httpresponse_begin(), httpresponse_write() as often as needed, and
 * httpresponse_end().
 */
#ifndef PROTOCOL_HTTP_HTTPRESPONSE_H
#define PROTOCOL_HTTP_HTTPRESPONSE_H

#include "protocol/http/httprequest.h"

#define CONTENT_JSON "application/json"
#define CONTENT_TEXT "text/plain; charset=utf-8"

/*
 * add a header field to the response, before it begins; copies value, not name
 */
extern void httpresponse_add_field(HttpExchange *x, const char *name,
								   Bytes value);
/* the whole response; content_type NULL: no such field */
extern void httpresponse_send(HttpExchange *x, int status,
							  const char *content_type, Bytes body);

/* begin a response whose length is not known */
extern void httpresponse_begin(HttpExchange *x, int status,
							   const char *content_type);
/* begin a WebSocket, if the request asked for one: each write is a message */
extern void httpresponse_begin_websocket(HttpExchange *x);
extern void httpresponse_write(HttpExchange *x, Bytes data);
extern void httpresponse_end(HttpExchange *x);

/* true for GET and HEAD; answers other methods with 405 */
extern bool httpresponse_require_get(HttpExchange *x);

#endif /* PROTOCOL_HTTP_HTTPRESPONSE_H */
