/*
 * httprequest.c
 *    The path, the header fields and the query of an HTTP request.
 *
 * route.c decides which file responds to the request.
 */
#include "server.h"

/* this layer and below */
#include "protocol/http/httprequest.h"

HttpExchange *
httprequest_create(HttpTransport *transport, const HttpHead *head)
{
	MemContext *mcx = mcx_create(transport->mcx, "http exchange");
	HttpExchange *x = mcx_alloc0(mcx, sizeof(*x));
	const Bytes target = head->target;
	const uint8_t *mark = bytes_find(target, '?');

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

Bytes
httprequest_field(const HttpExchange *x, const char *name)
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
httprequest_query_next(const HttpExchange *x, const char *name, size_t *at,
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
httprequest_query_has(const HttpExchange *x, const char *name)
{
	size_t at = 0;
	Bytes value;

	return httprequest_query_next(x, name, &at, &value);
}
