/*
 * suggestrows.c
 *    SUGGEST ROLE and SUGGEST GRANTS: print a Suggestion (authz/suggest.h) as a
 *    script, or as a table of candidates.
 *
 * Recorded use that the script does not grant is a statement behind "-- ", so
 * that an administrator accepts it by removing these characters.
 */
#include "server.h"

/* this layer and below */
#include "authz/suggest.h"
#include "suggestrows.h"

static const char *const doubt_texts[] = {
	[DOUBT_NONE] = NULL,
	[DOUBT_MERGED] = "only some of these keys may be in use",
	[DOUBT_UNPROVEN] = "not known to be the user's own directory",
	[DOUBT_SHARED] = "a part may belong to somebody else",
	[DOUBT_NOT_PERMITTED] = "exceeds the user's permanent permissions",
	[DOUBT_TOO_WIDE] = "too wide to suggest",
	[DOUBT_MODULE] = "the user's module must give this role",
};

static const char generated_text[] = "the name looks generated, and may change";

static void put_candidates(Report *report, const Suggestion *s);
static void put_script(Report *report, const StoreVersion *v,
					   const UsageEntry *entry, const Suggestion *s);
static void put_grant(Report *report, const SuggestedGrant *grant,
					  const char *role);
static void put_line(Report *report, const char *statement, Doubt doubt,
					 const char *comment);
static const char *others_text(MemContext *mcx, const OtherUsers *others);
static const char *script_notice(MemContext *mcx, const Suggestion *s,
								 const char *user);
static const char *revoke_notice(MemContext *mcx, RoleNameCursor roles,
								 const char *user);

/* Fails if no statement can name the user, or if no use is recorded. */
bool
suggestrows_put(const StoreVersion *v, const Statement *statement,
				Report *report, ConsoleError *error)
{
	const Bytes name = bytes_from_cstr(statement->names[0]);
	const UsageEntry *entry = usage_of_user(v, name);
	Suggestion s;

	if (!reportrows_can_quote(name))
		return console_fail(error, "22021", "the name is not UTF-8");
	if (entry == NULL || entry->items.len == 0)
	{
		(void) console_fail(error, "02000",
							"no activity is recorded for \"%s\"",
							statement->names[0]);
		strcpy(
			error->hint,
			"Check the name, and look for its failed logins in denials.  Nothing is recorded while authentication is off.");
		return false;
	}
	s = suggest_role(v, entry, report->mcx);
	if (statement->kind == STATEMENT_SUGGEST_GRANTS)
		put_candidates(report, &s);
	else
		put_script(report, v, entry, &s);
	return true;
}

/* Add the rows of suggestrows_columns.  A predefined role is a group. */
static void
put_candidates(Report *report, const Suggestion *s)
{
	MemContext *mcx = report->mcx;
	uint32_t group = 0;

	for (uint32_t i = 0; i < s->ncandidates; i++)
	{
		const SuggestedGrant *c = &s->candidates[i];
		const SuggestGrantsRow row = {
			.key_group = mcx_printf(mcx, "%u", c->group),
			.level = mcx_printf(mcx, "%u", c->level),
			.access = reportrows_access(c->access),
			.keys = reportrows_keys(mcx, &c->keys),
			.preselected = c->is_preselected ? "t" : "f",
			.other_keys = mcx_printf(mcx, "%" PRIu64, c->nother_keys),
			.is_approximate = c->is_upper_bound ? "t" : "f",
			.used_by = others_text(mcx, &c->used_by),
			.granted_to = others_text(mcx, &c->granted_to),
			.note = c->doubt == DOUBT_NONE && c->has_generated_name ?
						generated_text :
						doubt_texts[c->doubt],
		};

		reportrows_put(report, row.texts);
		group = c->group;
	}
	for (uint32_t i = 0; i < s->npredefined; i++)
	{
		const SuggestedRole *role = &s->predefined[i];
		const SuggestGrantsRow row = {
			.key_group = mcx_printf(mcx, "%u", ++group),
			.level = "0",
			.access = usagekind_role(role->kind),
			.preselected = role->doubt == DOUBT_NONE ? "t" : "f",
			.note = doubt_texts[role->doubt],
		};

		reportrows_put(report, row.texts);
	}
}

/* Add the statements for the preselected role, and the notice. */
static void
put_script(Report *report, const StoreVersion *v, const UsageEntry *entry,
		   const Suggestion *s)
{
	MemContext *mcx = report->mcx;
	const char *user = reportrows_quote(mcx, usage_name(entry));
	const char *role = reportrows_quote(mcx, s->role);
	const bool is_from_module = entry->roles.len > 0;

	reportrows_put_statement(report, NULL,
							 mcx_printf(mcx, "what %s has done since %s", user,
										reportrows_time(mcx, entry->since_s)));
	reportrows_put_statement(
		report, NULL,
		"if the application has not started since then, restart it and ask again");
	if (auth_user(v, usage_name(entry)) == NULL && !is_from_module)
		reportrows_put_statement(
			report, mcx_printf(mcx, "CREATE USER IF NOT EXISTS %s", user),
			"no user has this name; leave this out if a module names the user");
	reportrows_put_statement(
		report, mcx_printf(mcx, "CREATE ROLE IF NOT EXISTS %s", role), NULL);
	for (uint32_t i = 0; i < s->ngrants; i++)
		put_grant(report, &s->grants[i], role);
	if (is_from_module)
		reportrows_put_statement(
			report, NULL,
			mcx_printf(mcx, "a module gives this user roles: let it give %s",
					   role));
	else
		reportrows_put_statement(
			report, mcx_printf(mcx, "GRANT %s TO %s", role, user), NULL);
	for (uint32_t i = 0; i < s->npredefined; i++)
		put_line(report,
				 mcx_printf(mcx, "GRANT %s TO %s",
							usagekind_role(s->predefined[i].kind), user),
				 s->predefined[i].doubt,
				 "the user has made calls that need it");
	if (s->ncandidates > 0)
		reportrows_put_statement(
			report, NULL,
			mcx_printf(
				mcx,
				"for wider or narrower grants, run SUGGEST GRANTS FOR USER %s",
				user));
	report->notice = script_notice(mcx, s, user);
}

/* Add a GRANT on keys, with what it opens.  role is quoted. */
static void
put_grant(Report *report, const SuggestedGrant *grant, const char *role)
{
	MemContext *mcx = report->mcx;
	Buf text = {.mcx = mcx};

	buf_printf(&text, "opens %s%" PRIu64 " other stored key%s",
			   grant->is_upper_bound ? "up to " : "", grant->nother_keys,
			   grant->nother_keys == 1 ? "" : "s");
	if (grant->used_by.n > 0)
		buf_printf(&text, "; also used by %s",
				   others_text(mcx, &grant->used_by));
	/* a directory that somebody else may write might be theirs */
	if (grant->level > 0 && grant->granted_to.n > 0 &&
		(grant->granted_to.first[0].access & ACCESS_WRITE) != 0)
		buf_printf(&text, "; also granted to %s",
				   others_text(mcx, &grant->granted_to));
	if (grant->has_generated_name)
		buf_printf(&text, "; %s", generated_text);
	put_line(report,
			 mcx_printf(mcx, "GRANT %s ON %s TO %s",
						reportrows_access(grant->access),
						reportrows_keys(mcx, &grant->keys), role),
			 grant->doubt, mcx_strndup(mcx, text.data, text.len));
}

/* Add a statement.  With a doubt, the whole line is a comment. */
static void
put_line(Report *report, const char *statement, Doubt doubt,
		 const char *comment)
{
	Assert(doubt < lengthof(doubt_texts));
	if (doubt == DOUBT_NONE)
		reportrows_put_statement(report, statement, comment);
	else
		reportrows_put_statement(
			report, NULL,
			mcx_printf(report->mcx, "%s;  -- left out: %s; %s", statement,
					   doubt_texts[doubt], comment));
}

/* Such as "ann (READ), bob (WRITE) and 3 more"; NULL if there is nobody. */
static const char *
others_text(MemContext *mcx, const OtherUsers *others)
{
	Buf text = {0};
	const char *result;

	for (uint32_t i = 0; i < others->n && i < SUGGEST_MAX_OTHERS; i++)
	{
		const OtherUser *other = &others->first[i];

		buf_printf(&text, "%s%s%s (%s)", i > 0 ? ", " : "",
				   other->is_address ? "clients at " : "",
				   reportrows_name(mcx, other->name),
				   reportrows_access(other->access));
	}
	if (others->n > SUGGEST_MAX_OTHERS)
		buf_printf(&text, " and %u more", others->n - SUGGEST_MAX_OTHERS);
	result = others->n == 0 ? NULL : mcx_strndup(mcx, text.data, text.len);
	buf_free(&text);
	return result;
}

/* Return the warning for the script, or NULL. */
static const char *
script_notice(MemContext *mcx, const Suggestion *s, const char *user)
{
	const char *revoke = revoke_notice(mcx, s->superseded, user);

	for (uint32_t i = 0; i < s->ngrants; i++)
	{
		if (s->grants[i].is_preselected && s->grants[i].has_generated_name)
			return mcx_printf(
				mcx,
				"the role may stop working, because %s contains a generated name; consider a directory above that name%s%s",
				reportrows_keys(mcx, &s->grants[i].keys),
				revoke != NULL ? "; also, " : "", revoke != NULL ? revoke : "");
	}
	return revoke;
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
