/*
 * filetag.c
 *    Authenticates a text file that has to stay readable without a key.
 *
 *  file := body, "# tag ", an envelope in hexadecimal, newline
 *
 * The envelope is empty, and its context contains the name and the body.
 */
#include "server.h"

/* this layer and below */
#include "storage/encryption/filetag.h"
#include "storage/encryption/keyring.h"

#define PREFIX "# tag "
#define DIGITS (2 * ENVELOPE_BYTES)
#define LINE_BYTES (strlen(PREFIX) + DIGITS + 1)

static Bytes body_of(Bytes text);
static Buf context_of(const char *name, Bytes body);

/* The tag is valid as long as the keyring contains the current data key. */
void
filetag_set(const char *name, Buf *text)
{
	const DataKey *key = keyring_current();
	Buf envelope = {0};
	Buf context;

	if (key == NULL)
		return;
	text->len = body_of(buf_bytes(text)).len;
	context = context_of(name, buf_bytes(text));
	envelope_encrypt(&key->key, buf_bytes(&context), BYTES_EMPTY, &envelope);
	buf_printf(text, PREFIX);
	buf_put_hex(text, buf_bytes(&envelope));
	buf_put_u8(text, '\n');
	buf_free(&envelope);
	buf_free(&context);
}

/* May a process with this keyring trust the text? */
bool
filetag_check(const char *name, Bytes text)
{
	Bytes body = body_of(text);
	Buf context = context_of(name, body);
	Buf envelope = {0};
	bool is_valid;

	if (body.len < text.len)
		(void) buf_put_unhex(
			&envelope,
			bytes_make(text.data + body.len + strlen(PREFIX), DIGITS));
	is_valid = keyring_check_tag(buf_bytes(&context), buf_bytes(&envelope));
	buf_free(&envelope);
	buf_free(&context);
	return is_valid;
}

/* The text without its tag, if it has one. */
static Bytes
body_of(Bytes text)
{
	if (text.len >= LINE_BYTES && text.data[text.len - 1] == '\n' &&
		memcmp(text.data + text.len - LINE_BYTES, PREFIX, strlen(PREFIX)) == 0)
		text.len -= LINE_BYTES;
	return text;
}

/* The caller frees the result. */
static Buf
context_of(const char *name, Bytes body)
{
	Buf context = {0};

	buf_printf(&context, "file tag %s\n", name);
	buf_append(&context, body.data, body.len);
	return context;
}
