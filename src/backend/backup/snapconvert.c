/*
 * snapconvert.c
 *    Converts the snapshot files of release 2.0 while snapread.c reads them.
 *
 * Release 2.0 writes format 7, or format 6 if its upgrade was never finalized.
 * No other file knows these formats.  They differ from format 8 as follows:
 *
 *  6        a lease has no since_revision, and no clock was checked
 *  7        one record, the time horizon, marks all times up to a revision as
 *           unconfirmed: version u8, revision u64 big-endian, 8 more bytes
 *  6 and 7  a retained password may have no credential revision, and the head
 *           of an encrypted file may have no MAC
 *  6 and 7  storage limits belong to roles, and follow their permissions:
 *           (prefix bytes, max_bytes varint) ...
 *  6 and 7  a user has flags instead of attributes:
 *           version u8, flags u8, credential revision u64,
 *           with OLD_HAS_OLD_REV: that of the retained password u64, phc bytes,
 *           number of roles varint,
 *           (role name bytes, with OLD_HAS_ENDS: until_s varint) ..., crc u32
 *  6 and 7  the history has two kinds, for NOLOGIN and LOGIN, in the place of
 *           CHANGE_ATTRIBUTE
 *
 * regress/t/recovery/earlier_releases.t restores files that 2.0.0 has written.
 */
#include "server.h"

/* lib and utils */
#include "lib/quote.h"
#include "utils/elog.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authstore/permhistory.h"
#include "common/dataformat.h"
#include "snapconvert.h"
#include "state/lease/lease.h"
#include "state/mvcc/prefixlimit.h"
#include "state/snapshot/statekind.h"

#define OLD_LEASE_RECORD_VERSION 1
#define OLD_SNAP_TIME_HORIZON 12
#define OLD_CHANGE_NOLOGIN 14
#define OLD_CHANGE_LOGIN 15

/* the flags of a user */
enum
{
	OLD_NO_PASSWORD = 1,
	OLD_HAS_ENDS = 2,
	OLD_NO_LOGIN = 4,
	OLD_HAS_OLD_REV = 8,
	OLD_ALL_FLAGS = 15
};

static_assert(CHANGE_ATTRIBUTE == OLD_CHANGE_NOLOGIN, "see load_old_change()");

static bool load_horizon(const SnapRecord *record, int64_t *revision);
static bool load_old_lease(StoreVersion *state, const SnapRecord *record);
static bool load_old_user(StoreVersion *state, const SnapRecord *record);
static bool convert_user(Cursor *cur, Buf *row);
static const char *load_old_change(StoreVersion *state,
								   const SnapRecord *record);
static bool load_old_role(StoreVersion *state, const SnapRecord *record);
static bool skip_permissions(Cursor *cur);
static void convert_limit(StoreVersion *state, Bytes role, Bytes prefix,
						  int64_t max_bytes);
static void report_limits(const StoreVersion *state);
static void date_retained_passwords(StoreVersion *state);

/*
 * Load a row of our own bucket into a state that has the format and the
 * revision of the file.  A time horizon is stored in *horizon_rev instead.
 * Returns NULL, or why the row is invalid.
 */
const char *
snapconvert_load_record(StoreVersion *state, int64_t *horizon_rev, uint8_t tag,
						Bytes key, Bytes value)
{
	const SnapRecord row = {statekind_by_tag(tag, key), key, value};

	if (tag == OLD_SNAP_TIME_HORIZON)
		return load_horizon(&row, horizon_rev) ?
				   NULL :
				   "the time horizon is malformed";
	if (row.kind == STATE_KINDS ||
		state_kinds[row.kind].backup == BACKUP_NEVER ||
		state_kinds[row.kind].backup == BACKUP_SEPARATE)
		return "a record is out of place";
	if (state->format == 6 && row.kind == STATE_LEASES)
		return load_old_lease(state, &row) ? NULL : "a lease is malformed";
	if (state->format <= 7 && row.kind == STATE_ROLES)
		return load_old_role(state, &row) ? NULL : "a role is malformed";
	if (state->format <= 7 && row.kind == STATE_USERS)
		return load_old_user(state, &row) ? NULL : "a user is malformed";
	if (state->format <= 7 && row.kind == STATE_PERM_HISTORY)
		return load_old_change(state, &row);
	return statekind_load(state, &row);
}

/* The newest revision whose time release 2.0 did not trust; 0: none. */
int64_t
snapconvert_unconfirmed_rev(const StoreVersion *state, int64_t horizon_rev)
{
	return state->format == 6 ? state->kv_revision : horizon_rev;
}

/* Bring the complete state of a file to a format that the server runs. */
void
snapconvert_state(StoreVersion *state)
{
	if (state->format >= DATA_FORMAT_OLDEST)
		return;
	date_retained_passwords(state);
	report_limits(state);
	state->format = DATA_FORMAT_OLDEST;
}

/*
 * Without a header MAC, opening the data key verifies only the part for the key
 * that was used.  The other part may even have been removed.
 */
void
snapconvert_warn_unverified(const DataKey *key, const char *path)
{
	elog_write(
		LOG_LEVEL_WARNING,
		"That part is not authenticated in backups from release 1.1, or in files recovered from them.  The data itself is verified.",
		"If you rely on that key, repeat the command with it alone.",
		"could not verify the part of \"%s\" that is meant for %s key", path,
		keywrap_has_master_key_id(key->master_id) ? "a recovery" :
													"the master");
}

/* Read the revision of a time horizon.  False if the record is malformed. */
static bool
load_horizon(const SnapRecord *record, int64_t *revision)
{
	Cursor cur = cursor_make(record->value);
	uint8_t version;
	uint64_t number;

	if (!cursor_get_u8(&cur, &version) || !cursor_get_u64be(&cur, &number) ||
		cursor_left(&cur) != sizeof(uint64_t) || number > INT64_MAX)
		return false;
	*revision = (int64_t) number;
	return true;
}

/* Insert the file's revision between the lease's two times and its owner. */
static bool
load_old_lease(StoreVersion *state, const SnapRecord *record)
{
	Cursor cur = cursor_make(record->value);
	uint8_t version;
	uint64_t granted_sec;
	uint64_t remaining_sec;
	Buf row = {0};
	bool is_valid;

	if (!cursor_get_u8(&cur, &version) || version != OLD_LEASE_RECORD_VERSION ||
		!cursor_get_short_varint(&cur, &granted_sec) ||
		!cursor_get_short_varint(&cur, &remaining_sec))
		return false;
	buf_put_u8(&row, LEASE_RECORD_VERSION);
	buf_put_varint(&row, granted_sec);
	buf_put_varint(&row, remaining_sec);
	buf_put_varint(&row, (uint64_t) state->kv_revision);
	buf_append(&row, cur.pos, cursor_left(&cur));
	is_valid = lease_load(state, record->key, buf_bytes(&row)) == NULL;
	buf_free(&row);
	return is_valid;
}

/* Load a user.  user_load() validates the converted fields. */
static bool
load_old_user(StoreVersion *state, const SnapRecord *record)
{
	Cursor cur;
	Buf row = {0};
	bool is_valid = authrecord_open(record->key, record->value, &cur) &&
					convert_user(&cur, &row);

	if (is_valid)
	{
		authrecord_close(&row, 0, record->key);
		is_valid = user_load(state, record->key, buf_bytes(&row));
	}
	buf_free(&row);
	return is_valid;
}

/* Append a user's new record without its checksum.  False if malformed. */
static bool
convert_user(Cursor *cur, Buf *row)
{
	AuthAttrs attrs = {0};
	uint8_t flags;
	uint64_t cred_rev;
	uint64_t nroles;
	Bytes phc;

	if (!cursor_get_u8(cur, &flags) || (flags & ~OLD_ALL_FLAGS) != 0 ||
		!cursor_get_u64(cur, &cred_rev) ||
		((flags & OLD_HAS_OLD_REV) != 0 &&
		 !cursor_get_u64(cur, &attrs.old_cred_rev)) ||
		!cursor_get_bytes(cur, &phc) || !cursor_get_short_varint(cur, &nroles))
		return false;
	buf_put_u8(row, AUTH_RECORD_VERSION);
	buf_put_u64(row, cred_rev);
	buf_put_bytes(row, phc);
	buf_put_varint(row, nroles);
	for (uint64_t i = 0; i < nroles; i++)
	{
		Bytes role;
		uint64_t until_s = 0;

		if (!cursor_get_bytes(cur, &role) ||
			((flags & OLD_HAS_ENDS) != 0 &&
			 !cursor_get_short_varint(cur, &until_s)))
			return false;
		buf_put_bytes(row, role);
		buf_put_varint(row, until_s);
	}
	attrs.no_password = (flags & OLD_NO_PASSWORD) != 0;
	attrs.no_login = (flags & OLD_NO_LOGIN) != 0;
	authattr_encode(&attrs, ATTR_OF_USER, row);
	return cursor_left(cur) == 0;
}

/* Load a row of the permission history.  Returns NULL, or why it is invalid. */
static const char *
load_old_change(StoreVersion *state, const SnapRecord *record)
{
	Codec c = codec_decoder(record->value, NULL);
	Attribution attribution = {0};
	uint8_t version;
	uint8_t kind;
	Buf row = {0};
	const char *problem;

	if (!cursor_get_u8(&c.cur, &version) ||
		!attribution_code(&c, &attribution) || !cursor_get_u8(&c.cur, &kind))
		return "a change of permissions is malformed";
	buf_append(&row, record->value.data,
			   record->value.len - cursor_left(&c.cur) - sizeof(kind));
	buf_put_u8(&row, kind >= OLD_CHANGE_LOGIN ? kind - 1 : kind);
	buf_append(&row, c.cur.pos, cursor_left(&c.cur));
	if (kind == OLD_CHANGE_NOLOGIN || kind == OLD_CHANGE_LOGIN)
	{
		AuthAttrChange change = {AUTHATTR_NO_LOGIN, kind == OLD_CHANGE_NOLOGIN};

		(void) authattr_code_change(&(Codec) {.out = &row}, &change);
	}
	problem = permhistory_load(state, record->key, buf_bytes(&row));
	buf_free(&row);
	return problem;
}

/* Load a role, and move its limits to their prefixes. */
static bool
load_old_role(StoreVersion *state, const SnapRecord *record)
{
	Cursor cur;
	Buf row = {0};
	bool is_valid;

	if (!authrecord_open(record->key, record->value, &cur) ||
		!skip_permissions(&cur))
		return false;
	buf_append(&row, record->value.data,
			   (size_t) (cur.pos - record->value.data));
	authrecord_close(&row, 0, record->key);
	is_valid = role_load(state, record->key, buf_bytes(&row));
	buf_free(&row);
	while (is_valid && cursor_left(&cur) > 0)
	{
		Bytes prefix;
		uint64_t max_bytes;

		if (!cursor_get_bytes(&cur, &prefix) ||
			!cursor_get_short_varint(&cur, &max_bytes) || max_bytes > INT64_MAX)
			return false;
		convert_limit(state, record->key, prefix, (int64_t) max_bytes);
	}
	return is_valid;
}

/* Move past the permissions of a role.  False if the record ends early. */
static bool
skip_permissions(Cursor *cur)
{
	uint64_t n = 0;
	uint64_t type;
	Bytes key;
	bool is_valid = cursor_get_short_varint(cur, &n);

	while (is_valid && n-- > 0)
		is_valid = cursor_get_short_varint(cur, &type) &&
				   cursor_get_bytes(cur, &key) && cursor_get_bytes(cur, &key);
	return is_valid;
}

/*
 * Of several roles' limits on one prefix, keep the largest.  Each of them
 * counted the bytes of all writers, so the prefix could grow to that size
 * before, and a smaller limit could stop an application at the upgrade.
 */
static void
convert_limit(StoreVersion *state, Bytes role, Bytes prefix, int64_t max_bytes)
{
	const PrefixLimit *other = prefixlimit_find(state, prefix);
	MemContext *mcx = mcx_create(NULL, "limit");
	ErrCode error = ERR_NONE;

	if (other == NULL || other->max_bytes < max_bytes)
		error = prefixlimit_set(state, prefix, max_bytes);
	elog_warning("role %s had a limit of %" PRId64 " bytes on prefix %s%s%s",
				 quote_text(mcx, role), max_bytes, quote_text(mcx, prefix),
				 error != ERR_NONE ? ", which is omitted: " : "",
				 error != ERR_NONE ? err_info(error)->text : "");
	mcx_destroy(mcx);
}

/* Tell the operator what has become of the roles' limits. */
static void
report_limits(const StoreVersion *state)
{
	MemContext *mcx = mcx_create(NULL, "limits");

	COWTREE_FOREACH (item, &state->prefix_limits)
		elog_write(LOG_LEVEL_WARNING,
				   "This is the largest limit that any role had on the prefix.",
				   "Use ALTER PREFIX to change or remove it.",
				   "prefix %s now has a limit of %" PRId64
				   " bytes for all users without the role root",
				   quote_text(mcx, cowitem_key(item)),
				   container_of(item, PrefixLimit, item)->max_bytes);
	mcx_destroy(mcx);
}

/*
 * Where both passwords of a user share one credential revision, leave it to the
 * retained one.  DISCARD OLD PASSWORD then withdraws all earlier tokens, and no
 * token becomes valid that was not.
 */
static void
date_retained_passwords(StoreVersion *state)
{
	/* in place, because this store has no other reader */
	COWTREE_FOREACH (item, &state->users)
	{
		UserEntry *user = (UserEntry *) container_of(item, UserEntry, item);

		if (user->old_until_s == 0 || user->attrs.old_cred_rev != 0)
			continue;
		/* of the two numbers, only the auth revision has been validated */
		user->attrs.old_cred_rev =
			size_min(user->cred_rev, state->auth_revision);
		user->cred_rev = ++state->auth_revision;
	}
}
