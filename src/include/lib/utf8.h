/*
 * utf8.h
 *    Recognises valid UTF-8 sequences.
 */
#ifndef LIB_UTF8_H
#define LIB_UTF8_H

#include <stddef.h>
#include <stdint.h>

#include "lib/bytes.h"

/*
 * Returns the length of the UTF-8 sequence at p, or 0 if it is not one (RFC
 * 3629: no overlong forms, no surrogates, nothing above U+10FFFF).  left is the
 * number of bytes from p on, at least 1.
 */
static inline size_t
utf8_sequence(const uint8_t *p, size_t left)
{
	uint8_t low = 0x80;
	uint8_t high = 0xbf;
	size_t n;

	if (p[0] < 0x80)
		return 1;
	if (p[0] < 0xc2 || p[0] > 0xf4)
		return 0;
	n = p[0] < 0xe0 ? 2 : p[0] < 0xf0 ? 3 : 4;
	if (left < n)
		return 0;
	/* RFC 3629 restricts the second byte behind these first bytes */
	if (p[0] == 0xe0)
		low = 0xa0;
	else if (p[0] == 0xed)
		high = 0x9f;
	else if (p[0] == 0xf0)
		low = 0x90;
	else if (p[0] == 0xf4)
		high = 0x8f;
	if (p[1] < low || p[1] > high)
		return 0;
	for (size_t i = 2; i < n; i++)
		if ((p[i] & 0xc0) != 0x80)
			return 0;
	return n;
}

static inline bool
utf8_is_valid(Bytes text)
{
	size_t n;

	for (size_t i = 0; i < text.len; i += n)
	{
		n = utf8_sequence(text.data + i, text.len - i);
		if (n == 0)
			return false;
	}
	return true;
}

/* UTF-8 without zero bytes, as the texts of SQLite and PostgreSQL are. */
static inline bool
utf8_is_text(Bytes text)
{
	return bytes_find(text, 0) == NULL && utf8_is_valid(text);
}

/* The code point at p.  n is the result of utf8_sequence() for p, and not 0. */
static inline uint32_t
utf8_code(const uint8_t *p, size_t n)
{
	uint32_t code = n == 1 ? p[0] : p[0] & (0x7fu >> n);

	for (size_t i = 1; i < n; i++)
		code = code << 6 | (p[i] & 0x3f);
	return code;
}

/*
 * The code of a character beyond ASCII that controls a terminal or changes the
 * direction of text, or 0.  n is the result of utf8_sequence() for p.
 */
static inline uint32_t
utf8_control(const uint8_t *p, size_t n)
{
	uint32_t code;

	if (n < 2)
		return 0;
	code = utf8_code(p, n);
	return code <= 0x9f || code == 0x061c || code == 0x200e || code == 0x200f ||
				   (code >= 0x2028 && code <= 0x202e) ||
				   (code >= 0x2066 && code <= 0x2069) ?
			   code :
			   0;
}

/* The number of characters; each malformed byte counts as one. */
static inline size_t
utf8_count(Bytes text)
{
	size_t n = 0;

	for (size_t i = 0; i < text.len;
		 i += size_max(1, utf8_sequence(text.data + i, text.len - i)))
		n++;
	return n;
}

#endif /* LIB_UTF8_H */
