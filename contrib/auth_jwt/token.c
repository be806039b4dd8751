/*
 * token.c
 *	  The text of a JSON Web Token (RFC 7519), taken apart.
 *
 *	base64url(header) . base64url(claims) . base64url(signature)
 */

/* system */
#include <string.h>

#include "token.h"

#define MAX_TOKEN_BYTES (32 * 1024)

/* the three parts of the token, decoded */
static uint8_t decoded[MAX_TOKEN_BYTES];

static int	digit_of(char c);

/*
 * Decode a token without verifying it.  The signature is in a static buffer
 * until the next call.  Returns CLAV_NOT_MINE if the text is not a JWT.
 */
ClavResult
token_read(Token *token, const char *text)
{
	const char *part = text;
	uint8_t    *at = decoded;
	uint8_t    *parts[3];
	size_t		bytes[3];
	json_error_t error;

	*token = (Token) {.text = text};
	if (strlen(text) > MAX_TOKEN_BYTES)
		return CLAV_NOT_MINE;
	for (int i = 0; i < 3; i++)
	{
		size_t		part_bytes = strcspn(part, ".");
		ssize_t		n = base64url_decode(part, part_bytes, at,
										 (size_t) (decoded + sizeof(decoded) - at));

		if (n < 0 || part[part_bytes] != (i < 2 ? '.' : '\0'))
			return CLAV_NOT_MINE;
		if (i == 1)
			token->signed_bytes = (size_t) (part + part_bytes - text);
		parts[i] = at;
		bytes[i] = (size_t) n;
		at += n;
		part += part_bytes + 1;
	}
	token->signature = parts[2];
	token->signature_bytes = bytes[2];

	token->header = json_loadb((char *) parts[0], bytes[0], JSON_REJECT_DUPLICATES, &error);
	if (token->header == NULL && json_error_code(&error) == json_error_duplicate_key)
		return token_refuse("its header has a member twice");
	if (!json_is_object(token->header))
		return CLAV_NOT_MINE;
	token->claims = json_loadb((char *) parts[1], bytes[1], JSON_REJECT_DUPLICATES, &error);
	if (token->claims == NULL && json_error_code(&error) == json_error_duplicate_key)
		return token_refuse("it has a claim twice");
	if (!json_is_object(token->claims))
		return token_refuse("its claims are no JSON object");
	return CLAV_OK;
}

void
token_free(Token *token)
{
	json_decref(token->header);
	json_decref(token->claims);
	explicit_bzero(decoded, sizeof(decoded));
}

ClavResult
token_refuse(const char *reason)
{
	clav_log(CLAV_INFO, "a token is refused: %s", reason);
	return CLAV_REFUSED;
}

/*
 * Returns the number of bytes, or -1 if the text is not canonical base64url or
 * needs more than max bytes.
 */
ssize_t
base64url_decode(const char *text, size_t text_bytes, uint8_t *out, size_t max)
{
	uint32_t	bits = 0;
	int			nbits = 0;
	size_t		n = 0;

	for (size_t i = 0; i < text_bytes; i++)
	{
		int			digit = digit_of(text[i]);

		if (digit < 0)
			return -1;
		bits = bits << 6 | (uint32_t) digit;
		nbits += 6;
		if (nbits < 8)
			continue;
		if (n == max)
			return -1;
		nbits -= 8;
		out[n++] = (uint8_t) (bits >> nbits);
		bits &= (1u << nbits) - 1;
	}
	/* 6 bits are a digit too many; others would let two texts mean the same bytes */
	return nbits == 6 || bits != 0 ? -1 : (ssize_t) n;
}

/* -1: none */
static int
digit_of(char c)
{
	static const char digits[] =
		"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
	const char *found = c == '\0' ? NULL : strchr(digits, c);

	return found == NULL ? -1 : (int) (found - digits);
}
