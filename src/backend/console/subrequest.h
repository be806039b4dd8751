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

typedef struct Ask Ask;

typedef struct AskResult
{
	ErrCode		error;
	const char *text;			/* of the error */
	Bytes		answer;			/* the response's bytes */
	const Identity *identity;	/* ask_reader(): who asks; valid until the next ask_reader() or ask_free() */
	uint64_t	revocations;	/* requests_count_revocations() before the request began */
} AskResult;

/*
 * Called once, unless ask_free() comes first; may be called before ask_rpc()
 * returns.  The texts are good until the function returns.
 */
typedef void (*AskDoneFn) (void *arg, const AskResult *result);

/* One for each session.  The credentials are copied by each request. */
extern Ask *ask_create(MemContext *mcx, const Credentials *credentials);
extern void ask_free(Ask *ask);

/*
 * For the audit: the following requests belong to this statement.  The target
 * is no secret, and may be empty.  A NULL tag means no statement.
 */
extern void ask_set_statement(Ask *ask, const char *tag, Bytes target);
/* After it, for ALTER SYSTEM: the new value, which is no secret.  data NULL: RESET. */
extern void ask_set_value(Ask *ask, Bytes value);

/*
 * The message is of the type that the RPC takes, and lives until `done` is
 * called.
 */
extern void ask_rpc(Ask *ask, RpcId rpc, ProtobufCMessage *message, AskDoneFn done,
					void *arg);

/*
 * Who am I, and is the published version recent enough for a linearizable read?
 * An error for clients that may not use the console.  keys: NULL, or a range
 * that the user must be permitted to read; it lives until `done` is called.
 */
extern void ask_reader(Ask *ask, const KeyRange *keys, AskDoneFn done, void *arg);
/*
 * The same for a statement that reads no keys.  A member that is cut off
 * answers by itself.
 */
extern void ask_observer(Ask *ask, AskDoneFn done, void *arg);
/*
 * May the identity that was found last still use the console, as far as this
 * member knows?  Makes no request.  If not, ask_observer() decides.
 */
extern bool ask_is_still_admitted(const Ask *ask);
/*
 * Tell the audit that a query reads the permitted keys of this range, which
 * lives until `done` is called.
 */
extern void ask_scan(Ask *ask, const KeyRange *range, AskDoneFn done, void *arg);
/* Only wait until this member is up to date, or cut off. */
extern void ask_catch_up(Ask *ask, AskDoneFn done, void *arg);

/*
 * Ask the steward or the authenticator, for administrators only.  The answer is
 * the text of its verdict (authn/authmsg.h).
 */
extern void ask_service(Ask *ask, const Inquiry *inquiry, AskDoneFn done, void *arg);

/* Propose an operation for the log, which lives until `done` is called. */
extern void ask_propose(Ask *ask, const LogOp *op, AskDoneFn done, void *arg);

extern bool ask_is_running(const Ask *ask);

/* The client does not wait any more: `done` is not called. */
extern void ask_cancel(Ask *ask);

#endif							/* CONSOLE_SUBREQUEST_H */
