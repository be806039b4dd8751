/*
 * admin.h
 *    Statements that change users, roles, permissions or data, as requests of
 *    etcd's API.
 */
#ifndef CONSOLE_ADMIN_H
#define CONSOLE_ADMIN_H

#include <protobuf-c/protobuf-c.h>

#include "authn/authmsg.h"
#include "console/console.h"
#include "console/sql.h"
#include "request/request.h"

typedef struct AdminStep
{
	RpcId rpc;
	ProtobufCMessage *message;
	/*
	 * Instead of an RPC, one of these: a request to the admin worker or the
	 * authenticator, or an operation for the log.
	 */
	const AuthRequest *authreq;
	const LogOp *op;
	ErrCode ignored; /* this error is none (IF EXISTS) */
} AdminStep;

typedef struct AdminPlan
{
	AdminStep *steps;
	uint32_t n;
	uint32_t cap;
	const char *notice; /* for the client, if all steps succeed; NULL: none */
} AdminPlan;

/*
 * The requests that carry out a statement, one after the other.  Everything is
 * in mcx.  For a grant on keys it looks at what the role has now, because
 * etcd's API replaces the kind of access where SQL adds to it.  It does that
 * for administrators only: the requests of others are refused.  False with the
 * error set, also for a statement that is none of these.
 */
extern bool admin_plan(const Statement *statement, bool is_admin,
					   MemContext *mcx, AdminPlan *plan, ConsoleError *error);

/* sql_read_until() at the present time.  A time that has passed is an error. */
extern bool admin_read_until(const Statement *statement, MemContext *mcx,
							 int64_t *until_s, ConsoleError *error);

#endif /* CONSOLE_ADMIN_H */
