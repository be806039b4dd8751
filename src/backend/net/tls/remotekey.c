/*
 * remotekey.c
 *    A private key for OpenSSL that another process holds.
 *
 * OpenSSL 3 finds its algorithms in providers, which are tables of functions.
 * This provider has one kind of key and one kind of signature:
 *
 *  libssl --digest_sign()--> SigningRequest --remotekey_set_signer()--> signer
 *
 * The kind of key wraps the public key of OpenSSL's own provider, which
 * supplies all parameters that libssl queries: bits, curve, size of a
 * signature.
 *
 * The provider lives in a library context of its own.  In the default context,
 * a search for "RSA" could find these functions for any key of the process.
 *
 * The provider does not decrypt.  Only suites without forward secrecy need
 * that, and a backend could read recorded connections with it.
 */
#include "server.h"

/* libraries */
#include <openssl/core_dispatch.h>
#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/provider.h>
#include <openssl/rsa.h>
#include <openssl/x509.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "net/tls/remotekey.h"

#define PROVIDER_NAME "claviger"

/*
 * For all types of keys.  OpenSSL looks for this name in the default context
 * first, and then in that of the key.  For a name that is unknown there it sets
 * up all its signatures again, in each handshake.
 */
#define SIGNATURE_NAME "ECDSA"

/* our own, beside the numbers of the public key */
#define PARAM_KEY_ID "claviger-key-id"

typedef struct RemoteKey
{
	const char *type;
	uint8_t id[SIGNING_ID_BYTES];
	EVP_PKEY *public_key; /* NULL before key_import() */
} RemoteKey;

/* one signature */
typedef struct Signature
{
	const RemoteKey *key;
	SigningDigest digest;
	SigningPadding padding;
} Signature;

typedef void (*ProviderFn)(void);

static OSSL_LIB_CTX *library;
static RemoteKeySignFn sign_remotely;

static bool load_provider(void);
static bool is_set_to(const OSSL_PARAM *param, const char *word, int number);
static int start_provider(const OSSL_CORE_HANDLE *handle,
						  const OSSL_DISPATCH *in, const OSSL_DISPATCH **out,
						  void **provider);

void
remotekey_set_signer(RemoteKeySignFn sign)
{
	sign_remotely = sign;
}

/*
 * The key holds only the public numbers, and the id by which the signer finds
 * the private ones.
 */
EVP_PKEY *
remotekey_create(const X509 *cert)
{
	EVP_PKEY *public_key = X509_get0_pubkey(cert);
	uint8_t id[SIGNING_ID_BYTES];
	OSSL_PARAM with_id[] = {
		OSSL_PARAM_octet_string(PARAM_KEY_ID, id, sizeof(id)),
		OSSL_PARAM_END,
	};
	OSSL_PARAM *numbers = NULL;
	OSSL_PARAM *all = NULL; /* borrows from both */
	EVP_PKEY_CTX *ctx = NULL;
	EVP_PKEY *key = NULL;

	if (public_key != NULL && load_provider() && signing_key_id(cert, id) &&
		EVP_PKEY_todata(public_key, EVP_PKEY_PUBLIC_KEY, &numbers) == 1)
		all = OSSL_PARAM_merge(numbers, with_id);
	if (all != NULL)
		ctx = EVP_PKEY_CTX_new_from_name(
			library, EVP_PKEY_get0_type_name(public_key), NULL);
	if (ctx == NULL || EVP_PKEY_fromdata_init(ctx) != 1 ||
		EVP_PKEY_fromdata(ctx, &key, EVP_PKEY_KEYPAIR, all) != 1)
		key = NULL;
	EVP_PKEY_CTX_free(ctx);
	OPENSSL_free(all);
	OSSL_PARAM_free(numbers);
	return key;
}

/* ---- static ---- */

/* Once in a process, and inherited. */
static bool
load_provider(void)
{
	OSSL_LIB_CTX *fresh;

	if (library != NULL)
		return true;
	fresh = OSSL_LIB_CTX_new();
	if (fresh == NULL ||
		OSSL_PROVIDER_add_builtin(fresh, PROVIDER_NAME, start_provider) != 1 ||
		OSSL_PROVIDER_load(fresh, PROVIDER_NAME) == NULL)
	{
		OSSL_LIB_CTX_free(fresh);
		return false;
	}
	library = fresh;
	return true;
}

/* ---- the kind of key: OSSL_FUNC_keymgmt_... ---- */

static void *
key_new(const char *type)
{
	RemoteKey *key = xcalloc(1, sizeof(*key));

	key->type = type;
	return key;
}

/* OpenSSL does not say which type it wants, so each has a function. */
#define KEY_NEW(name, type) \
	static void *name(void *provider) \
	{ \
		return key_new(type); \
	}
KEY_NEW(new_rsa, "RSA")
KEY_NEW(new_rsa_pss, "RSA-PSS")
KEY_NEW(new_ec, "EC")
KEY_NEW(new_ed25519, "ED25519")
KEY_NEW(new_ed448, "ED448")

static void
key_free(void *data)
{
	RemoteKey *key = data;

	EVP_PKEY_free(key->public_key);
	free(key);
}

/* From remotekey_create(), or a public key that libssl compares with ours. */
static int
key_import(void *data, int selection, const OSSL_PARAM params[])
{
	RemoteKey *key = data;
	const OSSL_PARAM *id = OSSL_PARAM_locate_const(params, PARAM_KEY_ID);
	void *to = key->id;
	EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new_from_name(NULL, key->type, NULL);
	bool is_good;

	/* fromdata() does not change them */
	is_good = ctx != NULL && key->public_key == NULL &&
			  (id == NULL || OSSL_PARAM_get_octet_string(
								 id, &to, sizeof(key->id), NULL) == 1) &&
			  EVP_PKEY_fromdata_init(ctx) == 1 &&
			  EVP_PKEY_fromdata(ctx, &key->public_key, EVP_PKEY_PUBLIC_KEY,
								(OSSL_PARAM *) (uintptr_t) params) == 1;
	EVP_PKEY_CTX_free(ctx);
	return is_good;
}

static const OSSL_PARAM *
key_import_types(int selection)
{
	static const OSSL_PARAM types[] = {
		OSSL_PARAM_octet_string(PARAM_KEY_ID, NULL, 0),
		OSSL_PARAM_END,
	};

	return types;
}

static int
key_has(const void *data, int selection)
{
	const RemoteKey *key = data;

	return key != NULL && key->public_key != NULL;
}

static int
key_match(const void *data, const void *other, int selection)
{
	return EVP_PKEY_eq(((const RemoteKey *) data)->public_key,
					   ((const RemoteKey *) other)->public_key) == 1;
}

static int
key_get_params(void *data, OSSL_PARAM params[])
{
	return EVP_PKEY_get_params(((RemoteKey *) data)->public_key, params);
}

static const OSSL_PARAM *
key_gettable_params(void *provider)
{
	static const OSSL_PARAM some[] = {
		OSSL_PARAM_int(OSSL_PKEY_PARAM_BITS, NULL),
		OSSL_PARAM_int(OSSL_PKEY_PARAM_SECURITY_BITS, NULL),
		OSSL_PARAM_int(OSSL_PKEY_PARAM_MAX_SIZE, NULL),
		OSSL_PARAM_END,
	};

	return some;
}

static const char *
key_operation_name(int operation)
{
	return operation == OSSL_OP_SIGNATURE ? SIGNATURE_NAME : NULL;
}

/* ---- the kind of signature: OSSL_FUNC_signature_... ---- */

static void *
signature_new(void *provider, const char *properties)
{
	return xcalloc(1, sizeof(Signature));
}

static void
signature_free(void *data)
{
	free(data);
}

/*
 * Called by OpenSSL.  Accepts only PSS padding with a salt as long as the
 * digest, which is what TLS uses.
 */
static int
signature_set_params(void *data, const OSSL_PARAM params[])
{
	Signature *signature = data;
	const OSSL_PARAM *padding;
	const OSSL_PARAM *salt;

	if (params == NULL)
		return 1;
	padding = OSSL_PARAM_locate_const(params, OSSL_SIGNATURE_PARAM_PAD_MODE);
	salt = OSSL_PARAM_locate_const(params, OSSL_SIGNATURE_PARAM_PSS_SALTLEN);
	if (padding != NULL)
	{
		if (!is_set_to(padding, OSSL_PKEY_RSA_PAD_MODE_PSS,
					   RSA_PKCS1_PSS_PADDING))
			return 0;
		signature->padding = SIGNING_PSS;
	}
	return salt == NULL || is_set_to(salt, OSSL_PKEY_RSA_PSS_SALT_LEN_DIGEST,
									 RSA_PSS_SALTLEN_DIGEST);
}

/* OpenSSL passes these as a word or as a number. */
static bool
is_set_to(const OSSL_PARAM *param, const char *word, int number)
{
	int value;

	if (param->data_type == OSSL_PARAM_UTF8_STRING)
		return strcmp(param->data, word) == 0;
	return OSSL_PARAM_get_int(param, &value) == 1 && value == number;
}

static const OSSL_PARAM *
signature_settable_params(void *data, void *provider)
{
	static const OSSL_PARAM settable[] = {
		OSSL_PARAM_utf8_string(OSSL_SIGNATURE_PARAM_PAD_MODE, NULL, 0),
		OSSL_PARAM_utf8_string(OSSL_SIGNATURE_PARAM_PSS_SALTLEN, NULL, 0),
		OSSL_PARAM_END,
	};

	return settable;
}

/* Called by OpenSSL before each signature: note key, digest and padding. */
static int
signature_init(void *data, const char *digest, void *key,
			   const OSSL_PARAM params[])
{
	Signature *signature = data;

	signature->key = key;
	/* the padding of RSA unless libssl sets another */
	signature->padding = EVP_PKEY_is_a(signature->key->public_key, "RSA") ?
							 SIGNING_PKCS1 :
							 SIGNING_NO_PADDING;
	return signing_digest_by_name(digest, &signature->digest) &&
		   signature_set_params(data, params);
}

/* Without room for a signature: how long can it be? */
static int
signature_sign(void *data, unsigned char *out, size_t *len, size_t size,
			   const unsigned char *message, size_t message_bytes)
{
	const Signature *signature = data;
	SigningRequest request = {
		.digest = signature->digest,
		.padding = signature->padding,
		.message = bytes_make(message, message_bytes),
	};

	if (out == NULL)
	{
		*len = (size_t) EVP_PKEY_get_size(signature->key->public_key);
		return 1;
	}
	memcpy(request.key_id, signature->key->id, sizeof(request.key_id));
	*len = sign_remotely == NULL ? 0 : sign_remotely(&request, out, size);
	if (*len == 0)
		ERR_raise_data(ERR_LIB_USER, ERR_R_OPERATION_FAIL,
					   "the signer did not return a signature");
	return *len > 0;
}

/* ---- the provider's tables ---- */

#define KEY_FUNCTIONS(name, new_fn) \
	static const OSSL_DISPATCH name[] = { \
		{OSSL_FUNC_KEYMGMT_NEW, (ProviderFn) (new_fn)}, \
		{OSSL_FUNC_KEYMGMT_FREE, (ProviderFn) key_free}, \
		{OSSL_FUNC_KEYMGMT_HAS, (ProviderFn) key_has}, \
		{OSSL_FUNC_KEYMGMT_MATCH, (ProviderFn) key_match}, \
		{OSSL_FUNC_KEYMGMT_IMPORT, (ProviderFn) key_import}, \
		{OSSL_FUNC_KEYMGMT_IMPORT_TYPES, (ProviderFn) key_import_types}, \
		{OSSL_FUNC_KEYMGMT_GET_PARAMS, (ProviderFn) key_get_params}, \
		{OSSL_FUNC_KEYMGMT_GETTABLE_PARAMS, (ProviderFn) key_gettable_params}, \
		{OSSL_FUNC_KEYMGMT_QUERY_OPERATION_NAME, \
		 (ProviderFn) key_operation_name}, \
		{0, NULL}, \
	}
KEY_FUNCTIONS(rsa_functions, new_rsa);
KEY_FUNCTIONS(rsa_pss_functions, new_rsa_pss);
KEY_FUNCTIONS(ec_functions, new_ec);
KEY_FUNCTIONS(ed25519_functions, new_ed25519);
KEY_FUNCTIONS(ed448_functions, new_ed448);

static const OSSL_DISPATCH signature_functions[] = {
	{OSSL_FUNC_SIGNATURE_NEWCTX, (ProviderFn) signature_new},
	{OSSL_FUNC_SIGNATURE_FREECTX, (ProviderFn) signature_free},
	{OSSL_FUNC_SIGNATURE_SET_CTX_PARAMS, (ProviderFn) signature_set_params},
	{OSSL_FUNC_SIGNATURE_SETTABLE_CTX_PARAMS,
	 (ProviderFn) signature_settable_params},
	{OSSL_FUNC_SIGNATURE_DIGEST_SIGN_INIT, (ProviderFn) signature_init},
	{OSSL_FUNC_SIGNATURE_DIGEST_SIGN, (ProviderFn) signature_sign},
	{0, NULL},
};

/* The other names are those by which libssl knows the type of a certificate. */
static const OSSL_ALGORITHM keys[] = {
	{"RSA:rsaEncryption", "", rsa_functions, ""},
	{"RSA-PSS:RSASSA-PSS", "", rsa_pss_functions, ""},
	{"EC:id-ecPublicKey", "", ec_functions, ""},
	{"ED25519", "", ed25519_functions, ""},
	{"ED448", "", ed448_functions, ""},
	{NULL, NULL, NULL, NULL},
};

static const OSSL_ALGORITHM signatures[] = {
	{SIGNATURE_NAME, "", signature_functions, ""},
	{NULL, NULL, NULL, NULL},
};

/* Called by OpenSSL: the algorithms that this provider offers. */
static const OSSL_ALGORITHM *
query_operation(void *provider, int operation, int *is_volatile)
{
	*is_volatile = 0;
	switch (operation)
	{
		case OSSL_OP_KEYMGMT:
			return keys;
		case OSSL_OP_SIGNATURE:
			return signatures;
		default:
			return NULL;
	}
}

static int
start_provider(const OSSL_CORE_HANDLE *handle, const OSSL_DISPATCH *in,
			   const OSSL_DISPATCH **out, void **provider)
{
	static const OSSL_DISPATCH functions[] = {
		{OSSL_FUNC_PROVIDER_QUERY_OPERATION, (ProviderFn) query_operation},
		{0, NULL},
	};

	*out = functions;
	*provider = library;
	return 1;
}
