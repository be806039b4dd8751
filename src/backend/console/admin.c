/*
 * admin.c
 *    Turns statements that change something into requests.
 *
 * A statement makes its change with one request, so it is atomic.  Only a
 * question may come before that request.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <strings.h>

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "admin.h"
#include "authn/fingerprint.h"
#include "authn/hba/hba_check.h"
#include "authn/hba/hba_claims.h"
#include "authn/tokencache.h"
#include "authstore/revokedtoken.h"
#include "authstore/simpletoken.h"
#include "authstore/usage.h"
#include "certplan.h"
#include "dryrun.h"
#include "permplan.h"
#include "permsql.h"
#include "raftworker/memberrequest.h"
#include "reportrows.h"
#include "state/membership/format.h"
#include "storage/ipc/procstat_credential.h"
#include "storage/ipc/raftstatus.h"

typedef struct Planner
{
	const Statement *statement;
	bool is_admin;
	MemContext *mcx;
	AdminPlan *plan;
	ConsoleError *error;
} Planner;

/* a warning takes no further remark once it is this long */
#define MAX_REMARKS_BYTES 250

/* a message of this type, allocated with the plan */
#define NEW_MESSAGE(p, type, init) \
	((type *) copy_message((p)->mcx, &(type) init, sizeof(type)))

static void *copy_message(MemContext *mcx, const void *message, size_t size);
static void add_step(Planner *p, RpcId rpc, void *message);
static bool check_new_password(Planner *p);
static bool change_permissions(Planner *p);
static void note_skipped_parts(Planner *p, const PermStatement *change);
static const char *describe_skipped(const PermModel *model,
									const PermPart *part);
static const char *describe_source(const PermModel *model,
								   const PermPart *part);
static bool alter_user(Planner *p);
static bool check_rate_limit(Planner *p, LogOp *op);
static bool check_limited_role(Planner *p, const StoreVersion *v, Bytes name);
static bool check_limited_user(Planner *p, const StoreVersion *v, LogOp *op);
static const char *advise_on_limit(Planner *p, const StoreVersion *v,
								   Bytes name);
static bool check_user_to_disable(Planner *p, Bytes name);
static void note_lockout(Planner *p, Bytes name);
static bool change_password(Planner *p);
static bool has_no_password(const char *name);
static void alter_prefix(Planner *p);
static bool apply_file(Planner *p);
static bool nobody_would_break(Planner *p);
static bool discard_usage(Planner *p);
static bool is_known_user(Bytes name);
static bool change_revocation(Planner *p);
static void change_data(Planner *p);
static void add_if_revision(Planner *p, Etcdserverpb__RequestOp *op);
static void maintain(Planner *p);
static bool kill_session(Planner *p);
static void plan_admin_request(Planner *p);
static bool finalize_upgrade(Planner *p);
static bool check_claimed_users(Planner *p, const StoreVersion *v);
static bool revoke_token(Planner *p);
static bool check_unknown_token(Planner *p, Bytes secret);
static bool is_known_token(const uint8_t *fingerprint);
static Bytes bare_token(Bytes text);
static bool is_token_in_use(const uint8_t *fingerprint);
static bool read_fingerprint(Bytes digits, uint8_t hash[TOKEN_HASH_BYTES]);
static bool fail_with_hint(Planner *p, const char *sqlstate,
						   const char *message, const char *hint);
static void add_logop(Planner *p, const LogOp *op);
static void add_service(Planner *p, const ServiceRequest *service);
static char *text_of(Planner *p, Bytes b);
static ProtobufCBinaryData binary_of(Planner *p, Bytes b);

/*
 * Translate a statement into a list of requests in mcx.  The caller sends them;
 * nothing is changed here.
 */
bool
admin_plan(const Statement *statement, bool is_admin, MemContext *mcx,
		   AdminPlan *plan, ConsoleError *error)
{
	Planner p = {statement, is_admin, mcx, plan, error};

	*plan = (AdminPlan) {.n = 0};
	switch (statement->kind)
	{
		case STATEMENT_CREATE_USER:
		case STATEMENT_DROP_USER:
		case STATEMENT_CREATE_ROLE:
		case STATEMENT_DROP_ROLE:
		case STATEMENT_GRANT_ROLE:
		case STATEMENT_REVOKE_ROLE:
		case STATEMENT_GRANT_KEYS:
		case STATEMENT_REVOKE_KEYS:
			return check_new_password(&p) && change_permissions(&p);
		case STATEMENT_ALTER_USER:
			return check_new_password(&p) && alter_user(&p);
		case STATEMENT_ALTER_PREFIX:
			alter_prefix(&p);
			return true;
		case STATEMENT_APPLY:
			return apply_file(&p);
		case STATEMENT_MANAGE_ROLES:
		case STATEMENT_MANAGE_USERS:
		case STATEMENT_ASSERT_CAN:
		case STATEMENT_ASSERT_CANNOT:
		case STATEMENT_ASSERT_ONLY:
			(void) console_fail(error, "0A000",
								"%s is allowed only in a permissions file",
								statement->tag);
			strcpy(
				error->hint,
				"A permissions file is not a script.  Use clavsql plan FILE and clavsql apply FILE.");
			return false;
		case STATEMENT_DISCARD_USAGE:
			return discard_usage(&p);
		case STATEMENT_AUTH_ENABLE:
			if (is_admin && !statement->is_forced && !nobody_would_break(&p))
				return false;
			add_step(&p, RPC_AUTH_AUTH_ENABLE,
					 NEW_MESSAGE(&p, Etcdserverpb__AuthEnableRequest,
								 ETCDSERVERPB__AUTH_ENABLE_REQUEST__INIT));
			return true;
		case STATEMENT_AUTH_PERMISSIVE:
			add_logop(&p, &(LogOp) {.kind = LOGOP_AUTH_PERMISSIVE});
			plan->notice =
				"keys are not protected: requests without permission are recorded but still executed";
			return true;
		case STATEMENT_AUTH_DISABLE:
			add_step(&p, RPC_AUTH_AUTH_DISABLE,
					 NEW_MESSAGE(&p, Etcdserverpb__AuthDisableRequest,
								 ETCDSERVERPB__AUTH_DISABLE_REQUEST__INIT));
			return true;
		case STATEMENT_REVOKE_CERTIFICATE:
		case STATEMENT_REINSTATE_CERTIFICATE:
			return change_revocation(&p);
		case STATEMENT_PUT:
		case STATEMENT_DELETE:
			change_data(&p);
			return true;
		case STATEMENT_COMPACT:
		case STATEMENT_CHECKPOINT:
			maintain(&p);
			return true;
		case STATEMENT_FINALIZE_UPGRADE:
			return finalize_upgrade(&p);
		case STATEMENT_REVOKE_TOKEN:
			return revoke_token(&p);
		case STATEMENT_LOGOUT:
			add_logop(&p, &(LogOp) {.kind = LOGOP_LOGOUT});
			return true;
		case STATEMENT_KILL_SESSION:
			return kill_session(&p);
		case STATEMENT_ALTER_SYSTEM:
		case STATEMENT_RELOAD:
			plan_admin_request(&p);
			return true;
		default:
			return console_fail(error, "0A000", "%s is not supported",
								statement->tag);
	}
}

static void *
copy_message(MemContext *mcx, const void *message, size_t size)
{
	return mcx_memdup(mcx, message, size);
}

static void
add_step(Planner *p, RpcId rpc, void *message)
{
	AdminPlan *plan = p->plan;

	array_reserve(p->mcx, plan->steps, plan->cap, plan->n + 1);
	plan->steps[plan->n++] = (AdminStep) {.rpc = rpc, .message = message};
}

/* ---- users and roles ---- */

/* Reject a password with which no client could log in.  False with an error. */
static bool
check_new_password(Planner *p)
{
	const Statement *s = p->statement;

	if (!s->has_password)
		return true;
	if (s->password.len == 0)
	{
		(void) console_fail(p->error, "22023", "the new password is empty");
		if (s->kind == STATEMENT_CREATE_USER)
			strcpy(
				p->error->hint,
				"Omit PASSWORD for a user who logs in only with a certificate or through a module.");
		return false;
	}
	if (bytes_find(s->password, '\0') != NULL)
		return console_fail(p->error, "22023",
							"a password cannot contain a zero byte");
	return true;
}

/* Plan CREATE, DROP, GRANT or REVOKE.  Apply decides about them. */
static bool
change_permissions(Planner *p)
{
	LogOp op = {.kind = LOGOP_STATEMENT};

	if (!permsql_read(p->statement, p->mcx, &op.statement, p->error))
		return false;
	add_logop(p, &op);
	if (p->is_admin)
		note_skipped_parts(p, &op.statement);
	if (p->plan->notice == NULL &&
		p->statement->user_clause == USER_CLAUSE_NOLOGIN)
		p->plan->notice =
			"a certificate or a module can still authenticate this user; ALTER USER ... NOLOGIN prevents that";
	return true;
}

/*
 * Tell the client about the parts that do less than they say.  The other parts
 * may change something, so the result of the statement would not show that.
 */
static void
note_skipped_parts(Planner *p, const PermStatement *change)
{
	const PermModel model = permmodel_load_named(store_pin(), change, p->mcx);
	PermPart part = permstatement_parts(change);
	Buf text = {.mcx = p->mcx};

	while (permstatement_next(&part))
	{
		const char *remark = describe_skipped(&model, &part);

		if (remark == NULL)
			remark = describe_source(&model, &part);
		if (remark == NULL)
			continue;
		if (text.len >= MAX_REMARKS_BYTES)
		{
			buf_printf(&text, "; and more");
			break;
		}
		buf_printf(&text, "%s%s", text.len > 0 ? "; " : "", remark);
	}
	store_unpin();
	if (text.len > 0)
		p->plan->notice = text_of(p, buf_bytes(&text));
}

/* What a part leaves undone, in the model's memory; NULL if nothing. */
static const char *
describe_skipped(const PermModel *model, const PermPart *part)
{
	MemContext *mcx = model->mcx;
	const UserDef *user = permmodel_user(model, part->user);
	const Membership *m = userdef_membership(user, part->role);

	if (part->kind == PERMSTATEMENT_DROP_USER && user == NULL)
		return mcx_printf(mcx, "user \"%s\" does not exist, skipping",
						  reportrows_name(mcx, part->user));
	if (part->kind == PERMSTATEMENT_DROP_ROLE &&
		permmodel_role(model, part->role) == NULL)
		return mcx_printf(mcx, "role \"%s\" does not exist, skipping",
						  reportrows_name(mcx, part->role));
	if (part->kind == PERMSTATEMENT_CREATE_USER && user != NULL)
		return mcx_printf(
			mcx,
			"user \"%s\" already exists, so only IN ROLE takes effect; ALTER USER sets PASSWORD or NOLOGIN",
			reportrows_name(mcx, part->user));
	if (part->kind == PERMSTATEMENT_GRANT_ROLE && m != NULL && m->until_s != 0)
		return mcx_printf(
			mcx,
			"the role \"%s\" of \"%s\" still expires at %s; UNTIL 'infinity' would make it permanent",
			reportrows_name(mcx, part->role), reportrows_name(mcx, part->user),
			reportrows_time(mcx, m->until_s));
	return NULL;
}

/* What a part means for a user whom a module supplies; NULL if nothing. */
static const char *
describe_source(const PermModel *model, const PermPart *part)
{
	if (part->kind == PERMSTATEMENT_CREATE_USER)
		return permsql_describe_lockout(model->v, part->user, model->mcx);
	if (part->kind == PERMSTATEMENT_DROP_USER && part->is_external)
		return mcx_printf(
			model->mcx,
			"\"%s\" can still log in if the identity provider supplies the roles; ALTER USER ... NOLOGIN prevents that",
			reportrows_name(model->mcx, part->user));
	return permsql_describe_source_role(model, part);
}

/*
 * Plan ALTER USER.  For a user without a password, a new one would succeed and
 * change nothing, as in etcd.
 */
static bool
alter_user(Planner *p)
{
	static const UserAction actions[] = {
		[USER_CLAUSE_RETAIN] = USER_RETAIN_PASSWORD,
		[USER_CLAUSE_DISCARD] = USER_DISCARD_PASSWORD,
		[USER_CLAUSE_ATTRIBUTE] = USER_SET_ATTRIBUTE,
	};
	const Statement *s = p->statement;
	LogOp op = {.kind = LOGOP_USER_ALTER,
				.user.name = bytes_from_cstr(s->names[0]),
				.user.action = actions[s->user_clause],
				.user.attribute = s->attribute,
				.user.is_forced = s->is_forced};

	if (s->has_password && p->is_admin && has_no_password(s->names[0]))
	{
		(void) console_fail(
			p->error, "55000",
			"user \"%s\" was created without a password and cannot be given one",
			s->names[0]);
		strcpy(
			p->error->hint,
			"Recreate the user with DROP USER and CREATE USER ... PASSWORD, adding IN ROLE for the roles.");
		return false;
	}
	if (logop_changes_login(&op) && s->attribute.value != 0 && p->is_admin &&
		!check_user_to_disable(p, op.user.name))
		return false;
	if (logop_changes_login(&op) && s->attribute.value == 0 && p->is_admin)
		note_lockout(p, op.user.name);
	if (p->is_admin && !check_rate_limit(p, &op))
		return false;
	if (s->user_clause == USER_CLAUSE_NONE)
		return change_password(p);
	if (!permsql_read_until(s, p->mcx, &op.user.until_s, p->error))
		return false;
	/* every data format can replace a password that has leaked */
	if (s->has_password && s->user_clause == USER_CLAUSE_DISCARD)
		op.kind = LOGOP_USER_CHANGE_PASSWORD;
	add_logop(p, &op);
	return true;
}

/* Check the name if the clause is RATE LIMIT.  Returns false with an error. */
static bool
check_rate_limit(Planner *p, LogOp *op)
{
	const AuthAttr attr = op->user.attribute.attr;
	const StoreVersion *v;
	bool is_valid;

	if (attr != AUTHATTR_RATE_LIMIT && attr != AUTHATTR_ROLE_RATE_LIMIT)
		return true;
	v = store_pin();
	if (!store_authenticates(v) && op->user.attribute.value != 0)
		p->plan->notice = "rate limits are not enforced until AUTH ENABLE";
	/* in an older format, the request fails with a more useful error */
	is_valid =
		logop_format(op) > v->format ||
		(attr == AUTHATTR_RATE_LIMIT ? check_limited_user(p, v, op) :
									   check_limited_role(p, v, op->user.name));
	store_unpin();
	return is_valid;
}

/* RATE LIMIT needs a stored role.  Returns false with an error. */
static bool
check_limited_role(Planner *p, const StoreVersion *v, Bytes name)
{
	const char *hint = "";

	if (auth_role(v, name) != NULL)
		return true;
	if (auth_role_is_predefined(name))
		hint =
			"To limit the users of a predefined role, first add it with CREATE ROLE.";
	else if (usage_knows_user(v, name))
		hint = "A user has this name.  Use ALTER USER to limit that user.";
	return fail_with_hint(p, "42704",
						  mcx_printf(p->mcx, "role \"%s\" does not exist",
									 reportrows_name(p->mcx, name)),
						  hint);
}

/*
 * RATE LIMIT needs a stored user.  Like GRANT, it creates a user with a
 * qualified name who has been seen.  Storing any other user of a module would
 * lock that user out, and so would adding a limit to the entry that NOLOGIN has
 * created, because LOGIN would then keep it.  Returns false with an error.
 */
static bool
check_limited_user(Planner *p, const StoreVersion *v, LogOp *op)
{
	const Bytes name = op->user.name;
	const UserEntry *user = auth_user(v, name);
	const bool is_set = op->user.attribute.value != 0;
	const bool is_known = usage_knows_user(v, name);

	if (is_set && is_known && hba_is_qualified_name(v, name))
	{
		op->user.is_forced = user == NULL;
		return true;
	}
	if (user != NULL && !(is_set && user->attrs.is_external))
		return true;
	return fail_with_hint(
		p, "42704",
		mcx_printf(p->mcx, "user \"%s\" %s", reportrows_name(p->mcx, name),
				   is_known ? "is not a stored user" : "does not exist"),
		advise_on_limit(p, v, name));
}

/* A hint on limiting a name that is not a stored user; it may be empty. */
static const char *
advise_on_limit(Planner *p, const StoreVersion *v, Bytes name)
{
	const char *label = permsql_describe_label(v, name, p->mcx);

	if (auth_user(v, name) != NULL ||
		permsql_describe_lockout(v, name, p->mcx) != NULL)
		return "Storing this user would lock it out, because no map qualifies its name.  Use ALTER ROLE to limit one of its roles, which the table users shows.";
	if (auth_role(v, name) != NULL)
		return "A role has this name.  Use ALTER ROLE to limit each of its users.";
	if (label != NULL)
		return mcx_printf(p->mcx, "Note that %s.", label);
	if (p->statement->attribute.value == 0)
		return "Only stored users and roles have limits.  See the tables users and roles.";
	return hba_is_qualified_name(v, name) || usage_knows_user(v, name) ?
			   "Check the spelling, and run CREATE USER first." :
			   "";
}

/*
 * NOLOGIN accepts any name, because an external user need not have been seen
 * yet.  An unknown name may be misspelled, and almost certainly is if no module
 * can supply it.  Returns false with an error.
 */
static bool
check_user_to_disable(Planner *p, Bytes name)
{
	const char *shown = reportrows_name(p->mcx, name);
	const char *label;

	if (is_known_user(name))
		return true;
	if (!hba_uses_method(HBA_MODULE) && !p->statement->is_forced)
		return fail_with_hint(
			p, "42704", mcx_printf(p->mcx, "user \"%s\" does not exist", shown),
			"Add FORCE to disable an external user of this name, although no HBA rule of this member names a module.");
	p->plan->notice = mcx_printf(
		p->mcx,
		"the name \"%s\" is now disabled, but no such user is stored or has recorded activity; check the spelling",
		shown);
	label = permsql_describe_label(store_pin(), name, p->mcx);
	store_unpin();
	if (label != NULL)
		p->plan->notice = mcx_printf(p->mcx, "%s; %s", p->plan->notice, label);
	return true;
}

/* LOGIN keeps the entry that NOLOGIN has created if it was granted a role. */
static void
note_lockout(Planner *p, Bytes name)
{
	const StoreVersion *v = store_pin();
	const UserEntry *user = auth_user(v, name);

	if (user != NULL && user->attrs.is_external && !user_is_only_disabled(user))
		p->plan->notice = permsql_describe_lockout(v, name, p->mcx);
	store_unpin();
}

/* A new password without a clause is etcd's call, so password_grace applies. */
static bool
change_password(Planner *p)
{
	const Statement *s = p->statement;
	Etcdserverpb__AuthUserChangePasswordRequest *m =
		NEW_MESSAGE(p, Etcdserverpb__AuthUserChangePasswordRequest,
					ETCDSERVERPB__AUTH_USER_CHANGE_PASSWORD_REQUEST__INIT);

	if (!s->has_password)
		return console_fail(p->error, "0A000",
							"a user's password cannot be removed");
	if (guc_password_grace > 0)
		p->plan->notice =
			"password_grace keeps the old password valid; if it has leaked, add DISCARD OLD PASSWORD";
	m->name = (char *) s->names[0];
	m->password = text_of(p, s->password);
	add_step(p, RPC_AUTH_USER_CHANGE_PASSWORD, m);
	return true;
}

static bool
has_no_password(const char *name)
{
	const UserEntry *user = auth_user(store_pin(), bytes_from_cstr(name));
	bool has_none = user != NULL && user->attrs.no_password;

	store_unpin();
	return has_none;
}

/* Plan ALTER PREFIX ... LIMIT. */
static void
alter_prefix(Planner *p)
{
	const Statement *s = p->statement;

	add_logop(p, &(LogOp) {.kind = LOGOP_PREFIX_LIMIT,
						   .limit = {s->value, s->number}});
	if (!store_pin()->auth_enabled && s->number >= 0)
		p->plan->notice = "storage limits are not enforced until AUTH ENABLE";
	store_unpin();
}

/*
 * The errors of a file tell about all roles, so only administrators get them.
 */
static bool
apply_file(Planner *p)
{
	LogOp op = {.kind = LOGOP_PERMISSIONS};
	bool is_good = true;

	if (p->is_admin)
	{
		is_good = permplan_make_entry(store_pin(), p->statement, p->mcx, &op,
									  p->error);
		store_unpin();
	}
	if (op.kind != 0)
		add_logop(p, &op);
	else
		p->plan->notice = "the server has what the file describes";
	return is_good;
}

/* For AUTH ENABLE in permissive mode.  The error names the first few. */
static bool
nobody_would_break(Planner *p)
{
	const StoreVersion *v = store_pin();
	const Impact impact = v->auth_permissive ? impact_of_enforcing(v, p->mcx) :
											   (Impact) {.mcx = p->mcx};
	Buf detail = {.mcx = p->mcx};
	Bytes last = BYTES_EMPTY;

	for (ImpactEffect effect = IMPACT_BREAKS; effect <= IMPACT_MAY_BREAK;
		 effect++)
	{
		for (uint32_t i = 0; i < impact.effects[effect].n; i++)
		{
			const ImpactRow *row = &impact.effects[effect].rows[i];
			const char *line = bytes_equal(row->name, last) ?
								   NULL :
								   dryrun_describe(&impact, row);

			if (line != NULL &&
				detail.len + strlen(line) + 1 < sizeof(p->error->detail))
				buf_printf(&detail, "%s%s", detail.len > 0 ? "\n" : "", line);
			last = row->name;
		}
	}
	if (v->auth_permissive)
		p->plan->notice = dryrun_caveats(&impact);
	store_unpin();
	if (impact_count_breaking(&impact) == 0)
		return true;
	(void) console_fail(p->error, "55000",
						"requests that clients have made would be refused");
	snprintf(p->error->detail, sizeof(p->error->detail), "%.*s",
			 (int) detail.len,
			 detail.len > 0 ? (const char *) detail.data : "");
	strcpy(
		p->error->hint,
		"EXPLAIN AUTH ENABLE lists them all.  Grant the missing permissions, run DISCARD USAGE for clients that have changed, or use AUTH ENABLE FORCE.");
	return false;
}

static bool
discard_usage(Planner *p)
{
	const Bytes name = bytes_from_cstr(p->statement->name);
	LogOp op = {0};
	uint8_t *subject = mcx_alloc(p->mcx, USAGE_SUBJECT_BYTES);

	if (name.len > AUTH_MAX_NAME_BYTES)
		return console_fail(p->error, "42622", "the user name is too long");
	if (name.len > 0 && p->is_admin && !is_known_user(name))
		return console_fail(p->error, "42704", "user \"%s\" does not exist",
							p->statement->name);
	op.kind = LOGOP_USAGE_DISCARD;
	op.discard.now_s = clock_realtime_s();
	subject[0] = USAGE_OF_ADDRESS;
	op.discard.subjects = name.len > 0 ?
							  usage_subject(USAGE_OF_USER, name, subject) :
							  bytes_make(subject, p->statement->is_anonymous);
	add_logop(p, &op);
	return true;
}

/* A certificate or a module may name a user that is not stored. */
static bool
is_known_user(Bytes name)
{
	const bool is_known = usage_knows_user(store_pin(), name);

	store_unpin();
	return is_known;
}

/* Plan REVOKE CERTIFICATE or REINSTATE CERTIFICATE. */
static bool
change_revocation(Planner *p)
{
	LogOp op;

	if (!certplan_make_entry(p->statement, p->mcx, &op, p->error))
		return false;
	if (op.kind == LOGOP_CERTIFICATE_REVOKE && p->is_admin)
	{
		p->plan->notice = certplan_check_revocation(
			&op.certificate, p->statement->is_forced, p->mcx, p->error);
		if (p->plan->notice == NULL)
			return false;
	}
	add_logop(p, &op);
	return true;
}

/* ---- data ---- */

/* Plan PUT or DELETE. */
static void
change_data(Planner *p)
{
	const Statement *s = p->statement;
	Etcdserverpb__RequestOp *op =
		NEW_MESSAGE(p, Etcdserverpb__RequestOp, ETCDSERVERPB__REQUEST_OP__INIT);

	if (s->kind == STATEMENT_PUT)
	{
		op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
		op->request_put = NEW_MESSAGE(p, Etcdserverpb__PutRequest,
									  ETCDSERVERPB__PUT_REQUEST__INIT);
		op->request_put->key = binary_of(p, s->keys.begin);
		op->request_put->value = binary_of(p, s->value);
		/* an edit must not make a key outlive its lease */
		op->request_put->ignore_lease = s->has_revision && s->number > 0;
	}
	else
	{
		op->request_case =
			ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
		op->request_delete_range =
			NEW_MESSAGE(p, Etcdserverpb__DeleteRangeRequest,
						ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT);
		op->request_delete_range->key = binary_of(p, s->keys.begin);
		op->request_delete_range->range_end =
			binary_of(p, keyrange_wire_end(&s->keys));
	}
	if (s->has_revision)
		add_if_revision(p, op);
	else if (s->kind == STATEMENT_PUT)
		add_step(p, RPC_KV_PUT, op->request_put);
	else
		add_step(p, RPC_KV_DELETE_RANGE, op->request_delete_range);
}

/*
 * Plan a transaction that runs op if the key's mod_revision is as stated, or if
 * no key of the range has a later one.
 */
static void
add_if_revision(Planner *p, Etcdserverpb__RequestOp *op)
{
	Etcdserverpb__TxnRequest *m = NEW_MESSAGE(p, Etcdserverpb__TxnRequest,
											  ETCDSERVERPB__TXN_REQUEST__INIT);
	Etcdserverpb__Compare *compare =
		NEW_MESSAGE(p, Etcdserverpb__Compare, ETCDSERVERPB__COMPARE__INIT);

	compare->key = binary_of(p, p->statement->keys.begin);
	compare->result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL;
	compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
	compare->target_union_case =
		ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
	compare->mod_revision = p->statement->number;
	if (p->statement->keys.kind != KEYRANGE_POINT)
	{
		compare->range_end =
			binary_of(p, keyrange_wire_end(&p->statement->keys));
		compare->result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS;
		if (compare->mod_revision < INT64_MAX)
			compare->mod_revision++;
	}
	m->n_compare = m->n_success = 1;
	m->compare = mcx_memdup(p->mcx, &compare, sizeof(compare));
	m->success = mcx_memdup(p->mcx, &op, sizeof(op));
	add_step(p, RPC_KV_TXN, m);
}

/* Plan CHECKPOINT or COMPACT. */
static void
maintain(Planner *p)
{
	const Statement *s = p->statement;

	if (s->kind == STATEMENT_CHECKPOINT)
		add_step(p, RPC_MAINTENANCE_DEFRAGMENT,
				 NEW_MESSAGE(p, Etcdserverpb__DefragmentRequest,
							 ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT));
	else
	{
		Etcdserverpb__CompactionRequest *m =
			NEW_MESSAGE(p, Etcdserverpb__CompactionRequest,
						ETCDSERVERPB__COMPACTION_REQUEST__INIT);

		Assert(s->kind == STATEMENT_COMPACT);
		m->revision = s->number != 0 ? s->number : store_pin()->kv_revision;
		if (s->number == 0)
			store_unpin();
		add_step(p, RPC_KV_COMPACT, m);
	}
}

/* ---- the server ---- */

/*
 * Plan a request to the admin worker of the session's member.  A pid is enough
 * only on a sole member: in a cluster, it may come from another member's row.
 */
static bool
kill_session(Planner *p)
{
	const Statement *s = p->statement;
	uint64_t own_id = atomic_load(&raftstatus_get()->member_id);
	MemberRequest request = {
		.kind = MEMBERREQUEST_KILL,
		.member_id = own_id,
		.pid = s->number > INT32_MAX ? 0 : (uint32_t) s->number,
	};
	bool has_id = s->value.len > 0;
	bool is_alone = store_pin()->members.nitems <= 1;

	store_unpin();
	if (has_id ? !memberrequest_for_session(text_of(p, s->value), &request) :
				 !is_alone)
	{
		(void) console_fail(
			p->error, "22023",
			has_id ? "invalid session id" :
					 "a pid does not identify a session in a cluster");
		strcpy(
			p->error->hint,
			"Use KILL SESSION 'id' with a value from the id column of the sessions table.");
		return false;
	}
	add_service(
		p, &(ServiceRequest) {
			   .kind = request.member_id == own_id ? SERVICE_KILL :
													 SERVICE_MEMBER_KILL,
			   .session = {request.member_id, request.pid, request.started_ms},
		   });
	return true;
}

/* Plan ALTER SYSTEM or a reload as a request to the admin worker. */
static void
plan_admin_request(Planner *p)
{
	const Statement *s = p->statement;
	ServiceRequest service = {.kind = SERVICE_RELOAD};

	if (s->kind == STATEMENT_ALTER_SYSTEM)
		service = (ServiceRequest) {
			.kind = s->value.data == NULL ? SERVICE_RESET : SERVICE_SET,
			.setting = {bytes_from_cstr(s->name), s->value},
		};
	add_service(p, &service);
}

/*
 * The raft worker checks the members again, but its error cannot name one.  A
 * user who is no administrator is to get "permission denied" instead.
 */
static bool
finalize_upgrade(Planner *p)
{
	const StoreVersion *v = store_pin();
	LogOp op = {0};
	const MemberEntry *blocker;
	bool is_good;

	op = (LogOp) {.kind = LOGOP_FORMAT, .format = format_plan(v)};
	blocker = p->is_admin ? format_find_blocker(v, op.format.number) : NULL;
	if (blocker != NULL)
	{
		const MemberStatus *status = member_status(blocker->id);
		char label[MEMBER_LABEL_BYTES];

		member_label(v, blocker->id, label);
		if (status == NULL || atomic_load(&status->newest_format) == 0)
			(void) console_fail(p->error, "55000", "member %s is not connected",
								label);
		else
			(void) console_fail(
				p->error, "55000",
				"member %s does not support data format %" PRIu32, label,
				op.format.number);
		strcpy(
			p->error->hint,
			"Start all members with the new release, or remove members that no longer exist.");
	}
	is_good =
		blocker == NULL && (!p->is_admin || op.format.number == v->format ||
							check_claimed_users(p, v));
	store_unpin();
	add_logop(p, &op);
	return is_good;
}

/*
 * The new format takes the stored users that a map claims away from
 * certificates, and gives their grants to the map's source.  False with an
 * error if there are any, unless the statement has FORCE.
 */
static bool
check_claimed_users(Planner *p, const StoreVersion *v)
{
	Buf users = {.mcx = p->mcx};

	if (auth_has_qualified_names(v) ||
		hba_claims_list(v, MAX_REMARKS_BYTES, &users) == 0)
		return true;
	hba_claims_log(v);
	if (p->statement->is_forced)
	{
		p->plan->notice = mcx_printf(
			p->mcx,
			"only the source of a map can now log in as these stored users: %s",
			text_of(p, buf_bytes(&users)));
		return true;
	}
	(void) fail_with_hint(
		p, "55000", "the identity maps claim the names of stored users",
		"A map's source would get these users' roles, and other certificates and modules could no longer log in as them.  If that is wrong for any of them, change the map's prefix.  Otherwise, use FINALIZE UPGRADE FORCE.");
	snprintf(p->error->detail, sizeof(p->error->detail), "The users are %s.",
			 text_of(p, buf_bytes(&users)));
	return false;
}

/*
 * Plan REVOKE TOKEN.  The server keeps no list of JWTs, of the tokens of
 * modules, or of expired tokens, so it cannot tell an unused one from a typing
 * error.  It revokes the fingerprint, and says so.
 */
static bool
revoke_token(Planner *p)
{
	LogOp op = {.kind = LOGOP_TOKEN_REVOKE};
	uint8_t *hash = op.authenticate.token_hash;
	const Bytes secret = bare_token(p->statement->password);
	Buf digits = {.mcx = p->mcx};
	JwtClaims claims;
	bool is_revoked;

	if (p->statement->has_password && secret.len == 0)
		return console_fail(p->error, "22023", "the token is empty");
	if (p->statement->has_password)
		memcpy(hash, fingerprint_token(secret).fingerprint, TOKEN_HASH_BYTES);
	else if (!read_fingerprint(p->statement->value, hash))
		return fail_with_hint(
			p, "22023", "a token fingerprint must have 64 hexadecimal digits",
			"SELECT fingerprint, username FROM tokens lists the fingerprints.  REVOKE TOKEN SECRET accepts the token itself.");
	add_logop(p, &op);
	if (!p->is_admin)
		return true;

	is_revoked = revokedtoken_is_revoked(store_pin(), hash);
	store_unpin();
	if (is_revoked)
		p->plan->notice = "the token was already revoked";
	if (is_known_token(hash))
		return true;
	if (!check_unknown_token(p, secret))
		return false;
	if (secret.len > 0 && tokencache_find(secret, clock_realtime_s(), &claims))
		return true;
	buf_put_hex(&digits, bytes_make(hash, TOKEN_HASH_BYTES));
	p->plan->notice = mcx_printf(
		p->mcx,
		"fingerprint %.*s is now revoked, but this member does not recognize the token; check the fingerprint for typos",
		(int) digits.len, digits.data);
	return true;
}

/*
 * Reject an unknown token if the statement is evidently a mistake.  Carrying it
 * out would not revoke the intended token, and could publish a secret or its
 * hash in the history of permissions.  False with an error.
 */
static bool
check_unknown_token(Planner *p, Bytes secret)
{
	const Statement *s = p->statement;
	uint8_t hash[TOKEN_HASH_BYTES] = {0};

	if (!s->has_password &&
		is_known_token(fingerprint_token(s->value).fingerprint))
		return fail_with_hint(p, "22023",
							  "this is a token, not a token's fingerprint",
							  "Write REVOKE TOKEN SECRET 'token'.");
	if (s->has_password && read_fingerprint(secret, hash) &&
		is_known_token(hash))
		return fail_with_hint(
			p, "22023", "this is a token's fingerprint, not a token",
			"Write REVOKE TOKEN 'fingerprint', without SECRET.");
	if (s->has_password && !fingerprint_is_safe(secret) &&
		!hba_uses_method(HBA_MODULE))
		return fail_with_hint(
			p, "22023",
			"the server does not know this token, and no module could accept it",
			"Check the token for typos.  To revoke it anyway, write REVOKE TOKEN 'fingerprint', without SECRET.  The fingerprint is the token's SHA-256.");
	return true;
}

/*
 * Is this the fingerprint of a simple token, of a token that is in use on this
 * member, or of one that was revoked?
 */
static bool
is_known_token(const uint8_t *fingerprint)
{
	const StoreVersion *v = store_pin();
	const bool is_known = simpletoken_find_hash(v, fingerprint) != NULL ||
						  revokedtoken_is_revoked(v, fingerprint) ||
						  is_token_in_use(fingerprint);

	store_unpin();
	return is_known;
}

/* The token in a text that may be the value of an Authorization header. */
static Bytes
bare_token(Bytes text)
{
	static const char scheme[] = "Bearer";
	const size_t n = strlen(scheme);

	text = fingerprint_trim(text);
	if (text.len < n || strncasecmp((const char *) text.data, scheme, n) != 0 ||
		(text.len > n && !isspace(text.data[n])))
		return text;
	return fingerprint_trim(bytes_make(text.data + n, text.len - n));
}

/* Does session_credentials list this token for a connection of this member? */
static bool
is_token_in_use(const uint8_t *fingerprint)
{
	ProcStatCredential entry;

	for (int slot = 0; slot < (int) control_slots_used(); slot++)
	{
		uint32_t position = 0;

		while (procstat_credential_next(slot, &position, &entry))
		{
			if (entry.identity.kind != IDENTITY_CN &&
				memcmp(entry.identity.credential.fingerprint, fingerprint,
					   CREDENTIAL_FINGERPRINT_BYTES) == 0)
				return true;
		}
	}
	return false;
}

/* Decode a fingerprint.  False unless the text has just its digits. */
static bool
read_fingerprint(Bytes digits, uint8_t hash[TOKEN_HASH_BYTES])
{
	bool is_good = digits.len == TOKEN_HASH_BYTES * 2;

	for (size_t i = 0; i < digits.len && is_good; i++)
	{
		int digit = hex_digit(digits.data[i]);

		is_good = digit >= 0;
		hash[i / 2] = (uint8_t) (hash[i / 2] << 4 | (digit & 0xf));
	}
	return is_good;
}

/* Set the error of the statement, and return false. */
static bool
fail_with_hint(Planner *p, const char *sqlstate, const char *message,
			   const char *hint)
{
	(void) console_fail(p->error, sqlstate, "%s", message);
	snprintf(p->error->hint, sizeof(p->error->hint), "%s", hint);
	return false;
}

static void
add_logop(Planner *p, const LogOp *op)
{
	AdminPlan *plan = p->plan;

	array_reserve(p->mcx, plan->steps, plan->cap, plan->n + 1);
	plan->steps[plan->n++] =
		(AdminStep) {.op = mcx_memdup(p->mcx, op, sizeof(*op))};
}

static void
add_service(Planner *p, const ServiceRequest *service)
{
	AdminPlan *plan = p->plan;

	array_reserve(p->mcx, plan->steps, plan->cap, plan->n + 1);
	plan->steps[plan->n++] = (AdminStep) {
		.service = mcx_memdup(p->mcx, service, sizeof(*service)),
	};
}

/* ---- texts ---- */

static char *
text_of(Planner *p, Bytes b)
{
	return mcx_strndup(p->mcx, b.data, b.len);
}

static ProtobufCBinaryData
binary_of(Planner *p, Bytes b)
{
	Bytes copy = mcx_bytes_dup(p->mcx, b);

	return (ProtobufCBinaryData) {.len = copy.len,
								  .data = (uint8_t *) copy.data};
}
