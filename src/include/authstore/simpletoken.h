/*
 * simpletoken.h
 *    Simple tokens, as replicated state in the store.
 *
 * A token is named by the log index of its login, which is also the second part
 * of its text (authn/token_simple.h).  It ends in one of three ways:
 *
 *  expired, evicted    it is removed; requests that run with it go on
 *  revoked, logged out it is removed, and listed in authstore/revokedtoken.h
 *  invalidated         its user has new credentials, or auth was disabled
 *
 * The authenticators measure idle time, and say through the log what has been
 * used and what has expired (authn/authenticator/token_ttl.c).
 * doc/internals/design/tokens.md has the reasons.
 */
#ifndef AUTHSTORE_SIMPLETOKEN_H
#define AUTHSTORE_SIMPLETOKEN_H

#include <stdbool.h>
#include <stdint.h>

#include "common/logop.h"
#include "lib/buf.h"
#include "storage/cow/store.h"

typedef struct SimpleToken
{
	/* the same on all members */
	uint64_t index;
	uint8_t hash[TOKEN_HASH_BYTES];
	Identity owner;		 /* IDENTITY_TOKEN or IDENTITY_MODULE */
	uint32_t ttl_sec;	 /* time without use after which it expires */
	int64_t expires_s;	 /* end even if used, since 1970; 0: none */
	int64_t issued_ms;	 /* since 1970, by the clock of its issuer */
	int64_t used_age_ms; /* its age at the last reported use */
	uint64_t used_index; /* log index of that report, or of the login */

	/* of this member, for its authenticator; apply decides nothing by them */
	int64_t born_ms;   /* CLOCK_MONOTONIC: not made later than this */
	bool is_inherited; /* it was on disk when the server started */
} SimpleToken;

/* ---- reading; results are valid while the version is pinned ---- */

extern const SimpleToken *simpletoken_find(const StoreVersion *v,
										   uint64_t index);
/* The first token with a greater index, or NULL. */
extern const SimpleToken *simpletoken_after(const StoreVersion *v,
											uint64_t index);
/* Reads all tokens, so it is for administrators only. */
extern const SimpleToken *simpletoken_find_hash(
	const StoreVersion *v, const uint8_t hash[TOKEN_HASH_BYTES]);
/* How many tokens were issued or used after the last use of this one. */
extern uint64_t simpletoken_count_newer(const StoreVersion *v,
										const SimpleToken *token);

/* ---- changing (Thread: apply) ---- */

typedef struct SimpleTokenChange
{
	StoreVersion *draft;
	uint64_t index; /* of the log entry */
	int64_t now_ms; /* CLOCK_MONOTONIC, only for born_ms */
	/* a row of the table "auth" changes; an empty record removes it */
	void (*on_row)(void *arg, Bytes key, Bytes record);
	void *arg;
} SimpleTokenChange;

/*
 * Add the token of a LOGOP_LOGIN.  Where a limit in the entry is reached, the
 * least recently used tokens are evicted: those of the same owner, or those of
 * the owner who has the most.
 */
extern void simpletoken_add(const SimpleTokenChange *change, const LogOp *op,
							bool is_inherited);
/* LOGOP_LOGINS_USED: record each use that is later than the recorded one. */
extern void simpletoken_note_uses(const SimpleTokenChange *change, Bytes uses);
/* LOGOP_LOGINS_EXPIRED: remove each token, unless a later use is recorded. */
extern void simpletoken_expire(const SimpleTokenChange *change, Bytes uses);
/* LOGOP_LOGOUT: remove the token of this identity, if it has one. */
extern void simpletoken_log_out(const SimpleTokenChange *change,
								const Identity *identity);
/* Remove a token, if it exists.  Reads all tokens. */
extern void simpletoken_remove(const SimpleTokenChange *change,
							   const uint8_t hash[TOKEN_HASH_BYTES]);
/*
 * Remove the tokens that a stored user no longer accepts, and those of an
 * external user with that name, unless they are qualified and the user may log
 * in.  With an empty name, remove all tokens.
 */
extern void simpletoken_invalidate_all(const SimpleTokenChange *change,
									   Bytes user);

/* ---- rows of the table "auth" ---- */

/* for state/statelist.h */
extern void simpletoken_save(const StoreVersion *v, const CowItem *item,
							 Buf *out);
extern const char *simpletoken_load(StoreVersion *draft, Bytes key,
									Bytes record);
extern void simpletoken_save_cutoff(const StoreVersion *v, const CowItem *item,
									Buf *out);
extern const char *simpletoken_load_cutoff(StoreVersion *draft, Bytes key,
										   Bytes record);

/* Check a token's row without a store, for a snapshot at applied_index. */
extern const char *simpletoken_check_row(Bytes key, Bytes record,
										 uint64_t applied_index);

/* the name of a token's user, and the roles that a module has given */
#define TOKEN_MAX_OWNER_BYTES 1024 /* AUTH_MAX_NAME_BYTES */

static inline bool
simpletoken_owner_fits(Bytes user, Bytes roles)
{
	return user.len > 0 && user.len + roles.len <= TOKEN_MAX_OWNER_BYTES;
}

#endif /* AUTHSTORE_SIMPLETOKEN_H */
