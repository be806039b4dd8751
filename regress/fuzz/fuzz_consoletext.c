/*
 * fuzz_consoletext.c
 *    Any text as an array, a time, an interval and a key.
 *
 * The elements that an array has must come out of writing and reading them
 * again; so must a time and a key.
 */
#include "server.h"

/* lib and utils */
#include "lib/buf.h"

/* this layer and below */
#include "common/keytext.h"
#include "lib/utf8.h"
#include "common/timetext.h"
#include "console/arraytext.h"

/* this directory */
#include "fuzz.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void
rewrite(Bytes text, Buf *out)
{
	ArrayReader reader;
	Bytes element;

	arraytext_open(&reader, text);
	while (arraytext_next(&reader, &element))
		arraytext_add(out, element.data == NULL ? NULL : &element);
	arraytext_close(&reader);
	arraytext_end(out);
}

static void
try_array(Bytes input)
{
	Buf first;
	Buf again;

	buf_init(&first, NULL);
	buf_init(&again, NULL);
	rewrite(input, &first);
	rewrite(buf_bytes(&first), &again);
	require(bytes_equal(buf_bytes(&first), buf_bytes(&again)));
	buf_free(&first);
	buf_free(&again);
}

static void
try_time(Bytes input)
{
	char text[TIMETEXT_BYTES];
	int64_t ms;
	int64_t again;
	WrittenInterval interval;

	(void) timetext_read_interval(input, &interval);
	if (!timetext_read(input, 1000, &ms))
		return;
	timetext_write(ms, text);
	require(timetext_read(bytes_from_cstr(text), 1000, &again));
	/* a zone may lead out of the years that can be written */
	require(ms == again || strncmp(text, "0001-01-01", 10) == 0 ||
			strncmp(text, "9999-12-31", 10) == 0);
}

/* Bytes become text as in a table, and must be found by this text. */
static void
try_key(Bytes input)
{
	Buf hex;
	Buf bytes;

	buf_init(&hex, NULL);
	buf_init(&bytes, NULL);
	keytext_put_hex(&hex, input);
	require(bytes_equal(keytext_bytes(buf_bytes(&hex), &bytes), input));
	if (keytext_is_plain(input))
		require(bytes_equal(keytext_bytes(input, &bytes), input));
	(void) keytext_bytes(input, &bytes);
	keytext_put_constant(&hex, input);
	(void) keytext_put_cell(&hex, "key", input);
	require(utf8_is_text(buf_bytes(&hex)));
	buf_free(&hex);
	buf_free(&bytes);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	/* never NULL, as the texts that SQLite gives */
	const Bytes input =
		bytes_make(size == 0 ? (const uint8_t *) "" : data, size);

	try_array(input);
	try_time(input);
	try_key(input);
	return 0;
}
