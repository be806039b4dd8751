/*
 * control.c
 *    The control area: shared memory that every process may write.
 *
 *  ControlHeader, SlotTitle[nslots] | Counters | SlotPage[nslots] | subsystem | ...
 *
 * The postmaster makes this shared anonymous mapping before the first fork, so
 * it has the same address in all processes.  It reserves address space for the
 * worst case; the kernel provides pages when they are used.  Each subsystem
 * begins on a new page.  Core dumps leave the area out, because the rings hold
 * clients' values.
 *
 * Only the postmaster assigns and frees slots.  It takes no locks, because the
 * process that has just been killed could hold one.  The generation of a slot
 * is odd while a process owns the slot:
 *
 *  FREE g=2 --claim--> STARTING g=3 --attach--> HANDSHAKE, IDLE, ACTIVE g=3
 *   ^                                                |
 *   '-- pin cleared, rings empty <-- DEAD g=4 <------' process is gone
 *
 * Races that look harmful and are not:
 * - The raft worker may write a reply for the dead owner while the postmaster
 *   reaps the slot, or while the next owner runs.  Each entry carries the
 *   generation of the owner that it is for; see ring.c.
 * - The store's writer may see the pin of a dead process until the postmaster
 *   clears it.  That only delays freeing.
 * - Readers of the activity view may see user and peer half written.  The
 *   strings always end within their arrays, because the last byte is never
 *   written.
 */
#include "server.h"

/* system */
#include <sched.h>
#include <sys/mman.h>
#include <unistd.h>

/* lib and utils */
#include "lib/page.h"
#include "lib/seqlock.h"
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/limitlog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "slotpage.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/ring.h"

#define COUNTER_SHARDS 8
#define MAX_SLOTS 65536
/* see control_claim_slot() */
#define ROTATING_SLOTS 1000
/* see control_keeps_pages() */
#define KEEP_BYTES ((size_t) 16 * 1024)

/*
 * A process counts in the shard of the processor that it runs on, so that the
 * cache lines stay with that processor.
 */
typedef struct CounterShard
{
	alignas(CACHE_LINE_BYTES) _Atomic uint64_t counters[COUNTER_COUNT];
	_Atomic uint64_t cells[STAT_CELLS];
} CounterShard;

static_assert(STAT_TIMES_BUCKETS <= HISTOGRAM_MAX_BUCKETS, "too many buckets");

/* not sharded, because few processes write one */
typedef struct Histogram
{
	alignas(
		CACHE_LINE_BYTES) _Atomic uint64_t counts[HISTOGRAM_MAX_BUCKETS + 1];
	_Atomic uint64_t sum_us;
} Histogram;

typedef struct ControlHeader
{
	/* atomic: written by the postmaster */
	_Atomic uint64_t reload_generation;
	_Atomic uint64_t certificate_generation;
	_Atomic uint32_t nslots_used;

	/* atomic: see control_note_hooks() */
	_Atomic uint64_t hooks;

	ControlReports reports;
	ClockBounds clock_bounds; /* written by the raft worker */
} ControlHeader;

/* what the postmaster says of a slot; its owner can only read it */
typedef struct SlotTitle
{
	/* atomic: see control_generation() */
	_Atomic uint64_t generation;
	_Atomic bool is_internal;
	/* atomic: the owner writes it before it is sealed; see control_pid() */
	_Atomic int32_t pid;
} SlotTitle;

/* all processes write these */
typedef struct Counters
{
	Histogram histograms[HISTOGRAM_COUNT];
	CounterShard shards[COUNTER_SHARDS];
	LimitLogState limit_log;
} Counters;

static const struct
{
	const char *name;
	const char *help;
} counter_texts[COUNTER_COUNT] = {
#define COUNTER(symbol, name, help) {name, help},
#include "storage/ipc/counterlist.h"
#undef COUNTER
};

static const HistogramInfo histogram_infos[HISTOGRAM_COUNT] = {
#define HISTOGRAM(symbol, name, first_us, buckets, help) \
	{name, help, first_us, buckets},
#include "storage/ipc/histogramlist.h"
#undef HISTOGRAM
};

#define HISTOGRAM(symbol, name, first_us, buckets, help) \
	static_assert(buckets <= HISTOGRAM_MAX_BUCKETS, \
				  "too many buckets in " name);
#include "storage/ipc/histogramlist.h"
#undef HISTOGRAM

/* set in the postmaster before the first fork, inherited by the children */
static ControlSizes area_sizes;
static const Subsystem *subsystems; /* SUBSYSTEM_COUNT of them */
static uint8_t *area;
static size_t area_bytes;
static ControlHeader *header;
static SlotTitle *titles;
/*
 * atomic, written by the postmaster: a bit for each slot that has an owner.  It
 * is set before the owner is forked, so before it can pin anything.
 */
static _Atomic uint64_t *claimed;
static Counters *counters;
static void *subsystem_memory[SUBSYSTEM_COUNT];

uint8_t *slot_pages;
size_t slot_page_bytes;

/* postmaster: where to look first for a free slot */
static uint32_t claim_hint;

/* set by control_attach_slot() */
static int own_slot = -1;

static size_t lay_out(const ControlSizes *sizes,
					  size_t offsets[SUBSYSTEM_COUNT]);
static CounterShard *own_shard(void);
static uint32_t claimed_words(const ControlSizes *sizes);
static size_t counters_offset(const ControlSizes *sizes);
static size_t pages_offset(const ControlSizes *sizes);
static void protect(void *at, size_t bytes, int protection);
static bool claim(uint32_t i);
static void blank_slot(ProcSlot *slot);
static void blank_words(ProcSlot *slot);
static StorePinWord *pin_word(uint32_t i);
static uint32_t next_pin_word(uint32_t i);
static void set_text(char *field, size_t size, const char *text);

/*
 * Map the control area and initialize each subsystem.  The postmaster calls
 * this before each start of a raft worker.  Returns false with errno set.
 */
bool
control_create(const ControlSizes *sizes, const Subsystem *table)
{
	size_t offsets[SUBSYSTEM_COUNT];
	size_t bytes;

	Assert(area == NULL);
	if (sizes->nslots == 0 || sizes->nslots > MAX_SLOTS)
	{
		errno = EINVAL;
		return false;
	}
	subsystems = table;
	bytes = lay_out(sizes, offsets);
	area = mmap(NULL, bytes, PROT_READ | PROT_WRITE,
				MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (area == MAP_FAILED)
	{
		area = NULL;
		return false;
	}
	/* if this fails, core dumps are larger */
	(void) madvise(area, bytes, MADV_DONTDUMP);
	area_bytes = bytes;
	area_sizes = *sizes;
	header = (ControlHeader *) area;
	clock_bounds = &header->clock_bounds;
	titles = (SlotTitle *) (header + 1);
	claimed = (_Atomic uint64_t *) (titles + sizes->nslots);
	counters = (Counters *) (area + counters_offset(sizes));
	limitlog_attach(&counters->limit_log);
	slot_pages = area + pages_offset(sizes);
	slot_page_bytes = page_size();
	for (int i = 0; i < SUBSYSTEM_COUNT; i++)
	{
		subsystem_memory[i] = area + offsets[i];
		subsystems[i].init(subsystem_memory[i], &area_sizes);
	}
	claim_hint = 0;
	store_set_pin_words(pin_word, STORE_WORDS_PER_PROCESS * sizes->nslots);
	store_skip_pin_words(next_pin_word);
	return true;
}

/* Unmap the area in this process.  Does nothing if there is none. */
void
control_destroy(void)
{
	if (area == NULL)
		return;
	store_set_pin_words(pin_word, 0);
	munmap(area, area_bytes);
	area = NULL;
	header = NULL;
	clock_bounds = NULL;
	titles = NULL;
	counters = NULL;
	limitlog_attach(NULL);
	slot_pages = NULL;
	memset(subsystem_memory, 0, sizeof(subsystem_memory));
	own_slot = -1;
}

/* Compute the size of an area with these sizes.  Requires control_create(). */
size_t
control_bytes(const ControlSizes *sizes)
{
	size_t offsets[SUBSYSTEM_COUNT];

	return lay_out(sizes, offsets);
}

/* The reports are in the header, which control_seal() makes read-only. */
ControlReports *
control_reports(void)
{
	return &header->reports;
}

const ControlSizes *
control_sizes(void)
{
	return &area_sizes;
}

uint32_t
control_slots_used(void)
{
	return atomic_load(&header->nslots_used);
}

/* ---- slots, in the postmaster ---- */

/*
 * Postmaster, before it forks the owner.  Returns -1 if all slots are taken.
 *
 * The first slots are used in rotation, so that the denials and log lines of a
 * closed connection stay readable for a long time.  The others are used only
 * when these are all taken, because a slot keeps some of its pages, and the
 * budget covers only as many slots as there is memory for connections.
 */
int
control_claim_slot(void)
{
	uint32_t first = area_sizes.auxiliary_slots;
	uint32_t count = area_sizes.nslots - first;
	uint32_t nbudgeted =
		budget_count_connections(&server_budget, server_budget.pool_bytes);
	uint32_t nrotating =
		(uint32_t) size_min(size_min(count, ROTATING_SLOTS), nbudgeted);

	for (uint32_t n = 0; n < count; n++)
	{
		uint32_t i = n < nrotating ? (claim_hint + n) % nrotating : n;

		if (!claim(first + i))
			continue;
		if (i < nrotating)
			claim_hint = i + 1;
		return (int) (first + i);
	}
	return -1;
}

/* The same for an auxiliary process, whose slots all backends may wake. */
int
control_claim_auxiliary_slot(void)
{
	for (uint32_t i = 0; i < area_sizes.auxiliary_slots; i++)
	{
		if (claim(i))
			return (int) i;
	}
	return -1;
}

/*
 * Claim a slot, or return false if it has an owner.  Only the postmaster's own
 * bitmap can be trusted for that, because the owner can write slot->state.
 */
static bool
claim(uint32_t i)
{
	ProcSlot *slot = &slot_page(i)->slot;

	if ((atomic_load(&claimed[i / 64]) >> i % 64 & 1) != 0)
		return false;
	if (i >= atomic_load(&header->nslots_used))
		atomic_store(&header->nslots_used, i + 1);
	blank_slot(slot);
	atomic_store(&titles[i].is_internal, false);
	slot->started_ms = clock_realtime_ms();
	atomic_fetch_add(&titles[i].generation, 1);
	atomic_fetch_or(&claimed[i / 64], UINT64_C(1) << i % 64);
	atomic_store(&slot->state, SLOT_STARTING);
	return true;
}

/*
 * Let the owner of a newly claimed slot act as the server itself.  The flag is
 * outside the slot's page, so a sealed backend cannot set it.
 */
void
control_mark_internal(int slot)
{
	Assert(slot >= 0 && (uint32_t) slot < area_sizes.nslots);
	atomic_store(&titles[slot].is_internal, true);
}

/*
 * Postmaster, after waitpid(): free the slot of a dead process and what the
 * subsystems keep for it.  Takes no lock.
 */
void
control_reap_slot(int slot_number)
{
	ProcSlot *slot = control_slot(slot_number);

	Assert(control_slot_is_owned(slot_number));

	/*
	 * Change the generation first.  From here on no process acts for the old
	 * owner, and one that has begun notices when it checks the generation
	 * again.
	 */
	seqlock_version_set(&titles[slot_number].generation,
						control_generation(slot_number) + 1);
	atomic_store(&titles[slot_number].is_internal, false);
	atomic_store(&titles[slot_number].pid, 0);
	atomic_store(&slot->state, SLOT_DEAD);
	blank_words(slot);
	atomic_fetch_and(&claimed[slot_number / 64],
					 ~(UINT64_C(1) << slot_number % 64));
	for (int i = 0; i < SUBSYSTEM_COUNT; i++)
	{
		if (subsystems[i].reap != NULL)
			subsystems[i].reap(slot_number);
	}
	atomic_store(&slot_page(slot_number)->charged_bytes, 0);
	atomic_store(&slot_page(slot_number)->log_lines, 0);
	counter_add(COUNTER_AUDIT_LOST, atomic_load(&slot->unsent_events));
	blank_slot(slot);
	atomic_store(&slot->state, SLOT_FREE);
}

/*
 * To release shared pages, the kernel visits every process.  So the first slots
 * keep their pages for the next owner, unless the last one has used many.
 */
bool
control_keeps_pages(int slot)
{
	Assert(!control_slot_is_owned(slot));
	return (uint32_t) slot < server_budget.kept_slots &&
		   atomic_load(&slot_page(slot)->charged_bytes) <= KEEP_BYTES;
}

/* Return a dead slot's pages to the kernel.  A failure only wastes memory. */
void
control_release_pages(int slot, void *at, size_t bytes)
{
	Assert(((uintptr_t) at | bytes) % page_size() == 0);
	if (!control_keeps_pages(slot))
		(void) madvise(at, bytes, MADV_REMOVE);
}

uint64_t
control_generation(int slot)
{
	Assert(slot >= 0 && (uint32_t) slot < area_sizes.nslots);
	return atomic_load(&titles[slot].generation);
}

/* The generation serves as the version of everything that the owner writes. */
uint64_t
control_generation_reread(int slot)
{
	Assert(slot >= 0 && (uint32_t) slot < area_sizes.nslots);
	return seqlock_version_reread(&titles[slot].generation);
}

int32_t
control_pid(int slot)
{
	Assert(slot >= 0 && (uint32_t) slot < area_sizes.nslots);
	return atomic_load(&titles[slot].pid);
}

bool
control_is_internal(int slot)
{
	Assert(slot >= 0 && (uint32_t) slot < area_sizes.nslots);
	return atomic_load(&titles[slot].is_internal);
}

/* ---- slots, in their owners ---- */

/*
 * In the new process: take over the slot that the postmaster claimed for it.
 */
void
control_attach_slot(int slot_number)
{
	ProcSlot *slot = control_slot(slot_number);

	own_slot = slot_number;
	atomic_store(&titles[slot_number].pid, (int32_t) getpid());
	store_set_own_pin_word(&slot->words[0]);
	store_set_own_hold_words(&slot->words[1]);
	/* the raft worker may have written this for an earlier owner */
	atomic_store(&slot->watch_from, 0);
	atomic_store(&slot->state, SLOT_HANDSHAKE);
}

/*
 * Make the area read-only for this process, except for the counters, its own
 * slot and whatever each subsystem's seal() allows.
 */
void
control_seal(void)
{
	Assert(own_slot >= 0);
	protect(area, area_bytes, PROT_READ);
	control_allow_write(counters, sizeof(Counters));
	control_allow_write(slot_page(own_slot), sizeof(SlotPage));
	for (int i = 0; i < SUBSYSTEM_COUNT; i++)
	{
		if (subsystems[i].seal != NULL)
			subsystems[i].seal(own_slot);
	}
}

/*
 * Make a range writable again.  `at` must be page-aligned, and the size is
 * rounded up to whole pages, so nothing that needs protection may share the
 * last page.
 */
void
control_allow_write(void *at, size_t bytes)
{
	protect(at, bytes, PROT_READ | PROT_WRITE);
}

/* Make a range unreadable, with the same rounding as control_allow_write(). */
void
control_hide(void *at, size_t bytes)
{
	protect(at, bytes, PROT_NONE);
}

/* Pages stay allocated until the slot is reaped, so a charge never falls. */
void
control_charge(size_t *charged_bytes, size_t bytes)
{
	if (likely(bytes <= *charged_bytes) || own_slot < 0)
		return;
	mmgr_charge(bytes - *charged_bytes);
	atomic_fetch_add(&slot_page(own_slot)->charged_bytes,
					 bytes - *charged_bytes);
	*charged_bytes = bytes;
}

/* The sum of this process's charges. */
size_t
control_charged_bytes(void)
{
	Assert(own_slot >= 0);
	return atomic_load(&slot_page(own_slot)->charged_bytes);
}

int
control_own_slot(void)
{
	return own_slot;
}

ProcSlot *
control_slot(int slot)
{
	Assert(slot >= 0 && (uint32_t) slot < area_sizes.nslots);
	return &slot_page(slot)->slot;
}

ProcSlot *
control_self(void)
{
	return own_slot < 0 ? NULL : &slot_page(own_slot)->slot;
}

void
control_set_user(const char *user)
{
	if (own_slot >= 0)
		set_text(slot_page(own_slot)->slot.user, SLOT_USER_BYTES, user);
}

void
control_set_peer(const char *peer)
{
	if (own_slot >= 0)
		set_text(slot_page(own_slot)->slot.peer, SLOT_PEER_BYTES, peer);
}

/* Adjust this process's number of watches by a positive or negative amount. */
void
control_note_watches(int change)
{
	_Atomic uint32_t *n;

	if (own_slot < 0)
		return;
	n = &slot_page(own_slot)->slot.nwatches;
	/* only this process writes it, so no atomic addition is needed */
	atomic_store_explicit(
		n, atomic_load_explicit(n, memory_order_relaxed) + (uint32_t) change,
		memory_order_relaxed);
}

/* ---- reload, counters, subsystems ---- */

uint64_t
control_reload_generation(void)
{
	return header == NULL ? 0 : atomic_load(&header->reload_generation);
}

void
control_bump_reload_generation(void)
{
	atomic_fetch_add(&header->reload_generation, 1);
}

uint64_t
control_certificate_generation(void)
{
	return header == NULL ? 0 : atomic_load(&header->certificate_generation);
}

void
control_bump_certificate_generation(void)
{
	atomic_fetch_add(&header->certificate_generation, 1);
}

void
control_note_hooks(uint64_t functions)
{
	atomic_store(&header->hooks, functions);
}

/* Does any module in the setting `modules` implement this call? */
bool
control_hooks_have(uint32_t call)
{
	return header != NULL &&
		   (atomic_load_explicit(&header->hooks, memory_order_relaxed) >> call &
			1) != 0;
}

void
counter_add(CounterId id, uint64_t n)
{
	/* tools and unit tests run without the area */
	if (header == NULL)
		return;
	/* relaxed, because no other data depends on a counter */
	atomic_fetch_add_explicit(&own_shard()->counters[id], n,
							  memory_order_relaxed);
}

/* The sum over all shards; 0 without a control area. */
uint64_t
counter_get(CounterId id)
{
	uint64_t sum = 0;

	for (int i = 0; header != NULL && i < COUNTER_SHARDS; i++)
		sum += atomic_load_explicit(&counters->shards[i].counters[id],
									memory_order_relaxed);
	return sum;
}

void
stat_add(uint32_t cell, uint64_t n)
{
	Assert(cell < STAT_CELLS);
	if (header == NULL)
		return;
	atomic_fetch_add_explicit(&own_shard()->cells[cell], n,
							  memory_order_relaxed);
}

uint64_t
stat_get(uint32_t cell)
{
	uint64_t sum = 0;

	Assert(cell < STAT_CELLS);
	for (int i = 0; header != NULL && i < COUNTER_SHARDS; i++)
		sum += atomic_load_explicit(&counters->shards[i].cells[cell],
									memory_order_relaxed);
	return sum;
}

/* The first bucket whose bound is not below us; nbuckets if there is none. */
uint32_t
histogram_bucket(uint64_t first_us, uint32_t nbuckets, uint64_t us)
{
	uint32_t bucket = 0;

	while (bucket < nbuckets && us > first_us << bucket)
		bucket++;
	return bucket;
}

/*
 * Count a duration; a negative one counts as 0.  Does nothing without a control
 * area.
 */
void
histogram_observe(HistogramId id, int64_t us)
{
	const HistogramInfo *info = &histogram_infos[id];
	uint64_t time_us = us < 0 ? 0 : (uint64_t) us;
	uint32_t bucket = histogram_bucket(info->first_us, info->nbuckets, time_us);

	if (header == NULL)
		return;
	atomic_fetch_add_explicit(&counters->histograms[id].counts[bucket], 1,
							  memory_order_relaxed);
	atomic_fetch_add_explicit(&counters->histograms[id].sum_us, time_us,
							  memory_order_relaxed);
}

/*
 * A time that is observed meanwhile may be in the sum and not yet in the
 * counts, or the reverse.
 */
void
histogram_get(HistogramId id, HistogramValues *values)
{
	*values = (HistogramValues) {.sum_us = 0};
	if (header == NULL)
		return;
	for (uint32_t i = 0; i <= histogram_infos[id].nbuckets; i++)
		values->counts[i] = atomic_load_explicit(
			&counters->histograms[id].counts[i], memory_order_relaxed);
	values->sum_us = atomic_load_explicit(&counters->histograms[id].sum_us,
										  memory_order_relaxed);
}

const HistogramInfo *
histogram_info(HistogramId id)
{
	return &histogram_infos[id];
}

/* Count a time in the histogram that begins at this cell. */
void
stat_observe(uint32_t cell, int64_t us)
{
	uint64_t time_us = us < 0 ? 0 : (uint64_t) us;

	stat_add(cell + histogram_bucket(STAT_TIMES_FIRST_US, STAT_TIMES_BUCKETS,
									 time_us),
			 1);
	stat_add(cell + STAT_TIMES_BUCKETS + 1, time_us);
}

/* Read the histogram that stat_observe() keeps at this cell. */
void
stat_get_times(uint32_t cell, HistogramValues *values)
{
	*values =
		(HistogramValues) {.sum_us = stat_get(cell + STAT_TIMES_BUCKETS + 1)};
	for (uint32_t i = 0; i <= STAT_TIMES_BUCKETS; i++)
		values->counts[i] = stat_get(cell + i);
}

const char *
counter_name(CounterId id)
{
	return counter_texts[id].name;
}

const char *
counter_help(CounterId id)
{
	return counter_texts[id].help;
}

void *
control_subsystem(SubsystemId id)
{
	Assert(id < SUBSYSTEM_COUNT && area != NULL);
	return subsystem_memory[id];
}

/* ---- static ---- */

/* Any shard is correct, also after a move to another processor or an error. */
static CounterShard *
own_shard(void)
{
	return &counters->shards[(unsigned) sched_getcpu() % COUNTER_SHARDS];
}

/* Where each subsystem begins; returns the size of the whole area. */
static size_t
lay_out(const ControlSizes *sizes, size_t offsets[SUBSYSTEM_COUNT])
{
	size_t bytes = pages_offset(sizes) + sizes->nslots * page_size();

	for (int i = 0; i < SUBSYSTEM_COUNT; i++)
	{
		bytes = page_align(bytes);
		offsets[i] = bytes;
		bytes += subsystems[i].size(sizes);
	}
	return page_align(bytes);
}

static uint32_t
claimed_words(const ControlSizes *sizes)
{
	return (sizes->nslots + 63) / 64;
}

static size_t
counters_offset(const ControlSizes *sizes)
{
	return page_align(sizeof(ControlHeader) +
					  sizes->nslots * sizeof(SlotTitle) +
					  claimed_words(sizes) * sizeof(*claimed));
}

static size_t
pages_offset(const ControlSizes *sizes)
{
	return page_align(counters_offset(sizes) + sizeof(Counters));
}

/* Clear all fields but state and generation. */
static void
blank_slot(ProcSlot *slot)
{
	blank_words(slot);
	atomic_store(&slot->completions_armed, 0);
	atomic_store(&slot->watch_from, 0);
	atomic_store(&slot->watch_read, 0);
	atomic_store(&slot->claims_identity, false);
	atomic_store(&slot->needs_slot, false);
	atomic_store(&slot->is_past_grace, false);
	atomic_store(&slot->counted_user, 0);
	atomic_store(&slot->work_mem.id, 0);
	atomic_store(&slot->unsent_events, 0);
	atomic_store(&slot->heartbeats, 0);
	atomic_store(&slot->nstreams, 0);
	atomic_store(&slot->nwatches, 0);
	atomic_store(&slot->nslow_watches, 0);
	atomic_store(&slot->current_rpc, 0);
	atomic_store(&slot->wait, 0);
	atomic_store(&slot->protocol, 0);
	atomic_store(&slot->is_tls, false);
	atomic_store(&slot->has_certificate, false);
	atomic_store(&slot->received, 0);
	atomic_store(&slot->sent, 0);
	atomic_store(&slot->cancel_key, 0);
	slot->started_ms = 0;
	memset(slot->user, 0, sizeof(slot->user));
	memset(slot->peer, 0, sizeof(slot->peer));
}

/* Release the versions that the slot's last owner was reading. */
static void
blank_words(ProcSlot *slot)
{
	for (int i = 0; i < STORE_WORDS_PER_PROCESS; i++)
	{
		atomic_store(&slot->words[i].epoch, 0);
		atomic_store(&slot->words[i].active_ms, 0);
		atomic_store(&slot->words[i].too_old_epoch, 0);
	}
}

/*
 * The store's writer reads all pin words, in this order.  store_hold() needs a
 * slot's pin to come before its holds.
 */
static StorePinWord *
pin_word(uint32_t i)
{
	ProcSlot *slot = &slot_page(i / STORE_WORDS_PER_PROCESS)->slot;

	return &slot->words[i % STORE_WORDS_PER_PROCESS];
}

/*
 * Return the first pin word at or after i whose slot has an owner, or the
 * number of words.  Slots without an owner pin nothing, so the store's writer
 * can skip them.
 */
static uint32_t
next_pin_word(uint32_t i)
{
	for (uint32_t slot = i / STORE_WORDS_PER_PROCESS;
		 slot < control_slots_used(); slot = (slot / 64 + 1) * 64)
	{
		uint64_t owned = atomic_load(&claimed[slot / 64]) >> slot % 64;
		uint32_t first;

		if (owned == 0)
			continue;
		first = STORE_WORDS_PER_PROCESS *
				(slot + (uint32_t) __builtin_ctzll(owned));
		return first > i ? first : i;
	}
	return STORE_WORDS_PER_PROCESS * area_sizes.nslots;
}

/*
 * Copy text, truncated to fit.  The last byte of the field is never written, so
 * a concurrent reader always finds a terminator.
 */
static void
set_text(char *field, size_t size, const char *text)
{
	size_t len = text == NULL ? 0 : strnlen(text, size - 1);

	if (len > 0)
		memcpy(field, text, len);
	memset(field + len, 0, size - 1 - len);
}

static void
protect(void *at, size_t bytes, int protection)
{
	Assert((uintptr_t) at % page_size() == 0);
	if (mprotect(at, page_align(bytes), protection) != 0)
		elog_fatal("could not protect shared memory: %m");
}
