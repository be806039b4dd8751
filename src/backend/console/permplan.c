/*
 * permplan.c
 *    DUMP PERMISSIONS and APPLY PERMISSIONS: from the state to a file, and from a
 *    file to a change of the state.
 *
 * A plan is the difference between the state and a file (permfile.c).  Its id
 * is a hash of the state, of that difference, and of the users whom it would
 * break.  So APPLY with IF PLAN applies either exactly what was reviewed or
 * nothing, on any member.  A dump is the difference between nothing and the
 * state.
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
	LogOp op;
	Impact impact;
	const char *id; /* hexadecimal; NULL: nothing changes */
} Plan;

static bool make_plan(const StoreVersion *v, Bytes text, MemContext *mcx,
					  Plan *plan, ConsoleError *error);
static const char *hash_plan(const Plan *plan, MemContext *mcx);
static void put_impact(const Impact *impact, Report *report);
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
		{
			changes.users[changes.nusers++] = user;
			if (auth_user(v, user.name)->no_login)
				report->notice =
					"some of these users have NOLOGIN, which a file of permissions neither sets nor removes";
		}
	}
	write_changes(&before, &changes, report);
}

/*
 * Report the changes, their impact and the plan id, without changing anything.
 */
bool
permplan_explain(const StoreVersion *v, const Statement *s, Report *report,
				 ConsoleError *error)
{
	Report lines = {.mcx = report->mcx, .ncolumns = 1};
	Plan plan;

	if (!make_plan(v, s->value, report->mcx, &plan, error))
		return false;
	if (plan.id == NULL)
	{
		put_comment(report, "note", "the server has what the file describes");
		return true;
	}
	write_changes(&plan.before, &plan.changes, &lines);
	for (uint32_t i = 0; i < lines.nvalues; i++)
		reportrows_put(report,
					   (const char *const[]) {
						   "change", (const char *) lines.values[i].text.data});
	put_impact(&plan.impact, report);
	reportrows_put(report, (const char *const[]) {"plan", plan.id});
	return true;
}

/*
 * Plan the file again and return its log operation.  With IF PLAN, this fails
 * unless the new plan has the id that was reviewed.
 */
bool
permplan_make_entry(const StoreVersion *v, const Statement *s, MemContext *mcx,
					LogOp *op, ConsoleError *error)
{
	Plan plan;

	if (!make_plan(v, s->value, mcx, &plan, error))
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
	*op = plan.op;
	return true;
}

/*
 * Run the file on a copy of v and compare the two.  plan->id stays NULL if
 * nothing changes.  plan->op is allocated in mcx, and borrows nothing from v.
 */
static bool
make_plan(const StoreVersion *v, Bytes text, MemContext *mcx, Plan *plan,
		  ConsoleError *error)
{
	*plan = (Plan) {.before = permmodel_load(v, mcx),
					.after = permmodel_load(v, mcx)};
	if (!permfile_run(&plan->after, text, clock_realtime_s(), error))
		return false;
	plan->changes = permmodel_changes(&plan->before, &plan->after);
	if (permbatch_is_empty(&plan->changes))
		return true;
	plan->op = permbatch_make_entry(v, &plan->changes, mcx);
	plan->impact = dryrun_compare(&plan->before, &plan->after);
	plan->id = hash_plan(plan, mcx);
	return true;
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
		const char *name = dryrun_effect_name(effect);

		for (uint32_t i = 0; i < impact->effects[effect].n; i++)
			put_comment(
				report, name,
				mcx_printf(
					report->mcx, "%s: %s", name,
					dryrun_describe(impact, &impact->effects[effect].rows[i])));
	}
	put_comment(report, "note", dryrun_caveats(impact));
}

static void
put_comment(Report *report, const char *kind, const char *comment)
{
	reportrows_put(report,
				   (const char *const[]) {
					   kind, reportrows_line(report->mcx, NULL, comment)});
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
