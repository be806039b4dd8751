/*
 * binding.c
 *    Which members does a peer's certificate name?
 *
 * A certificate names a member by one of the member's peer URLs.  Only an
 * administrator changes those, and no two members have the same.
 *
 * A peer URI, the alternative name claviger-peer://HOST:PORT, names exactly one
 * URL.  A certificate without a peer URI names all URLs of its hosts.
 */
#include "server.h"

/* this layer and below */
#include "binding.h"
#include "net/listen.h"
#include "net/tls/tls.h"
#include "raftworker/transport/peer.h"
#include "state/membership/urls.h"

#define URI_PREFIX "URI:" PEER_URI_SCHEME "://"

static bool has_uri(const Conn *conn, const char *address);
static bool is_same_address(Bytes named, const char *address);

/* False also if the other side has no verified certificate. */
bool
binding_has_peer_uri(const Conn *conn)
{
	return has_uri(conn, NULL);
}

/*
 * Does the other side's verified certificate name one of these peer URLs, which
 * are separated by commas?  The URL of a Unix socket has no host to compare.
 */
bool
binding_names_member(const Conn *conn, const char *urls)
{
	struct x509_st *cert = conn_verified_certificate(conn);
	bool is_by_uri = binding_has_peer_uri(conn);

	Assert(cert != NULL);
	while (*urls != '\0')
	{
		size_t len = strcspn(urls, ",");
		ListenUrl url;

		if (listen_parse_url(urls, len, LISTENER_FOR_ALL, &url) &&
			(is_by_uri ?
				 has_uri(conn, strstr(url.text, "://") + strlen("://")) :
				 url.is_unix || tls_certificate_has_host(cert, url.host)))
			return true;
		urls += len + (urls[len] == ',');
	}
	return false;
}

/* Has the certificate the peer URI of this HOST:PORT?  NULL means any. */
static bool
has_uri(const Conn *conn, const char *address)
{
	const size_t skip = strlen(URI_PREFIX);
	Buf names = {0};
	Cursor cursor;
	Bytes name;
	bool is_found = false;

	conn_certificate_names(conn, &names);
	cursor = cursor_make(buf_bytes(&names));
	while (!is_found && cursor_get_bytes(&cursor, &name))
		is_found =
			bytes_has_prefix(name, URI_PREFIX) &&
			(address == NULL ||
			 is_same_address(bytes_make(name.data + skip, name.len - skip),
							 address));
	buf_free(&names);
	return is_found;
}

/* Compare two HOST:PORT as the list of members does. */
static bool
is_same_address(Bytes named, const char *address)
{
	Url one;
	Url other;

	return urls_parse_address(named, &one) &&
		   urls_parse_address(bytes_from_cstr(address), &other) &&
		   urls_have_same_address(&one, &other);
}
