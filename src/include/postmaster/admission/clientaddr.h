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

extern HbaOrigin clientaddr_origin(const Listener *listener,
								   const struct sockaddr_storage *peer);
/* the same IPv4 address, or the same IPv6 network of 64 bits? */
extern bool clientaddr_is_same(const uint8_t a[16], const uint8_t b[16]);
/* Unix sockets and load_balancers have no limits by address */
extern bool clientaddr_is_exempt(const HbaOrigin *origin);
/* is load_balancers well formed? */
extern bool clientaddr_check_setting(char *error, size_t error_size);

#endif /* POSTMASTER_ADMISSION_CLIENTADDR_H */
