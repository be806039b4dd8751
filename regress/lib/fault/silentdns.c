/*
 * silentdns.c
 *    Simulates a name server that does not respond.
 *
 * For tests, as LD_PRELOAD.  A lookup never returns.
 */
#define _GNU_SOURCE

/* system */
#include <netdb.h>
#include <unistd.h>

/* Block the calling thread. */
int
getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
			struct addrinfo **result)
{
	for (;;)
		pause();
}
