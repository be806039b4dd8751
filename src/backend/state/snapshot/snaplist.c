/*
 * snaplist.c
 *    A snapshot for another member, as numbered records.
 *
 * Beside the records of a snapshot file, this snapshot has members, alarms and
 * simple tokens.  The versions of keys come last, in the order of their
 * revisions.  That is the order of their table, so the receiver only appends.
 *
 * A held StoreVersion keeps every tree node that later writes replace, which is
 * many times the size of those writes.  So the list needs the version only
 * while it is made.  It copies the small tables, and keeps pointers to the
 * versions of keys, which never change and which only a compaction frees.
 */
#include "server.h"

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authstore/issuer.h"
#include "authstore/simpletoken.h"
#include "state/alarm/alarm.h"
#include "state/membership/member.h"
#include "state/mvcc/vlog.h"
#include "state/snapshot/revwalk.h"
#include "state/snapshot/snaplist.h"
#include "state/snapshot/walk.h"
#include "storage/tables/tables.h"

struct SnapList
{
	SnapFrame head;
	Buf configuration;

	Buf copied;		 /* all records but the keys, as on the wire */
	size_t *offsets; /* of each in copied, and of their end */
	size_t ncopied;

	const KvVersion **versions;
	size_t nversions;
	Buf scratch;
};

static void put_walked(const StoreVersion *v, Buf *out);
static void put_tokens(const StoreVersion *v, Buf *out);
static void put_member_tree(const CowTree *tree, Buf *out);
static void put_alarms(const StoreVersion *v, Buf *out);
static void index_copied(SnapList *list);
static void list_versions(SnapList *list, const StoreVersion *v);

/*
 * Number the records of a version.  Keys and values are not copied: the list
 * points to them in the store.
 */
SnapList *
snaplist_create(const StoreVersion *v)
{
	SnapList *list = xcalloc(1, sizeof(*list));

	buf_append(&list->configuration, v->configuration.data,
			   v->configuration.len);
	put_walked(v, &list->copied);
	put_tokens(v, &list->copied);
	snaplist_put_members(v, &list->copied);
	put_alarms(v, &list->copied);
	index_copied(list);
	list_versions(list, v);
	list->head = (SnapFrame) {
		.kind = SNAPFRAME_HEAD,
		.index = v->applied_index,
		.term = v->applied_term,
		.revision = (uint64_t) v->kv_revision,
		.compacted_revision = (uint64_t) v->compacted_revision,
		.configuration_index = v->configuration_index,
		.nrecords = list->ncopied + list->nversions,
		.body = buf_bytes(&list->configuration),
	};
	return list;
}

void
snaplist_destroy(SnapList *list)
{
	if (list == NULL)
		return;
	secret_wipe(list->copied.data, list->copied.len);
	buf_free(&list->copied);
	buf_free(&list->configuration);
	buf_free(&list->scratch);
	free(list->offsets);
	free(list->versions);
	free(list);
}

const SnapFrame *
snaplist_head(const SnapList *list)
{
	return &list->head;
}

/* Append the record with this number, in the format of snapwire.h. */
void
snaplist_put_record(SnapList *list, uint64_t position, Buf *out)
{
	uint8_t key[KVRECORD_KEY_BYTES];
	SnapRecord record = {.table = SNAP_KEYS, .key = {key, sizeof(key)}};
	const KvVersion *kv;

	Assert(position < list->head.nrecords);
	if (position < list->ncopied)
	{
		buf_append(out, list->copied.data + list->offsets[position],
				   list->offsets[position + 1] - list->offsets[position]);
		return;
	}
	kv = list->versions[position - list->ncopied];
	kvrecord_key(kv->mod_revision, kv->sub_revision, key);
	list->scratch.len = 0;
	(void) kvrecord_encode(kv, &list->scratch);
	record.value = buf_bytes(&list->scratch);
	snapwire_put_record(&record, out);
}

void
snaplist_put_members(const StoreVersion *v, Buf *out)
{
	put_member_tree(&v->members, out);
	put_member_tree(&v->removed_members, out);
}

/* The records that a snapshot file has before its keys. */
static void
put_walked(const StoreVersion *v, Buf *out)
{
	SnapshotWalk walk;
	SnapRecord record;
	Buf hashes = {0};

	snapshot_list_hashes(v, &hashes);
	snapshot_walk_begin(&walk, v, v->kv_revision, false);
	snapshot_walk_give_hashes(&walk, buf_bytes(&hashes));
	while (snapshot_walk_next(&walk, &record) && record.table != SNAP_KEYS)
		snapwire_put_record(&record, out);
	snapshot_walk_end(&walk);
	if (hashes.len > 0)
		secret_wipe(hashes.data, hashes.len);
	buf_free(&hashes);
}

static void
put_tokens(const StoreVersion *v, Buf *out)
{
	SimpleTokenWalk walk = {0};
	SnapRecord record = {.table = SNAP_AUTH};
	Buf value = {0};

	for (; simpletoken_walk_next(&walk, v, &record.key, &value); value.len = 0)
	{
		record.value = buf_bytes(&value);
		snapwire_put_record(&record, out);
	}
	if (issuer_has_row(v))
	{
		issuer_encode(v, &value);
		snapwire_put_record(
			&(SnapRecord) {SNAP_AUTH, ISSUER_KEY, buf_bytes(&value)}, out);
	}
	buf_free(&value);
}

/* Append a record for each member in a tree of current or removed members. */
static void
put_member_tree(const CowTree *tree, Buf *out)
{
	Buf value = {0};

	COWTREE_FOREACH (item, tree)
	{
		MemberInfo info = member_info(container_of(item, MemberEntry, item));
		SnapRecord record = {.table = SNAP_MEMBERS, .key = cowitem_key(item)};

		value.len = 0;
		member_encode(&info, &value);
		record.value = buf_bytes(&value);
		snapwire_put_record(&record, out);
	}
	buf_free(&value);
}

static void
put_alarms(const StoreVersion *v, Buf *out)
{
	static const uint8_t version = TABLES_RECORD_VERSION;

	COWTREE_FOREACH (item, &v->alarms)
	{
		SnapRecord record = {SNAP_ALARMS, cowitem_key(item), {&version, 1}};

		snapwire_put_record(&record, out);
	}
}

static void
index_copied(SnapList *list)
{
	Cursor cur = cursor_make(buf_bytes(&list->copied));
	SnapRecord record;

	while (snapwire_get_record(&cur, &record))
		list->ncopied++;
	list->offsets = xcalloc(list->ncopied + 1, sizeof(*list->offsets));
	cur = cursor_make(buf_bytes(&list->copied));
	for (size_t i = 1; snapwire_get_record(&cur, &record); i++)
		list->offsets[i] = list->copied.len - cursor_left(&cur);
}

/* Each key has at most one version before those of the version log. */
static void
list_versions(SnapList *list, const StoreVersion *v)
{
	RevisionWalk *walk = revwalk_create(v, SIZE_MAX);
	uint64_t first = vlog_seek(&v->log, v->compacted_revision);
	const KvVersion *kv;

	list->versions = xcalloc((size_t) (v->keys.nitems + v->log.end - first) + 1,
							 sizeof(*list->versions));
	while (revwalk_step(walk, &kv))
	{
		if (kv != NULL)
			list->versions[list->nversions++] = kv;
	}
	revwalk_destroy(walk);
}
