/*
 * signing.c
 *    Requests to the signer: their format, their validation, and signing.
 *
 * A request comes from a process that an attacker may have taken over.  The
 * check is here, beside the format, and has no state, so that a test can feed
 * it.
 */
#include "server.h"

/* libraries */
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/rsa.h>
#include <openssl/x509.h>

/* this layer and below */
#include "net/tls/signing.h"

/* of the hello messages: client random and server random */
#define RANDOMS_BYTES 64
/* RFC 8422, 5.4: ECCurveType named_curve */
#define NAMED_CURVE 3

static const char *const digest_names[SIGNING_DIGESTS] = {
	[SIGNING_NO_DIGEST] = "",	   [SIGNING_SHA224] = "SHA2-224",
	[SIGNING_SHA256] = "SHA2-256", [SIGNING_SHA384] = "SHA2-384",
	[SIGNING_SHA512] = "SHA2-512",
};

static bool is_certificate_verify(Bytes message);
static bool is_server_key_exchange(Bytes message);
static bool fits(const EVP_PKEY *key, const SigningRequest *request);

bool
signing_key_id(const X509 *cert, uint8_t id[SIGNING_ID_BYTES])
{
	unsigned len;

	return X509_pubkey_digest(cert, EVP_sha256(), id, &len) == 1 &&
		   len == SIGNING_ID_BYTES;
}

bool
signing_digest_by_name(const char *name, SigningDigest *digest)
{
	EVP_MD *md;
	bool is_known = false;

	*digest = SIGNING_NO_DIGEST;
	if (name == NULL || name[0] == '\0')
		return true;
	/* it has several names */
	md = EVP_MD_fetch(NULL, name, NULL);
	for (SigningDigest d = SIGNING_SHA224; d < SIGNING_DIGESTS && !is_known;
		 d++)
	{
		is_known = EVP_MD_is_a(md, digest_names[d]) == 1;
		*digest = d;
	}
	EVP_MD_free(md);
	return is_known;
}

void
signing_encode(const SigningRequest *request, Buf *out)
{
	Assert(request->digest < SIGNING_DIGESTS);
	Assert(request->padding < SIGNING_PADDINGS);
	buf_append(out, request->key_id, sizeof(request->key_id));
	buf_put_u8(out, (uint8_t) request->digest);
	buf_put_u8(out, (uint8_t) request->padding);
	buf_append(out, request->message.data, request->message.len);
}

bool
signing_decode(Bytes bytes, SigningRequest *request)
{
	Cursor cursor = cursor_make(bytes);
	Bytes id;
	uint8_t digest;
	uint8_t padding;

	if (!cursor_get_raw(&cursor, SIGNING_ID_BYTES, &id) ||
		!cursor_get_u8(&cursor, &digest) || digest >= SIGNING_DIGESTS ||
		!cursor_get_u8(&cursor, &padding) || padding >= SIGNING_PADDINGS)
		return false;
	memcpy(request->key_id, id.data, SIGNING_ID_BYTES);
	request->digest = digest;
	request->padding = padding;
	request->message = bytes_make(cursor.pos, cursor_left(&cursor));
	return is_certificate_verify(request->message) ||
		   is_server_key_exchange(request->message);
}

size_t
signing_sign(EVP_PKEY *key, const SigningRequest *request, uint8_t *signature,
			 size_t size)
{
	const char *digest = request->digest == SIGNING_NO_DIGEST ?
							 NULL :
							 digest_names[request->digest];
	EVP_MD_CTX *ctx = EVP_MD_CTX_new();
	EVP_PKEY_CTX *key_ctx = NULL;
	size_t len = size;
	bool is_signed;

	is_signed =
		ctx != NULL && fits(key, request) &&
		EVP_DigestSignInit_ex(ctx, &key_ctx, digest, NULL, NULL, key, NULL) ==
			1 &&
		(request->padding != SIGNING_PSS ||
		 (EVP_PKEY_CTX_set_rsa_padding(key_ctx, RSA_PKCS1_PSS_PADDING) > 0 &&
		  EVP_PKEY_CTX_set_rsa_pss_saltlen(key_ctx, RSA_PSS_SALTLEN_DIGEST) >
			  0)) &&
		EVP_DigestSign(ctx, signature, &len, request->message.data,
					   request->message.len) == 1;
	EVP_MD_CTX_free(ctx);
	ERR_clear_error();
	return is_signed ? len : 0;
}

/* ---- static ---- */

/* Has the message the form that a TLS 1.3 server signs (RFC 8446, 4.4.3)? */
static bool
is_certificate_verify(Bytes message)
{
	static const char context[] = "TLS 1.3, server CertificateVerify";
	size_t hash_bytes = message.len - RANDOMS_BYTES - sizeof(context);

	if (message.len <= RANDOMS_BYTES + sizeof(context))
		return false;
	for (size_t i = 0; i < RANDOMS_BYTES; i++)
	{
		if (message.data[i] != ' ')
			return false;
	}
	/* the suites of TLS 1.3 hash with SHA-256 or SHA-384 */
	return memcmp(message.data + RANDOMS_BYTES, context, sizeof(context)) ==
			   0 &&
		   (hash_bytes == 32 || hash_bytes == 48);
}

/*
 * Has the message the form that a TLS 1.2 server signs for ECDHE (RFC 8422,
 * 5.4)?
 */
static bool
is_server_key_exchange(Bytes message)
{
	Cursor cursor = cursor_make(message);
	Bytes randoms;
	uint8_t curve_type;
	uint16_t curve;
	uint8_t point_bytes;

	return cursor_get_raw(&cursor, RANDOMS_BYTES, &randoms) &&
		   cursor_get_u8(&cursor, &curve_type) && curve_type == NAMED_CURVE &&
		   cursor_get_u16(&cursor, &curve) &&
		   cursor_get_u8(&cursor, &point_bytes) &&
		   cursor_left(&cursor) == point_bytes;
}

/* Does the request name digest and padding as keys of this type need them? */
static bool
fits(const EVP_PKEY *key, const SigningRequest *request)
{
	bool has_digest = request->digest != SIGNING_NO_DIGEST;

	if (EVP_PKEY_is_a(key, "RSA"))
		return has_digest && request->padding != SIGNING_NO_PADDING;
	if (EVP_PKEY_is_a(key, "RSA-PSS"))
		return has_digest && request->padding == SIGNING_PSS;
	if (request->padding != SIGNING_NO_PADDING)
		return false;
	return EVP_PKEY_is_a(key, "EC") ? has_digest : !has_digest;
}
