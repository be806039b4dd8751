/*
 * t_tables_model.c
 *    Random histories of the tables, compared with an array of rows.
 *
 * Puts, removals, vacuum steps, checkpoints, disk failures and restarts follow
 * each other in any order.  Each restart must find exactly the rows of the last
 * checkpoint.  Other tests measure what typical workloads cost.
 *
 * MODEL_SEED is the first seed, and MODEL_ROUNDS the number of histories. Those
 * with an even seed are encrypted.
 */
#include "server.h"

/* lib and utils */
#include "lib/file_utils.h"

/* this layer and below */
#include "storage/tables/tables_internal.h"

/* what the tests share */
#include "disk_double.h"
#include "unit_auth.h"
#include "unit_tables.h"

#define HISTORY_STEPS 400
/* The array has so many rows for each small table, and then those of "key". */
#define SMALL_ROWS 24
#define FIRST_KEY_ROW (TABLE_KEY * SMALL_ROWS)
#define MAX_ROWS 40000
#define MAX_VALUE_BYTES (1500 * KIB)
/* A value that is long enough begins with its id. */
#define LABEL_PREFIX "<value "
#define LABEL_FORMAT LABEL_PREFIX "%08" PRIx32 ">"
#define LABEL_BYTES 16

typedef struct Row
{
	uint32_t value_id; /* unique in a history; 0: there is no such row */
	uint32_t len;
} Row;

typedef struct Model
{
	Row rows[MAX_ROWS];
	uint32_t nrows;
	uint64_t key_bytes; /* of the keys and values in the table "key" */
	bool is_moving;		/* a pass has moved a part of a run */
} Model;

static uint64_t first_seed;
static Tables *tables;
static Model current;
static Model durable;

static Vacuum *vacuum;
static bool is_full_pass;
static bool has_lacked_room; /* at any step of the pass */
/* a byte for each value id: has the value existed since the pass began? */
static Buf may_remain;

/* how often the histories have reached the rare situations */
static struct
{
	int restart_in_move;
	int full_pass;
	int failure;
	int retry;
} reached;

/* ---- rows ---- */

/* The table of a row. */
static TableId
table_of(uint32_t i)
{
	return (TableId) size_min(i / SMALL_ROWS, TABLE_KEY);
}

/* The key of a row.  In a small table, it is a prefix of the following keys. */
static Bytes
key_of(uint32_t i)
{
	return table_of(i) == TABLE_KEY ?
			   row_key(i) :
			   zeros(1 +
					 i % SMALL_ROWS * (table_of(i) == TABLE_USERS ? 60 : 1));
}

/* The value of a row; valid until the next call. */
static Bytes
value_of(Row row)
{
	static char value[MAX_VALUE_BYTES];

	memset(value, (int) (row.value_id | 0x80), row.len);
	if (row.len >= LABEL_BYTES)
		sprintf(value, LABEL_FORMAT, row.value_id);
	return bytes_make(value, row.len);
}

/* A call must fail if and only if the disk has, and with the same errno. */
static bool
succeeded(int rc)
{
	assert_int_equal(rc,
					 disk.is_unwritable || disk.has_lost_data ? disk.error : 0);
	return rc == 0;
}

/* Give a row a new value.  In the table "key", it must be the next row. */
static void
put_row(uint32_t i, uint32_t len)
{
	current.rows[i] = (Row) {(uint32_t) may_remain.len, len};
	buf_put_u8(&may_remain, true);
	if (table_of(i) == TABLE_KEY)
	{
		assert_true(++current.nrows < MAX_ROWS);
		current.key_bytes += TABLE_KEY_BYTES + len;
	}
	(void) succeeded(
		tables_put(tables, table_of(i), key_of(i), value_of(current.rows[i])));
}

/* Remove a row, which need not exist. */
static void
remove_row(uint32_t i)
{
	if (table_of(i) == TABLE_KEY && current.rows[i].value_id != 0)
		current.key_bytes -= TABLE_KEY_BYTES + current.rows[i].len;
	current.rows[i].value_id = 0;
	(void) succeeded(tables_remove(tables, table_of(i), key_of(i)));
}

/* The first existing row from i on, or the end of the array. */
static uint32_t
next_row(uint32_t i)
{
	while (i < current.nrows && current.rows[i].value_id == 0)
		i++;
	return i;
}

/* A TableRecordFn that expects the row *arg, and advances to the next. */
static void
expect_row(void *arg, Bytes key, Bytes value)
{
	uint32_t *i = arg;

	assert_true(*i < current.nrows && bytes_equal(key, key_of(*i)));
	assert_true(bytes_equal(value, value_of(current.rows[*i])));
	*i = next_row(*i + 1);
}

/* ---- files ---- */

/* The directory must contain only what the manifest covers. */
static void
expect_no_leftovers(void)
{
	const TableSizes sizes = tables_measure(tables);

	assert_int_equal(home_count("*"),
					 1 + TABLE_SMALL_COUNT + tables->keys.nruns);
	assert_int_equal(home_bytes("*.run"),
					 sizes.file_bytes - sizes.rewritable_bytes);
}

/* After a full pass, no file has a value that was gone before the pass. */
static void
expect_values_erased(void)
{
	static Buf file;

	for (char **path = home_files("*"); *path != NULL; path++)
	{
		const char *end;

		file.len = 0;
		assert_int_equal(file_read(*path, FILE_NO_LIMIT, &file), 0);
		buf_append(&file, zeros(LABEL_BYTES).data, LABEL_BYTES);
		end = (char *) file.data + file.len;
		for (char *at = (char *) file.data;
			 (at = memchr(at, '<', (size_t) (end - at))) != NULL; at++)
		{
			uint64_t id;

			if (memcmp(at, LABEL_PREFIX, strlen(LABEL_PREFIX)) != 0 ||
				at[LABEL_BYTES - 1] != '>')
				continue;
			id = strtoull(at + strlen(LABEL_PREFIX), NULL, 16);
			if (keyring_current() != NULL || id >= may_remain.len ||
				!may_remain.data[id])
				fail_msg("%s contains value %" PRIu64, *path, id);
		}
	}
}

/* ---- the steps of a history ---- */

/* TableHooks.wait_for_space: there is room now, later, or never. */
static bool
wait_for_space(int error)
{
	assert_true(error == ENOSPC && !disk.has_lost_data);
	if (unit_random(6) == 0)
		return false;
	disk.is_unwritable = unit_random(2) == 0;
	reached.retry += !disk.is_unwritable;
	return true;
}

/* Even a failed checkpoint counts if it has renamed the manifest. */
static void
checkpoint(void)
{
	const uint64_t nrenames = disk.nrenames;
	const bool had_failed = tables->dir.rc != 0;
	const bool is_done = succeeded(tables_checkpoint(tables));
	struct stat st;

	assert_false(had_failed && disk.nrenames > nrenames);
	if (is_done || disk.nrenames > nrenames)
		durable = current;
	if (!is_done)
		return;
	expect_no_leftovers();
	for (char **path = home_files("*"); *path != NULL; path++)
	{
		if (stat(*path, &st) != 0 || st.st_mtime != 0)
			fail_msg("%s was not synced", *path);
	}
}

/* Close the tables without a checkpoint, and repair the disk. */
static int
crash(void **state)
{
	if (vacuum != NULL)
		(void) vacuum_end(vacuum);
	tables_close(tables);
	vacuum = NULL;
	tables = NULL;
	disk = (Disk) {0};
	return 0;
}

/* Crash, and compare all tables with the last checkpoint. */
static void
restart(void)
{
	static const TableHooks hooks = {.wait_for_space = wait_for_space};
	uint32_t i;

	reached.failure += tables->dir.rc != 0;
	reached.restart_in_move += durable.is_moving;
	(void) crash(NULL);
	durable.is_moving = false;
	current = durable;
	i = next_row(0);
	(void) tables_open(home, &tables);
	for (TableId table = 0; table < TABLE_COUNT; table++)
	{
		if (tables_scan(tables, table, expect_row, &i) != 0)
			fail_msg("%s", tables_error(tables));
		assert_true(i == current.nrows || table_of(i) > table);
	}
	assert_int_equal(tables_begin_writing(tables, &hooks), 0);
	expect_no_leftovers();
	/* a truncation needs no sync */
	for (char **path = home_files("*.run"); *path != NULL; path++)
		(void) utimensat(AT_FDCWD, *path, (struct timespec[2]) {0}, 0);
}

/* Append tiny, ordinary or huge rows; now and then enough to fill a run. */
static void
put_keys(void)
{
	static const uint32_t longest[] = {40, 3000, 60000, MAX_VALUE_BYTES};
	const uint32_t limit = longest[unit_random(lengthof(longest))];
	const uint64_t until = size_min(
		current.key_bytes + unit_random(unit_random(8) == 0 ? 20 * MIB : MIB),
		2 * RUN_BYTES);

	for (uint32_t n = unit_random(400); n > 0 && current.key_bytes < until; n--)
		put_row(current.nrows, unit_random(limit));
}

/* Remove a few, many or all rows of a range, which can exceed the table. */
static void
remove_keys(void)
{
	static const uint32_t percents[] = {2, 2, 30, 60, 100};
	const uint32_t percent = percents[unit_random(lengthof(percents))];
	const uint32_t n = current.nrows - FIRST_KEY_ROW + 1;
	const uint32_t from = unit_random(n);

	for (uint32_t k = unit_random(n); k > 0; k--)
	{
		if (unit_random(100) < percent)
			remove_row(FIRST_KEY_ROW + (from + k) % n);
	}
}

/* Put, replace and remove records of one small table. */
static void
change_small_table(void)
{
	const uint32_t first = unit_random(TABLE_SMALL_COUNT) * SMALL_ROWS;

	for (uint32_t n = unit_random(SMALL_ROWS); n > 0; n--)
	{
		const uint32_t i = first + unit_random(SMALL_ROWS);

		if (unit_random(3) == 0)
			remove_row(i);
		else
			put_row(i, unit_random(unit_random(8) == 0 ? 9000 : 60));
	}
}

/* Begin a pass of either kind. */
static void
begin_pass(void)
{
	is_full_pass = unit_random(2) == 0;
	has_lacked_room = false;
	vacuum = vacuum_begin(tables, is_full_pass);
	memset(may_remain.data, false, may_remain.len);
	for (uint32_t i = 0; i < current.nrows; i++)
		may_remain.data[current.rows[i].value_id] = true;
}

/* End a pass that is done.  A checkpoint follows a full one. */
static void
end_pass(void)
{
	const int rc = vacuum_end(vacuum);

	vacuum = NULL;
	assert_true(rc == 0 || (rc == ENOSPC && has_lacked_room));
	if (!is_full_pass || rc != 0)
		return;
	checkpoint();
	if (tables->dir.rc != 0)
		return;
	expect_values_erased();
	reached.full_pass++;
}

/* Take one step, which writes little more than 1 MiB and one row. */
static void
step_vacuum(void)
{
	const uint64_t written_bytes = disk.written_bytes;
	const bool may_fail = disk.fail_nth > 0;
	uint64_t dropped_bytes;

	/* dead rows need time to gather */
	if (vacuum == NULL && unit_random(4) != 0)
		return;
	if (vacuum == NULL)
		begin_pass();
	has_lacked_room |= disk.reports_no_room = unit_random(20) == 0;
	if (!succeeded(vacuum_step(vacuum, &dropped_bytes)))
		return;
	assert_true(may_fail || disk.written_bytes - written_bytes <
								1300 * KIB + MAX_VALUE_BYTES);
	current.is_moving = dropped_bytes == 0 && !vacuum_is_done(vacuum);
	if (vacuum_is_done(vacuum))
		end_pass();
}

/* Let one of the next calls of the disk fail, unless one has already. */
static void
arm_failure(void)
{
	if (tables->dir.rc != 0)
		return;
	disk.error = unit_random(3) == 0 ? EIO : ENOSPC;
	disk.fail_nth = 1 + (int) unit_random(30);
}

/* Take one random step.  A restart is likely where it is most difficult. */
static void
take_step(void)
{
	static const struct
	{
		uint32_t percent;
		void (*run)(void);
	} steps[] = {
		{18, put_keys},	   {14, remove_keys}, {10, change_small_table},
		{41, step_vacuum}, {12, checkpoint},  {3, arm_failure},
		{2, restart},
	};
	uint32_t r = unit_random(100);
	size_t i = 0;

	while (r >= steps[i].percent)
		r -= steps[i++].percent;
	steps[i].run();
	if ((tables->dir.rc != 0 || durable.is_moving) && unit_random(8) == 0)
		restart();
}

/* Start again with empty tables. */
static void
begin_history(uint64_t seed)
{
	(void) crash(NULL);
	home_remove("*");
	unit_seed(seed);
	use_encryption(seed % 2 == 0);
	memset(&current, 0, sizeof(current));
	current.nrows = FIRST_KEY_ROW;
	may_remain.len = 0;
	buf_put_u8(&may_remain, false);
	assert_int_equal(tables_create(home, &tables), 0);
	checkpoint();
	restart();
}

/* ---- cases ---- */

/* See the head of this file. */
static void
test_histories(void **state)
{
	const uint64_t nrounds = unit_number_from("MODEL_ROUNDS", 4);

	for (uint64_t seed = first_seed; seed < first_seed + nrounds; seed++)
	{
		print_message("MODEL_SEED=%" PRIu64 "\n", seed);
		begin_history(seed);
		for (int i = 0; i < HISTORY_STEPS; i++)
			take_step();
		restart();
	}
	print_message(
		"%d restarts in a move, %d full passes, %d failures, %d retries\n",
		reached.restart_in_move, reached.full_pass, reached.failure,
		reached.retry);
	assert_true(nrounds < 4 ||
				(reached.restart_in_move > 0 && reached.full_pass > 0 &&
				 reached.failure > 0 && reached.retry > 0));
}

/*
 * Overwrite 10 MB of keys six times, with frequent compactions.  So many puts
 * in a hundred go to a random key, and the others to the next one in turn.
 * Returns the bytes that were written for each hundred bytes of values.
 */
static uint64_t
run_workload(uint32_t random_percent)
{
	const uint32_t len = 10000;
	uint32_t versions[1000] = {0};
	const uint32_t nkeys = lengthof(versions);
	const uint32_t nputs = 6 * nkeys;

	begin_history(first_seed);
	for (uint32_t n = 1; n <= nputs; n++)
	{
		const uint32_t k =
			unit_random(100) < random_percent ? unit_random(nkeys) : n % nkeys;

		if (versions[k] != 0)
			remove_row(versions[k]);
		put_row(versions[k] = current.nrows, len);
		if (n % 200 != 0)
			continue;
		assert_int_equal(vacuum_all(tables, false), 0);
		checkpoint();
		assert_true(home_bytes("*") < 2 * current.key_bytes + MIB);
	}
	return 100 * disk.written_bytes / (nputs * len);
}

/* The files are at most twice the data, and a row costs at most two writes. */
static void
test_amplification(void **state)
{
	assert_in_range(run_workload(0), 100, 200);
	assert_in_range(run_workload(100), 100, 200);
	restart();
}

/* Tiny dead rows beside large live ones must not stay in the index. */
static void
test_tiny_dead_rows(void **state)
{
	begin_history(first_seed);
	put_row(current.nrows, MIB);
	for (int i = 0; i < 20000; i++)
	{
		put_row(current.nrows, 1);
		remove_row(current.nrows - 1);
	}
	assert_int_equal(vacuum_all(tables, false), 0);
	assert_int_equal(tables_measure(tables).dead_bytes, 0);
}

/* Each start begins a new run, and the pass after a start merges them. */
static void
test_many_restarts(void **state)
{
	begin_history(first_seed);
	for (int i = 0; i < 60; i++)
	{
		assert_int_equal(vacuum_all(tables, false), 0);
		put_row(current.nrows, unit_random(60000));
		checkpoint();
		assert_in_range(home_count("*.run"), 1, 8 + home_bytes("*.run") / MIB);
		restart();
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_teardown(test_histories, crash),
		cmocka_unit_test_teardown(test_amplification, crash),
		cmocka_unit_test_teardown(test_tiny_dead_rows, crash),
		cmocka_unit_test_teardown(test_many_restarts, crash),
	};

	first_seed = unit_number_from("MODEL_SEED", 1);
	return cmocka_run_group_tests(tests, home_setup, home_teardown);
}
