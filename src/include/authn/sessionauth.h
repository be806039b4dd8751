/*
 * sessionauth.h
 *    Session authorizations: the identities as which the client of each process
 *    slot is authenticated.
 *
 * A backend names the user of each operation that it submits.  The raft worker
 * believes it only if the record of the slot says the same:
 *
 *  token         the authenticator has checked it, and writes its user
 *  certificate   the backend writes the name once, after the TLS handshake and
 *                before it reads the first request; then it can write no more.
 *                If a module may add a policy, only an entry that the
 *                authenticator has written counts.
 *
 * So a backend that its client has compromised can act only as that client.
 *
 * Each process slot has SESSIONAUTH_TOKENS token slots.  The backend chooses
 * the token slot for each token (authn/sessiontoken.h).
 */
#ifndef AUTHN_SESSIONAUTH_H
#define AUTHN_SESSIONAUTH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "authn/hba/hba.h"
#include "authstore/authstore.h"
#include "authz/authorize.h"
#include "common/identity.h"
#include "storage/ipc/control.h"

/* tokens that one connection can use at a time without a new validation */
#define SESSIONAUTH_TOKENS 32
/* roles and policy of an identity together */
#define SESSIONAUTH_MAX_PRIVILEGE_BYTES 2048

/*
 * Tokens that the authenticator revokes together.  A watch goes on after its
 * token has lost the token slot, and only the revocation of a group reaches it.
 */
typedef enum TokenGroup
{
	TOKEN_GROUP_ALL,
	/* JWTs; a module's token for a stored user has the same identity */
	TOKEN_GROUP_JWT,
	TOKEN_GROUPS
} TokenGroup;

/* in the result of sessionauth_take_revoked() */
#define SESSIONAUTH_GROUP_BIT(group) \
	(UINT64_C(1) << (SESSIONAUTH_TOKENS + (group)))

/* What a backend knows of its client after the TLS handshake. */
typedef struct HandshakeResult
{
	bool is_tls;
	/* the client has no certificate, and is in only by client_cert_optional */
	bool needs_auth_enabled;
	HbaCertificate certificate;
	Bytes user; /* of the connection (connuser.h); empty: none */
} HandshakeResult;

/* subsystemlist.h */
extern size_t sessionauth_shmem_size(const ControlSizes *sizes);
extern void sessionauth_shmem_init(void *memory, const ControlSizes *sizes);
extern void sessionauth_reap(int slot);

/*
 * Postmaster, before it gives the slot to a process: where the connection comes
 * from.
 */
extern void sessionauth_set_origin(int slot, const HbaOrigin *origin);
/*
 * Before sessionauth_set_handshake() the origin has no certificate, and on a
 * listener that takes both it is neither TLS nor plain.
 */
extern HbaOrigin sessionauth_origin(int slot);

/*
 * In the process of a slot whose client may have a certificate, or may use TLS
 * or not: keep write access for recording that once, also after control_seal(),
 * which follows.  FATAL if the system refuses.
 */
extern void sessionauth_prepare(void);

/*
 * Record a copy of the result.  Gives up the write access, so a second call
 * changes nothing.
 */
extern void sessionauth_set_handshake(const HandshakeResult *result);

/*
 * Has this slot's client come without a certificate, by client_cert_optional?
 * Such a client may do nothing while authentication is off.  Any thread.
 */
extern bool sessionauth_needs_auth_enabled(int slot);

/*
 * Authenticator: the client of this slot and generation has presented a valid
 * token for this identity.  Replaces the content of the token slot, 0 to
 * SESSIONAUTH_TOKENS - 1.
 */
extern void sessionauth_set_token(int slot, uint64_t generation,
								  uint32_t token_slot,
								  const Identity *identity);

/*
 * Authenticator: the login index of the simple token in this token slot, or 0.
 * The index is in shared memory, so that a restarted authenticator still knows
 * it.
 */
extern void sessionauth_set_login(int slot, uint32_t token_slot,
								  uint64_t login_index);
extern uint64_t sessionauth_login(int slot, uint32_t token_slot);

/*
 * Authenticator: revoke the session authorization in this token slot.  The
 * caller wakes the process of the slot, which learns of it from
 * sessionauth_take_revoked().
 */
extern void sessionauth_revoke_token(int slot, uint32_t token_slot);

/*
 * Authenticator: the same for a group, after it has revoked each token slot of
 * that group.
 */
extern void sessionauth_revoke_group(int slot, TokenGroup group);
extern bool sessionauth_is_in_group(const Identity *identity, TokenGroup group);

/*
 * In a backend: bit i is set if the token in token slot i was revoked since the
 * last call, and SESSIONAUTH_GROUP_BIT() if that group was.  The bit of a group
 * never comes before those of its token slots.
 */
extern uint64_t sessionauth_take_revoked(void);

/*
 * Authenticator: the last reload generation after which all necessary
 * revocations were made.  It outlives the process that notes it.
 */
extern uint64_t sessionauth_applied_reload(void);
extern void sessionauth_note_reload(uint64_t reload_generation);

/* Authenticator: it has accepted a password or a token of this client. */
extern void sessionauth_note_accepted(int slot, uint64_t generation,
									  Bytes user);

/* Has the slot's client ever shown a good password, token or certificate? */
extern bool sessionauth_has_any(int slot);

/*
 * A hash of the name as which the slot's client was last authenticated; 0:
 * none.  The hash serves to count connections, never to give a permission.
 */
extern uint64_t sessionauth_user_key(int slot);

/*
 * Backend: it has found a token of this user in shared memory.  Until the
 * authenticator accepts a user, sessionauth_user_key() gives this one, in this
 * process only.  So a limit on the connections of a user also holds for such a
 * token.
 */
extern void sessionauth_note_hit(Bytes user);

/* How many token slots, from 0 on, the client of the slot has used. */
extern uint32_t sessionauth_count(int slot);

/*
 * Read the identities of the slot's client: call with token_slot 0 to
 * SESSIONAUTH_TOKENS.  Returns false if the token slot has none.  The identity
 * borrows from *copy.
 */
typedef struct SessionAuthCopy
{
	char user[AUTH_MAX_NAME_BYTES];
	uint8_t privileges[SESSIONAUTH_MAX_PRIVILEGE_BYTES];
} SessionAuthCopy;
extern bool sessionauth_get(int slot, uint32_t token_slot,
							SessionAuthCopy *copy, Identity *identity);

/*
 * Is the client of this slot and generation authenticated as a user who has all
 * these permissions?  If not, an auxiliary process does nothing for its
 * backend.  True while authentication is off, unless
 * sessionauth_needs_auth_enabled().
 */
extern bool sessionauth_permits(int slot, uint64_t generation,
								const AccessList *access);
/* The same for a snapshot, which has all values and password hashes. */
extern bool sessionauth_permits_snapshot(int slot, uint64_t generation);

/*
 * Is the client of this slot and generation authenticated as this identity?
 * True for IDENTITY_NONE, because authorize() decides what an anonymous client
 * may do; while authentication is off, the caller must also check
 * sessionauth_needs_auth_enabled().  Thread: any.
 */
extern bool sessionauth_covers(int slot, uint64_t generation,
							   const Identity *identity);

/*
 * The same, but a revoked token counts, too: its user may have sent something
 * before that.
 */
extern bool sessionauth_has_covered(int slot, uint64_t generation,
									const Identity *identity);

#endif /* AUTHN_SESSIONAUTH_H */
