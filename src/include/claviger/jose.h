/*
 * claviger/jose.h
 *    Signed JSON Web Tokens (JWS, RFC 7515), for the server and for modules.
 *
 * These functions check the form, the header and the signature of a token.  The
 * caller chooses the algorithm and the key, and checks the claims.  They do no
 * I/O.  A module that uses them links jansson and libcrypto.
 */
#ifndef CLAVIGER_JOSE_H
#define CLAVIGER_JOSE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <jansson.h>
#include <openssl/types.h>

/* A longer token is refused before any of it is read. */
#define JWS_MAX_BYTES (32 * 1024)

/* RFC 7518, 3.3; the upper limit bounds the time of a verification */
#define JWK_MIN_RSA_BITS 2048
#define JWK_MAX_RSA_BITS 8192

/*
 * Decode base64url without padding into out, which has room for *len bytes, and
 * set *len.  Returns false unless text is the only encoding of its bytes.
 */
extern bool jose_base64url_decode(const char *text, uint8_t *out, size_t *len);

/* ---- algorithms ---- */

typedef struct JwsAlg JwsAlg;

/* Returns NULL for an unknown name, for "none", and for NULL.  Case counts. */
extern const JwsAlg *jws_alg_find(const char *name);
extern const char *jws_alg_name(const JwsAlg *alg);
extern bool jws_alg_is_hmac(const JwsAlg *alg);

/* ---- keys ---- */

typedef struct Jwk Jwk;

/*
 * Make a key that verifies, and that also signs if is_private.  The key takes a
 * reference of its own to pkey.  Returns NULL if OpenSSL cannot encode pkey.
 */
extern Jwk *jwk_from_pkey(EVP_PKEY *pkey, bool is_private);

/* Make a key for the HS algorithms from a copy of the secret. */
extern Jwk *jwk_from_secret(const void *secret, size_t len);

/* Wipes secrets.  The key may be NULL. */
extern void jwk_free(Jwk *key);

/*
 * Has the key the type, size and curve that alg needs?  If not, reason gets a
 * text such as "a key of type EC, but RS256 needs RSA".  reason_size may be 0.
 */
extern bool jwk_fits(const Jwk *key, const JwsAlg *alg, char *reason,
					 size_t reason_size);

/* ---- tokens ---- */

typedef struct Jws
{
	/* for the caller; only jws_verify() shows that they can be trusted */
	bool is_jws;		   /* false: the text is a token of another kind */
	bool has_big_integers; /* beyond 64 bits; they have become real numbers */
	json_t *header;
	json_t *claims;	 /* NULL unless an object with unique names */
	const char *alg; /* of the header; NULL unless a string */
	const char *kid; /* likewise */

	/* private */
	char *text;
	size_t text_bytes;
	size_t signed_bytes; /* header, dot and claims */
	uint8_t *signature;
	size_t signature_bytes;
} Jws;

/*
 * Decode a token without verifying it.  Returns NULL, or a constant text that
 * says why the token is malformed.  The caller calls jws_free() in both cases.
 */
extern const char *jws_parse(Jws *jws, const char *text, size_t len);
extern void jws_free(Jws *jws);

/* Returns NULL, or a constant text that says why the header is refused. */
extern const char *jws_check_header(const Jws *jws, const JwsAlg *alg);

/*
 * Was the token signed with this algorithm and key?  Also returns false if
 * jws_check_header() or jwk_fits() fails.
 */
extern bool jws_verify(const Jws *jws, const JwsAlg *alg, const Jwk *key);

/*
 * Make a token; kid may be NULL.  The caller frees the result with free().
 * Returns NULL if the key cannot sign with this algorithm.
 */
extern char *jws_sign(const json_t *claims, const JwsAlg *alg, const Jwk *key,
					  const char *kid);

#endif /* CLAVIGER_JOSE_H */
