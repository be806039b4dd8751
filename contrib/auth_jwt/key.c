/*
 * key.c
 *	  Public keys of an issuer (JWK, RFC 7517), and the signatures that they verify.
 *
 * The type of the key decides which algorithms it is good for.  So a token
 * cannot have an RSA key taken for something else by naming another algorithm
 * (RFC 8725, section 3.1).  Algorithms with shared secrets are not among those
 * here.
 */

/* system */
#include <string.h>

/* libraries */
#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/params.h>
#include <openssl/rsa.h>

#include "key.h"

/* RFC 7518, section 3.3, and what can be verified in less than a millisecond */
#define MIN_RSA_BITS 2048
#define MAX_RSA_BITS 8192

enum
{
	RSA_KEY = 1,
	P256 = 2,
	P384 = 4,
	P521 = 8,
	ED25519 = 16,
	ED448 = 32
};

typedef struct Curve
{
	const char *name;			/* "crv" */
	const char *kty;
	const char *openssl_type;
	unsigned	type;
	size_t		bytes;			/* of a coordinate */
} Curve;

static const Curve curves[] = {
	{"P-256", "EC", "EC", P256, 32},
	{"P-384", "EC", "EC", P384, 48},
	{"P-521", "EC", "EC", P521, 66},
	{"Ed25519", "OKP", "ED25519", ED25519, 32},
	{"Ed448", "OKP", "ED448", ED448, 57},
};

struct Algorithm
{
	const char *name;			/* "alg" */
	unsigned	types;			/* of keys */
	const char *digest;			/* NULL: part of the signature's own scheme */
	bool		is_pss;
	bool		is_allowed;
};

static Algorithm algorithms[] = {
	{"RS256", RSA_KEY, "SHA256", false, false},
	{"RS384", RSA_KEY, "SHA384", false, false},
	{"RS512", RSA_KEY, "SHA512", false, false},
	{"PS256", RSA_KEY, "SHA256", true, false},
	{"PS384", RSA_KEY, "SHA384", true, false},
	{"PS512", RSA_KEY, "SHA512", true, false},
	{"ES256", P256, "SHA256", false, false},
	{"ES384", P384, "SHA384", false, false},
	{"ES512", P521, "SHA512", false, false},
	{"EdDSA", ED25519 | ED448, NULL, false, false},
};

#define N(array) (sizeof(array) / sizeof((array)[0]))

static Algorithm *find(const char *name);
static const char *text_of(const json_t *jwk, const char *member);
static const char *purpose_fault(const json_t *jwk);
static EVP_PKEY *read_rsa(const json_t *jwk);
static EVP_PKEY *read_point(const json_t *jwk, const Curve *curve);
static bool read_number(const json_t *jwk, const char *member, uint8_t *out, size_t *bytes);
static EVP_PKEY *make_pkey(const char *openssl_type, OSSL_PARAM *params);
static int	der_signature(const Token *token, uint8_t **der);

bool
algorithm_allow(const char *name)
{
	Algorithm  *algorithm = find(name);

	if (algorithm != NULL)
		algorithm->is_allowed = true;
	return algorithm != NULL;
}

const Algorithm *
algorithm_find(const char *name)
{
	const Algorithm *algorithm = find(name);

	return algorithm != NULL && algorithm->is_allowed ? algorithm : NULL;
}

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

	*key = (Key) {.pkey = NULL};
	if (fault != NULL)
		return fault;
	if (strcmp(kty, "RSA") == 0)
	{
		key->type = RSA_KEY;
		key->pkey = read_rsa(jwk);
	}
	for (const Curve *curve = curves; curve < curves + N(curves); curve++)
	{
		if (strcmp(kty, curve->kty) == 0 && strcmp(crv, curve->name) == 0)
		{
			key->type = curve->type;
			key->pkey = read_point(jwk, curve);
		}
	}
	ERR_clear_error();
	if (key->type == 0)
		return "its type is unknown";
	if (key->pkey == NULL)
		return "its numbers are malformed";
	if (key->type == RSA_KEY && (EVP_PKEY_get_bits(key->pkey) < MIN_RSA_BITS ||
								 EVP_PKEY_get_bits(key->pkey) > MAX_RSA_BITS))
	{
		key_free(key);
		return "it has less than 2048 or more than 8192 bits";
	}
	key->jwk = json_incref(jwk);
	return NULL;
}

void
key_free(Key *key)
{
	EVP_PKEY_free(key->pkey);
	json_decref(key->jwk);
	*key = (Key) {.pkey = NULL};
}

bool
key_fits(const Key *key, const Algorithm *algorithm, const char *kid)
{
	const char *own_algorithm = text_of(key->jwk, "alg");

	return (key->type & algorithm->types) != 0 &&
		(own_algorithm[0] == '\0' || strcmp(own_algorithm, algorithm->name) == 0) &&
		(kid == NULL || strcmp(text_of(key->jwk, "kid"), kid) == 0);
}

/* Was the token signed with this key?  A failure of OpenSSL counts as no. */
bool
key_verify(const Key *key, const Algorithm *algorithm, const Token *token)
{
	EVP_MD_CTX *ctx = EVP_MD_CTX_new();
	EVP_PKEY_CTX *options;		/* belongs to ctx */
	uint8_t    *der = NULL;
	const uint8_t *signature = token->signature;
	size_t		signature_bytes = token->signature_bytes;
	bool		is_good;

	/*
	 * RFC 7518, section 3.4: the signature is r and s, each as long as a
	 * coordinate
	 */
	for (const Curve *curve = curves; curve < curves + N(curves); curve++)
	{
		if (curve->type != key->type || strcmp(curve->kty, "EC") != 0)
			continue;
		signature_bytes = signature_bytes != 2 * curve->bytes ? 0 :
			(size_t) der_signature(token, &der);
		signature = der;
	}
	is_good = ctx != NULL && signature_bytes > 0 &&
		EVP_DigestVerifyInit_ex(ctx, &options, algorithm->digest, NULL, NULL, key->pkey,
								NULL) == 1 &&
		(!algorithm->is_pss ||
		 (EVP_PKEY_CTX_set_rsa_padding(options, RSA_PKCS1_PSS_PADDING) > 0 &&
		  EVP_PKEY_CTX_set_rsa_pss_saltlen(options, RSA_PSS_SALTLEN_DIGEST) > 0)) &&
		EVP_DigestVerify(ctx, signature, signature_bytes, (const uint8_t *) token->text,
						 token->signed_bytes) == 1;
	OPENSSL_free(der);
	EVP_MD_CTX_free(ctx);
	ERR_clear_error();
	return is_good;
}

static Algorithm *
find(const char *name)
{
	for (size_t i = 0; i < N(algorithms); i++)
	{
		if (strcmp(algorithms[i].name, name) == 0)
			return &algorithms[i];
	}
	return NULL;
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
	bool		is_listed = operations == NULL;
	size_t		i;
	json_t	   *operation;

	json_array_foreach(operations, i, operation)
	{
		const char *name = json_string_value(operation);

		is_listed = is_listed || (name != NULL && strcmp(name, "verify") == 0);
	}
	if (is_listed && (json_object_get(jwk, "use") == NULL ||
					  strcmp(text_of(jwk, "use"), "sig") == 0 ||
					  strcmp(text_of(jwk, "use"), "jwt-svid") == 0))
		return NULL;
	return "it is not there to verify signatures";
}

static EVP_PKEY *
read_rsa(const json_t *jwk)
{
	uint8_t		n[MAX_RSA_BITS / 8];
	uint8_t		e[sizeof(n)];
	size_t		n_bytes = sizeof(n);
	size_t		e_bytes = sizeof(e);

	if (!read_number(jwk, "n", n, &n_bytes) || !read_number(jwk, "e", e, &e_bytes))
		return NULL;
	return make_pkey("RSA", (OSSL_PARAM[]) {
		OSSL_PARAM_construct_BN(OSSL_PKEY_PARAM_RSA_N, n, n_bytes),
		OSSL_PARAM_construct_BN(OSSL_PKEY_PARAM_RSA_E, e, e_bytes),
		OSSL_PARAM_construct_end()
	});
}

/* RFC 7518, section 6.2, and RFC 8037, section 2.  An Edwards curve has no y. */
static EVP_PKEY *
read_point(const json_t *jwk, const Curve *curve)
{
	const char *x = text_of(jwk, "x");
	const char *y = text_of(jwk, "y");
	bool		is_edwards = strcmp(curve->kty, "OKP") == 0;
	uint8_t		point[1 + 2 * 66] = {POINT_CONVERSION_UNCOMPRESSED};
	ssize_t		bytes = (ssize_t) curve->bytes;

	if (base64url_decode(x, strlen(x), point + 1, curve->bytes) != bytes)
		return NULL;
	if (is_edwards)
		return make_pkey(curve->openssl_type, (OSSL_PARAM[]) {
			OSSL_PARAM_construct_octet_string(OSSL_PKEY_PARAM_PUB_KEY, point + 1, curve->bytes),
			OSSL_PARAM_construct_end()
		});
	if (base64url_decode(y, strlen(y), point + 1 + bytes, curve->bytes) != bytes)
		return NULL;
	return make_pkey(curve->openssl_type, (OSSL_PARAM[]) {
		OSSL_PARAM_construct_utf8_string(OSSL_PKEY_PARAM_GROUP_NAME, (char *) curve->name, 0),
		OSSL_PARAM_construct_octet_string(OSSL_PKEY_PARAM_PUB_KEY, point,
										  1 + 2 * curve->bytes),
		OSSL_PARAM_construct_end()
	});
}

/*
 * Read a number into out, in the byte order that OSSL_PARAM wants.  *bytes is
 * the size of out before the call, and that of the number after it.
 */
static bool
read_number(const json_t *jwk, const char *member, uint8_t *out, size_t *bytes)
{
	const char *text = text_of(jwk, member);
	ssize_t		n = base64url_decode(text, strlen(text), out, *bytes);
	BIGNUM	   *number = n <= 0 ? NULL : BN_bin2bn(out, (int) n, NULL);
	bool		is_read = number != NULL && BN_bn2nativepad(number, out, (int) n) == n;

	BN_free(number);
	*bytes = (size_t) n;
	return is_read;
}

/* NULL if the numbers make no key, such as a point that is not on its curve. */
static EVP_PKEY *
make_pkey(const char *openssl_type, OSSL_PARAM *params)
{
	EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new_from_name(NULL, openssl_type, NULL);
	EVP_PKEY_CTX *check = NULL;
	EVP_PKEY   *pkey = NULL;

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

/*
 * The token's r and s as OpenSSL wants them.  Returns the number of bytes, 0:
 * no memory.
 */
static int
der_signature(const Token *token, uint8_t **der)
{
	int			half = (int) token->signature_bytes / 2;
	ECDSA_SIG  *pair = ECDSA_SIG_new();
	BIGNUM	   *r = BN_bin2bn(token->signature, half, NULL);
	BIGNUM	   *s = BN_bin2bn(token->signature + half, half, NULL);
	int			bytes = 0;

	if (pair != NULL && r != NULL && s != NULL && ECDSA_SIG_set0(pair, r, s) == 1)
		bytes = i2d_ECDSA_SIG(pair, der);
	else
	{
		BN_free(r);
		BN_free(s);
	}
	ECDSA_SIG_free(pair);
	return bytes < 0 ? 0 : bytes;
}
