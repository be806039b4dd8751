/*
 * serviceaccess.c
 *    Enforces the permissions of servicelist.h, in the serving process.
 *
 * A backend checks permissions before it sends a request, but a compromised
 * backend would not.  The decision here therefore relies only on the session
 * authorization in the request (authn/sessionauth.h), which a backend cannot
 * forge.
 */
#include "server.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authn/hba/hba_check.h"
#include "authn/service.h"
#include "authstore/authstore.h"
#include "authz/authorize.h"

typedef enum ServicePermission
{
	/* The request contains its own credential, or gains the client nothing. */
	FOR_ANYONE,
	/* A process of the server itself, never a backend. */
	FOR_SERVER,

	/* The client is, or once was, authenticated as ServiceRequest.identity. */
	FOR_PAST_USER,

	/* The client is authenticated as that identity, which ... */
	FOR_CONSOLE_USER, /* may use the console */
	FOR_ADMIN,		  /* is an administrator */
	FOR_SNAPSHOT,	  /* may take a snapshot */
	FOR_EXPLAIN		  /* may ask this question; see may_explain() */
} ServicePermission;

static const ServicePermission permissions[SERVICE_COUNT] = {
#define SERVICE(symbol, channel, arguments, permission) [symbol] = permission,
#include "authn/servicelist.h"
#undef SERVICE
};

static bool is_permitted(const StoreVersion *v, const MailboxRequest *from,
						 const ServiceRequest *request);
static bool user_has(const StoreVersion *v, const ServiceRequest *request,
					 AccessOp need);
static bool may_explain(const StoreVersion *v, int slot,
						const ServiceRequest *request);

/*
 * Decode and authorize a request.  Each request passes here before its handler.
 */
ErrCode
service_accept(const StoreVersion *v, MailboxChannel channel,
			   const MailboxRequest *from, ServiceRequest *request)
{
	if (!service_decode(from->text, request) ||
		service_channel(request->kind) != channel)
		return ERR_INTERNAL;
	if (permissions[request->kind] > FOR_PAST_USER)
	{
		const ErrCode error =
			sessionauth_verify(v, from->slot, from->generation,
							   &request->identity, &request->auth);

		if (error != ERR_NONE)
			return error == ERR_SESSIONAUTH_STALE ? error :
													ERR_PERMISSION_DENIED;
	}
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
		case FOR_PAST_USER:
			return sessionauth_is_authentic(from->slot, from->generation,
											&request->identity, &request->auth);
		case FOR_CONSOLE_USER:
			return user_has(v, request, required_for_console());
		case FOR_ADMIN:
			return user_has(v, request, (AccessOp) {.need = NEED_ADMIN});
		case FOR_SNAPSHOT:
			return user_has(
				v, request,
				(AccessOp) {.need = NEED_ROLE_OR_ADMIN,
							.name = BYTES_LITERAL(AUTH_ROLE_SNAPSHOT)});
		case FOR_EXPLAIN:
			Assert(request->kind == SERVICE_EXPLAIN);
			return may_explain(v, from->slot, request);
	}
	return false;
}

/* Does the request's identity, which is verified, meet the need? */
static bool
user_has(const StoreVersion *v, const ServiceRequest *request, AccessOp need)
{
	return authorize(v, &request->identity,
					 &(AccessList) {.ops = &need, .n = 1}) == ERR_NONE;
}

/*
 * Auditors may ask about anyone.  Other users of the console may ask only
 * about themselves, with their own roles and address, which gives the policy
 * that their backend has anyway.
 */
static bool
may_explain(const StoreVersion *v, int slot, const ServiceRequest *request)
{
	const ExplainRequest *asked = &request->explain;
	const HbaOrigin own = hba_origin_beside(connauth_origin(slot));
	const bool is_own =
		(asked->roles.len == 0 ||
		 bytes_equal(asked->roles, request->identity.roles)) &&
		asked->origin.is_local == own.is_local &&
		memcmp(asked->origin.address, own.address, sizeof(own.address)) == 0;
	const AccessOp need = {.need = is_own ? NEED_SELF_OR_AUDITOR : NEED_AUDITOR,
						   .name = asked->user};

	return user_has(v, request, required_for_console()) &&
		   user_has(v, request, need);
}
