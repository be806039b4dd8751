/*
 * permplan.c
 *    DUMP PERMISSIONS and APPLY PERMISSIONS: from the state to a file, and from a
 *    file to a change of the state.
 *
 * A plan is the difference between the state and a file (permfile.c).  Its id
 * is a hash of the state, of that difference, and of the users whom it would
 * break.  So APPLY with IF PLAN applies either exactly what was reviewed or
 * nothing, on any member.  The state includes the exceptions to a scope, so the
 * id changes when one is granted or expires.  A dump is the difference between
 * nothing and the state.
 */
#include "server.h"

/* libraries */
#include <openssl/evp.h>

/* lib and utils */
#include "lib/like.h"
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "console/changetext.h"
#include "dryrun.h"
#include "permplan.h"

#define PLAN_ID_BYTES 16

typedef struct Plan
{
	PermModel before;
	PermModel after;
	PermBatch changes;
	Report exceptions; /* one column: what the scope leaves unchanged */
	LogOp op;
	Impact impact;
	const char **drops; /* a line for each dropped role that somebody holds */
	uint32_t ndrops;
	const char *id; /* hexadecimal; NULL: nothing changes */
} Plan;

static const char *describe_attributes(const StoreVersion *v,
									   const PermBatch *dumped, bool is_whole,
									   MemContext *mcx);
static bool has_attribute(const StoreVersion *v, const PermBatch *dumped,
						  bool is_whole, AuthAttr attr);
static bool make_plan(const StoreVersion *v, const Statement *s,
					  MemContext *mcx, Plan *plan, ConsoleError *error);
static void write_exception(void *arg, const AuthChange *change);
static void find_held_drops(Plan *plan, MemContext *mcx);
static uint32_t count_holders(const PermModel *model, Bytes role, Bytes *first);
static const char *hash_plan(const Plan *plan, MemContext *mcx);
static void put_impact(const Impact *impact, Report *report);
static void put_effect(Report *report, ImpactEffect effect, const char *text);
static void put_comment(Report *report, const char *kind, const char *comment);
static void write_changes(const PermModel *before, const PermBatch *changes,
						  Report *lines);
static void write_change(void *arg, const AuthChange *change);

/*
 * Write a permissions file for the roles that match the statement's pattern,
 * and for the users who have them.  Names that are not UTF-8 are left out.
 */
void
permplan_dump(const StoreVersion *v, const Statement *s, Report *report)
{
	const bool is_whole = s->value.data == NULL;
	const Bytes pattern = is_whole ? BYTES_LITERAL("%") : s->value;
	PermModel all = permmodel_load(v, report->mcx);
	PermModel before = {.mcx = report->mcx};
	PermBatch changes = {.roles = all.roles, .users = all.users};
	Buf constant = {.mcx = report->mcx};

	buf_put_quoted(&constant, pattern, '\'', '\'');
	reportrows_put_statement(report,
							 mcx_printf(report->mcx, "MANAGE ROLES LIKE %.*s",
										(int) constant.len, constant.data),
							 NULL);
	for (uint32_t i = 0; i < all.nroles; i++)
	{
		if (reportrows_can_quote(all.roles[i].name) &&
			like_matches(pattern, all.roles[i].name, NULL))
			changes.roles[changes.nroles++] = all.roles[i];
	}
	for (uint32_t i = 0; i < all.nusers; i++)
	{
		UserDef user = all.users[i];

		user.nroles = 0;
		for (uint32_t j = 0; j < all.users[i].nroles; j++)
		{
			if (reportrows_can_quote(user.roles[j].role) &&
				like_matches(pattern, user.roles[j].role, NULL))
				user.roles[user.nroles++] = user.roles[j];
		}
		if (reportrows_can_quote(user.name) && (is_whole || user.nroles > 0))
			changes.users[changes.nusers++] = user;
	}
	report->notice = describe_attributes(v, &changes, is_whole, report->mcx);
	write_changes(&before, &changes, report);
}

/*
 * Report the changes, the exceptions, the impact and the plan id, without
 * changing anything.
 */
bool
permplan_explain(const StoreVersion *v, const Statement *s, Report *report,
				 ConsoleError *error)
{
	Report lines = {.mcx = report->mcx, .ncolumns = 1};
	Plan plan;

	if (!make_plan(v, s, report->mcx, &plan, error))
		return false;
	write_changes(&plan.before, &plan.changes, &lines);
	for (uint32_t i = 0; i < lines.nvalues; i++)
		reportrows_put(
			report,
			REPORT_ROW(PermPlanRow, .kind = "change",
					   .line = (const char *) lines.values[i].text.data));
	for (uint32_t i = 0; i < plan.exceptions.nvalues; i++)
		put_comment(report, "note",
					(const char *) plan.exceptions.values[i].text.data);
	if (plan.id == NULL)
	{
		put_comment(report, "note", "the server has what the file describes");
		return true;
	}
	for (uint32_t i = 0; i < plan.ndrops; i++)
		put_effect(report, IMPACT_MAY_BREAK, plan.drops[i]);
	put_impact(&plan.impact, report);
	reportrows_put(report,
				   REPORT_ROW(PermPlanRow, .kind = "plan", .line = plan.id));
	return true;
}

/*
 * Plan the file again and return its log operation.  With IF PLAN, this fails
 * unless the new plan has the id that was reviewed.  Without it, this fails if
 * the plan drops a role that somebody holds.
 */
bool
permplan_make_entry(const StoreVersion *v, const Statement *s, MemContext *mcx,
					LogOp *op, ConsoleError *error)
{
	Plan plan;

	if (!make_plan(v, s, mcx, &plan, error))
		return false;
	if (s->name[0] != '\0' &&
		(plan.id == NULL || strcmp(s->name, plan.id) != 0))
	{
		(void) console_fail(
			error, "40001",
			"users, roles or the file have changed since the plan");
		strcpy(
			error->detail,
			"A plan also becomes invalid if it would now break a different user.");
		strcpy(error->hint, "Nothing was changed.  Create a new plan.");
		return false;
	}
	if (s->name[0] == '\0' && plan.ndrops > 0)
	{
		(void) console_fail(error, "55000", "%s", plan.drops[0]);
		strcpy(
			error->hint,
			"Nothing was changed.  Review the plan with EXPLAIN APPLY PERMISSIONS, and add IF PLAN with its ID.");
		return false;
	}
	*op = plan.op;
	return true;
}

/* A notice in mcx about the attributes that a dump leaves out, or NULL. */
static const char *
describe_attributes(const StoreVersion *v, const PermBatch *dumped,
					bool is_whole, MemContext *mcx)
{
	Buf text = {.mcx = mcx};

	AUTHATTR_FOREACH (attr)
	{
		const AuthAttrInfo *info = authattr_info(attr);

		if (info->set != NULL && has_attribute(v, dumped, is_whole, attr))
			buf_printf(&text, "%ssome %s have %s", text.len > 0 ? " and " : "",
					   info->owner == ATTR_OF_ROLE ? "roles" : "users",
					   changetext_clause(mcx, &(AuthAttrChange) {attr, 1}));
	}
	if (text.len == 0)
		return NULL;
	buf_printf(&text, ", which a file of permissions neither sets nor removes");
	return mcx_strndup(mcx, text.data, text.len);
}

/*
 * Does a dumped role or user have the attribute?  A whole dump also stands for
 * the disabled external users, although it does not list them.
 */
static bool
has_attribute(const StoreVersion *v, const PermBatch *dumped, bool is_whole,
			  AuthAttr attr)
{
	COWTREE_FOREACH (item, &v->roles)
	{
		if (container_of(item, RoleEntry, item)->attrs.values[attr] != 0 &&
			permbatch_sets_role(dumped, cowitem_key(item)))
			return true;
	}
	COWTREE_FOREACH (item, &v->users)
	{
		if (container_of(item, UserEntry, item)->attrs.values[attr] != 0 &&
			(is_whole || permbatch_sets_user(dumped, cowitem_key(item))))
			return true;
	}
	return false;
}

/*
 * Run the file on a copy of v and compare the two.  plan->id stays NULL if
 * nothing changes.  plan->op is allocated in mcx, and borrows nothing from v.
 */
static bool
make_plan(const StoreVersion *v, const Statement *s, MemContext *mcx,
		  Plan *plan, ConsoleError *error)
{
	const PermFileSet files = {
		.texts = s->files,
		.n = s->nfiles,
		.scope = permscope_prepare(s->scope, mcx),
		.now_s = clock_realtime_s(),
		.exceptions = &(AuthSink) {.on_change = write_exception,
								   .arg = &plan->exceptions},
	};

	*plan = (Plan) {.before = permmodel_load(v, mcx),
					.after = permmodel_load(v, mcx),
					.exceptions = {.mcx = mcx, .ncolumns = 1}};
	if (!permfile_run(&plan->after, &files, error) ||
		!permscope_check(files.scope, &plan->before, &plan->after, error))
		return false;
	plan->changes = permmodel_changes(&plan->before, &plan->after);
	if (permbatch_is_empty(&plan->changes))
		return true;
	plan->op = permbatch_make_entry(v, &plan->changes, mcx);
	plan->impact = dryrun_compare(&plan->before, &plan->after);
	find_held_drops(plan, mcx);
	plan->id = hash_plan(plan, mcx);
	return true;
}

/* AuthSink.on_change: add the text of a comment to Plan.exceptions. */
static void
write_exception(void *arg, const AuthChange *change)
{
	Report *lines = arg;
	MemContext *mcx = lines->mcx;
	const char *text;

	if (change->kind == CHANGE_CREATE_ROLE)
		text =
			mcx_printf(mcx, "the role %s", reportrows_name(mcx, change->role));
	else if (change->kind == CHANGE_CREATE_USER)
		text =
			mcx_printf(mcx, "the user %s", reportrows_name(mcx, change->user));
	else
		text = changetext_statement(mcx, change);
	text = mcx_printf(mcx, "outside the scope, left unchanged: %s", text);
	reportrows_put(lines, &text);
}

/*
 * Fill plan->drops.  Even without any recorded use, a role that somebody holds
 * may be needed one day, as that of an on-call engineer is.
 */
static void
find_held_drops(Plan *plan, MemContext *mcx)
{
	plan->drops =
		mcx_alloc(mcx, (plan->changes.ndropped + 1) * sizeof(*plan->drops));
	for (uint32_t i = 0; i < plan->changes.ndropped; i++)
	{
		const Bytes role = plan->changes.dropped_roles[i];
		Bytes first;
		const uint32_t n = count_holders(&plan->before, role, &first);

		if (n > 0)
			plan->drops[plan->ndrops++] = mcx_printf(
				mcx, "the role %s is dropped, but is held by %s%s",
				reportrows_name(mcx, role), reportrows_name(mcx, first),
				n > 1 ? mcx_printf(mcx, " and %u more", n - 1) : "");
	}
}

/*
 * Count the users who have the role, including those to whom a module last gave
 * it.  If there are any, *first gets the name of one.
 */
static uint32_t
count_holders(const PermModel *model, Bytes role, Bytes *first)
{
	uint32_t n = 0;

	for (uint32_t i = 0; i < model->nusers; i++)
	{
		if (userdef_membership(&model->users[i], role) != NULL && n++ == 0)
			*first = model->users[i].name;
	}
	COWTREE_FOREACH (item, &model->v->usage.entries)
	{
		const UsageEntry *entry = container_of(item, UsageEntry, item);

		if (role_names_contain(role_names_begin(entry->roles), role) &&
			permmodel_user(model, usage_name(entry)) == NULL && n++ == 0)
			*first = usage_name(entry);
	}
	return n;
}

/*
 * Compute the plan id from the log operation and the names of the users who may
 * break.  The keys and times of their use are left out, because those change
 * while applications run.
 */
static const char *
hash_plan(const Plan *plan, MemContext *mcx)
{
	uint8_t hash[EVP_MAX_MD_SIZE];
	Buf text = {.mcx = mcx};

	logop_encode(&plan->op, &text);
	buf_put_varint(&text, plan->ndrops);
	for (ImpactEffect effect = IMPACT_BREAKS; effect <= IMPACT_MAY_BREAK;
		 effect++)
	{
		const ImpactRow *rows = plan->impact.effects[effect].rows;

		for (uint32_t i = 0; i < plan->impact.effects[effect].n; i++)
		{
			if (i == 0 || !bytes_equal(rows[i].name, rows[i - 1].name))
				buf_put_bytes(&text, rows[i].name);
		}
	}
	if (EVP_Digest(text.data, text.len, hash, NULL, EVP_sha256(), NULL) != 1)
		elog_fatal("could not compute a SHA-256");
	text.len = 0;
	buf_put_hex(&text, bytes_make(hash, PLAN_ID_BYTES));
	return mcx_strndup(mcx, text.data, text.len);
}

static void
put_impact(const Impact *impact, Report *report)
{
	for (ImpactEffect effect = 0; effect < IMPACT_EFFECTS; effect++)
	{
		for (uint32_t i = 0; i < impact->effects[effect].n; i++)
			put_effect(
				report, effect,
				dryrun_describe(impact, &impact->effects[effect].rows[i]));
	}
	put_comment(report, "note", dryrun_caveats(impact));
}

/* Add a comment that begins with the name of the effect. */
static void
put_effect(Report *report, ImpactEffect effect, const char *text)
{
	const char *name = dryrun_effect_name(effect);

	put_comment(report, name, mcx_printf(report->mcx, "%s: %s", name, text));
}

static void
put_comment(Report *report, const char *kind, const char *comment)
{
	reportrows_put(report, REPORT_ROW(PermPlanRow, .kind = kind,
									  .line = reportrows_line(report->mcx, NULL,
															  comment)));
}

/* ---- changes as statements ---- */

/*
 * Write the changes as statements.  Additions come before removals, so that the
 * statements could also be run one by one.
 */
static void
write_changes(const PermModel *before, const PermBatch *changes, Report *lines)
{
	const AuthSink sink = {.on_change = write_change, .arg = lines};
	const RoleDef *roles = changes->roles;
	const UserDef *users = changes->users;

	for (uint32_t i = 0; i < changes->nroles; i++)
		authchange_role_gains(permmodel_role(before, roles[i].name), &roles[i],
							  &sink);
	for (uint32_t i = 0; i < changes->nusers; i++)
		authchange_user_gains(permmodel_user(before, users[i].name), &users[i],
							  &sink);
	for (uint32_t i = 0; i < changes->nusers; i++)
		authchange_user_losses(permmodel_user(before, users[i].name), &users[i],
							   &sink);
	for (uint32_t i = 0; i < changes->nroles; i++)
		authchange_role_losses(permmodel_role(before, roles[i].name), &roles[i],
							   &sink);
	for (uint32_t i = 0; i < changes->ndropped; i++)
		authchange_tell(
			&sink,
			(AuthChange) {CHANGE_DROP_ROLE, .role = changes->dropped_roles[i]});
}

/* AuthSink.on_change: add a line to a report of one column. */
static void
write_change(void *arg, const AuthChange *change)
{
	Report *lines = arg;

	reportrows_put_statement(lines, changetext_statement(lines->mcx, change),
							 NULL);
}
