/*
 * fuzz_pgtypes.c
 *    Binary values of PostgreSQL's types, and their texts.
 *
 * The first byte chooses the type, the second whether the rest is binary or
 * text.  What we wrote in binary must survive the way to text and back, and a
 * text may not be longer than pgtypes.h promises.
 */
#include "server.h"

/* this layer and below */
#include "console/pgwire/pgtypes.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const PgType types[] = {
	PG_BOOL, PG_BYTEA,	PG_INT8,	   PG_INT2,		   PG_INT4,	   PG_TEXT,
	PG_OID,	 PG_FLOAT8, PG_TEXT_ARRAY, PG_TIMESTAMPTZ, PG_NUMERIC, PG_REGCLASS};

static void
must(bool condition)
{
	if (!condition)
		abort();
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Buf text;
	Buf binary;
	Buf text_again;
	Buf binary_again;
	PgType type;
	Bytes input;

	if (size < 2)
		return 0;
	type = types[data[0] % lengthof(types)];
	input = bytes_make(data + 2, size - 2);
	buf_init(&text, NULL);
	buf_init(&binary, NULL);
	buf_init(&text_again, NULL);
	buf_init(&binary_again, NULL);
	if (data[1] % 2 == 1)
		buf_append(&text, input.data, input.len);
	else if (pgtypes_to_text(type, input, &text))
		must(text.len <= PGTYPES_MAX_TEXT(input.len));
	if (pgtypes_to_binary(type, buf_bytes(&text), &binary) &&
		pgtypes_to_text(type, buf_bytes(&binary), &text_again))
	{
		must(pgtypes_to_binary(type, buf_bytes(&text_again), &binary_again));
		must(bytes_equal(buf_bytes(&binary), buf_bytes(&binary_again)));
	}
	buf_free(&text);
	buf_free(&binary);
	buf_free(&text_again);
	buf_free(&binary_again);
	return 0;
}
