/*
 * hash.h
 *    Password hashes, as crypt(3) and Argon2 write them.
 */
#ifndef AUTH_FILE_HASH_H
#define AUTH_FILE_HASH_H

#include <claviger/module.h>

/* What is wrong with this hash; NULL: a password can be compared with it. */
extern const char *hash_fault(const char *hash);

/*
 * CLAV_OK: this is the password; CLAV_REFUSED: it is not.  CLAV_UNAVAILABLE
 * after clav_log() if it could not be computed.
 */
extern ClavResult hash_verify(const char *hash, const char *password);

/* Do these two take equally long: are method and cost the same? */
extern bool hash_is_alike(const char *a, const char *b);

#endif /* AUTH_FILE_HASH_H */
