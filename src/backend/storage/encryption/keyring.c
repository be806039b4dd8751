/*
 * keyring.c
 *    The data keys of one data directory: in memory, in a file, and in the key
 *    store.
 *
 *  file     := "CLAVKEY1", wrapped current key with its length, envelope
 *  envelope := is_converting u8, time of the current key u64,
 *              for each older key: id u32, secret
 *
 * The envelope is made with the current key, and its context is the bytes
 * before it.  So no byte of the file can be changed, and the current master key
 * alone opens all data keys.
 *
 * The key store is an array of DataKey that only grows.  The kernel raises the
 * size of a file after it has copied the bytes, so readers need no lock.
 */
#include "server.h"

/* system */
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/errtext.h"
#include "utils/elog.h"

/* this layer and below */
#include "storage/encryption/keyring.h"

#define MAGIC "CLAVKEY1"
/* room for the plaintext of the envelope, so that no copy of it is left */
#define CONTENTS_BYTES (16 + KEYRING_MAX_KEYS * sizeof(EnvelopeKey))

/* heap, oldest first; a key is complete before nkeys counts it */
static DataKey *keys;
static _Atomic uint32_t nkeys;
static bool is_converting;
static int store_fd = -1;

static void add_key(const DataKey *key);
static bool take_contents(Bytes contents, DataKey *current);

/*
 * Return the newest key, or NULL if this process does not encrypt.  Any thread
 * may call this while another one adds a key.
 */
const DataKey *
keyring_current(void)
{
	uint32_t n = nkeys;

	return n == 0 ? NULL : &keys[n - 1];
}

uint32_t
keyring_count(void)
{
	return nkeys;
}

/* NULL if the keyring has no key with this id. */
const EnvelopeKey *
keyring_find(uint32_t id)
{
	for (uint32_t i = nkeys; i-- > 0;)
	{
		if (keys[i].key.id == id)
			return &keys[i].key;
	}
	return NULL;
}

/*
 * Decrypt with any key of the keyring.  An unknown key id fails like a forgery.
 */
bool
keyring_decrypt(Bytes context, Bytes envelope, Buf *out)
{
	return envelope_decrypt(keyring_find(envelope_key_id(envelope)), context,
							envelope, out);
}

/* A tag is an envelope without plaintext, which authenticates its context. */
bool
keyring_check_tag(Bytes context, Bytes tag)
{
	Buf empty = {0};
	bool is_valid =
		nkeys == 0 || is_converting || keyring_decrypt(context, tag, &empty);

	buf_free(&empty);
	return is_valid;
}

bool
keyring_is_converting(void)
{
	return is_converting;
}

void
keyring_set_converting(bool on)
{
	is_converting = on;
}

/*
 * Generate a data key with an unused id and make it current.  The process must
 * have a master key.  Only memory changes: the caller must write the keyring's
 * file before anything is encrypted with the new key.
 */
bool
keyring_add_new_key(void)
{
	DataKey key;

	if (nkeys == KEYRING_MAX_KEYS)
		return false;
	do
		keywrap_make_data_key(&key);
	while (keyring_find(key.key.id) != NULL);
	add_key(&key);
	secret_wipe(&key, sizeof(key));
	return true;
}

/*
 * Wipe all keys except the current one, once no record needs them.  The current
 * key moves, so pointers to keys become invalid.
 */
void
keyring_drop_older(void)
{
	if (nkeys <= 1)
		return;
	keys[0] = keys[nkeys - 1];
	secret_wipe(&keys[1], (nkeys - 1) * sizeof(*keys));
	nkeys = 1;
}

/* Wipe all keys.  The process then reads and writes plaintext. */
void
keyring_clear(void)
{
	secret_wipe(keys, nkeys * sizeof(*keys));
	nkeys = 0;
	is_converting = false;
}

/*
 * Serialize the keyring in the file format shown above.  The keyring must not
 * be empty.  The result contains no secret in the clear.
 */
void
keyring_encode(Buf *out)
{
	const DataKey *current = keyring_current();
	Buf head = {0};
	Buf contents = {0};

	Assert(current != NULL && current->wrapped_len > 0);
	buf_append(&head, MAGIC, strlen(MAGIC));
	buf_put_bytes(&head, keywrap_wrapped(current));
	(void) buf_reserve(&contents, CONTENTS_BYTES);
	buf_put_u8(&contents, is_converting);
	buf_put_u64(&contents, (uint64_t) current->created_ms);
	for (const DataKey *key = keys; key < current; key++)
	{
		buf_put_u32(&contents, key->key.id);
		buf_append(&contents, key->key.secret, XAES_KEY_BYTES);
	}
	buf_append(out, head.data, head.len);
	envelope_encrypt(&current->key, buf_bytes(&head), buf_bytes(&contents),
					 out);
	secret_wipe(contents.data, contents.len);
	buf_free(&contents);
	buf_free(&head);
}

/*
 * Replace the keyring with the contents of an untrusted file.  A failure leaves
 * the keyring empty, which means "no encryption", so the caller must not
 * continue to use the data directory.
 */
bool
keyring_decode(Bytes file, char *error, size_t error_size)
{
	Cursor cur = cursor_make(file);
	Buf contents = {0};
	DataKey current;
	Bytes magic;
	Bytes wrapped;
	bool is_valid;

	keyring_clear();
	if (!cursor_get_raw(&cur, strlen(MAGIC), &magic) ||
		!bytes_equal_cstr(magic, MAGIC) || !cursor_get_bytes(&cur, &wrapped))
		return errtext_fail(error, error_size,
							"it is damaged or was written by another release");
	if (!keywrap_open_data_key(wrapped, &current, error, error_size))
		return false;
	is_valid =
		envelope_decrypt(&current.key,
						 bytes_make(file.data, file.len - cursor_left(&cur)),
						 bytes_make(cur.pos, cursor_left(&cur)), &contents) &&
		take_contents(buf_bytes(&contents), &current);
	secret_wipe(&current, sizeof(current));
	secret_wipe(contents.data, contents.len);
	buf_free(&contents);
	if (is_valid)
		return true;
	keyring_clear();
	return errtext_fail(error, error_size, "it is damaged");
}

/* ---- the key store ---- */

int
keyring_store_create(void)
{
	return memfd_create("claviger data keys", MFD_CLOEXEC);
}

/*
 * Append the keys that are newer than those in the store.  The keys already in
 * the store must be the first keys of this keyring, in the same order.
 */
bool
keyring_store_write(int fd)
{
	struct stat st;

	if (fstat(fd, &st) != 0)
		return false;
	for (size_t i = (size_t) st.st_size / sizeof(*keys); i < nkeys; i++)
	{
		/* a short write sets no errno */
		errno = ENOSPC;
		if (pwrite(fd, &keys[i], sizeof(*keys), (off_t) (i * sizeof(*keys))) !=
			sizeof(*keys))
			return false;
	}
	return true;
}

/*
 * Take this process's keys from the store from now on.  An empty store is
 * FATAL.
 */
void
keyring_store_attach(int fd)
{
	store_fd = fd;
	keyring_store_refresh();
	/* the process would write plaintext */
	if (fd >= 0 && nkeys == 0)
		elog_fatal("the key store is empty");
}

/* Load the keys that a rotation has added.  Does nothing without a store. */
void
keyring_store_refresh(void)
{
	DataKey key;
	ssize_t n = 0;

	while (store_fd >= 0 && nkeys < KEYRING_MAX_KEYS &&
		   (n = pread(store_fd, &key, sizeof(key),
					  (off_t) (nkeys * sizeof(key)))) == sizeof(key))
		add_key(&key);
	secret_wipe(&key, sizeof(key));
	if (n < 0)
		elog_fatal("could not read the key store: %m");
}

/* ---- static ---- */

/*
 * Make a copy of the key current.  The array is allocated once at its full
 * size, so that other threads can keep pointers into it.
 */
static void
add_key(const DataKey *key)
{
	Assert(nkeys < KEYRING_MAX_KEYS);
	if (keys == NULL)
		keys = xcalloc(KEYRING_MAX_KEYS, sizeof(*keys));
	keys[nkeys] = *key;
	nkeys++;
}

/*
 * Fill the empty keyring from the decrypted contents of its file: first the
 * older keys, then *current.  Returns false if the contents are malformed, and
 * the caller must then clear the keyring.
 */
static bool
take_contents(Bytes contents, DataKey *current)
{
	Cursor cur = cursor_make(contents);
	DataKey older = {.wrapped_len = 0};
	uint8_t flag;
	uint64_t created_ms;
	Bytes secret;

	Assert(nkeys == 0);
	if (!cursor_get_u8(&cur, &flag) || !cursor_get_u64(&cur, &created_ms))
		return false;
	is_converting = flag != 0;
	current->created_ms = (int64_t) created_ms;
	while (nkeys < KEYRING_MAX_KEYS - 1 &&
		   cursor_get_u32(&cur, &older.key.id) &&
		   cursor_get_raw(&cur, XAES_KEY_BYTES, &secret))
	{
		memcpy(older.key.secret, secret.data, secret.len);
		add_key(&older);
	}
	secret_wipe(&older, sizeof(older));
	add_key(current);
	return cursor_left(&cur) == 0;
}
