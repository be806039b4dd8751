/*
 * base64.h
 *    Base64 without padding: PHC strings, JSON Web Tokens, and values in JSON.
 */
#ifndef LIB_BASE64_H
#define LIB_BASE64_H

#include "lib/bytes.h"

typedef enum Base64Alphabet
{
	BASE64_PLAIN, /* ends with + and / */
	BASE64_URL	  /* ends with - and _ */
} Base64Alphabet;

/* characters that n bytes take */
#define BASE64_CHARS(n) (((n) * 4 + 2) / 3)

/*
 * False if the text has any other character, padding and blanks included, if
 * bits are left over that are not zero, or if there are more than max_bytes.
 * So each run of bytes has one text only.
 */
extern bool base64_decode(Base64Alphabet alphabet, Bytes text, uint8_t *out,
						  size_t max_bytes, size_t *out_len);

/*
 * Write BASE64_CHARS(data.len) characters, without a zero byte behind them, and
 * return their number.
 */
extern size_t base64_encode(Base64Alphabet alphabet, Bytes data, char *out);

/* The value of a character, 0 to 63; -1 if it is not in the alphabet. */
extern int base64_value(Base64Alphabet alphabet, uint8_t c);

#endif /* LIB_BASE64_H */
