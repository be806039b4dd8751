/*
 * authbarrier_check.c
 *    Tells whether a member that may lag can decide about a request alone.
 *
 * request_authorize() and request_permit() call this file.  If the member
 * cannot decide, authbarrier.c passes the auth barrier and runs the handler
 * again.
 */
#include "server.h"

/* lib and utils */
#include "utils/guc.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "authbarrier.h"
#include "authn/connauth.h"
#include "authn/staleness.h"
#include "authstore/authstore.h"
#include "common/modulewire.h"
#include "request/handler.h"
#include "storage/ipc/raftstatus.h"

/* as a value of auth_max_staleness */
#define STALENESS_UNLIMITED (-1)

static bool is_doubtful(Request *req, const StoreVersion *v,
						const AccessList *access);
static bool needs_check(const Credentials *credentials);

bool
authbarrier_may_lag(void)
{
	return !atomic_load(&raftstatus_get()->reads_are_local);
}

ErrCode
authbarrier_refusal(Request *req, ErrCode error)
{
	Assert(error != ERR_NONE);
	if (req->auth_barrier.state == AUTHBARRIER_SETTLED)
		return error;
	if (req->auth_barrier.state == AUTHBARRIER_TENTATIVE)
		req->auth_barrier.state = AUTHBARRIER_WANTED;
	return ERR_NO_LEADER;
}

ErrCode
authbarrier_decision(Request *req, const StoreVersion *v,
					 const AccessList *access, ErrCode error)
{
	if (req->auth_barrier.state == AUTHBARRIER_SETTLED ||
		(error == ERR_NONE && !is_doubtful(req, v, access)))
		return error;
	return authbarrier_refusal(req, ERR_NO_LEADER);
}

/*
 * Authentication may be on by the time of the entry.  So the entry names the
 * user of the certificate even if this member needs none; that costs no
 * barrier.
 */
Identity
authbarrier_proposer(Request *req)
{
	const Credentials *credentials = &req->protocol.credentials;

	if (!req->auth.was_off || !authbarrier_may_lag() ||
		credentials->has_token || credentials->common_name.len == 0 ||
		credentials->common_name.len > AUTH_MAX_NAME_BYTES ||
		needs_check(credentials))
		return req->auth.identity;
	return connauth_own_identity();
}

/* This member permits the request.  Is an auth barrier needed all the same? */
static bool
is_doubtful(Request *req, const StoreVersion *v, const AccessList *access)
{
	/* the entry would lack its user, if auth has been enabled elsewhere */
	if (access->op != NULL)
		return req->auth.was_off && needs_check(&req->protocol.credentials);
	if (!required_reads_keys(access) ||
		guc_auth_max_staleness == STALENESS_UNLIMITED)
		return false;
	if (guc_auth_max_staleness == 0)
		return true;
	if (!v->auth_enabled || staleness_ms() <= guc_auth_max_staleness * 1000)
		return false;
	limitlog_report(LIMIT_STALENESS);
	return true;
}

/* Can these credentials name a user only after the authenticator's check? */
static bool
needs_check(const Credentials *credentials)
{
	return credentials_text(credentials).len > 0 &&
		   (credentials->has_token || control_hooks_have(MODULE_LIMIT));
}
