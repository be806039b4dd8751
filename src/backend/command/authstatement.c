/*
 * authstatement.c
 *    Carries out a statement about users, roles or permissions.
 *
 * The statement is one log entry, LOGOP_STATEMENT, and apply decides it.
 */
#include "server.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "command/command.h"
#include "request/handler.h"
#include "secret.h"

static ReqResult on_hashed(Request *req, const AuthReply *reply);
static ReqResult on_applied(Request *req, const Completion *done);

/* Propose the statement, after the password of CREATE USER has been hashed. */
ReqResult
command_perm_statement(Request *req, const PermStatement *s,
					   const Bytes *password)
{
	LogOp *op = mcx_alloc(req->mcx, sizeof(*op));
	PermPart first = permstatement_parts(s);
	ErrCode error;

	Assert(permstatement_is_valid(s));
	Assert(password == NULL || s->kind == PERMSTATEMENT_CREATE_USER);
	*op = (LogOp) {.kind = LOGOP_STATEMENT, .statement = *s};
	req->handler.state = op;
	if (password == NULL)
		return request_propose(req, op, on_applied);
	/* check the permission first, so that only administrators cause hashing */
	if ((error = request_permit(req, op)) != ERR_NONE)
		return request_fail(req, error);
	(void) permstatement_next(&first);
	if (first.user.len > AUTH_MAX_NAME_BYTES)
		return request_fail(req, ERR_NAME_TOO_LONG);
	if (password->len > AUTH_MAX_PASSWORD_BYTES)
		return request_fail(req, ERR_PASSWORD_TOO_LONG);
	return secret_hash(req, first.user, mcx_bytes_dup(req->mcx, *password),
					   on_hashed);
}

/* The authenticator has hashed or refused the password of CREATE USER. */
static ReqResult
on_hashed(Request *req, const AuthReply *reply)
{
	LogOp *op = req->handler.state;

	if (reply->error != ERR_NONE)
		return secret_fail_hash(req, reply);
	op->statement.phc = mcx_bytes_dup(req->mcx, reply->text);
	return request_propose(req, op, on_applied);
}

/* Respond with the count of the result: has the auth revision changed? */
static ReqResult
on_applied(Request *req, const Completion *done)
{
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	buf_put_u8(&req->response.body, done->count != 0);
	return REQ_DONE;
}
