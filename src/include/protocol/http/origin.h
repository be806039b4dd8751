/*
 * origin.h
 *    Which web page has sent a request: the fields Host and Origin.
 */
#ifndef PROTOCOL_HTTP_ORIGIN_H
#define PROTOCOL_HTTP_ORIGIN_H

#include "protocol/http/httprequest.h"

/*
 * The field Host without its port; for "[::1]:2379" the address within the
 * brackets.  The result borrows from host.
 */
extern Bytes origin_host_name(Bytes host);

/*
 * True if no foreign DNS server decides on this name (DNS rebinding): it is
 * localhost, an IP address, or the host of one of the server's URLs.
 */
extern bool origin_is_own_host(Bytes host);

/*
 * Does the field Origin name the scheme, host and port to which the request was
 * sent (RFC 6454, 7)?  False without that field.
 */
extern bool origin_is_same(const HttpExchange *x);

#endif /* PROTOCOL_HTTP_ORIGIN_H */
