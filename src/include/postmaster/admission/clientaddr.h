/*
 * clientaddr.h
 *    The source address of a connection, as admission counts it.
 */
#ifndef POSTMASTER_ADMISSION_CLIENTADDR_H
#define POSTMASTER_ADMISSION_CLIENTADDR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>

#include "authn/hba/hba.h"
#include "net/listen.h"
#include "net/proxyheader.h"

/* where a connection without a backend comes from */
typedef struct ClientAddr
{
	HbaOrigin origin;
	bool awaits_header;	 /* of the PROXY protocol, which replaces the origin */
	uint32_t header_len; /* received so far; may exceed the array */
	uint8_t header[PROXY_KEPT_BYTES];
} ClientAddr;

extern void clientaddr_init(ClientAddr *client, const Listener *listener,
							const struct sockaddr_storage *peer);
/*
 * Receive more of the header, and nothing behind it.  Returns false if the
 * header is malformed or the connection has ended.
 */
extern bool clientaddr_read_header(ClientAddr *client, int fd);
/* Equal for one IPv4 address or IPv6 network of 64 bits, and never 0. */
extern uint64_t clientaddr_key(const HbaOrigin *origin);
/* are load_balancers and proxy_protocol_ports well formed? */
extern bool clientaddr_check_setting(char *error, size_t error_size);

#endif /* POSTMASTER_ADMISSION_CLIENTADDR_H */
