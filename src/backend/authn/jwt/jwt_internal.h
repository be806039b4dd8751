/*
 * jwt_internal.h
 *    What the files of JSON Web Tokens share: options and keys.
 *
 * One thread uses them, like the provider (authn/jwt/token_jwt.h).
 */
#ifndef AUTHN_JWT_JWT_INTERNAL_H
#define AUTHN_JWT_JWT_INTERNAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "authn/jwt/token_jwt.h"
#include "claviger/jose.h"

#define TOKEN_JWT_KID_CHARS 16
/* room for a certificate chain or a few keys */
#define TOKEN_JWT_MAX_FILE_BYTES ((size_t) 64 * 1024)

/* the options of auth_token; the strings point into the parsed setting */
typedef struct JwtOptions
{
	const JwsAlg *alg;	 /* the option sign-method */
	const char *pub_key; /* file names; NULL: not given */
	const char *priv_key;
	int64_t ttl_sec;
} JwtOptions;

/*
 * Read the options; cuts the setting into pieces.  On failure returns false
 * with the reason in text; otherwise text holds a warning or is empty.
 */
extern bool token_jwt_parse_options(char *setting, JwtOptions *options,
									char *text, size_t text_size);

typedef struct JwtKey
{
	Jwk *jwk;
	EVP_PKEY *pkey; /* belongs to jwk; NULL: a secret */
	char kid[TOKEN_JWT_KID_CHARS + 1];
} JwtKey;

typedef struct JwtKeys
{
	JwtKey keys[TOKEN_JWT_MAX_KEYS]; /* for verifying */
	uint32_t nkeys;
	Jwk *private_key;	 /* NULL: verify only */
	uint32_t private_at; /* index of its public key in keys */

	/* NULL, or an HMAC secret without its line end, to explain a refusal */
	Jwk *stripped_secret;
} JwtKeys;

/*
 * Read the files that the options name, and check that each key fits the alg.
 * On failure returns false with option, file and reason in error, and keys
 * empty.
 */
extern bool token_jwt_load_keys(const JwtOptions *options, JwtKeys *keys,
								char *error, size_t error_size);
extern void token_jwt_unload_keys(JwtKeys *keys);

#endif /* AUTHN_JWT_JWT_INTERNAL_H */
