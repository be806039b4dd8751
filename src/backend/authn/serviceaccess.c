/*
 * serviceaccess.c
 *    Enforces the permissions of servicelist.h, in the serving process.
 *
 * A backend checks permissions before it sends a request, but a compromised
 * backend would not.  The decision here therefore relies only on the session
 * authorizations of the sender's slot (authn/sessionauth.h), which a backend
 * cannot write.
 */
#include "server.h"

/* this layer and below */
#include "authn/hba/hba_check.h"
#include "authn/service.h"
#include "authn/sessionauth.h"

typedef enum ServicePermission
{
	/* The request contains its own credential, or gains the client nothing. */
	FOR_ANYONE,
	/* A process of the server itself, never a backend. */
	FOR_SERVER,

	/* One of the users as which the client is authenticated ... */
	FOR_ADMIN,	  /* is an administrator */
	FOR_AUDITOR,  /* is an auditor or an administrator */
	FOR_SNAPSHOT, /* may take a snapshot */
	FOR_EXPLAIN,  /* may ask this question; see may_explain() */

	/* The client is authenticated as ServiceRequest.identity ... */
	FOR_NAMED_USER,			/* or was so until a revocation */
	FOR_NAMED_CONSOLE_USER, /* which may use the console */
	FOR_NAMED_ADMIN			/* which is an administrator */
} ServicePermission;

static const ServicePermission permissions[SERVICE_COUNT] = {
#define SERVICE(symbol, channel, arguments, permission) [symbol] = permission,
#include "authn/servicelist.h"
#undef SERVICE
};

static bool is_permitted(const StoreVersion *v, const MailboxRequest *from,
						 const ServiceRequest *request);
static bool client_has(const MailboxRequest *from, AccessNeed need);
static bool named_user_has(const StoreVersion *v, const MailboxRequest *from,
						   const Identity *identity, AccessOp need);
static bool may_explain(const MailboxRequest *from,
						const ExplainRequest *request);

/* Decode and authorize a request.  Each request passes here before its handler.
 */
ErrCode
service_accept(const StoreVersion *v, MailboxChannel channel,
			   const MailboxRequest *from, ServiceRequest *request)
{
	if (!service_decode(from->text, request) ||
		service_channel(request->kind) != channel)
		return ERR_INTERNAL;
	return is_permitted(v, from, request) ? ERR_NONE : ERR_PERMISSION_DENIED;
}

/* Does the sender have the permission that the list demands? */
static bool
is_permitted(const StoreVersion *v, const MailboxRequest *from,
			 const ServiceRequest *request)
{
	switch (permissions[request->kind])
	{
		case FOR_ANYONE:
			return true;
		case FOR_SERVER:
			return (uint32_t) from->slot < control_sizes()->auxiliary_slots;
		case FOR_ADMIN:
			return client_has(from, NEED_ADMIN);
		case FOR_AUDITOR:
			return client_has(from, NEED_AUDITOR);
		case FOR_SNAPSHOT:
			return sessionauth_permits_snapshot(from->slot, from->generation);
		case FOR_EXPLAIN:
			Assert(request->kind == SERVICE_EXPLAIN);
			return may_explain(from, &request->explain);
		case FOR_NAMED_USER:
			return sessionauth_has_covered(from->slot, from->generation,
										   &request->identity);
		case FOR_NAMED_CONSOLE_USER:
			return named_user_has(v, from, &request->identity,
								  required_for_console());
		case FOR_NAMED_ADMIN:
			return named_user_has(v, from, &request->identity,
								  (AccessOp) {.need = NEED_ADMIN});
	}
	return false;
}

/* Does any user of the sender's client meet the need?  Thread: main. */
static bool
client_has(const MailboxRequest *from, AccessNeed need)
{
	AccessOp op = {.need = need};

	return sessionauth_permits(from->slot, from->generation,
							   &(AccessList) {.ops = &op, .n = 1});
}

/*
 * Is the sender's client authenticated as this identity, and does the identity
 * meet the need?  Thread: any.
 */
static bool
named_user_has(const StoreVersion *v, const MailboxRequest *from,
			   const Identity *identity, AccessOp need)
{
	if (!v->auth_enabled && sessionauth_needs_auth_enabled(from->slot))
		return false;
	return sessionauth_covers(from->slot, from->generation, identity) &&
		   authorize(v, identity, &(AccessList) {.ops = &need, .n = 1}) ==
			   ERR_NONE;
}

/*
 * Auditors may ask about anyone.  Other users of the console may ask only
 * about themselves at their own address, which gives the policy that their
 * backend has anyway.
 */
static bool
may_explain(const MailboxRequest *from, const ExplainRequest *request)
{
	const HbaOrigin own = hba_origin_beside(sessionauth_origin(from->slot));
	bool is_own =
		request->roles.len == 0 && request->origin.is_local == own.is_local &&
		memcmp(request->origin.address, own.address, sizeof(own.address)) == 0;
	AccessOp needs[] = {
		required_for_console(),
		{.need = is_own ? NEED_SELF_OR_AUDITOR : NEED_AUDITOR,
		 .name = request->user},
	};

	return sessionauth_permits(
		from->slot, from->generation,
		&(AccessList) {.ops = needs, .n = lengthof(needs)});
}
