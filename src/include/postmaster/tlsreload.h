/*
 * tlsreload.h
 *    The TLS context of new connections, always by the files as they are.
 *
 * For the postmaster.
 */
#ifndef POSTMASTER_TLSRELOAD_H
#define POSTMASTER_TLSRELOAD_H

#include <stdbool.h>
#include <stddef.h>

#include "net/tls/tls.h"

/*
 * By the settings and files as they are now, without the private key.  NULL and
 * a line in error.
 */
extern TlsContext *tlsreload_load(char *error, size_t error_size);

/*
 * Does key_file hold the key of its certificate?  For a process that neither
 * serves clients nor forks those that do.
 */
extern bool tlsreload_check_key(const TlsContext *tls, char *error,
								size_t error_size);

/* The first load.  Without it there is no TLS, and the rest does nothing. */
extern bool tlsreload_start(char *error, size_t error_size);
extern void tlsreload_stop(void);

/* The private keys in force, for the signer (keystore.h); -1 without TLS. */
extern int tlsreload_keystore_fd(void);
/* in each child */
extern void tlsreload_close_keystore(void);

/* what the next connection gets; NULL without TLS */
extern TlsContext *tlsreload_context(void);

/* to shared memory: the dates of what is in force, and whom it trusts */
extern void tlsreload_publish(void);

/*
 * Load the files again if one of them has changed.  Returns true if there is a
 * new context; the certificates of existing connections must then be checked
 * again.
 */
extern bool tlsreload_if_changed(void);

/*
 * Replace the context if the settings or the files have changed, or if the last
 * attempt has failed.  Returns false with the reason; the old context then
 * stays in force.
 */
extern bool tlsreload_reload(char *reason, size_t size);

/*
 * When it is time, call tlsreload_if_changed() and warn of certificates that
 * expire; see tlsreload_next_ms().
 */
extern bool tlsreload_on_timer(void);

/* ms until tlsreload_on_timer() has something to do; -1: never */
extern int tlsreload_next_ms(void);

#endif /* POSTMASTER_TLSRELOAD_H */
