/*
 * encrypted.c
 *    TableOps that encrypt each record before passing it to bdb.c.
 *
 * Berkeley DB never sees plaintext, so its log, its free pages and the file
 * doublewrite contain none either.  The keys of rows stay readable (tables.h).
 *
 * Each commit writes the digest of all rows (rowcipher.c).  Opening reads all
 * rows once and compares them with it, before the caller gets any of them.
 */
#include "server.h"

/* this layer and below */
#include "persist_internal.h"
#include "rowcipher.h"
#include "storage/encryption/keyring.h"

/* codes for TableOps.text; Berkeley DB has those from -30999 to -30800 */
#define ROW_NOT_AUTHENTIC (-31000)
#define DIGEST_DIFFERS (-31001)
#define DIGEST_NOT_AUTHENTIC (-31002)

typedef bool (*ScanFn)(void *arg, Bytes key, Bytes value);

/* the struct behind the callers' TableEnv pointer */
typedef struct EncryptedEnv
{
	TableEnv *inner;
	RowCipher cipher;
	RowDigest committed;
	Buf stored; /* a row that was read */
} EncryptedEnv;

typedef struct Scan
{
	RowCipher *cipher;
	TableId table;
	ScanFn fn;
	void *arg;
	bool has_forgery;
} Scan;

static const TableOps *const inner = &bdb_table_ops;

static int encrypted_open(const char *dir, bool create, TableEnv **result);
static void encrypted_close(TableEnv *env);
static int encrypted_txn_begin(TableEnv *env);
static int encrypted_put(TableEnv *env, TableId table, Bytes key, Bytes value);
static int encrypted_remove(TableEnv *env, TableId table, Bytes key);
static int encrypted_commit(TableEnv *env);
static void encrypted_abort(TableEnv *env);
static int encrypted_checkpoint(TableEnv *env);
static int encrypted_compact(TableEnv *env, TableId table, Buf *from,
							 uint64_t *bytes);
static int encrypted_get(TableEnv *env, TableId table, Bytes key, Buf *out,
						 bool *found);
static int encrypted_scan(TableEnv *env, TableId table, ScanFn fn, void *arg);
static uint64_t encrypted_size_bytes(TableEnv *env);
static uint64_t encrypted_reclaimable_bytes(TableEnv *env);
static const char *encrypted_text(TableEnv *env, int code);

static int verify_digest(EncryptedEnv *e);
static bool subtract_row(void *arg, Bytes key, Bytes stored);
static bool decrypt_row(void *arg, Bytes key, Bytes stored);
static int subtract_old_row(EncryptedEnv *e, TableId table, Bytes key);
static int read_row(EncryptedEnv *e, TableId table, Bytes key, bool *found);
static bool is_digest(TableId table, Bytes key);
static EncryptedEnv *own(TableEnv *env);

static const TableOps encrypted_table_ops = {
	.open = encrypted_open,
	.close = encrypted_close,
	.txn_begin = encrypted_txn_begin,
	.put = encrypted_put,
	.remove = encrypted_remove,
	.commit = encrypted_commit,
	.abort = encrypted_abort,
	.checkpoint = encrypted_checkpoint,
	.compact = encrypted_compact,
	.get = encrypted_get,
	.scan = encrypted_scan,
	.size_bytes = encrypted_size_bytes,
	.reclaimable_bytes = encrypted_reclaimable_bytes,
	.text = encrypted_text,
};

/*
 * Choose between encrypted and plain tables.  The keyring must be loaded first,
 * because a process without keys gets the plain ones.
 */
const TableOps *
tables_ops(void)
{
	return keyring_current() != NULL ? &encrypted_table_ops : &bdb_table_ops;
}

/*
 * Open the tables, and verify the digest unless they are new.  Verification
 * reads every row.  *result is NULL after an error.
 */
static int
encrypted_open(const char *dir, bool create, TableEnv **result)
{
	EncryptedEnv *e = xcalloc(1, sizeof(*e));
	int rc = inner->open(dir, create, &e->inner);

	rowcipher_init(&e->cipher);
	if (rc == 0 && !create)
		rc = verify_digest(e);
	*result = rc == 0 ? (TableEnv *) e : NULL;
	if (rc != 0)
		encrypted_close((TableEnv *) e);
	return rc;
}

static void
encrypted_close(TableEnv *env)
{
	if (env == NULL)
		return;
	inner->close(own(env)->inner);
	rowcipher_fini(&own(env)->cipher);
	secret_wipe(&own(env)->committed, sizeof(RowDigest));
	buf_free(&own(env)->stored);
	free(env);
}

/* Begin a transaction, and save the digest so that an abort can restore it. */
static int
encrypted_txn_begin(TableEnv *env)
{
	own(env)->committed = own(env)->cipher.digest;
	return inner->txn_begin(own(env)->inner);
}

/*
 * Store an encrypted row and update the digest.  After an error the digest is
 * wrong until the transaction is aborted.
 */
static int
encrypted_put(TableEnv *env, TableId table, Bytes key, Bytes value)
{
	EncryptedEnv *e = own(env);
	int rc = subtract_old_row(e, table, key);

	if (rc != 0)
		return rc;
	return inner->put(e->inner, table, key,
					  rowcipher_encrypt(&e->cipher, table, key, value));
}

static int
encrypted_remove(TableEnv *env, TableId table, Bytes key)
{
	int rc = subtract_old_row(own(env), table, key);

	return rc != 0 ? rc : inner->remove(own(env)->inner, table, key);
}

/*
 * Commit the rows together with their digest, so that a crash cannot separate
 * them.
 */
static int
encrypted_commit(TableEnv *env)
{
	EncryptedEnv *e = own(env);
	int rc = inner->put(e->inner, TABLE_META, META_DIGEST,
						rowcipher_save_digest(&e->cipher));

	return rc != 0 ? rc : inner->commit(e->inner);
}

static void
encrypted_abort(TableEnv *env)
{
	own(env)->cipher.digest = own(env)->committed;
	inner->abort(own(env)->inner);
}

static int
encrypted_checkpoint(TableEnv *env)
{
	return inner->checkpoint(own(env)->inner);
}

static int
encrypted_compact(TableEnv *env, TableId table, Buf *from, uint64_t *bytes)
{
	return inner->compact(own(env)->inner, table, from, bytes);
}

/*
 * Append the decrypted record, or return ROW_NOT_AUTHENTIC.  The row's tag is
 * checked here, but the digest is checked only when the tables are opened.
 */
static int
encrypted_get(TableEnv *env, TableId table, Bytes key, Buf *out, bool *found)
{
	EncryptedEnv *e = own(env);
	int rc = read_row(e, table, key, found);
	Bytes record;

	if (rc != 0 || !*found)
		return rc;
	if (!rowcipher_decrypt(&e->cipher, table, key, buf_bytes(&e->stored),
						   &record))
		return ROW_NOT_AUTHENTIC;
	buf_append(out, record.data, record.len);
	return 0;
}

/*
 * Pass each decrypted row to fn.  The scan stops with ROW_NOT_AUTHENTIC at the
 * first forged row, after fn has seen the rows before it.
 */
static int
encrypted_scan(TableEnv *env, TableId table, ScanFn fn, void *arg)
{
	Scan scan = {&own(env)->cipher, table, fn, arg, false};
	int rc = inner->scan(own(env)->inner, table, decrypt_row, &scan);

	return scan.has_forgery ? ROW_NOT_AUTHENTIC : rc;
}

static uint64_t
encrypted_size_bytes(TableEnv *env)
{
	return inner->size_bytes(own(env)->inner);
}

static uint64_t
encrypted_reclaimable_bytes(TableEnv *env)
{
	return inner->reclaimable_bytes(own(env)->inner);
}

static const char *
encrypted_text(TableEnv *env, int code)
{
	switch (code)
	{
		case ROW_NOT_AUTHENTIC:
			return "a record is not authentic";
		case DIGEST_DIFFERS:
			return "a row has been removed, added or replaced";
		case DIGEST_NOT_AUTHENTIC:
			return "they are not encrypted with a key of this directory's "
				   "keyring";
		default:
			return inner->text(NULL, code);
	}
}

/*
 * Load the stored digest and check that the rows match it: subtracting all of
 * them must leave zero.  Returns 0 or an error code.
 */
static int
verify_digest(EncryptedEnv *e)
{
	Scan scan = {.cipher = &e->cipher};
	RowDigest *digest = &e->cipher.digest;
	bool found;
	int rc = read_row(e, TABLE_META, META_DIGEST, &found);

	if (rc != 0)
		return rc;
	if (!found || !rowcipher_load_digest(&e->cipher, buf_bytes(&e->stored)))
		return DIGEST_NOT_AUTHENTIC;
	e->committed = *digest;
	for (; rc == 0 && scan.table < TABLE_COUNT; scan.table++)
		rc = inner->scan(e->inner, scan.table, subtract_row, &scan);
	if (rc == 0 && (digest->sums[0] | digest->sums[1]) != 0)
		rc = DIGEST_DIFFERS;
	*digest = e->committed;
	return rc;
}

/* Scan callback for verify_digest(). */
static bool
subtract_row(void *arg, Bytes key, Bytes stored)
{
	const Scan *scan = arg;

	if (!is_digest(scan->table, key))
		rowcipher_subtract(scan->cipher, stored);
	return true;
}

/*
 * Scan callback for encrypted_scan().  The digest row is hidden from callers.
 */
static bool
decrypt_row(void *arg, Bytes key, Bytes stored)
{
	Scan *scan = arg;
	Bytes record;

	if (is_digest(scan->table, key))
		return true;
	scan->has_forgery =
		!rowcipher_decrypt(scan->cipher, scan->table, key, stored, &record);
	return !scan->has_forgery && scan->fn(scan->arg, key, record);
}

/*
 * Take a row out of the digest before it is replaced or removed, if it exists.
 */
static int
subtract_old_row(EncryptedEnv *e, TableId table, Bytes key)
{
	bool found;
	int rc = read_row(e, table, key, &found);

	Assert(!is_digest(table, key));
	if (rc == 0 && found)
		rowcipher_subtract(&e->cipher, buf_bytes(&e->stored));
	return rc;
}

/* Read a row into e->stored without decrypting it. */
static int
read_row(EncryptedEnv *e, TableId table, Bytes key, bool *found)
{
	e->stored.len = 0;
	return inner->get(e->inner, table, key, &e->stored, found);
}

static bool
is_digest(TableId table, Bytes key)
{
	return table == TABLE_META && bytes_equal(key, META_DIGEST);
}

static EncryptedEnv *
own(TableEnv *env)
{
	return (EncryptedEnv *) env;
}
