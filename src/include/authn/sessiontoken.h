/*
 * sessiontoken.h
 *    The credentials that a backend's client has presented, and their state.
 *
 * There is one SessionToken for each token of the connection, and one for the
 * user of the connection, who needs no token.  It holds the identity, which
 * never changes, and the session authorization that proves it to other
 * processes.  Everything that acts for the credential holds a reference.
 * Entries without references are a cache, whose loss only costs another check.
 *
 * This module has the authenticator check entries as needed.  It calls nobody
 * back; the request layer collects the entries that need attention with
 * sessiontoken_next_changed().
 *
 * Thread: the event loop.
 */
#ifndef AUTHN_SESSIONTOKEN_H
#define AUTHN_SESSIONTOKEN_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>

#include "authn/sessionauth.h"

/* a longer token would not fit into a mailbox */
#define SESSIONTOKEN_MAX_BYTES (32 * 1024)

/*
 * What a request presents.  If it has a token, the token alone decides, even an
 * empty or invalid one (doc/internals/etcd-auth.md 3).
 */
typedef struct Credentials
{
	bool has_token;	   /* a token was sent, even an empty one */
	Bytes token;	   /* without "Bearer " */
	Bytes common_name; /* the user of the connection; empty: none */
} Credentials;

/* The rows of the table in doc/access/credentials.md. */
typedef enum CredentialState
{
	CREDENTIAL_VALID,
	CREDENTIAL_IN_DOUBT, /* everything waits for a check */
	CREDENTIAL_EXPIRED,	 /* starts nothing new; running requests continue */
	CREDENTIAL_WITHDRAWN /* running requests end too */
} CredentialState;

/* Other modules may read these fields.  The rest of the entry is private. */
typedef struct SessionToken
{
	Identity identity; /* IDENTITY_NONE until it is known */
	SessionAuth auth;
	bool is_signed; /* auth comes from the authenticator */

	/*
	 * The result of the last check.  ERR_TOKEN_REVOKED means that the
	 * credential is valid, but now yields another identity, which needs a new
	 * entry.
	 */
	ErrCode error;
	Buf sources; /* of the policy or of that error (common/policy.h) */

	/*
	 * That new entry, if only the roles or the policy differ, so that running
	 * requests can move there; else NULL.  This entry holds a reference.
	 */
	struct SessionToken *successor;

	LIST_HEAD(, Request) requests; /* belongs to request/identify.c */
	Buf attribution;			   /* for its login event; see AuthReply */
	bool is_audited; /* its login event was kept; set by request/audit.c */

	/* identity_rate_limit() at an auth revision; for request/ratelimit.c */
	uint64_t rate_limit;
	uint64_t rate_limit_revision;
} SessionToken;

/* The part that decides: the token if there is one, else the name. */
static inline Bytes
credentials_text(const Credentials *credentials)
{
	return credentials->has_token ? credentials->token :
									credentials->common_name;
}

/*
 * Return a reference to the entry for these credentials, whose text has 1 to
 * SESSIONTOKEN_MAX_BYTES.  A new entry is valid at once if the token is found
 * in shared memory; otherwise it is in doubt.
 */
extern SessionToken *sessiontoken_acquire(const Credentials *credentials);

/*
 * For statistics only: the user of these credentials, as far as it is known
 * without a check; otherwise empty.  Use the result at once.
 */
extern Bytes sessiontoken_peek_user(const Credentials *credentials);

/*
 * Add or drop a reference.  Both accept NULL; the first returns its argument.
 */
extern SessionToken *sessiontoken_retain(SessionToken *token);
extern void sessiontoken_release(SessionToken *token);

/*
 * The state on the current version, or on the one that the caller has pinned.
 * If an entry with an identity is in doubt or withdrawn,
 * sessiontoken_next_changed() will return it, in the first case after a check.
 */
extern CredentialState sessiontoken_state(SessionToken *token);

/*
 * Would another process accept token->identity with token->auth now?  If not,
 * sessiontoken_next_changed() will return the entry.
 */
extern bool sessiontoken_can_act(SessionToken *token);

/*
 * A request has started with the token, which prolongs a simple token's life.
 */
extern void sessiontoken_note_use(SessionToken *token);

/*
 * Have an entry that is in doubt or expired checked for a new request.  With
 * may_lag, an unknown token gets ERR_NOT_CHECKED and is shown to no module,
 * because this member may not have applied its login yet.
 */
extern void sessiontoken_check(SessionToken *token, bool may_lag);
extern bool sessiontoken_is_checking(const SessionToken *token);

/*
 * Have the entry checked before all others, and block until that is done or
 * until_ms (CLOCK_MONOTONIC) has come.  Returns true if it was accepted.  Only
 * for callers that cannot return to the event loop.
 */
extern bool sessiontoken_await_check(SessionToken *token, int64_t until_ms);

/*
 * Is the entry valid or expired?  Blocks in the same way while it is in doubt.
 */
extern bool sessiontoken_confirm(SessionToken *token);

/*
 * Walk the entries that have references, the most recently used first.  Pass
 * NULL to get the first; returns NULL after the last.  Adds no reference.
 */
extern SessionToken *sessiontoken_next_in_use(const SessionToken *token);

/* ---- for the event loop ---- */

/* Take the authenticator's reply, and start the checks that are due. */
extern void sessiontoken_work(void);
/* When that is due without a wakeup (CLOCK_MONOTONIC); -1: never. */
extern int64_t sessiontoken_next_work_ms(void);
/*
 * Return a reference to an entry that was checked or withdrawn, and its state.
 * Returns NULL if there is none.
 */
extern SessionToken *sessiontoken_next_changed(CredentialState *state);
/* Is any check under way? */
extern bool sessiontoken_has_checks(void);

#endif /* AUTHN_SESSIONTOKEN_H */
