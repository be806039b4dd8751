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
#include "state/mvcc/mvcc.h"
#include "state/mvcc/valuecipher.h"
#include "state/snapshot/walk.h"

static bool put_record(SnapshotWalk *walk, SnapRecord *record);
static bool item_next(SnapshotWalk *walk, const CowTree *tree,
					  const CowItem **item);
static void save_user(SnapshotWalk *walk, const UserEntry *user);
static bool put_version(SnapshotWalk *walk, SnapRecord *record);
static const KvVersion *first_version(const SnapshotWalk *walk,
									  const KvVersion *kv);
static const KvVersion *next_version(const SnapshotWalk *walk,
									 const KvVersion *kv);
static const KvVersion *if_counted(const SnapshotWalk *walk,
								   const KvVersion *kv);

void
snapshot_walk_begin(SnapshotWalk *walk, const StoreVersion *v, int64_t revision,
					bool keys_only)
{
	Assert(revision >= v->compacted_revision);
	*walk = (SnapshotWalk) {
		.v = v,
		.revision = revision,
		.is_state = keys_only,
		.kinds = keys_only ? STATE_BIT(STATE_KEYS) :
							 ~statekind_with_backup(BACKUP_NEVER),
	};
	buf_init(&walk->record, NULL);
}

void
snapshot_walk_give_hashes(SnapshotWalk *walk, Bytes hashes)
{
	Assert(walk->kind < STATE_USERS);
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
	for (; walk->kind < STATE_KINDS; walk->kind++, walk->is_begun = false)
	{
		if (!(walk->kinds & STATE_BIT(walk->kind)))
			continue;
		walk->record.len = 0;
		if (walk->kind == STATE_KEYS ? put_version(walk, record) :
									   put_record(walk, record))
			return true;
	}
	return false;
}

/*
 * Visit all records of these kinds, with password hashes, so not in a
 * backend.  A nonzero result from visit() stops the scan and is returned.
 */
int
snapshot_scan(const StoreVersion *v, StateSet kinds, SnapRecordFn visit,
			  void *arg)
{
	SnapshotWalk walk;
	SnapRecord record;
	int rc = 0;

	snapshot_walk_begin(&walk, v, v->kv_revision, false);
	walk.kinds = kinds;
	walk.reads_hashes = true;
	while (rc == 0 && snapshot_walk_next(&walk, &record))
		rc = visit(arg, &record);
	snapshot_walk_end(&walk);
	return rc;
}

/*
 * Add tag, lengths, key and value of a record to the hash.  The record of use
 * is left out, because asking for the hash may change it.
 */
uint32_t
snapshot_hash_add(uint32_t hash, const SnapRecord *record)
{
	uint8_t head[9] = {state_kinds[record->kind].tag};
	uint32_t crc = ~hash;
	size_t value_len = record->value.len;

	Assert(record->key.len <= INT_MAX && record->value.len <= INT_MAX);
	if (record->kind == STATE_USAGE_START || record->kind == STATE_USAGE)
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
	if (record->kind == STATE_USERS || record->kind == STATE_ROLES)
		value_len -= size_min(value_len, sizeof(uint32_t));
	/* records are below 2 GB; the library reads only */
	crc = crc32_iscsi(head, sizeof(head), crc);
	crc = crc32_iscsi((uint8_t *) (uintptr_t) record->key.data,
					  (int) record->key.len, crc);
	crc = crc32_iscsi((uint8_t *) (uintptr_t) record->value.data,
					  (int) value_len, crc);
	return ~crc;
}

/* Make the next record of the current kind; false after the last. */
static bool
put_record(SnapshotWalk *walk, SnapRecord *record)
{
	const StateKind kind = walk->kind;
	const CowTree *tree = statekind_tree(kind, walk->v);
	const CowItem *item = NULL;

	if (tree != NULL ? !item_next(walk, tree, &item) : walk->is_begun)
		return false;
	walk->is_begun = true;
	if (kind == STATE_USERS && !walk->reads_hashes)
		save_user(walk, container_of(item, UserEntry, item));
	else
		state_kinds[kind].save(walk->v, item, &walk->record);
	Assert(walk->record.len > 0 || tree == NULL);
	record->kind = kind;
	record->key = statekind_key(
		kind, item != NULL ? cowitem_key(item) : BYTES_EMPTY, &walk->long_key);
	record->value = buf_bytes(&walk->record);
	return record->value.len > 0;
}

/* Find the next item of the current kind's tree. */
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

/* Encode a user with the next of the given hashes, or else with a checksum. */
static void
save_user(SnapshotWalk *walk, const UserEntry *user)
{
	Bytes phc = bytes_make(&user->phc_crc, sizeof(user->phc_crc));

	/* the caller has made the list from the same version */
	if (walk->has_hashes && !cursor_get_bytes(&walk->hashes, &phc))
		elog_fatal("the snapshot has fewer password hashes than users");
	user_encode_with_phc(user, phc, &walk->record);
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
	*record =
		(SnapRecord) {STATE_KEYS, bytes_make(walk->key, sizeof(walk->key)),
					  buf_bytes(&walk->record)};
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
