/*
 * password.h
 *    Password hashes: argon2id in PHC string form, and bcrypt as etcd has it.
 *
 * Computing one takes milliseconds, so only the threads of the authenticator do
 * it (authn/authenticator/hashpool.h).
 */
#ifndef AUTHN_PASSWORD_H
#define AUTHN_PASSWORD_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/bytes.h"

#define PASSWORD_PHC_BYTES 256

typedef struct PasswordCost
{
	uint32_t memory_kib;
	uint32_t iterations;
	uint32_t parallelism;
	bool prefers_bcrypt; /* the setting password_encryption */
} PasswordCost;

/*
 * Limits for the cost in a PHC string; one that exceeds them is malformed.
 * argon2 also needs at least 8 KiB of memory for each lane.
 */
#define PASSWORD_MAX_MEMORY_KIB (4 * 1024 * 1024)
#define PASSWORD_MAX_ITERATIONS 1000
#define PASSWORD_MAX_PARALLELISM 64
/*
 * of bcrypt; each step doubles the time: 10 takes about 50 ms, 15 about 1.6 s
 */
#define PASSWORD_MIN_BCRYPT_COST 4
#define PASSWORD_MAX_BCRYPT_COST 15

/*
 * Hash a password with a random salt.  Returns false if there is not enough
 * memory, or if random bytes are not available.  A memory_kib that is too low
 * for the lanes is raised.  With prefers_bcrypt the hash is one for etcd,
 * unless the password has a zero byte or more than 72 bytes.
 */
extern bool password_hash(Bytes password, const PasswordCost *cost,
						  char phc[PASSWORD_PHC_BYTES]);

/*
 * Make a PHC string that no password matches, because its hash is random, and
 * that takes as long to check as one of password_hash().  Returns false if
 * random bytes are not available.
 */
extern bool password_make_unmatchable(const PasswordCost *cost,
									  char phc[PASSWORD_PHC_BYTES]);

typedef enum PasswordResult
{
	PASSWORD_MATCHES,
	PASSWORD_MISMATCH,
	PASSWORD_MALFORMED,	  /* the PHC string is malformed */
	PASSWORD_NOT_COMPUTED /* there was no memory or no thread */
} PasswordResult;

/* Is the password empty, at least for code that reads it as a C string? */
static inline bool
password_is_empty(Bytes password)
{
	return password.len == 0 || password.data[0] == '\0';
}

/*
 * Is this the password of the hash?  Compares in constant time.  An empty
 * password never matches, although imported data may contain hashes of it.
 */
extern PasswordResult password_check(Bytes password, Bytes phc);

/*
 * Is this a bcrypt hash of the empty password, with which etcd lets anybody in?
 */
extern bool password_is_bcrypt_of_empty(Bytes text);

/*
 * Is this a well-formed hash of one of the two methods, with a cost within the
 * limits?
 */
extern bool password_phc_is_valid(Bytes phc);
/* the same for bcrypt alone, the only method that etcd knows */
extern bool password_is_bcrypt(Bytes text);

/*
 * Should the password get a new hash?  True for bcrypt, and for argon2id whose
 * memory times iterations is less than in cost, or the same with less memory.
 * Never with prefers_bcrypt, so that no login weakens a hash.
 */
extern bool password_is_outdated(Bytes phc, const PasswordCost *cost);

/* Could password_hash() have made this hash, with this cost or a lower one? */
extern bool password_is_within(Bytes phc, const PasswordCost *cost);

/*
 * About how long a check of this hash takes, to compare hashes; 0: it is
 * malformed.
 */
extern uint64_t password_cost(Bytes phc);

#endif /* AUTHN_PASSWORD_H */
