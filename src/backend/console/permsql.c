/*
 * permsql.c
 *    Translates statements for the model of permissions, and its refusals into
 *    errors of the console.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "authn/hba/hba_check.h"
#include "authn/hba/hba_owner.h"
#include "authstore/usage.h"
#include "permsql.h"
#include "reportrows.h"

static PermStatement translate(const Statement *s, MemContext *mcx);
static Bytes encode_names(const char *const *names, uint32_t n,
						  MemContext *mcx);
static Bytes find_external(const Statement *s, MemContext *mcx);
static bool describe_missing_user(const PermModel *model, const PermPart *part,
								  ConsoleError *error);
static void put_remark(const char *remark, ConsoleError *error);
static bool describe(const PermModel *model, const PermPart *part, ErrCode code,
					 ConsoleError *error);
static bool describe_missing_role(const PermPart *part, const char *role,
								  ConsoleError *error);

/* An interval after UNTIL becomes a time here, because apply reads no clock. */
bool
permsql_read(const Statement *s, MemContext *mcx, PermStatement *result,
			 ConsoleError *error)
{
	*result = translate(s, mcx);
	if (s->kind == STATEMENT_DROP_USER || s->kind == STATEMENT_GRANT_ROLE)
		result->external = find_external(s, mcx);
	if (!permsql_read_until(s, mcx, &result->until_s, error))
		return false;
	if (permstatement_is_valid(result))
		return true;
	(void) console_fail(error, "54000",
						"the statement names too many users or roles");
	strcpy(error->hint, "Split it into several statements.");
	return false;
}

/* Read the time after UNTIL, which must lie in the future. */
bool
permsql_read_until(const Statement *s, MemContext *mcx, int64_t *until_s,
				   ConsoleError *error)
{
	const int64_t now_s = clock_realtime_s();

	if (!sql_read_until(s, now_s, until_s, error))
		return false;
	if (*until_s != 0 && *until_s <= now_s)
		return console_fail(
			error, "22008",
			"the time after UNTIL is in the past; the server's time is %s",
			reportrows_time(mcx, now_s));
	return true;
}

/* Try the statement on a model, and put a refusal into words. */
bool
permsql_run(PermModel *model, const PermStatement *s, ConsoleError *error)
{
	PermPart failed;
	const ErrCode code = permmodel_run(model, s, &failed);

	return code == ERR_NONE || describe(model, &failed, code, error);
}

/* The caller grants the roles of IN ROLE later, when all roles exist. */
bool
permsql_declare(PermModel *model, const Statement *s, ConsoleError *error)
{
	PermStatement declared = translate(s, model->mcx);

	declared.if_exists = true;
	if (declared.kind == PERMSTATEMENT_CREATE_USER)
		declared.roles = BYTES_EMPTY;
	return sql_read_until(s, model->now_s, &declared.until_s, error) &&
		   permsql_run(model, &declared, error);
}

/* The SQLSTATE remains that of the code, as for the calls of etcd's API. */
void
permsql_explain_refusal(const PermStatement *s, ErrCode code, MemContext *mcx,
						ConsoleError *error)
{
	PermModel model = permmodel_load_named(store_pin(), s, mcx);
	ConsoleError described = {.position = 0};
	PermPart failed;

	Assert(code != ERR_NONE);
	if (permmodel_run(&model, s, &failed) == code)
	{
		(void) describe(&model, &failed, code, &described);
		strcpy(error->message, described.message);
		strcpy(error->hint, described.hint);
	}
	store_unpin();
}

/* A stored user displaces a module's user, unless the name is qualified. */
const char *
permsql_describe_lockout(const StoreVersion *v, Bytes name, MemContext *mcx)
{
	HbaClaim owner;

	if (hba_is_qualified_name(v, name) ||
		(!usage_is_of_module_user(usage_of_user(v, name)) &&
		 !hba_claims_with_roles(hba_current(), name)))
		return NULL;
	return mcx_printf(
		mcx,
		"a module cannot give roles to \"%s\" while the user is stored, so that person is locked out %s",
		reportrows_name(mcx, name),
		hba_find_owner(hba_current(), name, &owner) ?
			"until FINALIZE UPGRADE" :
			"unless a map gives the source a prefix of its own, such as sso:");
}

/* The usage record has the roles that the source gave last. */
const char *
permsql_describe_source_role(const PermModel *model, const PermPart *part)
{
	const StoreVersion *v = model->v;

	if (v == NULL || part->kind != PERMSTATEMENT_REVOKE_ROLE ||
		!role_names_contain(role_names_begin(usage_source_roles(
								v, usage_of_user(v, part->user))),
							part->role))
		return NULL;
	return mcx_printf(
		model->mcx,
		"\"%s\" has the role \"%s\" from the source, which REVOKE does not affect: change the groups or the map, or use NOLOGIN",
		reportrows_name(model->mcx, part->user),
		reportrows_name(model->mcx, part->role));
}

/* Nobody is named, because anybody may have chosen that label. */
const char *
permsql_describe_label(const StoreVersion *v, Bytes name, MemContext *mcx)
{
	COWTREE_FOREACH (item, &v->usage.entries)
	{
		const UsageEntry *entry = container_of(item, UsageEntry, item);

		if (name.len > 0 && bytes_equal(usage_label(entry), name) &&
			!bytes_equal(usage_name(entry), name))
			return mcx_printf(
				mcx,
				"\"%s\" is another user's label, which cannot stand for the name: look the name up in the table users",
				reportrows_name(mcx, name));
	}
	return NULL;
}

/* All fields but until_s and phc. */
static PermStatement
translate(const Statement *s, MemContext *mcx)
{
	static const struct
	{
		StatementKind from;
		PermStatementKind to;
		bool names_are_users;
	} kinds[] = {
		{STATEMENT_CREATE_USER, PERMSTATEMENT_CREATE_USER, true},
		{STATEMENT_DROP_USER, PERMSTATEMENT_DROP_USER, true},
		{STATEMENT_GRANT_ROLE, PERMSTATEMENT_GRANT_ROLE, true},
		{STATEMENT_REVOKE_ROLE, PERMSTATEMENT_REVOKE_ROLE, true},
		{STATEMENT_CREATE_ROLE, PERMSTATEMENT_CREATE_ROLE, false},
		{STATEMENT_DROP_ROLE, PERMSTATEMENT_DROP_ROLE, false},
		{STATEMENT_GRANT_KEYS, PERMSTATEMENT_GRANT_KEYS, false},
		{STATEMENT_REVOKE_KEYS, PERMSTATEMENT_REVOKE_KEYS, false},
	};
	const Bytes names = encode_names(s->names, s->nnames, mcx);
	size_t i = 0;

	while (i < lengthof(kinds) - 1 && kinds[i].from != s->kind)
		i++;
	Assert(kinds[i].from == s->kind);
	Assert(s->until == NULL || s->kind == STATEMENT_GRANT_ROLE);
	return (PermStatement) {
		.kind = s->until != NULL ? PERMSTATEMENT_GRANT_ROLE_UNTIL : kinds[i].to,
		.users = kinds[i].names_are_users ? names : BYTES_EMPTY,
		.roles = kinds[i].names_are_users ?
					 encode_names(s->roles, s->nroles, mcx) :
					 names,
		.if_exists = s->if_exists,
		.access = s->access,
		.keys = s->keys,
	};
}

/* A list of names as in PermStatement. */
static Bytes
encode_names(const char *const *names, uint32_t n, MemContext *mcx)
{
	Buf list = {.mcx = mcx};

	for (uint32_t i = 0; i < n; i++)
		buf_put_bytes(&list, bytes_from_cstr(names[i]));
	return buf_bytes(&list);
}

/*
 * PermStatement.external, because apply does not know the maps.  GRANT creates
 * only users who have been seen, so that a misspelled name still fails.
 */
static Bytes
find_external(const Statement *s, MemContext *mcx)
{
	const StoreVersion *v = store_pin();
	Buf flags = {.mcx = mcx};

	for (uint32_t i = 0; i < s->nnames; i++)
	{
		const Bytes name = bytes_from_cstr(s->names[i]);

		buf_put_u8(&flags, s->kind == STATEMENT_DROP_USER ?
							   hba_is_external_name(v, name) :
							   auth_user(v, name) == NULL &&
								   usage_of_user(v, name) != NULL &&
								   hba_is_qualified_name(v, name));
	}
	store_unpin();
	return bytes_find(buf_bytes(&flags), 1) != NULL ? buf_bytes(&flags) :
													  BYTES_EMPTY;
}

/* Set the error for a part that the model has refused.  Returns false. */
static bool
describe(const PermModel *model, const PermPart *part, ErrCode code,
		 ConsoleError *error)
{
	const char *user = reportrows_name(model->mcx, part->user);
	const char *role = reportrows_name(model->mcx, part->role);

	switch (code)
	{
		case ERR_NAME_TOO_LONG:
			return console_fail(error, "42622",
								"the name is longer than %d bytes",
								AUTH_MAX_NAME_BYTES);
		case ERR_USER_ALREADY_EXIST:
			return console_fail(error, "42710", "user \"%s\" already exists",
								user);
		case ERR_ROLE_ALREADY_EXIST:
			return console_fail(error, "42710", "role \"%s\" already exists",
								role);
		case ERR_USER_NOT_FOUND:
			return describe_missing_user(model, part, error);
		case ERR_USER_IS_EXTERNAL:
			(void) console_fail(error, "55000",
								"\"%s\" is a disabled external user", user);
			strcpy(
				error->hint,
				part->kind == PERMSTATEMENT_DROP_USER ?
					"Dropping the user could let a person from a module log in again.  If you want that, run ALTER USER ... LOGIN first." :
					"ALTER USER ... LOGIN releases the name, and lets that user log in again.");
			return false;
		case ERR_ROLE_NOT_FOUND:
			return describe_missing_role(part, role, error);
		case ERR_ROLE_NOT_GRANTED:
			(void) console_fail(error, "0LP01",
								"the user \"%s\" does not have the role \"%s\"",
								user, role);
			put_remark(permsql_describe_source_role(model, part), error);
			return false;
		case ERR_PERMISSION_NOT_GRANTED:
			if (permmodel_role(model, part->role) == NULL)
				return describe_missing_role(part, role, error);
			(void) console_fail(
				error, "0LP01",
				"the role \"%s\" has no such grant on exactly these keys",
				role);
			snprintf(
				error->hint, sizeof(error->hint),
				"SELECT * FROM permissions WHERE role = '%s' shows the role's permissions.",
				role);
			return false;
		case ERR_INVALID_AUTH_MGMT:
			if (part->kind == PERMSTATEMENT_GRANT_KEYS)
				return console_fail(error, "22023", "the key range is empty");
			return console_fail(error, "0LP01",
								"the user root must keep the role root");
		default:
			return console_fail(error, err_info(code)->sqlstate, "%s",
								err_info(code)->text);
	}
}

/* The name may be that of a person who is not stored, or a label. */
static bool
describe_missing_user(const PermModel *model, const PermPart *part,
					  ConsoleError *error)
{
	const char *user = reportrows_name(model->mcx, part->user);
	const bool is_grant = part->kind != PERMSTATEMENT_DROP_USER &&
						  part->kind != PERMSTATEMENT_REVOKE_ROLE;
	const char *remark;

	(void) console_fail(error, "42704", "user \"%s\" does not exist", user);
	if (model->v == NULL)
		return false;
	remark = is_grant ?
				 permsql_describe_lockout(model->v, part->user, model->mcx) :
				 permsql_describe_source_role(model, part);
	if (remark == NULL)
		remark = permsql_describe_label(model->v, part->user, model->mcx);
	put_remark(remark, error);
	if (is_grant && reportrows_can_quote(part->user) &&
		hba_is_qualified_name(model->v, part->user))
		snprintf(
			error->hint, sizeof(error->hint),
			"Check the spelling.  If the person has not logged in yet, run CREATE USER %.300s first.",
			reportrows_quote(model->mcx, part->user));
	return false;
}

/* Make a remark, which may be NULL, the hint of an error. */
static void
put_remark(const char *remark, ConsoleError *error)
{
	if (remark != NULL)
		snprintf(error->hint, sizeof(error->hint), "Note that %s.", remark);
}

/* The hints are for people who expect a user to be a role, as in PostgreSQL. */
static bool
describe_missing_role(const PermPart *part, const char *role,
					  ConsoleError *error)
{
	(void) console_fail(error, "42704", "role \"%s\" does not exist", role);
	if (part->kind == PERMSTATEMENT_GRANT_KEYS)
		strcpy(
			error->hint,
			"Users get permissions through roles: CREATE ROLE r, GRANT ... TO r, then GRANT r TO the user.");
	if (part->kind == PERMSTATEMENT_DROP_ROLE)
		strcpy(error->hint, "Users are removed with DROP USER.");
	return false;
}
