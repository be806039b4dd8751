/*
 * jws.h
 *    The functions of common/jose.c for a process without a sandbox.
 *
 * Unlike jws_parse(), they pass no forged token to a JSON parser.
 */
#ifndef COMMON_JWS_H
#define COMMON_JWS_H

#include "claviger/jose.h"
#include "lib/bytes.h"

#define JWS_BAD_SIGNATURE "the signature does not match any known key"

typedef enum JwsPart
{
	JWS_HEADER,
	JWS_CLAIMS,
	JWS_SIGNATURE,
	JWS_PARTS
} JwsPart;

/*
 * Verify a token with one of the keys, whose list ends with NULL, and only then
 * parse it.  Returns NULL and the key's index in *signer, or a constant text
 * that says why the token is refused.  The caller calls jws_free() in both
 * cases, and must check that jws->claims is not NULL.
 */
extern const char *jws_parse_verified(Jws *jws, Bytes token, const JwsAlg *alg,
									  const Jwk *const *keys, uint32_t *signer);

/* Does the token have three parts, of which this one contains the text? */
extern bool jws_part_contains(Bytes token, JwsPart part, const char *text);

#endif /* COMMON_JWS_H */
