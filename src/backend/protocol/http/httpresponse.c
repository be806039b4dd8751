/*
 * httpresponse.c
 *    Writes the response to an HTTP request, over any transport.
 */
#include "server.h"

/* this layer and below */
#include "protocol/http/httpresponse.h"

/* Copies value, but not name. */
void
httpresponse_add_field(HttpExchange *x, const char *name, Bytes value)
{
	Assert(!x->has_begun && x->nfields < HTTPRESPONSE_MAX_FIELDS);
	x->fields[x->nfields++] =
		(HttpField) {bytes_from_cstr(name), mcx_bytes_dup(x->mcx, value)};
}

/* The whole response in one piece; content_type NULL means no such field. */
void
httpresponse_send(HttpExchange *x, int status, const char *content_type,
				  Bytes body)
{
	HttpTransport *transport = x->transport;

	Assert(!x->has_begun);
	if (content_type != NULL)
		httpresponse_add_field(x, "content-type",
							   bytes_from_cstr(content_type));
	x->has_begun = true;
	transport->ops->respond(transport, status, x->fields, x->nfields,
							(int64_t) body.len);
	transport->ops->write(transport, body);
	httpresponse_end(x);
}

void
httpresponse_begin(HttpExchange *x, int status, const char *content_type)
{
	Assert(!x->has_begun);
	httpresponse_add_field(x, "content-type", bytes_from_cstr(content_type));
	x->has_begun = true;
	x->transport->ops->respond(x->transport, status, x->fields, x->nfields, -1);
}

void
httpresponse_begin_websocket(HttpExchange *x)
{
	Assert(!x->has_begun && x->head->is_websocket);
	x->has_begun = true;
	x->transport->ops->respond(x->transport, 101, NULL, 0, -1);
}

void
httpresponse_write(HttpExchange *x, Bytes data)
{
	Assert(x->has_begun && !x->is_finished);
	x->transport->ops->write(x->transport, data);
}

void
httpresponse_end(HttpExchange *x)
{
	Assert(x->has_begun && !x->is_finished);
	x->is_finished = true;
	x->transport->ops->end(x->transport);
}

/*
 * Pages that only show something accept GET and HEAD; for HEAD the transport
 * leaves out the body.  Returns false if the request was answered with 405.
 */
bool
httpresponse_require_get(HttpExchange *x)
{
	if (bytes_equal_cstr(x->head->method, "GET") ||
		bytes_equal_cstr(x->head->method, "HEAD"))
		return true;
	httpresponse_add_field(x, "allow", BYTES_LITERAL("GET"));
	httpresponse_send(x, 405, CONTENT_TEXT,
					  BYTES_LITERAL("Method Not Allowed\n"));
	return false;
}
