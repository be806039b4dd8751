/*
 * fetch.h
 *    Fetches the issuer's JWKS over https.
 */
#ifndef FETCH_H
#define FETCH_H

#include <stdbool.h>
#include <stddef.h>

/*
 * Returns false after clav_log() unless jwks_url, or else issuer, is an https
 * URL.
 */
extern bool fetch_check_settings(void);

/*
 * The text at jwks_url, or at the URL that the issuer's discovery document
 * names; the caller frees it.  Blocks for timeout_ms at most.  Returns NULL
 * after clav_log() if a request fails, or if a response is longer than
 * max_bytes.
 */
extern char *fetch_jwks(size_t max_bytes, size_t *bytes);

#endif /* FETCH_H */
