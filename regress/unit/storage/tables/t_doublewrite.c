/*
 * t_doublewrite.c
 *    Pages that were torn by an end in the middle of writing them are put
 *    right; a batch that is not whole is not believed; after an error no
 *    checkpoint succeeds; what was thrown out of the cache is read back.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "state/mvcc/kvrecord.h"
#include "storage/tables/doublewrite.h"
#include "storage/tables/tables.h"

#define OPS (&bdb_table_ops)
#define NKEYS 5000
#define VALUE "some value of some length"

static char dir[] = "/tmp/t_doublewrite.XXXXXX";
static char home[64]; /* of the environment */

/* ---- helpers ---- */

static TableEnv *
new_env(void)
{
	DIR *d = opendir(home);
	struct dirent *entry;
	TableEnv *env;

	if (d != NULL)
	{
		while ((entry = readdir(d)) != NULL)
			unlinkat(dirfd(d), entry->d_name, 0);
		closedir(d);
	}
	assert_int_equal(OPS->open(home, true, &env), 0);
	return env;
}

static void
put_keys(TableEnv *env, int from, int n, Bytes value)
{
	assert_int_equal(OPS->txn_begin(env), 0);
	for (int i = from; i < from + n; i++)
	{
		uint8_t key[KVRECORD_KEY_BYTES];

		kvrecord_key(i, 0, key);
		assert_int_equal(
			OPS->put(env, TABLE_KEY, bytes_make(key, sizeof(key)), value), 0);
	}
	assert_int_equal(OPS->commit(env), 0);
}

static bool
count_record(void *arg, Bytes key, Bytes value)
{
	++*(int *) arg;
	return true;
}

static int
count_keys(TableEnv *env)
{
	int n = 0;

	assert_int_equal(OPS->scan(env, TABLE_KEY, count_record, &n), 0);
	return n;
}

static Buf
read_batch(void)
{
	char path[128];
	Buf batch;
	ssize_t n;
	int fd;

	snprintf(path, sizeof(path), "%s/%s", home, DOUBLEWRITE_NAME);
	fd = open(path, O_RDONLY);
	assert_true(fd >= 0);
	buf_init(&batch, NULL);
	n = read(fd, buf_reserve(&batch, 8 * 1024 * 1024), 8 * 1024 * 1024);
	assert_true(n > 0);
	batch.len = (size_t) n;
	close(fd);
	return batch;
}

static bool
count_page(void *arg, Bytes name, uint64_t offset, Bytes page)
{
	assert_true(page.len == 16384 || page.len == DOUBLEWRITE_SUMMARY_BYTES);
	assert_int_equal(offset % 16384, 0);
	*(int *) arg += page.len == 16384;
	return true;
}

/* A process dies at the point, in a checkpoint with changed and new pages. */
static void
die_at(const char *point)
{
	char list[128];
	pid_t pid = fork();
	int status;

	if (pid == 0)
	{
		TableEnv *env = new_env();

		put_keys(env, 1, NKEYS,
				 BYTES_LITERAL("the earlier value, of more length"));
		if (OPS->checkpoint(env) != 0)
			_exit(1);
		put_keys(env, 1, 2 * NKEYS, BYTES_LITERAL(VALUE));
		snprintf(list, sizeof(list), "%s=kill", point);
		setenv("CLAVIGER_INJECT", list, 1);
		injection_reload();
		(void) OPS->checkpoint(env);
		_exit(0);
	}
	waitpid(pid, &status, 0);
	assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
}

/* One half of the page is garbage.  A new page gets either half. */
static bool
tear(void *arg, Bytes name, uint64_t offset, Bytes page)
{
	uint8_t half[16384 / 2];
	char path[192];
	int fd;

	snprintf(path, sizeof(path), "%s/%.*s", home, (int) name.len,
			 (const char *) name.data);
	fd = open(path, O_WRONLY);
	assert_true(fd >= 0);
	memset(half, 'x', sizeof(half));
	if (page.len == DOUBLEWRITE_SUMMARY_BYTES)
		offset += (size_t) (++*(int *) arg % 2) * sizeof(half);
	assert_int_equal(pwrite(fd, half, sizeof(half), (off_t) offset),
					 sizeof(half));
	close(fd);
	return true;
}

/* All pages of a batch are torn.  Returns how many of them were new. */
static int
die_with_torn_pages(void)
{
	Buf batch;
	int nnew = 0;

	die_at("doublewrite-after-sync");
	batch = read_batch();
	assert_true(doublewrite_decode(buf_bytes(&batch), tear, &nnew));
	buf_free(&batch);
	return nnew;
}

/* ---- cases ---- */

static void
test_torn_pages(void **state)
{
	TableEnv *env;

	assert_true(die_with_torn_pages() > 10);

	assert_int_equal(OPS->open(home, false, &env), 0);
	assert_int_equal(count_keys(env), 2 * NKEYS);
	OPS->close(env);
}

/* The same disk without the batch: what it is there for. */
static void
test_torn_pages_without(void **state)
{
	TableEnv *env;
	char path[128];
	pid_t pid;
	int status;

	(void) die_with_torn_pages();
	snprintf(path, sizeof(path), "%s/%s", home, DOUBLEWRITE_NAME);
	assert_int_equal(unlink(path), 0);

	/* the library keeps what it could not open until the process ends */
	pid = fork();
	if (pid == 0)
		_exit(OPS->open(home, false, &env) != 0 ? 0 : 1);
	waitpid(pid, &status, 0);
	assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 0);
}

static void
test_ends_anywhere(void **state)
{
	static const char *const points[] = {
		"doublewrite-before-batch",	 "doublewrite-before-sync",
		"doublewrite-after-sync",	 "doublewrite-page-placed",
		"doublewrite-page-placed@9", "doublewrite-placed",
	};

	for (size_t i = 0; i < lengthof(points); i++)
	{
		TableEnv *env;

		die_at(points[i]);
		assert_int_equal(OPS->open(home, false, &env), 0);
		assert_int_equal(count_keys(env), 2 * NKEYS);
		OPS->close(env);
	}
}

/* A complete new page may be all that is left of its records. */
static void
test_complete_new_pages_stay(void **state)
{
	TableEnv *env;
	uint64_t blank_reads = doublewrite_blank_reads();

	die_at("doublewrite-placed");
	assert_int_equal(OPS->open(home, false, &env), 0);
	assert_int_equal(count_keys(env), 2 * NKEYS);
	assert_int_equal(doublewrite_blank_reads(), blank_reads);
	OPS->close(env);
}

/* A start that fails must leave the only good copies of torn pages. */
static void
test_failed_start_keeps_the_batch(void **state)
{
	char path[128];
	char away[128];
	TableEnv *env;

	(void) die_with_torn_pages();
	snprintf(path, sizeof(path), "%s/key.db", home);
	snprintf(away, sizeof(away), "%s/away", home);
	assert_true(rename(path, away) == 0 && symlink(away, path) == 0);
	assert_int_equal(OPS->open(home, false, &env), ELOOP);
	assert_int_equal(rename(away, path), 0);
	assert_int_equal(OPS->open(home, false, &env), 0);
	assert_int_equal(count_keys(env), 2 * NKEYS);
	OPS->close(env);
}

/* Otherwise a start would need free space, to fill the file with zeros. */
static void
test_log_has_no_holes(void **state)
{
	TableEnv *env = new_env();
	char path[128];
	struct stat st;

	snprintf(path, sizeof(path), "%s/log.0000000001", home);
	assert_int_equal(stat(path, &st), 0);
	assert_true(st.st_size > 0 && st.st_blocks * 512 >= st.st_size);
	OPS->close(env);
}

static void
test_decode(void **state)
{
	Buf batch;
	int npages = 0;
	int n = 0;
	uint8_t nothing[64] = {0};

	die_at("doublewrite-after-sync");
	batch = read_batch();
	assert_true(doublewrite_decode(buf_bytes(&batch), count_page, &npages));
	assert_true(npages > 10);
	/* a header and nothing, half of it, one bit that is another */
	assert_false(doublewrite_decode(BYTES_EMPTY, count_page, &n));
	assert_false(doublewrite_decode(bytes_make(nothing, sizeof(nothing)),
									count_page, &n));
	for (size_t len = 1; len < (size_t) npages * 16384; len += 4111)
		assert_false(
			doublewrite_decode(bytes_make(batch.data, len), count_page, &n));
	for (size_t at = 0; at < (size_t) npages * 16384; at += 4111)
	{
		batch.data[at] ^= 4;
		assert_false(doublewrite_decode(buf_bytes(&batch), count_page, &n));
		batch.data[at] ^= 4;
	}
	assert_int_equal(n, 0);
	buf_free(&batch);
}

/* An orderly end invalidates the batch, which would hide damage of the disk. */
static void
test_invalid_at_end(void **state)
{
	TableEnv *env = new_env();
	Buf batch;
	int n = 0;

	put_keys(env, 1, NKEYS, BYTES_LITERAL(VALUE));
	assert_int_equal(OPS->checkpoint(env), 0);
	batch = read_batch();
	assert_true(doublewrite_decode(buf_bytes(&batch), count_page, &n));
	buf_free(&batch);
	OPS->close(env);
	batch = read_batch();
	assert_false(doublewrite_decode(buf_bytes(&batch), count_page, &n));
	buf_free(&batch);
}

/* A sync that failed once must not be believed when it is tried again. */
static void
test_error_stays(void **state)
{
	static const char *const points[] = {
		"doublewrite-before-batch",
		"doublewrite-before-sync",
		"doublewrite-page-placed",
		"doublewrite-placed",
	};

	for (size_t i = 0; i < lengthof(points); i++)
	{
		TableEnv *env = new_env();
		char list[128];
		pid_t pid;
		int status;

		OPS->close(env);
		/* the library keeps what failed until the process ends */
		pid = fork();
		if (pid == 0)
		{
			if (OPS->open(home, false, &env) != 0)
				_exit(1);
			put_keys(env, 1, NKEYS, BYTES_LITERAL(VALUE));
			snprintf(list, sizeof(list), "%s@1=error:5", points[i]);
			setenv("CLAVIGER_INJECT", list, 1);
			injection_reload();
			if (OPS->checkpoint(env) == 0)
				_exit(2);
			_exit(OPS->checkpoint(env) == 0 ? 3 : 0);
		}
		waitpid(pid, &status, 0);
		assert_true(WIFEXITED(status));
		assert_int_equal(WEXITSTATUS(status), 0);
		assert_int_equal(OPS->open(home, false, &env), 0);
		OPS->close(env);
	}
}

/* More than the cache holds, without a checkpoint. */
static void
test_read_back(void **state)
{
	TableEnv *env = new_env();
	Buf value;

	buf_init(&value, NULL);
	memset(buf_reserve(&value, 5000), 'v', 5000);
	value.len = 5000;
	for (int i = 0; i < 20; i++)
		put_keys(env, 1 + i * 1000, 1000, buf_bytes(&value));
	assert_int_equal(count_keys(env), 20000);
	/* and over themselves, while some of it is not in its place yet */
	for (int i = 0; i < 20; i += 3)
		put_keys(env, 1 + i * 1000, 1000, buf_bytes(&value));
	assert_int_equal(count_keys(env), 20000);
	assert_int_equal(OPS->checkpoint(env), 0);
	OPS->close(env);
	assert_int_equal(OPS->open(home, false, &env), 0);
	assert_int_equal(count_keys(env), 20000);
	OPS->close(env);
	buf_free(&value);
}

/*
 * Zero a page of a table whose keys from `from` on were put after the
 * checkpoint, so that recovery reads their pages.  Expect so many records
 * after recovery; -1: the scan must fail.
 */
static void
expect_with_zeros(int page, int from, int expected)
{
	static const uint8_t zeros[16384];
	TableEnv *env = new_env();
	char path[128];
	int n = 0;
	int fd;
	int status;

	put_keys(env, 1, 1000, BYTES_LITERAL(VALUE));
	assert_int_equal(OPS->checkpoint(env), 0);
	put_keys(env, from, 1000, BYTES_LITERAL("new"));
	OPS->close(env);
	snprintf(path, sizeof(path), "%s/key.db", home);
	fd = open(path, O_WRONLY);
	assert_true(pwrite(fd, zeros, sizeof(zeros), page * 16384) > 0);
	close(fd);
	/* in a child, because the library frees nothing after a damaged page */
	if (fork() == 0)
	{
		alarm(60);
		if (OPS->open(home, false, &env) == 0 &&
			OPS->scan(env, TABLE_KEY, count_record, &n) != 0)
			n = -1;
		_exit(n == expected ? 0 : 1);
	}
	assert_true(wait(&status) > 0);
	assert_int_equal(status, 0);
}

/* At the checkpoint, page 1 is the root and pages 2 to 4 are the leaves. */
static void
test_zeros_before_recovery(void **state)
{
	expect_with_zeros(3, 1, -1);
	expect_with_zeros(1, 1001, -1);
	expect_with_zeros(4, 1001, -1);
	/* the library would search for the first leaf for ever */
	expect_with_zeros(2, 1, -1);
	/* a newer page may never have been written, and recovery rebuilds it */
	expect_with_zeros(5, 1001, 2000);
}

static int
setup(void **state)
{
	if (mkdtemp(dir) == NULL)
		return -1;
	snprintf(home, sizeof(home), "%s/db", dir);
	elog_set_fd(memfd_create("log", MFD_CLOEXEC));
	return 0;
}

static int
teardown(void **state)
{
	DIR *d = opendir(home);
	struct dirent *entry;

	while (d != NULL && (entry = readdir(d)) != NULL)
		unlinkat(dirfd(d), entry->d_name, 0);
	closedir(d);
	rmdir(home);
	return rmdir(dir);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_torn_pages),
		cmocka_unit_test(test_torn_pages_without),
		cmocka_unit_test(test_ends_anywhere),
		cmocka_unit_test(test_failed_start_keeps_the_batch),
		cmocka_unit_test(test_log_has_no_holes),
		cmocka_unit_test(test_complete_new_pages_stay),
		cmocka_unit_test(test_decode),
		cmocka_unit_test(test_invalid_at_end),
		cmocka_unit_test(test_error_stays),
		cmocka_unit_test(test_read_back),
		cmocka_unit_test(test_zeros_before_recovery),
	};

	return cmocka_run_group_tests(tests, setup, teardown);
}
