/*
 * proxyheader.h
 *    Parses the header of the PROXY protocol, versions 1 and 2.
 */
#ifndef NET_PROXYHEADER_H
#define NET_PROXYHEADER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* the longest line of version 1; version 2 has its addresses within these */
#define PROXY_KEPT_BYTES 107

typedef struct ProxyHeader
{
	/* The header has at least so many further bytes.  0: it is complete. */
	size_t missing_bytes;
	/* If false, the proxy speaks for itself, or its client has no IP address.
	 */
	bool has_client;
	uint8_t address[16]; /* IPv6; IPv4 as ::ffff:a.b.c.d */
	uint16_t port;
} ProxyHeader;

/*
 * Parse the first len bytes of a connection, of which `kept` has the first
 * PROXY_KEPT_BYTES at most.  Returns false if they are malformed.  Begin with
 * len 0, and add at most missing_bytes each time; then nothing behind the
 * header is ever read.
 */
extern bool proxyheader_parse(const uint8_t *kept, size_t len,
							  ProxyHeader *header);

#endif /* NET_PROXYHEADER_H */
