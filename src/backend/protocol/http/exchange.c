/*
 * exchange.c
 *    What the files that answer an HTTP request need: the response, and the
 *    parameters of the query.
 *
 * Which file answers is decided in route.c.
 */
#include "server.h"

/* this layer and below */
#include "protocol/http/exchange.h"

HttpExchange *
exchange_create(HttpTransport *transport, const HttpHead *head)
{
	MemContext *mcx = mcx_create(transport->mcx, "http exchange");
	HttpExchange *x = mcx_alloc0(mcx, sizeof(*x));
	const Bytes target = head->target;
	const uint8_t *mark = memchr(target.data, '?', target.len);

	x->mcx = mcx;
	x->transport = transport;
	x->head = head;
	x->path = target;
	if (mark != NULL)
	{
		x->path.len = (size_t) (mark - target.data);
		x->query = bytes_make(mark + 1, target.len - x->path.len - 1);
	}
	return x;
}

/* Copies value, but not name. */
void
exchange_add_field(HttpExchange *x, const char *name, Bytes value)
{
	Assert(!x->has_begun && x->nfields < EXCHANGE_MAX_FIELDS);
	x->fields[x->nfields++] =
		(HttpField) {bytes_from_cstr(name), mcx_bytes_dup(x->mcx, value)};
}

/* The whole response in one piece; content_type NULL means no such field. */
void
exchange_respond(HttpExchange *x, int status, const char *content_type,
				 Bytes body)
{
	HttpTransport *transport = x->transport;

	Assert(!x->has_begun);
	if (content_type != NULL)
		exchange_add_field(x, "content-type", bytes_from_cstr(content_type));
	x->has_begun = true;
	transport->ops->respond(transport, status, x->fields, x->nfields,
							(int64_t) body.len);
	transport->ops->write(transport, body);
	exchange_end(x);
}

void
exchange_begin(HttpExchange *x, int status, const char *content_type)
{
	Assert(!x->has_begun);
	exchange_add_field(x, "content-type", bytes_from_cstr(content_type));
	x->has_begun = true;
	x->transport->ops->respond(x->transport, status, x->fields, x->nfields, -1);
}

void
exchange_begin_websocket(HttpExchange *x)
{
	Assert(!x->has_begun && x->head->is_websocket);
	x->has_begun = true;
	x->transport->ops->respond(x->transport, 101, NULL, 0, -1);
}

void
exchange_write(HttpExchange *x, Bytes data)
{
	Assert(x->has_begun && !x->is_finished);
	x->transport->ops->write(x->transport, data);
}

void
exchange_end(HttpExchange *x)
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
exchange_is_read(HttpExchange *x)
{
	if (bytes_equal_cstr(x->head->method, "GET") ||
		bytes_equal_cstr(x->head->method, "HEAD"))
		return true;
	exchange_add_field(x, "allow", BYTES_LITERAL("GET"));
	exchange_respond(x, 405, CONTENT_TEXT,
					 BYTES_LITERAL("Method Not Allowed\n"));
	return false;
}

Bytes
exchange_field(const HttpExchange *x, const char *name)
{
	for (uint32_t i = 0; i < x->head->nfields; i++)
		if (bytes_equal_cstr(x->head->fields[i].name, name))
			return x->head->fields[i].value;
	return BYTES_EMPTY;
}

/*
 * Find the next pair NAME=VALUE, or NAME alone, from *at on, and move *at
 * behind it.  value borrows from the request.
 */
bool
exchange_query_next(const HttpExchange *x, const char *name, size_t *at,
					Bytes *value)
{
	size_t name_len = strlen(name);

	Assert(name_len > 0);
	while (*at < x->query.len)
	{
		const uint8_t *start = x->query.data + *at;
		const uint8_t *end = memchr(start, '&', x->query.len - *at);
		Bytes pair = bytes_make(start, end == NULL ? x->query.len - *at :
													 (size_t) (end - start));

		*at += pair.len + 1;
		if (pair.len < name_len || memcmp(pair.data, name, name_len) != 0)
			continue;
		if (pair.len == name_len)
			*value = BYTES_EMPTY;
		else if (pair.data[name_len] == '=')
			*value =
				bytes_make(pair.data + name_len + 1, pair.len - name_len - 1);
		else
			continue;
		return true;
	}
	return false;
}

bool
exchange_query_has(const HttpExchange *x, const char *name)
{
	size_t at = 0;
	Bytes value;

	return exchange_query_next(x, name, &at, &value);
}
