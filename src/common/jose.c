/*
 * jose.c
 *    Signs and verifies JSON Web Tokens, for the server and for modules.
 *
 *  base64url(header) . base64url(claims) . base64url(signature)
 *
 * OpenSSL verifies every signature first, over the raw text.  An RS or ES token
 * must then also satisfy libjwt, unless version 1.10 cannot read it.  OpenSSL
 * also signs, because libjwt 3 would leave copies of a private key or a secret
 * in freed memory.
 *
 * libjwt lets the token choose the algorithm, and is lax about base64 and JSON.
 * So it gets only authentic tokens that have passed the strict checks in this
 * file, and only keys that this file has encoded.  doc/internals/design/jwt.md
 * lists its traps.
 *
 * Each function leaves OpenSSL's error queue empty, because TLS code in the
 * same thread would take an old entry for its own error.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <strings.h>

/* libraries */
#include <jwt.h>
#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>

/* lib and utils */
#include "lib/base64.h"
#include "lib/buf.h"
#include "lib/errtext.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "common/jws.h"

#define MAX_SIGNATURE_BYTES (JWK_MAX_RSA_BITS / 8)
/* sorted names without blanks, as etcd writes them */
#define JSON_FORM (JSON_COMPACT | JSON_SORT_KEYS)

typedef enum AlgFamily
{
	FAMILY_HS,
	FAMILY_RS,
	FAMILY_PS,
	FAMILY_ES,
	FAMILY_EDDSA
} AlgFamily;

struct JwsAlg
{
	const char *name;
	AlgFamily family;
	jwt_alg_t libjwt_alg; /* JWT_ALG_INVAL: libjwt is not used */
	const char *key_type; /* OpenSSL's names from here on */
	const char *digest;	  /* NULL: part of the key type */
	const char *curve;	  /* ES only */
};

struct Jwk
{
	EVP_PKEY *pkey; /* NULL: a secret */
	Bytes secret;
	Bytes public_text; /* the public part of pkey, as libjwt reads it */
	bool can_sign;
};

static const JwsAlg algs[] = {
	{"HS256", FAMILY_HS, JWT_ALG_INVAL, "HMAC", "SHA256", NULL},
	{"HS384", FAMILY_HS, JWT_ALG_INVAL, "HMAC", "SHA384", NULL},
	{"HS512", FAMILY_HS, JWT_ALG_INVAL, "HMAC", "SHA512", NULL},
	{"RS256", FAMILY_RS, JWT_ALG_RS256, "RSA", "SHA256", NULL},
	{"RS384", FAMILY_RS, JWT_ALG_RS384, "RSA", "SHA384", NULL},
	{"RS512", FAMILY_RS, JWT_ALG_RS512, "RSA", "SHA512", NULL},
	{"PS256", FAMILY_PS, JWT_ALG_INVAL, "RSA", "SHA256", NULL},
	{"PS384", FAMILY_PS, JWT_ALG_INVAL, "RSA", "SHA384", NULL},
	{"PS512", FAMILY_PS, JWT_ALG_INVAL, "RSA", "SHA512", NULL},
	{"ES256", FAMILY_ES, JWT_ALG_ES256, "EC", "SHA256", "prime256v1"},
	{"ES384", FAMILY_ES, JWT_ALG_ES384, "EC", "SHA384", "secp384r1"},
	{"ES512", FAMILY_ES, JWT_ALG_ES512, "EC", "SHA512", "secp521r1"},
	{"EdDSA", FAMILY_EDDSA, JWT_ALG_INVAL, "ED25519", NULL, NULL},
};

static Bytes copy_bytes(const void *data, size_t len);
static void wipe_and_free(const void *data, size_t len);
static const char *decode_parts(Jws *jws, Bytes token, Bytes *parts);
static const char *parse_parts(Jws *jws, const Bytes *parts);
static bool is_signed_by(const Jws *jws, const JwsAlg *alg, const Jwk *key);
static json_t *load_object(Jws *jws, Bytes text, bool *is_ambiguous);
static void rewrite_big_integers(Bytes json, Buf *out);
static size_t lexeme_len(const char *json);
static size_t signature_bytes(const JwsAlg *alg, const Jwk *key);
static bool libjwt_agrees(const Jws *jws, const JwsAlg *alg, const Jwk *key);
static bool libjwt_can_read(const Jws *jws, const JwsAlg *alg);
static Bytes libjwt_encode_key(const EVP_PKEY *pkey);
static bool libjwt_verify(const Jws *jws, const JwsAlg *alg, const Jwk *key);
static bool hmac_sign(Bytes text, const JwsAlg *alg, const Jwk *key,
					  uint8_t *mac, size_t *len);
static bool hmac_verify(const Jws *jws, const JwsAlg *alg, const Jwk *key);
static bool openssl_verify(const Jws *jws, const JwsAlg *alg, const Jwk *key);
static char *make_token(const char *claims, const JwsAlg *alg, const Jwk *key,
						const char *kid);
static bool openssl_sign(Bytes text, const JwsAlg *alg, const Jwk *key,
						 uint8_t *signature, size_t *len);
static bool set_padding(const JwsAlg *alg, EVP_PKEY_CTX *ctx, int salt_len);
static size_t ecdsa_to_der(Bytes signature, uint8_t **der);
static bool ecdsa_from_der(uint8_t *signature, size_t der_len, size_t len);
static void put_base64(Buf *token, Bytes data);

bool
jose_base64url_decode(const char *text, uint8_t *out, size_t *len)
{
	return base64_decode(BASE64_URL, bytes_from_cstr(text), out, *len, len);
}

const JwsAlg *
jws_alg_find(const char *name)
{
	for (size_t i = 0; name != NULL && i < lengthof(algs); i++)
	{
		if (strcmp(algs[i].name, name) == 0)
			return &algs[i];
	}
	return NULL;
}

const char *
jws_alg_name(const JwsAlg *alg)
{
	return alg->name;
}

bool
jws_alg_is_hmac(const JwsAlg *alg)
{
	return alg->family == FAMILY_HS;
}

/*
 * Wrap an OpenSSL key.  Its public part is encoded once, here, because libjwt
 * takes keys only as text.
 */
Jwk *
jwk_from_pkey(EVP_PKEY *pkey, bool is_private)
{
	Jwk *key = xcalloc(1, sizeof(*key));

	key->public_text = libjwt_encode_key(pkey);
	key->can_sign = is_private;
	ERR_clear_error();
	if (key->public_text.len == 0 || EVP_PKEY_up_ref(pkey) != 1)
	{
		jwk_free(key);
		return NULL;
	}
	key->pkey = pkey;
	return key;
}

Jwk *
jwk_from_secret(const void *secret, size_t len)
{
	Jwk *key = xcalloc(1, sizeof(*key));

	key->secret = copy_bytes(secret, len);
	key->can_sign = true;
	return key;
}

void
jwk_free(Jwk *key)
{
	if (key == NULL)
		return;
	EVP_PKEY_free(key->pkey);
	wipe_and_free(key->secret.data, key->secret.len);
	free((void *) key->public_text.data);
	free(key);
}

/*
 * Check the key's type, size and curve against the algorithm.  This is what
 * prevents a public key from being used as the secret of an HMAC.
 */
bool
jwk_fits(const Jwk *key, const JwsAlg *alg, char *reason, size_t reason_size)
{
	const char *type =
		key->pkey == NULL ? "HMAC" : EVP_PKEY_get0_type_name(key->pkey);
	char curve[64] = "";
	int bits;

	if (key->pkey == NULL ? alg->family != FAMILY_HS :
							alg->family == FAMILY_HS ||
								!(EVP_PKEY_is_a(key->pkey, alg->key_type) ||
								  (alg->family == FAMILY_EDDSA &&
								   EVP_PKEY_is_a(key->pkey, "ED448"))))
		return errtext_fail(
			reason, reason_size, "a key of type %s, but %s needs %s",
			type == NULL ? "unknown" : type, alg->name, alg->key_type);
	if (key->pkey == NULL)
		return (key->secret.len > 0 && key->secret.len <= INT_MAX) ||
			   errtext_fail(reason, reason_size,
							"a secret that is empty or too long");
	bits = EVP_PKEY_get_bits(key->pkey);
	if ((alg->family == FAMILY_RS || alg->family == FAMILY_PS) &&
		(bits < JWK_MIN_RSA_BITS || bits > JWK_MAX_RSA_BITS))
		return errtext_fail(
			reason, reason_size, "an RSA key of %d bits, but %s needs %d to %d",
			bits, alg->name, JWK_MIN_RSA_BITS, JWK_MAX_RSA_BITS);
	if (alg->family != FAMILY_ES)
		return true;
	/* the name stays empty if the key spells out the curve's parameters */
	(void) EVP_PKEY_get_group_name(key->pkey, curve, sizeof(curve), NULL);
	ERR_clear_error();
	return strcmp(curve, alg->curve) == 0 ||
		   errtext_fail(reason, reason_size,
						"a key on the curve %s, but %s needs %s",
						curve[0] == '\0' ? "without a name" : curve, alg->name,
						alg->curve);
}

/*
 * Split and decode an untrusted token.  Success requires only a valid header:
 * the caller must check that jws->claims is not NULL, and must trust nothing
 * before jws_verify().
 */
const char *
jws_parse(Jws *jws, const char *text, size_t len)
{
	Bytes parts[JWS_PARTS];
	const char *why = decode_parts(jws, bytes_make(text, len), parts);

	return why != NULL ? why : parse_parts(jws, parts);
}

/*
 * The header is not yet parsed, so its kid cannot select the key.  That does
 * not help a forger, who could have every key tried by omitting the kid.
 */
const char *
jws_parse_verified(Jws *jws, Bytes token, const JwsAlg *alg,
				   const Jwk *const *keys, uint32_t *signer)
{
	Bytes parts[JWS_PARTS];
	const char *why = decode_parts(jws, token, parts);
	uint32_t i = 0;

	if (why != NULL)
		return why;
	while (keys[i] != NULL && !is_signed_by(jws, alg, keys[i]))
		i++;
	if (keys[i] == NULL)
		return JWS_BAD_SIGNATURE;
	if ((why = parse_parts(jws, parts)) != NULL ||
		(why = jws_check_header(jws, alg)) != NULL)
		return why;
	*signer = i;
	return libjwt_agrees(jws, alg, keys[i]) ? NULL : JWS_BAD_SIGNATURE;
}

/* Search the decoded bytes.  Nothing is verified, so the result is a hint. */
bool
jws_part_contains(Bytes token, JwsPart part, const char *text)
{
	Bytes parts[JWS_PARTS];
	Jws jws;
	const bool is_found =
		decode_parts(&jws, token, parts) == NULL &&
		memmem(parts[part].data, parts[part].len, text, strlen(text)) != NULL;

	jws_free(&jws);
	return is_found;
}

void
jws_free(Jws *jws)
{
	json_decref(jws->header);
	json_decref(jws->claims);
	wipe_and_free(jws->text, 2 * jws->text_bytes + 1);
	*jws = (Jws) {.is_jws = false};
}

/*
 * Check that the header names the caller's algorithm, so that a token never
 * chooses how it is verified.
 */
const char *
jws_check_header(const Jws *jws, const JwsAlg *alg)
{
	if (jws->alg == NULL || strcmp(jws->alg, alg->name) != 0)
		return "the header's alg is not the configured one";
	/* RFC 7515, 4.1.11: crit lists extensions, and we support none */
	if (json_object_get(jws->header, "crit") != NULL)
		return "the header has a member crit";
	if (jws->kid == NULL && json_object_get(jws->header, "kid") != NULL)
		return "the header's kid is not a string";
	return NULL;
}

/*
 * Verify the signature of a token that jws_parse() has accepted.  The claims,
 * including the expiry time, are not checked.
 */
bool
jws_verify(const Jws *jws, const JwsAlg *alg, const Jwk *key)
{
	return jws_check_header(jws, alg) == NULL && is_signed_by(jws, alg, key) &&
		   libjwt_agrees(jws, alg, key);
}

/* Sign the claims.  Also returns NULL if they exceed JWS_MAX_BYTES. */
char *
jws_sign(const json_t *claims, const JwsAlg *alg, const Jwk *key,
		 const char *kid)
{
	char *text;
	char *token;

	if (!key->can_sign || !jwk_fits(key, alg, NULL, 0) ||
		(text = json_dumps(claims, JSON_FORM)) == NULL)
		return NULL;
	token =
		strlen(text) > JWS_MAX_BYTES ? NULL : make_token(text, alg, key, kid);
	free(text);
	ERR_clear_error();
	return token;
}

/* ---- keys and parts ---- */

static Bytes
copy_bytes(const void *data, size_t len)
{
	return len == 0 ? (Bytes) {0} :
					  bytes_make(memcpy(xmalloc(len), data, len), len);
}

static void
wipe_and_free(const void *data, size_t len)
{
	if (data != NULL)
		secret_wipe((void *) data, len);
	free((void *) data);
}

/*
 * Initialize *jws with a copy of the token, and decode its JWS_PARTS parts,
 * which belong to *jws.  Returns NULL, or why the token is malformed.
 */
static const char *
decode_parts(Jws *jws, Bytes token, Bytes *parts)
{
	uint8_t *out;
	size_t at = 0;

	*jws = (Jws) {.is_jws = false};
	if (token.len > JWS_MAX_BYTES)
		return "the token is too long";
	/* one allocation: the text, a zero byte, and the decoded parts */
	jws->text = xcalloc(2 * token.len + 1, 1);
	jws->text_bytes = token.len;
	if (token.len > 0)
		memcpy(jws->text, token.data, token.len);
	out = (uint8_t *) jws->text + token.len + 1;
	for (JwsPart i = JWS_HEADER; i < JWS_PARTS; i++)
	{
		const char *begin = jws->text + at;
		Bytes part = bytes_make(begin, strcspn(begin, "."));

		at += part.len;
		/* a zero byte in the token ends a part too early, and so fails here */
		if (i < JWS_SIGNATURE ? jws->text[at] != '.' : at != token.len)
			return "the token does not have three parts";
		if (!base64_decode(BASE64_URL, part, out, part.len, &parts[i].len))
			return "a part of the token is not base64url";
		if (i == JWS_CLAIMS)
			jws->signed_bytes = at;
		parts[i].data = out;
		out += parts[i].len;
		at++;
	}
	jws->signature_bytes = parts[JWS_SIGNATURE].len;
	jws->signature = out - jws->signature_bytes;
	return NULL;
}

/* Parse the header and the claims.  Returns NULL, or the header's fault. */
static const char *
parse_parts(Jws *jws, const Bytes *parts)
{
	bool is_ambiguous;

	jws->header = load_object(jws, parts[JWS_HEADER], &is_ambiguous);
	jws->is_jws = jws->header != NULL || is_ambiguous;
	if (jws->header == NULL)
		return is_ambiguous ? "the header has a duplicate member" :
							  "the header is malformed";
	jws->alg = json_string_value(json_object_get(jws->header, "alg"));
	jws->kid = json_string_value(json_object_get(jws->header, "kid"));
	jws->claims = load_object(jws, parts[JWS_CLAIMS], &is_ambiguous);
	return NULL;
}

/* Verify the signature with OpenSSL.  The token need not be parsed. */
static bool
is_signed_by(const Jws *jws, const JwsAlg *alg, const Jwk *key)
{
	bool is_valid;

	if (!jwk_fits(key, alg, NULL, 0))
		return false;
	if (alg->family == FAMILY_HS)
		is_valid = hmac_verify(jws, alg, key);
	else
		is_valid = jws->signature_bytes == signature_bytes(alg, key) &&
				   openssl_verify(jws, alg, key);
	ERR_clear_error();
	return is_valid;
}

/*
 * Returns NULL unless the text is one JSON object.  jansson refuses zero bytes,
 * text that is not UTF-8, and duplicate names; the last sets *is_ambiguous.
 */
static json_t *
load_object(Jws *jws, Bytes text, bool *is_ambiguous)
{
	json_error_t error;
	json_t *value = json_loadb((const char *) text.data, text.len,
							   JSON_REJECT_DUPLICATES, &error);

	if (value == NULL && json_error_code(&error) == json_error_numeric_overflow)
	{
		Buf rewritten = {0};

		rewrite_big_integers(text, &rewritten);
		value = json_loadb((const char *) rewritten.data, rewritten.len,
						   JSON_REJECT_DUPLICATES, &error);
		buf_free(&rewritten);
		jws->has_big_integers = true;
	}
	*is_ambiguous =
		value == NULL && json_error_code(&error) == json_error_duplicate_key;
	if (json_is_object(value))
		return value;
	json_decref(value);
	return NULL;
}

/*
 * Copy JSON text, and append ".0" to each integer beyond 64 bits.  jansson
 * would refuse the whole text, and JSON_DECODE_INT_AS_REAL would also round the
 * integers that matter.  Malformed text stays malformed.
 */
static void
rewrite_big_integers(Bytes json, Buf *out)
{
	char *text = xcalloc(json.len + 1, 1);
	size_t len;

	memcpy(text, json.data, json.len);
	for (const char *at = text; at < text + json.len; at += len)
	{
		char *end;

		len = lexeme_len(at);
		buf_append(out, at, len);
		if (len == 1)
			continue;
		errno = 0;
		(void) strtoll(at, &end, 10);
		if (errno == ERANGE && end == at + len)
			buf_append(out, ".0", 2);
	}
	free(text);
}

/*
 * The length of the string or number at the start of a text that ends with a
 * zero byte, or 1 for anything else.
 */
static size_t
lexeme_len(const char *json)
{
	size_t len = strspn(json, "+-.0123456789Ee");

	if (json[0] != '"')
		return len > 0 ? len : 1;
	for (len = 1; json[len] != '\0'; len++)
	{
		if (json[len] == '"')
			return len + 1;
		if (json[len] == '\\' && json[len + 1] != '\0')
			len++;
	}
	return len;
}

/*
 * The exact length of a signature with an asymmetric key.  For ECDSA it is r
 * and s, each as long as the curve (RFC 7518, 3.4).
 */
static size_t
signature_bytes(const JwsAlg *alg, const Jwk *key)
{
	if (alg->family == FAMILY_ES)
		return 2 * (((size_t) EVP_PKEY_get_bits(key->pkey) + 7) / 8);
	return (size_t) EVP_PKEY_get_size(key->pkey);
}

/* ---- libjwt ---- */

/* Have libjwt check a parsed token that is_signed_by() has accepted. */
static bool
libjwt_agrees(const Jws *jws, const JwsAlg *alg, const Jwk *key)
{
	const bool is_valid =
		!libjwt_can_read(jws, alg) || libjwt_verify(jws, alg, key);

	ERR_clear_error();
	return is_valid;
}

/*
 * Can this token be given to libjwt?  Version 1.10 rejects big integers and
 * every typ except JWT, including "at+jwt" of OAuth access tokens (RFC 9068).
 * Its parser must also never see claims that ours has rejected.
 */
static bool
libjwt_can_read(const Jws *jws, const JwsAlg *alg)
{
	const char *typ = json_string_value(json_object_get(jws->header, "typ"));

	return alg->libjwt_alg != JWT_ALG_INVAL && jws->claims != NULL &&
		   !jws->has_big_integers &&
		   (typ == NULL || strcasecmp(typ, "JWT") == 0);
}

/*
 * Versions 1 and 3 of libjwt have almost no function in common, so the next two
 * functions exist for each of them.
 *
 * libjwt_encode_key() returns the public part of a key as a text that the
 * caller frees, or an empty text on failure.
 *
 * libjwt_verify() verifies the signature and nothing else.  The caller must
 * have checked the header, the key and the signature's length.
 */
#if defined(JWT_VERSION_MAJOR) && JWT_VERSION_MAJOR >= 3

/* Overrule the variable JWT_CRYPTO, which could select GnuTLS or Mbed TLS. */
static void
libjwt_select_openssl(void)
{
	(void) jwt_set_crypto_ops_t(JWT_CRYPTO_OPS_OPENSSL);
}

/*
 * Append a number of the key as a member of a JWK, padded to len bytes.  A len
 * of 0 means as few bytes as possible.
 */
static bool
put_key_number(Buf *jwk, const char *member, const EVP_PKEY *pkey,
			   const char *param, int len)
{
	BIGNUM *number = NULL;
	uint8_t *bytes;
	bool is_done;

	if (EVP_PKEY_get_bn_param(pkey, param, &number) != 1)
		return false;
	if (len == 0)
		len = BN_num_bytes(number);
	bytes = xmalloc((size_t) len + 1);
	is_done = BN_bn2binpad(number, bytes, len) == len;
	if (is_done)
	{
		buf_printf(jwk, ",\"%s\":\"", member);
		put_base64(jwk, bytes_make(bytes, (size_t) len));
		buf_put_u8(jwk, '"');
	}
	free(bytes);
	BN_free(number);
	return is_done;
}

/*
 * Version 3 reads a JWK (RFC 7518, 6).  The size of an EC key is enough to name
 * its curve, because jwk_fits() keeps other curves away from libjwt.  It does
 * the same for keys that are neither RSA nor EC, which get an empty JWK.
 */
static Bytes
libjwt_encode_key(const EVP_PKEY *pkey)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	int bits = EVP_PKEY_get_bits(pkey);
	bool is_done = true;
	Buf jwk;

	if (pthread_once(&once, libjwt_select_openssl) != 0 ||
		jwt_get_crypto_ops_t() != JWT_CRYPTO_OPS_OPENSSL)
		return (Bytes) {0};
	buf_init(&jwk, NULL);
	buf_put_u8(&jwk, '{');
	if (EVP_PKEY_is_a(pkey, "RSA"))
	{
		buf_printf(&jwk, "\"kty\":\"RSA\"");
		is_done = put_key_number(&jwk, "n", pkey, OSSL_PKEY_PARAM_RSA_N, 0) &&
				  put_key_number(&jwk, "e", pkey, OSSL_PKEY_PARAM_RSA_E, 0);
	}
	else if (EVP_PKEY_is_a(pkey, "EC"))
	{
		int len = (bits + 7) / 8;

		buf_printf(&jwk, "\"kty\":\"EC\",\"crv\":\"P-%d\"", bits);
		is_done =
			put_key_number(&jwk, "x", pkey, OSSL_PKEY_PARAM_EC_PUB_X, len) &&
			put_key_number(&jwk, "y", pkey, OSSL_PKEY_PARAM_EC_PUB_Y, len);
	}
	buf_put_u8(&jwk, '}');
	if (!is_done)
		buf_free(&jwk);
	return bytes_make(jwk.data, jwk.len);
}

/*
 * A negative leeway disables libjwt's check of that claim.  Our callers check
 * the times, with their own clock and tolerance.
 */
static bool
libjwt_verify(const Jws *jws, const JwsAlg *alg, const Jwk *key)
{
	jwk_set_t *set = jwks_create_strn((const char *) key->public_text.data,
									  key->public_text.len);
	jwt_checker_t *checker = jwt_checker_new();
	const jwk_item_t *item = set == NULL ? NULL : jwks_item_get(set, 0);
	bool is_valid;

	Assert(alg->family == FAMILY_RS || alg->family == FAMILY_ES);
	is_valid = checker != NULL && item != NULL && jwks_error_any(set) == 0 &&
			   jwt_checker_setkey(checker, alg->libjwt_alg, item) == 0 &&
			   jwt_checker_time_leeway(checker, JWT_CLAIM_EXP, -1) == 0 &&
			   jwt_checker_time_leeway(checker, JWT_CLAIM_NBF, -1) == 0 &&
			   jwt_checker_verify(checker, jws->text) == 0;
	jwt_checker_free(checker);
	jwks_free(set);
	return is_valid;
}

#else

/* Version 1 reads PEM. */
static Bytes
libjwt_encode_key(const EVP_PKEY *pkey)
{
	BIO *bio = BIO_new(BIO_s_mem());
	Bytes pem = {0};
	char *data;
	long len;

	if (bio != NULL && PEM_write_bio_PUBKEY(bio, pkey) == 1 &&
		(len = BIO_get_mem_data(bio, &data)) > 0)
		pem = copy_bytes(data, (size_t) len);
	BIO_free(bio);
	return pem;
}

/*
 * If libjwt 1.10 cannot allocate its copy of the key, it returns success with
 * the algorithm "none".  The second condition refuses that too.
 */
static bool
libjwt_verify(const Jws *jws, const JwsAlg *alg, const Jwk *key)
{
	jwt_t *token = NULL;
	bool is_valid;

	/* libjwt does not verify at all if the key is empty */
	Assert(key->public_text.len > 0);
	is_valid = jwt_decode(&token, jws->text, key->public_text.data,
						  (int) key->public_text.len) == 0 &&
			   jwt_get_alg(token) == alg->libjwt_alg;
	jwt_free(token);
	return is_valid;
}

#endif

/* ---- OpenSSL ---- */

/* Compute the HMAC of a text into mac, which has room for *len bytes. */
static bool
hmac_sign(Bytes text, const JwsAlg *alg, const Jwk *key, uint8_t *mac,
		  size_t *len)
{
	Assert(key->secret.len > 0);
	return EVP_Q_mac(NULL, "HMAC", NULL, alg->digest, NULL, key->secret.data,
					 key->secret.len, text.data, text.len, mac, *len,
					 len) != NULL;
}

/* Verify an HMAC in constant time.  Its length is not secret. */
static bool
hmac_verify(const Jws *jws, const JwsAlg *alg, const Jwk *key)
{
	uint8_t mac[EVP_MAX_MD_SIZE];
	size_t len = sizeof(mac);
	bool is_valid;

	is_valid = hmac_sign(bytes_make(jws->text, jws->signed_bytes), alg, key,
						 mac, &len) &&
			   len == jws->signature_bytes &&
			   CRYPTO_memcmp(mac, jws->signature, len) == 0;
	secret_wipe(mac, sizeof(mac));
	return is_valid;
}

/* Verify an asymmetric signature whose length the caller has checked. */
static bool
openssl_verify(const Jws *jws, const JwsAlg *alg, const Jwk *key)
{
	EVP_MD_CTX *ctx = EVP_MD_CTX_new();
	EVP_PKEY_CTX *key_ctx; /* belongs to ctx */
	Bytes signature = bytes_make(jws->signature, jws->signature_bytes);
	uint8_t *der = NULL;
	bool is_valid;

	if (alg->family == FAMILY_ES)
	{
		signature.len = ecdsa_to_der(signature, &der);
		signature.data = der;
	}
	/*
	 * RFC 7518, 3.5 demands a salt as long as the digest.  Old JWT libraries
	 * for Go sign with the longest possible salt, so etcd accepts any length.
	 */
	is_valid =
		ctx != NULL && signature.len > 0 &&
		EVP_DigestVerifyInit_ex(ctx, &key_ctx, alg->digest, NULL, NULL,
								key->pkey, NULL) == 1 &&
		set_padding(alg, key_ctx, RSA_PSS_SALTLEN_AUTO) &&
		EVP_DigestVerify(ctx, signature.data, signature.len,
						 (const uint8_t *) jws->text, jws->signed_bytes) == 1;
	OPENSSL_free(der);
	EVP_MD_CTX_free(ctx);
	return is_valid;
}

/* Build and sign a token, which the caller frees.  Returns NULL on failure. */
static char *
make_token(const char *claims, const JwsAlg *alg, const Jwk *key,
		   const char *kid)
{
	json_t *object =
		json_pack("{s:s,s:s*,s:s}", "alg", alg->name, "kid", kid, "typ", "JWT");
	char *header = json_dumps(object, JSON_FORM);
	uint8_t signature[MAX_SIGNATURE_BYTES];
	size_t len = sizeof(signature);
	Buf token;
	Bytes text;

	json_decref(object);
	if (header == NULL)
		return NULL;
	buf_init(&token, NULL);
	put_base64(&token, bytes_from_cstr(header));
	buf_put_u8(&token, '.');
	put_base64(&token, bytes_from_cstr(claims));
	free(header);
	text = bytes_make(token.data, token.len);
	if (alg->family == FAMILY_HS ?
			hmac_sign(text, alg, key, signature, &len) :
			openssl_sign(text, alg, key, signature, &len))
	{
		buf_put_u8(&token, '.');
		put_base64(&token, bytes_make(signature, len));
		buf_put_u8(&token, '\0');
	}
	else
		buf_free(&token);
	secret_wipe(signature, sizeof(signature));
	return (char *) token.data;
}

/*
 * Sign a text with an asymmetric key that fits the algorithm.  The signature
 * has room for *len bytes, and *len is set to its length.
 */
static bool
openssl_sign(Bytes text, const JwsAlg *alg, const Jwk *key, uint8_t *signature,
			 size_t *len)
{
	EVP_MD_CTX *ctx = EVP_MD_CTX_new();
	EVP_PKEY_CTX *key_ctx; /* belongs to ctx */
	size_t final_len = signature_bytes(alg, key);
	bool is_done;

	Assert(final_len <= *len);
	is_done =
		ctx != NULL &&
		EVP_DigestSignInit_ex(ctx, &key_ctx, alg->digest, NULL, NULL, key->pkey,
							  NULL) == 1 &&
		set_padding(alg, key_ctx, RSA_PSS_SALTLEN_DIGEST) &&
		EVP_DigestSign(ctx, signature, len, text.data, text.len) == 1 &&
		(alg->family == FAMILY_ES ? ecdsa_from_der(signature, *len, final_len) :
									*len == final_len);
	*len = final_len;
	EVP_MD_CTX_free(ctx);
	return is_done;
}

/*
 * Select PSS padding for the PS algorithms.  The others keep OpenSSL's default.
 */
static bool
set_padding(const JwsAlg *alg, EVP_PKEY_CTX *ctx, int salt_len)
{
	return alg->family != FAMILY_PS ||
		   (EVP_PKEY_CTX_set_rsa_padding(ctx, RSA_PKCS1_PSS_PADDING) > 0 &&
			EVP_PKEY_CTX_set_rsa_pss_saltlen(ctx, salt_len) > 0);
}

/* Convert r and s to DER, which the caller frees.  Returns 0 on failure. */
static size_t
ecdsa_to_der(Bytes signature, uint8_t **der)
{
	int half = (int) signature.len / 2;
	ECDSA_SIG *pair = ECDSA_SIG_new();
	BIGNUM *r = BN_bin2bn(signature.data, half, NULL);
	BIGNUM *s = BN_bin2bn(signature.data + half, half, NULL);
	int len = 0;

	if (pair != NULL && r != NULL && s != NULL && ECDSA_SIG_set0(pair, r, s))
		len = i2d_ECDSA_SIG(pair, der);
	else
	{
		BN_free(r);
		BN_free(s);
	}
	ECDSA_SIG_free(pair);
	return len > 0 ? (size_t) len : 0;
}

/* Convert DER to r and s in place.  Each is padded to half of len bytes. */
static bool
ecdsa_from_der(uint8_t *signature, size_t der_len, size_t len)
{
	const uint8_t *der = signature;
	ECDSA_SIG *pair = d2i_ECDSA_SIG(NULL, &der, (long) der_len);
	int half = (int) len / 2;
	bool is_done;

	is_done =
		pair != NULL &&
		BN_bn2binpad(ECDSA_SIG_get0_r(pair), signature, half) == half &&
		BN_bn2binpad(ECDSA_SIG_get0_s(pair), signature + half, half) == half;
	ECDSA_SIG_free(pair);
	return is_done;
}

static void
put_base64(Buf *token, Bytes data)
{
	char *out = (char *) buf_reserve(token, BASE64_CHARS(data.len));

	token->len += base64_encode(BASE64_URL, data, out);
}
