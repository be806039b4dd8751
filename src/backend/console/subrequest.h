/*
 * subrequest.h
 *    Requests that the console makes for its user.
 *
 * They carry the user's token, or the certificate of the connection, and take
 * the same path as all other requests.  So permissions, HBA rules, the policies
 * of modules and the audit apply to the console, too.
 */
#ifndef CONSOLE_SUBREQUEST_H
#define CONSOLE_SUBREQUEST_H

#include <protobuf-c/protobuf-c.h>

#include "authn/service.h"
#include "authn/sessiontoken.h"
#include "authz/authorize.h"
#include "console/console.h"
#include "raftworker/memberrequest.h"
#include "request/request.h"

typedef struct SubRequest SubRequest;

typedef struct SubRequestResult
{
	ErrCode error;
	const char *text; /* of the error */
	Bytes response;	  /* encoded */

	/*
	 * The user whom subrequest_reader() has identified; valid until the next
	 * subrequest_reader() or subrequest_free().
	 */
	const Identity *identity;
	SessionToken *token; /* its credential; NULL: it has none */
} SubRequestResult;

/*
 * Called once, unless subrequest_free() comes first; may be called before
 * subrequest_rpc() returns.  The texts are good until the function returns.
 */
typedef void (*SubRequestDoneFn)(void *arg, const SubRequestResult *result);

/* One for each session.  The credentials are copied by each request. */
extern SubRequest *subrequest_create(MemContext *mcx,
									 const Credentials *credentials);
extern void subrequest_free(SubRequest *subreq);

/*
 * For the audit: the following requests belong to this statement.  The target
 * is no secret, and may be empty.  A NULL tag means no statement.
 */
extern void subrequest_set_statement(SubRequest *subreq, const char *tag,
									 Bytes target);
/*
 * After it, for ALTER SYSTEM: the new value, which is no secret.  data NULL:
 * RESET.
 */
extern void subrequest_set_value(SubRequest *subreq, Bytes value);

/*
 * The message is of the type that the RPC takes, and lives until `done` is
 * called.
 */
extern void subrequest_rpc(SubRequest *subreq, RpcId rpc,
						   ProtobufCMessage *message, SubRequestDoneFn done,
						   void *arg);

/*
 * Identify the user, and wait until the published version is recent enough for
 * a linearizable read.  Fails for clients that may not use the console.  keys:
 * NULL, or a range that the user must be permitted to read; it lives until
 * `done` is called.
 */
extern void subrequest_reader(SubRequest *subreq, const KeyRange *keys,
							  SubRequestDoneFn done, void *arg);
/*
 * The same for a statement that reads no keys.  A member that is cut off
 * responds from its own state.
 */
extern void subrequest_observer(SubRequest *subreq, SubRequestDoneFn done,
								void *arg);
/*
 * May the identity that was found last still use the console, as far as this
 * member knows?  Makes no request.  If not, subrequest_observer() decides.
 */
extern bool subrequest_is_still_admitted(const SubRequest *subreq);
/*
 * Tell the audit that a query reads the permitted keys of this range, which
 * lives until `done` is called.
 */
extern void subrequest_scan(SubRequest *subreq, const KeyRange *range,
							SubRequestDoneFn done, void *arg);
/*
 * Only check permissions, so that a denial is recorded.  What the list points
 * to lives until `done` is called.
 */
extern void subrequest_authorize(SubRequest *subreq, const AccessList *access,
								 SubRequestDoneFn done, void *arg);
/* Only wait until this member is up to date, or cut off. */
extern void subrequest_catch_up(SubRequest *subreq, SubRequestDoneFn done,
								void *arg);

/* Only wait until the record of use has what clients have done until now. */
extern void subrequest_await_usage(SubRequest *subreq, SubRequestDoneFn done,
								   void *arg);

/*
 * Send a request to an admin worker or the authenticator; for administrators
 * only, except for SERVICE_EXPLAIN.  The response is
 * the text of that process's reply (authn/authmsg.h).  The request gets its
 * identity here.  Its texts must live until `done` is called.
 */
extern void subrequest_service(SubRequest *subreq,
							   const ServiceRequest *service,
							   SubRequestDoneFn done, void *arg);

/* The same for MEMBERREQUEST_ROWS, which all users of the console may send. */
extern void subrequest_member_rows(SubRequest *subreq,
								   const MemberRequest *request,
								   SubRequestDoneFn done, void *arg);

/*
 * Propose an operation for the log.  password: of CREATE USER, or NULL.  Both
 * live until `done` is called.
 */
extern void subrequest_propose(SubRequest *subreq, const LogOp *op,
							   const Bytes *password, SubRequestDoneFn done,
							   void *arg);

extern bool subrequest_is_running(const SubRequest *subreq);

/* The client does not wait any more: `done` is not called. */
extern void subrequest_cancel(SubRequest *subreq);

#endif /* CONSOLE_SUBREQUEST_H */
