/*
 * token_jwt.h
 *    The token provider "jwt": signed tokens that carry the name of their user.
 *
 * Signing and verifying do no I/O; token_jwt_open() and token_jwt_reload() read
 * the key files.  A verified token proves that a key holder wrote its claims.
 * The caller still compares the revision with that of the user's credentials.
 *
 * Only one thread may use a provider: the main thread of the authenticator
 * does.
 *
 * claviger/jose.h does the signatures.  doc/internals/design/jwt.md explains
 * the checks, and how keys are exchanged.
 */
#ifndef AUTHN_JWT_TOKEN_JWT_H
#define AUTHN_JWT_TOKEN_JWT_H

#include <stdbool.h>
#include <stdint.h>

#include "authstore/authstore.h"
#include "lib/buf.h"

/* a longer token is refused before any of it is read */
#define TOKEN_JWT_MAX_BYTES 16384
#define TOKEN_JWT_MAX_KEYS 8

typedef struct JwtProvider JwtProvider;

/* what a new token says about its login */
typedef struct JwtLogin
{
	uint64_t revision; /* an auth revision at which the password was current */
	uint64_t position; /* that of the login, if it is later; else 0 */
	uint64_t cluster;  /* TokenIssuer.id; 0: the claim is omitted */
	LoginMethod method;
} JwtLogin;

typedef struct JwtClaims
{
	uint64_t key_id;  /* of the key that has verified the token; never 0 */
	uint64_t cluster; /* as in JwtLogin */
	LoginMethod method;
	bool is_verify_only; /* the provider is, so another server has signed it */
	uint64_t revision;	 /* the one given to token_jwt_sign() */
	uint64_t position;	 /* the auth revision of the login */
	int64_t expires_s;	 /* INT64_MAX: never */
	uint32_t user_len;	 /* 1 to AUTH_MAX_NAME_BYTES */
	char user[AUTH_MAX_NAME_BYTES]; /* UTF-8 without a zero byte */
} JwtClaims;

/*
 * Make a provider from the setting auth_token,
 * "jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=5m".
 *
 * Returns NULL if the setting or a key is wrong; text then names the option,
 * the file and the reason.  Otherwise text holds a warning, or is empty.
 */
extern JwtProvider *token_jwt_open(const char *setting, char *text,
								   size_t text_size);
extern void token_jwt_close(JwtProvider *provider);

/*
 * Read the key files again.  If one of them is wrong, returns false with the
 * reason in error, and the keys stay as they were.
 */
extern bool token_jwt_reload(JwtProvider *provider, char *error,
							 size_t error_size);

/*
 * A number that identifies key i, 0 to TOKEN_JWT_MAX_KEYS - 1, and is no
 * secret; 0: there is no such key.
 */
extern uint64_t token_jwt_key_id(const JwtProvider *provider, uint32_t i);
/* Is the key with this JwtClaims.key_id still configured? */
extern bool token_jwt_has_key(const JwtProvider *provider, uint64_t key_id);

/* The option sign-method, such as "RS256". */
extern const char *token_jwt_alg_name(const JwtProvider *provider);

/* The option ttl, in seconds. */
extern int64_t token_jwt_ttl_s(const JwtProvider *provider);

/* False without a private key: then no user can log in with a password. */
extern bool token_jwt_can_sign(const JwtProvider *provider);

/*
 * Append a token for user to *token.  It expires ttl after now_s, a time in
 * seconds since 1970.  On failure returns false, appends nothing, and points
 * *why to a text that is never freed.
 */
extern bool token_jwt_sign(const JwtProvider *provider, Bytes user,
						   const JwtLogin *login, int64_t now_s, Buf *token,
						   const char **why);

/*
 * Check a token that a client sent.  On failure returns false, and points *why
 * to a text that is never freed.  The text is for the log; the client learns
 * only that the token is invalid.
 */
extern bool token_jwt_verify(const JwtProvider *provider, Bytes token,
							 int64_t now_s, JwtClaims *claims,
							 const char **why);

/* Does the token, which may be forged, claim to be from this cluster? */
extern bool token_jwt_names_cluster(Bytes token, uint64_t cluster);

#endif /* AUTHN_JWT_TOKEN_JWT_H */
