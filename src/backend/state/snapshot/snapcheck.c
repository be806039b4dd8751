/*
 * snapcheck.c
 *    Checks a record of a snapshot before it is written to the tables.
 *
 * A record that is not valid stops the start of the server.  So a restore, and
 * a member that fetches a snapshot, decode each record as the loader will.
 */
#include "server.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authstore/issuer.h"
#include "authstore/permhistory.h"
#include "authstore/revokedcert.h"
#include "authstore/revokedtoken.h"
#include "authstore/simpletoken.h"
#include "authstore/usage.h"
#include "common/dataformat.h"
#include "state/alarm/alarm.h"
#include "state/follow/follow.h"
#include "state/lease/lease.h"
#include "state/membership/format.h"
#include "state/membership/member.h"
#include "state/mvcc/kvrecord.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/prefixlimit.h"
#include "state/snapshot/snapcheck.h"

static const char *check_format(uint64_t format);

/*
 * Returns NULL if the record is well formed, otherwise the reason.  Changes
 * nothing.
 */
const char *
snapshot_check_record(const SnapRecord *record, int64_t revision,
					  uint64_t index)
{
	Bytes key = record->key;
	Bytes value = record->value;
	KvRecord kv;
	LeaseRecord lease;

	switch (record->table)
	{
		case SNAP_AUTH:
			if (simpletoken_owns_row(key))
				return simpletoken_check_row(key, value, index);
			if (bytes_equal(key, ISSUER_KEY))
				return issuer_load(&(StoreVersion) {0}, value);
			if (revokedcert_owns_row(key))
				return revokedcert_load(NULL, key, value);
			if (prefixlimit_owns_row(key))
				return prefixlimit_load(NULL, key, value);
			return auth_load(&(StoreVersion) {0}, key, value);
		case SNAP_ROLES:
			return role_load(NULL, key, value) ? NULL :
												 "the record is not a role";
		case SNAP_USERS:
			return user_load(NULL, key, value) ? NULL :
												 "the record is not a user";
		case SNAP_LEASES:
			return lease_decode(key, value, &lease) ?
					   NULL :
					   "the record is not a lease";
		case SNAP_KEYS:
			return kvrecord_read(key, value, revision, &kv);
		case SNAP_META:
			return check_format(format_decode(key, value));
		case SNAP_USAGE:
			return usage_load(NULL, key, value);
		case SNAP_REVOKED_TOKENS:
			return revokedtoken_load(NULL, key, value);
		case SNAP_PERM_HISTORY:
			return permhistory_load(NULL, key, value);
		case SNAP_FOLLOW:
			return follow_load(&(StoreVersion) {0}, key, value);
		case SNAP_MEMBERS:
			return member_load(NULL, key, value);
		case SNAP_ALARMS:
			return alarm_load(NULL, key, value);
	}
	return "this version does not support these records";
}

const char *
snapshot_load_record(StoreVersion *state, const SnapRecord *record)
{
	Bytes key = record->key;
	Bytes value = record->value;

	switch (record->table)
	{
		case SNAP_AUTH:
			if (prefixlimit_owns_row(key))
				return prefixlimit_load(state, key, value);
			return auth_load(state, key, value);
		case SNAP_ROLES:
			return role_load(state, key, value) ? NULL : "a role is malformed";
		case SNAP_USERS:
			return user_load(state, key, value) ? NULL : "a user is malformed";
		case SNAP_LEASES:
			return lease_load(state, key, value) ? NULL :
												   "a lease is malformed";
		case SNAP_KEYS:
			return mvcc_load(state, key, value);
		case SNAP_META:
			state->format = (uint32_t) format_decode(key, value);
			return snapshot_check_record(record, 0, 0);
		case SNAP_USAGE:
			return usage_load(state, key, value);
		case SNAP_REVOKED_TOKENS:
			return revokedtoken_load(state, key, value);
		case SNAP_PERM_HISTORY:
			return permhistory_load(state, key, value);
		case SNAP_FOLLOW:
			return follow_load(state, key, value);
		case SNAP_MEMBERS:
		case SNAP_ALARMS:
			break;
	}
	return "a record belongs to no table of snapshot files";
}

TableId
snapshot_table_id(SnapTable table)
{
	static const TableId ids[] = {
		[SNAP_AUTH] = TABLE_AUTH,		  [SNAP_ROLES] = TABLE_ROLES,
		[SNAP_USERS] = TABLE_USERS,		  [SNAP_LEASES] = TABLE_LEASE,
		[SNAP_KEYS] = TABLE_KEY,		  [SNAP_MEMBERS] = TABLE_MEMBER,
		[SNAP_ALARMS] = TABLE_ALARM,	  [SNAP_META] = TABLE_META,
		[SNAP_USAGE] = TABLE_AUTH,		  [SNAP_REVOKED_TOKENS] = TABLE_AUTH,
		[SNAP_PERM_HISTORY] = TABLE_AUTH, [SNAP_FOLLOW] = TABLE_META,
	};

	Assert(table >= SNAP_AUTH && table < lengthof(ids));
	return ids[table];
}

/* Returns NULL if this release supports the format, otherwise the reason. */
static const char *
check_format(uint64_t format)
{
	if (dataformat_is_supported(format))
		return NULL;
	return format == 0 ? "the record is not a data format" :
		   format < DATA_FORMAT_OLDEST ?
						 "its data format is too old; " OLD_FORMAT_REMEDY :
						 "this release does not support its data format";
}
