/*
 * token_simple.h
 *    The text of simple tokens.
 *
 * A token is "<random>.i<index>": 22 letters and digits, and the log index of
 * its login.  The store holds the SHA-256 of the random part, never the token
 * (authstore/simpletoken.h).  The prefix "i" makes etcd reject the token at
 * once, instead of waiting for that index (doc/internals/design/tokens.md).
 *
 * The last 3 of the 22 characters are a checksum of the other 19 (113 bits).
 * The checksum tells a token that has ended from a password of the same form.
 * Anyone can compute the checksum.
 */
#ifndef AUTHN_TOKEN_SIMPLE_H
#define AUTHN_TOKEN_SIMPLE_H

#include <stdbool.h>
#include <stdint.h>

#include "common/logop.h"

#define TOKEN_RANDOM_CHARS 22
/* the longest token, with a zero byte at its end */
#define TOKEN_TEXT_BYTES (TOKEN_RANDOM_CHARS + sizeof(".i18446744073709551615"))

/*
 * Make the random part of a new token, with a zero byte at its end, and its
 * hash.
 */
extern void token_make_random(char random[TOKEN_RANDOM_CHARS + 1],
							  uint8_t hash[TOKEN_HASH_BYTES]);

/*
 * Write the token for a random part and a log index.  The caller must wipe the
 * text.
 */
extern void token_make_text(const char *random, uint64_t index,
							char text[TOKEN_TEXT_BYTES]);

/* Find the hash and the log index of a token.  False if it is malformed. */
extern bool token_parse(Bytes token, uint8_t hash[TOKEN_HASH_BYTES],
						uint64_t *index);

/*
 * Like token_parse(), but also accept "<random>.<index>" with any checksum.
 * That is no simple token; authn/fingerprint.c says why it needs the form.
 */
extern bool token_parse_loosely(Bytes token, uint8_t hash[TOKEN_HASH_BYTES],
								uint64_t *index);

/* The SHA-256 of a text.  One thread of a process may use this file. */
extern void token_digest(Bytes text, uint8_t digest[TOKEN_HASH_BYTES]);

/* Postmaster: load SHA-256, so that its children inherit it. */
extern void token_prepare_digest(void);

/*
 * The use of a token prolongs its life.  Backends report the use only once in
 * this time, so a token lives this much longer than its ttl.
 */
static inline int64_t
token_renewal_ms(int64_t ttl_ms)
{
	return ttl_ms / 8 < 1000 ? ttl_ms / 8 : 1000;
}

#endif /* AUTHN_TOKEN_SIMPLE_H */
