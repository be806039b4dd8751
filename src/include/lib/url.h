/*
 * url.h
 *    Splits the URL of a listener or a member into its parts.
 */
#ifndef LIB_URL_H
#define LIB_URL_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/bytes.h"

/* All parts borrow from the parsed text. */
typedef struct Url
{
	bool is_tls;		/* https, unixs or postgresqls */
	bool is_unix;		/* unix or unixs */
	bool is_postgresql; /* postgresql or postgresqls */
	Bytes rest;			/* all that follows "://"; for unix, the socket */

	/* the parts of rest, unless is_unix */
	bool has_brackets;
	Bytes host; /* without the brackets and the zone of an IPv6 address */
	Bytes zone; /* the name of an interface; usually empty */
	Bytes port_text;
	uint16_t port;
	Bytes tail; /* path, query and fragment */
} Url;

typedef enum UrlError
{
	URL_OK,
	URL_NO_SCHEME,
	URL_UNKNOWN_SCHEME,
	URL_NO_SOCKET,
	URL_NO_HOST,
	URL_BAD_BRACKETS, /* empty, not closed, or missing around an IPv6 address */
	URL_NO_PORT,
	URL_BAD_PORT
} UrlError;

/*
 * Parse SCHEME://HOST:PORT[TAIL] or unix[s]://SOCKET.  After an error, *url has
 * the parts that were found before it.
 */
extern UrlError url_parse(Bytes text, Url *url);

/* Parse HOST:PORT[TAIL].  Changes only the fields for these parts. */
extern UrlError url_parse_address(Bytes text, Url *url);

#endif /* LIB_URL_H */
