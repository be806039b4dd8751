/*
 * watch.h
 *    Watches in a backend: callbacks for changes of keys.
 *
 * A Watch is a range of keys, a start revision, and callbacks.  The callbacks
 * get each version of a key in the range from the start revision on, in order,
 * none twice and none left out.  If a watch cannot continue, because the
 * history was compacted or its user may no longer read the range, its `ended`
 * callback says so.
 *
 * Only the event loop's thread uses this interface.  Callbacks are called from
 * watch_work() only, while the StoreVersion that they get is pinned.  They may
 * start and stop watches, end requests, and destroy their own watch.
 *
 * To wait until a key is deleted: start a watch at the revision after the one
 * at which the key existed, and park the request (request_park()).  In
 * `events`, stop the watch and resume the request.  Also stop the watch when
 * the request ends: use mcx_on_reset() on the request's memory.
 */
#ifndef STATE_WATCH_WATCH_H
#define STATE_WATCH_WATCH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

#include "common/keyrange.h"
#include "state/mvcc/kvversion.h"
#include "state/mvcc/vlog.h"
#include "state/watch/watchtree.h"
#include "storage/cow/store.h"
#include "storage/ipc/ring.h"
#include "utils/errcodes.h"

typedef struct Watch Watch;

typedef struct WatchOps
{
	/*
	 * Can the watch take more events now?  If not, it falls behind until
	 * watch_go_on() is called for its owner.  NULL: always.
	 */
	bool (*may_take)(Watch *watch);

	/*
	 * May the user of the watch still read its range, on this version and on
	 * all since the last check?  Called whenever permissions have changed,
	 * before any event of a version with the change.  NULL: the watch belongs
	 * to the server itself.  All watches of one owner must have the same
	 * credential.
	 */
	ErrCode (*authorize)(Watch *watch, const StoreVersion *v);

	/*
	 * n > 0 changes, in order: all changes of one or more revisions.  A
	 * tombstone is a deletion.  The versions are valid during the call.
	 */
	void (*events)(Watch *watch, const StoreVersion *v,
				   const KvVersion *const *kvs, size_t n);

	/*
	 * The watch has ended and is already stopped.  The error is ERR_COMPACTED
	 * (see v->compacted_revision) or the result of authorize.
	 */
	void (*ended)(Watch *watch, const StoreVersion *v, ErrCode error);
} WatchOps;

struct Watch
{
	/*
	 * set by the caller before watch_start(); the caller keeps the bytes of
	 * range
	 */
	const WatchOps *ops;
	void *owner;			/* for watch_go_on(); e.g. the stream */
	KeyRange range;			/* not empty */
	int64_t start_revision; /* may lie in the future */
	bool prev_kv;			/* events also carry the previous version */

	/*
	 * StoreVersion.nread_perm_changes of the last check; authorize may read it
	 */
	uint64_t checked_changes;

	/* state/watch/watchergroup.c only */
	WatchItem item;			/* item.node is NULL: not started */
	LIST_ENTRY(Watch) link; /* all watches */
	bool is_behind;			/* reads from its own position */
	bool is_lost;			/* its start was compacted already */
	bool is_stalled;		/* may_take said no */
	bool is_scanning;		/* the current scan reads for it */
	uint64_t position;		/* next to read, if behind */
	TAILQ_ENTRY(Watch) behind_link;
	/* what this scan has found */
	const KvVersion **batch;
	size_t nbatch;
	uint32_t batch_cap;
	uint64_t batch_position; /* of the first */
	LIST_ENTRY(Watch) touched_link;
};

/*
 * Start a watch.  v is pinned, and the caller has checked permissions on it.
 * If the start revision is compacted, `ended` says so in the next iteration.
 */
extern void watch_start(Watch *watch, const StoreVersion *v);
/* harmless if the watch is not started */
extern void watch_stop(Watch *watch);

static inline bool
watch_is_started(const Watch *watch)
{
	return watch->item.node != NULL;
}

/* The version that the event of kv reports as prev_kv, or NULL. */
static inline const KvVersion *
watch_previous(const Watch *watch, const StoreVersion *v, const KvVersion *kv)
{
	return watch->prev_kv && kv->create_revision != kv->mod_revision ?
			   vlog_previous(&v->log, kv) :
			   NULL;
}

/* the watches of this owner can take events again */
extern void watch_go_on(const void *owner);

/*
 * Has the watch got all changes up to the revision of the last iteration?
 * Within a callback: up to the revision of this iteration.
 */
extern bool watch_is_synced(const Watch *watch);

/* request an iteration of watch_work(), even if no key changes */
extern void watch_request_iteration(void);

/*
 * Set the function that is called at the end of each iteration, with its
 * version pinned.  Watches that are synced have got all events of that version.
 * There is one such function in a process; it may do what callbacks may do.
 */
extern void watch_set_iteration_end(void (*fn)(const StoreVersion *v));

/*
 * Call `authorize` of all watches at this time (since 1970), before any later
 * event.  After each call the callbacks must ask again for what they still
 * need.
 */
extern void watch_recheck_by(int64_t realtime_ms);
/* The same before the next event. */
extern void watch_recheck_now(void);

/* ---- for the backend's loop ---- */

/* When watch_work() has work (CLOCK_MONOTONIC); 0: now; -1: when woken. */
extern int64_t watch_next_work_ms(void);
/*
 * Read new changes and call the callbacks.  Returns at once if there is
 * nothing to do.
 */
extern void watch_work(void);

/* the request id of completions that are for watch_registered() */
#define WATCH_RING_ID UINT64_MAX
extern void watch_registered(const Completion *done);

/* tests: return to the state of a new process; no watch may be started */
extern void watch_forget_all(void);

#endif /* STATE_WATCH_WATCH_H */
