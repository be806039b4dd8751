/*
 * rowcipher.c
 *    Encrypts the rows of the tables, and keeps the digest of all of them.
 *
 * Each record is an envelope, whose context is its table and the key of its
 * row.  That detects a record that was changed or moved.  It does not detect a
 * missing row or an outdated one, such as a role from before a revocation.
 *
 * The digest detects both.  It is the sum of AES-256 over the tags of all rows,
 * an incremental hash of a multiset (Clarke and others, Asiacrypt 2003).  Sum
 * and key are secret, in the encrypted row "digest" of "meta":
 *
 *  digest := key (32 bytes), two sums u64
 */
#include "server.h"

/* system */
#include <endian.h>

/* libraries */
#include <openssl/evp.h>

/* this layer and below */
#include "persist_internal.h"
#include "rowcipher.h"
#include "storage/encryption/keyring.h"

#define DIGEST_CONTEXT BYTES_LITERAL("digest")

static void set_hash_key(RowCipher *cipher, const uint8_t *key);
static RowDigest hash_row(RowCipher *cipher, Bytes stored);
static Bytes context_of(RowCipher *cipher, TableId table, Bytes key);

/*
 * Start with the digest of no rows and a random hash key.  For existing tables,
 * rowcipher_load_digest() then replaces both.
 */
void
rowcipher_init(RowCipher *cipher)
{
	EnvelopeKey random;

	*cipher = (RowCipher) {.hash = EVP_CIPHER_CTX_new()};
	envelope_make_key(&random);
	set_hash_key(cipher, random.secret);
	secret_wipe(&random, sizeof(random));
}

void
rowcipher_fini(RowCipher *cipher)
{
	EVP_CIPHER_CTX_free(cipher->hash);
	buf_free(&cipher->context);
	buf_free(&cipher->result);
	secret_wipe(cipher, sizeof(*cipher));
}

/*
 * Encrypt a record with the current data key and add it to the digest.  If the
 * row replaces another one, the caller must subtract the old row.
 */
Bytes
rowcipher_encrypt(RowCipher *cipher, TableId table, Bytes key, Bytes record)
{
	RowDigest row;

	Assert(keyring_current() != NULL);
	cipher->result.len = 0;
	envelope_encrypt(&keyring_current()->key, context_of(cipher, table, key),
					 record, &cipher->result);
	row = hash_row(cipher, buf_bytes(&cipher->result));
	for (size_t i = 0; i < lengthof(row.sums); i++)
		cipher->digest.sums[i] += row.sums[i];
	return buf_bytes(&cipher->result);
}

/*
 * Decrypt a row, which succeeds only under the table and key that it was
 * written for.  *record is valid until the next call with this cipher.
 */
bool
rowcipher_decrypt(RowCipher *cipher, TableId table, Bytes key, Bytes stored,
				  Bytes *record)
{
	cipher->result.len = 0;
	if (!keyring_decrypt(context_of(cipher, table, key), stored,
						 &cipher->result))
		return false;
	*record = buf_bytes(&cipher->result);
	return true;
}

/*
 * Undo a row's contribution to the digest.  The row is not authenticated here.
 */
void
rowcipher_subtract(RowCipher *cipher, Bytes stored)
{
	RowDigest row = hash_row(cipher, stored);

	for (size_t i = 0; i < lengthof(row.sums); i++)
		cipher->digest.sums[i] -= row.sums[i];
}

/*
 * Return the encrypted digest row, which the caller stores along with the rows.
 */
Bytes
rowcipher_save_digest(RowCipher *cipher)
{
	Buf plain = {0};

	Assert(keyring_current() != NULL);
	/* at once, so that the secret is not copied when plain grows */
	(void) buf_reserve(&plain, sizeof(cipher->hash_key) + sizeof(RowDigest));
	buf_append(&plain, cipher->hash_key, sizeof(cipher->hash_key));
	buf_put_u64(&plain, cipher->digest.sums[0]);
	buf_put_u64(&plain, cipher->digest.sums[1]);
	cipher->result.len = 0;
	envelope_encrypt(&keyring_current()->key, DIGEST_CONTEXT, buf_bytes(&plain),
					 &cipher->result);
	secret_wipe(plain.data, plain.len);
	buf_free(&plain);
	return buf_bytes(&cipher->result);
}

/*
 * Take the hash key and the sums from a stored digest row, if it is authentic.
 */
bool
rowcipher_load_digest(RowCipher *cipher, Bytes stored)
{
	Cursor cur;
	Bytes key;
	bool is_valid;

	cipher->result.len = 0;
	if (!keyring_decrypt(DIGEST_CONTEXT, stored, &cipher->result))
		return false;
	cur = cursor_make(buf_bytes(&cipher->result));
	is_valid = cursor_get_raw(&cur, sizeof(cipher->hash_key), &key) &&
			   cursor_get_u64(&cur, &cipher->digest.sums[0]) &&
			   cursor_get_u64(&cur, &cipher->digest.sums[1]);
	if (is_valid)
		set_hash_key(cipher, key.data);
	secret_wipe(cipher->result.data, cipher->result.len);
	return is_valid;
}

static void
set_hash_key(RowCipher *cipher, const uint8_t *key)
{
	memcpy(cipher->hash_key, key, sizeof(cipher->hash_key));
	if (cipher->hash == NULL ||
		EVP_EncryptInit_ex2(cipher->hash, EVP_aes_256_ecb(), key, NULL, NULL) !=
			1)
		elog_fatal("AES-256 is not available");
}

/*
 * Compute a row's contribution to the digest.  A row that is too short to have
 * a tag also contributes, so that inserting one makes the sum wrong.
 */
static RowDigest
hash_row(RowCipher *cipher, Bytes stored)
{
	uint8_t tag[XAES_TAG_BYTES] = {0};
	RowDigest row;
	int n;

	static_assert(sizeof(row) == sizeof(tag), "both are one block of AES");
	if (stored.len >= sizeof(tag))
		memcpy(tag, stored.data + stored.len - sizeof(tag), sizeof(tag));
	if (EVP_EncryptUpdate(cipher->hash, (uint8_t *) &row, &n, tag,
						  sizeof(tag)) != 1)
		elog_fatal("AES-256 is not available");
	return (RowDigest) {{le64toh(row.sums[0]), le64toh(row.sums[1])}};
}

/* Build the context that binds a record to its row, in cipher->context. */
static Bytes
context_of(RowCipher *cipher, TableId table, Bytes key)
{
	cipher->context.len = 0;
	buf_append(&cipher->context, "row", strlen("row"));
	buf_put_u8(&cipher->context, (uint8_t) table);
	buf_append(&cipher->context, key.data, key.len);
	return buf_bytes(&cipher->context);
}
