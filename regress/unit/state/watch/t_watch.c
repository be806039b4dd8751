/*
 * t_watch.c
 *    A backend's watches and the worker's registry, over a real version log,
 *    against a model.
 *
 * Both sides run in this one process; the rings between them are doubles.
 * Random puts, deletes and compactions go on while watches of random ranges
 * and start revisions come and go, stall and go on, and registrations, wake-ups
 * and iterations are late.  Each watch must be told exactly the versions of its
 * range from its start on, each revision as a whole; or that it has ended.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <unistd.h>
#include <cmocka.h>

/* lib and utils */
#include "utils/budget.h"
#include "utils/clock.h"

/* this layer and below */
#include "state/mvcc/mvcc.h"
#include "state/mvcc/vlog.h"
#include "state/watch/registry.h"
#include "state/watch/watch.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/ring.h"

#define B(s) BYTES_LITERAL(s)
#define STORE_BYTES ((size_t) 256 * 1024 * 1024)
#define MAX_EVENTS 40000
#define MAX_WATCHES 60
#define NKEYS 30

/* ---- doubles ---- */

static StorePinWord pin_word;
static StorePinWord *
get_pin_word(uint32_t i)
{
	return &pin_word;
}

#define NSLOTS 8000 /* two groups on 166 cores */
static bool is_woken[NSLOTS];
static ProcSlot slots[NSLOTS];
static uint64_t generations[NSLOTS];
static ControlSizes sizes = {.nslots = NSLOTS};
static Buf submitted;
static bool has_submitted;
static bool ring_is_full;
static int nnotified;
static int nsubmissions;

uint64_t
control_generation(int slot)
{
	return generations[slot];
}

ProcSlot *
control_slot(int slot)
{
	return &slots[slot];
}

void
control_allow_write(void *at, size_t bytes)
{
}

void
control_hide(void *at, size_t bytes)
{
}

ProcSlot *
control_self(void)
{
	return &slots[1];
}

const ControlSizes *
control_sizes(void)
{
	return &sizes;
}

uint32_t
control_slots_used(void)
{
	return sizes.nslots;
}

bool
ring_submit(SubmitKind kind, uint64_t request_id, Bytes payload)
{
	assert_int_equal(kind, SUBMIT_WATCH);
	assert_true(request_id == WATCH_RING_ID);
	assert_false(has_submitted);
	assert_in_range(payload.len, 1, RING_PAYLOAD_SLACK);
	if (ring_is_full)
		return false;
	nsubmissions++;
	submitted.len = 0;
	buf_append(&submitted, payload.data, payload.len);
	has_submitted = true;
	return true;
}

void
ring_notify(uint32_t slot)
{
	nnotified++;
	is_woken[slot] = true;
}

void
ring_flush_completions(void)
{
}

/* ---- the world: one history, some watches ---- */

typedef struct Event
{
	int key;
	int64_t revision;
	bool is_delete;
} Event;

typedef struct TestWatch
{
	Watch watch; /* first */
	char begin[8];
	char end[8];
	bool is_used;
	bool is_blocked;
	bool is_forbidden;
	size_t next; /* event that it must be told next */
	ErrCode ended;
	int64_t ended_at; /* compacted revision then */
	int nevents;
} TestWatch;

static char keys[NKEYS][8];
static Event events[MAX_EVENTS];
static size_t nevents;
static TestWatch watches[MAX_WATCHES];
static MemContext *scratch;
static uint64_t rng;
static unsigned nauthorized; /* calls of test_authorize() */
static int64_t told_beyond;	 /* no event after this revision may be told */

static uint32_t
rnd(uint32_t n)
{
	rng ^= rng << 13;
	rng ^= rng >> 7;
	rng ^= rng << 17;
	return (uint32_t) (rng % n);
}

static bool
test_may_take(Watch *watch)
{
	return !((TestWatch *) watch)->is_blocked;
}

static ErrCode
test_authorize(Watch *watch, const StoreVersion *v)
{
	nauthorized++;
	return ((TestWatch *) watch)->is_forbidden ? ERR_PERMISSION_DENIED :
												 ERR_NONE;
}

/* the model's next event that concerns the watch */
static size_t
next_event(const TestWatch *w, size_t from)
{
	while (from < nevents &&
		   (events[from].revision < w->watch.start_revision ||
			!keyrange_contains(&w->watch.range,
							   bytes_from_cstr(keys[events[from].key]))))
		from++;
	return from;
}

static void
test_events(Watch *watch, const StoreVersion *v, const KvVersion *const *kvs,
			size_t n)
{
	TestWatch *w = (TestWatch *) watch;
	size_t at;

	assert_true(n > 0);
	assert_false(w->is_blocked);
	for (size_t i = 0; i < n; i++)
	{
		w->next = next_event(w, w->next);
		assert_true(w->next < nevents);
		assert_int_equal(kvs[i]->mod_revision, events[w->next].revision);
		assert_true(
			bytes_equal_cstr(kvversion_key(kvs[i]), keys[events[w->next].key]));
		assert_int_equal(kvversion_is_tombstone(kvs[i]),
						 events[w->next].is_delete);
		assert_true(kvs[i]->mod_revision <= v->kv_revision);
		assert_true(kvs[i]->mod_revision <= told_beyond);
		w->next++;
		w->nevents++;
	}
	/* a revision is never cut */
	at = next_event(w, w->next);
	assert_true(at == nevents ||
				events[at].revision != kvs[n - 1]->mod_revision);
}

static void
test_ended(Watch *watch, const StoreVersion *v, ErrCode error)
{
	TestWatch *w = (TestWatch *) watch;

	assert_false(watch_is_started(watch));
	w->ended = error;
	w->ended_at = v->compacted_revision;
}

static const WatchOps test_ops = {
	.may_take = test_may_take,
	.authorize = test_authorize,
	.events = test_events,
	.ended = test_ended,
};

static void
world_open(void)
{
	scratch = mcx_create(NULL, "scratch");
	assert_true(store_create(STORE_BYTES));
	store_use_populate_thread(false);
	store_attach_writer();
	memset(&pin_word, 0, sizeof(pin_word));
	store_set_pin_words(get_pin_word, 1);
	store_set_own_pin_word(&pin_word);
	mvcc_compact_resume(store_draft());
	memset(slots, 0, sizeof(slots));
	memset(is_woken, 0, sizeof(is_woken));
	generations[1] = 7;
	nevents = 0;
	memset(watches, 0, sizeof(watches));
	told_beyond = INT64_MAX;
	for (int i = 0; i < NKEYS; i++)
		snprintf(keys[i], sizeof(keys[i]), "%c%d", 'a' + i / 10, i % 10);
	registry_init(store_draft());
	mvcc_compact_set_hook(registry_allows_removal);
}

/* the registration that is under way, and what came after */
static void
finish_registrations(void)
{
	ring_is_full = false;
	watch_work();
	while (has_submitted)
	{
		has_submitted = false;
		assert_true(registry_take(1, 7, buf_bytes(&submitted)));
		watch_registered(&(Completion) {.error = ERR_NONE});
	}
}

static void
world_close(void)
{
	for (int i = 0; i < MAX_WATCHES; i++)
		watch_stop(&watches[i].watch);
	finish_registrations();
	assert_int_equal(raftstatus_get()->watch_ranges, 0);
	assert_null(registry_check());
	registry_fini();
	watch_forget_all();
	mvcc_compact_set_hook(NULL);
	store_destroy();
	mcx_destroy(scratch);
	buf_free(&submitted);
}

static void
write_one(int key, bool is_delete)
{
	StoreVersion *draft = store_draft();
	KvOp op = {.kind = is_delete ? KVOP_DELETE : KVOP_PUT};
	MvccWrite w;
	int64_t deleted = 1;

	mcx_reset(scratch);
	mvcc_write_begin(&w, draft, NULL, scratch);
	if (is_delete)
	{
		op.delete.range =
			keyrange_make(bytes_from_cstr(keys[key]), BYTES_EMPTY);
		deleted = mvcc_delete_range(&w, &op.delete, NULL);
	}
	else
	{
		op.put = (PutOp) {.key = bytes_from_cstr(keys[key]), .value = B("v")};
		assert_int_equal(mvcc_put(&w, &op.put, NULL), ERR_NONE);
	}
	mvcc_write_end(&w);
	if (deleted == 1)
		events[nevents++] = (Event) {key, draft->kv_revision, is_delete};
}

/* several keys in one revision */
static void
write_many(int first, int n)
{
	StoreVersion *draft = store_draft();
	MvccWrite w;

	mcx_reset(scratch);
	mvcc_write_begin(&w, draft, NULL, scratch);
	for (int i = 0; i < n; i++)
	{
		PutOp put = {.key = bytes_from_cstr(keys[(first + i) % NKEYS]),
					 .value = B("many")};

		assert_int_equal(mvcc_put(&w, &put, NULL), ERR_NONE);
	}
	mvcc_write_end(&w);
	for (int i = 0; i < n; i++)
		events[nevents++] =
			(Event) {(first + i) % NKEYS, draft->kv_revision, false};
}

static void
publish(void)
{
	store_publish();
	store_reclaim();
}

static void
start_watch(TestWatch *w, int64_t start)
{
	const StoreVersion *v = store_pin();

	w->is_used = true;
	w->ended = ERR_NONE;
	w->nevents = 0;
	w->watch.ops = &test_ops;
	w->watch.owner = w;
	w->watch.start_revision = start;
	w->next = 0;
	watch_start(&w->watch, v);
	store_unpin();
}

static void
random_watch(TestWatch *w)
{
	int64_t current;
	int64_t start;

	memset(w, 0, sizeof(*w));
	do
	{
		snprintf(w->begin, sizeof(w->begin), "%c%d", 'a' + rnd(3), rnd(10));
		snprintf(w->end, sizeof(w->end), "%c%d", 'a' + rnd(3), rnd(10));
		w->watch.range = (KeyRange) {.kind = (KeyRangeKind) rnd(3),
									 .begin = bytes_from_cstr(w->begin)};
		if (w->watch.range.kind == KEYRANGE_SPAN)
			w->watch.range.end = bytes_from_cstr(w->end);
	} while (keyrange_is_empty(&w->watch.range));
	current = store_pin()->kv_revision;
	store_unpin();
	start = rnd(3) == 0 ? 1 + rnd((uint32_t) current) :
						  current + 1 + (rnd(5) == 0 ? rnd(20) : 0);
	start_watch(w, start);
}

static void
check_complete(TestWatch *w)
{
	if (!watch_is_started(&w->watch) || w->is_blocked)
		return;
	assert_true(watch_is_synced(&w->watch));
	w->next = next_event(w, w->next);
	assert_true(w->next == nevents);
}

/* until everything has been told to everybody who takes it */
static void
settle(void)
{
	publish();
	registry_notify(store_draft());
	finish_registrations();
	for (int i = 0; i < 20 && (watch_next_work_ms() == 0); i++)
		watch_work();
	assert_false(watch_next_work_ms() == 0);
	for (int i = 0; i < MAX_WATCHES; i++)
		check_complete(&watches[i]);
}

/* ---- random ---- */

static void
random_step(void)
{
	TestWatch *w = &watches[rnd(MAX_WATCHES)];
	uint32_t what = rnd(100);

	if (what < 25)
		write_one((int) rnd(NKEYS), rnd(4) == 0);
	else if (what < 30)
		write_many((int) rnd(NKEYS), 2 + (int) rnd(6));
	else if (what < 50)
	{
		publish();
		/* watchers may look before they are told */
		if (rnd(3) == 0)
			watch_work();
		registry_notify(store_draft());
	}
	else if (what < 70)
		watch_work();
	else if (what < 78)
	{
		if (watch_is_started(&w->watch))
			watch_stop(&w->watch);
		else
			random_watch(w);
	}
	else if (what < 84)
	{
		w->is_blocked = !w->is_blocked;
		if (!w->is_blocked)
			watch_go_on(w);
	}
	else if (what < 92)
		finish_registrations();
	else if (what < 94)
		ring_is_full = !ring_is_full;
	else if (what < 95)
	{
		(void) mvcc_compact_begin(
			store_draft(), 1 + rnd((uint32_t) store_draft()->kv_revision));
		publish();
		registry_notify(store_draft());
	}
	else
	{
		publish();
		registry_notify(store_draft());
		(void) mvcc_compact_step(store_draft(), 10, NULL);
		publish();
	}
}

static void
test_random(void **state)
{
	int told = 0;

	for (uint64_t seed = 1; seed <= 10; seed++)
	{
		rng = seed * UINT64_C(0x9e3779b97f4a7c15) + 1;
		world_open();
		for (int i = 0; i < 5000 && nevents < MAX_EVENTS - 20; i++)
		{
			random_step();
			if (i % 500 == 499)
				settle();
			for (int j = 0; j < MAX_WATCHES; j++)
			{
				TestWatch *w = &watches[j];

				/* the only end here is by compaction, and not without reason */
				if (w->ended == ERR_NONE)
					continue;
				assert_int_equal(w->ended, ERR_COMPACTED);
				w->next = next_event(w, w->next);
				assert_true(w->watch.start_revision < w->ended_at);
				w->ended = ERR_NONE;
			}
		}
		settle();
		for (int j = 0; j < MAX_WATCHES; j++)
			told += watches[j].nevents;
		world_close();
	}
	assert_true(told > 1000);
}

/* ---- single cases ---- */

static void
watch_key(TestWatch *w, const char *key, int64_t start)
{
	memset(w, 0, sizeof(*w));
	w->watch.range = keyrange_make(bytes_from_cstr(key), BYTES_EMPTY);
	start_watch(w, start);
}

static void
test_quiet_watch_is_not_woken(void **state)
{
	world_open();
	watch_key(&watches[0], "a1", 2);
	settle();
	nnotified = 0;
	for (int i = 0; i < 100; i++)
	{
		write_one(5, false);
		publish();
		registry_notify(store_draft());
	}
	assert_int_equal(nnotified, 0);
	assert_false(watch_next_work_ms() == 0);
	write_one(1, false);
	write_one(1, false);
	publish();
	registry_notify(store_draft());
	assert_int_equal(nnotified, 1);
	assert_true(watch_next_work_ms() == 0);
	watch_work();
	assert_int_equal(watches[0].nevents, 2);
	world_close();
}

/* its past is told without anything else that brings an iteration */
static void
test_second_watch_of_a_range(void **state)
{
	world_open();
	write_one(1, false);
	publish();
	registry_notify(store_draft());
	watch_key(&watches[0], "a1", 2);
	finish_registrations();
	watch_work();
	assert_int_equal(watches[0].nevents, 1);
	assert_false(watch_next_work_ms() == 0);
	watch_key(&watches[1], "a1", 2);
	assert_true(watch_next_work_ms() == 0);
	watch_work();
	assert_int_equal(watches[1].nevents, 1);
	assert_int_equal(watches[0].nevents, 1);
	world_close();
}

/* a compaction right behind an event that nobody has read yet */
static void
test_late_reader_is_waited_for(void **state)
{
	world_open();
	watch_key(&watches[0], "a1", 2);
	settle();
	write_one(1, false);
	write_one(2, false);
	write_one(2, false);
	assert_int_equal(mvcc_compact_begin(store_draft(), 4), ERR_NONE);
	publish();
	registry_notify(store_draft());
	for (int i = 0; i < 5; i++)
	{
		(void) mvcc_compact_step(store_draft(), 100, NULL);
		publish();
	}
	assert_int_equal(store_draft()->log.kept_revision, 0);
	watch_work();
	assert_int_equal(watches[0].nevents, 1);
	assert_int_equal(watches[0].ended, ERR_NONE);
	(void) mvcc_compact_step(store_draft(), 100, NULL);
	assert_int_equal(store_draft()->log.kept_revision, 4);
	publish();
	/* one whose client does not read is waited for only so long */
	watches[0].is_blocked = true;
	write_one(1, false);
	write_one(2, false);
	publish();
	registry_notify(store_draft());
	watch_work();
	assert_int_equal(mvcc_compact_begin(store_draft(), 6), ERR_NONE);
	for (int i = 0; i < 300 && store_draft()->log.kept_revision < 6; i++)
	{
		publish();
		(void) mvcc_compact_step(store_draft(), 100, NULL);
		watch_work();
		nanosleep(&(struct timespec) {.tv_nsec = 10000000}, NULL);
	}
	publish();
	assert_int_equal(store_draft()->log.kept_revision, 6);
	watches[0].is_blocked = false;
	watch_go_on(&watches[0]);
	watch_work();
	assert_int_equal(watches[0].ended, ERR_COMPACTED);
	world_close();
}

static void
test_compacted_start(void **state)
{
	world_open();
	for (int i = 0; i < 10; i++)
		write_one(1, false);
	assert_int_equal(mvcc_compact_begin(store_draft(), 5), ERR_NONE);
	publish();
	registry_notify(store_draft());
	watch_key(&watches[0], "a1", 4);
	watch_key(&watches[1], "a1", 5);
	finish_registrations();
	watch_work();
	assert_int_equal(watches[0].ended, ERR_COMPACTED);
	assert_int_equal(watches[1].ended, ERR_NONE);
	assert_int_equal(watches[1].nevents, 7);
	world_close();
}

/* permissions: what is published with a revocation, or later, is not told */
static void
test_permissions_end_a_watch(void **state)
{
	world_open();
	watch_key(&watches[0], "a1", 2);
	watch_key(&watches[1], "a1", 2);
	settle();
	write_one(1, false);
	publish();
	registry_notify(store_draft());
	/* not yet read when the right goes */
	store_draft()->auth_enabled = true;
	watches[0].is_forbidden = true;
	write_one(1, false);
	publish();
	registry_notify(store_draft());
	watch_work();
	assert_int_equal(watches[0].ended, ERR_PERMISSION_DENIED);
	assert_int_equal(watches[0].nevents, 0);
	assert_int_equal(watches[1].nevents, 2);
	/* without any event, too: everybody who watches is woken */
	watches[1].is_forbidden = true;
	store_draft()->auth_revision++;
	publish();
	nnotified = 0;
	registry_notify(store_draft());
	assert_int_equal(nnotified, 1);
	watch_work();
	assert_int_equal(watches[1].ended, ERR_PERMISSION_DENIED);
	world_close();
}

/* Two streams have five watches each, and the second one's user logs out. */
static void
test_logout_costs_one_check_for_each_owner(void **state)
{
	world_open();
	store_draft()->auth_enabled = true;
	publish();
	registry_notify(store_draft());
	for (int i = 0; i < 10; i++)
	{
		watch_key(&watches[i], "a1", 2);
		watches[i].watch.owner = &watches[i % 2];
	}
	settle();
	for (int i = 1; i < 10; i += 2)
		watches[i].is_forbidden = true;
	store_draft()->auth_revision++;
	store_draft()->ntokens_withdrawn++;
	publish();
	nnotified = nauthorized = 0;
	registry_notify(store_draft());
	assert_int_equal(nnotified, 0);

	write_one(1, false);
	publish();
	registry_notify(store_draft());
	watch_work();
	assert_int_equal(nauthorized, 1 + 5);
	for (int i = 0; i < 10; i++)
	{
		assert_int_equal(watches[i].nevents, i % 2 == 0);
		assert_int_equal(watches[i].ended,
						 i % 2 == 0 ? ERR_NONE : ERR_PERMISSION_DENIED);
	}
	world_close();
}

static void
test_much_is_cut_into_iterations(void **state)
{
	world_open();
	watch_key(&watches[0], "a1", 1);
	watch_key(&watches[1], "a2", 1);
	for (int i = 0; i < 30000; i++)
		write_one(1 + i % 3, false);
	publish();
	registry_notify(store_draft());
	finish_registrations();
	watch_work();
	assert_in_range(watches[0].nevents, 1, 9999);
	assert_true(watch_next_work_ms() == 0);
	settle();
	assert_int_equal(watches[0].nevents, 10000);
	assert_int_equal(watches[1].nevents, 10000);
	world_close();
}

static void
test_too_many_ranges_become_all(void **state)
{
	static Watch many[20000];
	static char names[20000][16];
	KeyRange all = {.kind = KEYRANGE_FROM};
	Buf ops;

	world_open();
	for (int i = 0; i < 20000; i++)
	{
		snprintf(names[i], sizeof(names[i]), "key%05d", i);
		many[i] = (Watch) {
			.ops = &test_ops,
			.range = keyrange_make(bytes_from_cstr(names[i]), BYTES_EMPTY)};
		many[i].start_revision = 1000000;
		watch_start(&many[i], store_pin());
		store_unpin();
	}
	finish_registrations();
	/* a few records carry them all */
	assert_int_equal(raftstatus_get()->watch_ranges, 20000);
	assert_true(nsubmissions < 200);
	for (int i = 0; i < 20000; i++)
		watch_stop(&many[i]);
	finish_registrations();
	assert_int_equal(raftstatus_get()->watch_ranges, 0);

	/* the worker does not keep more than so many for one backend */
	buf_init(&ops, NULL);
	for (int i = 0; i < 100001; i++)
	{
		char name[16];
		KeyRange range;

		snprintf(name, sizeof(name), "%d", i);
		range = keyrange_make(bytes_from_cstr(name), BYTES_EMPTY);
		registry_put_op(&ops, REGISTRY_ADD, &range);
	}
	assert_true(registry_take(2, 9, buf_bytes(&ops)));
	assert_int_equal(raftstatus_get()->watch_ranges, 1);
	ops.len = 0;
	registry_put_op(&ops, REGISTRY_REMOVE, &all);
	assert_true(registry_take(2, 9, buf_bytes(&ops)));
	assert_int_equal(raftstatus_get()->watch_ranges, 1);
	/* its successor begins with nothing */
	assert_true(registry_take(2, 11, BYTES_EMPTY));
	assert_int_equal(raftstatus_get()->watch_ranges, 0);
	/* nonsense */
	assert_false(registry_take(2, 11, B("\x09")));
	assert_false(registry_take(2, 11, B("\x01\x07")));
	assert_false(registry_take(2, 11,
							   B("\x01\x00\x05"
								 "ab")));
	assert_false(registry_take(2, 11,
							   B("\x01\x01\x01"
								 "b\x01"
								 "a")));
	assert_int_equal(raftstatus_get()->watch_ranges, 0);
	buf_free(&ops);
	world_close();
}

/* the dead are forgotten */
static void
test_sweep(void **state)
{
	KeyRange range = keyrange_make(B("a"), BYTES_EMPTY);
	Buf ops;

	world_open();
	buf_init(&ops, NULL);
	registry_put_op(&ops, REGISTRY_ADD, &range);
	generations[3] = 3;
	assert_true(registry_take(3, 3, buf_bytes(&ops)));
	registry_sweep();
	assert_int_equal(raftstatus_get()->watch_ranges, 1);
	generations[3] = 4;
	for (int i = 0; i < 150 && raftstatus_get()->watch_ranges > 0; i++)
	{
		registry_sweep();
		nanosleep(&(struct timespec) {.tv_nsec = 10000000}, NULL);
	}
	assert_int_equal(raftstatus_get()->watch_ranges, 0);
	buf_free(&ops);
	world_close();
}

/* The search ends early, and then a backend of another key is woken too. */
static void
test_many_matches_wake_everybody(void **state)
{
	KeyRange all = {.kind = KEYRANGE_FROM};
	KeyRange other = keyrange_make(B("z"), BYTES_EMPTY);
	Buf ops;

	world_open();
	buf_init(&ops, NULL);
	generations[2] = generations[3] = 3;
	registry_put_op(&ops, REGISTRY_ADD, &other);
	assert_true(registry_take(2, 3, buf_bytes(&ops)));
	ops.len = 0;
	for (int i = 0; i < 32; i++)
		registry_put_op(&ops, REGISTRY_ADD, &all);
	assert_true(registry_take(3, 3, buf_bytes(&ops)));

	write_many(0, 2);
	registry_notify(store_draft());
	assert_int_equal(slots[2].watch_from, 0);
	for (int i = 0; i < 120; i++)
		write_many(0, NKEYS);
	registry_notify(store_draft());
	assert_in_range(slots[2].watch_from, 3, 120 * NKEYS);

	registry_fini();
	registry_init(store_draft());
	buf_free(&ops);
	world_close();
}

/* Register n different ranges, each of which holds all keys of the tests. */
static void
register_overlapping(uint32_t slot, int n)
{
	Buf ops;

	buf_init(&ops, NULL);
	for (int i = 0; i < n; i++)
	{
		char end[32];
		KeyRange range;

		snprintf(end, sizeof(end), "z%d-%u", i, slot);
		range = keyrange_make(B("!"), bytes_from_cstr(end));
		registry_put_op(&ops, REGISTRY_ADD, &range);
	}
	generations[slot] = 3;
	assert_true(registry_take(slot, 3, buf_bytes(&ops)));
	buf_free(&ops);
}

/* The range of all keys is added even if the budget has no room for it. */
static void
test_ranges_beyond_the_budget(void **state)
{
	const size_t usual_bytes = server_budget.watch_range_bytes;

	world_open();
	register_overlapping(2, 10);
	server_budget.watch_range_bytes = 1;
	register_overlapping(3, 10);
	assert_int_equal(raftstatus_get()->watch_ranges, 2);
	server_budget.watch_range_bytes = usual_bytes;
	registry_fini();
	registry_init(store_draft());
	world_close();
}

/* Backends with few ranges keep them, even the one that finds no room. */
static void
test_largest_backend_gives_way(void **state)
{
	const size_t usual_bytes = server_budget.watch_range_bytes;

	world_open();
	/* find a budget that 35 ranges just fill */
	server_budget.watch_range_bytes = 0;
	do
	{
		server_budget.watch_range_bytes += 16;
		registry_fini();
		registry_init(store_draft());
		register_overlapping(2, 30);
		register_overlapping(4, 5);
	} while (raftstatus_get()->watch_ranges < 35);
	register_overlapping(3, 5);
	assert_int_equal(raftstatus_get()->watch_ranges, 1 + 5 + 5);
	server_budget.watch_range_bytes = usual_bytes;
	registry_fini();
	registry_init(store_draft());
	world_close();
}

/* One backend in each batch loses its ranges, and none misses the change. */
static void
test_overlapping_ranges_become_all(void **state)
{
	world_open();
	register_overlapping(2, 1000);
	register_overlapping(3, 1000);
	for (int i = 0; i < 2; i++)
	{
		uint64_t position = store_draft()->log.end;

		slots[2].watch_from = slots[3].watch_from = 0;
		write_many(0, 1);
		registry_notify(store_draft());
		assert_int_equal(raftstatus_get()->watch_ranges, i == 0 ? 1001 : 2);
		assert_int_equal(slots[2].watch_from, position + 1);
		assert_int_equal(slots[3].watch_from, position + 1);
	}
	registry_fini();
	registry_init(store_draft());
	world_close();
}

/* The backends that were woken take their positions. */
static void
run_woken(void)
{
	for (uint32_t slot = 0; slot < NSLOTS; slot++)
	{
		if (is_woken[slot])
			slots[slot].watch_from = 0;
		is_woken[slot] = false;
	}
}

/* Write a key that all backends watch; returns how many are woken at once. */
static int
notify_all(void)
{
	nnotified = 0;
	write_many(0, 1);
	registry_notify(store_draft());
	return nnotified;
}

static void
test_many_backends_are_woken_in_groups(void **state)
{
	int group;

	world_open();
	for (uint32_t slot = 2; slot < 2 + 20; slot++)
		register_overlapping(slot, 1);
	assert_int_equal(notify_all(), 20);
	assert_int_equal(registry_due_ms(), -1);
	run_woken();

	for (uint32_t slot = 2 + 20; slot < NSLOTS; slot++)
		register_overlapping(slot, 1);
	group = notify_all();
	assert_in_range(group, 20, NSLOTS / 2);
	run_woken();
	/* those that have run queue again, behind the others */
	assert_int_equal(notify_all(), group);
	assert_false(is_woken[2]);

	/* no further write is needed, even if no backend runs any more */
	while (registry_due_ms() >= 0)
	{
		usleep(1000);
		registry_wake_due();
	}
	assert_int_equal(nnotified, NSLOTS - 2);
	for (uint32_t slot = 2; slot < NSLOTS; slot++)
		assert_true(is_woken[slot] && slots[slot].watch_from != 0);

	run_woken();
	(void) notify_all();
	registry_wake_all();
	assert_int_equal(nnotified, NSLOTS - 2);
	assert_int_equal(registry_due_ms(), -1);
	registry_fini();
	registry_init(store_draft());
	world_close();
}

static void
test_sweep_is_cut_into_slices(void **state)
{
	world_open();
	register_overlapping(2, 3000);
	generations[2]++;
	assert_true(registry_sweep());
	while (registry_sweep())
		assert_null(registry_check());
	world_close();
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_quiet_watch_is_not_woken),
		cmocka_unit_test(test_second_watch_of_a_range),
		cmocka_unit_test(test_late_reader_is_waited_for),
		cmocka_unit_test(test_compacted_start),
		cmocka_unit_test(test_permissions_end_a_watch),
		cmocka_unit_test(test_logout_costs_one_check_for_each_owner),
		cmocka_unit_test(test_much_is_cut_into_iterations),
		cmocka_unit_test(test_too_many_ranges_become_all),
		cmocka_unit_test(test_sweep),
		cmocka_unit_test(test_many_matches_wake_everybody),
		cmocka_unit_test(test_random),
		cmocka_unit_test(test_ranges_beyond_the_budget),
		cmocka_unit_test(test_largest_backend_gives_way),
		cmocka_unit_test(test_overlapping_ranges_become_all),
		cmocka_unit_test(test_many_backends_are_woken_in_groups),
		cmocka_unit_test(test_sweep_is_cut_into_slices),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
