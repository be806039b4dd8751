/*
 * guc_url.c
 *    Checks URLs in settings, and handles lists of them.
 *
 * A list from guc_tidy_urls() has no blanks and no URL twice, so other code
 * only has to split it at commas.  net/listen.c finds out whether the server
 * can listen on an address.
 */
#include "server.h"

/* system */
#include <arpa/inet.h>
#include <ctype.h>

/* lib and utils */
#include "lib/buf.h"
#include "lib/url.h"

/* this layer and below */
#include "guc_internal.h"

static void lower_scheme(const char *list, char *end);
static bool list_has(const char *list, const char *url, bool any_scheme);
static const char *address_of(const char *url);
static bool is_any_address(const char *url);
static const char *join(MemContext *mcx, const char *list, const char *url);

/* Port 0 is valid: it lets the system choose. */
const char *
guc_url_problem(const char *url)
{
	static const char *const problems[] = {
		[URL_NO_SCHEME] = "is not a URL (scheme://host:port)",
		[URL_UNKNOWN_SCHEME] =
			"has a scheme other than http, https, unix and unixs",
		[URL_NO_SOCKET] = "names no socket",
		[URL_NO_HOST] = "lacks a host (host:port)",
		[URL_BAD_BRACKETS] = "must have an IPv6 address in brackets",
		[URL_NO_PORT] = "lacks a port (host:port)",
		[URL_BAD_PORT] = "has no valid port",
	};
	Url parts;
	UrlError error = url_parse(bytes_from_cstr(url), &parts);

	if (parts.is_postgresql)
		return problems[URL_UNKNOWN_SCHEME];
	if (parts.is_unix || parts.rest.len == 0)
		return problems[error];
	if (parts.tail.len > 0)
		return "must not contain a path";
	if (strchr(url, '@') != NULL)
		return "must not contain a user name";
	if (error != URL_OK)
		return problems[error];
	if (parts.port_text.len > strlen("65535"))
		return problems[URL_BAD_PORT];
	for (const char *p = url; *p != '\0'; p++)
	{
		if (isspace((unsigned char) *p) || iscntrl((unsigned char) *p))
			return "contains a space";
	}
	return NULL;
}

char *
guc_trim_list(MemContext *mcx, const char *list)
{
	char *trimmed = mcx_strdup(mcx, list);
	char *end = trimmed;

	for (const char *p = list; *p != '\0'; p++)
	{
		size_t nblanks = strspn(p, " \t\r\n");
		bool is_at_edge = end == trimmed || end[-1] == ',' ||
						  p[nblanks] == ',' || p[nblanks] == '\0';

		if (nblanks > 0 && is_at_edge)
			p += nblanks - 1;
		else
			*end++ = *p;
		/* the scheme is in lower case, as in the ids that etcd computes */
		if (end - trimmed > 3 && strncmp(end - 3, "://", 3) == 0)
			lower_scheme(trimmed, end - 3);
	}
	*end = '\0';
	return trimmed;
}

const char *
guc_tidy_urls(MemContext *mcx, const char **list)
{
	char *rest = guc_trim_list(mcx, *list);
	char *url;

	*list = "";
	while ((url = strsep(&rest, ",")) != NULL)
	{
		const char *problem = guc_url_problem(url);

		if (problem != NULL)
			return mcx_printf(mcx, "\"%s\" %s", url, problem);
		*list = join(mcx, *list, url);
	}
	return NULL;
}

bool
guc_urls_have_scheme(const char *list, const char *a, const char *b)
{
	for (const char *url = list; url != NULL;)
	{
		const char *comma = strchr(url, ',');

		if (strncmp(url, a, strlen(a)) == 0 || strncmp(url, b, strlen(b)) == 0)
			return true;
		url = comma == NULL ? NULL : comma + 1;
	}
	return false;
}

const char *
guc_urls_in_common(MemContext *mcx, const char *list, const char *other)
{
	char *rest = mcx_strdup(mcx, list);
	char *url;

	while ((url = strsep(&rest, ",")) != NULL)
	{
		/*
		 * port 0 is never the same: the system chooses a free port each time
		 */
		if (url[0] != '\0' && strcmp(url + strlen(url) - 2, ":0") != 0 &&
			list_has(other, url, true))
			return url;
	}
	return NULL;
}

const char *
guc_urls_to_advertise(MemContext *mcx, const char *list)
{
	const char *advertised = "";
	char *rest = mcx_strdup(mcx, list);
	char *url;

	while ((url = strsep(&rest, ",")) != NULL)
	{
		if (!is_any_address(url))
			advertised = join(mcx, advertised, url);
	}
	return advertised;
}

/* Change the letters that come just before end. */
static void
lower_scheme(const char *list, char *end)
{
	while (end > list && isalpha((unsigned char) *--end))
		*end = (char) tolower((unsigned char) *end);
}

/* any_scheme: compare only what follows the scheme. */
static bool
list_has(const char *list, const char *url, bool any_scheme)
{
	const char *sought = any_scheme ? address_of(url) : url;
	size_t len = strlen(sought);

	for (const char *part = list; part != NULL;)
	{
		const char *end = strchrnul(part, ',');
		const char *found = any_scheme ? address_of(part) : part;

		if (found + len == end && strncmp(found, sought, len) == 0)
			return true;
		part = *end == '\0' ? NULL : end + 1;
	}
	return false;
}

/* The part behind the scheme. */
static const char *
address_of(const char *url)
{
	const char *colon = strstr(url, "://");

	return colon == NULL ? url : colon + 3;
}

/* Is the host 0.0.0.0 or [::], to which no client can connect? */
static bool
is_any_address(const char *url)
{
	Url parts;
	char text[INET6_ADDRSTRLEN];
	struct in_addr v4;
	struct in6_addr v6;

	if (url_parse(bytes_from_cstr(url), &parts) != URL_OK || parts.is_unix)
		return false;
	snprintf(text, sizeof(text), "%.*s", (int) parts.host.len, parts.host.data);
	if (inet_pton(AF_INET, text, &v4) == 1)
		return v4.s_addr == htonl(INADDR_ANY);
	return inet_pton(AF_INET6, text, &v6) == 1 && IN6_IS_ADDR_UNSPECIFIED(&v6);
}

/* Append a URL to the list, unless it is there already. */
static const char *
join(MemContext *mcx, const char *list, const char *url)
{
	if (list[0] == '\0')
		return mcx_strdup(mcx, url);
	return list_has(list, url, false) ? list :
										mcx_printf(mcx, "%s,%s", list, url);
}
