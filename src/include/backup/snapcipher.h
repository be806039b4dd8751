/*
 * snapcipher.h
 *    The encrypted form of a snapshot file.  snapcipher.c draws it.
 */
#ifndef BACKUP_SNAPCIPHER_H
#define BACKUP_SNAPCIPHER_H

#include "backup/snapfile.h"
#include "storage/encryption/keywrap.h"

/* what can be read without a key */
typedef struct SnapSummary
{
	SnapMeta meta;
	int64_t revision;
	uint64_t database_bytes; /* of the plaintext */
} SnapSummary;

/* ---- writing ---- */

typedef struct SnapEncryptor SnapEncryptor;

/*
 * Append the head of a file to out.  file_key is what keywrap_make_file_key()
 * has made; NULL is returned if it is malformed.  The encryptor lives in mcx,
 * and its key is wiped with it.
 */
extern SnapEncryptor *snapcipher_begin(MemContext *mcx, Bytes file_key,
									   const SnapSummary *summary, Buf *out);

/*
 * Encrypt whole chunks from the front of *plain, remove them there, and append
 * them to out.  The rest stays for the next call, unless it ends the database.
 */
extern void snapcipher_encrypt(SnapEncryptor *e, Buf *plain, Buf *out);

/* The size of the encrypted file without its SHA-256. */
extern uint64_t snapcipher_file_bytes(uint64_t database_bytes);

/* Append a whole encrypted file, but for its SHA-256, to the empty out. */
extern void snapcipher_write(const DataKey *key, const SnapSummary *summary,
							 Bytes database, Buf *out);

/* ---- reading; file is a whole file ---- */

/* False if the file is not an encrypted snapshot.  Nothing is authenticated. */
extern bool snapcipher_peek(Bytes file, SnapSummary *summary);

/*
 * Append the database to out, with the keys that the process has loaded, and
 * set *key to the file's data key.  False with a line in error.
 */
extern bool snapcipher_decrypt(Bytes file, DataKey *key, Buf *out, char *error,
							   size_t error_size);

/*
 * If the path is an encrypted snapshot, check its SHA-256 (FATAL) and return
 * true with its summary.  That shows damage, but no forgery.
 */
extern bool snapfile_read_summary(const char *path, SnapSummary *summary);

#endif /* BACKUP_SNAPCIPHER_H */
