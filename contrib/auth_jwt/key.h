/*
 * key.h
 *    Public keys of an issuer (JWK, RFC 7517).
 */
#ifndef KEY_H
#define KEY_H

#include <claviger/jose.h>

typedef struct Key
{
	json_t *json; /* the member of the JWK set */
	Jwk *jwk;
} Key;

/*
 * Make a key of a member of a JWKS.  Returns NULL, or why it verifies no
 * signatures; then there is nothing to free.
 */
extern const char *key_read(Key *key, json_t *jwk);
extern void key_free(Key *key);

/*
 * May this key have signed a token with this algorithm and `kid`?  NULL: it
 * names none.
 */
extern bool key_fits(const Key *key, const JwsAlg *alg, const char *kid);

#endif /* KEY_H */
