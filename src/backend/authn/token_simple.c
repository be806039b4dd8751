/*
 * token_simple.c
 *    Makes and parses the text of simple tokens.
 */
#include "server.h"

/* libraries */
#include <openssl/evp.h>
#include <openssl/rand.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/token_simple.h"

#define CHECKSUM_CHARS 3
#define SECRET_CHARS (TOKEN_RANDOM_CHARS - CHECKSUM_CHARS)

static const char alphabet[] =
	"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";

/*
 * Made once, because OpenSSL needs longer to look up the algorithm
 * than to use it.  Only the main thread of a process uses it.
 */
static EVP_MD_CTX *hasher;

static void compute_checksum(const void *secret, char checksum[CHECKSUM_CHARS]);
static bool checksum_matches(const uint8_t random[TOKEN_RANDOM_CHARS]);
static bool parse_index(Bytes text, uint64_t *index);

void
token_make_random(char random[TOKEN_RANDOM_CHARS + 1],
				  uint8_t hash[TOKEN_HASH_BYTES])
{
	const unsigned nletters = sizeof(alphabet) - 1;
	int n = 0;

	while (n < SECRET_CHARS)
	{
		uint8_t bytes[TOKEN_RANDOM_CHARS];

		if (RAND_bytes(bytes, sizeof(bytes)) != 1)
			elog_fatal("no random bytes are available for a token");
		/* skip the bytes that would make the first letters more frequent */
		for (size_t i = 0; i < sizeof(bytes) && n < SECRET_CHARS; i++)
		{
			if (bytes[i] < 256 / nletters * nletters)
				random[n++] = alphabet[bytes[i] % nletters];
		}
		secret_wipe(bytes, sizeof(bytes));
	}
	compute_checksum(random, random + SECRET_CHARS);
	random[TOKEN_RANDOM_CHARS] = '\0';
	token_digest(bytes_make(random, TOKEN_RANDOM_CHARS), hash);
}

void
token_make_text(const char *random, uint64_t index, char text[TOKEN_TEXT_BYTES])
{
	Assert(strlen(random) == TOKEN_RANDOM_CHARS);
	snprintf(text, TOKEN_TEXT_BYTES, "%s.i%" PRIu64, random, index);
}

bool
token_parse(Bytes token, uint8_t hash[TOKEN_HASH_BYTES], uint64_t *index)
{
	return token_parse_loosely(token, hash, index) &&
		   token.data[TOKEN_RANDOM_CHARS + 1] == 'i';
}

/* The prefix of the index is accepted only together with the checksum. */
bool
token_parse_loosely(Bytes token, uint8_t hash[TOKEN_HASH_BYTES],
					uint64_t *index)
{
	size_t start = TOKEN_RANDOM_CHARS + 1;

	if (token.len <= start || token.data[TOKEN_RANDOM_CHARS] != '.')
		return false;
	for (size_t i = 0; i < TOKEN_RANDOM_CHARS; i++)
	{
		uint8_t c = token.data[i];

		if (!((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') ||
			  (c >= '0' && c <= '9')))
			return false;
	}
	if (token.data[start] == 'i' && checksum_matches(token.data))
		start++;
	if (!parse_index(bytes_make(token.data + start, token.len - start), index))
		return false;
	token_digest(bytes_make(token.data, TOKEN_RANDOM_CHARS), hash);
	return true;
}

void
token_digest(Bytes text, uint8_t digest[TOKEN_HASH_BYTES])
{
	token_prepare_digest();
	if (EVP_DigestInit_ex2(hasher, NULL, NULL) != 1 ||
		EVP_DigestUpdate(hasher, text.data, text.len) != 1 ||
		EVP_DigestFinal_ex(hasher, digest, NULL) != 1)
		elog_fatal("SHA-256 is not available");
}

/*
 * FATAL if SHA-256 is missing, because all tokens would be the same without it.
 */
void
token_prepare_digest(void)
{
	EVP_MD *sha256;

	if (hasher != NULL)
		return;
	sha256 = EVP_MD_fetch(NULL, "SHA256", NULL);
	hasher = EVP_MD_CTX_new();
	if (sha256 == NULL || hasher == NULL ||
		EVP_DigestInit_ex2(hasher, sha256, NULL) != 1)
		elog_fatal("SHA-256 is not available");
	/* the hasher keeps it */
	EVP_MD_free(sha256);
}

/* Derive the checksum from the first SECRET_CHARS characters of a token. */
static void
compute_checksum(const void *secret, char checksum[CHECKSUM_CHARS])
{
	uint8_t digest[TOKEN_HASH_BYTES];

	token_digest(bytes_make(secret, SECRET_CHARS), digest);
	for (int i = 0; i < CHECKSUM_CHARS; i++)
		checksum[i] = alphabet[digest[i] % (sizeof(alphabet) - 1)];
}

/* The checksum is no secret, so the comparison need not take constant time. */
static bool
checksum_matches(const uint8_t random[TOKEN_RANDOM_CHARS])
{
	char checksum[CHECKSUM_CHARS];

	compute_checksum(random, checksum);
	return memcmp(checksum, random + SECRET_CHARS, CHECKSUM_CHARS) == 0;
}

/* Parse a decimal number without leading zeros. */
static bool
parse_index(Bytes text, uint64_t *index)
{
	uint64_t value = 0;

	if (text.len == 0 || (text.len > 1 && text.data[0] == '0'))
		return false;
	for (size_t i = 0; i < text.len; i++)
	{
		uint8_t digit = (uint8_t) (text.data[i] - '0');

		if (digit > 9 || value > (UINT64_MAX - digit) / 10)
			return false;
		value = value * 10 + digit;
	}
	*index = value;
	return true;
}
