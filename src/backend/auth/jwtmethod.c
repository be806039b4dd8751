/*
 * jwtmethod.c
 *	  Signatures of JSON Web Tokens (RFC 7518, RFC 8037), through OpenSSL's EVP.
 *
 * HMAC is a key type of EVP too, so all methods share one code path, and each is
 * a row in a table.  Only ECDSA signatures need a conversion: a token holds r and
 * s at full length, OpenSSL reads and writes DER.
 *
 * After a failure the error queue of OpenSSL is cleared.  TLS code in the same
 * thread would take an old entry for its own error.
 */
#include "server.h"

/* libraries */
#include <openssl/crypto.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/rsa.h>

/* this layer and below */
#include "jwt_internal.h"

/* of P-521: two numbers of 66 bytes, each with a sign, and three headers */
#define MAX_ECDSA_DER_BYTES 144

static const JwtMethod methods[] = {
	{.name = "RS256",.key_type = "RSA",.digest = "SHA256"},
	{.name = "RS384",.key_type = "RSA",.digest = "SHA384"},
	{.name = "RS512",.key_type = "RSA",.digest = "SHA512"},
	{.name = "PS256",.key_type = "RSA",.digest = "SHA256",.is_pss = true},
	{.name = "PS384",.key_type = "RSA",.digest = "SHA384",.is_pss = true},
	{.name = "PS512",.key_type = "RSA",.digest = "SHA512",.is_pss = true},
	{.name = "ES256",.key_type = "EC",.digest = "SHA256",
	.curve = "prime256v1",.half_bytes = 32},
	{.name = "ES384",.key_type = "EC",.digest = "SHA384",
	.curve = "secp384r1",.half_bytes = 48},
	{.name = "ES512",.key_type = "EC",.digest = "SHA512",
	.curve = "secp521r1",.half_bytes = 66},
	{.name = "HS256",.key_type = "HMAC",.digest = "SHA256",.is_hmac = true},
	{.name = "HS384",.key_type = "HMAC",.digest = "SHA384",.is_hmac = true},
	{.name = "HS512",.key_type = "HMAC",.digest = "SHA512",.is_hmac = true},
	{.name = "EdDSA",.key_type = "ED25519"},
};

static size_t sign(const JwtMethod *method, EVP_PKEY *key, Bytes data,
				   uint8_t signature[JWTKEY_MAX_SIGNATURE_BYTES]);
static bool verify(const JwtMethod *method, EVP_PKEY *key, Bytes data,
				   Bytes signature);
static bool choose_padding(const JwtMethod *method, EVP_PKEY_CTX *ctx,
						   int salt_len);
static size_t ecdsa_from_der(const JwtMethod *method, Bytes der, uint8_t *out);
static size_t ecdsa_to_der(const JwtMethod *method, Bytes signature,
						   uint8_t der[MAX_ECDSA_DER_BYTES]);

const JwtMethod *
jwtmethod_find(const char *name)
{
	for (size_t i = 0; i < lengthof(methods); i++)
	{
		if (strcmp(methods[i].name, name) == 0)
			return &methods[i];
	}
	return NULL;
}

size_t
jwtmethod_sign(const JwtMethod *method, EVP_PKEY *key, Bytes data,
			   uint8_t signature[JWTKEY_MAX_SIGNATURE_BYTES])
{
	size_t		len = sign(method, key, data, signature);

	if (len > 0 && method->half_bytes > 0)
		len = ecdsa_from_der(method, bytes_make(signature, len), signature);
	if (len == 0)
		ERR_clear_error();
	return len;
}

/*
 * An HMAC is computed again and compared in constant time.  An ECDSA signature
 * is converted to DER for OpenSSL.
 */
bool
jwtmethod_verify(const JwtMethod *method, EVP_PKEY *key, Bytes data,
				 Bytes signature)
{
	uint8_t		other[JWTKEY_MAX_SIGNATURE_BYTES];
	bool		is_good;

	if (method->is_hmac)
	{
		size_t		len = jwtmethod_sign(method, key, data, other);

		/* the length of an HMAC is no secret */
		is_good = len > 0 && len == signature.len &&
			CRYPTO_memcmp(other, signature.data, len) == 0;
		/* a valid signature, which the client may not have */
		OPENSSL_cleanse(other, len);
		return is_good;
	}
	if (method->half_bytes > 0)
		signature = bytes_make(other, ecdsa_to_der(method, signature, other));
	is_good = signature.len > 0 && verify(method, key, data, signature);
	if (!is_good)
		ERR_clear_error();
	return is_good;
}

/* ---- static ---- */

/* Makes a signature in OpenSSL's form; returns 0 on failure. */
static size_t
sign(const JwtMethod *method, EVP_PKEY *key, Bytes data,
	 uint8_t signature[JWTKEY_MAX_SIGNATURE_BYTES])
{
	EVP_MD_CTX *ctx = EVP_MD_CTX_new();
	EVP_PKEY_CTX *key_ctx;
	size_t		len = JWTKEY_MAX_SIGNATURE_BYTES;

	Assert(key != NULL);
	if (ctx == NULL ||
		EVP_DigestSignInit_ex(ctx, &key_ctx, method->digest, NULL, NULL, key,
							  NULL) != 1 ||
		!choose_padding(method, key_ctx, RSA_PSS_SALTLEN_DIGEST) ||
		EVP_DigestSign(ctx, signature, &len, data.data, data.len) != 1)
		len = 0;
	EVP_MD_CTX_free(ctx);
	return len;
}

/* Check a signature, in OpenSSL's form, with a public key. */
static bool
verify(const JwtMethod *method, EVP_PKEY *key, Bytes data, Bytes signature)
{
	EVP_MD_CTX *ctx = EVP_MD_CTX_new();
	EVP_PKEY_CTX *key_ctx;
	bool		is_good;

	Assert(key != NULL && !method->is_hmac);
	/*
	 * RFC 7518, 3.5 demands a salt as long as the digest.  Old JWT libraries for
	 * Go sign with the longest possible salt, so etcd accepts any length.
	 */
	is_good = ctx != NULL &&
		EVP_DigestVerifyInit_ex(ctx, &key_ctx, method->digest, NULL, NULL, key,
								NULL) == 1 &&
		choose_padding(method, key_ctx, RSA_PSS_SALTLEN_AUTO) &&
		EVP_DigestVerify(ctx, signature.data, signature.len, data.data,
						 data.len) == 1;
	EVP_MD_CTX_free(ctx);
	return is_good;
}

static bool
choose_padding(const JwtMethod *method, EVP_PKEY_CTX *ctx, int salt_len)
{
	return !method->is_pss ||
		(EVP_PKEY_CTX_set_rsa_padding(ctx, RSA_PKCS1_PSS_PADDING) > 0 &&
		 EVP_PKEY_CTX_set_rsa_pss_saltlen(ctx, salt_len) > 0);
}

/* out may be where the DER is */
static size_t
ecdsa_from_der(const JwtMethod *method, Bytes der, uint8_t *out)
{
	const uint8_t *p = der.data;
	ECDSA_SIG  *pair = d2i_ECDSA_SIG(NULL, &p, (long) der.len);
	int			half = (int) method->half_bytes;
	bool		fits;

	fits = pair != NULL &&
		BN_bn2binpad(ECDSA_SIG_get0_r(pair), out, half) == half &&
		BN_bn2binpad(ECDSA_SIG_get0_s(pair), out + half, half) == half;
	ECDSA_SIG_free(pair);
	return fits ? (size_t) half * 2 : 0;
}

/* 0 if the signature does not have the length of the curve */
static size_t
ecdsa_to_der(const JwtMethod *method, Bytes signature,
			 uint8_t der[MAX_ECDSA_DER_BYTES])
{
	ECDSA_SIG  *pair;
	BIGNUM	   *r;
	BIGNUM	   *s;
	int			half = (int) method->half_bytes;
	int			len = 0;

	if (signature.len != (size_t) half * 2)
		return 0;
	pair = ECDSA_SIG_new();
	r = BN_bin2bn(signature.data, half, NULL);
	s = BN_bin2bn(signature.data + half, half, NULL);
	if (pair != NULL && r != NULL && s != NULL &&
		ECDSA_SIG_set0(pair, r, s) == 1)
	{
		/* they belong to the pair now */
		r = NULL;
		s = NULL;
		len = i2d_ECDSA_SIG(pair, &der);
	}
	BN_free(r);
	BN_free(s);
	ECDSA_SIG_free(pair);
	return len > 0 ? (size_t) len : 0;
}
