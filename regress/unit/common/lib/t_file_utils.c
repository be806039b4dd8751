/*
 * t_file_utils.c
 *    Whole files: the size limit, special files, links, and what a failed write
 *    leaves behind.  regress/t/tools/durable_files.t checks the syncs.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* lib and utils */
#include "lib/file_utils.h"

#define OLD BYTES_LITERAL("old")
#define NEW BYTES_LITERAL("new text")

static void
assert_contents(const char *path, Bytes wanted)
{
	Buf text = {0};

	assert_int_equal(file_read(path, FILE_NO_LIMIT, &text), 0);
	assert_true(bytes_equal(buf_bytes(&text), wanted));
	buf_free(&text);
}

static void
test_limit(void **state)
{
	Buf text = {0};

	assert_int_equal(file_create("file", OLD), 0);
	assert_int_equal(file_read("file", 2, &text), EFBIG);
	/* what the buffer already contains does not count */
	assert_int_equal(file_read("file", 3, &text), 0);
	assert_int_equal(file_read("file", 3, &text), 0);
	assert_true(bytes_equal(buf_bytes(&text), BYTES_LITERAL("oldold")));
	/* this file claims to be empty */
	assert_int_equal(file_read("/proc/self/status", 10, &text), EFBIG);
	buf_free(&text);
	assert_int_equal(unlink("file"), 0);
}

/* A pipe of any length leaves a buffer with max_bytes + 1 where it is. */
static void
test_buffer_stays(void **state)
{
	for (size_t len = 0; len <= NEW.len; len++)
	{
		uint8_t room[5];
		Buf text = {.data = room, .cap = sizeof(room)};
		int fds[2];

		assert_int_equal(pipe(fds), 0);
		assert_int_equal(file_write_all(fds[1], bytes_make(NEW.data, len)), 0);
		close(fds[1]);
		assert_int_equal(file_read_fd(fds[0], 4, &text), len > 4 ? EFBIG : 0);
		assert_ptr_equal(text.data, room);
		close(fds[0]);
	}
}

static void
test_special_files(void **state)
{
	Buf text = {0};

	assert_int_equal(mkfifo("fifo", 0600), 0);
	assert_int_equal(file_read("fifo", 10, &text), EINVAL);
	assert_int_equal(file_read("/dev/zero", FILE_NO_LIMIT, &text), EINVAL);
	assert_int_equal(file_read(".", 10, &text), EISDIR);
	assert_int_equal(file_read("missing", 10, &text), ENOENT);
	assert_int_equal(unlink("fifo"), 0);
}

static void
test_links_are_not_followed(void **state)
{
	struct stat st;

	assert_int_equal(symlink("victim", "file"), 0);
	assert_int_equal(symlink("victim", ".file.tmp"), 0);
	assert_int_equal(file_create("file", OLD), EEXIST);
	assert_int_equal(file_replace(".", "file", NEW), 0);
	assert_contents("file", NEW);
	assert_int_equal(lstat("file", &st), 0);
	assert_int_equal(st.st_mode, S_IFREG | 0600);
	assert_int_equal(access("victim", F_OK), -1);
	assert_int_equal(unlink("file"), 0);
}

static void
test_failed_write(void **state)
{
	struct rlimit before;
	int created;
	int replaced;

	assert_int_equal(file_create("file", OLD), 0);
	signal(SIGXFSZ, SIG_IGN);
	getrlimit(RLIMIT_FSIZE, &before);
	setrlimit(RLIMIT_FSIZE, &(struct rlimit) {4, before.rlim_max});
	created = file_create("other", NEW);
	replaced = file_replace(".", "file", NEW);
	setrlimit(RLIMIT_FSIZE, &before);

	assert_int_equal(created, EFBIG);
	assert_int_equal(replaced, EFBIG);
	assert_contents("file", OLD);
	assert_int_equal(access("other", F_OK), -1);
	assert_int_equal(access(".file.tmp", F_OK), -1);
	assert_int_equal(unlink("file"), 0);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_limit),
		cmocka_unit_test(test_buffer_stays),
		cmocka_unit_test(test_special_files),
		cmocka_unit_test(test_links_are_not_followed),
		cmocka_unit_test(test_failed_write),
	};
	char dir[] = "/tmp/t_file_utils.XXXXXX";
	int nfailed;

	if (mkdtemp(dir) == NULL || chdir(dir) != 0)
		return 1;
	nfailed = cmocka_run_group_tests(tests, NULL, NULL);
	(void) rmdir(dir);
	return nfailed;
}
