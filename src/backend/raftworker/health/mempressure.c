/*
 * mempressure.c
 *    Keeps the store within its memory: decides what gives way, and when.
 *
 *  | data: 3/4 of store_limit_bytes() | old versions | responses | reserve ...
 *
 * 1. Old versions beyond their share are marked as too old, first those whose
 *    readers are stalled.  So are those that hold a compaction up when room is
 *    short.  Their readers end with an error.  Responses beyond their share are
 *    dropped.
 * 2. A process that does not let go is evicted: the postmaster kills it.
 * 3. When data has used its share, this member proposes no more writes.  Users
 *    without the role root are refused earlier (storage/ipc/capacity.c).
 * 4. Deletes, and entries that are in the log already, may use the reserve.
 * 5. If the system has no more memory, apply waits for it.  Reads go on.
 *
 * The backends have what the store leaves of the budget's pool
 * (utils/budget.h).
 *
 * All of this is local to the member, and changes the effect of no entry.  See
 * doc/internals/design/memory.md.
 *
 * Thread: apply, unless a function says otherwise.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <unistd.h>

/* lib and utils */
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "raftworker/worker_internal.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/prefixsize.h"
#include "state/watch/registry.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/wakeup.h"

#define MB ((size_t) 1024 * 1024)

/* the shares, if an eighth of the limit is more */
#define OLD_MAX_BYTES (512 * MB)
#define RESPONSES_MAX_BYTES (128 * MB)
/* a response of this size is never dropped; the ring bounds their number */
#define SMALL_RESPONSE_BYTES 256
/* nor is one dropped while all responses of its backend are within this size */
#define OWN_RESPONSES_BYTES (64 * 1024)

/* a deletion also lists its keys, and copies their nodes of the tree */
#define DELETION_BYTES_PER_KEY \
	(48 + KVVERSION_HEADER_BYTES - KVVERSION_QUOTA_BYTES)
/* the store grows in steps of this size */
#define KEEP_FREE_BYTES (2 * MB)

/* between two looks at the processes, and two attempts to allocate */
#define POLL_MS 50
/* a reader may always hold a compaction up for this time */
#define REMOVAL_PATIENCE_MS 1000
/* freeing less than this part of the data is not worth a backup */
#define NEGLIGIBLE_PART 100
/* a process has this time to give memory back */
#define GRACE_MS 5000
#define WARNING_INTERVAL_MS 10000

/* a process that reads a version that is too old */
typedef struct OldReader
{
	uint64_t generation;
	uint64_t epoch; /* it must release this and earlier ones */
	int64_t waited_ms;
	uint64_t round; /* the last one in which it had not done so */
} OldReader;

typedef struct Memory
{
	size_t old_share;
	size_t backup_share; /* in addition to old_share */
	size_t responses_share;

	OldReader *old_readers; /* by slot */
	uint64_t round;			/* counts the calls of expire_readers() */
	int64_t round_ms;		/* when it began */
	int64_t elapsed_ms;		/* since the round before, without long pauses */
	bool has_old_readers;	/* in this round */
	int64_t looked_ms;
	int64_t quiet_until_ms;

	/* the compaction that waits for responses, and the last entry among them */
	int64_t removal_revision;
	uint64_t removal_index;
	bool is_removal_blocked;

	/* the readers for which a compaction waits (0: none), and since when */
	uint64_t awaited_epoch;
	int64_t awaited_ms;
	/* the last removal, and room_for_users() before the next had to wait */
	int64_t removed_revision;
	size_t room_before_wait;
} Memory;

static Memory me;

/* atomic: written by the consensus thread */
static _Atomic uint64_t quota_bytes;
static _Atomic uint64_t old_max_bytes;
static _Atomic bool is_stopping;

/* atomic: written by the apply thread, after the limit in RaftStatus */
static _Atomic uint64_t shown_data_bytes;

static bool wait_for_memory(void);
static bool is_told_to_stop(void);
static void set_shares(void);
static void trim_store(void);
static void show_pool_bytes(void);
static size_t page_bytes(void);
static size_t deletion_bytes(void);
static size_t data_bytes(void);
static size_t data_limit_bytes(void);
static size_t claimed_bytes(void);
static size_t room_bytes(void);
static void show_full(bool is_full_now);
static bool needs_removal(void);
static size_t room_for_users(void);
static void limit_removal_wait(StoreReaderLimits *limits, int64_t now_ms);
static void expire_readers(const StoreReaderLimits *limits);
static void note_old_reader(uint32_t word, uint64_t epoch, uint64_t too_old);
static void look_at_processes(bool wants_responses, int64_t now_ms);
static bool keeps_version(uint32_t slot, uint64_t generation);
static bool keeps_responses(uint32_t slot, bool wants_all, int64_t now_ms);
static bool may_warn(void);

/* Thread: consensus, at the start and after a reload. */
void
mempressure_take_settings(void)
{
	atomic_store(&quota_bytes, (uint64_t) guc_effective_quota());
	atomic_store(&old_max_bytes, (uint64_t) guc_read_snapshot_max_bytes);
}

/*
 * Thread: consensus.  Refuses the operations that the quota refuses.  No alarm
 * is stored, so writes go on by themselves when there is room again.
 */
ErrCode
mempressure_admit(const LogOp *op)
{
	const uint64_t own_bytes = logop_cost(op);
	uint64_t stored_bytes;

	if (own_bytes > 0 &&
		unlikely((raftstatus_worker_conditions() & CONDITION_MEMORY_FULL) != 0))
		return ERR_STORE_FULL;
	if (own_bytes == 0 || op->kind != LOGOP_TXN)
		return ERR_NONE;

	/*
	 * With ignore_value, a short transaction can copy many long values.  Such
	 * operations count as expensive, so only one is under way at a time.
	 */
	stored_bytes = prefixsize_claim(store_pin(), op, BYTES_EMPTY);
	store_unpin();
	return stored_bytes > 2 * own_bytes + server_budget.entry_bytes ?
			   ERR_TXN_COPIES_TOO_MUCH :
			   ERR_NONE;
}

/* Thread: consensus.  A server that stops must not wait for memory. */
void
mempressure_stop_waiting(void)
{
	atomic_store(&is_stopping, true);
}

/* Any thread.  A recent result of data_bytes(). */
uint64_t
mempressure_data_bytes(void)
{
	return atomic_load(&shown_data_bytes);
}

/* Any thread.  The bytes of data that the settings let this member hold. */
uint64_t
mempressure_capacity(void)
{
	return size_min(store_limit_bytes() / 4 * 3, server_budget.data_bytes);
}

/*
 * Publish what the data takes in memory.  Call this before a batch stops
 * counting as unapplied, so that admission never overlooks the batch.
 */
void
mempressure_show_overhead(void)
{
	atomic_store(&raftstatus_get()->store_overhead_bytes,
				 (int64_t) claimed_bytes() -
					 (int64_t) store_draft()->live_bytes);
}

void
mempressure_init(void)
{
	me = (Memory) {
		.old_readers = xcalloc(control_sizes()->nslots, sizeof(OldReader)),
	};
	store_set_waiter(wait_for_memory);
	mempressure_look();
}

void
mempressure_fini(void)
{
	store_set_waiter(NULL);
	free(me.old_readers);
}

/* After each batch, and at least once a second.  Cheap while there is room. */
void
mempressure_look(void)
{
	int64_t now_ms = clock_coarse_ms();
	size_t responses = ring_unread_bytes();
	size_t limit = store_limit_bytes();
	StoreReaderLimits limits = {0};

	show_full(room_bytes() == 0);
	mempressure_show_overhead();
	show_pool_bytes();
	if (now_ms < me.looked_ms + POLL_MS)
		return;
	me.looked_ms = now_ms;
	set_shares();
	trim_store();
	atomic_store(&raftstatus_get()->store_data_limit_bytes, data_limit_bytes());
	atomic_store(&shown_data_bytes, data_bytes());
	atomic_store(&raftstatus_get()->store_response_bytes, responses);

	/* whatever the setting says, old versions give way before writes do */
	limits.keep_bytes = size_min(
		me.old_share, limit / 8 * 7 - size_min(data_bytes(), limit / 4 * 3));
	limits.credit_bytes = me.backup_share;
	limit_removal_wait(&limits, now_ms);
	if (store_bytes_retired() > limits.keep_bytes)
		(void) store_reclaim();
	expire_readers(&limits);
	if (me.has_old_readers || me.is_removal_blocked ||
		responses > me.responses_share)
		look_at_processes(responses > me.responses_share, now_ms);
}

/*
 * Replace the body of a result with an error if too many responses are unread.
 * At first this affects only backends that do not take their responses.  From
 * twice the share on it affects every large response.
 */
void
mempressure_check_response(uint32_t slot, ApplyResult *result)
{
	size_t own;

	if (result->body_len <= SMALL_RESPONSE_BYTES ||
		ring_unread_bytes() <= me.responses_share)
		return;
	/* responses that the backend has taken count until they are collected */
	ring_collect_bodies();
	own = ring_unread(slot).bytes;
	if (own + result->body_len <= OWN_RESPONSES_BYTES ||
		(own == 0 && ring_unread_bytes() <= 2 * me.responses_share))
		return;
	apply_drop_response(result);
	if (may_warn())
		elog_warning("dropping responses: backends have not read %zu bytes",
					 ring_unread_bytes());
}

/*
 * For mvcc_compact_set_hook(): have the backends taken all responses that point
 * to values from before this compaction?
 */
bool
mempressure_allows_removal(int64_t revision)
{
	if (revision != me.removal_revision)
	{
		me.removal_revision = revision;
		me.removal_index = store_draft()->applied_index;
	}
	me.is_removal_blocked = false;
	for (uint32_t slot = 0; slot < control_slots_used(); slot++)
	{
		uint64_t index = ring_unread(slot).valueref_index;

		me.is_removal_blocked |= index != 0 && index <= me.removal_index;
	}
	return !me.is_removal_blocked;
}

/* Will writes soon be refused for lack of memory? */
bool
mempressure_is_short(void)
{
	return data_bytes() >= data_limit_bytes() / 6 * 5 ||
		   claimed_bytes() >= mempressure_capacity() / 8 * 7;
}

/*
 * The waiter of store_alloc(), in the middle of an entry.  It frees only what
 * the draft does not use.  A server that starts has no readers that could give
 * way.
 */
static bool
wait_for_memory(void)
{
	if (is_told_to_stop() || !raftstatus_is_open())
		return false;
	if (may_warn())
		elog_write(LOG_LEVEL_ERROR, "Reads continue to be served.",
				   "Give the server more memory, or raise ulimit -v or -f.",
				   "applying log entries is blocked until memory is available");
	show_full(true);
	registry_wake_all();
	expire_readers(&(StoreReaderLimits) {0});
	look_at_processes(true, clock_coarse_ms());
	(void) INJECTION_POINT("apply-awaits-memory");
	usleep(POLL_MS * 1000);
	ring_collect_bodies();
	(void) store_reclaim();
	return true;
}

/* While the consensus thread applies inline, no thread reads signals. */
static bool
is_told_to_stop(void)
{
	sigset_t pending;

	return atomic_load(&is_stopping) ||
		   (sigpending(&pending) == 0 &&
			sigismember(&pending, CONTROL_STOP_SIGNAL) == 1);
}

/* ---- the pool, which the store shares with the backends ---- */

/*
 * Old versions and responses each get an eighth of what the data leaves.
 * Backups may also borrow half of the room for more data.  That shrinks as the
 * data grows, so they give way before any write is refused.
 */
static void
set_shares(void)
{
	const size_t data =
		size_min(data_bytes() + deletion_bytes(), server_budget.store_bytes);
	const size_t eighth =
		size_min(store_limit_bytes(), server_budget.pool_bytes - data) / 8;
	const size_t room =
		size_min(size_less(data_limit_bytes(), data_bytes()),
				 size_less(server_budget.store_bytes + store_bytes_retired(),
						   page_bytes() + deletion_bytes()));
	const size_t wanted = atomic_load(&old_max_bytes);

	me.old_share = wanted > 0 ? wanted : size_min(eighth, OLD_MAX_BYTES);
	me.backup_share = wanted > 0 ? 0 : room / 2;
	me.responses_share = size_min(eighth, RESPONSES_MAX_BYTES);
}

/* Free pages speed up later writes, so they stay while the pool can spare them.
 */
static void
trim_store(void)
{
	const size_t spare =
		size_less(server_budget.store_bytes, page_bytes() + deletion_bytes());

	store_trim_if_above(size_max(spare / 8, KEEP_FREE_BYTES));
}

/* Publish how much of the pool the backends cannot have. */
static void
show_pool_bytes(void)
{
	const size_t bytes = store_bytes_backed() + align_up(deletion_bytes(), MB);

	/* backends read this cache line for each request */
	if (bytes != atomic_load(&raftstatus_get()->store_pool_bytes))
		atomic_store(&raftstatus_get()->store_pool_bytes, bytes);
}

/* The store's header, and the pages that hold at least one piece. */
static size_t
page_bytes(void)
{
	return store_reserved_bytes() - store_bytes_free();
}

/*
 * The memory that deleting all keys would take.  One entry can do that, and
 * must be applied, so this memory is never used for anything else.  Each
 * tombstone is also queued for the tables.
 */
static size_t
deletion_bytes(void)
{
	const StoreVersion *draft = store_draft();

	return 2 * draft->tombstones_due +
		   cowtree_live(&draft->keys) * DELETION_BYTES_PER_KEY;
}

/* ---- writes ---- */

/* The memory that only deletes and compactions can free. */
static size_t
data_bytes(void)
{
	size_t others = store_bytes_retired() + ring_unread_bytes();

	Assert(others <= store_bytes_used());
	return store_bytes_used() - others;
}

/* The limit is lower for many small keys, whose deletion needs more memory. */
static size_t
data_limit_bytes(void)
{
	return size_min(mempressure_capacity(),
					size_less(server_budget.store_bytes, deletion_bytes()));
}

/*
 * How much of mempressure_capacity() is in use, or will be if all keys are
 * deleted.  About half of the memory for a deletion stays until a compaction,
 * and the allocator rounds each tombstone up by as much as an eighth.
 */
static size_t
claimed_bytes(void)
{
	return size_max(mempressure_capacity() - room_bytes(),
					data_bytes() + deletion_bytes() / 2 +
						store_draft()->tombstones_due / 8);
}

/*
 * The memory that is left for puts; 0: the store is full.
 *
 * The pages count too: they include the gaps between pieces, and old versions
 * whose readers have not let go.  These may exceed the limit by much during
 * GRACE_MS, so OLD_MAX_BYTES of them are left to the reserve.
 */
static size_t
room_bytes(void)
{
	size_t limit = store_limit_bytes();
	size_t passing =
		ring_unread_bytes() + size_min(store_bytes_retired(), OLD_MAX_BYTES);
	size_t max_page_bytes = size_min(
		limit + passing,
		size_less(server_budget.store_bytes +
					  size_min(passing, me.old_share + me.backup_share),
				  deletion_bytes()));

	return size_min(size_less(data_limit_bytes(), data_bytes()),
					size_min(size_less(max_page_bytes, page_bytes()),
							 size_less(store_bytes_free(), limit / 16)));
}

static void
show_full(bool is_full_now)
{
	if (!raftstatus_note(CONDITION_MEMORY_FULL, is_full_now))
		return;
	if (is_full_now)
		elog_write(
			LOG_LEVEL_WARNING, NULL,
			"Delete keys and compact, or give "
			"the server more memory (memory_limit, shared_memory_size, ulimit -v and -f).",
			"refusing writes: the store uses %zu bytes of memory, and reserves %zu for deleting its keys",
			page_bytes(), deletion_bytes());
	else
		elog_info("accepting writes again: the store has enough memory");
}

/* ---- holders ---- */

/* Will writes soon be refused, unless a compaction frees its versions? */
static bool
needs_removal(void)
{
	return store_draft()->live_bytes >= atomic_load(&quota_bytes) / 8 * 7 ||
		   mempressure_is_short() || room_for_users() == 0;
}

/* About how many more bytes can be written before any client is refused? */
static size_t
room_for_users(void)
{
	if ((raftstatus_worker_conditions() & CONDITION_DISK_FULL) != 0)
		return 0;
	return size_min(room_bytes(),
					size_less(raftstatus_capacity_bytes(),
							  raftstatus_used_bytes(store_draft())));
}

/*
 * Decide which readers may no longer keep a compaction waiting.  The history
 * grows meanwhile.  Ordinary readers may let it take an eighth of the room, and
 * none of a nearly full store.  A backup is terminated only in a nearly full
 * store, when the history has taken half of the room, and only if compactions
 * can free enough to matter.
 */
static void
limit_removal_wait(StoreReaderLimits *limits, int64_t now_ms)
{
	const int64_t removed = mvcc_compact_removed_revision();
	const size_t room = room_for_users();

	/* a further compaction gives the readers neither more room nor more time */
	if (removed != me.removed_revision ||
		removed == store_draft()->compacted_revision)
	{
		me.removed_revision = removed;
		me.room_before_wait = room;
	}
	if (me.awaited_epoch == 0 || store_epoch_passed(me.awaited_epoch))
	{
		me.awaited_epoch = mvcc_compact_awaited_epoch();
		me.awaited_ms = now_ms;
	}
	if (now_ms >= me.awaited_ms + REMOVAL_PATIENCE_MS &&
		(needs_removal() || room < me.room_before_wait / 8 * 7))
		limits->up_to_epoch = me.awaited_epoch;
	limits->spares_credit = !needs_removal() ||
							room > me.room_before_wait / 2 ||
							store_draft()->history_bytes <
								store_draft()->live_bytes / NEGLIGIBLE_PART;
}

/* One round of store_expire_readers(), if there is a reason for it. */
static void
expire_readers(const StoreReaderLimits *limits)
{
	const int64_t now_ms = clock_coarse_ms();

	/* a process is not to blame for a pause of this thread */
	me.elapsed_ms = clock_earlier(now_ms - me.round_ms, 4 * POLL_MS);
	me.round_ms = now_ms;
	me.round++;
	me.has_old_readers = false;
	if ((store_bytes_retired() > limits->keep_bytes ||
		 limits->up_to_epoch != 0) &&
		store_expire_readers(limits, note_old_reader) && may_warn())
		elog_write(
			LOG_LEVEL_WARNING,
			limits->up_to_epoch != 0 ?
				"The store is filling, and a compaction is waiting for them." :
				NULL,
			NULL, "terminating readers of old snapshots to free memory");
}

/*
 * A process must release a version.  Its grace time runs in each round that
 * finds it with a version that it was asked for at the beginning, in whichever
 * word.  This is recorded here, because a process can write anything into its
 * slot.
 */
static void
note_old_reader(uint32_t word, uint64_t epoch, uint64_t too_old)
{
	const int slot = (int) (word / STORE_WORDS_PER_PROCESS);
	const uint64_t generation = control_generation(slot);
	OldReader *reader = &me.old_readers[slot];

	/* the first word of a round has the oldest version */
	if (reader->round == me.round || slot == control_own_slot())
		return;
	if (reader->generation != generation || epoch > reader->epoch)
		*reader = (OldReader) {.generation = generation, .epoch = too_old};
	else
		reader->waited_ms += me.elapsed_ms;
	reader->round = me.round;
	me.has_old_readers = true;
	wakeup_send(slot);
}

/*
 * Tell the postmaster of the processes whose time is over.  If there are more
 * than it can be told, the others follow when these are gone.
 */
static void
look_at_processes(bool wants_responses, int64_t now_ms)
{
	Eviction *evictions = raftstatus_get()->evictions;
	uint32_t n = 0;

	for (uint32_t slot = 0; slot < control_slots_used(); slot++)
	{
		uint64_t generation = control_generation((int) slot);

		if (!control_generation_is_owned(generation) ||
			(int) slot == control_own_slot())
			continue;
		if ((keeps_version(slot, generation) ||
			 keeps_responses(slot, wants_responses, now_ms)) &&
			n < STATUS_MAX_EVICTIONS)
		{
			Eviction *eviction = &evictions[n++];

			seqlock_write_begin(&eviction->lock);
			eviction->slot = slot;
			eviction->generation = generation;
			seqlock_write_end(&eviction->lock);
		}
	}
}

/* Has the process kept a version that is too old beyond the grace time? */
static bool
keeps_version(uint32_t slot, uint64_t generation)
{
	const OldReader *reader = &me.old_readers[slot];

	return reader->round == me.round && reader->generation == generation &&
		   reader->waited_ms >= GRACE_MS;
}

/*
 * Has the process kept responses unread for too long, while they block others?
 */
static bool
keeps_responses(uint32_t slot, bool wants_all, int64_t now_ms)
{
	RingUnread unread = ring_unread(slot);

	if (unread.since_ms == 0 || now_ms < unread.since_ms + GRACE_MS)
		return false;
	return (wants_all && unread.bytes > OWN_RESPONSES_BYTES) ||
		   (me.is_removal_blocked && unread.valueref_index != 0 &&
			needs_removal());
}

/* Clients cause these lines, and must not fill the disk with them. */
static bool
may_warn(void)
{
	int64_t now_ms = clock_coarse_ms();

	if (now_ms < me.quiet_until_ms)
		return false;
	me.quiet_until_ms = now_ms + WARNING_INTERVAL_MS;
	return true;
}
