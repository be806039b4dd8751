/*
 * opstats.c
 *    How long it takes to apply log operations, for the metrics.
 *
 * Each kind of operation has two histograms in the cells of the control area:
 * one for refused operations and one for successful ones.
 */
#include "server.h"

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "state/apply/opstats.h"

static_assert(STATS_OPERATIONS + OPSTATS_KINDS * 2 * STAT_TIMES_CELLS <=
				  STAT_CELLS,
			  "the cells of the control area are too few");

#define LOGOP(symbol, number, name, submitter, format) \
	static_assert(number < OPSTATS_KINDS, "no cells for operation " name);
#include "common/logoplist.h"
#undef LOGOP

static uint32_t cell_of(uint32_t kind, bool succeeded);

void
opstats_add(LogOpKind kind, bool succeeded, int64_t took_us)
{
	Assert(took_us >= 0);
	stat_observe(cell_of(kind, succeeded), took_us);
	if (took_us > guc_warning_apply_duration * 1000)
		counter_add(COUNTER_SLOW, 1);
}

void
opstats_get(uint32_t kind, bool succeeded, HistogramValues *times)
{
	stat_get_times(cell_of(kind, succeeded), times);
}

const char *
opstats_name(uint32_t kind)
{
	static const char *const names[OPSTATS_KINDS] = {
		[LOGOP_PUT] = "Put",
		[LOGOP_DELETE] = "DeleteRange",
		[LOGOP_TXN] = "Txn",
		[LOGOP_COMPACT] = "Compaction",
		[LOGOP_LEASE_GRANT] = "LeaseGrant",
		[LOGOP_LEASE_REVOKE] = "LeaseRevoke",
		[LOGOP_LEASE_CHECKPOINT] = "LeaseCheckpoint",
		[LOGOP_LEASE_RENEW] = "LeaseRenew",
		[LOGOP_AUTH_ENABLE] = "AuthEnable",
		[LOGOP_AUTH_DISABLE] = "AuthDisable",
		[LOGOP_USER_ADD] = "AuthUserAdd",
		[LOGOP_USER_DELETE] = "AuthUserDelete",
		[LOGOP_USER_CHANGE_PASSWORD] = "AuthUserChangePassword",
		[LOGOP_USER_GRANT_ROLE] = "AuthUserGrantRole",
		[LOGOP_USER_REVOKE_ROLE] = "AuthUserRevokeRole",
		[LOGOP_ROLE_ADD] = "AuthRoleAdd",
		[LOGOP_ROLE_DELETE] = "AuthRoleDelete",
		[LOGOP_ROLE_GRANT_PERMISSION] = "AuthRoleGrantPermission",
		[LOGOP_ROLE_REVOKE_PERMISSION] = "AuthRoleRevokePermission",
		[LOGOP_ROLE_LIMIT] = "RoleLimit",
		[LOGOP_LOGIN] = "Authenticate",
		[LOGOP_LOGINS_USED] = "LoginsUsed",
		[LOGOP_LOGINS_EXPIRED] = "LoginsExpired",
		[LOGOP_TOKEN_REVOKE] = "TokenRevoke",
		[LOGOP_USER_REHASH] = "UserRehash",
		[LOGOP_MEMBER_PUBLISH] = "ClusterMemberAttrSet",
		[LOGOP_MEMBER_ADD] = "MemberAdd",
		[LOGOP_MEMBER_REMOVE] = "MemberRemove",
		[LOGOP_MEMBER_UPDATE] = "MemberUpdate",
		[LOGOP_MEMBER_PROMOTE] = "MemberPromote",
		[LOGOP_ALARM] = "Alarm",
		[LOGOP_QUOTA_REACHED] = "QuotaReached",
		[LOGOP_CORRUPT_CHECK] = "Compare",
		[LOGOP_FORMAT] = "FinalizeUpgrade",
		[LOGOP_USAGE] = "Usage",
		[LOGOP_USAGE_DISCARD] = "DiscardUsage",
		[LOGOP_AUTH_PERMISSIVE] = "AuthPermissive",
		[LOGOP_USER_GRANT_ROLE_UNTIL] = "GrantRoleUntil",
		[LOGOP_ROLES_EXPIRED] = "RolesExpired",
		[LOGOP_PERMISSIONS] = "ApplyPermissions",
		[LOGOP_LOGOUT] = "Logout",
	};

	return kind < OPSTATS_KINDS ? names[kind] : NULL;
}

/* The first cell of the histogram. */
static uint32_t
cell_of(uint32_t kind, bool succeeded)
{
	Assert(kind < OPSTATS_KINDS);
	return STATS_OPERATIONS + (2 * kind + succeeded) * STAT_TIMES_CELLS;
}
