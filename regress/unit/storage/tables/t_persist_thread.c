/*
 * t_persist_thread.c
 *    When the persist thread makes checkpoints and vacuum passes, and what it
 *    does on a full volume.  The test takes the place of apply.
 */
/* build: also tsan */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <sys/wait.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/budget.h"
#include "utils/elog.h"

/* this layer and below */
#include "storage/tables/persist.h"

/* what the tests share */
#include "disk_double.h"
#include "skip_clock.h"
#include "unit_tables.h"

#define B(s) BYTES_LITERAL(s)
/* so long that only skipped_s lets it pass */
#define INTERVAL_S 10000
#define CHECKPOINT_BYTES (64 * MIB)
#define ROW_BYTES (512 * KIB)
#define MAX_PASSES 32

#define AWAIT(condition) \
	for (int waited_ms = 0; !(condition); waited_ms++) \
	{ \
		assert_true(waited_ms < 60000); \
		usleep(1000); \
	}

/* the state at the end of a vacuum pass */
typedef struct Pass
{
	uint64_t seqno;
	int rc;
	uint64_t nrows; /* in the files, whether live or dead */
} Pass;

/* what the persist thread has reported */
static struct
{
	_Atomic uint64_t durable_index;
	_Atomic int npasses_at_checkpoint;
	_Atomic int nwarnings;
	_Atomic int npasses;
	Pass passes[MAX_PASSES];
	_Atomic bool is_held;
} seen;

/* stops the persist thread at its next read or write */
static _Atomic bool holds;
static uint64_t last_index;
static uint64_t nloaded;

/* ---- callbacks ---- */

/* PersistOptions.load: count the rows. */
static void
load(Tables *tables, const PersistMeta *meta)
{
	nloaded = table_scan(tables, TABLE_KEY, ignore_record, NULL);
}

/* PersistOptions.on_progress */
static void
on_progress(void)
{
	while ((seen.is_held = holds))
		usleep(1000);
}

/* PersistOptions.on_durable */
static void
on_durable(void *arg, uint64_t index, uint64_t term)
{
	if (index > seen.durable_index)
		seen.npasses_at_checkpoint = seen.npasses;
	seen.durable_index = index;
}

/* PersistOptions.on_vacuumed */
static void
on_vacuumed(void *arg, uint64_t seqno, int rc)
{
	Assert(seen.npasses < MAX_PASSES);
	seen.passes[seen.npasses] =
		(Pass) {seqno, rc, home_bytes("*.run") / ROW_BYTES};
	seen.npasses++;
}

/* An ElogObserver.  The only expected PANIC is for a full volume. */
static void
on_log(LogLevel level, int errnum, int64_t at_ms, const char *process,
	   const char *message)
{
	seen.nwarnings += level == LOG_LEVEL_WARNING;
	if (level == LOG_LEVEL_PANIC &&
		(errnum != ENOSPC || strstr(message, strerror(ENOSPC)) == NULL))
		abort();
}

/* ---- helpers ---- */

/* Load the tables and start the thread.  A tiny queue prevents lingering. */
static void
start(uint64_t queue_bytes)
{
	const PersistOptions options = {
		.dir = home,
		.load = load,
		.queue_bytes = queue_bytes,
		.checkpoint_bytes = CHECKPOINT_BYTES,
		.checkpoint_interval_ms = INTERVAL_S * 1000,
		.on_progress = on_progress,
		.on_durable = on_durable,
		.on_vacuumed = on_vacuumed,
	};
	PersistMeta meta;

	disk = (Disk) {0};
	memset(&seen, 0, sizeof(seen));
	persist_open_and_load(&options, &meta);
	seen.durable_index = last_index = meta.applied_index;
	buf_free(&meta.configuration);
	persist_start_thread();
}

/* End the batch with the next index. */
static void
submit(void)
{
	persist_submit(++last_index, 1, 1, 0);
}

/* Submit rows of the table "key", and ask for a checkpoint. */
static void
put_rows(uint64_t first, uint64_t n)
{
	for (uint64_t i = first; i < first + n; i++)
		persist_put(TABLE_KEY, row_key(i), zeros(ROW_BYTES));
	persist_urge_checkpoint();
	submit();
}

/* Submit a removal, in a batch that no other one can join. */
static void
remove_row(uint64_t i)
{
	persist_remove(TABLE_KEY, row_key(i));
	persist_add_work(8 * MIB);
	submit();
}

/* Wait for the nth pass, counted from 0. */
static Pass
await_pass(int nth)
{
	AWAIT(seen.npasses > nth);
	return seen.passes[nth];
}

/*
 * Has the thread decided on a checkpoint for all batches, after so many more
 * seconds?  A pass with nothing to do shows that it has considered one.
 */
static bool
is_durable_after(int seconds)
{
	const int npasses = seen.npasses;

	skipped_s += seconds;
	persist_vacuum();
	(void) await_pass(npasses);
	return seen.durable_index == last_index;
}

/* Make one row durable, fill the volume, and let the thread try another. */
static void
start_and_fill_volume(void)
{
	start(4 * ROW_BYTES);
	put_rows(0, 1);
	AWAIT(seen.durable_index == 1);
	disk.error = ENOSPC;
	disk.is_unwritable = true;
	put_rows(1, 1);
	AWAIT(seen.nwarnings > 0);
}

/* ---- checkpoints ---- */

/* The time counts from the first change, and an idle member writes nothing. */
static void
test_checkpoint_by_time(void **state)
{
	start(1);
	assert_true(is_durable_after(20 * INTERVAL_S));
	submit();
	assert_false(is_durable_after(0));
	assert_false(is_durable_after(INTERVAL_S / 2));
	submit();
	assert_false(is_durable_after(0));
	assert_true(is_durable_after(INTERVAL_S / 2));
	assert_true(is_durable_after(20 * INTERVAL_S));
	assert_int_equal(disk.nrenames, 1);
}

/* A large table waits for ten intervals, or for enough log to pay for it. */
static void
test_postponed_checkpoint(void **state)
{
	start(1);
	persist_put(TABLE_LEASE, B("large"), zeros(2 * MIB));
	submit();
	assert_false(is_durable_after(0));
	assert_true(is_durable_after(INTERVAL_S));

	persist_put(TABLE_LEASE, B("small"), zeros(1));
	submit();
	assert_false(is_durable_after(0));
	assert_false(is_durable_after(9 * INTERVAL_S));
	assert_true(is_durable_after(INTERVAL_S));

	persist_remove(TABLE_LEASE, B("small"));
	persist_add_work(200 * KIB);
	submit();
	assert_false(is_durable_after(0));
	assert_false(is_durable_after(INTERVAL_S));
	persist_add_work(100 * KIB);
	submit();
	assert_true(is_durable_after(0));

	/* the large table costs nothing while it does not change */
	persist_put(TABLE_USERS, B("small"), zeros(1));
	submit();
	assert_false(is_durable_after(0));
	assert_true(is_durable_after(INTERVAL_S));
}

/* The log, the free space and the memory each limit the changes that wait. */
static void
test_checkpoint_by_size(void **state)
{
	start(1);
	persist_add_work(CHECKPOINT_BYTES - 1);
	submit();
	assert_false(is_durable_after(0));
	submit();
	assert_true(is_durable_after(0));

	persist_add_work(MIB);
	submit();
	assert_false(is_durable_after(0));
	persist_limit_backlog(MIB);
	assert_true(is_durable_after(0));
	assert_int_equal(persist_backlog_bytes(), 0);
	persist_limit_backlog(UINT64_MAX);

	persist_put(TABLE_LEASE, B("k"), zeros(server_budget.table_change_bytes));
	submit();
	assert_true(is_durable_after(0));
}

/* ---- removals and vacuum passes ---- */

/* Removals get a third of the queue, however much the other changes take. */
static void
test_room_for_removals(void **state)
{
	const uint64_t queue_bytes = 2 * ROW_BYTES;

	start(queue_bytes);
	/* the second round uses recycled batches */
	for (uint64_t round = 0; round < 2; round++)
	{
		uint64_t before;
		uint64_t added = 0;

		holds = true;
		put_rows(round, 1);
		AWAIT(seen.is_held);
		before = persist_backlog_bytes();
		while (persist_has_room_for_removals())
		{
			assert_true(added < queue_bytes * 35 / 100);
			for (int i = 0; i < 1000; i++)
				persist_remove(TABLE_KEY, row_key(2));
			submit();
			added = persist_backlog_bytes() - before;
		}
		assert_true(added >= queue_bytes / 3);
		holds = false;
		assert_false(is_durable_after(0));
	}
}

/* Entries without changes fill the queue too, because a start replays them. */
static void
test_log_fills_queue(void **state)
{
	const size_t saved = server_budget.replay_bytes;
	int n = 0;

	server_budget.replay_bytes = 8 * BUDGET_MIB;
	start(8 * ROW_BYTES);
	holds = true;
	put_rows(0, 1);
	AWAIT(seen.is_held);
	for (; n < 100 && persist_keeps_up(); n++)
	{
		persist_add_work(BUDGET_MIB);
		submit();
	}
	holds = false;
	AWAIT(persist_keeps_up());
	server_budget.replay_bytes = saved;
	assert_int_equal(n, 9);
}

/* Only a defragmentation moves a dense run, and reports its number. */
static void
test_kinds_of_passes(void **state)
{
	uint64_t seqno;

	start(1);
	put_rows(0, 3);
	remove_row(0);
	persist_vacuum();
	assert_int_equal(await_pass(0).seqno, 0);
	assert_int_equal(await_pass(0).nrows, 3);

	disk.reports_no_room = true;
	seqno = persist_defragment();
	assert_int_equal(await_pass(1).seqno, seqno);
	assert_int_equal(await_pass(1).rc, ENOSPC);
	disk.reports_no_room = false;
	seqno = persist_defragment();
	assert_int_equal(await_pass(2).seqno, seqno);
	assert_int_equal(await_pass(2).rc, 0);
	assert_int_equal(await_pass(2).nrows, 2);

	/* a run without live rows is deleted even on a full volume */
	disk.reports_no_room = true;
	remove_row(1);
	remove_row(2);
	persist_vacuum();
	assert_int_equal(await_pass(3).seqno, 0);
	assert_int_equal(await_pass(3).nrows, 0);
}

/* A defragmentation covers the removals that were queued before it. */
static void
test_defragment_after_queue(void **state)
{
	uint64_t seqno;
	int nth = 0;

	start(8 * MIB);
	holds = true;
	put_rows(0, 4);
	AWAIT(seen.is_held);
	persist_vacuum();
	for (uint64_t i = 0; i < 3; i++)
		remove_row(i);
	seqno = persist_defragment();
	persist_vacuum();
	holds = false;
	while (await_pass(nth).seqno < seqno)
		nth++;
	assert_int_equal(await_pass(nth).nrows, 1);
}

/* Hold the first of several steps, which reports progress for the watchdog. */
static uint64_t
start_and_hold_pass(void)
{
	uint64_t seqno;

	start(1);
	put_rows(0, 8);
	AWAIT(seen.durable_index == 1);
	holds = true;
	remove_row(7);
	seqno = persist_defragment();
	AWAIT(seen.is_held);
	return seqno;
}

/* Batches do not wait for a pass, and a later request gets its own pass. */
static void
test_during_pass(void **state)
{
	const uint64_t first = start_and_hold_pass();
	uint64_t second;

	persist_urge_checkpoint();
	remove_row(0);
	second = persist_defragment();
	holds = false;
	assert_true(first < second);
	assert_int_equal(await_pass(0).seqno, first);
	assert_int_equal(await_pass(1).seqno, second);
	assert_int_equal(await_pass(1).nrows, 6);
	assert_int_equal(seen.npasses_at_checkpoint, 0);
}

/* ---- a full volume ---- */

/* One checkpoint trims the log.  More would only wear down the reserve. */
static void
test_no_timed_checkpoint(void **state)
{
	start(1);
	disk.reports_no_room = true;
	submit();
	assert_false(is_durable_after(0));
	assert_true(is_durable_after(INTERVAL_S));
	submit();
	assert_false(is_durable_after(0));
	assert_false(is_durable_after(20 * INTERVAL_S));

	/* after the log has grown, there is something to trim again */
	persist_add_work(BUDGET_MIB);
	persist_urge_checkpoint();
	submit();
	assert_true(is_durable_after(0));
	submit();
	assert_false(is_durable_after(0));
	assert_true(is_durable_after(INTERVAL_S));

	submit();
	assert_false(is_durable_after(0));
	disk.reports_no_room = false;
	assert_true(is_durable_after(INTERVAL_S));
}

/* The thread warns once and tries again, while apply continues. */
static void
test_wait_for_space(void **state)
{
	start_and_fill_volume();
	put_rows(2, 1);
	AWAIT(disk.nfailed_writes >= 2);
	assert_int_equal(seen.durable_index, 1);
	disk.is_unwritable = false;
	AWAIT(seen.durable_index == 3);
	assert_int_equal(seen.nwarnings, 1);
	assert_int_equal(persist_stop(), 0);
	start(1);
	assert_true(last_index == 3 && nloaded == 3);
}

/* A stop skips its checkpoint, and reports nothing as durable or erased. */
static void
test_stop_without_space(void **state)
{
	start_and_fill_volume();
	remove_row(0);
	(void) persist_defragment();
	assert_int_equal(persist_stop(), ENOSPC);
	assert_int_equal(seen.durable_index, 1);
	assert_true(seen.npasses == 0 || seen.passes[0].rc != 0);
	start(1);
	assert_true(last_index == 1 && nloaded == 1);
}

/* When apply would have to wait for space too, the worker ends. */
static void
test_full_queue_without_space(void **state)
{
	int status;

	if (fork() == 0)
	{
		alarm(60);
		start_and_fill_volume();
		put_rows(2, 4);
		_exit(0);
	}
	(void) wait(&status);
	start(1);
	assert_true(WIFEXITED(status) && WEXITSTATUS(status) == ELOG_EXIT_PANIC);
	assert_true(last_index == 1 && nloaded == 1);
}

/* Create empty tables. */
static int
setup(void **state)
{
	const PersistMeta meta = {
		.cluster_id = 1, .member_id = 1, .kv_revision = 1};

	persist_initialise(home, &meta, NULL, NULL);
	return 0;
}

/* Stop the thread, and delete the tables. */
static int
teardown(void **state)
{
	holds = disk.is_unwritable = false;
	(void) persist_stop();
	home_remove("*");
	skipped_s = 0;
	return 0;
}

#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)

int
main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_checkpoint_by_time),	   TEST(test_postponed_checkpoint),
		TEST(test_checkpoint_by_size),	   TEST(test_room_for_removals),
		TEST(test_log_fills_queue),		   TEST(test_kinds_of_passes),
		TEST(test_defragment_after_queue), TEST(test_during_pass),
		TEST(test_no_timed_checkpoint),	   TEST(test_wait_for_space),
		TEST(test_stop_without_space),	   TEST(test_full_queue_without_space),
	};

	server_budget.table_change_bytes = 3 * MIB;
	elog_set_observer(on_log);
	return cmocka_run_group_tests(tests, home_setup, home_teardown);
}
