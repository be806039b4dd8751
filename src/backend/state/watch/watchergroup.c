/*
 * watchergroup.c
 *    The watches of a backend: reads the version log and calls their callbacks.
 *
 * The event loop calls watch_work().  An iteration pins one StoreVersion and
 * has three steps:
 *
 *  check_permissions   if permissions have changed, check each watch again
 *  follow              read the new part of the log for synced watches
 *  catch_up            read a limited part for the watches that are behind
 *
 * A synced watch has read everything up to the last iteration.  All synced
 * watches share one position (group.synced), so a watch whose keys do not
 * change costs nothing.  A watch is behind, with a position of its own, while
 * it reads old revisions, or when it could not take more events.
 *
 * follow and catch_up both call scan(), which reads a part of the log.  For
 * each version, an interval tree finds the watches of its key, and note() adds
 * the version to their batches.  flush() delivers the batches at the end, or
 * earlier when they are large.
 *
 * Where follow begins.  `woken` is the position of the first new version that
 * concerns this backend, and `notified` the position up to which the worker has
 * woken all backends (state/watch/registry.h).  If the backend was woken, it
 * can skip what is before woken, else what is before notified.  Everything
 * behind that is read, so after an iteration the watches have got all of the
 * pinned StoreVersion.  The backend loads notified first, then takes woken,
 * then pins.  If the worker notifies in between, it sets the word again, and
 * another iteration follows.
 *
 * The worker has to confirm the range of a new watch.  Until then the watch is
 * behind and nothing is read for it.
 *
 * The README proves that no watch gets an event that its user may not read.
 *
 * Callbacks may stop any watch.  So watches are taken from lists that
 * watch_stop() maintains, and no other pointer to a watch is kept across a
 * callback.
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "state/mvcc/vlog.h"
#include "state/watch/registry.h"
#include "state/watch/watch.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

/* versions read in one iteration for watches that are behind */
#define CATCH_UP_VERSIONS 20000
/* if there are more new versions, all watches fall behind */
#define FOLLOW_VERSIONS 100000
/* batches are delivered when they hold this much */
#define BATCH_BYTES ((size_t) 1024 * 1024)
#define BATCH_EVENT_BYTES 64
/*
 * size of a record of registrations (RING_PAYLOAD_SLACK), and how many may
 * wait
 */
#define RECORD_BYTES ((size_t) 48 * 1024)
#define RECORDS_MAX 64
/* owners that check_permissions() remembers; a prime, to spread addresses */
#define KNOWN_OWNERS 61

typedef struct OpsRecord
{
	TAILQ_ENTRY(OpsRecord) link;
	Buf ops; /* heap */
	uint64_t last_op;
} OpsRecord;

typedef TAILQ_HEAD(OpsQueue, OpsRecord) OpsQueue;

static struct
{
	WatchTree tree;
	LIST_HEAD(, Watch) all;
	TAILQ_HEAD(, Watch) behind;
	uint32_t nbehind;
	LIST_HEAD(, Watch) touched; /* those with a batch in this scan */
	bool is_following; /* true: scan for synced watches; false: for those behind
						*/
	uint32_t nscanning; /* how many watches behind the scan still reads for */
	Watch *cursor; /* next watch of check_permissions(); see watch_stop() */
	void (*iteration_end)(const StoreVersion *v);
	MemContext *scratch; /* batches of a scan */
	size_t batch_bytes;

	uint64_t synced;			 /* synced watches have read up to here */
	int64_t revision;			 /* of the last iteration's version */
	uint64_t auth_stamp;		 /* for which permissions were last checked */
	uint64_t permission_stamp;	 /* the same */
	uint64_t nread_perm_changes; /* the same */
	int64_t recheck_ms;			 /* see watch_recheck_by(); 0: none */
	int64_t checked_ms; /* since 1970: when all watches were last checked */
	bool is_due;

	/*
	 * Registration: records that are not yet sent.  Operations are
	 * numbered.  A range is registered when `confirmed` has reached the number
	 * of the operation that added it (WatchNode.tag), or of the one that added
	 * all keys (all_op).
	 */
	OpsQueue records;
	uint32_t nrecords;
	uint64_t next_op; /* number of the next; from 1 */
	uint64_t sent;	  /* of the last one in the ring */
	uint64_t confirmed;
	uint64_t all_op; /* of REGISTRY_ALL; 0: none */
	bool is_sending;
} group = {
	.behind = TAILQ_HEAD_INITIALIZER(group.behind),
	.records = TAILQ_HEAD_INITIALIZER(group.records),
	.next_op = 1,
};

static void follow(const StoreVersion *v, uint64_t woken, uint64_t notified);
static void catch_up(const StoreVersion *v);
static bool catch_up_from(const StoreVersion *v, Watch *leader,
						  uint64_t *budget);
static void check_permissions(const StoreVersion *v);
static void scan(const StoreVersion *v, uint64_t from, uint64_t to);
static void note(WatchItem *item, void *arg);
static void flush(const StoreVersion *v);
static void tell(Watch *watch, const StoreVersion *v);
static void end(Watch *watch, const StoreVersion *v, ErrCode error);
static bool is_eligible(Watch *watch);
static void fall_behind(Watch *watch, uint64_t position);
static void leave_behind(Watch *watch);
static void set_nbehind(uint32_t nbehind);
static void all_fall_behind(uint64_t position);
static void untouch(Watch *watch);
static void tell_how_far(void);
static bool is_registered(const WatchNode *node);
static void add_op(RegistryOpKind kind, const KeyRange *range);
static void drop_first_record(void);
static void send_ops(void);

typedef struct ScanAt
{
	const StoreVersion *v;
	uint64_t position;
	const KvVersion *kv;
} ScanAt;

/*
 * A new watch is behind at the position of its start revision, even if that is
 * the next one.  The next iterations bring it forward.
 */
void
watch_start(Watch *watch, const StoreVersion *v)
{
	Assert(!keyrange_is_empty(&watch->range));
	Assert(watch->ops->events != NULL && watch->ops->ended != NULL);
	Assert(!watch_is_started(watch));
	if (watchtree_add(&group.tree, &watch->range, &watch->item))
	{
		watch->item.node->tag = group.next_op;
		add_op(REGISTRY_ADD, &watch->range);
	}
	LIST_INSERT_HEAD(&group.all, watch, link);
	watch->checked_changes = v->nread_perm_changes;
	watch->is_stalled = watch->is_scanning = false;
	watch->batch = NULL;
	watch->nbatch = watch->batch_cap = 0;
	watch->is_behind = false;
	/*
	 * the log may still hold older entries, but only for watches that started
	 * earlier
	 */
	watch->is_lost = watch->start_revision < v->compacted_revision;
	fall_behind(watch, vlog_seek(&v->log, watch->start_revision));
	/*
	 * If another watch has the same range, no reply from the worker will start
	 * an iteration.
	 */
	group.is_due = true;
	(void) INJECTION_POINT("watch-registered");
	send_ops();
}

void
watch_stop(Watch *watch)
{
	KeyRange range = watch->range;

	if (!watch_is_started(watch))
		return;
	untouch(watch);
	leave_behind(watch);
	if (group.cursor == watch)
		group.cursor = LIST_NEXT(watch, link);
	LIST_REMOVE(watch, link);
	if (watchtree_remove(&group.tree, &watch->item))
		add_op(REGISTRY_REMOVE, &range);
}

void
watch_go_on(const void *owner)
{
	Watch *watch;

	TAILQ_FOREACH (watch, &group.behind, behind_link)
	{
		if (watch->owner != owner || !watch->is_stalled)
			continue;
		watch->is_stalled = false;
		group.is_due = true;
	}
}

bool
watch_is_synced(const Watch *watch)
{
	return watch_is_started(watch) && !watch->is_behind;
}

void
watch_request_iteration(void)
{
	group.is_due = true;
}

void
watch_set_iteration_end(void (*fn)(const StoreVersion *v))
{
	Assert(group.iteration_end == NULL || group.iteration_end == fn);
	group.iteration_end = fn;
}

void
watch_recheck_by(int64_t realtime_ms)
{
	/* otherwise each check would ask for the next, for a time in the past */
	if (realtime_ms <= group.checked_ms && realtime_ms <= clock_realtime_ms())
		return;
	if (group.recheck_ms == 0 || realtime_ms < group.recheck_ms)
		group.recheck_ms = realtime_ms;
}

/* Set a time that has passed, whatever the clock does. */
void
watch_recheck_now(void)
{
	group.recheck_ms = 1;
}

int64_t
watch_next_work_ms(void)
{
	int64_t left_ms;

	if (group.is_due || atomic_load(&control_self()->watch_from) != 0)
		return 0;
	if (group.recheck_ms == 0 || LIST_EMPTY(&group.all))
		return -1;
	left_ms = group.recheck_ms - clock_realtime_ms();
	return left_ms <= 0 ? 0 : clock_monotonic_ms() + left_ms;
}

/*
 * One iteration works on one pinned version, and checks the permissions before
 * it sends events.
 */
void
watch_work(void)
{
	uint64_t notified = atomic_load(&raftstatus_get()->watch_notified);
	uint64_t woken = 0;
	const StoreVersion *v;

	/* try again what did not fit into the ring */
	send_ops();
	if (watch_next_work_ms() != 0)
		return;
	woken = atomic_exchange(&control_self()->watch_from, 0);
	group.is_due = false;
	if (LIST_EMPTY(&group.all) && group.iteration_end == NULL)
		return;
	/* a progress request may need an iteration before the first watch exists */
	if (group.scratch == NULL)
		group.scratch = mcx_create(NULL, "watch scan");
	v = store_pin();
	group.revision = v->kv_revision;
	check_permissions(v);
	(void) INJECTION_POINT("watch-pinned");
	follow(v, woken, notified);
	catch_up(v);
	if (group.iteration_end != NULL)
		group.iteration_end(v);
	store_unpin();
	tell_how_far();
	send_ops();
}

/*
 * The raft worker has confirmed the ranges that were sent last: send the next
 * ones.
 */
void
watch_registered(const Completion *done)
{
	Assert(group.is_sending);
	/*
	 * the worker refuses only what it cannot decode; the watches would wait
	 * for ever
	 */
	if (done->error != ERR_NONE)
		elog_fatal("the raft worker rejected this backend's watch ranges");
	group.confirmed = group.sent;
	group.is_sending = false;
	group.is_due = true;
	send_ops();
}

void
watch_forget_all(void)
{
	Assert(LIST_EMPTY(&group.all));
	while (!TAILQ_EMPTY(&group.records))
		drop_first_record();
	mcx_destroy(group.scratch);
	memset(&group, 0, sizeof(group));
	TAILQ_INIT(&group.behind);
	TAILQ_INIT(&group.records);
	group.next_op = 1;
}

/* ---- an iteration ---- */

/*
 * Call authorize() for every watch if permissions have changed since the last
 * iteration, or if the time has come.  End the watches that are refused.  The
 * stamp alone would miss that authentication was enabled and disabled again.
 *
 * If only tokens were withdrawn, which any user can cause by logging out, one
 * permitted watch proves that its owner's token is still valid.
 */
static void
check_permissions(const StoreVersion *v)
{
	const bool has_same_permissions =
		store_permission_stamp(v) == group.permission_stamp &&
		v->nread_perm_changes == group.nread_perm_changes &&
		(group.recheck_ms == 0 || clock_realtime_ms() < group.recheck_ms);
	const void *permitted[KNOWN_OWNERS];

	if (has_same_permissions && store_auth_stamp(v) == group.auth_stamp)
		return;
	memset(permitted, 0, sizeof(permitted));
	if (!has_same_permissions)
	{
		group.recheck_ms = 0;
		group.checked_ms = clock_realtime_ms();
	}
	group.auth_stamp = store_auth_stamp(v);
	group.permission_stamp = store_permission_stamp(v);
	group.nread_perm_changes = v->nread_perm_changes;
	for (group.cursor = LIST_FIRST(&group.all); group.cursor != NULL;)
	{
		Watch *watch = group.cursor;
		const void **known =
			&permitted[(uintptr_t) watch->owner % KNOWN_OWNERS];
		ErrCode error;

		group.cursor = LIST_NEXT(watch, link);
		if (watch->ops->authorize == NULL ||
			(has_same_permissions && *known != NULL && *known == watch->owner))
			continue;
		error = watch->ops->authorize(watch, v);
		watch->checked_changes = v->nread_perm_changes;
		if (error == ERR_NONE)
			*known = watch->owner;
		else
			end(watch, v, error);
	}
}

/*
 * Read for the synced watches up to the end of the log. woken and notified:
 * see the head of this file.
 */
static void
follow(const StoreVersion *v, uint64_t woken, uint64_t notified)
{
	uint64_t from = woken != 0 ? woken - 1 : notified;

	if (from < group.synced)
		from = group.synced;
	if (from > v->log.end)
		from = v->log.end;
	group.synced = v->log.end;
	/* the log was trimmed meanwhile, or there is very much to read */
	if (from < v->log.first || v->log.end - from > FOLLOW_VERSIONS)
		all_fall_behind(from);
	else
	{
		group.is_following = true;
		scan(v, from, v->log.end);
		group.is_following = false;
	}
}

/*
 * Read for the watches that are behind, one after the other, until the budget
 * of the iteration is spent.
 */
static void
catch_up(const StoreVersion *v)
{
	uint64_t budget = CATCH_UP_VERSIONS;
	Watch *leader;

	for (;;)
	{
		TAILQ_FOREACH (leader, &group.behind, behind_link)
			if (is_eligible(leader))
				break;
		if (leader == NULL)
			return;
		if (!catch_up_from(v, leader, &budget))
		{
			group.is_due = true;
			return;
		}
	}
}

/*
 * Read from the position of `leader`, also for all other watches whose
 * position is in the part that is read.  Returns false when the budget is
 * spent.
 */
static bool
catch_up_from(const StoreVersion *v, Watch *leader, uint64_t *budget)
{
	uint64_t from;
	uint64_t to = v->log.end;
	Watch *w;
	Watch *next;

	Assert(leader->is_behind);
	/*
	 * the log was trimmed only before the start revision, so nothing is
	 * missing
	 */
	if (leader->position < v->log.first &&
		leader->start_revision >= v->log.kept_revision)
		leader->position = v->log.first;
	from = leader->position;
	if (leader->is_lost || from < v->log.first)
	{
		end(leader, v, ERR_COMPACTED);
		return true;
	}
	if (to - from > *budget)
	{
		/* end between two revisions */
		to = from + *budget;
		while (to > from && to < v->log.end &&
			   vlog_get(&v->log, to)->mod_revision ==
				   vlog_get(&v->log, to - 1)->mod_revision)
			to++;
	}
	*budget -= to - from < *budget ? to - from : *budget;
	Assert(group.nscanning == 0);
	TAILQ_FOREACH (w, &group.behind, behind_link)
	{
		w->is_scanning = w->position >= from && w->position <= to &&
						 !w->is_lost && is_eligible(w);
		group.nscanning += w->is_scanning;
	}
	scan(v, from, to);
	/* no callback runs from here on, so the list changes only here */
	for (w = TAILQ_FIRST(&group.behind); w != NULL; w = next)
	{
		next = TAILQ_NEXT(w, behind_link);
		if (!w->is_scanning)
			continue;
		leave_behind(w);
		/* at the end of the list, so that other watches come first */
		if (to < v->log.end)
			fall_behind(w, to);
	}
	return *budget > 0;
}

/* ---- reading ---- */

/*
 * Read the positions [from, to) of the log, and deliver them to the watches.
 */
static void
scan(const StoreVersion *v, uint64_t from, uint64_t to)
{
	ScanAt at = {.v = v};
	int64_t revision = 0;

	Assert(from <= to && to <= v->log.end);
	Assert(LIST_EMPTY(&group.touched));
	for (at.position = from; at.position < to; at.position++)
	{
		/* no watch of this scan can take more */
		if (!group.is_following && group.nscanning == 0)
			break;
		at.kv = vlog_get(&v->log, at.position);
		/*
		 * only between two revisions: all changes of a revision are one call
		 */
		if (at.kv->mod_revision != revision && group.batch_bytes > BATCH_BYTES)
			flush(v);
		revision = at.kv->mod_revision;
		watchtree_find(&group.tree, kvversion_key(at.kv), note, &at);
	}
	flush(v);
}

/*
 * Add a version to the batch of a watch whose range has its key, unless the
 * scan is not for this watch.
 */
static void
note(WatchItem *item, void *arg)
{
	Watch *watch = (Watch *) ((char *) item - offsetof(Watch, item));
	const ScanAt *at = arg;
	const KvVersion *before;

	if (group.is_following == watch->is_behind)
		return;
	if (watch->is_behind &&
		(!watch->is_scanning || at->position < watch->position))
		return;
	if (at->kv->mod_revision < watch->start_revision)
		return;
	if (watch->nbatch == 0)
	{
		watch->batch_position = at->position;
		LIST_INSERT_HEAD(&group.touched, watch, touched_link);
	}
	array_reserve(group.scratch, watch->batch, watch->batch_cap,
				  watch->nbatch + 1);
	watch->batch[watch->nbatch++] = at->kv;
	group.batch_bytes +=
		BATCH_EVENT_BYTES + at->kv->item.key_len + at->kv->value_len;
	if ((before = watch_previous(watch, at->v, at->kv)) != NULL)
		group.batch_bytes += before->item.key_len + before->value_len;
}

/*
 * Deliver all batches.  A callback may stop other watches and so remove their
 * batches.
 */
static void
flush(const StoreVersion *v)
{
	while (!LIST_EMPTY(&group.touched))
		tell(LIST_FIRST(&group.touched), v);
	group.batch_bytes = 0;
	mcx_reset(group.scratch);
}

/* Deliver a batch, or let the watch fall behind if it cannot take it. */
static void
tell(Watch *watch, const StoreVersion *v)
{
	const KvVersion **batch = watch->batch;
	size_t n = watch->nbatch;

	Assert(n > 0);
	untouch(watch);
	if (watch->ops->may_take == NULL || watch->ops->may_take(watch))
	{
		watch->ops->events(watch, v, batch, n);
		(void) INJECTION_POINT("watch-told");
		return;
	}
	leave_behind(watch);
	fall_behind(watch, watch->batch_position);
	watch->is_stalled = true;
}

static void
end(Watch *watch, const StoreVersion *v, ErrCode error)
{
	Assert(error != ERR_NONE);
	watch_stop(watch);
	watch->ops->ended(watch, v, error);
}

/* ---- positions of watches ---- */

/* Can a scan read for this watch, which is behind? */
static bool
is_eligible(Watch *watch)
{
	if (watch->is_stalled || !is_registered(watch->item.node))
		return false;
	if (watch->ops->may_take == NULL || watch->ops->may_take(watch))
		return true;
	watch->is_stalled = true;
	return false;
}

/* Give a watch its own position, and put it at the end of the list. */
static void
fall_behind(Watch *watch, uint64_t position)
{
	Assert(!watch->is_behind);
	watch->position = position;
	watch->is_stalled = false;
	watch->is_behind = true;
	TAILQ_INSERT_TAIL(&group.behind, watch, behind_link);
	set_nbehind(group.nbehind + 1);
}

/* Harmless if the watch is not behind. */
static void
leave_behind(Watch *watch)
{
	Assert(!watch->is_behind || !TAILQ_EMPTY(&group.behind));
	if (!watch->is_behind)
		return;
	TAILQ_REMOVE(&group.behind, watch, behind_link);
	set_nbehind(group.nbehind - 1);
	watch->is_behind = false;
	group.nscanning -= watch->is_scanning;
	watch->is_scanning = false;
}

/* Count the watches that are behind; /metrics calls them slow watchers. */
static void
set_nbehind(uint32_t nbehind)
{
	Assert((nbehind == 0) == TAILQ_EMPTY(&group.behind));
	group.nbehind = nbehind;
	atomic_store_explicit(&control_self()->nslow_watches, nbehind,
						  memory_order_relaxed);
}

/* Let each watch that was up to date catch up from this position of the log. */
static void
all_fall_behind(uint64_t position)
{
	Watch *watch;

	LIST_FOREACH (watch, &group.all, link)
		if (!watch->is_behind)
			fall_behind(watch, position);
	group.is_due = true;
}

/* Remove the batch of a watch, if it has one. */
static void
untouch(Watch *watch)
{
	if (watch->nbatch == 0)
		return;
	LIST_REMOVE(watch, touched_link);
	watch->batch = NULL;
	watch->nbatch = watch->batch_cap = 0;
}

/*
 * Tell the worker how far all watches have read, for registry_allows_removal().
 */
static void
tell_how_far(void)
{
	uint64_t position = group.synced;
	Watch *watch;

	TAILQ_FOREACH (watch, &group.behind, behind_link)
		if (watch->position < position)
			position = watch->position;
	atomic_store(&control_self()->watch_read, position);
}

/* ---- registration ---- */

/* Has the worker confirmed the range, or all keys? */
static bool
is_registered(const WatchNode *node)
{
	return group.confirmed >= (group.all_op != 0 ? group.all_op : node->tag);
}

/*
 * Add an operation to the record that is sent next.  If too many records wait,
 * or the range is too long for one, register for all keys instead.
 */
static void
add_op(RegistryOpKind kind, const KeyRange *range)
{
	OpsRecord *record = TAILQ_LAST(&group.records, OpsQueue);

	group.next_op++;
	if (group.all_op != 0)
		return;
	if (group.nrecords > RECORDS_MAX ||
		range->begin.len + range->end.len > RECORD_BYTES / 2)
	{
		/* ranges that are not sent yet are part of all keys */
		group.all_op = group.next_op - 1;
		kind = REGISTRY_ALL;
	}
	if (record == NULL || record->ops.len > RECORD_BYTES / 2)
	{
		record = xcalloc(1, sizeof(*record));
		TAILQ_INSERT_TAIL(&group.records, record, link);
		group.nrecords++;
	}
	registry_put_op(&record->ops, kind, range);
	record->last_op = group.next_op - 1;
}

/* Remove a record that has been sent. */
static void
drop_first_record(void)
{
	OpsRecord *record = TAILQ_FIRST(&group.records);

	Assert(record != NULL && group.nrecords > 0);
	TAILQ_REMOVE(&group.records, record, link);
	group.nrecords--;
	buf_free(&record->ops);
	free(record);
}

/*
 * Send the next record, one at a time.  If the ring is full, the next iteration
 * tries again; the reply to an earlier request brings one.
 */
static void
send_ops(void)
{
	OpsRecord *record = TAILQ_FIRST(&group.records);

	if (group.is_sending || record == NULL ||
		!ring_submit(SUBMIT_WATCH, WATCH_RING_ID, buf_bytes(&record->ops)))
		return;
	(void) INJECTION_POINT("watch-submitted");
	group.is_sending = true;
	group.sent = record->last_op;
	drop_first_record();
}
