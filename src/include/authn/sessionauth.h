/*
 * sessionauth.h
 *    Session authorizations: the identities as which the client of each process
 *    slot is authenticated.
 *
 * A backend names the user of each operation that it submits.  The raft worker
 * believes it only if the record of the slot says the same:
 *
 *  token         the authenticator has checked it, and writes its user
 *  certificate   the verifier has checked the TLS handshake, and writes its user
 *  peer, trust   the backend writes the user before it is sealed, and so before
 *                it reads anything from its client
 *
 * If a module may add a policy, only an entry that the authenticator has
 * written counts.  Nothing counts for a client that lacks a certificate which
 * its listener demands, or after the verifier has revoked the connection.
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

/* What a client is without a token. */
typedef struct ConnectionAuth
{
	/* false: the client has not shown the certificate that it must have */
	bool is_admitted;
	bool is_tls;
	/* the client has no certificate, and is in only by client_cert_optional */
	bool needs_auth_enabled;
	bool is_from_verifier; /* only a result of sessionauth_get_connection() */
	HbaCertificate certificate;
	const CertChain *chain; /* of that certificate; NULL: none */
	Bytes user;				/* connuser.h; empty: none */
} ConnectionAuth;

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
 * Until the verifier records otherwise, the origin has no certificate, and on a
 * listener that takes both TLS and plain text it is plain.
 */
extern HbaOrigin sessionauth_origin(int slot);

/*
 * Backend, before control_seal(): record a copy of what its client is as long
 * as it has proved nothing.  The client of a backend that does not call this is
 * admitted, and has no user.
 */
extern void sessionauth_set_unverified(const ConnectionAuth *auth);

/* Verifier, after control_seal(): keep the access for the next two calls. */
extern void sessionauth_allow_verifier(void);

/*
 * Verifier: record a copy of auth in place of the unverified record, once for
 * each generation.  The caller wakes the backend.
 */
extern void sessionauth_set_verified(int slot, uint64_t generation,
									 const ConnectionAuth *auth);

/*
 * Verifier: revoke all present and future session authorizations of this
 * connection.  The caller wakes the backend.
 */
extern void sessionauth_revoke_connection(int slot, uint64_t generation);
extern bool sessionauth_is_revoked(int slot, uint64_t generation);

/*
 * Read the record of a connection, revoked or not; false if there is none.
 * auth->user and auth->chain borrow from shared memory, and are valid as long
 * as the generation.
 */
extern bool sessionauth_get_connection(int slot, uint64_t generation,
									   ConnectionAuth *auth);

/*
 * The identity of a connection's user, revoked or not: IDENTITY_CN, with the
 * fingerprint of the client's certificate if there is one.  IDENTITY_NONE if
 * the connection has no user.  The name borrows from shared memory, and is
 * valid as long as the generation.  Thread: any.
 */
extern Identity sessionauth_connection_identity(int slot, uint64_t generation);
/* Backend: the same for its own connection. */
extern Identity sessionauth_own_identity(void);

/*
 * Is a certificate of this connection's chain revoked in v?  Then the client
 * may do nothing, not even with a token.  Thread: any.
 */
extern bool sessionauth_chain_is_revoked(const StoreVersion *v, int slot,
										 uint64_t generation);

/*
 * May the client of this slot and generation act at all?  False if it lacks a
 * certificate that its listener demands, if its certificate has expired, or if
 * the connection is revoked.
 */
extern bool sessionauth_is_admitted(int slot, uint64_t generation);

/*
 * Has this slot's client come without a certificate, by client_cert_optional?
 * Such a client may do nothing while authentication is off.  Also true for a
 * client that is not admitted.  Any thread.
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
 * True for IDENTITY_NONE if the client is admitted, because authorize() decides
 * what an anonymous client may do; while authentication is off, the caller must
 * also check sessionauth_needs_auth_enabled().  Thread: any.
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
