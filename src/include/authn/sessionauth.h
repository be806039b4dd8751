/*
 * sessionauth.h
 *    Session authorizations: the authenticator's statement that the client of
 *    one connection is authenticated as one identity.
 *
 * A backend names a user in everything that it asks of another process, but it
 * may be compromised.  So it attaches the session authorization that it got
 * when the authenticator checked the client's token.  That record carries a MAC
 * over itself, the identity and the connection, under a key that backends
 * cannot read.  No trusted process keeps a copy, so a connection can have any
 * number of them.
 *
 * A record is never revoked.  It becomes stale when something changes that the
 * check depended on, and the backend then asks for a new one
 * (authn/sessiontoken.h).  Withdrawals in the replicated state need no such
 * step, because authorize() refuses the identity itself.
 *
 * See doc/internals/design/tokens.md.  Thread: any, unless a function says
 * otherwise.
 */
#ifndef AUTHN_SESSIONAUTH_H
#define AUTHN_SESSIONAUTH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/identity.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "utils/errcodes.h"

/* roles and policy of an identity together */
#define SESSIONAUTH_MAX_PRIVILEGE_BYTES 2048
#define SESSIONAUTH_MAC_BYTES 16
/* A module's decision lasts this many of its intervals between rechecks. */
#define SESSIONAUTH_RECHECK_INTERVALS 3

/*
 * The struct has no padding and never leaves the machine, so it is sent as it
 * is.  A field that does not apply is 0.
 */
typedef struct SessionAuth
{
	uint64_t check_generation;	/* sessionauth_generation() before the check */
	uint64_t issuer_generation; /* if a module has accepted the token */
	uint64_t roles_digest; /* sessionauth_roles_digest() before the check */
	uint64_t role_names_digest; /* if groups were left out that are no roles */
	int64_t recheck_by_ms; /* CLOCK_MONOTONIC; modules must be asked by then */
	int64_t grant_ends_s;  /* since 1970; the end that a module has set */
	uint64_t jwt_key_id;   /* of the key that signed a JWT of the server */
	int64_t jwt_expires_s; /* since 1970; its claim exp */
	uint64_t source_id;	   /* of the module that has accepted the token */
	uint8_t mac[SESSIONAUTH_MAC_BYTES];
} SessionAuth;

/* subsystemlist.h */
extern size_t sessionauth_shmem_size(const ControlSizes *sizes);
extern void sessionauth_shmem_init(void *memory, const ControlSizes *sizes);
extern void sessionauth_seal(int slot);

/* ---- in any process ---- */

/*
 * The generation for a check that is made with the configuration of this reload
 * generation.  It grows with each reload and each invalidation.
 */
extern uint64_t sessionauth_generation(uint64_t reload_generation);

/* A number, never 0, that grows only with sessionauth_invalidate_all(). */
extern uint64_t sessionauth_issuer_generation(void);

/*
 * A number, never 0, that changes with the roles of the identity's stored user,
 * and with the data format.
 */
extern uint64_t sessionauth_roles_digest(const StoreVersion *v,
										 const Identity *identity);

/* A number, never 0, that changes with the set of roles that exist. */
extern uint64_t sessionauth_role_names_digest(const StoreVersion *v);

/* When the record becomes stale by itself (CLOCK_MONOTONIC); -1: never. */
extern int64_t sessionauth_deadline_ms(const SessionAuth *auth);

/* Must the credential be checked again?  Does not verify the MAC. */
extern bool sessionauth_is_stale(const StoreVersion *v,
								 const Identity *identity,
								 const SessionAuth *auth);

/* ---- in the authenticator ---- */

/* Set auth->mac, for the owner of this slot and generation. */
extern void sessionauth_sign(int slot, uint64_t generation,
							 const Identity *identity, SessionAuth *auth);

/* Make all records stale.  The caller wakes the backends. */
extern void sessionauth_invalidate_all(void);
/* The same, without a change of sessionauth_issuer_generation(). */
extern void sessionauth_invalidate_policies(void);

/* ---- in the processes that act for a backend ---- */

/* Was the record issued to the owner of this slot, for this identity? */
extern bool sessionauth_is_signed(int slot, uint64_t generation,
								  const Identity *identity,
								  const SessionAuth *auth);

/*
 * Has the client of this slot and generation ever been authenticated as the
 * identity?  auth is ignored for an anonymous client, and for the user of the
 * connection without a policy.
 */
extern bool sessionauth_is_authentic(int slot, uint64_t generation,
									 const Identity *identity,
									 const SessionAuth *auth);

/*
 * May that client act as the identity now?  The caller must still call
 * authorize() on the pinned version v.  Returns ERR_NONE, or
 *
 *  ERR_SESSIONAUTH_STALE     the backend must get a new record and try again
 *  ERR_CONNECTION_WITHDRAWN  the client's certificate is revoked
 *  ERR_INVALID_AUTH_TOKEN    the verifier has revoked the connection
 *  ERR_USER_EMPTY            authentication is off, and the client lacks the
 *                            certificate that is required then
 *  ERR_INTERNAL              the claim is forged
 */
extern ErrCode sessionauth_verify(const StoreVersion *v, int slot,
								  uint64_t generation, const Identity *identity,
								  const SessionAuth *auth);

#endif /* AUTHN_SESSIONAUTH_H */
