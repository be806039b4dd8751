/*
 * rowcipher.h
 *    Encrypts the rows of the tables, and keeps the digest of all of them.
 *
 * One thread at a time may use a RowCipher.  The keys are those of
 * storage/encryption/keyring.h.
 */
#ifndef STORAGE_TABLES_ROWCIPHER_H
#define STORAGE_TABLES_ROWCIPHER_H

#include "storage/tables/tables.h"

/* of a set of encrypted rows; all zeros: no rows */
typedef struct RowDigest
{
	uint64_t sums[2];
} RowDigest;

typedef struct RowCipher
{
	RowDigest digest; /* of the rows in the tables */

	/* for rowcipher.c */
	uint8_t hash_key[32];
	struct evp_cipher_ctx_st *hash;
	Buf context;
	Buf result;
} RowCipher;

/* For tables without rows. */
extern void rowcipher_init(RowCipher *cipher);
extern void rowcipher_fini(RowCipher *cipher);

/*
 * Encrypt a record and add it to the digest.  The result is valid until the
 * next call with this cipher.
 */
extern Bytes rowcipher_encrypt(RowCipher *cipher, TableId table, Bytes key,
							   Bytes record);
/* The reverse, with the same lifetime.  False if the row is not authentic. */
extern bool rowcipher_decrypt(RowCipher *cipher, TableId table, Bytes key,
							  Bytes stored, Bytes *record);

/* Take a row, as it is stored, out of the digest. */
extern void rowcipher_subtract(RowCipher *cipher, Bytes stored);

/* The row META_DIGEST, with the same lifetime.  It is not in the digest. */
extern Bytes rowcipher_save_digest(RowCipher *cipher);
/* Continue from a saved digest row.  False if it is not authentic. */
extern bool rowcipher_load_digest(RowCipher *cipher, Bytes stored);

#endif /* STORAGE_TABLES_ROWCIPHER_H */
