/*
 * lessor.c
 *    The lessor: revokes expired leases.
 *
 * The lessor reads deadlines on pinned versions and proposes revokes.  The raft
 * worker decides whether the lease has expired (raftworker/leases.c).  It
 * requires that the keepalives which arrived before the deadline have been
 * executed, so the lessor first sends a barrier behind them.
 *
 * Finding expired leases.  A deadline only moves later, and no lease is granted
 * for less than the minimum time to live (1.5 election timeouts, in full
 * seconds).  The lessor walks over all leases at least once in that time.  So
 * each walk finds every lease that can expire before the next walk, and between
 * two walks the lessor looks at these leases only, each at its deadline:
 *
 *  walk            walk            walk          every SCAN_MS
 *    |  due: a, b    |  due: c       |
 *    '----a------b---'---------c-----'
 *
 * A walk over 100 000 leases takes 2 ms (measured).  It is done in slices, so
 * that no version stays pinned for long.
 *
 * Rate.  The lessor proposes at most RATE revokes per second, as etcd does, and
 * at most OUTSTANDING of them have no reply yet.  So many leases that expire
 * together do not fill the queue of the log.
 *
 * Order.  The owners of expired leases are served round robin; all leases
 * without an owner count as one owner's.  Of one owner, leases with keys are
 * revoked first, because clients may wait for the deletion of the keys.  Then
 * the earliest deadline comes first.
 *
 * Work.  The lessor has one budget in the raft worker, like a user, and its
 * revokes wait in one ring.  So that one owner cannot fill the ring with large
 * revokes, the lessor skips an owner while OWNER_KEYS of its keys are in
 * outstanding revokes.
 */
#include "server.h"

/* system */
#include <search.h>
#include <sys/queue.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/errcodes.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "state/lease/lease.h"
#include "state/lease/leasebatch.h"
#include "storage/cow/store.h"
#include "storage/ipc/auxprocess.h"

/* between walks; less than the minimum time to live of a lease */
#define SCAN_MS 1000
/* between checks whether this member has become the leader */
#define FOLLOWER_MS 100
/* leases looked at under one pin */
#define SLICE 4096
/* revokes per second, and revokes that have no reply yet */
#define RATE 1000
#define OUTSTANDING 256
/* keys in the outstanding revokes of one owner: about 10 ms of apply */
#define OWNER_KEYS 4096
/* pause after a revoke that failed */
#define BACK_OFF_MS 1000

typedef struct Due
{
	int64_t deadline_ms;
	int64_t id;
} Due;

/* the earliest first */
typedef struct DueHeap
{
	Due *items;
	size_t n;
	uint32_t cap;
} DueHeap;

typedef struct Owner
{
	/*
	 * The address of the LeaseOwner, never dereferenced.  A user who gets a
	 * reused address only inherits a position in the round robin.
	 */
	uintptr_t id;
	TAILQ_ENTRY(Owner) link;

	/* leases that can expire before the next walk, by whether they had keys */
	DueHeap with_keys;
	DueHeap empty;

	/* revokes that have no reply yet, and their keys */
	uint32_t nrevoking;
	uint64_t nkeys_revoking;
} Owner;

/* a revoke that has no reply yet */
typedef struct Revoke
{
	Owner *owner;
	uint64_t nkeys;
} Revoke;

static TAILQ_HEAD(, Owner) round_robin = TAILQ_HEAD_INITIALIZER(round_robin);
static void *owners_by_id; /* for tsearch() */

static int64_t next_scan_ms;
static int64_t next_revoke_ms;	/* the rate allows no revoke before this */
static int64_t paused_until_ms; /* after a failure */
static uint32_t nrevoking;

/* when the last barrier was sent, and the last one that has succeeded */
static int64_t barrier_sent_ms;
static int64_t barrier_passed_ms;
static bool awaits_barrier;

static int64_t do_due_work(void);
static bool is_in_charge(void);
static void scan(int64_t horizon_ms);
static bool scan_slice(uint64_t *from, int64_t horizon_ms);
static void remember_due(const LeaseEntry *lease, int64_t deadline_ms);
static void forget_due(void);
static Owner *owner_of(const LeaseEntry *lease);
static int owner_compare(const void *a, const void *b);
static int64_t revoke_due(int64_t now_ms);
static Owner *next_owner(int64_t now_ms, int64_t *next_ms);
static DueHeap *next_due(Owner *owner, int64_t now_ms);
static bool revoke(Owner *owner, int64_t id);
static void on_revoked(void *arg, const Completion *done);
static void send_barrier(int64_t now_ms);
static void on_barrier(void *arg, const Completion *done);
static void heap_push(DueHeap *heap, Due d);
static void heap_pop(DueHeap *heap);

void
LessorMain(const AuxiliaryStart *start)
{
	auxprocess_begin(start, "lessor");
	while (auxprocess_wait(do_due_work()))
		continue;
	auxprocess_end();
}

/* Do what is due now.  Returns the ms until there is more to do. */
static int64_t
do_due_work(void)
{
	int64_t now_ms = clock_monotonic_ms();
	int64_t next_ms;

	if (!is_in_charge())
	{
		forget_due();
		next_scan_ms = 0;
		return FOLLOWER_MS;
	}
	if (now_ms >= next_scan_ms)
	{
		next_scan_ms = now_ms + SCAN_MS;
		scan(next_scan_ms);
	}
	next_ms = revoke_due(clock_monotonic_ms());
	if (next_ms > next_scan_ms)
		next_ms = next_scan_ms;
	now_ms = clock_monotonic_ms();
	return next_ms <= now_ms ? 0 : next_ms - now_ms;
}

/* Does this member decide when leases expire, and not another or an etcd? */
static bool
is_in_charge(void)
{
	bool is_following;

	if (!auxprocess_is_leader())
		return false;
	is_following = follow_is_active(&store_pin()->follow);
	store_unpin();
	return !is_following;
}

/* ---- scanning ---- */

/* Walk over all leases, and remember those that can expire by horizon_ms. */
static void
scan(int64_t horizon_ms)
{
	uint64_t from = 0;

	forget_due();
	while (scan_slice(&from, horizon_ms))
		continue;
}

/*
 * Look at up to SLICE leases, beginning with the id *from, and move *from
 * behind them.  Returns false after the last lease.
 */
static bool
scan_slice(uint64_t *from, int64_t horizon_ms)
{
	const StoreVersion *v = store_pin();
	uint8_t key[LEASE_KEY_BYTES];
	CowCursor cursor;
	const CowItem *item;
	uint32_t n = 0;

	lease_key((int64_t) *from, key);
	for (item = cowtree_seek(&v->leases, &cursor, bytes_make(key, sizeof(key)));
		 item != NULL && n < SLICE; item = cowtree_next(&cursor), n++)
	{
		const LeaseEntry *lease = lease_from_item(item);
		int64_t deadline_ms = atomic_load(&lease->clock->deadline_ms);

		if (deadline_ms <= horizon_ms)
			remember_due(lease, deadline_ms);
	}
	if (item != NULL)
		*from = (uint64_t) lease_from_item(item)->id;
	store_unpin();
	return item != NULL;
}

static void
remember_due(const LeaseEntry *lease, int64_t deadline_ms)
{
	Owner *owner = owner_of(lease);

	/* the revoke of this lease is outstanding, unless it has failed */
	if (deadline_ms == LEASE_OVER && owner->nrevoking > 0)
		return;
	heap_push(lease_nkeys(lease) > 0 ? &owner->with_keys : &owner->empty,
			  (Due) {.deadline_ms = deadline_ms, .id = lease->id});
}

/*
 * Empty all heaps.  An owner that still waits keeps its position in the round
 * robin.
 */
static void
forget_due(void)
{
	Owner *next;

	for (Owner *owner = TAILQ_FIRST(&round_robin); owner != NULL; owner = next)
	{
		bool is_waiting = owner->with_keys.n + owner->empty.n > 0;

		next = TAILQ_NEXT(owner, link);
		owner->with_keys.n = owner->empty.n = 0;
		if (is_waiting || owner->nrevoking > 0)
			continue;
		TAILQ_REMOVE(&round_robin, owner, link);
		(void) tdelete(owner, &owners_by_id, owner_compare);
		free(owner->with_keys.items);
		free(owner->empty.items);
		free(owner);
	}
}

/* Find the owner, or add it at the end of the round robin. */
static Owner *
owner_of(const LeaseEntry *lease)
{
	Owner key = {.id = (uintptr_t) lease->owner};
	Owner **found = tfind(&key, &owners_by_id, owner_compare);
	Owner *owner;

	if (found != NULL)
		return *found;
	owner = xmalloc(sizeof(*owner));
	*owner = key;
	if (tsearch(owner, &owners_by_id, owner_compare) == NULL)
		elog_fatal_errno(ENOMEM, "out of memory");
	TAILQ_INSERT_TAIL(&round_robin, owner, link);
	return owner;
}

static int
owner_compare(const void *a, const void *b)
{
	const Owner *left = a;
	const Owner *right = b;

	return (left->id > right->id) - (left->id < right->id);
}

/* ---- revoking ---- */

/*
 * Revoke expired leases, as many as the limits allow.  Returns the time of the
 * next call; INT64_MAX: after the next reply or walk.
 */
static int64_t
revoke_due(int64_t now_ms)
{
	Owner *owner;
	int64_t next_ms;

	if (now_ms < paused_until_ms)
		return paused_until_ms;
	/* also during a backlog, so that leases which expire now get their turn */
	if (!awaits_barrier && barrier_passed_ms < now_ms &&
		now_ms >= next_revoke_ms && nrevoking < OUTSTANDING &&
		next_owner(now_ms, &next_ms) != NULL)
		send_barrier(now_ms);
	while ((owner = next_owner(barrier_passed_ms, &next_ms)) != NULL)
	{
		DueHeap *heap = next_due(owner, barrier_passed_ms);

		/* the next reply wakes this process */
		if (nrevoking >= OUTSTANDING)
			return INT64_MAX;
		if (now_ms < next_revoke_ms)
			return next_revoke_ms;
		if (!revoke(owner, heap->items[0].id))
			return now_ms + 1;
		heap_pop(heap);
		TAILQ_REMOVE(&round_robin, owner, link);
		TAILQ_INSERT_TAIL(&round_robin, owner, link);
	}
	if (awaits_barrier)
		return INT64_MAX;
	return next_ms > now_ms ? next_ms : now_ms + 1;
}

/*
 * The first owner that has an expired lease and may revoke it.  If there is
 * none, returns NULL and sets *next_ms as revoke_due() returns it.
 */
static Owner *
next_owner(int64_t now_ms, int64_t *next_ms)
{
	Owner *owner;

	*next_ms = INT64_MAX;
	TAILQ_FOREACH (owner, &round_robin, link)
	{
		const DueHeap *heap = next_due(owner, now_ms);

		if (heap == NULL || owner->nkeys_revoking >= OWNER_KEYS)
			continue;
		if (heap->items[0].deadline_ms <= now_ms)
			return owner;
		*next_ms = clock_earlier(*next_ms, heap->items[0].deadline_ms);
	}
	return NULL;
}

/*
 * The heap whose first lease is to be revoked next; NULL if both are empty.  If
 * no lease has expired, the heap with the earliest deadline.
 */
static DueHeap *
next_due(Owner *owner, int64_t now_ms)
{
	if (owner->empty.n == 0)
		return owner->with_keys.n > 0 ? &owner->with_keys : NULL;
	if (owner->with_keys.n == 0)
		return &owner->empty;
	if (owner->with_keys.items[0].deadline_ms <= now_ms ||
		owner->with_keys.items[0].deadline_ms <=
			owner->empty.items[0].deadline_ms)
		return &owner->with_keys;
	return &owner->empty;
}

/*
 * Returns false if the proposal cannot be made now.  Then the lease stays in
 * its heap.
 */
static bool
revoke(Owner *owner, int64_t id)
{
	static uint32_t in_this_ms;
	const LeaseEntry *lease = lease_find(store_pin(), id);
	int64_t now_ms = clock_monotonic_ms();
	LogOp op = {.kind = LOGOP_LEASE_REVOKE, .lease.id = id};
	bool is_over = lease != NULL &&
				   atomic_load(&lease->clock->deadline_ms) <= barrier_passed_ms;
	uint64_t nkeys = is_over ? lease_nkeys(lease) : 0;
	Revoke *sent;

	Assert(nrevoking < OUTSTANDING);
	store_unpin();
	/* a client has revoked it, or renewed it: then the next walk finds it */
	if (!is_over)
		return true;
	(void) INJECTION_POINT("lessor-before-revoke");
	sent = xmalloc(sizeof(*sent));
	*sent = (Revoke) {.owner = owner, .nkeys = nkeys};
	if (!auxprocess_propose(&op, on_revoked, sent))
	{
		free(sent);
		return false;
	}
	(void) INJECTION_POINT("lessor-proposed");
	nrevoking++;
	owner->nrevoking++;
	owner->nkeys_revoking += nkeys;
	/*
	 * Allow RATE / 100 revokes every 10 ms.  With one at a time, a timer that
	 * is only good to 10 ms would allow 100 per second.
	 */
	if (++in_this_ms == RATE / 100)
	{
		in_this_ms = 0;
		next_revoke_ms =
			(next_revoke_ms > now_ms - 1000 / 100 ? next_revoke_ms : now_ms) +
			1000 / 100;
	}
	return true;
}

/* A revoke that failed stops all revokes for BACK_OFF_MS. */
static void
on_revoked(void *arg, const Completion *done)
{
	Revoke *sent = arg;

	Assert(nrevoking > 0 && sent->owner->nrevoking > 0);
	nrevoking--;
	sent->owner->nrevoking--;
	sent->owner->nkeys_revoking -= sent->nkeys;
	free(sent);
	/* a client has renewed or revoked the lease */
	if (done->error == ERR_NONE || done->error == ERR_LEASE_EXIST ||
		done->error == ERR_LEASE_NOT_FOUND)
		return;
	elog_debug("a lease could not be revoked: %s", err_info(done->error)->text);
	paused_until_ms = clock_monotonic_ms() + BACK_OFF_MS;
}

/* Send a barrier, unless the ring is full. */
static void
send_barrier(int64_t now_ms)
{
	Buf batch = {0};

	Assert(!awaits_barrier);
	leasebatch_encode(LEASEBATCH_BARRIER, NULL, 0, &batch);
	barrier_sent_ms = now_ms;
	awaits_barrier = auxprocess_submit(SUBMIT_LEASE_BATCH, buf_bytes(&batch),
									   on_barrier, NULL);
	buf_free(&batch);
}

/* Leases whose deadlines had passed when the barrier was sent may now expire.
 */
static void
on_barrier(void *arg, const Completion *done)
{
	Assert(awaits_barrier);
	awaits_barrier = false;
	if (done->error == ERR_NONE)
		barrier_passed_ms = barrier_sent_ms;
	else
		paused_until_ms = clock_monotonic_ms() + BACK_OFF_MS;
}

/* ---- the heap ---- */

static void
heap_push(DueHeap *heap, Due d)
{
	size_t at = heap->n;
	Due *items;

	array_reserve(NULL, heap->items, heap->cap, heap->n + 1);
	items = heap->items;
	heap->n++;
	for (; at > 0 && items[(at - 1) / 2].deadline_ms > d.deadline_ms;
		 at = (at - 1) / 2)
		items[at] = items[(at - 1) / 2];
	items[at] = d;
}

/* Remove the first element. */
static void
heap_pop(DueHeap *heap)
{
	Due *items = heap->items;
	Due last;
	size_t at = 0;

	Assert(heap->n > 0);
	last = items[--heap->n];
	for (;;)
	{
		size_t child = 2 * at + 1;

		if (child >= heap->n)
			break;
		if (child + 1 < heap->n &&
			items[child + 1].deadline_ms < items[child].deadline_ms)
			child++;
		if (items[child].deadline_ms >= last.deadline_ms)
			break;
		items[at] = items[child];
		at = child;
	}
	items[at] = last;
}
