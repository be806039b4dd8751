/*
 * suggestrows.c
 *    SUGGEST ROLE: prints a Suggestion (authz/suggest.h) as a script.
 *
 * A grant with a doubt is a statement behind "-- ", so that an administrator
 * accepts it by removing these characters.
 */
#include "server.h"

/* this layer and below */
#include "authz/suggest.h"
#include "suggestrows.h"

static const char *const doubt_texts[] = {
	[DOUBT_WIDER] = "wider than the use so far",
	[DOUBT_UNKNOWN_KEYS] = "the user of some keys is not known",
	[DOUBT_FOREIGN_KEYS] = "may open keys that only others use",
	[DOUBT_NOT_PERMITTED] = "exceeds the user's permanent permissions",
	[DOUBT_TOO_WIDE] = "too wide to suggest",
	[DOUBT_MODULE] = "the user's module must give this role",
};

static void put_script(Report *report, const StoreVersion *v,
					   const UsageEntry *entry);
static void put_grant(Report *report, const SuggestedGrant *grant,
					  const char *role);
static void put_others(Report *report, const SuggestedGrant *grant);
static void put_predefined(Report *report, const SuggestedRole *role,
						   const char *user);
static void put_line(Report *report, const char *statement, Doubt doubt,
					 const char *evidence);
static const char *period(MemContext *mcx, int64_t first_s, int64_t last_s);
static const char *revoke_notice(MemContext *mcx, RoleNameCursor roles,
								 const char *user);

/* Fails if no statement can name the user, or if no use is recorded. */
bool
suggestrows_put(const StoreVersion *v, const char *user, Report *report,
				ConsoleError *error)
{
	const Bytes name = bytes_from_cstr(user);
	const UsageEntry *entry = usage_of_user(v, name);

	if (!reportrows_can_quote(name))
		return console_fail(error, "22021", "the name is not UTF-8");
	if (entry == NULL || entry->items.len == 0)
	{
		(void) console_fail(error, "02000",
							"no activity is recorded for \"%s\"", user);
		strcpy(
			error->hint,
			"Check the name, and look for its failed logins in denials.  Nothing is recorded while authentication is off.");
		return false;
	}
	put_script(report, v, entry);
	return true;
}

/* Add all rows, and the notice. */
static void
put_script(Report *report, const StoreVersion *v, const UsageEntry *entry)
{
	MemContext *mcx = report->mcx;
	const Suggestion s = suggest_role(v, entry, mcx);
	const char *user = reportrows_quote(mcx, usage_name(entry));
	const char *role = reportrows_quote(mcx, s.role);
	const bool is_from_module = entry->roles.len > 0;

	reportrows_put_statement(report, NULL,
							 mcx_printf(mcx, "what %s has done since %s", user,
										reportrows_time(mcx, entry->since_s)));
	if (auth_user(v, usage_name(entry)) == NULL && !is_from_module)
		reportrows_put_statement(
			report, mcx_printf(mcx, "CREATE USER IF NOT EXISTS %s", user),
			"no user has this name; leave this out if a module names the user");
	reportrows_put_statement(
		report, mcx_printf(mcx, "CREATE ROLE IF NOT EXISTS %s", role), NULL);
	for (uint32_t i = 0; i < s.ngrants; i++)
		put_grant(report, &s.grants[i], role);
	if (is_from_module)
		reportrows_put_statement(
			report, NULL,
			mcx_printf(mcx, "a module gives this user roles: let it give %s",
					   role));
	else
		reportrows_put_statement(
			report, mcx_printf(mcx, "GRANT %s TO %s", role, user), NULL);
	for (uint32_t i = 0; i < s.npredefined; i++)
		put_predefined(report, &s.predefined[i], user);
	report->notice = revoke_notice(mcx, s.superseded, user);
}

/* Add a GRANT on keys, with what it opens and its evidence.  role is quoted. */
static void
put_grant(Report *report, const SuggestedGrant *grant, const char *role)
{
	MemContext *mcx = report->mcx;
	Buf text = {.mcx = mcx};

	buf_printf(&text, "opens %s%" PRIu64 " stored key%s beyond those used",
			   grant->is_upper_bound ? "up to " : "", grant->nunused,
			   grant->nunused == 1 ? "" : "s");
	if (grant->nextended > 0)
		buf_printf(&text, ", and %" PRIu64 " to another kind of access",
				   grant->nextended);
	if (grant->doubt != DOUBT_WIDER)
		buf_printf(&text,
				   "; keys or ranges: %u read, %u written, such as %s; %s",
				   grant->nitems[USAGE_READ], grant->nitems[USAGE_WRITE],
				   reportrows_keys(mcx, &grant->latest.keys),
				   period(mcx, grant->first_s, grant->latest.last_s));
	put_line(report,
			 mcx_printf(mcx, "GRANT %s ON %s TO %s",
						reportrows_access(grant->access),
						reportrows_keys(mcx, &grant->keys), role),
			 grant->doubt, mcx_strndup(mcx, text.data, text.len));
	if (grant->nothers > 0)
		put_others(report, grant);
}

/* Add a warning that names the other users of a grant's keys. */
static void
put_others(Report *report, const SuggestedGrant *grant)
{
	Buf text = {.mcx = report->mcx};

	buf_printf(&text, "warning: others use these keys too: ");
	for (uint32_t i = 0; i < grant->nothers && i < SUGGEST_MAX_OTHERS; i++)
	{
		const OtherUser *other = &grant->others[i];

		buf_printf(&text, "%s%s%s (%s)", i > 0 ? ", " : "",
				   usage_is_of_user(other->entry) ? "" : "clients at ",
				   reportrows_name(report->mcx, usage_name(other->entry)),
				   reportrows_access(other->access));
	}
	if (grant->nothers > SUGGEST_MAX_OTHERS)
		buf_printf(&text, " and %u more", grant->nothers - SUGGEST_MAX_OTHERS);
	reportrows_put_statement(report, NULL,
							 mcx_strndup(report->mcx, text.data, text.len));
}

/* Add the GRANT of a predefined role.  user is quoted. */
static void
put_predefined(Report *report, const SuggestedRole *role, const char *user)
{
	MemContext *mcx = report->mcx;
	const UsageItem *use = &role->use;
	const bool opens_all =
		use->kind == USAGE_ADMIN || use->kind == USAGE_SNAPSHOT;

	put_line(report,
			 mcx_printf(mcx, "GRANT %s TO %s", usagekind_role(use->kind), user),
			 role->doubt,
			 mcx_printf(mcx, "%scalls that need it; %s",
						opens_all ? "opens all stored keys; " : "",
						period(mcx, use->first_s, use->last_s)));
}

/* Add a statement.  With a doubt, the whole line is a comment. */
static void
put_line(Report *report, const char *statement, Doubt doubt,
		 const char *evidence)
{
	Assert(doubt < lengthof(doubt_texts));
	if (doubt == DOUBT_NONE)
		reportrows_put_statement(report, statement, evidence);
	else
		reportrows_put_statement(
			report, NULL,
			mcx_printf(report->mcx, "%s;  -- left out: %s; %s", statement,
					   doubt_texts[doubt], evidence));
}

/* The times of the first and the last use, as a text. */
static const char *
period(MemContext *mcx, int64_t first_s, int64_t last_s)
{
	return mcx_printf(mcx, "first %s, last %s", reportrows_time(mcx, first_s),
					  reportrows_time(mcx, last_s));
}

/* The new role takes no permission away.  NULL: the user has no other roles. */
static const char *
revoke_notice(MemContext *mcx, RoleNameCursor roles, const char *user)
{
	Buf list = {.mcx = mcx};
	Bytes role;

	while (role_names_next(&roles, &role))
	{
		if (reportrows_can_quote(role))
			buf_printf(&list, "%s%s", list.len > 0 ? ", " : "",
					   reportrows_quote(mcx, role));
	}
	if (list.len == 0)
		return NULL;
	return mcx_printf(
		mcx,
		"the user keeps the permissions of other roles until you revoke them; first try EXPLAIN REVOKE %.*s FROM %s",
		(int) list.len, list.data, user);
}
