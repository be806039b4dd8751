/*
 * hba_check.c
 *    The HBA rules in force, and what they permit.
 *
 *  text  has_rules u8, rules, maps, modules (with their lengths), and then the
 *        list of hba_declare()
 */
#include "server.h"

/* lib and utils */
#include "lib/quote.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/limitlog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/hba/hba_check.h"
#include "authn/hba/hba_mapping.h"
#include "authstore/authstore.h"
#include "authstore/usage.h"
#include "storage/ipc/control.h"

/* for the has_role function of HbaUser */
typedef struct RoleLookup
{
	const StoreVersion *v;
	const Identity *identity;
} RoleLookup;

/* of this process; inherited by its children */
static const Hba *current;
static bool names_roles;
static const char *modules_text = "";
static Bytes current_text; /* as given to hba_install() */
static Bytes maps_text;
static HbaModule *hooks;
static uint32_t nhooks;
static MemContext *current_mcx;			 /* of all of them */
static uint64_t generation = UINT64_MAX; /* see hba_set_generation() */

static bool rule_fits(const StoreVersion *v, const HbaOrigin *origin,
					  const Identity *identity, const HbaRule *rule);
static bool accepts_method(const StoreVersion *v, const HbaOrigin *origin,
						   const Identity *identity, const HbaRule *first);
static bool has_source(const StoreVersion *v, const Identity *identity);
static bool vouches_for(const HbaRule *rule, const StoreVersion *v,
						const Identity *identity);
static HbaUser user_of(const RoleLookup *lookup);
static bool can_yield(const HbaRule *rule, const RoleLookup *lookup);
static bool identity_has_role(const HbaUser *user, Bytes role);
static bool rule_decides(const StoreVersion *v, const HbaOrigin *origin,
						 const HbaRule *rule, Bytes name, Bytes issuer,
						 Buf *user);
static bool may_yield(const StoreVersion *v, const HbaRule *rule, Bytes name,
					  bool qualifies);
static bool find_mapped_user(const StoreVersion *v, const HbaOrigin *origin,
							 const HbaRule *rule, Bytes names, Bytes issuer,
							 Buf *user);

void
hba_encode_files(bool has_rules, Bytes rules, Bytes maps, Bytes modules,
				 Buf *out)
{
	buf_put_u8(out, has_rules);
	buf_put_bytes(out, rules);
	buf_put_bytes(out, maps);
	buf_put_bytes(out, modules);
}

/*
 * Parse everything into a new memory context, and switch to it only on success.
 */
bool
hba_install(Bytes text, char *error, size_t error_size)
{
	MemContext *mcx = mcx_create(NULL, "HBA rules");
	Cursor cur = cursor_make(text);
	uint8_t has_rules;
	Bytes rules;
	Bytes maps;
	Bytes modules;
	Hba *fresh = NULL;
	const char *fresh_text;
	HbaModule *fresh_hooks;
	uint32_t n;

	if (!cursor_get_u8(&cur, &has_rules) || !cursor_get_bytes(&cur, &rules) ||
		!cursor_get_bytes(&cur, &maps) || !cursor_get_bytes(&cur, &modules))
		snprintf(error, error_size, "the HBA rules cannot be read");
	else if ((fresh_text = mcx_strndup(mcx, modules.data, modules.len)) !=
				 NULL &&
			 hba_parse_modules(fresh_text, mcx, &fresh_hooks, &n, error,
							   error_size) &&
			 (has_rules == 0 ||
			  (fresh = hba_parse(rules, maps, mcx, error, error_size)) != NULL))
	{
		mcx_destroy(current_mcx);
		current_mcx = mcx;
		current = fresh;
		current_text = mcx_bytes_dup(mcx, text);
		if (fresh != NULL)
			hba_declare(fresh, bytes_make(current_text.data + text.len -
											  cursor_left(&cur),
										  cursor_left(&cur)));
		names_roles = fresh != NULL && hba_names_roles(fresh);
		modules_text = fresh_text;
		maps_text = mcx_bytes_dup(mcx, maps);
		hooks = fresh_hooks;
		nhooks = n;
		return true;
	}
	mcx_destroy(mcx);
	return false;
}

/* For a child of the postmaster, which compares two sets of rules and ends. */
const Hba *
hba_keep_current(void)
{
	current_mcx = NULL;
	return current;
}

/* Compare a text with that of the rules in force. */
bool
hba_is_installed(Bytes text)
{
	return bytes_equal(text, current_text);
}

void
hba_set_generation(uint64_t reload_generation)
{
	generation = reload_generation;
}

bool
hba_is_up_to_date(void)
{
	return generation == control_reload_generation();
}

const Hba *
hba_current(void)
{
	return current;
}

const char *
hba_modules_setting(void)
{
	return modules_text;
}

Bytes
hba_maps_text(void)
{
	return maps_text;
}

const HbaModule *
hba_hook_module(uint32_t i)
{
	return i < nhooks ? &hooks[i] : NULL;
}

const HbaRule *
hba_find_for_identity(const StoreVersion *v, const HbaOrigin *origin,
					  const Identity *identity, const HbaRule *after)
{
	const RoleLookup lookup = {v, identity};
	const HbaUser user = user_of(&lookup);

	Assert(current != NULL);
	return hba_find(current, origin, &user, after);
}

/* Skip the modules that cannot produce this identity. */
const HbaRule *
hba_find_for_report(const StoreVersion *v, const HbaOrigin *origin,
					const Identity *identity)
{
	const RoleLookup lookup = {v, identity};
	HbaUser user = user_of(&lookup);
	const HbaRule *rule = NULL;
	const HbaRule *for_ca = NULL;

	user.credential = HBA_BY_ANYTHING;
	do
		rule = hba_find(current, origin, &user, rule);
	while (rule != NULL && rule->method == HBA_MODULE &&
		   !can_yield(rule, &lookup));
	if (identity->kind != IDENTITY_MODULE)
		for_ca = hba_find_with_issuer(current, origin, &user, NULL);
	return for_ca != NULL && (rule == NULL || for_ca->line < rule->line) ?
			   for_ca :
			   rule;
}

/* Guess the origin of an API client on the host of this console session. */
HbaOrigin
hba_origin_beside(HbaOrigin session)
{
	if (session.is_local && strstr(guc_listen_client_urls, "unix://") == NULL &&
		strstr(guc_listen_client_urls, "unixs://") == NULL)
	{
		session.is_local = false;
		(void) hba_parse_address("127.0.0.1", session.address);
	}
	return session;
}

bool
hba_permits_certificate(const StoreVersion *v, const HbaOrigin *origin,
						const Identity *identity)
{
	const RoleLookup lookup = {v, identity};
	const HbaUser user = user_of(&lookup);

	return hba_accepts_certificate(current, origin, &user,
								   identity->kind != IDENTITY_MODULE);
}

/*
 * May the user whom this rule's module has named log in?  The user's first rule
 * must ask the same module in the same way, apart from module rules that were
 * also tried and declined.  Otherwise a module could bypass an earlier rule by
 * renaming the user.
 */
bool
hba_permits_module_user(const StoreVersion *v, const HbaOrigin *origin,
						const Identity *identity, const Identity *shown,
						const HbaRule *rule)
{
	const HbaRule *own = NULL;

	for (;;)
	{
		own = hba_find_for_identity(v, origin, identity, own);
		if (own == NULL || own->method != HBA_MODULE ||
			!rule_fits(v, origin, shown, own))
			return false;
		if (hba_has_same_module(own, rule))
			return hba_permits_certificate(v, origin, identity);
		/* only the modules above the rule have been called, and declined */
		if (own->line > rule->line)
			return false;
	}
}

/* Follow the user's rules down to the one whose module has accepted a token. */
HbaTokenResult
hba_check_external_token(const StoreVersion *v, const HbaOrigin *origin,
						 const Identity *identity, const HbaRule *rule)
{
	const RoleLookup lookup = {v, identity};
	HbaUser user = user_of(&lookup);
	const HbaRule *own = NULL;
	bool has_console_module = false;

	if (!rule->checks_tokens)
		return HBA_TOKEN_OVERRULED;
	user.credential = HBA_BY_ANYTHING;
	while (own != rule)
	{
		if (!hba_search(current, origin, &user, &own))
			return HBA_TOKEN_OVERRULED;
		if (own == NULL || own->line > rule->line)
			return HBA_TOKEN_OTHER_USER;
		if (own->method != HBA_MODULE)
			return HBA_TOKEN_OVERRULED;
		has_console_module |= own->is_for_console;
	}
	/* a rule for all listeners must not weaken the console's */
	if (has_console_module && !rule->is_for_console)
		return HBA_TOKEN_OVERRULED;
	return hba_accepts_certificate(current, origin, &user,
								   identity->kind != IDENTITY_MODULE) ?
			   HBA_TOKEN_PERMITTED :
			   HBA_TOKEN_NO_CERTIFICATE;
}

/* There must be rules. */
HbaNameOwner
hba_owner_in_force(const StoreVersion *v, const HbaRule *rule, Bytes name)
{
	const RoleLookup lookup = {v, &(Identity) {.user = name}};
	const HbaUser user = user_of(&lookup);

	return hba_name_owner(current, rule, &user);
}

/* The owner may be a map that no rule uses. */
bool
hba_is_qualified_name(const StoreVersion *v, Bytes name)
{
	HbaClaim owner;

	return auth_has_qualified_names(v) && hba_find_owner(current, name, &owner);
}

/*
 * For DROP USER.  A contested name counts too.  If the map gives no roles, only
 * a recorded use can show that the module needs the stored user.
 */
bool
hba_is_external_name(const StoreVersion *v, Bytes name)
{
	const UsageEntry *usage = usage_of_user(v, name);

	if (!auth_has_qualified_names(v))
		return false;
	for (HbaClaim claim = {0}; hba_next_claim(current, name, &claim);)
	{
		if ((claim.rule == NULL || claim.rule->method == HBA_MODULE) &&
			(usage == NULL || usage_is_of_module_user(usage)))
			return true;
	}
	return hba_claims_with_roles(current, name);
}

/* The roles of a module's own user were filtered by hba_mapping.c. */
bool
hba_is_reserved_user(const StoreVersion *v, const HbaRule *rule, Bytes name)
{
	const RoleLookup lookup = {
		v, &(Identity) {.kind = IDENTITY_TOKEN, .user = name}};
	const HbaUser user = user_of(&lookup);

	return hba_is_unnamed_administrator(rule, &user);
}

/*
 * Follow the rules of the user whom the module has named, as accepts_method()
 * will.  The client may have logged in under another name.
 */
LoginMethod
hba_module_method(const StoreVersion *v, const HbaOrigin *origin,
				  const Identity *identity, const HbaRule *rule)
{
	LoginMethod method = {0};
	const HbaRule *own = hba_find_for_identity(v, origin, identity, NULL);

	while (own != NULL && own->method == HBA_MODULE &&
		   !hba_has_same_module(own, rule))
	{
		method.declined_by = hba_add_declined(method.declined_by, own);
		own = hba_find_for_identity(v, origin, identity, own);
	}
	if (own != NULL && hba_has_same_module(own, rule))
		rule = own;
	method.accepted_by = hba_mapping_login_id(current, rule, identity->roles);
	return method;
}

/*
 * May the token be used from this origin?  Without rules it may, unless a map
 * has qualified its name.  A
 * token that does not record its login method is judged by the first matching
 * rule alone.
 */
bool
hba_permits_token(const StoreVersion *v, const HbaOrigin *origin,
				  const Identity *identity)
{
	const HbaRule *rule;

	if (current == NULL)
		return !identity->is_qualified;
	rule = hba_find_for_identity(v, origin, identity, NULL);
	if (rule == NULL || !hba_permits_certificate(v, origin, identity))
		return false;
	if (identity->credential.method.accepted_by != LOGIN_UNKNOWN)
		return accepts_method(v, origin, identity, rule);
	/*
	 * these are for users who are stored, not for those whom a module has named
	 */
	if (rule->method == HBA_PASSWORD || rule->method == HBA_TRUST)
		return identity->kind != IDENTITY_MODULE;
	return rule->method == HBA_TOKEN || rule->method == HBA_MODULE;
}

/*
 * Find the user of a connection that has no token.  The first rule that yields
 * a user decides.
 */
const HbaRule *
hba_connection_user(const StoreVersion *v, const HbaOrigin *origin, Bytes names,
					Bytes issuer, Buf *user)
{
	const HbaRule *rule = NULL;

	if (current == NULL)
		return NULL;
	while ((rule = hba_next(current, origin, rule)) != NULL)
	{
		Bytes only = hba_only_user(rule);

		/* the map of another CA's rule is not run, because it could fail */
		if (hba_is_certificate_rule(rule) &&
			(rule->issuer == NULL || bytes_equal_cstr(issuer, rule->issuer)) &&
			find_mapped_user(v, origin, rule, names, issuer, user))
			break;
		if (rule->method == HBA_PEER &&
			find_mapped_user(v, origin, rule, names, BYTES_EMPTY, user))
			break;
		if (rule->method == HBA_TRUST && only.len > 0 &&
			rule_decides(v, origin, rule, only, BYTES_EMPTY, user))
			break;
	}
	return rule;
}

/* The origins of the rules are not considered. */
bool
hba_module_can_give(Bytes role)
{
	const HbaRule *rule = NULL;

	do
		rule = hba_next_module(current, rule);
	while (rule != NULL && !hba_mapping_has_role(current, rule, role));
	return rule != NULL;
}

bool
hba_uses_method(HbaMethod method)
{
	return current != NULL && hba_has_method(current, method);
}

bool
hba_uses_roles(void)
{
	return names_roles;
}

/* Is this one of the rules that match the origin and the user? */
static bool
rule_fits(const StoreVersion *v, const HbaOrigin *origin,
		  const Identity *identity, const HbaRule *rule)
{
	const HbaRule *found = NULL;

	do
		found = hba_find_for_identity(v, origin, identity, found);
	while (found != NULL && found != rule);
	return found != NULL;
}

/*
 * Could the login of this token have succeeded at this origin?  first is the
 * first rule that matches.  A rule after that of a module applies only to
 * logins that the module declines, so the token must have been declined by it
 * too.
 */
static bool
accepts_method(const StoreVersion *v, const HbaOrigin *origin,
			   const Identity *identity, const HbaRule *first)
{
	const LoginMethod *login = &identity->credential.method;
	uint32_t declined_by = 0;
	bool has_console_module = false;

	for (const HbaRule *rule = first; rule != NULL;
		 rule = hba_find_for_identity(v, origin, identity, rule))
	{
		const bool is_reached =
			declined_by == 0 || declined_by == login->declined_by;

		switch (rule->method)
		{
			case HBA_MODULE:
				if (is_reached && vouches_for(rule, v, identity))
					return true;
				declined_by = hba_add_declined(declined_by, rule);
				has_console_module |= rule->is_for_console;
				break;
			case HBA_PASSWORD:
				return is_reached && login->accepted_by == LOGIN_BY_PASSWORD;
			case HBA_TRUST:
				return is_reached && identity->kind != IDENTITY_MODULE &&
					   has_source(v, identity);
			case HBA_TOKEN:
				/* a rule for all listeners must not weaken the console's */
				return (rule->is_for_console || !has_console_module) &&
					   has_source(v, identity);
			case HBA_CERT:
			case HBA_PEER:
			case HBA_REJECT:
				return false;
		}
	}
	return false;
}

/* If a module has accepted the token's login, does its rule still stand? */
static bool
has_source(const StoreVersion *v, const Identity *identity)
{
	const RoleLookup lookup = {v, identity};
	const HbaUser user = user_of(&lookup);
	const HbaRule *rule = NULL;

	if ((identity->credential.method.accepted_by & LOGIN_BY_MODULE) == 0)
		return true;
	do
		rule = hba_next_module(current, rule);
	while (rule != NULL &&
		   !(rule->checks_passwords && hba_rule_fits_user(rule, &user) &&
			 vouches_for(rule, v, identity)));
	return rule != NULL;
}

/* Is the token from this rule's module, and would the login succeed again? */
static bool
vouches_for(const HbaRule *rule, const StoreVersion *v,
			const Identity *identity)
{
	const uint32_t accepted_by = identity->credential.method.accepted_by;
	HbaNameOwner owner;

	if ((accepted_by & ~LOGIN_IS_LITERAL) !=
			hba_mapping_login_id(current, rule, identity->roles) ||
		!hba_mapping_can_give(current, rule, identity->roles))
		return false;
	/* another source's map may have taken or contested the name since */
	owner = hba_owner_in_force(v, rule, identity->user);
	if (owner == NAME_OF_OTHER ||
		(identity->is_qualified && owner != NAME_OF_RULE))
		return false;
	/* a login from before the name was qualified does not say by which line */
	if (owner == NAME_OF_RULE && !identity->is_qualified &&
		(accepted_by & LOGIN_IS_LITERAL) == 0 &&
		hba_yields_without_claim(current, rule, identity->user))
		return false;
	return !hba_is_reserved_user(v, rule, identity->user) ||
		   ((accepted_by & LOGIN_IS_LITERAL) != 0 &&
			can_yield(rule, &(RoleLookup) {v, identity}));
}

/* The user of a connection, or else of a login.  It borrows the lookup. */
static HbaUser
user_of(const RoleLookup *lookup)
{
	return (HbaUser) {
		.name = lookup->identity->user,
		.has_role = identity_has_role,
		.arg = lookup,
		.credential = lookup->identity->kind == IDENTITY_CN ?
						  HBA_BY_CONNECTION :
						  HBA_BY_PASSWORD,
		.is_unqualified = !auth_has_qualified_names(lookup->v),
	};
}

/* Can a login by this rule's module result in the identity? */
static bool
can_yield(const HbaRule *rule, const RoleLookup *lookup)
{
	const Identity stored = {.kind = IDENTITY_TOKEN,
							 .user = lookup->identity->user};
	const RoleLookup by_name = {lookup->v, &stored};
	const HbaUser user = user_of(&by_name);

	return hba_module_can_yield(current, rule, &user) &&
		   hba_mapping_can_give(current, rule, lookup->identity->roles);
}

/* HbaUser.has_role.  A role can also restrict, so the rules see all of them. */
static bool
identity_has_role(const HbaUser *user, Bytes role)
{
	const RoleLookup *lookup = user->arg;
	Buf names = {0};
	const bool has_role = role_names_contain(
		identity_roles(lookup->v, lookup->identity, true, &names), role);

	buf_free(&names);
	return has_role;
}

/*
 * If this rule decides about the name and accepts the certificate, append the
 * name to *user and return true.  If a regular expression reaches a limit,
 * returns true without a user, so that no later name or rule is tried.
 */
static bool
rule_decides(const StoreVersion *v, const HbaOrigin *origin,
			 const HbaRule *rule, Bytes name, Bytes issuer, Buf *user)
{
	const Identity identity = {.kind = IDENTITY_CN, .user = name};
	const RoleLookup lookup = {v, &identity};
	HbaUser candidate = user_of(&lookup);
	const HbaRule *first = NULL;

	candidate.issuer = issuer;
	if (!hba_search(current, origin, &candidate, &first))
		return true;
	if (first != rule || !hba_rule_accepts_certificate(rule, origin, name))
		return false;
	buf_append(user, name.data, name.len);
	return true;
}

/*
 * May a rule for certificates or peer give a connection this name?  qualifies
 * is as in hba_map().  The client of a stored user is told only that it has no
 * user, so the log says why.
 */
static bool
may_yield(const StoreVersion *v, const HbaRule *rule, Bytes name,
		  bool qualifies)
{
	const HbaNameOwner owner = hba_owner_in_force(v, rule, name);
	MemContext *mcx;
	const char *quoted;

	if (owner == NAME_UNQUALIFIED || (owner == NAME_OF_RULE && qualifies))
		return true;
	if (auth_user(v, name) == NULL)
		return false;
	mcx = mcx_create(NULL, "message");
	quoted = quote_text(mcx, name);
	limitlog_write(
		NULL, quoted, LOG_LEVEL_WARNING, NULL, NULL,
		HBA_FILE
		" line %d does not accept the user %s: the name belongs to a map of another source",
		rule->line, quoted);
	mcx_destroy(mcx);
	return false;
}

/*
 * Append to *user the first user that the rule maps one of the system names to,
 * and that the rule may let in.  Returns false if there is none.  If a search
 * reaches a limit, returns true without a user, so that no later rule is tried.
 */
static bool
find_mapped_user(const StoreVersion *v, const HbaOrigin *origin,
				 const HbaRule *rule, Bytes names, Bytes issuer, Buf *user)
{
	Cursor systems = cursor_make(names);
	Bytes system;
	Buf mapped;
	bool is_decided = false;

	buf_init(&mapped, NULL);
	while (!is_decided && cursor_get_bytes(&systems, &system))
	{
		Cursor cur;
		Bytes name;
		uint8_t qualifies;

		/* peer uses only OS names, and cert only certificate names */
		if ((rule->method == HBA_PEER) !=
			(system.len > 3 && memcmp(system.data, "OS:", 3) == 0))
			continue;
		mapped.len = 0;
		is_decided = !hba_map(current, rule, system, &mapped);
		cur = cursor_make(buf_bytes(&mapped));
		while (!is_decided && cursor_get_bytes(&cur, &name) &&
			   cursor_get_u8(&cur, &qualifies))
			is_decided = name.len > 0 && may_yield(v, rule, name, qualifies) &&
						 rule_decides(v, origin, rule, name, issuer, user);
	}
	buf_free(&mapped);
	return is_decided;
}
