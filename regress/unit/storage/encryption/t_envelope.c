/*
 * t_envelope.c
 *    CMAC and CTR against OpenSSL's, XAES-256-GCM against the vectors of
 *    https://c2sp.org/XAES-256-GCM, the envelope, and the keyring with each of
 *    its bits changed.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>
#include <openssl/evp.h>

/* this layer and below */
#include "storage/encryption/aes.h"
#include "storage/encryption/cmac.h"
#include "storage/encryption/keyring.h"

#define B(s) BYTES_LITERAL(s)
#define HEX_16 "0123456789abcdef"
#define KEY_A HEX_16 HEX_16 HEX_16 HEX_16
#define KEY_B HEX_16 HEX_16 HEX_16 "FFFFFFFFFFFFFFFF"

static char error[256];

static void
expect_hex(const uint8_t *data, size_t len, const char *hex)
{
	Buf text = {0};

	buf_put_hex(&text, bytes_make(data, len));
	buf_put_u8(&text, 0);
	assert_string_equal((char *) text.data, hex);
	buf_free(&text);
}

static void
check_vector(uint8_t key_byte, Bytes aad, const char *hex)
{
	const uint8_t *nonce = B("ABCDEFGHIJKLMNOPQRSTUVWX").data;
	Bytes plain = B("XAES-256-GCM");
	uint8_t key[XAES_KEY_BYTES];
	uint8_t encrypted[12 + XAES_TAG_BYTES];
	uint8_t again[12];

	memset(key, key_byte, sizeof(key));
	xaes_encrypt(key, nonce, aad, plain, encrypted);
	expect_hex(encrypted, sizeof(encrypted), hex);
	assert_true(xaes_decrypt(key, nonce, aad,
							 bytes_make(encrypted, sizeof(encrypted)), again));
	assert_memory_equal(again, plain.data, plain.len);
}

/* Each key is made of the last result, so all cases of the subkeys come up. */
static void
test_cmac(void **state)
{
	uint8_t bytes[80] = {1};
	uint8_t ours[CMAC_BYTES];
	Cmac cmac;

	for (size_t key_bytes = 16; key_bytes <= 32; key_bytes += 16)
	{
		cmac_init(&cmac, key_bytes);
		for (size_t len = 0; len <= sizeof(bytes); len++)
		{
			uint8_t theirs[CMAC_BYTES];

			cmac_set_key(&cmac, bytes);
			cmac_compute(&cmac, bytes_make(bytes, len), ours);
			assert_non_null(EVP_Q_mac(
				NULL, "CMAC", NULL,
				key_bytes == 16 ? "AES-128-CBC" : "AES-256-CBC", NULL, bytes,
				key_bytes, bytes, len, theirs, sizeof(theirs), NULL));
			assert_memory_equal(ours, theirs, sizeof(ours));
			memmove(bytes + sizeof(ours), bytes, sizeof(bytes) - sizeof(ours));
			memcpy(bytes, ours, sizeof(ours));
		}
		cmac_fini(&cmac);
	}
}

/* One context serves all lengths, so leftover keystream would be noticed. */
static void
test_ctr(void **state)
{
	Aes *ctr = aes_create("AES-128-CTR");
	uint8_t bytes[300] = {1};
	const uint8_t *counter = bytes + 16;

	for (size_t len = 1; len <= sizeof(bytes); len++)
	{
		EVP_CIPHER_CTX *evp = EVP_CIPHER_CTX_new();
		uint8_t ours[sizeof(bytes)];
		uint8_t theirs[sizeof(bytes)];
		int n;

		aes_begin(ctr, bytes, counter);
		aes_apply(ctr, bytes_make(bytes, len), ours);
		assert_true(
			EVP_EncryptInit_ex2(evp, EVP_aes_128_ctr(), bytes, counter, NULL));
		assert_true(EVP_EncryptUpdate(evp, theirs, &n, bytes, (int) len));
		assert_memory_equal(ours, theirs, len);
		memcpy(bytes, ours, len);
		EVP_CIPHER_CTX_free(evp);
	}
	aes_destroy(ctr);
}

static void
test_vectors(void **state)
{
	check_vector(1, BYTES_EMPTY,
				 "ce546ef63c9cc60765923609b33a9a1974e96e52daf2fcf7075e2271");
	check_vector(3, B("c2sp.org/XAES-256-GCM"),
				 "986ec1832593df5443a179437fd083bf3fdb41abd740a21f71eb769d");
}

static Bytes
take(Cursor *cur, size_t n)
{
	Bytes b;

	assert_true(cursor_get_raw(cur, n, &b));
	return b;
}

static void
test_accumulated_vectors(void **state)
{
	const size_t size = 10000 * (32 + 24 + 2 * 256);
	uint8_t *random = xmalloc(size);
	Cursor cur = cursor_make(bytes_make(random, size));
	EVP_MD_CTX *shake = EVP_MD_CTX_new();
	uint8_t out[255 + XAES_TAG_BYTES];

	assert_int_equal(EVP_DigestInit_ex(shake, EVP_shake128(), NULL), 1);
	assert_int_equal(EVP_DigestFinalXOF(shake, random, size), 1);
	assert_int_equal(EVP_DigestInit_ex(shake, EVP_shake128(), NULL), 1);
	for (int i = 0; i < 10000; i++)
	{
		Bytes key = take(&cur, XAES_KEY_BYTES);
		Bytes nonce = take(&cur, XAES_NONCE_BYTES);
		Bytes plain = take(&cur, take(&cur, 1).data[0]);
		Bytes aad = take(&cur, take(&cur, 1).data[0]);

		xaes_encrypt(key.data, nonce.data, aad, plain, out);
		EVP_DigestUpdate(shake, out, plain.len + XAES_TAG_BYTES);
	}
	assert_int_equal(EVP_DigestFinalXOF(shake, out, 32), 1);
	expect_hex(
		out, 32,
		"e6b9edf2df6cec60c8cbd864e2211b597fb69a529160cd040d56c0c210081939");
	EVP_MD_CTX_free(shake);
	free(random);
}

static void
test_envelope(void **state)
{
	EnvelopeKey key;
	Buf one = {0};
	Buf two = {0};
	Buf plain = {0};

	envelope_make_key(&key);
	envelope_encrypt(&key, B("here"), B("secret"), &one);
	envelope_encrypt(&key, B("here"), B("secret"), &two);
	assert_int_equal(one.len, ENVELOPE_BYTES + 6);
	assert_false(bytes_equal(buf_bytes(&one), buf_bytes(&two)));
	assert_false(envelope_decrypt(&key, B("there"), buf_bytes(&one), &plain));
	for (size_t i = 0; i < one.len; i++)
	{
		assert_false(
			envelope_decrypt(&key, B("here"), bytes_make(one.data, i), &plain));
		one.data[i] ^= 1;
		assert_false(
			envelope_decrypt(&key, B("here"), buf_bytes(&one), &plain));
		one.data[i] ^= 1;
	}
	assert_true(envelope_decrypt(&key, B("here"), buf_bytes(&one), &plain));
	assert_true(bytes_equal(buf_bytes(&plain), B("secret")));
	buf_free(&one);
	buf_free(&two);
	buf_free(&plain);
}

static int
compare_envelopes(const void *a, const void *b)
{
	return memcmp(a, b, ENVELOPE_BYTES);
}

/* Equal envelopes of an empty text would mean equal nonces. */
static void
test_nonces_after_fork(void **state)
{
	const size_t size = 100 * ENVELOPE_BYTES;
	uint8_t *all = mmap(NULL, 2 * size, PROT_READ | PROT_WRITE,
						MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	EnvelopeKey key;
	Buf own = {0};
	pid_t pid;

	envelope_make_key(&key);
	envelope_encrypt(&key, BYTES_EMPTY, BYTES_EMPTY, &own);
	own.len = 0;
	pid = fork();
	while (own.len < size)
		envelope_encrypt(&key, BYTES_EMPTY, BYTES_EMPTY, &own);
	memcpy(pid == 0 ? all : all + size, own.data, size);
	if (pid == 0)
		_exit(0);
	assert_int_equal(waitpid(pid, NULL, 0), pid);
	qsort(all, 2 * size / ENVELOPE_BYTES, ENVELOPE_BYTES, compare_envelopes);
	for (size_t at = ENVELOPE_BYTES; at < 2 * size; at += ENVELOPE_BYTES)
		assert_memory_not_equal(all + at - ENVELOPE_BYTES, all + at,
								ENVELOPE_BYTES);
	munmap(all, 2 * size);
	buf_free(&own);
}

static bool
use_keys(const char *text)
{
	keywrap_forget_keys();
	return keywrap_add_keys(bytes_from_cstr(text), error, sizeof(error));
}

static void
test_key_texts(void **state)
{
	assert_true(use_keys("# new\n\n" KEY_A " \r\n" KEY_B));
	assert_false(use_keys("# none\n"));
	assert_false(use_keys(KEY_A "00"));
	assert_false(use_keys(KEY_A "\n" HEX_16 HEX_16 HEX_16 "g123456789abcdef"));
	assert_string_equal(error, "line 2 is not a key of 64 hexadecimal digits");
	assert_false(use_keys(KEY_A "\n-----BEGIN PRIVATE KEY-----\n"));
}

static void
test_keyring(void **state)
{
	Buf record = {0};
	Buf file = {0};
	Buf plain = {0};

	assert_true(use_keys(KEY_A) && keyring_add_new_key());
	envelope_encrypt(&keyring_current()->key, B("x"), B("old"), &record);
	assert_true(use_keys(KEY_B));
	assert_false(keywrap_is_current(keyring_current()));
	assert_true(keyring_add_new_key());
	keyring_encode(&file);

	for (size_t bit = 0; bit < file.len * 8; bit++)
	{
		file.data[bit / 8] ^= (uint8_t) (1 << bit % 8);
		assert_false(keyring_decode(buf_bytes(&file), error, sizeof(error)));
		assert_null(keyring_current());
		file.data[bit / 8] ^= (uint8_t) (1 << bit % 8);
	}
	assert_true(use_keys(KEY_A));
	assert_false(keyring_decode(buf_bytes(&file), error, sizeof(error)));

	/* the new master key alone opens the old data key */
	assert_true(use_keys(KEY_B));
	assert_true(keyring_decode(buf_bytes(&file), error, sizeof(error)));
	assert_true(keyring_decrypt(B("x"), buf_bytes(&record), &plain));

	/* a rotation every day, for ten years without a restart */
	for (int day = 0; day < 3653; day++)
		assert_true(keyring_add_new_key());
	while (keyring_add_new_key())
		continue;
	file.len = 0;
	keyring_encode(&file);
	assert_true(keyring_decode(buf_bytes(&file), error, sizeof(error)));
	assert_int_equal(keyring_count(), KEYRING_MAX_KEYS);
	keyring_drop_older();
	assert_false(keyring_decrypt(B("x"), buf_bytes(&record), &plain));
	buf_free(&record);
	buf_free(&file);
	buf_free(&plain);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_cmac),
		cmocka_unit_test(test_ctr),
		cmocka_unit_test(test_vectors),
		cmocka_unit_test(test_accumulated_vectors),
		cmocka_unit_test(test_envelope),
		cmocka_unit_test(test_nonces_after_fork),
		cmocka_unit_test(test_key_texts),
		cmocka_unit_test(test_keyring),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
