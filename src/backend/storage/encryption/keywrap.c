/*
 * keywrap.c
 *    Master keys and the recovery key, and the keys that they wrap.
 *
 *  wrapped data key := its id u32, id of the recovery key u32 (0: none),
 *                      envelope of the master key, with its length,
 *                      RSA-OAEP of the recovery key (SHA-256), with its length
 *  wrapped file key := wrapped data key with its length, envelope of the data
 *                      key
 *
 * The id of a master or recovery key is the beginning of a SHA-256 over it, so
 * that a message can say which key is missing.
 *
 * Anyone can wrap a key of their own with the public recovery key.  So data
 * that only the recovery key has opened is confidential, but not proven to be
 * ours.  A master key is tried first for that reason.
 *
 * Neither key authenticates the part that is meant for the other.  Each file
 * that holds a wrapped key must authenticate all of it with the key inside.
 */
#include "server.h"

/* libraries */
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>

/* lib and utils */
#include "lib/errtext.h"
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "storage/encryption/keywrap.h"

#define MAX_MASTER_KEYS 64
#define RECOVERY_MIN_BITS 2048
#define RECOVERY_MAX_BITS 8192
#define PEM_BEGIN "-----BEGIN "
#define DATA_KEY_CONTEXT BYTES_LITERAL("data key")
#define FILE_KEY_CONTEXT BYTES_LITERAL("file key")
#define FILE_KEY_ID 1
#define DAMAGED "its wrapped key is damaged"

typedef struct RecoveryKey
{
	EVP_PKEY *rsa; /* NULL: none */
	uint32_t id;   /* 0: none */
} RecoveryKey;

static EnvelopeKey *master_keys; /* heap */
static uint32_t nmaster_keys;
static RecoveryKey public_recovery;
static RecoveryKey private_recovery;
static bool master_is_required;

static Bytes next_line(Cursor *cur);
static bool add_master_key(Bytes digits);
static bool read_recovery_key(Bytes pem, bool is_private, RecoveryKey *key);
static int no_passphrase(char *buf, int size, int rwflag, void *arg);
static uint32_t fingerprint(const char *label, Bytes key);
static bool decrypt_secret(const EnvelopeKey *key, Bytes context,
						   Bytes envelope, uint8_t *secret);
static void rsa_wrap(const uint8_t *secret, Buf *out);
static bool rsa_unwrap(Bytes wrapped, uint8_t *secret);
static bool use_oaep(EVP_PKEY_CTX *ctx);

/*
 * Parse the text of a key file, which must contain at least one key.  A private
 * recovery key in PEM ends the text.  After an error, the keys from the
 * preceding lines remain loaded.
 */
bool
keywrap_add_keys(Bytes text, char *error, size_t error_size)
{
	Cursor cur = cursor_make(text);
	uint32_t nbefore = nmaster_keys;

	for (int number = 1; cursor_left(&cur) > 0; number++)
	{
		Bytes rest = bytes_make(cur.pos, cursor_left(&cur));
		Bytes line = next_line(&cur);

		if (bytes_has_prefix(line, PEM_BEGIN))
			return read_recovery_key(rest, true, &private_recovery) ||
				   errtext_fail(
					   error, error_size,
					   "line %d is not the start of an RSA private key without a passphrase",
					   number);
		if (line.len == 0 || line.data[0] == '#')
			continue;
		if (nmaster_keys == MAX_MASTER_KEYS)
			return errtext_fail(error, error_size,
								"there are more than %d master keys",
								MAX_MASTER_KEYS);
		if (!add_master_key(line))
			return errtext_fail(error, error_size,
								"line %d is not a key of 64 hexadecimal digits",
								number);
	}
	return nmaster_keys > nbefore ||
		   errtext_fail(error, error_size, "there is no key");
}

/*
 * Set the public key that wraps new data keys in addition to the master key.  A
 * private key is rejected, because it should not be stored on the server.
 */
bool
keywrap_set_recovery_key(Bytes text, char *error, size_t error_size)
{
	if (text.len > 0 &&
		memmem(text.data, text.len, "PRIVATE", strlen("PRIVATE")) != NULL)
		return errtext_fail(
			error, error_size,
			"this is the private key, which should be kept offline");
	return read_recovery_key(text, false, &public_recovery) ||
		   errtext_fail(error, error_size,
						"this is not a public RSA key of %d to %d bits in PEM",
						RECOVERY_MIN_BITS, RECOVERY_MAX_BITS);
}

/*
 * Wipe the master and recovery keys.  Data keys that are already open still
 * work.
 */
void
keywrap_forget_keys(void)
{
	secret_wipe(master_keys, nmaster_keys * sizeof(*master_keys));
	nmaster_keys = 0;
	EVP_PKEY_free(public_recovery.rsa);
	EVP_PKEY_free(private_recovery.rsa);
	public_recovery = private_recovery = (RecoveryKey) {0};
}

bool
keywrap_has_master_key(void)
{
	return nmaster_keys > 0;
}

/* Has the master key with this id been added? */
bool
keywrap_has_master_key_id(uint32_t id)
{
	for (uint32_t i = 0; i < nmaster_keys; i++)
	{
		if (master_keys[i].id == id)
			return true;
	}
	return false;
}

bool
keywrap_has_keys(void)
{
	return nmaster_keys > 0 || private_recovery.rsa != NULL;
}

/*
 * Is the data key wrapped by the first master key and by the configured
 * recovery key?  If not, the keyring is due for a rotation.
 */
bool
keywrap_is_current(const DataKey *key)
{
	return nmaster_keys > 0 && key->master_id == master_keys[0].id &&
		   key->recovery_id == public_recovery.id;
}

/* A tool that has keys calls this, unless its user vouches for the input. */
void
keywrap_require_master(void)
{
	master_is_required = true;
}

/* Must a reader refuse plaintext? */
bool
keywrap_master_is_required(void)
{
	return master_is_required;
}

/*
 * Generate a data key, and wrap it with the first master key and with the
 * public recovery key, if one is set.  The caller must wipe *key.
 */
void
keywrap_make_data_key(DataKey *key)
{
	Buf wrapped = {0};
	Buf part = {0};

	Assert(nmaster_keys > 0);
	*key = (DataKey) {
		.created_ms = clock_realtime_ms(),
		.master_id = master_keys[0].id,
		.recovery_id = public_recovery.id,
	};
	envelope_make_key(&key->key);
	buf_put_u32(&wrapped, key->key.id);
	buf_put_u32(&wrapped, key->recovery_id);
	envelope_encrypt(&master_keys[0], DATA_KEY_CONTEXT,
					 bytes_make(key->key.secret, XAES_KEY_BYTES), &part);
	buf_put_bytes(&wrapped, buf_bytes(&part));
	part.len = 0;
	if (public_recovery.rsa != NULL)
		rsa_wrap(key->key.secret, &part);
	buf_put_bytes(&wrapped, buf_bytes(&part));

	Assert(wrapped.len <= sizeof(key->wrapped));
	memcpy(key->wrapped, wrapped.data, wrapped.len);
	key->wrapped_len = (uint32_t) wrapped.len;
	buf_free(&part);
	buf_free(&wrapped);
}

/*
 * Unwrap an untrusted data key with a master key, or else with the private
 * recovery key.  The error distinguishes a damaged key from a missing master
 * key.  key->created_ms is left 0, because the wrapped form does not contain
 * it.
 */
bool
keywrap_open_data_key(Bytes wrapped, DataKey *key, char *error,
					  size_t error_size)
{
	Cursor cur = cursor_make(wrapped);
	char other[48] = "";
	Bytes for_master;
	Bytes for_recovery;

	*key = (DataKey) {.wrapped_len = (uint32_t) wrapped.len};
	if (wrapped.len > sizeof(key->wrapped) ||
		!cursor_get_u32(&cur, &key->key.id) || key->key.id == 0 ||
		!cursor_get_u32(&cur, &key->recovery_id) ||
		!cursor_get_bytes(&cur, &for_master) ||
		!cursor_get_bytes(&cur, &for_recovery) || cursor_left(&cur) > 0)
		return errtext_fail(error, error_size, DAMAGED);
	memcpy(key->wrapped, wrapped.data, wrapped.len);
	key->master_id = envelope_key_id(for_master);

	for (uint32_t i = 0; i < nmaster_keys; i++)
	{
		if (decrypt_secret(&master_keys[i], DATA_KEY_CONTEXT, for_master,
						   key->key.secret))
			return true;
	}
	if (key->recovery_id != 0 && key->recovery_id == private_recovery.id)
	{
		if (master_is_required)
			return errtext_fail(
				error, error_size,
				"the recovery key does not prove who created it; provide master key " KEY_ID
				", or use --allow-unauthenticated if you trust its origin",
				key->master_id);
		/* otherwise a forged key could claim one of our master keys */
		return (!keywrap_has_master_key_id(key->master_id) &&
				rsa_unwrap(for_recovery, key->key.secret)) ||
			   errtext_fail(error, error_size, DAMAGED);
	}
	if (keywrap_has_master_key_id(key->master_id))
		return errtext_fail(error, error_size, DAMAGED);
	if (key->recovery_id != 0)
		snprintf(other, sizeof(other), " or recovery key " KEY_ID,
				 key->recovery_id);
	return errtext_fail(error, error_size,
						"it needs master key " KEY_ID "%s, but %s",
						key->master_id, other,
						keywrap_has_keys() ? "different keys were provided" :
											 "no key was provided");
}

/*
 * Generate the key for one file.  The appended bytes begin with the secret in
 * the clear, so only the wrapped part from keywrap_split_file_key() may be
 * stored.
 */
void
keywrap_make_file_key(const DataKey *data_key, Buf *out)
{
	EnvelopeKey key;

	Assert(data_key->wrapped_len > 0);
	envelope_make_key(&key);
	/* at once, so that the secret is not copied when out grows */
	(void) buf_reserve(out, 2 * KEYWRAP_MAX_BYTES);
	buf_append(out, key.secret, XAES_KEY_BYTES);
	buf_put_bytes(out, keywrap_wrapped(data_key));
	envelope_encrypt(&data_key->key, FILE_KEY_CONTEXT,
					 bytes_make(key.secret, XAES_KEY_BYTES), out);
	secret_wipe(&key, sizeof(key));
}

/* Split the output of keywrap_make_file_key().  Only its length is checked. */
bool
keywrap_split_file_key(Bytes text, EnvelopeKey *file_key, Bytes *wrapped)
{
	if (text.len <= XAES_KEY_BYTES)
		return false;
	file_key->id = FILE_KEY_ID;
	memcpy(file_key->secret, text.data, XAES_KEY_BYTES);
	*wrapped =
		bytes_make(text.data + XAES_KEY_BYTES, text.len - XAES_KEY_BYTES);
	return true;
}

/*
 * Unwrap a file key and the data key that protects it.  This requires a master
 * key or the private recovery key, but no keyring.
 */
bool
keywrap_open_file_key(Bytes wrapped, DataKey *data_key, EnvelopeKey *file_key,
					  char *error, size_t error_size)
{
	Cursor cur = cursor_make(wrapped);
	Bytes first;

	file_key->id = FILE_KEY_ID;
	if (!cursor_get_bytes(&cur, &first))
		return errtext_fail(error, error_size, DAMAGED);
	return keywrap_open_data_key(first, data_key, error, error_size) &&
		   (decrypt_secret(&data_key->key, FILE_KEY_CONTEXT,
						   bytes_make(cur.pos, cursor_left(&cur)),
						   file_key->secret) ||
			errtext_fail(error, error_size, DAMAGED));
}

/* ---- reading keys ---- */

/* Return the next line, without its newline and trailing whitespace. */
static Bytes
next_line(Cursor *cur)
{
	Bytes line = bytes_make(cur->pos, 0);
	uint8_t c;

	while (cursor_get_u8(cur, &c) && c != '\n')
	{
		if (c != ' ' && c != '\t' && c != '\r')
			line.len = (size_t) (cur->pos - line.data);
	}
	return line;
}

/*
 * Add a key given in hexadecimal.  Returns false if the digits are not a key.
 */
static bool
add_master_key(Bytes digits)
{
	Buf secret = {0};
	bool is_key =
		digits.len == 2 * XAES_KEY_BYTES && buf_put_unhex(&secret, digits);

	Assert(nmaster_keys < MAX_MASTER_KEYS);
	if (master_keys == NULL)
		master_keys = xcalloc(MAX_MASTER_KEYS, sizeof(*master_keys));
	if (is_key)
	{
		EnvelopeKey *key = &master_keys[nmaster_keys++];

		key->id = fingerprint("claviger master key", buf_bytes(&secret));
		memcpy(key->secret, secret.data, XAES_KEY_BYTES);
	}
	secret_wipe(secret.data, secret.len);
	buf_free(&secret);
	return is_key;
}

/*
 * Replace *key if the PEM text contains an RSA key of an accepted size.  The id
 * is computed from the public key, so both halves of a pair have the same id.
 */
static bool
read_recovery_key(Bytes pem, bool is_private, RecoveryKey *key)
{
	BIO *bio = BIO_new_mem_buf(pem.data, (int) pem.len);
	EVP_PKEY *rsa = NULL;
	uint8_t *der = NULL;
	int len = 0;

	if (bio != NULL)
		rsa = is_private ?
				  PEM_read_bio_PrivateKey(bio, NULL, no_passphrase, NULL) :
				  PEM_read_bio_PUBKEY(bio, NULL, no_passphrase, NULL);
	BIO_free(bio);
	ERR_clear_error();
	if (rsa == NULL || !EVP_PKEY_is_a(rsa, "RSA") ||
		EVP_PKEY_get_bits(rsa) < RECOVERY_MIN_BITS ||
		EVP_PKEY_get_bits(rsa) > RECOVERY_MAX_BITS ||
		(len = i2d_PUBKEY(rsa, &der)) <= 0)
	{
		EVP_PKEY_free(rsa);
		return false;
	}
	EVP_PKEY_free(key->rsa);
	*key = (RecoveryKey) {rsa, fingerprint("", bytes_make(der, (size_t) len))};
	OPENSSL_free(der);
	return true;
}

/* Keeps OpenSSL from asking on the terminal. */
static int
no_passphrase(char *buf, int size, int rwflag, void *arg)
{
	return -1;
}

/* The first four bytes of the SHA-256 of label and key; never 0. */
static uint32_t
fingerprint(const char *label, Bytes key)
{
	EVP_MD_CTX *sha = EVP_MD_CTX_new();
	uint8_t hash[EVP_MAX_MD_SIZE];
	Cursor cur = cursor_make(bytes_make(hash, sizeof(hash)));
	uint32_t id;

	if (sha == NULL || EVP_DigestInit_ex(sha, EVP_sha256(), NULL) != 1 ||
		EVP_DigestUpdate(sha, label, strlen(label)) != 1 ||
		EVP_DigestUpdate(sha, key.data, key.len) != 1 ||
		EVP_DigestFinal_ex(sha, hash, NULL) != 1 ||
		!cursor_get_u32be(&cur, &id))
		elog_fatal("could not compute a SHA-256");
	EVP_MD_CTX_free(sha);
	return id != 0 ? id : 1;
}

/* ---- wrapping; a secret is XAES_KEY_BYTES long ---- */

/*
 * Decrypt an envelope that contains one key.  *secret is set only on success.
 */
static bool
decrypt_secret(const EnvelopeKey *key, Bytes context, Bytes envelope,
			   uint8_t *secret)
{
	Buf plain = {0};
	bool is_valid = envelope.len == ENVELOPE_BYTES + XAES_KEY_BYTES &&
					envelope_decrypt(key, context, envelope, &plain);

	if (is_valid)
		memcpy(secret, plain.data, XAES_KEY_BYTES);
	secret_wipe(plain.data, plain.len);
	buf_free(&plain);
	return is_valid;
}

/* Append the secret, encrypted with the public recovery key. */
static void
rsa_wrap(const uint8_t *secret, Buf *out)
{
	EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new(public_recovery.rsa, NULL);
	size_t len = RECOVERY_MAX_BITS / 8;

	if (ctx == NULL || EVP_PKEY_encrypt_init(ctx) != 1 || !use_oaep(ctx) ||
		EVP_PKEY_encrypt(ctx, buf_reserve(out, len), &len, secret,
						 XAES_KEY_BYTES) != 1)
		elog_fatal("could not encrypt with the recovery key");
	out->len += len;
	EVP_PKEY_CTX_free(ctx);
}

/*
 * Decrypt a secret with the private recovery key.  Success does not prove who
 * encrypted it.
 */
static bool
rsa_unwrap(Bytes wrapped, uint8_t *secret)
{
	EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new(private_recovery.rsa, NULL);
	uint8_t plain[RECOVERY_MAX_BITS / 8];
	size_t len = sizeof(plain);
	bool is_valid =
		ctx != NULL && EVP_PKEY_decrypt_init(ctx) == 1 && use_oaep(ctx) &&
		EVP_PKEY_decrypt(ctx, plain, &len, wrapped.data, wrapped.len) == 1 &&
		len == XAES_KEY_BYTES;

	if (is_valid)
		memcpy(secret, plain, len);
	secret_wipe(plain, sizeof(plain));
	EVP_PKEY_CTX_free(ctx);
	ERR_clear_error();
	return is_valid;
}

static bool
use_oaep(EVP_PKEY_CTX *ctx)
{
	return EVP_PKEY_CTX_set_rsa_padding(ctx, RSA_PKCS1_OAEP_PADDING) == 1 &&
		   EVP_PKEY_CTX_set_rsa_oaep_md(ctx, EVP_sha256()) == 1;
}
