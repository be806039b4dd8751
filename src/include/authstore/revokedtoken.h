/*
 * revokedtoken.h
 *    The tokens that REVOKE TOKEN, LOGOUT and NOLOGIN have withdrawn.
 *
 * The limits are part of the state machine.  "Revoking individual tokens" in
 * doc/internals/design/tokens.md has the reasons.
 */
#ifndef AUTHSTORE_REVOKEDTOKEN_H
#define AUTHSTORE_REVOKEDTOKEN_H

#include <stdbool.h>
#include <stdint.h>

#include "authstore/simpletoken.h"
#include "common/identity.h"
#include "lib/buf.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

/* the logouts of one user, in one TokenOrder, that are kept individually */
#define REVOKEDTOKEN_KEPT 32
/* the same for TOKEN_UNORDERED, where no logout can ever be forgotten */
#define REVOKEDTOKEN_MAX_UNORDERED 10000

/* Has the token of this identity been withdrawn?  False if it has no token. */
extern bool revokedtoken_contains(const StoreVersion *v,
								  const Identity *identity);

/* Has REVOKE TOKEN listed this fingerprint? */
extern bool revokedtoken_is_revoked(
	const StoreVersion *v,
	const uint8_t fingerprint[CREDENTIAL_FINGERPRINT_BYTES]);

/*
 * Withdraw the token with a fingerprint, or the token of an identity.  At
 * REVOKEDTOKEN_MAX_UNORDERED, a logout returns ERR_TOO_MANY_REVOKED_TOKENS and
 * changes nothing.  The caller raises the auth revision.  Thread: apply.
 */
extern void revokedtoken_revoke(
	const SimpleTokenChange *change,
	const uint8_t fingerprint[CREDENTIAL_FINGERPRINT_BYTES]);
extern ErrCode revokedtoken_log_out(const SimpleTokenChange *change,
									const Identity *identity);

/*
 * Withdraw the tokens that were issued to a user up to now_s, as far as they
 * reveal their age.  The caller has raised the auth revision.  Thread: apply.
 */
extern void revokedtoken_cut_off(const SimpleTokenChange *change, Bytes user,
								 int64_t now_s);

/* Would apply refuse the logout of this identity, which has a token? */
extern ErrCode revokedtoken_check_logout(const StoreVersion *v,
										 const Identity *identity);

/*
 * May this identity log out, if logouts have max_bytes of store memory?  Apply
 * cannot ask this, because members differ in memory.  Any thread.
 */
extern bool revokedtoken_has_room(const StoreVersion *v,
								  const Identity *identity, uint64_t max_bytes);

/* A stored user is deleted: release that user's room.  Thread: apply. */
extern void revokedtoken_forget_user(const SimpleTokenChange *change,
									 Bytes user);

/* for state/statelist.h */
extern void revokedtoken_save(const StoreVersion *v, const CowItem *item,
							  Buf *out);
extern const char *revokedtoken_load(StoreVersion *draft, Bytes key,
									 Bytes record);

#endif /* AUTHSTORE_REVOKEDTOKEN_H */
