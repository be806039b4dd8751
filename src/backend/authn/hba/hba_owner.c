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
#include "common/modulewire.h"
#include "rule.h"

static const HbaRule *next_rule_of_map(const Hba *hba, const char *map,
									   const HbaRule *after);
static HbaMethod kind_of_source(const HbaRule *rule);
static Bytes issuer_of(const HbaRule *rule);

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
	HbaClaim other = {0};

	if (!hba_next_claim(hba, name, &other))
		return false;
	*owner = other;
	while (hba_next_claim(hba, name, &other))
	{
		if (!hba_has_same_source(owner->rule, other.rule))
			return false;
	}
	return true;
}

/* The contents are not compared, because they change without a reload. */
bool
hba_has_same_keys(const HbaRule *a, const HbaRule *b)
{
	return bytes_equal(a->source, b->source) &&
		   a->keys_digest == b->keys_digest;
}

/* The tenants of one provider can share their keys, so the issuer counts too.
 */
bool
hba_has_same_source(const HbaRule *a, const HbaRule *b)
{
	if (a == NULL || b == NULL)
		return a == b;
	return kind_of_source(a) == kind_of_source(b) &&
		   bytes_equal(bytes_from_cstr(a->module),
					   bytes_from_cstr(b->module)) &&
		   hba_has_same_keys(a, b) && bytes_equal(issuer_of(a), issuer_of(b));
}

/* A rule without the map does not own the name, even for the same source. */
HbaNameOwner
hba_name_owner(const Hba *hba, const HbaRule *rule, const HbaUser *user)
{
	HbaClaim claim;

	if (user->is_unqualified || !hba_find_owner(hba, user->name, &claim))
		return NAME_UNQUALIFIED;
	while (claim.rule != rule)
	{
		if (!hba_next_claim(hba, user->name, &claim))
			return NAME_OF_OTHER;
	}
	return NAME_OF_RULE;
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

/* The option issuer of a built-in method or of a module; empty: it has none. */
static Bytes
issuer_of(const HbaRule *rule)
{
	Cursor settings = cursor_make(rule->settings);
	Bytes name;
	Bytes value;

	while (module_setting_next(&settings, &name, &value))
	{
		if (bytes_equal_cstr(name, "issuer"))
			return value;
	}
	return bytes_from_cstr(rule->issuer);
}
