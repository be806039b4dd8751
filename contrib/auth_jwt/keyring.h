/*
 * keyring.h
 *	  The issuer's keys, kept up to date.
 */
#ifndef KEYRING_H
#define KEYRING_H

#include "key.h"
#include "token.h"

/*
 * Look at the settings jwks_file, jwks_url, issuer and those that go with them.  Returns false after
 * clav_log() if they are wrong, or if the file has no keys.
 */
extern bool keyring_start(void);

/*
 * Read the keys again if it is time, and have all clients checked again if one was removed.
 * Returns when to call again, in milliseconds.
 */
extern int64_t keyring_refresh(void);

/*
 * Has the issuer signed this token?  CLAV_OK or CLAV_REFUSED; CLAV_UNAVAILABLE if the keys
 * cannot be read.  The last two after clav_log().  Asks the issuer if the key is unknown.
 */
extern ClavResult keyring_verify(const Token *token, const Algorithm *algorithm);

#endif							/* KEYRING_H */
