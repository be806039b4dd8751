/*
 * revwalk.c
 *    Lists the versions of all keys in the order of their revisions.
 *
 * The version log has this order from the compacted revision on.  Older
 * versions are only in the tree of keys, and have to be sorted.  To bound the
 * memory, that is done in batches:
 *
 *   .--> SELECT   one pass over the tree.  A max-heap keeps the oldest
 *   |      |      versions after those of the batch before.
 *   |    SORT     heapsort
 *   |      |
 *   '--- BATCH    list them; begin again if the heap has overflowed
 *          |
 *         LOG     list the version log
 *
 * Each step handles one key, so that a backend can serve other requests in
 * between.  qsort() would block it, and take the same memory once more.
 */
#include "server.h"

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "state/mvcc/vlog.h"
#include "state/snapshot/revwalk.h"

typedef enum Phase
{
	PHASE_SELECT,
	PHASE_SORT,
	PHASE_BATCH,
	PHASE_LOG
} Phase;

typedef struct OldVersion
{
	int64_t revision; /* kv's; spares a comparison two cache misses */
	const KvVersion *kv;
} OldVersion;

struct RevisionWalk
{
	const StoreVersion *v;
	Phase phase;

	OldVersion *batch;
	size_t capacity;
	size_t n;
	bool has_overflowed; /* later versions need another batch */
	OldVersion listed;	 /* the last of the batch before; zeros at first */

	CowCursor cursor;	 /* SELECT */
	const CowItem *item; /* SELECT: the next key */
	uint64_t position; /* SORT: the size of the heap; later: the next to list */
};

static void select_begin(RevisionWalk *walk);
static void select_step(RevisionWalk *walk);
static void sort_step(RevisionWalk *walk);
static const KvVersion *batch_step(RevisionWalk *walk);
static void log_begin(RevisionWalk *walk);
static const KvVersion *old_version(const StoreVersion *v, const CowItem *item);
static void heap_add(RevisionWalk *walk, OldVersion version);
static void heap_replace_top(OldVersion *heap, size_t n, OldVersion version);
static bool is_older(OldVersion a, OldVersion b);

/*
 * Start a walk.  Without a compaction the version log contains everything, so
 * no batch is allocated.
 */
RevisionWalk *
revwalk_create(const StoreVersion *v, size_t batch_keys)
{
	RevisionWalk *walk = xcalloc(1, sizeof(*walk));

	Assert(batch_keys > 0);
	walk->v = v;
	if (v->compacted_revision == 0)
	{
		log_begin(walk);
		return walk;
	}
	walk->capacity = size_min(batch_keys, v->keys.nitems + 1);
	walk->batch = xmalloc(walk->capacity * sizeof(*walk->batch));
	select_begin(walk);
	return walk;
}

bool
revwalk_step(RevisionWalk *walk, const KvVersion **kv)
{
	const VersionLog *log = &walk->v->log;

	*kv = NULL;
	if (walk->phase == PHASE_SELECT)
		select_step(walk);
	else if (walk->phase == PHASE_SORT)
		sort_step(walk);
	else if (walk->phase == PHASE_BATCH)
		*kv = batch_step(walk);
	else if (walk->position < log->end)
		*kv = vlog_get(log, walk->position++);
	else
		return false;
	return true;
}

void
revwalk_destroy(RevisionWalk *walk)
{
	if (walk != NULL)
		free(walk->batch);
	free(walk);
}

/* Start a pass over all keys to collect the next batch. */
static void
select_begin(RevisionWalk *walk)
{
	walk->phase = PHASE_SELECT;
	walk->n = 0;
	walk->has_overflowed = false;
	walk->item = cowtree_seek(&walk->v->keys, &walk->cursor, BYTES_EMPTY);
}

/*
 * Examine one key.  The heap keeps the oldest versions that are not listed yet.
 */
static void
select_step(RevisionWalk *walk)
{
	OldVersion found;

	if (walk->item == NULL)
	{
		walk->phase = PHASE_SORT;
		walk->position = walk->n;
		return;
	}
	found.kv = old_version(walk->v, walk->item);
	walk->item = cowtree_next(&walk->cursor);
	if (found.kv == NULL)
		return;
	found.revision = found.kv->mod_revision;
	if (!is_older(walk->listed, found))
		return;
	if (walk->n < walk->capacity)
	{
		heap_add(walk, found);
		return;
	}
	walk->has_overflowed = true;
	if (is_older(found, walk->batch[0]))
		heap_replace_top(walk->batch, walk->n, found);
}

/* Move the newest version of the heap to its place behind the heap. */
static void
sort_step(RevisionWalk *walk)
{
	OldVersion displaced;

	if (walk->position <= 1)
	{
		walk->phase = PHASE_BATCH;
		walk->position = 0;
		return;
	}
	displaced = walk->batch[--walk->position];
	walk->batch[walk->position] = walk->batch[0];
	heap_replace_top(walk->batch, walk->position, displaced);
}

/* The next version of the batch; NULL at its end. */
static const KvVersion *
batch_step(RevisionWalk *walk)
{
	if (walk->position < walk->n)
	{
		walk->listed = walk->batch[walk->position++];
		return walk->listed.kv;
	}
	if (walk->has_overflowed)
		select_begin(walk);
	else
		log_begin(walk);
	return NULL;
}

static void
log_begin(RevisionWalk *walk)
{
	walk->phase = PHASE_LOG;
	walk->position = vlog_seek(&walk->v->log, walk->v->compacted_revision);
}

/*
 * The version of a key that a reader at the compacted revision sees, if it is
 * older than that revision; else NULL.  Still older versions may be freed at
 * any moment (state/mvcc/compact.c).
 */
static const KvVersion *
old_version(const StoreVersion *v, const CowItem *item)
{
	const KvVersion *kv = kvversion_from_item(item);

	while (kv != NULL && kv->mod_revision > v->compacted_revision)
		kv = kvversion_prev(kv);
	if (kv == NULL || kv->mod_revision == v->compacted_revision ||
		kvversion_is_tombstone(kv))
		return NULL;
	return kv;
}

/* Insert into the max-heap, which must have room. */
static void
heap_add(RevisionWalk *walk, OldVersion version)
{
	OldVersion *heap = walk->batch;
	size_t i = walk->n++;

	Assert(i < walk->capacity);
	for (; i > 0 && is_older(heap[(i - 1) / 2], version); i = (i - 1) / 2)
		heap[i] = heap[(i - 1) / 2];
	heap[i] = version;
}

/* Replace the newest version in a heap of n, and restore the heap order. */
static void
heap_replace_top(OldVersion *heap, size_t n, OldVersion version)
{
	size_t i = 0;

	for (size_t child = 1; child < n; i = child, child = 2 * i + 1)
	{
		if (child + 1 < n && is_older(heap[child], heap[child + 1]))
			child++;
		if (!is_older(version, heap[child]))
			break;
		heap[i] = heap[child];
	}
	heap[i] = version;
}

/* Order by revision, and then by position within the transaction. */
static bool
is_older(OldVersion a, OldVersion b)
{
	if (a.revision != b.revision)
		return a.revision < b.revision;
	return a.kv->sub_revision < b.kv->sub_revision;
}
