/*
 * origin.c
 *    Which web page has sent a request: the fields Host and Origin.
 */
#include "server.h"

/* system */
#include <arpa/inet.h>
#include <strings.h>

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "protocol/http/origin.h"

static bool urls_have_host(const char *urls, const char *host);

/*
 * Strip the port, and the brackets of an IPv6 address.  The name is not
 * validated.
 */
Bytes
origin_host_name(Bytes host)
{
	const uint8_t *end;

	if (host.len > 0 && host.data[0] == '[')
	{
		end = bytes_find(host, ']');
		return end == NULL ?
				   host :
				   bytes_make(host.data + 1, (size_t) (end - host.data) - 1);
	}
	end = host.len == 0 ? NULL : memrchr(host.data, ':', host.len);
	return end == NULL ? host :
						 bytes_make(host.data, (size_t) (end - host.data));
}

/*
 * Is this host name safe from DNS rebinding?  An empty name is, because
 * browsers always send a host.
 */
bool
origin_is_own_host(Bytes host)
{
	char name[256] = "";
	struct in6_addr address;

	if (host.len == 0)
		return true;
	if (host.len >= sizeof(name))
		return false;
	memcpy(name, host.data, host.len);
	return strcasecmp(name, "localhost") == 0 ||
		   inet_pton(AF_INET, name, &address) == 1 ||
		   inet_pton(AF_INET6, name, &address) == 1 ||
		   urls_have_host(guc_advertise_client_urls, name) ||
		   urls_have_host(guc_listen_client_urls, name) ||
		   urls_have_host(guc_listen_client_http_urls, name) ||
		   urls_have_host(guc_listen_metrics_urls, name) ||
		   urls_have_host(guc_listen_web, name);
}

/*
 * Compare the Origin field with the connection's scheme and the Host field,
 * byte for byte.  Whether Host names this server is a separate check.
 */
bool
origin_is_same(const HttpExchange *x)
{
	const char *scheme = x->transport->conn->is_tls ? "https://" : "http://";
	const Bytes origin = httprequest_field(x, "origin");
	const size_t n = strlen(scheme);

	return bytes_has_prefix(origin, scheme) &&
		   bytes_equal(bytes_make(origin.data + n, origin.len - n),
					   x->head->host);
}

/* Does a list of URLs of the form SCHEME://HOST:PORT contain this host name? */
static bool
urls_have_host(const char *urls, const char *host)
{
	size_t len = strlen(host);

	while ((urls = strstr(urls, "://")) != NULL)
	{
		urls += strlen("://");
		if (strncasecmp(urls, host, len) == 0 && urls[len] == ':')
			return true;
	}
	return false;
}
