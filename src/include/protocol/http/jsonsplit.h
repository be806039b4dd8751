/*
 * jsonsplit.h
 *    Where one JSON value ends and the next begins.
 *
 * The body of a stream is a sequence of JSON objects, in pieces of any size.
 * This file cuts out the objects, and limits their depth, values and bytes
 * before a parser sees them.  It recognizes only strings, brackets and
 * numbers.
 */
#ifndef PROTOCOL_HTTP_JSONSPLIT_H
#define PROTOCOL_HTTP_JSONSPLIT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/buf.h"
#include "request/recvlimit.h"

/* what JSON adds to a message: a third for base64, and names and blanks */
#define JSON_OVERHEAD_BYTES (64 * 1024)

/* each nested transaction takes four levels */
#define JSONSPLIT_MAX_DEPTH 300
/* no number of the API has more characters, not even as 1e3 */
#define JSONSPLIT_MAX_NUMBER 64

typedef enum JsonSplitResult
{
	JSONSPLIT_MORE,	 /* all input taken */
	JSONSPLIT_VALUE, /* an object is complete in value */
	JSONSPLIT_BAD	 /* split->why; no more can be read */
} JsonSplitResult;

typedef struct JsonSplit
{
	/* set by jsonsplit_init() */
	size_t max_bytes;
	uint32_t max_values;

	/*
	 * The object so far; on the heap.  Integers of 19 digits and more are put
	 * into quotes, because jansson has no unsigned 64-bit numbers.
	 */
	Buf value;
	const char *why;
	bool is_too_large; /* why is that one: more than max_bytes */
	uint32_t depth;
	uint32_t nvalues;
	size_t number_at; /* where the number under way begins */
	bool in_number;
	bool in_string;
	bool is_escaped;
} JsonSplit;

/* most bytes of a message in JSON */
static inline size_t
json_max_bytes(void)
{
	return recvlimit_max_bytes() / 3 * 4 + JSON_OVERHEAD_BYTES;
}

extern void jsonsplit_init(JsonSplit *split, size_t max_bytes,
						   uint32_t max_values);
extern void jsonsplit_free(JsonSplit *split);

/* Take from input until an object is complete, or all of it. */
extern JsonSplitResult jsonsplit_feed(JsonSplit *split, Cursor *input);

/* after a value: begin the next one */
extern void jsonsplit_next(JsonSplit *split);

/* true if no part of a further value has come */
extern bool jsonsplit_is_between(const JsonSplit *split);

#endif /* PROTOCOL_HTTP_JSONSPLIT_H */
