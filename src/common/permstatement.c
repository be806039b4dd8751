/*
 * permstatement.c
 *    Divides a statement about users, roles or permissions into its parts.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "common/logop.h"
#include "common/permstatement.h"

/* what a part counts for in PERMSTATEMENT_MAX_BYTES, beside names and keys */
#define PART_OVERHEAD_BYTES 256

static bool count_names(Bytes names, uint32_t *n);
static bool has_fields(const PermStatement *s, uint32_t nusers,
					   uint32_t nroles);

/*
 * The statement may come from a compromised backend, so this takes linear time.
 */
bool
permstatement_is_valid(const PermStatement *s)
{
	uint32_t nusers;
	uint32_t nroles;
	const uint64_t part_bytes =
		(uint64_t) PART_OVERHEAD_BYTES + s->keys.begin.len + s->keys.end.len;

	if (!count_names(s->users, &nusers) || !count_names(s->roles, &nroles) ||
		!has_fields(s, nusers, nroles))
		return false;
	/* each name occurs once for each name of the other list */
	nusers = nusers > 0 ? nusers : 1;
	nroles = nroles > 0 ? nroles : 1;
	return part_bytes * nusers * nroles + (uint64_t) s->users.len * nroles +
			   (uint64_t) s->roles.len * nusers <=
		   PERMSTATEMENT_MAX_BYTES;
}

/* With users, the walk over the roles begins anew for each user. */
PermPart
permstatement_parts(const PermStatement *s)
{
	return (PermPart) {
		.statement = s,
		.users = cursor_make(s->users),
		.roles = cursor_make(s->users.len == 0 ? s->roles : BYTES_EMPTY),
		.external = cursor_make(s->external),
	};
}

/* Move to the next role, or else to the next user.  False at the end. */
bool
permstatement_next(PermPart *part)
{
	const PermStatement *s = part->statement;
	const bool creates_user = s->kind == PERMSTATEMENT_CREATE_USER;
	uint8_t flag;

	part->kind = s->kind;
	if (cursor_get_bytes(&part->roles, &part->role))
	{
		if (creates_user)
			part->kind = PERMSTATEMENT_GRANT_ROLE;
		return true;
	}
	if (!cursor_get_bytes(&part->users, &part->user))
		return false;
	part->is_external = cursor_get_u8(&part->external, &flag) && flag != 0;
	part->role = BYTES_EMPTY;
	part->roles = cursor_make(s->roles);
	if (part->is_external && s->kind != PERMSTATEMENT_DROP_USER)
		part->kind = PERMSTATEMENT_CREATE_USER;
	return part->kind == PERMSTATEMENT_CREATE_USER || s->roles.len == 0 ||
		   cursor_get_bytes(&part->roles, &part->role);
}

/* The operation borrows from the statement. */
LogOp
permstatement_part_op(const PermPart *part)
{
	const PermStatement *s = part->statement;
	const PermType type = perm_type_of_access(s->access);

	switch (part->kind)
	{
		case PERMSTATEMENT_CREATE_USER:
			return (LogOp) {.kind = LOGOP_USER_ADD,
							.user = {.name = part->user,
									 .phc = s->phc,
									 .no_password = s->phc.len == 0}};
		case PERMSTATEMENT_DROP_USER:
			return (LogOp) {.kind = part->is_external ?
										LOGOP_USER_DELETE_EXTERNAL :
										LOGOP_USER_DELETE,
							.user.name = part->user};
		case PERMSTATEMENT_CREATE_ROLE:
			return (LogOp) {.kind = LOGOP_ROLE_ADD, .role.name = part->role};
		case PERMSTATEMENT_DROP_ROLE:
			return (LogOp) {.kind = LOGOP_ROLE_DELETE, .role.name = part->role};
		case PERMSTATEMENT_GRANT_ROLE:
			return (LogOp) {.kind = LOGOP_USER_GRANT_ROLE,
							.grant = {part->user, part->role, 0}};
		case PERMSTATEMENT_GRANT_ROLE_UNTIL:
			return (LogOp) {.kind = LOGOP_USER_GRANT_ROLE_UNTIL,
							.grant = {part->user, part->role, s->until_s}};
		case PERMSTATEMENT_REVOKE_ROLE:
			return (LogOp) {.kind = LOGOP_USER_REVOKE_ROLE,
							.grant = {part->user, part->role, 0}};
		case PERMSTATEMENT_GRANT_KEYS:
			return (LogOp) {.kind = LOGOP_ROLE_GRANT_PERMISSION,
							.role = {part->role, type, s->keys}};
		case PERMSTATEMENT_REVOKE_KEYS:
			break;
	}
	Assert(part->kind == PERMSTATEMENT_REVOKE_KEYS);
	return (LogOp) {.kind = LOGOP_ROLE_REVOKE_PERMISSION,
					.role = {part->role, type, s->keys}};
}

/* Returns false if the list is malformed or too long. */
static bool
count_names(Bytes names, uint32_t *n)
{
	Cursor cur = cursor_make(names);
	Bytes name;

	for (*n = 0; cursor_left(&cur) > 0; (*n)++)
	{
		if (*n == PERMSTATEMENT_MAX_NAMES || !cursor_get_bytes(&cur, &name))
			return false;
	}
	return true;
}

/* Is the kind known, and does the statement have what that kind needs? */
static bool
has_fields(const PermStatement *s, uint32_t nusers, uint32_t nroles)
{
	if (s->until_s != 0 && (s->kind != PERMSTATEMENT_GRANT_ROLE_UNTIL ||
							(uint64_t) s->until_s > CLOCK_MAX_S))
		return false;
	if (s->external.len > 0 &&
		(s->external.len != nusers || s->kind == PERMSTATEMENT_CREATE_USER ||
		 s->kind == PERMSTATEMENT_REVOKE_ROLE))
		return false;
	switch (s->kind)
	{
		case PERMSTATEMENT_CREATE_USER:
			return nusers == 1;
		case PERMSTATEMENT_DROP_USER:
			return nusers > 0 && nroles == 0;
		case PERMSTATEMENT_GRANT_ROLE:
		case PERMSTATEMENT_GRANT_ROLE_UNTIL:
		case PERMSTATEMENT_REVOKE_ROLE:
			return nusers > 0 && nroles > 0;
		case PERMSTATEMENT_GRANT_KEYS:
		case PERMSTATEMENT_REVOKE_KEYS:
			return nusers == 0 && nroles > 0 && s->access != 0 &&
				   s->access <= (ACCESS_READ | ACCESS_WRITE);
		case PERMSTATEMENT_CREATE_ROLE:
		case PERMSTATEMENT_DROP_ROLE:
			return nusers == 0 && nroles > 0;
	}
	return false;
}
