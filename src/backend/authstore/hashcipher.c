/*
 * hashcipher.c
 *    Encrypts password hashes in store memory: AES-256 in counter mode.
 *
 * A counter mode keeps the length, and one operation serves both directions.
 * Integrity needs no protection, because backends cannot write to the store.
 */
#include "server.h"

/* system */
#include <stdatomic.h>
#include <sys/random.h>

/* libraries */
#include <openssl/evp.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authstore/hashcipher.h"

#define KEY_BYTES 32
#define IV_BYTES 16

typedef struct CipherPage
{
	uint8_t key[KEY_BYTES];
	_Atomic uint64_t next_nonce;
} CipherPage;

/*
 * set before the first fork, the same in all processes; NULL: hashes are plain
 */
static CipherPage *page;

size_t
hashcipher_shmem_size(const ControlSizes *sizes)
{
	return sizeof(CipherPage);
}

/* getrandom() and not OpenSSL, whose state would be inherited by backends. */
void
hashcipher_shmem_init(void *memory, const ControlSizes *sizes)
{
	page = memory;
	if (getrandom(page->key, KEY_BYTES, 0) != KEY_BYTES)
		elog_fatal("no random bytes are available for a key: %m");
}

/* Subsystem.seal */
void
hashcipher_seal(int slot)
{
	control_hide(page, sizeof(*page));
}

uint64_t
hashcipher_nonce(void)
{
	return page == NULL ? 0 : atomic_fetch_add(&page->next_nonce, 1);
}

/*
 * AES-256 in counter mode, so the same call encrypts and decrypts.  A program
 * without a key copies the bytes.
 */
void
hashcipher_apply(uint64_t nonce, Bytes in, uint8_t *out)
{
	/* the rest of it counts the blocks of one hash */
	uint8_t iv[IV_BYTES] = {0};
	EVP_CIPHER_CTX *ctx;
	int n = 0;

	if (in.len == 0)
		return;
	if (page == NULL)
	{
		memcpy(out, in.data, in.len);
		return;
	}
	memcpy(iv, &nonce, sizeof(nonce));
	ctx = EVP_CIPHER_CTX_new();
	if (ctx == NULL ||
		EVP_EncryptInit_ex(ctx, EVP_aes_256_ctr(), NULL, page->key, iv) != 1 ||
		EVP_EncryptUpdate(ctx, out, &n, in.data, (int) in.len) != 1 ||
		(size_t) n != in.len)
		elog_fatal("AES-256 is not available");
	EVP_CIPHER_CTX_free(ctx);
}

/* ---- lists: for each user the nonce (u64) and the encrypted hash ---- */

void
hashcipher_list_add(Buf *list, uint64_t nonce, Bytes encrypted)
{
	buf_put_u64(list, nonce);
	buf_put_bytes(list, encrypted);
}

bool
hashcipher_list_decrypt(Bytes list, Buf *out)
{
	Cursor cur = cursor_make(list);

	while (cursor_left(&cur) > 0)
	{
		uint8_t phc[AUTH_MAX_PHC_BYTES];
		uint64_t nonce;
		Bytes encrypted;

		if (!cursor_get_u64(&cur, &nonce) ||
			!cursor_get_bytes(&cur, &encrypted) || encrypted.len > sizeof(phc))
			return false;
		hashcipher_apply(nonce, encrypted, phc);
		buf_put_bytes(out, bytes_make(phc, encrypted.len));
	}
	return true;
}
