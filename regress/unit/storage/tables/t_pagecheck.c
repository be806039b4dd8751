/*
 * t_pagecheck.c
 *    The check of pages accepts whatever Berkeley DB writes, also after a crash.
 *
 * A wrong refusal would keep a server from starting.  Forged pages are the
 * subject of fuzz_pages.c and recovery/forged_tables.t.  PAGECHECK_ROUNDS and
 * SEED vary the run.
 */
#include "server.h"

/* system */
#include <ftw.h>
#include <setjmp.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "storage/tables/tablecheck.h"
#include "storage/tables/tables.h"

#define OPS (&bdb_table_ops)
#define NKEYS 400

static char dir[] = "/tmp/t_pagecheck.XXXXXX";

static int
from_environment(const char *name, int otherwise)
{
	return getenv(name) != NULL ? atoi(getenv(name)) : otherwise;
}

/* Long keys that differ at their end give deep trees with long separators. */
static Bytes
make_key(TableId table, unsigned number)
{
	static const int widths[TABLE_COUNT] = {8, 1500, 4000, 4090, 20000};
	static char key[32 * 1024];
	int width = widths[table < 5 ? table : number % 5];

	return bytes_make(key, (size_t) sprintf(key, "%0*u", width, number));
}

/* Insert or remove a run of rows, in a transaction that is left open. */
static int
change(TableEnv *env, TableId table)
{
	static const size_t sizes[] = {1, 300, 300, 4200, 40000};
	static uint8_t value[40000];
	const bool removes = rand() % 2 == 0;
	const unsigned stride = 1 + (unsigned) rand() % 3;
	unsigned number = (unsigned) rand();
	int rc = OPS->txn_begin(env);

	for (int n = rand() % (NKEYS / 2); rc == 0 && n > 0; n--, number += stride)
	{
		Bytes key = make_key(table, number % NKEYS);
		size_t len = (size_t) rand() % sizes[(size_t) rand() % lengthof(sizes)];

		rc = removes ? OPS->remove(env, table, key) :
					   OPS->put(env, table, key, bytes_make(value, len));
	}
	return rc;
}

/* In a child, which ends in the middle of a transaction. */
static int
work(bool is_first)
{
	TableEnv *env;
	Buf from = {0};
	int rc = OPS->open(dir, is_first, &env);

	for (int i = 0; rc == 0 && i < 12; i++)
	{
		TableId table = (TableId) (rand() % 6);

		rc = change(env, table);
		if (rc == 0 && rand() % 4 == 0)
			rc = OPS->checkpoint(env);
		if (rc == 0)
			rc = OPS->commit(env);
		if (rc == 0 && rand() % 3 == 0)
			rc = OPS->compact(env, table, &from, &(uint64_t) {500000});
	}
	if (rc == 0)
		rc = change(env, (TableId) (rand() % 6));
	return rc == 0 && rand() % 2 == 0 ? OPS->checkpoint(env) : rc;
}

static int
remove_entry(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
	return remove(path);
}

/* tablecheck_end() ends the program if it refuses. */
static void
test_random_histories(void **state)
{
	assert_non_null(mkdtemp(dir));
	srand((unsigned) from_environment("SEED", 1));
	for (int i = 0; i < from_environment("PAGECHECK_ROUNDS", 6); i++)
	{
		TableCheck check;
		int status;
		pid_t pid;

		srand((unsigned) rand());
		if ((pid = fork()) == 0)
			_exit(work(i == 0) != 0);
		assert_int_equal(waitpid(pid, &status, 0), pid);
		assert_int_equal(status, 0);
		check = tablecheck_begin(dir, NULL);
		tablecheck_end(&check);
	}
	assert_int_equal(nftw(dir, remove_entry, 8, FTW_DEPTH | FTW_PHYS), 0);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_random_histories),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
