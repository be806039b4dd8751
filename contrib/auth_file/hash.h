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
 * Returns CLAV_OK if the password matches the hash, else CLAV_REFUSED; or
 * CLAV_UNAVAILABLE, after clav_log(), if the password could not be hashed.
 */
extern ClavResult hash_verify(const char *hash, const char *password);

/* Do these two take equally long: are method and cost the same? */
extern bool hash_is_alike(const char *a, const char *b);

#endif /* AUTH_FILE_HASH_H */
