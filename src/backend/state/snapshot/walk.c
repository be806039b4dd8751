/*
 * walk.c
 *    Lists all records of a StoreVersion in order, and hashes them.
 *
 * The versions of a key are read from the newest down, to the first one at or
 * below the compacted revision.  Older versions may be freed at any moment
 * (state/mvcc/compact.c); the others stay while the StoreVersion is held.
 */
#include "server.h"

/* libraries */
#include <isa-l/crc.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authstore/permhistory.h"
#include "authstore/revokedcert.h"
#include "authstore/revokedtoken.h"
#include "authstore/usage.h"
#include "state/follow/follow.h"
#include "state/lease/lease.h"
#include "state/membership/format.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/prefixlimit.h"
#include "state/mvcc/valuecipher.h"
#include "state/snapshot/walk.h"
#include "storage/tables/tables.h"

static bool stage_next(SnapshotWalk *walk, SnapRecord *record);
static bool item_next(SnapshotWalk *walk, const CowTree *tree,
					  const CowItem **item);
static bool put_single(SnapshotWalk *walk, SnapTable table, Bytes name,
					   SnapRecord *record);
static bool put_certificate(SnapshotWalk *walk, SnapRecord *record);
static bool put_limit(SnapshotWalk *walk, SnapRecord *record);
static bool put_role(SnapshotWalk *walk, SnapRecord *record);
static bool put_user(SnapshotWalk *walk, SnapRecord *record);
static bool put_lease(SnapshotWalk *walk, SnapRecord *record);
static bool put_usage(SnapshotWalk *walk, SnapRecord *record);
static bool put_revoked_token(SnapshotWalk *walk, SnapRecord *record);
static bool put_auth_change(SnapshotWalk *walk, SnapRecord *record);
static bool put_version(SnapshotWalk *walk, SnapRecord *record);
static const KvVersion *first_version(const SnapshotWalk *walk,
									  const KvVersion *kv);
static const KvVersion *next_version(const SnapshotWalk *walk,
									 const KvVersion *kv);
static const KvVersion *if_counted(const SnapshotWalk *walk,
								   const KvVersion *kv);
static void record_done(SnapshotWalk *walk, SnapTable table, Bytes key,
						SnapRecord *record);

void
snapshot_walk_begin(SnapshotWalk *walk, const StoreVersion *v, int64_t revision,
					bool keys_only)
{
	Assert(revision >= v->compacted_revision);
	*walk = (SnapshotWalk) {
		.v = v,
		.revision = revision,
		.is_state = keys_only,
		.stage = keys_only ? WALK_KEYS : WALK_FORMAT,
	};
	buf_init(&walk->record, NULL);
}

void
snapshot_walk_give_hashes(SnapshotWalk *walk, Bytes hashes)
{
	Assert(walk->stage < WALK_USERS);
	walk->hashes = cursor_make(hashes);
	walk->has_hashes = true;
}

void
snapshot_list_hashes(const StoreVersion *v, Buf *out)
{
	uint8_t phc[AUTH_MAX_PHC_BYTES];

	COWTREE_FOREACH (item, &v->users)
		buf_put_bytes(out, user_phc(container_of(item, UserEntry, item), phc));
	secret_wipe(phc, sizeof(phc));
}

void
snapshot_walk_end(SnapshotWalk *walk)
{
	buf_free(&walk->record);
	buf_free(&walk->long_key);
}

bool
snapshot_walk_next(SnapshotWalk *walk, SnapRecord *record)
{
	Assert(walk->v != NULL);
	while (walk->stage != WALK_DONE)
	{
		walk->record.len = walk->long_key.len = 0;
		if (stage_next(walk, record))
			return true;
		walk->stage++;
		walk->is_begun = false;
	}
	return false;
}

/*
 * Add table, lengths, key and value of a record to the hash.  The record of use
 * is left out, because asking for the hash may change it.
 */
uint32_t
snapshot_hash_add(uint32_t hash, const SnapRecord *record)
{
	uint8_t head[9] = {(uint8_t) record->table};
	uint32_t crc = ~hash;
	size_t value_len = record->value.len;

	Assert(record->key.len <= INT_MAX && record->value.len <= INT_MAX);
	if (record->table == SNAP_USAGE)
		return hash;
	for (int i = 0; i < 4; i++)
	{
		head[1 + i] = (uint8_t) (record->key.len >> (8 * i));
		head[5 + i] = (uint8_t) (record->value.len >> (8 * i));
	}
	/*
	 * Users and roles end with their own CRC32C.  With it, all records of one
	 * length would have the same hash.
	 */
	if (record->table == SNAP_USERS || record->table == SNAP_ROLES)
		value_len -= size_min(value_len, sizeof(uint32_t));
	/* records are below 2 GB; the library reads only */
	crc = crc32_iscsi(head, sizeof(head), crc);
	crc = crc32_iscsi((uint8_t *) (uintptr_t) record->key.data,
					  (int) record->key.len, crc);
	crc = crc32_iscsi((uint8_t *) (uintptr_t) record->value.data,
					  (int) value_len, crc);
	return ~crc;
}

/*
 * Write the next record of the current stage.  Returns false if the stage has
 * no more.
 */
static bool
stage_next(SnapshotWalk *walk, SnapRecord *record)
{
	switch (walk->stage)
	{
		case WALK_FORMAT:
			format_encode(walk->v->format, &walk->record);
			return put_single(walk, SNAP_META, FORMAT_KEY, record);
		case WALK_AUTH_ENABLED:
			auth_encode_mode(walk->v, &walk->record);
			return put_single(walk, SNAP_AUTH, AUTH_KEY_ENABLED, record);
		case WALK_AUTH_REVISION:
			buf_put_u64be(&walk->record, walk->v->auth_revision);
			return put_single(walk, SNAP_AUTH, AUTH_KEY_REVISION, record);
		case WALK_CERTIFICATES:
			return put_certificate(walk, record);
		case WALK_LIMITS:
			return put_limit(walk, record);
		case WALK_ROLES:
			return put_role(walk, record);
		case WALK_USERS:
			return put_user(walk, record);
		case WALK_LEASES:
			return put_lease(walk, record);
		case WALK_USAGE_HEAD:
			if (walk->v->usage.since_s == 0)
				return false;
			usage_encode_row(walk->v, NULL, &walk->long_key, &walk->record);
			return put_single(walk, SNAP_USAGE, buf_bytes(&walk->long_key),
							  record);
		case WALK_USAGE:
			return put_usage(walk, record);
		case WALK_REVOKED_TOKENS:
			return put_revoked_token(walk, record);
		case WALK_PERM_HISTORY:
			return put_auth_change(walk, record);
		case WALK_FOLLOW:
			if (walk->v->follow.phase == FOLLOW_NONE)
				return false;
			follow_encode(walk->v, &walk->record);
			return put_single(walk, SNAP_FOLLOW, FOLLOW_KEY, record);
		case WALK_KEYS:
			return put_version(walk, record);
		case WALK_DONE:
			break;
	}
	return false;
}

/* Find the next item of the stage's tree. */
static bool
item_next(SnapshotWalk *walk, const CowTree *tree, const CowItem **item)
{
	if (walk->is_begun)
		*item = cowtree_next(&walk->cursor);
	else
		*item = cowtree_seek(tree, &walk->cursor, BYTES_EMPTY);
	walk->is_begun = true;
	return *item != NULL;
}

/* A stage with one record. */
static bool
put_single(SnapshotWalk *walk, SnapTable table, Bytes name, SnapRecord *record)
{
	if (walk->is_begun)
		return false;
	walk->is_begun = true;
	record_done(walk, table, name, record);
	return true;
}

/* Make the record of the next revoked certificate; false after the last. */
static bool
put_certificate(SnapshotWalk *walk, SnapRecord *record)
{
	const CowItem *item;
	Bytes row;

	if (!item_next(walk, &walk->v->revoked_certificates, &item))
		return false;
	row = container_of(item, RevokedCert, item)->record;
	buf_append(&walk->record, row.data, row.len);
	record_done(walk, SNAP_AUTH, cowitem_key(item), record);
	return true;
}

/* Make the record of the next storage limit; false after the last. */
static bool
put_limit(SnapshotWalk *walk, SnapRecord *record)
{
	const CowItem *item;

	if (!item_next(walk, &walk->v->prefix_limits, &item))
		return false;
	prefixlimit_encode(walk->v, cowitem_key(item), &walk->long_key,
					   &walk->record);
	record_done(walk, SNAP_AUTH, buf_bytes(&walk->long_key), record);
	return true;
}

static bool
put_role(SnapshotWalk *walk, SnapRecord *record)
{
	const CowItem *item;

	if (!item_next(walk, &walk->v->roles, &item))
		return false;
	role_encode(container_of(item, RoleEntry, item), &walk->record);
	record_done(walk, SNAP_ROLES, cowitem_key(item), record);
	return true;
}

/*
 * Make the record of the next user; false after the last.  Without a list of
 * password hashes, a checksum replaces the hash.
 */
static bool
put_user(SnapshotWalk *walk, SnapRecord *record)
{
	const CowItem *item;
	const UserEntry *user;
	Bytes phc;

	if (!item_next(walk, &walk->v->users, &item))
		return false;
	user = container_of(item, UserEntry, item);
	phc = bytes_make(&user->phc_crc, sizeof(user->phc_crc));
	/* the caller has made the list from the same version */
	if (walk->has_hashes && !cursor_get_bytes(&walk->hashes, &phc))
		elog_fatal("the snapshot has fewer password hashes than users");
	user_encode_with_phc(user, phc, &walk->record);
	record_done(walk, SNAP_USERS, cowitem_key(item), record);
	return true;
}

static bool
put_lease(SnapshotWalk *walk, SnapRecord *record)
{
	const CowItem *item;

	if (!item_next(walk, &walk->v->leases, &item))
		return false;
	lease_encode(lease_from_item(item), &walk->record);
	record_done(walk, SNAP_LEASES, cowitem_key(item), record);
	return true;
}

static bool
put_usage(SnapshotWalk *walk, SnapRecord *record)
{
	const CowItem *item;

	if (!item_next(walk, &walk->v->usage.entries, &item))
		return false;
	usage_encode_row(walk->v, container_of(item, UsageEntry, item),
					 &walk->long_key, &walk->record);
	record_done(walk, SNAP_USAGE, buf_bytes(&walk->long_key), record);
	return true;
}

/* Make the next record of the list of revoked tokens; false after the last. */
static bool
put_revoked_token(SnapshotWalk *walk, SnapRecord *record)
{
	const CowItem *item;

	if (!item_next(walk, &walk->v->revoked_tokens, &item))
		return false;
	revokedtoken_encode(item, &walk->record);
	record_done(walk, SNAP_REVOKED_TOKENS, cowitem_key(item), record);
	return true;
}

/* Make the next record of the history of permissions; false after the last. */
static bool
put_auth_change(SnapshotWalk *walk, SnapRecord *record)
{
	const CowItem *item;

	if (!item_next(walk, &walk->v->perm_history.rows, &item))
		return false;
	*record = (SnapRecord) {SNAP_PERM_HISTORY, cowitem_key(item),
							permhistory_row(item)};
	return true;
}

/*
 * Write the next version of the current key, or the first one of the next key.
 */
static bool
put_version(SnapshotWalk *walk, SnapRecord *record)
{
	const KvVersion *kv = walk->kv;
	const CowItem *item;
	KvRecord row;

	while (kv == NULL)
	{
		if (!item_next(walk, &walk->v->keys, &item))
			return false;
		kv = first_version(walk, kvversion_from_item(item));
	}
	walk->kv = next_version(walk, kv);
	kvrecord_key(kv->mod_revision, kv->sub_revision, walk->key);
	row = kvrecord_without_value(kv);
	/* HashKV is equal for clusters with the same keys, whoever wrote them */
	if (walk->is_state)
		row.attribution.time_ms = 0;
	kvrecord_write(&row, &walk->record);
	walk->lacks_key = !valuecipher_read(kv, &walk->record);
	if (walk->lacks_key)
		return false;
	record_done(walk, SNAP_KEYS, bytes_make(walk->key, sizeof(walk->key)),
				record);
	return true;
}

/*
 * The newest version at or below the revision of the walk, or NULL if it is
 * left out.
 */
static const KvVersion *
first_version(const SnapshotWalk *walk, const KvVersion *kv)
{
	while (kv != NULL && kv->mod_revision > walk->revision)
		kv = kvversion_prev(kv);
	return if_counted(walk, kv);
}

/* The next older version to list, or NULL. */
static const KvVersion *
next_version(const SnapshotWalk *walk, const KvVersion *kv)
{
	Assert(kv->mod_revision <= walk->revision);
	/*
	 * the first version at or below the compacted revision is the last one
	 * listed
	 */
	if (walk->is_state || kv->mod_revision <= walk->v->compacted_revision)
		return NULL;
	return if_counted(walk, kvversion_prev(kv));
}

/*
 * Returns kv, or NULL if it is a tombstone that a compaction may have removed.
 */
static const KvVersion *
if_counted(const SnapshotWalk *walk, const KvVersion *kv)
{
	if (kv != NULL && kvversion_is_tombstone(kv) &&
		(walk->is_state || kv->mod_revision < walk->v->compacted_revision))
		return NULL;
	return kv;
}

static void
record_done(SnapshotWalk *walk, SnapTable table, Bytes key, SnapRecord *record)
{
	Assert(walk->record.len > 0);
	*record = (SnapRecord) {
		.table = table,
		.key = key,
		.value = buf_bytes(&walk->record),
	};
}
