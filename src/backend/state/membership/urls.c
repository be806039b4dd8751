/*
 * urls.c
 *    Lists of URLs, separated by commas, and the form of a peer URL.
 *
 * Apply judges URLs with these functions, so they resolve no names.  The normal
 * form keeps the spelling of each URL, because the ids of the first members are
 * hashes of their URLs and have to be the ones that etcd computes.
 */
#include "server.h"

/* system */
#include <arpa/inet.h>
#include <strings.h>

/* this layer and below */
#include "state/membership/urls.h"

static bool is_peer_address(const Url *url);
static bool parse_ip(Bytes text, struct in6_addr *address);
static bool is_host_name(Bytes text);
static bool list_has_address(Bytes list, const Url *wanted);
static int compare_urls(const void *a, const void *b);
static Bytes trim(Bytes text);
static Bytes skip(Bytes text, size_t n);

/*
 * Take the next non-empty item from the front of the list.  Returns false at
 * the end.
 */
bool
urls_next(Bytes *list, Bytes *item)
{
	while (list->len > 0)
	{
		const uint8_t *comma = bytes_find(*list, ',');
		size_t n = comma ? (size_t) (comma - list->data) : list->len;

		*item = trim(bytes_make(list->data, n));
		*list = skip(*list, comma ? n + 1 : n);
		if (item->len > 0)
			return true;
	}
	return false;
}

/* A peer URL has no user, path or query, and its port is a number. */
bool
urls_parse_peer(Bytes text, Url *url)
{
	if (text.len > URL_MAX_BYTES || url_parse(text, url) != URL_OK ||
		url->is_postgresql)
		return false;
	/* as in etcd, the socket of a peer has a name of the form HOST:PORT */
	if (url->is_unix && url_parse_address(url->rest, url) != URL_OK)
		return false;
	return is_peer_address(url);
}

bool
urls_parse_address(Bytes text, Url *url)
{
	*url = (Url) {0};
	return url_parse_address(text, url) == URL_OK && is_peer_address(url);
}

/*
 * Append the peer URLs sorted and without duplicates.  Returns false if the
 * list is empty, too long or invalid.
 */
bool
urls_normalize(Bytes list, Buf *out)
{
	Bytes items[URLS_MAX];
	Bytes item;
	Url url;
	size_t n = 0;

	while (urls_next(&list, &item))
	{
		if (n == URLS_MAX || !urls_parse_peer(item, &url))
			return false;
		items[n++] = item;
	}
	qsort(items, n, sizeof(items[0]), compare_urls);
	for (size_t i = 0; i < n; i++)
	{
		if (i > 0 && bytes_equal(items[i - 1], items[i]))
			continue;
		if (i > 0)
			buf_put_u8(out, ',');
		buf_append(out, items[i].data, items[i].len);
	}
	return n > 0;
}

/* Names are compared without regard to case, and IP addresses by value. */
bool
urls_have_same_address(const Url *a, const Url *b)
{
	struct in6_addr one;
	struct in6_addr other;

	if (a->is_unix != b->is_unix || a->port != b->port)
		return false;
	if (!a->is_unix && parse_ip(a->host, &one) && parse_ip(b->host, &other))
		return IN6_ARE_ADDR_EQUAL(&one, &other) &&
			   bytes_equal(a->zone, b->zone);
	return a->host.len == b->host.len &&
		   strncasecmp((const char *) a->host.data, (const char *) b->host.data,
					   a->host.len) == 0;
}

/* Do the lists share a host and port? http and https count as the same. */
bool
urls_overlap(Bytes a, Bytes b)
{
	Bytes item;
	Url url;

	while (urls_next(&a, &item))
	{
		if (urls_parse_peer(item, &url) && list_has_address(b, &url))
			return true;
	}
	return false;
}

/* A name, an IPv4 address, [IPV6] or [IPV6%25ZONE], and no path. */
static bool
is_peer_address(const Url *url)
{
	struct in6_addr unused;

	if (url->tail.len > 0)
		return false;
	if (!url->has_brackets)
		return is_host_name(url->host);
	return (url->zone.len == 0 || is_host_name(url->zone)) &&
		   bytes_find(url->host, ':') != NULL && parse_ip(url->host, &unused);
}

/* An IPv4 address is returned in its IPv6 form, ::ffff:10.0.0.1. */
static bool
parse_ip(Bytes text, struct in6_addr *address)
{
	char copy[INET6_ADDRSTRLEN] = "";

	if (text.len >= sizeof(copy))
		return false;
	memcpy(copy, text.data, text.len);
	*address = (struct in6_addr) {.s6_addr = {[10] = 0xff, [11] = 0xff}};
	return strlen(copy) == text.len &&
		   (inet_pton(AF_INET, copy, &address->s6_addr[12]) == 1 ||
			inet_pton(AF_INET6, copy, address) == 1);
}

/* An IPv4 address passes as a name.  isalnum() would depend on the locale. */
static bool
is_host_name(Bytes text)
{
	for (size_t i = 0; i < text.len; i++)
	{
		uint8_t c = text.data[i];

		if (!(c >= 'a' && c <= 'z') && !(c >= 'A' && c <= 'Z') &&
			!(c >= '0' && c <= '9') && c != '.' && c != '-' && c != '_')
			return false;
	}
	return text.len > 0;
}

static bool
list_has_address(Bytes list, const Url *wanted)
{
	Bytes item;
	Url url;

	while (urls_next(&list, &item))
	{
		if (urls_parse_peer(item, &url) && urls_have_same_address(&url, wanted))
			return true;
	}
	return false;
}

static int
compare_urls(const void *a, const void *b)
{
	return bytes_compare(*(const Bytes *) a, *(const Bytes *) b);
}

static Bytes
trim(Bytes text)
{
	static const char spaces[] = {' ', '\t', '\r', '\n'};

	while (text.len > 0 && memchr(spaces, text.data[0], sizeof(spaces)))
		text = skip(text, 1);
	while (text.len > 0 &&
		   memchr(spaces, text.data[text.len - 1], sizeof(spaces)))
		text.len--;
	return text;
}

static Bytes
skip(Bytes text, size_t n)
{
	Assert(n <= text.len);
	return bytes_make(text.data + n, text.len - n);
}
