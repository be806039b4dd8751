/*
 * snaplist.c
 *    A snapshot for another member, as numbered records.
 *
 * Unlike a snapshot file, this snapshot has every kind of state in
 * statelist.h.  The versions of keys come last, in the order of their
 * revisions.  That is the order of their table, so the receiver only appends.
 *
 * An interrupted transfer resumes at the number of a record, so the list needs
 * random access, which a walk over the trees does not give.  It needs the
 * StoreVersion only while it is made.  It copies the small tables, and keeps
 * pointers to the versions of keys, which never change and which only a
 * compaction frees.
 */
#include "server.h"

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "state/mvcc/vlog.h"
#include "state/snapshot/revwalk.h"
#include "state/snapshot/snaplist.h"
#include "state/snapshot/walk.h"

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

static int copy_record(void *out, const SnapRecord *record);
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
	(void) snapshot_scan(v, ~STATE_BIT(STATE_KEYS), copy_record, &list->copied);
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
	SnapRecord record = {.kind = STATE_KEYS, .key = {key, sizeof(key)}};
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
	(void) snapshot_scan(
		v, STATE_BIT(STATE_MEMBERS) | STATE_BIT(STATE_REMOVED_MEMBERS),
		copy_record, out);
}

/* A SnapRecordFn that appends to a Buf. */
static int
copy_record(void *out, const SnapRecord *record)
{
	snapwire_put_record(record, out);
	return 0;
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
