/*
 * admin.h
 *    Turns statements that change something into requests.
 */
#ifndef CONSOLE_ADMIN_H
#define CONSOLE_ADMIN_H

#include <protobuf-c/protobuf-c.h>

#include "authn/service.h"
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
	const ServiceRequest *service;
	const LogOp *op;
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
 * in mcx.  Only administrators get errors that reveal users or roles; the
 * requests of others are refused.  False with the error set, also for a
 * statement that changes nothing.
 */
extern bool admin_plan(const Statement *statement, bool is_admin,
					   MemContext *mcx, AdminPlan *plan, ConsoleError *error);

#endif /* CONSOLE_ADMIN_H */
