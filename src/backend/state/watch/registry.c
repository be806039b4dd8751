/*
 * registry.c
 *    Which backend watches which ranges: kept by the apply thread.
 *
 * The registry is a tree of ranges, each with the backends that watch it, and a
 * list of ranges for each process slot.  It is private memory of the apply
 * thread.  If a backend watches too many ranges, the registry keeps one range
 * of all keys for it.  That backend is woken too often, but misses nothing.  If
 * all backends together have too many, this happens to the one with the most.
 *
 * When a backend dies, its ranges stay behind.  The generation of its process
 * slot has changed then; registry_sweep() finds them.
 *
 * Taking 100 000 ranges out of the tree would stop all writers for 0.2 s.  So
 * the ranges of a slot are only retired together: they stay in the tree without
 * effect until registry_sweep() or a new range frees them.
 *
 * Hundreds of backends that are woken together fill the kernel's run queue, and
 * each writer waits behind all of them.  So they queue here instead, and are
 * woken in groups: the next one when the last one has run.  Writes go on
 * meanwhile, and a backend that is woken later finds several events, which cost
 * little more than one.  A change that concerns few backends skips the queue.
 *
 * Thread: apply.
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* lib and utils */
#include "lib/thread.h"
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "state/mvcc/vlog.h"
#include "state/watch/registry.h"
#include "state/watch/watchtree.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/ring.h"

/* a backend beyond either limit is registered for all keys */
#define SLOT_MAX_RANGES 100000
#define SLOT_MAX_BYTES ((size_t) 16 * 1024 * 1024)
/*
 * a backend is also registered for all keys if more of its ranges hold one key
 */
#define SLOT_MAX_MATCHES 32
/* steps of one notification, a few ms; beyond them all backends are woken */
#define NOTIFY_MAX_STEPS 100000
/* a matching range takes one step, and one more for so many bytes of the key */
#define KEY_BYTES_PER_STEP 256
#define SWEEP_MS 1000
/* one call of registry_sweep() frees this much: up to 2000 ranges, a few ms */
#define SWEEP_BYTES ((size_t) 256 * 1024)
/* a compaction waits at most this long for late watches */
#define REMOVAL_WAIT_MS 1000

/* a group keeps the processors busy for about GROUP_POLL_MS */
#define GROUP_BACKENDS_PER_CORE 24
#define GROUP_POLL_MS 1
/* the next group waits no longer, because backends may be stopped */
#define GROUP_WAIT_MS 4

typedef struct RangeItem
{
	WatchItem item; /* first */
	uint32_t slot;
	uint64_t epoch;				 /* retired if not that of the slot */
	TAILQ_ENTRY(RangeItem) link; /* ranges of the slot, or retired ones */
} RangeItem;

typedef struct SlotRanges
{
	uint64_t generation; /* of the backend that owns them */
	uint64_t epoch;		 /* counts calls of drop_slot() */
	TAILQ_HEAD(, RangeItem) items;
	uint64_t n;
	size_t bytes;
	bool is_all;
	uint64_t told;	   /* the last registry_notify() that woke it */
	uint64_t matched;  /* position of the last version in its ranges */
	uint32_t nmatches; /* ranges that hold that version's key */
} SlotRanges;

/* the search for the ranges that contain the keys of new versions */
typedef struct Search
{
	uint64_t position;
	uint64_t match_steps; /* for each range that holds this key */
	uint64_t steps;
	int overflow_slot; /* beyond SLOT_MAX_MATCHES; -1: none */
	bool is_over;
} Search;

static struct
{
	WatchTree tree;
	SlotRanges *slots;
	uint32_t nslots;
	uint64_t nranges; /* without the retired ones */
	size_t bytes;	  /* of all ranges, with the retired ones */
	TAILQ_HEAD(, RangeItem) retired;
	uint64_t notified; /* position */
	uint64_t permission_stamp;
	uint64_t notification; /* counts notifications */
	uint32_t fan_out;	   /* backends that this notification concerns */
	int64_t swept_ms;
	int64_t removal_revision;	 /* that a compaction waits for; 0: none */
	int64_t removal_deadline_ms; /* when the compaction stops waiting */
} registry;

/* the slots that are to be woken, whichever processes own them by then */
static struct
{
	uint32_t *slots; /* the group that was woken last, then those that wait */
	uint32_t nwoken;
	uint32_t n;
	uint32_t nearlier; /* n before this notification */
	bool *is_waiting;  /* by slot */
	uint32_t group_size;
	int64_t woken_ms;
} queue;

static bool get_op(Cursor *cur, RegistryOpKind *kind, KeyRange *range);
static void follow_generation(uint32_t slot, uint64_t generation);
static void add(uint32_t slot, const KeyRange *range);
static bool make_room(size_t bytes);
static uint32_t largest_slot(uint32_t slot, size_t more_bytes);
static void insert(uint32_t slot, const KeyRange *range);
static void remove_range(uint32_t slot, const KeyRange *range);
static void take_all(uint32_t slot);
static void drop(RangeItem *item);
static void drop_slot(uint32_t slot);
static bool free_retired(size_t bytes);
static size_t item_destroy(RangeItem *item);
static bool is_retired(const RangeItem *item);
static bool is_alive(uint32_t slot);
static void tell_from(const VersionLog *log, uint64_t position);
static void tell_item(WatchItem *item, void *arg);
static void tell(uint32_t slot, uint64_t position);
static void tell_everybody(uint64_t position);
static void begin_notification(void);
static void end_notification(void);
static bool group_has_run(void);
static void wake(uint32_t from, uint32_t to);

/* ---- backends write it, the worker reads it ---- */

void
registry_put_op(Buf *out, RegistryOpKind kind, const KeyRange *range)
{
	Assert(kind == REGISTRY_ALL || !keyrange_is_empty(range));
	buf_put_u8(out, (uint8_t) kind);
	if (kind == REGISTRY_ALL)
		return;
	buf_put_u8(out, (uint8_t) range->kind);
	buf_put_bytes(out, range->begin);
	if (range->kind == KEYRANGE_SPAN)
		buf_put_bytes(out, range->end);
}

/*
 * Decode one operation of a backend.  Returns false if it is malformed or its
 * range is empty.
 */
static bool
get_op(Cursor *cur, RegistryOpKind *kind, KeyRange *range)
{
	uint8_t byte;

	*range = (KeyRange) {.kind = KEYRANGE_FROM};
	if (!cursor_get_u8(cur, &byte) || byte < REGISTRY_ADD ||
		byte > REGISTRY_ALL)
		return false;
	*kind = (RegistryOpKind) byte;
	if (*kind == REGISTRY_ALL)
		return true;
	if (!cursor_get_u8(cur, &byte) || byte > KEYRANGE_FROM)
		return false;
	range->kind = (KeyRangeKind) byte;
	if (!cursor_get_bytes(cur, &range->begin))
		return false;
	if (range->kind == KEYRANGE_SPAN && !cursor_get_bytes(cur, &range->end))
		return false;
	return !keyrange_is_empty(range);
}

/* ---- Thread: apply ---- */

void
registry_init(const StoreVersion *v)
{
	Assert(registry.slots == NULL);
	registry.nslots = control_sizes()->nslots;
	registry.slots = xcalloc(registry.nslots, sizeof(*registry.slots));
	for (uint32_t i = 0; i < registry.nslots; i++)
		TAILQ_INIT(&registry.slots[i].items);
	TAILQ_INIT(&registry.retired);
	queue.group_size = GROUP_BACKENDS_PER_CORE * thread_count_cores();
	queue.slots =
		xcalloc(queue.group_size + registry.nslots, sizeof(*queue.slots));
	queue.is_waiting = xcalloc(registry.nslots, sizeof(*queue.is_waiting));
	registry.notified = v->log.end;
	registry.permission_stamp = store_permission_stamp(v);
	atomic_store(&raftstatus_get()->watch_notified, v->log.end);
}

void
registry_fini(void)
{
	for (uint32_t i = 0; i < registry.nslots; i++)
		drop_slot(i);
	(void) free_retired(SIZE_MAX);
	free(registry.slots);
	free(queue.slots);
	free(queue.is_waiting);
	memset(&queue, 0, sizeof(queue));
	memset(&registry, 0, sizeof(registry));
}

bool
registry_take(uint32_t slot, uint64_t generation, Bytes ops)
{
	Cursor cur = cursor_make(ops);
	RegistryOpKind kind;
	KeyRange range;

	follow_generation(slot, generation);
	while (cursor_left(&cur) > 0)
	{
		if (!get_op(&cur, &kind, &range))
			return false;
		if (kind == REGISTRY_ADD)
			add(slot, &range);
		else if (kind == REGISTRY_REMOVE)
			remove_range(slot, &range);
		else
			take_all(slot);
	}
	return true;
}

void
registry_notify(const StoreVersion *v)
{
	uint64_t position = registry.notified;

	Assert(position <= v->log.end);
	begin_notification();
	if (registry.nranges > 0)
	{
		/*
		 * the log was trimmed before this call only after a start, when there
		 * are no watches
		 */
		if (position < v->log.first)
			position = v->log.first;
		tell_from(&v->log, position);
		if (store_permission_stamp(v) != registry.permission_stamp)
			tell_everybody(v->log.end);
	}
	registry.notified = v->log.end;
	registry.permission_stamp = store_permission_stamp(v);
	atomic_store(&raftstatus_get()->watch_notified, v->log.end);
	end_notification();
}

int64_t
registry_due_ms(void)
{
	return queue.n > queue.nwoken ? clock_monotonic_ms() + GROUP_POLL_MS : -1;
}

void
registry_wake_due(void)
{
	if (queue.n == queue.nwoken || !group_has_run())
		return;
	queue.n -= queue.nwoken;
	memmove(queue.slots, queue.slots + queue.nwoken,
			queue.n * sizeof(*queue.slots));
	queue.nwoken = (uint32_t) size_min(queue.n, queue.group_size);
	queue.woken_ms = clock_monotonic_ms();
	wake(0, queue.nwoken);
}

void
registry_wake_all(void)
{
	wake(queue.nwoken, queue.n);
	queue.n = queue.nwoken;
}

/*
 * The first call for a revision wakes all backends, because one whose keys do
 * not change may not have read for a long time.
 */
bool
registry_allows_removal(int64_t revision)
{
	const VersionLog *log = &store_draft()->log;
	uint64_t position = vlog_seek(log, revision);
	int64_t now_ms = clock_monotonic_ms();
	bool is_open = true;

	if (revision != registry.removal_revision)
	{
		registry.removal_revision = revision;
		registry.removal_deadline_ms = now_ms + REMOVAL_WAIT_MS;
		begin_notification();
		tell_everybody(log->end);
		end_notification();
	}
	for (uint32_t i = 0; i < control_slots_used() && is_open; i++)
		is_open = registry.slots[i].n == 0 || !is_alive(i) ||
				  atomic_load(&control_slot((int) i)->watch_read) >= position;
	return is_open || now_ms >= registry.removal_deadline_ms;
}

bool
registry_sweep(void)
{
	if (registry.nranges > 0 &&
		clock_monotonic_ms() >= registry.swept_ms + SWEEP_MS)
	{
		registry.swept_ms = clock_monotonic_ms();
		for (uint32_t i = 0; i < registry.nslots; i++)
			if (registry.slots[i].n > 0 && !is_alive(i))
				drop_slot(i);
	}
	return free_retired(SWEEP_BYTES);
}

const char *
registry_check(void)
{
	return watchtree_check(&registry.tree);
}

/* ---- ranges of a slot ---- */

/* Remove the ranges of an earlier owner of the slot. */
static void
follow_generation(uint32_t slot, uint64_t generation)
{
	Assert(slot < registry.nslots);
	if (registry.slots[slot].generation == generation)
		return;
	drop_slot(slot);
	registry.slots[slot].generation = generation;
}

/* Add a range.  At a limit, one slot is registered for all keys instead. */
static void
add(uint32_t slot, const KeyRange *range)
{
	SlotRanges *ranges = &registry.slots[slot];
	size_t bytes = sizeof(RangeItem) + watchtree_range_bytes(range);

	if (ranges->is_all)
		return;
	/* the tree does not grow while it has retired ranges */
	(void) free_retired(bytes);
	if (ranges->n >= SLOT_MAX_RANGES || ranges->bytes + bytes > SLOT_MAX_BYTES)
		take_all(slot);
	else if (!make_room(bytes))
	{
		take_all(largest_slot(slot, bytes));
		(void) make_room(bytes);
	}
	if (!ranges->is_all)
		insert(slot, range);
}

/* Free retired ranges to make room.  False if the bytes do not fit. */
static bool
make_room(size_t bytes)
{
	const size_t budget = server_budget.watch_range_bytes;

	(void) free_retired(size_less(registry.bytes + bytes, budget));
	return registry.bytes + bytes <= budget;
}

/*
 * The slot whose ranges take the most memory once `slot` has more_bytes more.
 * Slots that are registered for all keys have nothing to give up.
 */
static uint32_t
largest_slot(uint32_t slot, size_t more_bytes)
{
	size_t most_bytes = registry.slots[slot].bytes + more_bytes;

	Assert(!registry.slots[slot].is_all);
	for (uint32_t i = 0; i < control_slots_used(); i++)
	{
		if (!registry.slots[i].is_all && registry.slots[i].bytes > most_bytes)
		{
			most_bytes = registry.slots[i].bytes;
			slot = i;
		}
	}
	return slot;
}

/* Add a range without regard to the limits. */
static void
insert(uint32_t slot, const KeyRange *range)
{
	SlotRanges *ranges = &registry.slots[slot];
	size_t bytes = sizeof(RangeItem) + watchtree_range_bytes(range);
	RangeItem *item = xcalloc(1, sizeof(*item));

	Assert(!ranges->is_all);
	item->slot = slot;
	item->epoch = ranges->epoch;
	(void) watchtree_add(&registry.tree, range, &item->item);
	TAILQ_INSERT_HEAD(&ranges->items, item, link);
	ranges->n++;
	ranges->bytes += bytes;
	registry.bytes += bytes;
	registry.nranges++;
	atomic_store(&raftstatus_get()->watch_ranges, registry.nranges);
}

/* Harmless if the slot does not have the range. */
static void
remove_range(uint32_t slot, const KeyRange *range)
{
	WatchNode *node = watchtree_lookup(&registry.tree, range);
	WatchItem *item;

	if (node == NULL || registry.slots[slot].is_all)
		return;
	LIST_FOREACH (item, &node->items, link)
	{
		if (((RangeItem *) item)->slot == slot &&
			!is_retired((RangeItem *) item))
		{
			drop((RangeItem *) item);
			return;
		}
	}
}

/* Replace the ranges of a slot by one of all keys. */
static void
take_all(uint32_t slot)
{
	KeyRange all = {.kind = KEYRANGE_FROM};
	uint64_t generation = registry.slots[slot].generation;

	if (registry.slots[slot].is_all)
		return;
	drop_slot(slot);
	registry.slots[slot].generation = generation;
	insert(slot, &all);
	registry.slots[slot].is_all = true;
}

/* Remove one range of a slot. */
static void
drop(RangeItem *item)
{
	SlotRanges *ranges = &registry.slots[item->slot];

	Assert(ranges->n > 0 && registry.nranges > 0);
	TAILQ_REMOVE(&ranges->items, item, link);
	ranges->n--;
	ranges->bytes -= item_destroy(item);
	registry.nranges--;
	atomic_store(&raftstatus_get()->watch_ranges, registry.nranges);
}

/* Retire all ranges of a slot, in constant time. */
static void
drop_slot(uint32_t slot)
{
	SlotRanges *ranges = &registry.slots[slot];

	TAILQ_CONCAT(&registry.retired, &ranges->items, link);
	registry.nranges -= ranges->n;
	atomic_store(&raftstatus_get()->watch_ranges, registry.nranges);
	*ranges = (SlotRanges) {.epoch = ranges->epoch + 1};
	TAILQ_INIT(&ranges->items);
}

/* Free retired ranges of at least this size.  Returns true if some are left. */
static bool
free_retired(size_t bytes)
{
	RangeItem *item;
	size_t freed = 0;

	while ((item = TAILQ_FIRST(&registry.retired)) != NULL && freed < bytes)
	{
		TAILQ_REMOVE(&registry.retired, item, link);
		freed += item_destroy(item);
	}
	return item != NULL;
}

/* Take the item out of the tree.  Returns the bytes that it counted for. */
static size_t
item_destroy(RangeItem *item)
{
	size_t bytes =
		sizeof(*item) + watchtree_range_bytes(&item->item.node->range);

	(void) watchtree_remove(&registry.tree, &item->item);
	free(item);
	Assert(registry.bytes >= bytes);
	registry.bytes -= bytes;
	return bytes;
}

static bool
is_retired(const RangeItem *item)
{
	return item->epoch != registry.slots[item->slot].epoch;
}

/* Does the slot still belong to the backend that sent its ranges? */
static bool
is_alive(uint32_t slot)
{
	Assert(slot < registry.nslots);
	return control_generation((int) slot) == registry.slots[slot].generation;
}

/* ---- notifying ---- */

/*
 * Tell of all versions from this position on.  One client can make each key
 * match thousands of ranges, while all writers wait.  So after NOTIFY_MAX_STEPS
 * the backends search the remaining versions themselves.  The same happens when
 * a backend exceeds SLOT_MAX_MATCHES, which it can do only once.
 */
static void
tell_from(const VersionLog *log, uint64_t position)
{
	Search search = {.overflow_slot = -1};

	for (; position < log->end && !search.is_over; position++)
	{
		Bytes key = kvversion_key(vlog_get(log, position));

		search.position = position;
		search.match_steps = 1 + key.len / KEY_BYTES_PER_STEP;
		watchtree_find_until(&registry.tree, key, tell_item, &search,
							 &search.is_over);
	}
	if (search.is_over)
		tell_everybody(search.position);
	if (search.overflow_slot >= 0)
		take_all((uint32_t) search.overflow_slot);
}

static void
tell_item(WatchItem *item, void *arg)
{
	Search *search = arg;
	uint32_t slot = ((RangeItem *) item)->slot;
	SlotRanges *ranges = &registry.slots[slot];

	search->steps += search->match_steps;
	if (search->steps >= NOTIFY_MAX_STEPS)
		search->is_over = true;
	if (is_retired((RangeItem *) item))
		return;
	if (ranges->matched != search->position)
		ranges->nmatches = 0;
	ranges->matched = search->position;
	if (++ranges->nmatches > SLOT_MAX_MATCHES)
	{
		search->overflow_slot = (int) slot;
		search->is_over = true;
	}
	tell(slot, search->position);
}

/*
 * Tell a backend that a version at this position concerns it.  Only the first
 * position of a notification counts.
 */
static void
tell(uint32_t slot, uint64_t position)
{
	ProcSlot *proc = control_slot((int) slot);
	uint64_t nothing = 0;

	Assert(slot < registry.nslots);
	if (registry.slots[slot].told == registry.notification)
		return;
	registry.slots[slot].told = registry.notification;
	/*
	 * the slot may have a new owner, which did not ask for this;
	 * registry_sweep() removes the ranges
	 */
	if (!is_alive(slot))
		return;
	registry.fan_out++;
	/*
	 * a backend that has not taken the last position yet is about to read
	 * anyway
	 */
	if (atomic_compare_exchange_strong(&proc->watch_from, &nothing,
									   position + 1) &&
		!queue.is_waiting[slot])
	{
		queue.is_waiting[slot] = true;
		queue.slots[queue.n++] = slot;
	}
}

static void
tell_everybody(uint64_t position)
{
	for (uint32_t i = 0; i < control_slots_used(); i++)
		if (registry.slots[i].n > 0)
			tell(i, position);
}

/* ---- waking ---- */

static void
begin_notification(void)
{
	registry.notification++;
	registry.fan_out = 0;
	queue.nearlier = queue.n;
}

static void
end_notification(void)
{
	if (registry.fan_out <= queue.group_size)
	{
		wake(queue.nearlier, queue.n);
		queue.n = queue.nearlier;
	}
	registry_wake_due();
}

/* Have most backends of the last group taken their position, or had time to? */
static bool
group_has_run(void)
{
	uint32_t nleft = 0;

	for (uint32_t i = 0; i < queue.nwoken; i++)
		nleft +=
			!queue.is_waiting[queue.slots[i]] &&
			atomic_load(&control_slot((int) queue.slots[i])->watch_from) != 0;
	return nleft <= queue.group_size / 4 ||
		   clock_monotonic_ms() >= queue.woken_ms + GROUP_WAIT_MS;
}

/* Wake the slots at the positions [from, to) of the queue. */
static void
wake(uint32_t from, uint32_t to)
{
	for (uint32_t i = from; i < to; i++)
	{
		queue.is_waiting[queue.slots[i]] = false;
		ring_notify(queue.slots[i]);
	}
	if (from < to)
		ring_flush_completions();
}
