/*
 * compact.c
 *    Compaction: removing the history before a revision.
 *
 * Compact(R) has two parts.  mvcc_compact_begin() runs with the log entry and
 * moves the compacted revision; only this belongs to the replicated state.
 * mvcc_compact_step() removes the old versions later, in small steps between
 * batches.  Each member does so at its own speed.
 *
 * Of each key, the newest version at or below R stays, because a reader at R
 * sees it.  The versions behind it are removed:
 *
 *  tree --> 9 --> 7 --> 4 --> 2        R = 8: keep 7, cut its link,
 *                keep   \____/         4 and 2 are the tail
 *                        tail
 *
 * If the version to keep is a tombstone from before R, it is removed too, after
 * its tail: from the tree if it is the newest version, else by cutting the link
 * of the version above it.
 *
 * All versions of R itself stay, tombstones included, until the next
 * compaction.  A watch may begin at R, and without the deletions of R a cache
 * that resumes there would keep the deleted keys for ever.
 *
 * This is safe for readers, which hold no lock:
 * - A reader that pinned a StoreVersion from before the compaction may read
 *   revisions before R.  Nothing is cut until all such readers have unpinned
 *   (store_epoch_passed()).
 * - All later readers read at a revision >= R.  On their way down a chain they
 *   stop at the version to keep, at the latest.  So no reader can reach the
 *   tail once it is cut off, and it is freed at once.
 * - A reader may be looking at the kept tombstone right now.  So a tombstone is
 *   retired, not freed.
 * - Watchers read the version log.  It is trimmed first, once the hook agrees
 *   (mvcc_compact_set_hook()).  Only versions from before R are freed, and the
 *   log of a StoreVersion that can still be read has none of them.
 *
 * This is safe on disk: the rows of a tail are older than a row that stays.
 * The row of a tombstone is deleted together with the last row of its tail, or
 * later.  So no deleted key comes back if a crash loses the last steps.  A full
 * pass after the restart removes the rest.
 *
 * Between two steps, the pass remembers the key that it has reached, and the
 * tail that it is freeing.  Thread: apply (no other thread sees this state).
 */
#include "server.h"

/* this layer and below */
#include "mvcc_internal.h"
#include "state/mvcc/author.h"
#include "state/mvcc/prefixlimit.h"
#include "state/mvcc/vlog.h"

/* these take as long as examining a short key, which is a unit of work */
#define KEY_BYTES_PER_UNIT 1024
#define VERSIONS_PER_UNIT 16
#define REMOVED_BYTES_PER_UNIT 4096

typedef struct CompactState
{
	/* the compaction whose removal has not begun */
	int64_t wanted;		   /* 0: none */
	uint64_t wanted_draft; /* the draft that must be published first */
	bool has_mark;
	uint64_t mark; /* the last epoch before that publish, or a later one */

	/* the pass under way */
	int64_t pass;		   /* its revision; 0: none */
	Buf key;			   /* the key that it has reached; heap */
	bool key_is_done;	   /* continue with the next key */
	const KvVersion *tail; /* cut off, to be freed */

	int64_t removed; /* the revision of the last complete pass */
} CompactState;

static CompactState compact;

static bool (*removal_hook)(int64_t revision);

static bool pass_may_begin(StoreVersion *draft);
static bool pass_step(StoreVersion *draft, uint32_t budget,
					  const MvccSink *on_removed);
static const KvVersion *pass_next_key(const StoreVersion *draft);
static size_t key_examine(StoreVersion *draft, const KvVersion *newest,
						  const MvccSink *on_removed);
static const KvVersion *oldest_to_keep(const KvVersion *newest_to_keep);
static void tail_free_one(StoreVersion *draft, const MvccSink *on_removed);
static void tombstone_retire(StoreVersion *draft, const KvVersion *above,
							 const KvVersion *tombstone,
							 const MvccSink *on_removed);
static void link_cut(const KvVersion *kv);
static void version_gone(StoreVersion *draft, const KvVersion *kv,
						 const MvccSink *on_removed);

/* Can v be compacted up to this revision? */
ErrCode
mvcc_compact_check(const StoreVersion *v, int64_t revision)
{
	if (revision <= mvcc_compacted(v))
		return ERR_COMPACTED;
	return revision > v->kv_revision ? ERR_FUTURE_REV : ERR_NONE;
}

/*
 * Set the compacted revision for a log entry.  The removal of an older
 * compaction may still be under way; it is finished first.
 */
ErrCode
mvcc_compact_begin(StoreVersion *draft, int64_t revision)
{
	const ErrCode error = mvcc_compact_check(draft, revision);

	if (error != ERR_NONE)
		return error;
	draft->previous_compacted = draft->compacted_revision;
	/* 0 means "never compacted", so 0 is stored as 1; see mvcc.h */
	draft->compacted_revision = revision == 0 ? 1 : revision;
	prefixlimit_count_compaction(draft);
	compact.wanted = draft->compacted_revision;
	compact.wanted_draft = draft->number;
	compact.has_mark = false;
	return ERR_NONE;
}

void
mvcc_compact_set_hook(bool (*is_open)(int64_t revision))
{
	removal_hook = is_open;
}

void
mvcc_compact_resume(StoreVersion *draft)
{
	buf_free(&compact.key);
	compact = (CompactState) {0};
	draft->previous_compacted = draft->compacted_revision;
	/* the tables may still hold versions that were to be removed */
	vlog_trim(&draft->log, draft->compacted_revision);
	if (draft->compacted_revision > 0)
	{
		compact.wanted = draft->compacted_revision;
		compact.wanted_draft = draft->number;
	}
}

bool
mvcc_compact_step(StoreVersion *draft, uint32_t max_keys,
				  const MvccSink *on_removed)
{
	Assert(max_keys > 0);
	/*
	 * Finish a pass before the next one begins.  Otherwise frequent
	 * compactions would restart it each time, and it would never reach the
	 * last keys.
	 */
	if (compact.pass == 0)
	{
		if (compact.wanted == 0)
			return true;
		if (!pass_may_begin(draft))
			return false;
		compact.pass = compact.wanted;
		compact.wanted = 0;
		compact.key.len = 0;
		compact.key_is_done = false;
	}
	if (pass_step(draft, max_keys, on_removed))
	{
		compact.removed = compact.pass;
		compact.pass = 0;
	}
	return compact.pass == 0 && compact.wanted == 0;
}

int64_t
mvcc_compact_removed_revision(void)
{
	return compact.removed;
}

bool
mvcc_compact_awaits_publish(const StoreVersion *draft)
{
	return compact.pass == 0 && compact.wanted != 0 &&
		   draft->number == compact.wanted_draft;
}

uint64_t
mvcc_compact_awaited_epoch(void)
{
	return compact.pass == 0 && compact.wanted != 0 && compact.has_mark ?
			   compact.mark :
			   0;
}

/*
 * Have all readers unpinned that may read revisions before the wanted one?  If
 * not, take the next step towards it: publish the compacted revision, trim the
 * log, publish the trimmed log, wait for the epoch.
 */
static bool
pass_may_begin(StoreVersion *draft)
{
	Assert(compact.pass == 0 && compact.wanted > 0);
	/* a later draft means that the one with the change is published */
	if (mvcc_compact_awaits_publish(draft))
		return false;
	if (draft->log.kept_revision < compact.wanted)
	{
		if (removal_hook == NULL || removal_hook(compact.wanted))
		{
			vlog_trim(&draft->log, compact.wanted);
			compact.wanted_draft = draft->number;
		}
		return false;
	}
	if (!compact.has_mark)
	{
		compact.mark = store_previous_epoch();
		compact.has_mark = true;
	}
	return store_epoch_passed(compact.mark);
}

/*
 * Do `budget` units of work: a key examined or a version freed.  A long key,
 * value or history counts for more.  Returns true when the pass has reached the
 * last key.
 */
static bool
pass_step(StoreVersion *draft, uint32_t budget, const MvccSink *on_removed)
{
	Assert(compact.pass > 0 && draft->log.kept_revision >= compact.pass);
	while (budget-- > 0)
	{
		const KvVersion *newest;
		size_t extra;

		if (compact.tail != NULL)
		{
			extra = kvversion_size(compact.tail) / REMOVED_BYTES_PER_UNIT;
			budget -= (uint32_t) size_min(budget, extra);
			tail_free_one(draft, on_removed);
			continue;
		}
		newest = pass_next_key(draft);
		if (newest == NULL)
			return true;
		extra = compact.key.len / KEY_BYTES_PER_UNIT +
				key_examine(draft, newest, on_removed) / VERSIONS_PER_UNIT;
		budget -= (uint32_t) size_min(budget, extra);
	}
	return false;
}

/*
 * Find the key to examine next.  It is searched anew each time, because
 * batches may have changed the tree since the last step, and the pass itself
 * removes keys.  One search per key is cheap compared with the rest of the
 * work.
 */
static const KvVersion *
pass_next_key(const StoreVersion *draft)
{
	CowCursor cursor;
	const CowItem *item;

	item = cowtree_seek(&draft->keys, &cursor, buf_bytes(&compact.key));
	if (item != NULL && compact.key_is_done &&
		bytes_equal(cowitem_key(item), buf_bytes(&compact.key)))
		item = cowtree_next(&cursor);
	if (item == NULL)
		return NULL;
	if (!bytes_equal(cowitem_key(item), buf_bytes(&compact.key)))
	{
		compact.key.len = 0;
		buf_append(&compact.key, cowitem_key(item).data, cowitem_key(item).len);
	}
	compact.key_is_done = false;
	return kvversion_from_item(item);
}

/*
 * Cut off the tail of a key, or if it has none, remove its old tombstone.  If
 * a key has both, it is examined again once the tail is freed.  Returns the
 * number of newer versions that it had to pass.
 */
static size_t
key_examine(StoreVersion *draft, const KvVersion *newest,
			const MvccSink *on_removed)
{
	const KvVersion *above = NULL;
	const KvVersion *keep = newest;
	size_t npassed = 0;
	bool is_old_tombstone;

	Assert(compact.tail == NULL);
	while (keep != NULL && keep->mod_revision > compact.pass)
	{
		npassed++;
		above = keep;
		keep = kvversion_prev(keep);
	}
	compact.key_is_done = true;
	if (keep == NULL)
		return npassed;
	is_old_tombstone =
		kvversion_is_tombstone(keep) && keep->mod_revision < compact.pass;
	keep = oldest_to_keep(keep);
	if (kvversion_prev(keep) != NULL)
	{
		compact.tail = kvversion_prev(keep);
		link_cut(keep);
		compact.key_is_done = !is_old_tombstone;
	}
	else if (is_old_tombstone)
		tombstone_retire(draft, above, keep, on_removed);
	return npassed;
}

/*
 * Several versions may have the revision of the pass, because a transaction
 * can change a key more than once.  All of them stay.
 */
static const KvVersion *
oldest_to_keep(const KvVersion *newest_to_keep)
{
	const KvVersion *kv = newest_to_keep;
	const KvVersion *prev = kvversion_prev(kv);

	while (prev != NULL && prev->mod_revision == compact.pass)
	{
		kv = prev;
		prev = kvversion_prev(kv);
	}
	return kv;
}

/* Free the newest version of the tail.  No reader can reach it. */
static void
tail_free_one(StoreVersion *draft, const MvccSink *on_removed)
{
	const KvVersion *kv = compact.tail;

	Assert(kv != NULL);
	compact.tail = kvversion_prev(kv);
	version_gone(draft, kv, on_removed);
	Assert(kv->mod_revision < draft->log.kept_revision);
	store_free((void *) kv,
			   kvversion_alloc_size(kv->item.key_len, kv->value_len));
}

/*
 * Remove a tombstone without a tail. above: the version that links to it, or
 * NULL if it is the newest of its key.
 */
static void
tombstone_retire(StoreVersion *draft, const KvVersion *above,
				 const KvVersion *tombstone, const MvccSink *on_removed)
{
	Assert(kvversion_is_tombstone(tombstone));
	Assert(kvversion_prev(tombstone) == NULL);
	Assert(above == NULL || kvversion_prev(above) == tombstone);
	Assert(tombstone->mod_revision < draft->log.kept_revision);
	if (above == NULL)
		cowtree_delete(&draft->keys, kvversion_key(tombstone));
	else
		link_cut(above);
	version_gone(draft, tombstone, on_removed);
	/* the readers of versions without it were gone before the pass began */
	store_retire(tombstone, kvversion_alloc_size(tombstone->item.key_len, 0),
				 STORE_FIRST_VERSION);
}

/*
 * Set the link of a published version to NULL, the only change that it ever
 * sees.  A reader that runs at the same time gets the old link or NULL, and
 * needs neither.
 */
static void
link_cut(const KvVersion *kv)
{
	atomic_store_explicit(&((KvVersion *) kv)->prev, NULL,
						  memory_order_release);
}

/* Account for a version that is being removed. */
static void
version_gone(StoreVersion *draft, const KvVersion *kv,
			 const MvccSink *on_removed)
{
	const size_t bytes = author_version_quota_bytes(kv);

	Assert(draft->live_bytes >= bytes);
	draft->live_bytes -= bytes;
	Assert(draft->history_bytes >= kvversion_size(kv));
	draft->history_bytes -= kvversion_size(kv);
	if (on_removed != NULL && on_removed->on_version != NULL)
		on_removed->on_version(on_removed->arg, kv);
	author_release(draft, kv);
}
