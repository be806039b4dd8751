/*
 * backend.h
 *    The process of one client connection.
 */
#ifndef SESSION_BACKEND_H
#define SESSION_BACKEND_H

#include <stdbool.h>
#include <stdint.h>

#include "net/listen.h"
#include "net/tls/tls.h"

typedef struct BackendStart
{
	int fd;			  /* accepted socket */
	const char *peer; /* address and port of the client */
	int slot;
	int death_fd;				/* its end of file: the postmaster is gone */
	TlsContext *tls;			/* NULL: plain */
	bool is_plain_too;			/* with tls: the client may do without */
	bool is_loopback;			/* the address of the listener */
	uint64_t reload_generation; /* of the settings */
	uint64_t certificate_generation; /* of tls */
	uint64_t trust_version;			 /* published_version() of its CAs */
	ListenerUse use;
} BackendStart;

/* Serve one client connection from its start to its end. */
extern void BackendMain(const BackendStart *start) __attribute__((noreturn));

#endif /* SESSION_BACKEND_H */
