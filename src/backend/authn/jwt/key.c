/*
 * key.c
 *    The keys of JSON Web Tokens: from files to keys that fit the algorithm.
 *
 * A faulty key is reported when it is loaded, not when the first user logs in.
 * For that the private key makes one signature, and its public key verifies it.
 *
 * The file of pub-key may hold several public keys, so that good tokens stay
 * valid while keys are exchanged (doc/internals/design/jwt.md).  A certificate
 * must come first, and is then the only key: the certificates after it are its
 * chain, and a certificate authority must not be able to sign tokens.
 */
#include "server.h"

/* system */
#include <stdarg.h>

/* libraries */
#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/sha.h>
#include <openssl/x509.h>

/* lib and utils */
#include "lib/errtext.h"
#include "lib/file_utils.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "jwt_internal.h"

/* one token is enough to search for a short secret offline */
#define MIN_SECRET_BYTES 32

typedef enum PemPart
{
	PEM_PUBLIC,
	PEM_CERTIFICATE,
	PEM_PRIVATE,
	PEM_ENCRYPTED, /* a private key with a passphrase */
	PEM_DAMAGED
} PemPart;

typedef struct PemForm
{
	const char *name;
	PemPart part;
	EVP_PKEY *(*read)(const uint8_t *der, long len);
} PemForm;

/* a key file with its content, and the buffer for its error */
typedef struct KeyFile
{
	const JwsAlg *alg;
	const char *option;
	const char *name;
	char *error;
	size_t error_size;
	uint8_t *data;
	size_t len;
} KeyFile;

static bool load_secret(KeyFile *file, JwtKeys *keys);
static bool load_public(KeyFile *file, JwtKeys *keys);
static bool load_private(KeyFile *file, JwtKeys *keys);
static bool pair_keys(const KeyFile *file, JwtKeys *keys, EVP_PKEY *pkey);
static bool add_key(const KeyFile *file, JwtKeys *keys, EVP_PKEY *pkey);
static void set_kid(JwtKey *key, const uint8_t *hash);
static bool signs_for(const JwsAlg *alg, const Jwk *private, const Jwk *public);
static Jwk *make_jwk(const KeyFile *file, EVP_PKEY *pkey, bool is_private);
static bool load_key_file(KeyFile *file);
static void free_key_file(KeyFile *file);
static bool next_key(BIO *bio, PemPart *part, EVP_PKEY **pkey);
static EVP_PKEY *read_public(const uint8_t *der, long len);
static EVP_PKEY *read_rsa_public(const uint8_t *der, long len);
static EVP_PKEY *read_certificate(const uint8_t *der, long len);
static EVP_PKEY *read_private(const uint8_t *der, long len);
static bool complain(const KeyFile *file, const char *fmt, ...)
	__attribute__((format(printf, 2, 3)));

static const PemForm forms[] = {
	{"PUBLIC KEY", PEM_PUBLIC, read_public},
	{"RSA PUBLIC KEY", PEM_PUBLIC, read_rsa_public},
	{"CERTIFICATE", PEM_CERTIFICATE, read_certificate},
	{"PRIVATE KEY", PEM_PRIVATE, read_private},
	{"RSA PRIVATE KEY", PEM_PRIVATE, read_private},
	{"EC PRIVATE KEY", PEM_PRIVATE, read_private},
	{"ENCRYPTED PRIVATE KEY", PEM_ENCRYPTED, NULL},
};

bool
token_jwt_load_keys(const JwtOptions *options, JwtKeys *keys, char *error,
					size_t error_size)
{
	KeyFile public = {.alg = options->alg,
					  .option = "pub-key",
					  .name = options->pub_key,
					  .error = error,
					  .error_size = error_size};
	KeyFile private = public;
	bool is_hmac = jws_alg_is_hmac(options->alg);
	bool is_good;

	private.option = "priv-key";
	private.name = options->priv_key;
	memset(keys, 0, sizeof(*keys));
	error[0] = '\0';
	if (private.name == NULL && (is_hmac || public.name == NULL))
		return errtext_fail(
			error, error_size,
			is_hmac ?
				"priv-key is missing: %s reads its secret from that file" :
				"pub-key and priv-key are missing: %s needs one of them",
			jws_alg_name(options->alg));
	if (is_hmac)
		is_good = load_secret(&private, keys);
	else
		is_good = (public.name == NULL || load_public(&public, keys)) &&
				  (private.name == NULL || load_private(&private, keys));
	free_key_file(&public);
	free_key_file(&private);
	ERR_clear_error();
	if (!is_good)
		token_jwt_unload_keys(keys);
	return is_good;
}

void
token_jwt_unload_keys(JwtKeys *keys)
{
	for (uint32_t i = 0; i < keys->nkeys; i++)
		jwk_free(keys->keys[i].jwk);
	jwk_free(keys->private_key);
	jwk_free(keys->stripped_secret);
	memset(keys, 0, sizeof(*keys));
}

/* ---- static ---- */

/* The secret is the whole file, including a newline at its end, as in etcd. */
static bool
load_secret(KeyFile *file, JwtKeys *keys)
{
	BIO *bio;
	PemPart part;
	EVP_PKEY *pkey = NULL;
	bool is_public = false;
	Bytes stripped;
	uint8_t hash[SHA256_DIGEST_LENGTH];

	if (!load_key_file(file))
		return false;
	if (file->len < MIN_SECRET_BYTES)
		return complain(
			file,
			"has %zu bytes, but the secret of %s needs %d or more; generate one with \"openssl rand -hex 32\"",
			file->len, jws_alg_name(file->alg), MIN_SECRET_BYTES);
	bio = BIO_new_mem_buf(file->data, (int) file->len);
	while (!is_public && next_key(bio, &part, &pkey))
	{
		is_public = part == PEM_PUBLIC || part == PEM_CERTIFICATE;
		EVP_PKEY_free(pkey);
		if (part == PEM_DAMAGED)
			break;
	}
	BIO_free(bio);
	if (is_public)
		return complain(file, "is public, and %s needs a secret",
						jws_alg_name(file->alg));
	/* not the secret's SHA-256, which HMAC uses in place of a long secret */
	if (HMAC(EVP_sha256(), file->data, (int) file->len, (const uint8_t *) "kid",
			 3, hash, NULL) == NULL)
		return complain(file, "contains a secret that cannot be used");
	set_kid(&keys->keys[keys->nkeys], hash);
	keys->keys[keys->nkeys++].jwk = jwk_from_secret(file->data, file->len);
	keys->private_key = jwk_from_secret(file->data, file->len);
	stripped = bytes_strip_line_end(bytes_make(file->data, file->len));
	if (stripped.len < file->len)
		keys->stripped_secret = jwk_from_secret(stripped.data, stripped.len);
	return true;
}

/* Read pub-key, which holds public keys or begins with a certificate. */
static bool
load_public(KeyFile *file, JwtKeys *keys)
{
	BIO *bio;
	PemPart part = PEM_PUBLIC;
	EVP_PKEY *pkey;
	bool is_good = true;

	if (!load_key_file(file))
		return false;
	bio = BIO_new_mem_buf(file->data, (int) file->len);
	while (is_good && part != PEM_CERTIFICATE && next_key(bio, &part, &pkey))
	{
		if (part == PEM_PRIVATE || part == PEM_ENCRYPTED)
			is_good = complain(
				file,
				"contains a private key; use that file for priv-key, and a file with only public keys for pub-key");
		else if (pkey == NULL)
			is_good = complain(
				file,
				"contains a public key or certificate that is damaged or of an unknown type");
		else if (part == PEM_CERTIFICATE && keys->nkeys > 0)
			is_good = complain(
				file,
				"contains a certificate after a public key; a file with several keys must contain only public keys");
		else
			is_good = add_key(file, keys, pkey);
		EVP_PKEY_free(pkey);
	}
	BIO_free(bio);
	if (is_good && keys->nkeys == 0)
		return complain(file,
						"contains no public key or certificate in PEM format");
	return is_good;
}

/* Read the first private key of priv-key, and pair it with its public key. */
static bool
load_private(KeyFile *file, JwtKeys *keys)
{
	BIO *bio;
	PemPart part = PEM_PUBLIC;
	EVP_PKEY *pkey = NULL;
	bool is_good;

	if (!load_key_file(file))
		return false;
	bio = BIO_new_mem_buf(file->data, (int) file->len);
	/* a certificate may stand before its key */
	while (next_key(bio, &part, &pkey) &&
		   (part == PEM_PUBLIC || part == PEM_CERTIFICATE))
	{
		EVP_PKEY_free(pkey);
		pkey = NULL;
	}
	BIO_free(bio);
	if (part == PEM_ENCRYPTED)
		return complain(
			file,
			"is protected by a passphrase, which the server cannot prompt for; remove it with \"openssl pkey -in FILE -out FILE\"");
	if (pkey == NULL && (part == PEM_PRIVATE || part == PEM_DAMAGED))
		return complain(
			file,
			"contains a private key that is damaged or of an unknown type");
	if (pkey == NULL)
		return complain(file, "contains no private key in PEM format");
	keys->private_key = make_jwk(file, pkey, true);
	is_good = keys->private_key != NULL && pair_keys(file, keys, pkey);
	EVP_PKEY_free(pkey);
	return is_good;
}

/*
 * Find the public key that belongs to the private key.  Without pub-key the
 * private key verifies as well.
 */
static bool
pair_keys(const KeyFile *file, JwtKeys *keys, EVP_PKEY *pkey)
{
	uint32_t i = 0;

	Assert(keys->private_key != NULL);
	if (keys->nkeys == 0 && !add_key(file, keys, pkey))
		return false;
	while (i < keys->nkeys && EVP_PKEY_eq(keys->keys[i].pkey, pkey) != 1)
		i++;
	if (i == keys->nkeys)
		return complain(file, "does not match %s in pub-key",
						keys->nkeys == 1 ? "the key" : "any of the keys");
	if (!signs_for(file->alg, keys->private_key, keys->keys[i].jwk))
		return complain(
			file, "produces signatures that its public key does not verify");
	keys->private_at = i;
	return true;
}

/*
 * Takes a reference to pkey.  Its name is the start of the SHA-256 of the
 * public key in DER, so all members derive the same name.
 */
static bool
add_key(const KeyFile *file, JwtKeys *keys, EVP_PKEY *pkey)
{
	JwtKey *key = &keys->keys[keys->nkeys];
	uint8_t *der = NULL;
	uint8_t hash[SHA256_DIGEST_LENGTH];
	int len;

	Assert(pkey != NULL);
	if (keys->nkeys == TOKEN_JWT_MAX_KEYS)
		return complain(file, "contains more than %d keys", TOKEN_JWT_MAX_KEYS);
	key->jwk = make_jwk(file, pkey, false);
	if (key->jwk == NULL)
		return false;
	key->pkey = pkey;
	keys->nkeys++;
	len = i2d_PUBKEY(pkey, &der);
	if (len <= 0 || SHA256(der, (size_t) len, hash) == NULL)
	{
		OPENSSL_free(der);
		return complain(file, "contains a key that cannot be written as DER");
	}
	OPENSSL_free(der);
	set_kid(key, hash);
	return true;
}

static void
set_kid(JwtKey *key, const uint8_t *hash)
{
	for (size_t i = 0; i < TOKEN_JWT_KID_CHARS / 2; i++)
		snprintf(key->kid + 2 * i, 3, "%02x", hash[i]);
}

/* Does the public key verify a token that the private key has signed? */
static bool
signs_for(const JwsAlg *alg, const Jwk *private, const Jwk *public)
{
	json_t *claims = json_pack("{s:s}", "test", "any text");
	char *token = jws_sign(claims, alg, private, NULL);
	Jws jws = {0};
	bool is_valid;

	is_valid = token != NULL && jws_parse(&jws, token, strlen(token)) == NULL &&
			   jws_verify(&jws, alg, public);
	jws_free(&jws);
	free(token);
	json_decref(claims);
	return is_valid;
}

/* Returns NULL after complain() unless the key fits the algorithm. */
static Jwk *
make_jwk(const KeyFile *file, EVP_PKEY *pkey, bool is_private)
{
	Jwk *jwk = jwk_from_pkey(pkey, is_private);
	char reason[256] = "a key that cannot be written as PEM";

	if (jwk != NULL && jwk_fits(jwk, file->alg, reason, sizeof(reason)))
	{
		/* etcd could not verify the tokens */
		if (!EVP_PKEY_is_a(pkey, "ED448"))
			return jwk;
		strcpy(reason, "a key of type ED448, but EdDSA needs ED25519");
	}
	jwk_free(jwk);
	(void) complain(file, "contains %s", reason);
	return NULL;
}

/* ---- files ---- */

/*
 * Read the whole file into file->data.  The caller calls free_key_file(), also
 * after a failure.  The file may be a FIFO, which keeps the key off the disk.
 */
static bool
load_key_file(KeyFile *file)
{
	Buf text = {0};
	int rc;

	/* the buffer must not move, because that would leave copies of the key */
	file->data = buf_reserve(&text, TOKEN_JWT_MAX_FILE_BYTES + 1);
	rc = file_read_any(file->name, TOKEN_JWT_MAX_FILE_BYTES, &text);
	Assert(text.data == file->data);
	file->len = text.len;
	if (rc == EFBIG)
		return complain(file, "is larger than %zu bytes",
						TOKEN_JWT_MAX_FILE_BYTES);
	return rc == 0 || complain(file, "cannot be read: %s", strerror(rc));
}

static void
free_key_file(KeyFile *file)
{
	if (file->data != NULL)
		secret_wipe(file->data, file->len);
	free(file->data);
}

/*
 * Read the next key or certificate; skips other blocks, such as EC PARAMETERS.
 * Returns false at the end of the file.  The caller frees *pkey, which is NULL
 * if the block is damaged, encrypted or of an unknown kind.
 */
static bool
next_key(BIO *bio, PemPart *part, EVP_PKEY **pkey)
{
	char *name;
	char *header;
	uint8_t *data;
	long len;

	*pkey = NULL;
	while (PEM_read_bio(bio, &name, &header, &data, &len) == 1)
	{
		const PemForm *form = NULL;

		for (size_t i = 0; i < lengthof(forms); i++)
		{
			if (strcmp(forms[i].name, name) == 0)
				form = &forms[i];
		}
		if (form != NULL)
		{
			/*
			 * PKCS#1 and SEC1 keys say in their header that they are encrypted
			 */
			*part = strstr(header, "ENCRYPTED") ? PEM_ENCRYPTED : form->part;
			if (*part != PEM_ENCRYPTED)
				*pkey = form->read(data, len);
		}
		OPENSSL_free(name);
		OPENSSL_free(header);
		OPENSSL_clear_free(data, (size_t) len);
		if (form != NULL)
			return true;
	}
	if (ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE)
		return false;
	*part = PEM_DAMAGED;
	return true;
}

static EVP_PKEY *
read_public(const uint8_t *der, long len)
{
	return d2i_PUBKEY(NULL, &der, len);
}

static EVP_PKEY *
read_rsa_public(const uint8_t *der, long len)
{
	return d2i_PublicKey(EVP_PKEY_RSA, NULL, &der, len);
}

static EVP_PKEY *
read_certificate(const uint8_t *der, long len)
{
	X509 *cert = d2i_X509(NULL, &der, len);
	EVP_PKEY *pkey = cert == NULL ? NULL : X509_get_pubkey(cert);

	X509_free(cert);
	return pkey;
}

/* PKCS#8, PKCS#1 and SEC1 */
static EVP_PKEY *
read_private(const uint8_t *der, long len)
{
	return d2i_AutoPrivateKey(NULL, &der, len);
}

/* Writes option, file and reason into error; returns false for the caller. */
static bool
complain(const KeyFile *file, const char *fmt, ...)
{
	int saved_errno = errno;
	int used = snprintf(file->error, file->error_size, "%s \"%s\" ",
						file->option, file->name);
	va_list args;

	if (used < 0 || (size_t) used >= file->error_size)
		return false;
	errno = saved_errno;
	va_start(args, fmt);
	vsnprintf(file->error + used, file->error_size - (size_t) used, fmt, args);
	va_end(args);
	return false;
}
