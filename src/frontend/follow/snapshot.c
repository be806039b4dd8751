/*
 * snapshot.c
 *    Brings the new cluster up to a snapshot of etcd.
 *
 * A snapshot lists the versions in the order of their revisions, so the copy
 * takes those after its position.  The same code makes the first copy, resumes
 * an interrupted one, and recovers when etcd has compacted past the position.
 *
 * In the last case, the deletions of some keys are gone too.  These keys are
 * deleted at the position, where the compaction then hides the difference.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "state/mvcc/kvrecord.h"

/* this program */
#include "../common/snapinput.h"
#include "follow.h"

#define PAGE_KEYS 10000

typedef struct KeyCopy
{
	Follower *f;
	const SnapFile *file;
	uint64_t nseen;
	bool is_past_position;

	/* the keys that have a version up to the position; may repeat */
	MemContext *mcx;
	Bytes *names;
	size_t nnames;
	uint32_t capacity;
} KeyCopy;

static void copy_keys(Follower *f, const SnapFile *file);
static int take_record(void *arg, const SnapRecord *record);
static void delete_vanished_keys(KeyCopy *copy);

/*
 * Copy users and roles, and in the phase FOLLOW_COPYING the keys.  A cluster
 * that has never followed begins to do so once the snapshot has been checked.
 */
void
snapshot_copy(Follower *f)
{
	const bool is_first = f->snapshot_bytes == 0;
	SnapFile *file;

	store_create_private();
	file = snapshot_fetch(f, &f->from);
	if (file == NULL)
		side_give_up(&f->from);
	if (file->meta.cluster_id != 0)
		elog_fatal("\"%s\" is not etcd", f->from.options.endpoint);
	if (file->state.kv_revision < f->revision && f->state.phase != FOLLOW_NONE)
		elog_fatal_hint(
			"etcd may have been restored from a backup.", HINT_START_OVER,
			"the copy is at revision %" PRId64 ", but etcd is only at %" PRId64,
			f->revision, file->state.kv_revision);
	accounts_check(f, &file->state);
	target_check_quota(f, file->state.live_bytes);
	/* the copy can be read at once, so it must not be made before the review */
	if (is_first ||
		(f->review.is_for_switch && !accounts_are_copied(f, &file->state)))
		review_move_in(f, file);
	if (f->state.phase == FOLLOW_NONE)
		target_begin_session(f);
	accounts_copy(f, &file->state);
	if (f->state.phase == FOLLOW_COPYING)
		copy_keys(f, file);
	snapfile_close(file);
	store_destroy();
}

/*
 * Does a new snapshot of this side have the users and roles that the copy has
 * got?  Returns false if the download fails.
 */
bool
snapshot_compare_accounts(Follower *f, Side *side, bool *is_same)
{
	SnapFile *file;

	store_create_private();
	file = snapshot_fetch(f, side);
	if (file != NULL)
	{
		*is_same = accounts_are_copied(f, &file->state);
		snapfile_close(file);
	}
	store_destroy();
	return file != NULL;
}

/*
 * Download a current snapshot into the private store; the caller closes it.
 * NULL if the download fails.  Only the first one reports its warnings.
 */
SnapFile *
snapshot_fetch(Follower *f, Side *side)
{
	const LogLevel level = elog_level();
	int64_t began_ms;
	SnapFile *file;

	if (f->snapshot_bytes == 0)
		elog_info("reading a snapshot of %s", side_name(side));
	if (!side_read_revision(side, &(int64_t) {0}))
		return NULL;
	do
	{
		began_ms = clock_monotonic_ms();
		elog_set_level(f->snapshot_bytes == 0 ? level : LOG_LEVEL_ERROR);
		file = side_connect(side) ? snapinput_download(side->remote) : NULL;
		elog_set_level(level);
	} while (file == NULL && side_retry(side));
	if (file == NULL)
		return NULL;
	f->snapshot_bytes = snapfile_database(file).len;
	f->snapshot_ms = clock_monotonic_ms() - began_ms;
	return file;
}

/* Send the missing versions, and enter the phase FOLLOW_STREAMING. */
static void
copy_keys(Follower *f, const SnapFile *file)
{
	KeyCopy copy = {f, file, .mcx = mcx_create(NULL, "names of keys")};

	if (snapfile_scan(file, take_record, &copy) != 0)
		elog_fatal("etcd's snapshot has a malformed key");
	if (!copy.is_past_position)
		delete_vanished_keys(&copy);
	/* a compaction may have removed all versions of the last revisions */
	if (f->revision < file->state.kv_revision)
	{
		f->revision = file->state.kv_revision;
		f->state.next_sub = 0;
	}
	f->state.compacted = file->state.compacted_revision;
	target_set_phase(f, FOLLOW_STREAMING);
	elog_info("copied the keys up to revision %" PRId64, f->revision);
	free(copy.names);
	mcx_destroy(copy.mcx);
}

/* SnapRecordFn: send a version, unless the copy has it. */
static int
take_record(void *arg, const SnapRecord *record)
{
	KeyCopy *copy = arg;
	Follower *f = copy->f;
	FollowKey key;
	KvRecord kv;

	if (record->kind != STATE_KEYS)
		return 0;
	if (kvrecord_read(record->key, record->value, INT64_MAX, &kv) != NULL)
		return EINVAL;
	if (!copy->is_past_position && kv.mod_revision > f->revision)
		delete_vanished_keys(copy);
	if (!copy->is_past_position)
	{
		array_reserve(NULL, copy->names, copy->capacity, copy->nnames + 1);
		copy->names[copy->nnames++] = mcx_bytes_dup(copy->mcx, kv.key);
	}
	key = (FollowKey) {kv.mod_revision,	   kv.sub_revision, kv.key,	 kv.version,
					   kv.create_revision, kv.lease,		kv.value};
	if (!followkey_precedes(&key, f->revision, f->state.next_sub))
		target_add_key(f, &key);
	if (report_is_due(f))
		elog_info("copying: %" PRIu64 " of %" PRIu64 " key versions",
				  copy->nseen, copy->file->nversions);
	copy->nseen++;
	return 0;
}

/* Delete the copy's keys of which etcd has no version up to the position. */
static void
delete_vanished_keys(KeyCopy *copy)
{
	Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
	const Etcdserverpb__RangeResponse *page;
	Follower *f = copy->f;
	Buf next = {.mcx = copy->mcx};

	Assert(f->state.phase == FOLLOW_COPYING);
	copy->is_past_position = true;
	array_reserve(NULL, copy->names, copy->capacity, 1);
	qsort(copy->names, copy->nnames, sizeof(Bytes), bytes_compare_pointed);
	target_flush(f);
	request.key = request.range_end = ALL_KEYS;
	request.keys_only = request.serializable = true;
	request.limit = PAGE_KEYS;
	while ((page = side_range(&f->to, &request)) != NULL && page->n_kvs > 0)
	{
		/* the page does not survive the next call, which a full batch makes */
		Buf vanished = {0};
		FollowKey deletion = {.mod_revision = f->revision};

		for (size_t i = 0; i < page->n_kvs; i++)
		{
			const Bytes name = as_bytes(page->kvs[i]->key);

			if (bsearch(&name, copy->names, copy->nnames, sizeof(Bytes),
						bytes_compare_pointed) == NULL)
				buf_put_bytes(&vanished, name);
		}
		request.key = side_next_page(page, &next);
		for (Cursor cur = cursor_make(buf_bytes(&vanished));
			 cursor_get_bytes(&cur, &deletion.key);)
		{
			deletion.sub_revision = f->state.next_sub;
			target_add_key(f, &deletion);
		}
		buf_free(&vanished);
	}
	if (page == NULL)
		side_give_up(&f->to);
}
