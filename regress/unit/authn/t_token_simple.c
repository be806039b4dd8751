/*
 * t_token_simple.c
 *    The text of simple tokens.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>
#include <openssl/evp.h>

/* this layer and below */
#include "authn/token_simple.h"

#define MAX_TOKENS 2000

typedef struct Token
{
	char random[TOKEN_RANDOM_CHARS + 1];
	uint8_t hash[TOKEN_HASH_BYTES];
	uint64_t index;
	char text[TOKEN_TEXT_BYTES];
} Token;

static Token tokens[MAX_TOKENS];
static uint64_t next_index;

static void
make_token(Token *token)
{
	char random[TOKEN_RANDOM_CHARS + 1];

	token_make_random(random, token->hash);
	memcpy(token->random, random, sizeof(random));
	token->index = ++next_index;
	token_make_text(random, token->index, token->text);
}

static void
test_random_part(void **state)
{
	bool seen[256] = {false};
	int nletters = 0;

	for (int i = 0; i < MAX_TOKENS; i++)
	{
		uint8_t hash[EVP_MAX_MD_SIZE];
		Token *token = &tokens[i];

		make_token(token);
		assert_int_equal(strlen(token->random), TOKEN_RANDOM_CHARS);
		for (int c = 0; c < TOKEN_RANDOM_CHARS; c++)
		{
			assert_true(isalnum((unsigned char) token->random[c]));
			seen[(unsigned char) token->random[c]] = true;
		}
		assert_int_equal(EVP_Digest(token->random, TOKEN_RANDOM_CHARS, hash,
									NULL, EVP_sha256(), NULL),
						 1);
		assert_memory_equal(hash, token->hash, TOKEN_HASH_BYTES);
		assert_true(
			token_parse(bytes_from_cstr(token->text), hash, &token->index));
		for (int j = 0; j < i; j += 97)
			assert_string_not_equal(tokens[j].random, token->random);
	}
	/* 44 000 characters: each letter and digit comes up */
	for (int c = 0; c < 256; c++)
		nletters += seen[c];
	assert_int_equal(nletters, 62);
}

static void
test_spelling(void **state)
{
	Token token;
	uint8_t hash[TOKEN_HASH_BYTES];
	uint64_t index;

	make_token(&token);
	token_make_text(token.random, UINT64_MAX, token.text);
	assert_string_equal(token.text + TOKEN_RANDOM_CHARS,
						".i18446744073709551615");
	assert_true(token_parse(bytes_from_cstr(token.text), hash, &index));
	assert_memory_equal(hash, token.hash, TOKEN_HASH_BYTES);
	assert_int_equal(index, UINT64_MAX);
}

static void
test_no_other_spelling(void **state)
{
	static const char *const bad_ends[] = {
		"",
		".",
		".1",
		".i+1",
		".i-1",
		".i 1",
		".i1 ",
		".i1.1",
		".i1x",
		",i1",
		"A.i1",
		".i",
		".i01",
		".ii1",
		".I1",
		".1i",
		".i18446744073709551616",
	};
	Token token;
	uint8_t hash[TOKEN_HASH_BYTES];
	uint64_t index;
	char text[64];

	make_token(&token);
	assert_true(token_parse(bytes_from_cstr(token.text), hash, &index));
	assert_memory_equal(hash, token.hash, TOKEN_HASH_BYTES);
	assert_int_equal(index, token.index);
	for (size_t i = 0; i < lengthof(bad_ends); i++)
	{
		snprintf(text, sizeof(text), "%s%s", token.random, bad_ends[i]);
		assert_false(token_parse(bytes_from_cstr(text), hash, &index));
	}
	assert_false(token_parse(BYTES_EMPTY, hash, &index));
	assert_false(token_parse(bytes_from_cstr(token.text + 1), hash, &index));
	token.text[3] = '-';
	assert_false(token_parse(bytes_from_cstr(token.text), hash, &index));
}

static void
test_prefix_needs_checksum(void **state)
{
	uint8_t hash[TOKEN_HASH_BYTES];
	uint64_t index;

	assert_true(token_parse_loosely(bytes_from_cstr("TheTokenOfAnotherOwner.5"),
									hash, &index));
	assert_false(token_parse_loosely(
		bytes_from_cstr("TheTokenOfAnotherOwner.i5"), hash, &index));
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_random_part),
		cmocka_unit_test(test_spelling),
		cmocka_unit_test(test_no_other_spelling),
		cmocka_unit_test(test_prefix_needs_checksum),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
