/*
 * dryrun.c
 *    Prints the impact of a change of permissions (authz/impact.h).
 */
#include "server.h"

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "authn/hba/hba_check.h"
#include "common/modulewire.h"
#include "dryrun.h"
#include "storage/ipc/control.h"

static uint32_t compare_logins(Bytes user, Bytes old_roles, Bytes new_roles);
static bool has_role(const HbaUser *user, Bytes role);

/* authz/ lies below the HBA rules and the modules, so it gets them from here.
 */
Impact
dryrun_compare(const PermModel *before, const PermModel *after)
{
	const ImpactOps ops = {
		.compare_logins = hba_uses_roles() ? compare_logins : NULL,
		.is_qualified = hba_is_qualified_name,
		.has_policies = control_hooks_have(MODULE_LIMIT),
	};

	return impact_of_change(before, after, ops);
}

const char *
dryrun_effect_name(ImpactEffect effect)
{
	static const char *const names[] = {"breaks", "may break", "loses",
										"gains"};

	Assert(effect < lengthof(names));
	return names[effect];
}

const char *
dryrun_describe(const Impact *impact, const ImpactRow *row)
{
	MemContext *mcx = impact->mcx;
	Buf text = {.mcx = mcx};

	buf_printf(&text, "%s%s: %s",
			   row->is_address ? "clients without a user at " : "",
			   reportrows_name(mcx, row->name), usagekind_name(row->kind));
	if (row->kind <= USAGE_WRITE)
		buf_printf(&text, " on %s", reportrows_keys(mcx, &row->keys));
	if (row->last_s != 0)
		buf_printf(&text, ", last used %s", reportrows_time(mcx, row->last_s));
	return mcx_strndup(mcx, text.data, text.len);
}

const char *
dryrun_caveats(const Impact *impact)
{
	Buf text = {.mcx = impact->mcx};

	if (impact->since_s == 0)
		buf_printf(
			&text,
			"no use is recorded, so nothing is known of who would break");
	else
		buf_printf(&text, "use is known since %s",
				   reportrows_time(impact->mcx, impact->since_s));
	if (hba_uses_method(HBA_MODULE))
		buf_printf(
			&text,
			"; users of modules are judged by the roles that they last had");
	if (hba_uses_roles())
		buf_printf(&text, "; LOGIN is judged by the HBA rules of this member");
	if (!guc_rbac || control_hooks_have(MODULE_LIMIT))
		buf_printf(
			&text,
			"; the policies of modules are unknown, so a user whose roles change may break");
	for (ImpactEffect effect = 0; effect < IMPACT_EFFECTS; effect++)
	{
		if (impact->effects[effect].total > IMPACT_MAX_ROWS)
			buf_printf(&text, "; %" PRIu64 " rows of \"%s\" are left out",
					   impact->effects[effect].total - IMPACT_MAX_ROWS,
					   dryrun_effect_name(effect));
	}
	return mcx_strndup(impact->mcx, text.data, text.len);
}

void
dryrun_put_rows(const Impact *impact, Report *report)
{
	MemContext *mcx = report->mcx;

	for (ImpactEffect effect = 0; effect < IMPACT_EFFECTS; effect++)
	{
		for (uint32_t i = 0; i < impact->effects[effect].n; i++)
		{
			const ImpactRow *row = &impact->effects[effect].rows[i];
			const char *name = reportrows_name(mcx, row->name);

			reportrows_put(
				report,
				REPORT_ROW(DryRunRow, .effect = dryrun_effect_name(effect),
						   .username = row->is_address ? NULL : name,
						   .address = row->is_address ? name : NULL,
						   .access = usagekind_name(row->kind),
						   .keys = row->kind <= USAGE_WRITE ?
									   reportrows_keys(mcx, &row->keys) :
									   NULL,
						   .last_used = reportrows_time(mcx, row->last_s),
						   .known_since = reportrows_time(mcx, row->since_s)));
		}
	}
	report->notice = dryrun_caveats(impact);
}

/* ImpactOps.compare_logins */
static uint32_t
compare_logins(Bytes user, Bytes old_roles, Bytes new_roles)
{
	const bool is_unqualified = !auth_has_qualified_names(store_pin());
	const HbaChange change =
		hba_compare(hba_current(),
					&(HbaUser) {.name = user,
								.has_role = has_role,
								.arg = &old_roles,
								.is_unqualified = is_unqualified},
					&(HbaUser) {.name = user,
								.has_role = has_role,
								.arg = &new_roles,
								.is_unqualified = is_unqualified});
	const ImpactEffect loss =
		change.is_admitted ? IMPACT_MAY_BREAK : IMPACT_BREAKS;

	store_unpin();
	return (change.loses ? 1 << loss : 0) |
		   (change.gains ? 1 << IMPACT_GAINS : 0);
}

/* HbaUser.has_role; arg points to a list of roles as in an Identity. */
static bool
has_role(const HbaUser *user, Bytes role)
{
	return role_names_contain(role_names_begin(*(const Bytes *) user->arg),
							  role);
}
