/*
 * passwordpair.h
 *    The passwords of a user: the current one and, for some time, the one
 *    before it.
 *
 * With RETAIN CURRENT PASSWORD or password_grace, programs can switch to a new
 * password one after the other.  The store keeps both hashes as one text,
 * wherever a user has a hash:
 *
 *  hash                             one password
 *  hash \n until " " earlier-hash   two; until: seconds since 1970 in decimal
 *
 * A change of the password comes as "hash \n until"; apply adds the earlier
 * hash.
 */
#ifndef AUTHSTORE_PASSWORDPAIR_H
#define AUTHSTORE_PASSWORDPAIR_H

#include <stdint.h>

#include "authstore/authstore.h"
#include "lib/bytes.h"

typedef struct PasswordPair
{
	Bytes current;
	Bytes earlier;	 /* empty: there is none */
	int64_t until_s; /* the earlier one is good until then */
} PasswordPair;

/* The parts borrow from text.  A malformed text has no earlier password. */
extern PasswordPair passwordpair_split(Bytes text);

/*
 * Thread: apply.  The text for a user with the old text who gets this one.  If
 * both hashes do not fit into AUTH_MAX_PHC_BYTES, the earlier one goes.
 */
extern Bytes passwordpair_change(Bytes change, Bytes old,
								 uint8_t out[AUTH_MAX_PHC_BYTES]);

/* The text of two passwords, in out.  Empty if one is missing or too long. */
extern Bytes passwordpair_join(const PasswordPair *pair,
							   uint8_t out[AUTH_MAX_PHC_BYTES]);

/* Thread: apply.  The same with another hash of the current password. */
extern Bytes passwordpair_rehash(Bytes hash, Bytes old,
								 uint8_t out[AUTH_MAX_PHC_BYTES]);

#endif /* AUTHSTORE_PASSWORDPAIR_H */
