/*
 * aes.c
 *    OpenSSL's AES, called through the interface of its provider.
 *
 * In OpenSSL 3.0, each EVP_EncryptInit_ex2() looks up the lengths of the key
 * and the IV by name, which takes longer than encrypting a small value.  A
 * range sets a new key for each value.  So this file calls the functions that
 * EVP would call, as documented in provider-cipher(7).  OpenSSL's configuration
 * still chooses the provider.  The unit test compares the results with EVP's.
 */
#include "server.h"

/* system */
#include <strings.h>

/* libraries */
#include <openssl/core_dispatch.h>
#include <openssl/evp.h>
#include <openssl/provider.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "storage/encryption/aes.h"

struct Aes
{
	EVP_CIPHER *cipher; /* keeps the provider loaded */
	size_t key_bytes;
	size_t counter_bytes;
	void *context;
	OSSL_FUNC_cipher_encrypt_init_fn *init;
	OSSL_FUNC_cipher_update_fn *update;
	OSSL_FUNC_cipher_freectx_fn *free_context;
};

static const OSSL_DISPATCH *find_function(const OSSL_ALGORITHM *algorithms,
										  const char *name, int id);

/* Look up the provider's functions, and create a context without a key. */
Aes *
aes_create(const char *name)
{
	Aes *aes = xcalloc(1, sizeof(*aes));
	const OSSL_PROVIDER *provider;
	const OSSL_ALGORITHM *all;
	OSSL_FUNC_cipher_newctx_fn *new_context;
	int no_cache;

	aes->cipher = EVP_CIPHER_fetch(NULL, name, NULL);
	if (aes->cipher == NULL)
		elog_fatal("%s is not available", name);
	aes->key_bytes = (size_t) EVP_CIPHER_get_key_length(aes->cipher);
	aes->counter_bytes = (size_t) EVP_CIPHER_get_iv_length(aes->cipher);

	provider = EVP_CIPHER_get0_provider(aes->cipher);
	all = OSSL_PROVIDER_query_operation(provider, OSSL_OP_CIPHER, &no_cache);
	new_context = OSSL_FUNC_cipher_newctx(
		find_function(all, name, OSSL_FUNC_CIPHER_NEWCTX));
	aes->init = OSSL_FUNC_cipher_encrypt_init(
		find_function(all, name, OSSL_FUNC_CIPHER_ENCRYPT_INIT));
	aes->update = OSSL_FUNC_cipher_update(
		find_function(all, name, OSSL_FUNC_CIPHER_UPDATE));
	aes->free_context = OSSL_FUNC_cipher_freectx(
		find_function(all, name, OSSL_FUNC_CIPHER_FREECTX));
	OSSL_PROVIDER_unquery_operation(provider, OSSL_OP_CIPHER, all);

	aes->context = new_context(OSSL_PROVIDER_get0_provider_ctx(provider));
	if (aes->context == NULL)
		elog_fatal("could not create a context for %s", name);
	return aes;
}

/* The provider wipes the last key. */
void
aes_destroy(Aes *aes)
{
	aes->free_context(aes->context);
	EVP_CIPHER_free(aes->cipher);
	free(aes);
}

/* Setting the key also discards the unused keystream of the last message. */
void
aes_begin(Aes *aes, const uint8_t *key, const uint8_t *counter)
{
	Assert((counter == NULL) == (aes->counter_bytes == 0));
	if (aes->init(aes->context, key, aes->key_bytes, counter,
				  aes->counter_bytes, NULL) != 1)
		elog_fatal("AES operation failed");
}

/* Encrypt the next bytes.  In CTR mode, decrypting is the same operation. */
void
aes_apply(Aes *aes, Bytes in, uint8_t *out)
{
	size_t len;

	if (aes->update(aes->context, out, &len, in.len, in.data, in.len) != 1 ||
		len != in.len)
		elog_fatal("AES operation failed");
}

/* Find a function of the named algorithm.  A missing one is FATAL. */
static const OSSL_DISPATCH *
find_function(const OSSL_ALGORITHM *algorithms, const char *name, int id)
{
	for (const OSSL_ALGORITHM *a = algorithms;
		 a != NULL && a->algorithm_names != NULL; a++)
	{
		/* aliases may follow the name, each after a colon */
		const size_t len = strcspn(a->algorithm_names, ":");

		if (len != strlen(name) ||
			strncasecmp(a->algorithm_names, name, len) != 0)
			continue;
		for (const OSSL_DISPATCH *f = a->implementation; f->function_id != 0;
			 f++)
		{
			if (f->function_id == id)
				return f;
		}
	}
	elog_fatal("OpenSSL's provider of %s lacks function %d", name, id);
}
