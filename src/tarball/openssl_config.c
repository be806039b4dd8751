/*
 * openssl_config.c
 *    Keeps the tarball's OpenSSL away from the host's configuration file.
 *
 * That file is written for the host's OpenSSL, which may be newer.  An option
 * or provider that the bundled release does not know would stop the program.
 * make-tarball links this file into every program.
 */
#include "server.h"

/* libraries */
#include <openssl/crypto.h>

static void skip_host_config(void) CONSTRUCTOR(2);

/*
 * OpenSSL decides once whether it reads a file, so later requests to load one
 * have no effect.  The same holds for its exit handler, which no program needs.
 */
static void
skip_host_config(void)
{
	if (getenv("OPENSSL_CONF") == NULL)
		(void) OPENSSL_init_crypto(
			OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, NULL);
}
