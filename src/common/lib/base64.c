/*
 * base64.c
 *    Base64 without padding, read strictly.
 *
 * JSON requests contain base64 in any form, with padding or without.
 * protocol/http/jsonin.c decodes those.
 */
#include "server.h"

/* this layer and below */
#include "lib/base64.h"

bool
base64_decode(Base64Alphabet alphabet, Bytes text, uint8_t *out,
			  size_t max_bytes, size_t *out_len)
{
	uint32_t bits = 0;
	int nbits = 0;
	size_t made = 0;

	for (size_t i = 0; i < text.len; i++)
	{
		int value = base64_value(alphabet, text.data[i]);

		if (value < 0)
			return false;
		bits = bits << 6 | (uint32_t) value;
		nbits += 6;
		if (nbits < 8)
			continue;
		if (made == max_bytes)
			return false;
		nbits -= 8;
		out[made++] = (uint8_t) (bits >> nbits);
	}
	/* the last character has 4 or 2 bits too many, which must be zero */
	if (text.len % 4 == 1 || (bits & ((1u << nbits) - 1)) != 0)
		return false;
	*out_len = made;
	return true;
}

size_t
base64_encode(Base64Alphabet alphabet, Bytes data, char *out)
{
	const char *digits =
		alphabet == BASE64_URL ?
			"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_" :
			"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
	uint32_t bits;
	size_t n = 0;
	size_t i = 0;

	for (; i + 2 < data.len; i += 3)
	{
		bits = (uint32_t) data.data[i] << 16 |
			   (uint32_t) data.data[i + 1] << 8 | data.data[i + 2];
		out[n++] = digits[bits >> 18];
		out[n++] = digits[bits >> 12 & 63];
		out[n++] = digits[bits >> 6 & 63];
		out[n++] = digits[bits & 63];
	}
	/* one or two bytes are left */
	if (i < data.len)
	{
		bits = (uint32_t) data.data[i] << 16;
		if (i + 1 < data.len)
			bits |= (uint32_t) data.data[i + 1] << 8;
		out[n++] = digits[bits >> 18];
		out[n++] = digits[bits >> 12 & 63];
		if (i + 1 < data.len)
			out[n++] = digits[bits >> 6 & 63];
	}
	Assert(n == BASE64_CHARS(data.len));
	return n;
}

int
base64_value(Base64Alphabet alphabet, uint8_t c)
{
	if (c >= 'A' && c <= 'Z')
		return c - 'A';
	if (c >= 'a' && c <= 'z')
		return c - 'a' + 26;
	if (c >= '0' && c <= '9')
		return c - '0' + 52;
	if (c == (alphabet == BASE64_URL ? '-' : '+'))
		return 62;
	return c == (alphabet == BASE64_URL ? '_' : '/') ? 63 : -1;
}
