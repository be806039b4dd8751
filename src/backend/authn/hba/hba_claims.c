/*
 * hba_claims.c
 *    Lists the stored users that maps claim, and judges changes of the claims.
 *
 * A reload is refused if an administrator's name gets a new source.  For a
 * qualified name, that is any rule of the owning map, even if no client can
 * reach it yet.  For a name that is contested or loses its last claim, it is a
 * rule through which a client can now log in as that user.  So two ways of
 * shutting out a source remain open: a narrower USER column admits nobody new,
 * and a map without a rule keeps its names from all other sources.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/errtext.h"
#include "lib/quote.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "authn/hba/hba_check.h"
#include "authn/hba/hba_claims.h"
#include "authn/hba/hba_owner.h"
#include "authstore/usage.h"
#include "rule.h"

/* of the names in one line of the log, and in a warning for clav_ctl */
#define LOG_LINE_BYTES 600
#define WARNING_BYTES 200
/* of one name in a message */
#define NAME_BYTES 120

/* users with remarks, separated by commas */
typedef struct UserList
{
	MemContext *mcx;
	const char **items;
	uint32_t n;
	uint32_t cap;
} UserList;

static bool find_claimed(const CowItem *item, HbaClaim *owner);
static void add_user(UserList *list, const UserEntry *user,
					 const HbaClaim *owner);
static uint32_t put_users(const UserList *list, uint32_t first,
						  size_t max_bytes, Buf *out);
static void put_summary(const UserList *list, size_t max_bytes, Buf *out);
static void log_users(const UserList *list, LogLevel level, const char *text);
static const Hba *rules_or_default(const Hba *hba, MemContext *mcx);
static bool has_new_claim(const Hba *hba, const Hba *other, Bytes name);
static const HbaRule *find_new_source(const Hba *old, const Hba *new,
									  const UserEntry *entry);
static bool had_name(const Hba *old, const HbaRule *rule, HbaUser user);
static bool has_name(const Hba *hba, const HbaRule *rule, HbaUser user);
static bool can_log_in(const Hba *hba, const HbaRule *rule, HbaUser user);
static const char *reserved_role(const UserEntry *user);
static bool has_role(const HbaUser *user, Bytes role);
static const char *quote_name(MemContext *mcx, const UserEntry *user);

/* For FINALIZE UPGRADE. */
uint32_t
hba_claims_list(const StoreVersion *v, size_t max_bytes, Buf *out)
{
	UserList list = {.mcx = mcx_create(NULL, "claimed users")};
	HbaClaim owner;

	COWTREE_FOREACH (item, &v->users)
	{
		if (find_claimed(item, &owner))
			add_user(&list, container_of(item, UserEntry, item), &owner);
	}
	put_summary(&list, max_bytes, out);
	mcx_destroy(list.mcx);
	return list.n;
}

/*
 * A claim is no cause for a warning if the user is known to come from the map's
 * module, or if the map is for certificates, which always need a stored user.
 */
void
hba_claims_log(const StoreVersion *v)
{
	MemContext *mcx = mcx_create(NULL, "claimed users");
	const char *text =
		auth_has_qualified_names(v) ?
			"only the source of a map can log in as these stored users" :
			"after FINALIZE UPGRADE, only the source of a map can log in as these stored users";
	UserList expected = {.mcx = mcx};
	UserList others = {.mcx = mcx};
	HbaClaim owner;

	COWTREE_FOREACH (item, &v->users)
	{
		const UsageEntry *usage = usage_of_user(v, cowitem_key(item));

		if (!find_claimed(item, &owner))
			continue;
		add_user(
			usage_is_of_module_user(usage) ||
					(owner.rule != NULL && owner.rule->method != HBA_MODULE) ?
				&expected :
				&others,
			container_of(item, UserEntry, item), &owner);
	}
	log_users(&expected, LOG_LEVEL_INFO, text);
	log_users(&others, LOG_LEVEL_WARNING, text);
	mcx_destroy(mcx);
}

/* Format 8 has no owners, so FINALIZE UPGRADE does the checking there. */
bool
hba_claims_check_change(const StoreVersion *v, const Hba *old, Buf *warning,
						char *error, size_t error_size)
{
	static const char text[] =
		"the maps change who can log in as these stored users";
	MemContext *mcx;
	const Hba *new;
	UserList changed;
	bool is_safe = true;

	if (!auth_has_qualified_names(v))
		return true;
	mcx = mcx_create(NULL, "changed claims");
	changed = (UserList) {.mcx = mcx};
	old = rules_or_default(old, mcx);
	new = rules_or_default(hba_current(), mcx);
	COWTREE_FOREACH (item, &v->users)
	{
		const UserEntry *user = container_of(item, UserEntry, item);
		const Bytes name = cowitem_key(item);
		const char *role = reserved_role(user);
		const HbaRule *rule;
		HbaClaim owner;
		const bool was_qualified = hba_find_owner(old, name, &owner);
		const bool is_qualified = hba_find_owner(new, name, &owner);

		if (was_qualified != is_qualified || has_new_claim(new, old, name) ||
			has_new_claim(old, new, name))
			add_user(&changed, user, is_qualified ? &owner : NULL);
		else if (!hba_next_claim(new, name, &(HbaClaim) {0}))
			continue;
		if (role == NULL || (rule = find_new_source(old, new, user)) == NULL)
			continue;
		is_safe = errtext_fail(
			error, error_size,
			"%s would let another source log in as the stored user %s, who has the role %s: run REVOKE %s FROM %s first (to shut out a source without that, see \"Changing the owner of a name\" in access/hba.md)",
			hba_current() == NULL ?
				"the lack of " HBA_FILE :
				mcx_printf(mcx, HBA_FILE " line %d", rule->line),
			quote_name(mcx, user), role, role, quote_name(mcx, user));
		break;
	}
	if (is_safe && changed.n > 0)
	{
		log_users(&changed, LOG_LEVEL_WARNING, text);
		buf_printf(warning, "%s: ", text);
		put_summary(&changed, WARNING_BYTES, warning);
	}
	mcx_destroy(mcx);
	return is_safe;
}

/* ---- lists ---- */

/* Is this user's name qualified?  An entry from NOLOGIN locks nobody else out.
 */
static bool
find_claimed(const CowItem *item, HbaClaim *owner)
{
	return !user_is_only_disabled(container_of(item, UserEntry, item)) &&
		   hba_find_owner(hba_current(), cowitem_key(item), owner);
}

/* Describe a user.  owner is NULL if the name is not qualified. */
static void
add_user(UserList *list, const UserEntry *user, const HbaClaim *owner)
{
	MemContext *mcx = list->mcx;
	const char *role = reserved_role(user);

	array_reserve(mcx, list->items, list->cap, list->n + 1);
	list->items[list->n++] = mcx_printf(
		mcx, "%s (%s%s%s%s%s)", quote_name(mcx, user),
		owner == NULL ? "no longer qualified" :
						mcx_printf(mcx, "map %.*s", NAME_BYTES, owner->map),
		owner != NULL && owner->rule == NULL ? ", which no rule uses" : "",
		role != NULL ? ", role " : "", role != NULL ? role : "",
		user->attrs.no_login && owner == NULL ?
			", disabled under this name only" :
			"");
}

/* Append items from `first` on, at least one.  Returns the next one's index. */
static uint32_t
put_users(const UserList *list, uint32_t first, size_t max_bytes, Buf *out)
{
	const size_t end = out->len + max_bytes;
	uint32_t i = first;

	for (;
		 i < list->n && (i == first || out->len + strlen(list->items[i]) < end);
		 i++)
		buf_printf(out, "%s%s", i > first ? ", " : "", list->items[i]);
	return i;
}

/* Append the first items, and the number of the rest. */
static void
put_summary(const UserList *list, size_t max_bytes, Buf *out)
{
	const uint32_t nleft = list->n - put_users(list, 0, max_bytes, out);

	if (nleft > 0)
		buf_printf(out, ", and %" PRIu32 " more in the server log", nleft);
}

/* Log all items, in as many lines as they need. */
static void
log_users(const UserList *list, LogLevel level, const char *text)
{
	Buf line = {.mcx = list->mcx};

	for (uint32_t i = 0; i < list->n; line.len = 0)
	{
		i = put_users(list, i, LOG_LINE_BYTES, &line);
		elog_write(level, NULL, NULL, "%s: %.*s", text, (int) line.len,
				   line.data);
	}
}

/* ---- changes ---- */

/* Without claviger_hba.conf, only a certificate can name a user. */
static const Hba *
rules_or_default(const Hba *hba, MemContext *mcx)
{
	char error[128];

	if (hba == NULL)
		hba = hba_parse(
			bytes_from_cstr(guc_client_cert_auth ? "hostssl all all cert" : ""),
			BYTES_EMPTY, mcx, error, sizeof(error));
	Assert(hba != NULL);
	return hba;
}

/* Is the name claimed for a source for which the other rules do not claim it?
 */
static bool
has_new_claim(const Hba *hba, const Hba *other, Bytes name)
{
	for (HbaClaim claim = {0}; hba_next_claim(hba, name, &claim);)
	{
		HbaClaim same = {0};

		do
		{
			if (!hba_next_claim(other, name, &same))
				return true;
		} while (!hba_includes_source(same.rule, claim.rule));
	}
	return false;
}

/* A rule whose source has the user's name now, but did not have it before. */
static const HbaRule *
find_new_source(const Hba *old, const Hba *new, const UserEntry *entry)
{
	const HbaUser user = {
		.name = cowitem_key(&entry->item), .has_role = has_role, .arg = entry};
	const HbaRule *rule = NULL;

	while ((rule = hba_next_rule(new, rule)) != NULL)
	{
		if (has_name(new, rule, user) && !had_name(old, rule, user))
			return rule;
	}
	return NULL;
}

/* Could the source of a new rule be this user under the old rules? */
static bool
had_name(const Hba *old, const HbaRule *rule, HbaUser user)
{
	const HbaRule *earlier = NULL;

	while ((earlier = hba_next_rule(old, earlier)) != NULL)
	{
		if (hba_includes_source(earlier, rule) && has_name(old, earlier, user))
			return true;
	}
	return false;
}

/* Does the rule own the user's name, or let a client log in as that user? */
static bool
has_name(const Hba *hba, const HbaRule *rule, HbaUser user)
{
	return hba_name_owner(hba, rule, &user) == NAME_OF_RULE ||
		   can_log_in(hba, rule, user);
}

/*
 * Can this rule's module, CA or operating system make a client the stored user,
 * from any origin?  The other methods do not depend on the maps.
 */
static bool
can_log_in(const Hba *hba, const HbaRule *rule, HbaUser user)
{
	const bool is_module = rule->method == HBA_MODULE;
	HbaOrigin origin;

	if (!is_module && !hba_is_certificate_rule(rule) &&
		rule->method != HBA_PEER)
		return false;
	if (is_module ? !hba_module_can_yield(hba, rule, &user) :
					!rule_can_map_to(hba, rule, user.name) ||
						hba_name_owner(hba, rule, &user) == NAME_OF_OTHER)
		return false;
	user.credential = !is_module		  ? HBA_BY_CONNECTION :
					  rule->checks_tokens ? HBA_BY_ANYTHING :
											HBA_BY_PASSWORD;
	if (hba_is_certificate_rule(rule))
		user.issuer =
			bytes_from_cstr(rule->issuer != NULL ? rule->issuer : "another CA");
	for (size_t i = 0; hba_sample_origin(hba, i, &origin); i++)
	{
		const HbaRule *found = NULL;

		/* other modules may decline the client */
		do
			found = hba_find(hba, &origin, &user, found);
		while (is_module && found != NULL && found != rule &&
			   found->method == HBA_MODULE);
		if (found == rule)
			return true;
	}
	return false;
}

/* The user's role that reveals all keys, or NULL.  Ended roles do not count. */
static const char *
reserved_role(const UserEntry *user)
{
	const HbaUser holder = {.arg = user};

	if (has_role(&holder, BYTES_LITERAL(AUTH_ROOT_ROLE)))
		return AUTH_ROOT_ROLE;
	return has_role(&holder, BYTES_LITERAL(AUTH_ROLE_SNAPSHOT)) ?
			   AUTH_ROLE_SNAPSHOT :
			   NULL;
}

/* HbaUser.has_role; arg is the UserEntry. */
static bool
has_role(const HbaUser *user, Bytes role)
{
	Buf names = {0};
	const bool is_held =
		role_names_contain(user_roles_now(user->arg, &names), role);

	buf_free(&names);
	return is_held;
}

/* The user's name in quotation marks, shortened if need be. */
static const char *
quote_name(MemContext *mcx, const UserEntry *user)
{
	const Bytes name = cowitem_key(&user->item);

	return quote_text(mcx,
					  bytes_make(name.data, size_min(name.len, NAME_BYTES)));
}
