/*
 * fuzz_encrypted.c
 *    Arbitrary bytes as a text with keys, as a keyring and as an encrypted
 *    snapshot.  They are also laid over a valid keyring and a valid snapshot,
 *    which must then be refused.  The same goes for a text file with a tag.
 */
#include "server.h"

/* this layer and below */
#include "backup/snapcipher.h"
#include "storage/encryption/filetag.h"
#include "storage/encryption/keyring.h"

#define HEX_16 "0123456789abcdef"
#define MASTER_KEY BYTES_LITERAL(HEX_16 HEX_16 HEX_16 HEX_16)
#define DATABASE BYTES_LITERAL("a database")

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static char error[256];

/* True if the file has changed. */
static bool
lay_over(Buf *file, Bytes input)
{
	uint8_t changes = 0;

	for (size_t i = 0; i < size_min(file->len, input.len); i++)
	{
		file->data[i] ^= input.data[i];
		changes |= input.data[i];
	}
	return changes != 0;
}

/* True if the file is accepted. */
static bool
read_snapshot(Bytes file)
{
	Buf database = {0};
	DataKey key;
	bool is_accepted =
		snapcipher_decrypt(file, &key, &database, error, sizeof(error));

	if (is_accepted && !bytes_equal(buf_bytes(&database), DATABASE))
		abort();
	buf_free(&database);
	return is_accepted;
}

/* No input is authentic before it gets a tag, or under another name. */
static void
try_tag(Bytes input)
{
	Buf text = {0};

	buf_append(&text, input.data, input.len);
	filetag_set("a", &text);
	if (filetag_check("a", input) || !filetag_check("a", buf_bytes(&text)) ||
		filetag_check("b", buf_bytes(&text)))
		abort();
	buf_free(&text);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Bytes input = bytes_make(data, size);
	Buf keyring = {0};
	Buf snapshot = {0};
	bool is_changed;

	(void) keywrap_add_keys(input, error, sizeof(error));
	(void) keywrap_set_recovery_key(input, error, sizeof(error));
	keywrap_forget_keys();
	keyring_clear();
	if (!keywrap_add_keys(MASTER_KEY, error, sizeof(error)) ||
		!keyring_add_new_key())
		abort();
	keyring_encode(&keyring);
	snapcipher_write(keyring_current(),
					 &(SnapSummary) {.database_bytes = DATABASE.len}, DATABASE,
					 &snapshot);
	is_changed = lay_over(&snapshot, input);
	snapfile_append_hash(&snapshot);

	try_tag(input);
	(void) read_snapshot(input);
	if (is_changed == read_snapshot(buf_bytes(&snapshot)))
		abort();
	(void) keyring_decode(input, error, sizeof(error));
	if (lay_over(&keyring, input) ==
		keyring_decode(buf_bytes(&keyring), error, sizeof(error)))
		abort();
	buf_free(&snapshot);
	buf_free(&keyring);
	return 0;
}
