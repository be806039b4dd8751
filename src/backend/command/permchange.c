/*
 * permchange.c
 *    Carries out a statement about users, roles or permissions.
 *
 * The statement is one log entry, LOGOP_STATEMENT, and apply decides it.
 *
 * Data formats before 6 lack that entry, so until FINALIZE UPGRADE the backend
 * runs the statement on the model itself.  It proposes the result as it would
 * that of a file: guarded by a digest of the state that it has read, and again
 * if that state has changed.  What such an entry cannot express is proposed
 * part by part (doc/design/statements.md).
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "authz/permmodel.h"
#include "command/command.h"
#include "request/handler.h"
#include "secret.h"

typedef struct Progress
{
	LogOp op; /* LOGOP_STATEMENT */

	/* before format 6 */
	int64_t until_ms; /* no further attempt after this time */
	PermPart part;	  /* the part that was proposed last */
	uint32_t ndone;	  /* parts that were carried out */
} Progress;

static ReqResult on_hashed(Request *req, const AuthReply *reply);
static ReqResult propose(Request *req);
static ReqResult on_applied(Request *req, const Completion *done);
static ReqResult succeed(Request *req, bool has_changed);
static ReqResult plan_in_backend(Request *req);
static bool needs_guard(const StoreVersion *v, const PermStatement *s);
static ReqResult on_guarded(Request *req, const Completion *done);
static ReqResult propose_next_part(Request *req);
static void set_final_access(const PermPart *part, LogOp *op);
static ReqResult on_part(Request *req, const Completion *done);

/* Check the permission first, so that only administrators cause any hashing. */
ReqResult
command_perm_statement(Request *req, const PermStatement *s,
					   const Bytes *password)
{
	Progress *progress = mcx_alloc0(req->mcx, sizeof(*progress));
	PermPart first = permstatement_parts(s);
	ErrCode error;

	Assert(permstatement_is_valid(s));
	Assert(password == NULL || s->kind == PERMSTATEMENT_CREATE_USER);
	progress->op = (LogOp) {.kind = LOGOP_STATEMENT, .statement = *s};
	req->handler.state = progress;
	error = request_permit(req, &progress->op);
	if (error != ERR_NONE)
		return request_fail(req, error);
	if (password == NULL)
		return propose(req);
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
	Progress *progress = req->handler.state;

	if (reply->error != ERR_NONE)
		return secret_fail_hash(req, reply);
	progress->op.statement.phc = mcx_bytes_dup(req->mcx, reply->text);
	return propose(req);
}

/* Propose the statement in the way that the data format in force allows. */
static ReqResult
propose(Request *req)
{
	Progress *progress = req->handler.state;
	const uint32_t format = store_pin()->format;

	store_unpin();
	if (format >= logop_format(LOGOP_STATEMENT))
		return request_propose(req, &progress->op, on_applied);
	progress->until_ms = clock_coarse_ms() + guc_request_timeout_ms();
	return request_read_barrier(req, plan_in_backend);
}

/* The count of the result says whether the auth revision has changed. */
static ReqResult
on_applied(Request *req, const Completion *done)
{
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	return succeed(req, done->count != 0);
}

/* Write the response. */
static ReqResult
succeed(Request *req, bool has_changed)
{
	buf_put_u8(&req->response.body, has_changed);
	return REQ_DONE;
}

/* ---- before data format 6 ---- */

/* Run the statement on a version that is not older than the request. */
static ReqResult
plan_in_backend(Request *req)
{
	Progress *progress = req->handler.state;
	const PermStatement *s = &progress->op.statement;
	MemContext *mcx = mcx_create(req->mcx, "plan of a statement");
	const StoreVersion *v = store_pin();
	LogOp guarded = {.kind = 0};
	PermChanges changes;
	const ErrCode error = permmodel_plan(v, s, mcx, &changes);
	ReqResult result;

	if (error == ERR_NONE && needs_guard(v, s))
		guarded = permchanges_make_entry(v, &changes, mcx);
	store_unpin();
	progress->part = permstatement_parts(s);
	if (error != ERR_NONE)
		result = request_fail(req, error);
	else if (guarded.kind == 0)
		result = propose_next_part(req);
	else if (permchanges_are_empty(&changes))
		result = succeed(req, false);
	else
		result = request_propose(req, &guarded, on_guarded);
	mcx_destroy(mcx);
	return result;
}

/*
 * Is the statement more than one of etcd's operations, and does
 * LOGOP_PERMISSIONS suit it?  That entry has no credentials and drops no users.
 * Release 1.0 may run out of memory if it drops many roles.
 */
static bool
needs_guard(const StoreVersion *v, const PermStatement *s)
{
	PermPart part = permstatement_parts(s);

	if (v->format < logop_format(LOGOP_PERMISSIONS) ||
		s->kind == PERMSTATEMENT_CREATE_USER ||
		s->kind == PERMSTATEMENT_DROP_USER ||
		s->kind == PERMSTATEMENT_DROP_ROLE)
		return false;
	(void) permstatement_next(&part);
	return permstatement_next(&part) || s->access == ACCESS_READ ||
		   s->access == ACCESS_WRITE;
}

/* After a conflict, this member has published the change that came between. */
static ReqResult
on_guarded(Request *req, const Completion *done)
{
	const Progress *progress = req->handler.state;

	if (done->error == ERR_PLAN_OUTDATED &&
		clock_coarse_ms() < progress->until_ms)
		return plan_in_backend(req);
	return on_applied(req, done);
}

/* The request is done when no part is left. */
static ReqResult
propose_next_part(Request *req)
{
	Progress *progress = req->handler.state;
	const uint32_t access = progress->op.statement.access;
	LogOp op;

	if (!permstatement_next(&progress->part))
		return succeed(req, progress->ndone > 0);
	op = permstatement_part_op(&progress->part);
	if (access == ACCESS_READ || access == ACCESS_WRITE)
		set_final_access(&progress->part, &op);
	return request_propose(req, &op, on_part);
}

/*
 * etcd's operations replace a role's access, so include what the role keeps.
 *
 * XXX This undoes a concurrent change of the same permission.  It is reached
 * only in format 4, which has no guarded entry, and which no release has
 * created.
 */
static void
set_final_access(const PermPart *part, LogOp *op)
{
	const PermStatement *s = part->statement;
	const RoleEntry *role = auth_role(store_pin(), part->role);
	uint32_t access = 0;
	uint32_t type;

	if (role != NULL && role_find_perm(role, &s->keys, &type))
		access = access_of_perm_type(type);
	store_unpin();
	access = part->kind == PERMSTATEMENT_GRANT_KEYS ? access | s->access :
													  access & ~s->access;
	op->kind = access != 0 ? LOGOP_ROLE_GRANT_PERMISSION :
							 LOGOP_ROLE_REVOKE_PERMISSION;
	op->role.perm_type = perm_type_of_access(access);
}

/* The model has accepted all parts, so a later one rarely fails. */
static ReqResult
on_part(Request *req, const Completion *done)
{
	Progress *progress = req->handler.state;
	const bool is_skipped = progress->op.statement.if_exists &&
							progress->part.kind != PERMSTATEMENT_GRANT_ROLE &&
							(done->error == ERR_USER_ALREADY_EXIST ||
							 done->error == ERR_ROLE_ALREADY_EXIST ||
							 done->error == ERR_USER_NOT_FOUND ||
							 done->error == ERR_ROLE_NOT_FOUND);

	if (done->error == ERR_NONE || is_skipped)
	{
		progress->ndone += !is_skipped;
		return propose_next_part(req);
	}
	if (progress->ndone == 0)
		return request_fail(req, done->error);
	return request_fail_text(
		req, ERR_PARTLY_DONE, -1,
		"%s; but %u parts of the statement were carried out",
		err_info(done->error)->text, progress->ndone);
}
