/*
 * moduleuser.c
 *    Calls the module of an HBA rule, and turns its response into an identity.
 *
 *  module's response --> the rule's map --> stored users --> ModuleUserFn
 *
 * The owner of an account may be able to choose many groups for which the
 * searches of a map are slow.  So responses take turns, one name at a time, in
 * short time slices.
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* lib and utils */
#include "lib/jsontext.h"
#include "utils/clock.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/hba/hba_check.h"
#include "authn/hba/hba_mapping.h"
#include "authn/token_simple.h"
#include "authstore/authstore.h"
#include "authstore/simpletoken.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"

#define SLICE_US 2000
#define ABANDON_MS 1000
/* of the issuer and the subject in an audit event */
#define MAX_ATTRIBUTE_BYTES 256

/* a call of a module, until its response is passed on; in mapping.mcx */
typedef struct MethodCall
{
	TAILQ_ENTRY(MethodCall) link;
	const LoginQueueEntry *client;
	uint64_t serial; /* for which the mapping's rule is valid */
	HbaMapping mapping;
	ModuleReport report;
	Label label;
	int64_t answered_ms;
	ModuleUserFn done;
	void *arg;
} MethodCall;

static TAILQ_HEAD(, MethodCall) answered = TAILQ_HEAD_INITIALIZER(answered);

static void on_response(void *arg, const ModuleReport *response);
static bool is_abandoned(const MethodCall *call);
static void finish(MethodCall *call);
static const char *find_identity(const StoreVersion *v,
								 const HbaMapping *mapping, ModuleUser *user);
static void put_attribute(Buf *out, const char *name, Bytes value);
static Bytes known_roles(const StoreVersion *v, Bytes roles);

/* Complete the request with the client's address, and send it. */
void
moduleuser_authenticate(const LoginQueueEntry *client, const HbaRule *rule,
						ModuleRequest request, ModuleUserFn done, void *arg)
{
	MemContext *mcx = mcx_create(NULL, "module user");
	MethodCall *call = mcx_alloc(mcx, sizeof(*call));
	char address[ADDRESS_TEXT_BYTES];

	Assert(request.token.len > 0 ? rule->checks_tokens :
								   rule->checks_passwords);
	*call = (MethodCall) {
		.client = client,
		.serial = authconfig_hba_serial(),
		.mapping = {.hba = hba_current(), .rule = rule, .mcx = mcx},
		.done = done,
		.arg = arg,
	};
	request.call = MODULE_AUTHENTICATE;
	request.address = hba_address_text(client->origin, address);
	request.is_address_shared = client->origin->is_shared;
	module_send_for(client, module_use(rule->module, rule->settings), &request,
					on_response, call);
}

/* A refusal is mapped too, so that a wrong password counts for its user. */
void
moduleuser_work(void)
{
	const int64_t end_us = clock_monotonic_us() + SLICE_US;
	MethodCall *call;

	while ((call = TAILQ_FIRST(&answered)) != NULL &&
		   clock_monotonic_us() < end_us)
	{
		TAILQ_REMOVE(&answered, call, link);
		if (call->serial != authconfig_hba_serial() || is_abandoned(call))
			call->report = (ModuleReport) {.result = CLAV_UNAVAILABLE};
		if (call->report.user.len > 0 && hba_mapping_step(&call->mapping))
			TAILQ_INSERT_TAIL(&answered, call, link);
		else
			finish(call);
	}
}

/* If so, the authenticator must not sleep. */
bool
moduleuser_has_work(void)
{
	return !TAILQ_EMPTY(&answered);
}

/*
 * HBA rules, leases and the console know a user by name.
 * So a module that gives roles may name a stored user only if the name belongs
 * to the module's source.  authorize() enforces the same for a user who is
 * added later.
 */
const char *
moduleuser_resolve(const ModuleReport *response, const StoreVersion *v,
				   bool is_qualified, Identity *identity)
{
	const UserEntry *user = auth_user(v, response->user);

	*identity = (Identity) {
		.kind = response->is_stored ? IDENTITY_TOKEN : IDENTITY_MODULE,
		.user = response->user,
		.cred_rev = user != NULL && response->is_stored ? user->cred_rev : 0,
		.roles = response->is_stored ? BYTES_EMPTY : response->roles,
		.is_qualified = is_qualified && !response->is_stored,
	};
	if (!simpletoken_owner_fits(identity->user, identity->roles))
		identity->roles = known_roles(v, identity->roles);
	if (response->is_stored && user == NULL)
		return "no stored user has this name";
	if (user != NULL && user->attrs.no_login)
		return "the user is disabled by NOLOGIN";
	if (!response->is_stored && !user_admits_module(user, is_qualified))
		return "the module gives roles of its own, but a stored user has this name";
	if (!simpletoken_owner_fits(identity->user, identity->roles))
		return "the name and the roles have more than 1024 bytes together";
	return NULL;
}

/* A name that only an HBA rule has is kept, because the rule may reject it. */
bool
moduleuser_keeps_role(const StoreVersion *v, Bytes name)
{
	return auth_role_is_known(v, name) ||
		   (hba_uses_roles() && hba_names_role(hba_current(), name));
}

/* The issuer does not vouch for the roles of a stored user. */
Bytes
moduleuser_attribution(const ModuleUser *user, const HbaRule *rule,
					   MemContext *mcx)
{
	RoleNameCursor roles = role_names_begin(user->identity.roles);
	Buf out = {.mcx = mcx};
	Bytes role;

	buf_printf(&out, ",\"hba_line\":%d", rule->line);
	put_attribute(&out, "issuer", user->report.issuer);
	put_attribute(&out, "subject", user->subject);
	if (user->identity.kind != IDENTITY_MODULE)
		return buf_bytes(&out);
	buf_printf(&out, ",\"roles\":[");
	for (bool is_first = true; role_names_next(&roles, &role); is_first = false)
	{
		if (!is_first)
			buf_put_u8(&out, ',');
		jsontext_put_string(&out, role);
	}
	buf_put_u8(&out, ']');
	return buf_bytes(&out);
}

/* Keep a copy of the response for moduleuser_work(). */
static void
on_response(void *arg, const ModuleReport *response)
{
	MethodCall *call = arg;
	MemContext *mcx = call->mapping.mcx;

	call->report = (ModuleReport) {
		.result = response->result,
		.is_stored = response->is_stored,
		.user = mcx_bytes_dup(mcx, response->user),
		.expires_s = response->expires_s,
		.recheck_s = response->recheck_s,
		.text = mcx_bytes_dup(mcx, response->text),
		.n = response->n,
		.issuer = mcx_bytes_dup(mcx, response->issuer),
	};
	call->label = label_make(response->label);
	call->answered_ms = clock_monotonic_ms();
	call->mapping.subject = call->report.user;
	if (!response->is_stored)
		call->mapping.groups = mcx_bytes_dup(mcx, response->roles);
	TAILQ_INSERT_TAIL(&answered, call, link);
}

/*
 * Is this a slow mapping whose client has gone?  It blocks the mailbox for the
 * slot's next client.  A quick one is finished, for the sake of the audit.
 */
static bool
is_abandoned(const MethodCall *call)
{
	return control_generation(call->client->slot) != call->client->generation &&
		   clock_monotonic_ms() - call->answered_ms > ABANDON_MS;
}

/* Pass on the mapped response, and free the call. */
static void
finish(MethodCall *call)
{
	const HbaMapping *mapping = &call->mapping;
	const StoreVersion *v = store_pin();
	ModuleUser user = {.report = call->report,
					   .subject = call->report.user,
					   .label = call->label};

	if (mapping->user.len > 0 && mapping->user.len <= AUTH_MAX_NAME_BYTES)
		user.report.user = mapping->user;
	user.report.roles = mapping->roles;
	user.report.is_stored &= mapping->roles.len == 0;
	if (user.report.result == CLAV_OK)
		user.refusal = find_identity(v, mapping, &user);
	call->done(call->arg, &user);
	store_unpin();
	mcx_destroy(mapping->mcx);
}

/* Set user->identity.  Returns the reason of a refusal, or NULL. */
static const char *
find_identity(const StoreVersion *v, const HbaMapping *mapping,
			  ModuleUser *user)
{
	HbaNameOwner owner;
	bool is_qualified;
	const char *refusal;

	if (mapping->user.len == 0)
		return "the name is not mapped";
	if (mapping->user.len > AUTH_MAX_NAME_BYTES)
		return "the mapped name has more than 1024 bytes";
	owner = hba_owner_in_force(v, mapping->rule, mapping->user);
	is_qualified = owner == NAME_OF_RULE && mapping->qualifies;
	/* a GRANT to a qualified name has spelled out the source and the person */
	user->is_literal = mapping->is_literal || is_qualified;
	refusal =
		moduleuser_resolve(&user->report, v, is_qualified, &user->identity);
	if (owner != NAME_UNQUALIFIED && !is_qualified)
		return "the name belongs to a map of another source";
	if (refusal == NULL && !user->is_literal &&
		hba_is_reserved_user(v, mapping->rule, mapping->user))
		return "the rule or its map must name a user with root or clav_snapshot literally";
	return refusal;
}

/* Append a member of a JSON object, with a comma before it. */
static void
put_attribute(Buf *out, const char *name, Bytes value)
{
	buf_printf(out, ",\"%s\":", name);
	jsontext_put_string(
		out, bytes_make(value.data, size_min(value.len, MAX_ATTRIBUTE_BYTES)));
}

/*
 * Leave out the names that mean nothing here, such as most groups of a
 * directory.  The result is valid until the next call.
 */
static Bytes
known_roles(const StoreVersion *v, Bytes roles)
{
	static Buf known;
	RoleNameCursor names = role_names_begin(roles);
	Bytes name;

	known.len = 0;
	while (role_names_next(&names, &name))
	{
		if (moduleuser_keeps_role(v, name))
			role_names_add(&known, name);
	}
	return buf_bytes(&known);
}
