/*
 * key.c
 *    Reads the public keys of an issuer (JWK, RFC 7517).
 *
 * Shared secrets (the key type "oct") are not read.
 */

/* system */
#include <string.h>

/* libraries */
#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/params.h>

#include "key.h"

typedef struct Curve
{
	const char *name; /* "crv" */
	const char *kty;
	const char *openssl_type;
	size_t bytes; /* of a coordinate */
} Curve;

static const Curve curves[] = {
	{"P-256", "EC", "EC", 32},	   {"P-384", "EC", "EC", 48},
	{"P-521", "EC", "EC", 66},	   {"Ed25519", "OKP", "ED25519", 32},
	{"Ed448", "OKP", "ED448", 57},
};

#define N(array) (sizeof(array) / sizeof((array)[0]))

static const char *text_of(const json_t *jwk, const char *member);
static const char *purpose_fault(const json_t *jwk);
static EVP_PKEY *read_rsa(const json_t *jwk);
static EVP_PKEY *read_point(const json_t *jwk, const Curve *curve);
static bool read_number(const json_t *jwk, const char *member, uint8_t *out,
						size_t *bytes);
static EVP_PKEY *make_pkey(const char *openssl_type, OSSL_PARAM *params);

/*
 * Make a key from a JWK.  Returns NULL, or the reason why the key cannot be
 * used.
 */
const char *
key_read(Key *key, json_t *jwk)
{
	const char *kty = text_of(jwk, "kty");
	const char *crv = text_of(jwk, "crv");
	const char *fault = purpose_fault(jwk);
	bool is_rsa = strcmp(kty, "RSA") == 0;
	bool is_known = is_rsa;
	EVP_PKEY *pkey;

	*key = (Key) {.jwk = NULL};
	if (fault != NULL)
		return fault;
	pkey = is_rsa ? read_rsa(jwk) : NULL;
	for (const Curve *curve = curves; curve < curves + N(curves); curve++)
	{
		if (strcmp(kty, curve->kty) == 0 && strcmp(crv, curve->name) == 0)
		{
			is_known = true;
			pkey = read_point(jwk, curve);
		}
	}
	ERR_clear_error();
	if (!is_known)
		return "its type is unknown";
	key->jwk = pkey == NULL ? NULL : jwk_from_pkey(pkey, false);
	EVP_PKEY_free(pkey);
	if (key->jwk == NULL)
		return "its numbers are malformed";
	if (is_rsa && !jwk_fits(key->jwk, jws_alg_find("RS256"), NULL, 0))
	{
		key_free(key);
		return "it has fewer than 2048 or more than 8192 bits";
	}
	key->json = json_incref(jwk);
	return NULL;
}

void
key_free(Key *key)
{
	jwk_free(key->jwk);
	json_decref(key->json);
	*key = (Key) {.jwk = NULL};
}

bool
key_fits(const Key *key, const JwsAlg *alg, const char *kid)
{
	const char *own_alg = text_of(key->json, "alg");

	return (own_alg[0] == '\0' || strcmp(own_alg, jws_alg_name(alg)) == 0) &&
		   (kid == NULL || strcmp(text_of(key->json, "kid"), kid) == 0) &&
		   jwk_fits(key->jwk, alg, NULL, 0);
}

/* "" if the key has no such member, or it is no string. */
static const char *
text_of(const json_t *jwk, const char *member)
{
	const char *text = json_string_value(json_object_get(jwk, member));

	return text == NULL ? "" : text;
}

/*
 * RFC 7517, sections 4.2 and 4.3: is the key there to verify signatures?  NULL:
 * yes.  A SPIFFE bundle marks its keys for tokens with "jwt-svid".
 */
static const char *
purpose_fault(const json_t *jwk)
{
	const json_t *operations = json_object_get(jwk, "key_ops");
	bool is_listed = operations == NULL;
	size_t i;
	json_t *operation;

	json_array_foreach (operations, i, operation)
	{
		const char *name = json_string_value(operation);

		is_listed = is_listed || (name != NULL && strcmp(name, "verify") == 0);
	}
	if (is_listed && (json_object_get(jwk, "use") == NULL ||
					  strcmp(text_of(jwk, "use"), "sig") == 0 ||
					  strcmp(text_of(jwk, "use"), "jwt-svid") == 0))
		return NULL;
	return "it is not intended for verifying signatures";
}

static EVP_PKEY *
read_rsa(const json_t *jwk)
{
	uint8_t n[JWK_MAX_RSA_BITS / 8];
	uint8_t e[sizeof(n)];
	size_t n_bytes = sizeof(n);
	size_t e_bytes = sizeof(e);

	if (!read_number(jwk, "n", n, &n_bytes) ||
		!read_number(jwk, "e", e, &e_bytes))
		return NULL;
	return make_pkey(
		"RSA", (OSSL_PARAM[]) {
				   OSSL_PARAM_construct_BN(OSSL_PKEY_PARAM_RSA_N, n, n_bytes),
				   OSSL_PARAM_construct_BN(OSSL_PKEY_PARAM_RSA_E, e, e_bytes),
				   OSSL_PARAM_construct_end()});
}

/*
 * RFC 7518, section 6.2, and RFC 8037, section 2.  An Edwards curve has no y.
 */
static EVP_PKEY *
read_point(const json_t *jwk, const Curve *curve)
{
	const char *x = text_of(jwk, "x");
	const char *y = text_of(jwk, "y");
	bool is_edwards = strcmp(curve->kty, "OKP") == 0;
	uint8_t point[1 + 2 * 66] = {POINT_CONVERSION_UNCOMPRESSED};
	size_t bytes = curve->bytes;

	if (!jose_base64url_decode(x, point + 1, &bytes) || bytes != curve->bytes)
		return NULL;
	if (is_edwards)
		return make_pkey(curve->openssl_type,
						 (OSSL_PARAM[]) {OSSL_PARAM_construct_octet_string(
											 OSSL_PKEY_PARAM_PUB_KEY, point + 1,
											 curve->bytes),
										 OSSL_PARAM_construct_end()});
	if (!jose_base64url_decode(y, point + 1 + bytes, &bytes) ||
		bytes != curve->bytes)
		return NULL;
	return make_pkey(
		curve->openssl_type,
		(OSSL_PARAM[]) {
			OSSL_PARAM_construct_utf8_string(OSSL_PKEY_PARAM_GROUP_NAME,
											 (char *) curve->name, 0),
			OSSL_PARAM_construct_octet_string(OSSL_PKEY_PARAM_PUB_KEY, point,
											  1 + 2 * curve->bytes),
			OSSL_PARAM_construct_end()});
}

/*
 * Read a number into out, in the byte order that OSSL_PARAM wants.  *bytes is
 * the size of out before the call, and that of the number after it.
 */
static bool
read_number(const json_t *jwk, const char *member, uint8_t *out, size_t *bytes)
{
	bool is_read = jose_base64url_decode(text_of(jwk, member), out, bytes);
	int n = is_read ? (int) *bytes : 0;
	BIGNUM *number = n == 0 ? NULL : BN_bin2bn(out, n, NULL);

	is_read = number != NULL && BN_bn2nativepad(number, out, n) == n;
	BN_free(number);
	return is_read;
}

/* NULL if the numbers make no key, such as a point that is not on its curve. */
static EVP_PKEY *
make_pkey(const char *openssl_type, OSSL_PARAM *params)
{
	EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new_from_name(NULL, openssl_type, NULL);
	EVP_PKEY_CTX *check = NULL;
	EVP_PKEY *pkey = NULL;

	if (ctx != NULL && EVP_PKEY_fromdata_init(ctx) > 0 &&
		EVP_PKEY_fromdata(ctx, &pkey, EVP_PKEY_PUBLIC_KEY, params) > 0)
		check = EVP_PKEY_CTX_new_from_pkey(NULL, pkey, NULL);
	if (check == NULL || EVP_PKEY_public_check(check) != 1)
	{
		EVP_PKEY_free(pkey);
		pkey = NULL;
	}
	EVP_PKEY_CTX_free(check);
	EVP_PKEY_CTX_free(ctx);
	return pkey;
}
