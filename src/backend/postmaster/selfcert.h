/*
 * selfcert.h
 *    The server's own certificate when auto_tls is on and none is given.
 */
#ifndef POSTMASTER_SELFCERT_H
#define POSTMASTER_SELFCERT_H

#include <stdbool.h>
#include <stddef.h>

#include "net/listen.h"

/*
 * Make the files for the hosts of these listeners unless they are there.  False
 * with a line in error.  Does nothing if the settings do not ask for it.
 */
extern bool selfcert_prepare(const Listener *listeners, int n, char *error,
							 size_t error_size);

/* cert_file and key_file, or the files made here; both end with the process */
extern const char *selfcert_cert_file(void);
extern const char *selfcert_key_file(void);

#endif /* POSTMASTER_SELFCERT_H */
