/*
 * hba_owner.c
 *    Finds the source of identity that a user name belongs to.
 *
 * The expressions in the maps are not consulted, so \1 stands for any text.
 * That can only make a name look contested, and then it is not qualified.
 */
#include "server.h"

/* this layer and below */
#include "authn/hba/hba_owner.h"
#include "rule.h"

static const HbaRule *next_rule_of_map(const Hba *hba, const char *map,
									   const HbaRule *after);
static HbaMethod kind_of_source(const HbaRule *rule);
static bool has_conditions(const HbaRule *rule, Bytes conditions);

/* The claims are ordered by line, and then by rule. */
bool
hba_next_claim(const Hba *hba, Bytes name, HbaClaim *claim)
{
	if (hba == NULL || bytes_find(name, ':') == NULL)
		return false;
	if (claim->rule != NULL &&
		(claim->rule = next_rule_of_map(hba, claim->map, claim->rule)) != NULL)
		return true;
	do
		claim->line = ident_next(hba->maps, NULL, claim->line);
	while (claim->line != NULL &&
		   !(claim->line->qualifies && ident_fits_target(claim->line, name)));
	if (claim->line == NULL)
		return false;
	claim->map = claim->line->map;
	claim->rule = next_rule_of_map(hba, claim->map, NULL);
	return true;
}

/* Otherwise one source would get the grants that were meant for another. */
bool
hba_find_owner(const Hba *hba, Bytes name, HbaClaim *owner)
{
	HbaClaim contest[2];

	*owner = (HbaClaim) {0};
	return hba_next_claim(hba, name, owner) &&
		   !hba_find_contest(hba, name, contest);
}

/* Two maps can give one name to different accounts, even at the same source. */
bool
hba_find_contest(const Hba *hba, Bytes name, HbaClaim claims[2])
{
	HbaClaim *a = &claims[0];
	HbaClaim *b = &claims[1];

	for (*a = (HbaClaim) {0}; hba_next_claim(hba, name, a);)
	{
		for (*b = *a; hba_next_claim(hba, name, b);)
		{
			if (strcmp(a->map, b->map) != 0 ||
				!(hba_includes_source(a->rule, b->rule) ||
				  hba_includes_source(b->rule, a->rule)))
				return true;
		}
	}
	return false;
}

/* The contents are not compared, because they change without a reload. */
bool
hba_has_same_keys(const HbaRule *a, const HbaRule *b)
{
	return bytes_equal(a->source, b->source) &&
		   a->keys_digest == b->keys_digest;
}

/* A rule for all trusted CAs includes the rule for any one of them. */
bool
hba_includes_source(const HbaRule *wide, const HbaRule *narrow)
{
	if (wide == NULL || narrow == NULL)
		return wide == narrow;
	return kind_of_source(wide) == kind_of_source(narrow) &&
		   bytes_equal(bytes_from_cstr(wide->module),
					   bytes_from_cstr(narrow->module)) &&
		   hba_has_same_keys(wide, narrow) &&
		   has_conditions(narrow, wide->conditions) &&
		   (wide->issuer == NULL ||
			bytes_equal_cstr(bytes_from_cstr(narrow->issuer), wide->issuer));
}

/* A rule without the map does not own the name, even for the same source. */
HbaNameOwner
hba_name_owner(const Hba *hba, const HbaRule *rule, const HbaUser *user)
{
	HbaClaim claim;

	if (user->is_unqualified || !hba_find_owner(hba, user->name, &claim))
		return NAME_UNQUALIFIED;
	for (claim = (HbaClaim) {0}; hba_next_claim(hba, user->name, &claim);)
	{
		if (claim.rule == rule)
			return NAME_OF_RULE;
	}
	return NAME_OF_OTHER;
}

/* The pattern is not consulted, as for claims. */
bool
hba_yields_without_claim(const Hba *hba, const HbaRule *rule, Bytes name)
{
	const IdentLine *line = NULL;

	Assert(rule->map != NULL);
	do
		line = ident_next(hba->maps, rule->map, line);
	while (line != NULL && (line->is_role || line->qualifies ||
							!ident_fits_target(line, name)));
	return line != NULL;
}

/* A map without a rule counts too, because the rule may come back. */
bool
hba_claims_with_roles(const Hba *hba, Bytes name)
{
	for (HbaClaim claim = {0}; hba_next_claim(hba, name, &claim);)
	{
		for (const IdentLine *line = NULL;
			 (line = ident_next(hba->maps, claim.map, line)) != NULL;)
		{
			if (line->is_role)
				return true;
		}
	}
	return false;
}

/* The next rule that uses the map, or NULL.  after: NULL at first. */
static const HbaRule *
next_rule_of_map(const Hba *hba, const char *map, const HbaRule *after)
{
	for (const Rule *each = after == NULL ? hba->rules :
											(const Rule *) after + 1;
		 each < hba->rules + hba->n; each++)
	{
		if (each->rule.map != NULL && strcmp(each->rule.map, map) == 0)
			return &each->rule;
	}
	return NULL;
}

/* The method, where clientcert=sufficient counts as cert. */
static HbaMethod
kind_of_source(const HbaRule *rule)
{
	return rule->is_cert_sufficient ? HBA_CERT : rule->method;
}

/* Has the rule's module declared all of these conditions? */
static bool
has_conditions(const HbaRule *rule, Bytes conditions)
{
	uint64_t wanted;

	for (Cursor all = cursor_make(conditions); cursor_get_u64(&all, &wanted);)
	{
		Cursor own = cursor_make(rule->conditions);
		uint64_t found;

		do
		{
			if (!cursor_get_u64(&own, &found))
				return false;
		} while (found != wanted);
	}
	return true;
}
