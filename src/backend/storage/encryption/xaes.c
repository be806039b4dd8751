/*
 * xaes.c
 *    XAES-256-GCM, built from CMAC and OpenSSL's AES-256-GCM.
 *
 * The first half of the nonce derives a key (NIST SP 800-108r1, with CMAC), and
 * the second half is the nonce of GCM.  The names M1 and M2 are those of the
 * specification.
 *
 * Creating OpenSSL's contexts takes longer than encrypting a record, so each
 * thread keeps its own, along with the part of the derivation that depends on
 * the key alone.
 */
#include "server.h"

/* system */
#include <pthread.h>

/* libraries */
#include <openssl/crypto.h>
#include <openssl/evp.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "storage/encryption/cmac.h"
#include "storage/encryption/xaes.h"

#define HALF_NONCE_BYTES (XAES_NONCE_BYTES / 2)

typedef struct Contexts
{
	EVP_CIPHER_CTX *gcm;
	Cmac cmac; /* has the key below */
	bool has_key;
	uint8_t key[XAES_KEY_BYTES];
} Contexts;

static pthread_once_t once = PTHREAD_ONCE_INIT;
static pthread_key_t contexts_of_thread;

static EVP_CIPHER_CTX *begin_message(const uint8_t *key, const uint8_t *nonce,
									 Bytes aad, bool encrypts);
static void update(EVP_CIPHER_CTX *ctx, Bytes in, uint8_t *out);
static Contexts *contexts_with_key(const uint8_t *key);
static Contexts *get_contexts(void);
static void create_thread_key(void);
static void destroy_contexts(void *arg);
static void check(bool has_succeeded);

/*
 * Write plain.len + XAES_TAG_BYTES bytes to out.  The caller must never use a
 * nonce twice with the same key.
 */
void
xaes_encrypt(const uint8_t key[XAES_KEY_BYTES],
			 const uint8_t nonce[XAES_NONCE_BYTES], Bytes aad, Bytes plain,
			 uint8_t *out)
{
	EVP_CIPHER_CTX *gcm = begin_message(key, nonce, aad, true);
	uint8_t *tag = out + plain.len;
	int n;

	update(gcm, plain, out);
	check(EVP_CipherFinal_ex(gcm, tag, &n) == 1 &&
		  EVP_CIPHER_CTX_ctrl(gcm, EVP_CTRL_AEAD_GET_TAG, XAES_TAG_BYTES,
							  tag) == 1);
}

/*
 * Decrypt a message and verify its tag.  out is written before the tag is
 * checked, so the caller must ignore it if the result is false.
 */
bool
xaes_decrypt(const uint8_t key[XAES_KEY_BYTES],
			 const uint8_t nonce[XAES_NONCE_BYTES], Bytes aad, Bytes encrypted,
			 uint8_t *out)
{
	uint8_t tag[XAES_TAG_BYTES];
	EVP_CIPHER_CTX *gcm;
	int n;

	if (encrypted.len < sizeof(tag) || encrypted.len > INT_MAX)
		return false;
	encrypted.len -= sizeof(tag);
	memcpy(tag, encrypted.data + encrypted.len, sizeof(tag));
	gcm = begin_message(key, nonce, aad, false);
	update(gcm, encrypted, out);
	check(EVP_CIPHER_CTX_ctrl(gcm, EVP_CTRL_AEAD_SET_TAG, sizeof(tag), tag) ==
		  1);
	return EVP_CipherFinal_ex(gcm, tag, &n) == 1;
}

/* A message of one block could reveal half of a derived key. */
void
xaes_mac(const uint8_t key[XAES_KEY_BYTES], Bytes message,
		 uint8_t out[XAES_TAG_BYTES])
{
	static_assert(XAES_TAG_BYTES == CMAC_BYTES, "both are one block of AES");
	Assert(message.len > CMAC_BYTES);
	cmac_compute(&contexts_with_key(key)->cmac, message, out);
}

/* Returns this thread's GCM, with the derived key, the nonce and the aad. */
static EVP_CIPHER_CTX *
begin_message(const uint8_t *key, const uint8_t *nonce, Bytes aad,
			  bool encrypts)
{
	Contexts *c = contexts_with_key(key);
	uint8_t m[CMAC_BYTES] = {0, 0, 'X', 0}; /* M1, and then M2 */
	uint8_t derived[2][CMAC_BYTES];

	memcpy(m + sizeof(m) - HALF_NONCE_BYTES, nonce, HALF_NONCE_BYTES);
	for (uint8_t i = 0; i < 2; i++)
	{
		m[1] = i + 1;
		cmac_compute(&c->cmac, bytes_make(m, sizeof(m)), derived[i]);
	}
	check(EVP_CipherInit_ex2(c->gcm, NULL, (uint8_t *) derived,
							 nonce + HALF_NONCE_BYTES, encrypts, NULL) == 1);
	secret_wipe(derived, sizeof(derived));
	update(c->gcm, aad, NULL);
	return c->gcm;
}

/*
 * Feed bytes to the cipher.  If out is NULL, they are additional authenticated
 * data.
 */
static void
update(EVP_CIPHER_CTX *ctx, Bytes in, uint8_t *out)
{
	int n;

	if (in.len > 0)
		check(in.len <= INT_MAX &&
			  EVP_CipherUpdate(ctx, out, &n, in.data, (int) in.len) == 1 &&
			  (size_t) n == in.len);
}

/* Return this thread's contexts, with the CMAC set to this key. */
static Contexts *
contexts_with_key(const uint8_t *key)
{
	Contexts *c = get_contexts();

	if (!c->has_key || CRYPTO_memcmp(c->key, key, XAES_KEY_BYTES) != 0)
	{
		cmac_set_key(&c->cmac, key);
		memcpy(c->key, key, XAES_KEY_BYTES);
		c->has_key = true;
	}
	return c;
}

/* Return this thread's contexts, which are created on first use. */
static Contexts *
get_contexts(void)
{
	Contexts *c;

	check(pthread_once(&once, create_thread_key) == 0);
	c = pthread_getspecific(contexts_of_thread);
	if (likely(c != NULL))
		return c;
	c = xcalloc(1, sizeof(*c));
	c->gcm = EVP_CIPHER_CTX_new();
	cmac_init(&c->cmac, XAES_KEY_BYTES);
	check(c->gcm != NULL &&
		  EVP_EncryptInit_ex2(c->gcm, EVP_aes_256_gcm(), NULL, NULL, NULL) ==
			  1 &&
		  pthread_setspecific(contexts_of_thread, c) == 0);
	return c;
}

static void
create_thread_key(void)
{
	check(pthread_key_create(&contexts_of_thread, destroy_contexts) == 0);
}

/* Runs when a thread ends. */
static void
destroy_contexts(void *arg)
{
	Contexts *c = arg;

	EVP_CIPHER_CTX_free(c->gcm);
	cmac_fini(&c->cmac);
	secret_wipe(c, sizeof(*c));
	free(c);
}

static void
check(bool has_succeeded)
{
	if (unlikely(!has_succeeded))
		elog_fatal("AES-256-GCM is not available");
}
