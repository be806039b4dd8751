/*
 * fuzz_jwt.c
 *    Any bytes as a token, and as the header or the claims of a signed one.
 *
 * The first byte says which: T, H or C.  Without a good signature the checks of
 * claims would never be reached.  An accepted token must have a name that a
 * user may have, and a token made of it must say the same.
 *
 * An HMAC never reaches libjwt.  So E checks the bytes as a token with a
 * random ES256 key, which must refuse them.  The claims of C are also signed
 * with that key, and libjwt must then accept them.
 */
#include "server.h"

/* system */
#include <sys/mman.h>
#include <unistd.h>

/* libraries */
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

/* lib and utils */
#include "lib/base64.h"
#include "lib/utf8.h"

/* this layer and below */
#include "authn/fingerprint.h"
#include "authn/jwt/token_jwt.h"
#include "common/jws.h"

/* this directory */
#include "fuzz.h"

#define SECRET "0123456789abcdef0123456789abcdef"
#define NOW INT64_C(1700000000)

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static JwtProvider *
open_provider(void)
{
	int fd = memfd_create("hmac.key", 0);
	char setting[128];
	char text[256];
	JwtProvider *provider;

	require(write(fd, SECRET, strlen(SECRET)) == (ssize_t) strlen(SECRET));
	snprintf(setting, sizeof(setting),
			 "jwt,priv-key=/proc/self/fd/%d,sign-method=HS256", fd);
	provider = token_jwt_open(setting, text, sizeof(text));
	require(provider != NULL);
	close(fd);
	return provider;
}

static void
put_base64(Buf *token, Bytes part)
{
	char *out = (char *) buf_reserve(token, BASE64_CHARS(part.len) + 1);

	token->len += base64_encode(BASE64_URL, part, out);
}

static void
make_token(Buf *token, Bytes header, Bytes claims)
{
	uint8_t mac[32];

	put_base64(token, header);
	buf_put_u8(token, '.');
	put_base64(token, claims);
	HMAC(EVP_sha256(), SECRET, (int) strlen(SECRET), token->data, token->len,
		 mac, NULL);
	buf_put_u8(token, '.');
	put_base64(token, bytes_make(mac, sizeof(mac)));
}

static void
check_claims(JwtProvider *provider, const JwtClaims *claims)
{
	const uint8_t *user = (const uint8_t *) claims->user;
	JwtClaims again;
	Buf token;
	const char *why;

	require(claims->user_len > 0 && claims->user_len <= AUTH_MAX_NAME_BYTES);
	require(memchr(user, '\0', claims->user_len) == NULL);
	for (size_t i = 0, n; i < claims->user_len; i += n)
	{
		n = utf8_sequence(user + i, claims->user_len - i);
		require(n > 0);
	}
	require(claims->revision <= INT64_MAX && claims->expires_s > NOW);
	buf_init(&token, NULL);
	require(token_jwt_sign(provider, bytes_make(user, claims->user_len),
						   &(JwtLogin) {.revision = claims->revision}, NOW,
						   &token, &why));
	require(token.len <= TOKEN_JWT_MAX_BYTES);
	require(token_jwt_verify(provider, buf_bytes(&token), NOW, &again, &why));
	require(again.revision == claims->revision &&
			again.user_len == claims->user_len &&
			memcmp(again.user, claims->user, claims->user_len) == 0);
	buf_free(&token);
}

/* A random private key for ES256, which is generated once. */
static const Jwk *
es256_key(void)
{
	static Jwk *key;

	if (key == NULL)
	{
		EVP_PKEY *pkey = EVP_EC_gen("P-256");

		key = jwk_from_pkey(pkey, true);
		EVP_PKEY_free(pkey);
	}
	return key;
}

/* Is the token accepted with that key?  The server and modules must agree. */
static bool
is_accepted(Bytes token)
{
	const JwsAlg *alg = jws_alg_find("ES256");
	const Jwk *keys[] = {es256_key(), NULL};
	uint32_t signer;
	Jws jws;
	const bool is_valid =
		jws_parse_verified(&jws, token, alg, keys, &signer) == NULL;

	jws_free(&jws);
	require(is_valid ==
			(jws_parse(&jws, (const char *) token.data, token.len) == NULL &&
			 jws_verify(&jws, alg, keys[0])));
	jws_free(&jws);
	return is_valid;
}

/* Take the claims past the signature check, to libjwt. */
static void
check_authentic(Bytes text)
{
	json_t *claims = json_loadb((const char *) text.data, text.len, 0, NULL);
	char *token = jws_sign(claims, jws_alg_find("ES256"), es256_key(), NULL);

	if (token != NULL && strlen(token) <= JWS_MAX_BYTES)
		require(is_accepted(bytes_from_cstr(token)));
	free(token);
	json_decref(claims);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static JwtProvider *provider;
	Bytes rest;
	CredentialInfo credential;
	bool is_safe;
	JwtClaims claims;
	Buf token;
	const char *why;

	if (size == 0)
		return 0;
	if (provider == NULL)
		provider = open_provider();
	rest = bytes_make(data + 1, size - 1);
	if (data[0] == 'E')
	{
		require(!is_accepted(rest));
		return 0;
	}
	if (data[0] == 'C')
		check_authentic(rest);
	buf_init(&token, NULL);
	if (data[0] == 'C')
		make_token(&token, BYTES_LITERAL("{\"alg\":\"HS256\"}"), rest);
	else if (data[0] == 'H')
		make_token(&token, rest,
				   BYTES_LITERAL("{\"revision\":7,\"username\":\"alice\"}"));
	else
		buf_append(&token, rest.data, rest.len);
	credential = fingerprint_token(buf_bytes(&token));
	is_safe = fingerprint_is_safe(buf_bytes(&token));
	(void) fingerprint_is_jwt(buf_bytes(&token));
	(void) token_jwt_names_cluster(buf_bytes(&token), 1);
	if (token_jwt_verify(provider, buf_bytes(&token), NOW, &claims, &why))
	{
		check_claims(provider, &claims);
		require(is_safe);
		/* REVOKE TOKEN SECRET must find the fingerprint that requests have */
		require(memcmp(credential.fingerprint,
					   fingerprint_jwt(buf_bytes(&token)).fingerprint,
					   CREDENTIAL_FINGERPRINT_BYTES) == 0);
	}
	else
		require(why != NULL);
	buf_free(&token);
	return 0;
}
