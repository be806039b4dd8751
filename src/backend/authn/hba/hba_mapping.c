/*
 * hba_mapping.c
 *    Translates the user and the groups that a module reports into a user and
 *    roles of this server.
 *
 * With a map, the first line that gives the subject a user decides, and every
 * line that gives a role adds it.  Without a map, the names stay as they are.
 *
 * Other people choose the names at an issuer.  So root and the other predefined
 * roles result only from the operator's own words: a line of the map without
 * \1 or, if there is no map, a +role in the rule's USER column.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "authn/hba/hba_mapping.h"
#include "authstore/authstore.h"
#include "rule.h"

static bool map_name(HbaMapping *mapping, bool is_group, Bytes name);
static void add_role(HbaMapping *mapping, Bytes role, bool is_literal);
static void encode_roles(HbaMapping *mapping);
static bool names_role(const Hba *hba, const HbaRule *rule, Bytes role);

/* A search that fails refuses the user, because a role can also restrict. */
bool
hba_mapping_step(HbaMapping *mapping)
{
	RoleNameCursor groups = role_names_begin(mapping->groups);
	const bool is_group = mapping->user.len > 0;
	Bytes name = mapping->subject;

	Assert(mapping->rule->method == HBA_MODULE);
	if (is_group && !role_names_next(&groups, &name))
	{
		encode_roles(mapping);
		return false;
	}
	if (is_group)
		mapping->groups =
			bytes_make(groups.pos, (size_t) (groups.end - groups.pos));
	if (mapping->rule->map == NULL && is_group)
		add_role(mapping, name, names_role(mapping->hba, mapping->rule, name));
	else if (mapping->rule->map == NULL)
		mapping->user = name;
	else if (!map_name(mapping, is_group, name))
		mapping->user = BYTES_EMPTY;
	return mapping->user.len > 0;
}

/* Tokens from a login by one rule may be presented under another. */
bool
hba_mapping_can_give(const Hba *hba, const HbaRule *rule, Bytes roles)
{
	RoleNameCursor names = role_names_begin(roles);
	Bytes role;

	while (role_names_next(&names, &role))
	{
		if (auth_role_is_predefined(role) && !names_role(hba, rule, role))
			return false;
	}
	return true;
}

/* For reports. */
bool
hba_mapping_has_role(const Hba *hba, const HbaRule *rule, Bytes role)
{
	if (auth_role_is_predefined(role))
		return names_role(hba, rule, role);
	return rule->map == NULL ||
		   ident_can_yield(hba->maps, rule->map, true, role);
}

/*
 * The token of a login contains what the map gave at that time, and the server
 * cannot repeat the login.  So the id covers the lines that may have had a part
 * in the result: those for users, and those for the roles that the token has.
 */
uint32_t
hba_mapping_login_id(const Hba *hba, const HbaRule *rule, Bytes roles)
{
	const IdentLine *line = NULL;
	uint32_t id = rule->module_id;
	Buf text = {0};

	while (rule->map != NULL &&
		   (line = ident_next(hba->maps, rule->map, line)) != NULL)
	{
		RoleNameCursor names = role_names_begin(roles);
		bool has_part = !line->is_role;
		Bytes role;

		while (!has_part && role_names_next(&names, &role))
			has_part = ident_fits_target(line, role);
		if (!has_part)
			continue;
		text.len = 0;
		buf_put_bytes(&text, line->kind);
		buf_put_bytes(&text, line->name);
		buf_put_u8(&text, line->is_role);
		buf_put_bytes(&text, line->target);
		id = rule_extend_digest(id, text.data, text.len);
	}
	buf_free(&text);
	return id & ~LOGIN_IS_LITERAL;
}

/* Apply the map to one name.  Returns false if a search reaches a limit. */
static bool
map_name(HbaMapping *mapping, bool is_group, Bytes name)
{
	const IdentLine *line = NULL;
	RegexpResult result = REGEXP_NO_MATCH;
	Buf target = {0};

	while (result != REGEXP_FAILED &&
		   (line = ident_next(mapping->hba->maps, mapping->rule->map, line)) !=
			   NULL)
	{
		if (!bytes_equal_cstr(line->kind, is_group ? IDENT_GROUP : "") ||
			(!line->is_role && mapping->user.len > 0))
			continue;
		result = ident_match(line, name, &target);
		if (target.len == 0)
			continue;
		if (line->is_role)
			add_role(mapping, buf_bytes(&target), line->is_literal);
		else
		{
			Assert(!is_group);
			mapping->user = mcx_bytes_dup(mapping->mcx, buf_bytes(&target));
			mapping->is_literal = line->is_literal;
			mapping->qualifies = line->qualifies;
		}
	}
	buf_free(&target);
	return result != REGEXP_FAILED;
}

/* Keep a copy of a role, unless it is reserved or too long to exist. */
static void
add_role(HbaMapping *mapping, Bytes role, bool is_literal)
{
	if (role.len > AUTH_MAX_NAME_BYTES ||
		(auth_role_is_predefined(role) && !is_literal))
		return;
	array_reserve(mapping->mcx, mapping->found, mapping->found_cap,
				  mapping->nfound + 1);
	mapping->found[mapping->nfound++] = mcx_bytes_dup(mapping->mcx, role);
}

/* Set mapping->roles, sorted and without duplicates. */
static void
encode_roles(HbaMapping *mapping)
{
	Buf roles = {.mcx = mapping->mcx};

	role_names_encode(mapping->found, mapping->nfound, &roles);
	mapping->roles = buf_bytes(&roles);
	Assert(hba_mapping_can_give(mapping->hba, mapping->rule, mapping->roles));
}

/* Does the map spell out this role or, without a map, the USER column? */
static bool
names_role(const Hba *hba, const HbaRule *rule, Bytes role)
{
	if (rule->map == NULL)
		return rule_has_item(rule, USER_ROLE, role);
	return ident_spells_out(hba->maps, rule->map, true, role);
}
