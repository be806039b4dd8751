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

extern HbaOrigin clientaddr_origin(const Listener *listener,
								   const struct sockaddr_storage *peer);
/* the same IPv4 address, or the same IPv6 network of 64 bits? */
extern bool clientaddr_is_same(const uint8_t a[16], const uint8_t b[16]);
/* must this connection begin with a header of the PROXY protocol? */
extern bool clientaddr_needs_header(const Listener *listener,
									const HbaOrigin *origin);
/* replace a load balancer's address by that of its client */
extern void clientaddr_take_header(HbaOrigin *origin,
								   const ProxyHeader *header);
/* are load_balancers and proxy_protocol_ports well formed? */
extern bool clientaddr_check_setting(char *error, size_t error_size);

#endif /* POSTMASTER_ADMISSION_CLIENTADDR_H */
