/*
 * token_simple.h
 *    The text of simple tokens.
 *
 * A token is 22 random letters and digits (131 bits), a point, and the log
 * index of its login, as in etcd: "<random>.<index>".  The store holds the
 * SHA-256 of the random part, never the token (authstore/simpletoken.h).
 */
#ifndef AUTHN_TOKEN_SIMPLE_H
#define AUTHN_TOKEN_SIMPLE_H

#include <stdbool.h>
#include <stdint.h>

#include "common/logop.h"

#define TOKEN_RANDOM_CHARS 22

/*
 * Make the random part of a new token, with a zero byte at its end, and its
 * hash.
 */
extern void token_make_random(char random[TOKEN_RANDOM_CHARS + 1],
							  uint8_t hash[TOKEN_HASH_BYTES]);

/* Find the hash and the log index of a token.  False if it is malformed. */
extern bool token_parse(Bytes token, uint8_t hash[TOKEN_HASH_BYTES],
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
