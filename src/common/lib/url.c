/*
 * url.c
 *    Splits the URL of a listener or a member into its parts.
 *
 * This file knows the syntax only.  Each caller decides which schemes, which
 * characters in a host, and whether a path is acceptable.
 *
 * Apply judges peer URLs with this parser, so all members must get the same
 * result, whatever their release or locale.  That rules out the parsers of
 * http-parser and libcurl, which also do not know etcd's unix://SOCKET.
 */
#include "server.h"

/* lib and utils */
#include "lib/url.h"

#define SCHEME_END "://"
/* RFC 6874: a URL has the zone of fe80::1%eth0 as %25eth0 */
#define ZONE_START "%25"

static const struct
{
	const char *name;
	Url url;
} schemes[] = {
	{"http", {.is_tls = false}},
	{"https", {.is_tls = true}},
	{"unix", {.is_unix = true}},
	{"unixs", {.is_unix = true, .is_tls = true}},
	{"postgresql", {.is_postgresql = true}},
	{"postgresqls", {.is_postgresql = true, .is_tls = true}},
};

static UrlError parse_ipv6_address(Bytes text, Url *url);
static UrlError parse_port(Bytes text, Url *url);
static bool split(Bytes text, const char *separator, Bytes *before,
				  Bytes *after);

UrlError
url_parse(Bytes text, Url *url)
{
	Bytes scheme;
	Bytes rest;

	*url = (Url) {0};
	if (!split(text, SCHEME_END, &scheme, &rest))
		return URL_NO_SCHEME;
	for (size_t i = 0; i < lengthof(schemes); i++)
	{
		if (!bytes_equal(scheme, bytes_from_cstr(schemes[i].name)))
			continue;
		*url = schemes[i].url;
		url->rest = rest;
		if (url->is_unix)
			return rest.len > 0 ? URL_OK : URL_NO_SOCKET;
		return url_parse_address(rest, url);
	}
	return URL_UNKNOWN_SCHEME;
}

UrlError
url_parse_address(Bytes text, Url *url)
{
	size_t len = 0;
	Bytes port;

	while (len < text.len && memchr("/?#", text.data[len], 3) == NULL)
		len++;
	url->tail = text;
	url->zone = BYTES_EMPTY;
	url->has_brackets = len > 0 && text.data[0] == '[';
	if (len == 0)
		return URL_NO_PORT;
	url->tail = bytes_make(text.data + len, text.len - len);
	if (url->has_brackets)
		return parse_ipv6_address(bytes_make(text.data + 1, len - 1), url);
	if (!split(bytes_make(text.data, len), ":", &url->host, &port))
		return URL_NO_PORT;
	if (bytes_find(port, ':') != NULL)
		return URL_BAD_BRACKETS;
	return url->host.len == 0 ? URL_NO_HOST : parse_port(port, url);
}

/* Parse ADDRESS[%25ZONE]]:PORT, which follows an opening bracket. */
static UrlError
parse_ipv6_address(Bytes text, Url *url)
{
	Bytes rest;
	Bytes address;

	if (!split(text, "]", &url->host, &rest) || url->host.len == 0)
		return URL_BAD_BRACKETS;
	if (!bytes_has_prefix(rest, ":"))
		return URL_NO_PORT;
	if (split(url->host, ZONE_START, &address, &url->zone) && url->zone.len > 0)
		url->host = address;
	return parse_port(bytes_make(rest.data + 1, rest.len - 1), url);
}

static UrlError
parse_port(Bytes text, Url *url)
{
	uint32_t value = 0;

	for (size_t i = 0; i < text.len; i++)
	{
		if (text.data[i] < '0' || text.data[i] > '9')
			return URL_BAD_PORT;
		value = value * 10 + (uint32_t) (text.data[i] - '0');
		if (value > UINT16_MAX)
			return URL_BAD_PORT;
	}
	url->port_text = text;
	url->port = (uint16_t) value;
	return text.len > 0 ? URL_OK : URL_BAD_PORT;
}

/* Split at the first separator.  If there is none, nothing is changed. */
static bool
split(Bytes text, const char *separator, Bytes *before, Bytes *after)
{
	const size_t n = strlen(separator);
	const uint8_t *found =
		text.len < n ? NULL : memmem(text.data, text.len, separator, n);

	if (found == NULL)
		return false;
	*before = bytes_make(text.data, (size_t) (found - text.data));
	*after = bytes_make(found + n, text.len - before->len - n);
	return true;
}
