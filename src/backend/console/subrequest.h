/*
 * subrequest.h
 *	  Requests that the console makes for its user.
 *
 * They have the user's token, or the certificate of the connection, and go the way of all requests.  So rights, host
 * rules, limits of modules and the audit hold for the console, too.
 */
#ifndef CONSOLE_SUBREQUEST_H
#define CONSOLE_SUBREQUEST_H

#include <protobuf-c/protobuf-c.h>

#include "authn/authmsg.h"
#include "authn/identity.h"
#include "console/console.h"
#include "request/request.h"

typedef struct SubRequest SubRequest;

typedef struct SubRequestResult
{
	ErrCode		error;
	const char *text;			/* of the error */
	Bytes		answer;			/* the response's bytes */
	const Identity *identity;	/* subrequest_reader(): who asks; valid until the next subrequest_reader() or subrequest_free() */
	uint64_t	revocations;	/* requests_count_revocations() before the request began */
} SubRequestResult;

/*
 * Called once, unless subrequest_free() comes first; may be called before subrequest_rpc()
 * returns.  The texts are good until the function returns.
 */
typedef void (*SubRequestDoneFn) (void *arg, const SubRequestResult *result);

/* One for each session.  The credentials are copied by each request. */
extern SubRequest *subrequest_create(MemContext *mcx, const Credentials *credentials);
extern void subrequest_free(SubRequest *ask);

/*
 * For the audit: the following requests belong to this statement.  The target
 * is no secret, and may be empty.  A NULL tag means no statement.
 */
extern void subrequest_set_statement(SubRequest *ask, const char *tag, Bytes target);
/* After it, for ALTER SYSTEM: the new value, which is no secret.  data NULL: RESET. */
extern void subrequest_set_value(SubRequest *ask, Bytes value);

/*
 * The message is of the type that the RPC takes, and lives until `done` is
 * called.
 */
extern void subrequest_rpc(SubRequest *ask, RpcId rpc, ProtobufCMessage *message, SubRequestDoneFn done,
					void *arg);

/*
 * Who am I, and is the published version recent enough for a linearizable read?
 * An error for clients that may not use the console.  keys: NULL, or a range
 * that the user must be permitted to read; it lives until `done` is called.
 */
extern void subrequest_reader(SubRequest *ask, const KeyRange *keys, SubRequestDoneFn done, void *arg);
/*
 * The same for a statement that reads no keys.  A member that is cut off
 * answers by itself.
 */
extern void subrequest_observer(SubRequest *ask, SubRequestDoneFn done, void *arg);
/*
 * May the identity that was found last still use the console, as far as this
 * member knows?  Makes no request.  If not, subrequest_observer() decides.
 */
extern bool subrequest_is_still_admitted(const SubRequest *ask);
/*
 * Tell the audit that a query reads the permitted keys of this range, which
 * lives until `done` is called.
 */
extern void subrequest_scan(SubRequest *ask, const KeyRange *range, SubRequestDoneFn done, void *arg);
/* Only wait until this member is up to date, or cut off. */
extern void subrequest_catch_up(SubRequest *ask, SubRequestDoneFn done, void *arg);

/*
 * Ask the steward or the authenticator, for administrators only.  The answer is
 * the text of its verdict (authn/authmsg.h).
 */
extern void subrequest_service(SubRequest *ask, const AuthRequest *authreq, SubRequestDoneFn done, void *arg);

/* Propose an operation for the log, which lives until `done` is called. */
extern void subrequest_propose(SubRequest *ask, const LogOp *op, SubRequestDoneFn done, void *arg);

extern bool subrequest_is_running(const SubRequest *ask);

/* The client does not wait any more: `done` is not called. */
extern void subrequest_cancel(SubRequest *ask);

#endif							/* CONSOLE_SUBREQUEST_H */
