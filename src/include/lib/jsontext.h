/*
 * jsontext.h
 *    Strings in JSON.
 */
#ifndef LIB_JSONTEXT_H
#define LIB_JSONTEXT_H

#include "lib/buf.h"
#include "lib/bytes.h"

/*
 * Which characters are escaped.  A parser reads the same string in every mode,
 * with U+FFFD for each byte that is not part of valid UTF-8.
 */
typedef enum JsonEscape
{
	JSON_ESCAPE_MINIMAL,  /* quotes, backslashes and ASCII's controls */
	JSON_ESCAPE_CONTROLS, /* also utf8_control(): safe for a terminal */
	JSON_ESCAPE_NON_ASCII /* the output is printable ASCII */
} JsonEscape;

#define JSONTEXT_CHAR_BYTES sizeof("\\ud800\\udc00")

/* One character as it appears inside a string. */
typedef struct JsonChar
{
	char text[JSONTEXT_CHAR_BYTES];
	size_t len;		 /* of text */
	size_t consumed; /* bytes of the input, at least 1 */
} JsonChar;

/* Append text in quotes.  The first function uses JSON_ESCAPE_MINIMAL. */
extern void jsontext_put_string(Buf *out, Bytes text);
extern void jsontext_put_string_as(Buf *out, Bytes text, JsonEscape mode);

/* For callers that limit the length, or treat some characters specially. */
extern JsonChar jsontext_char(const uint8_t *p, size_t left, JsonEscape mode);
extern size_t jsontext_put_char(Buf *out, const uint8_t *p, size_t left,
								JsonEscape mode);

#endif /* LIB_JSONTEXT_H */
