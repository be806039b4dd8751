/*
 * t_tables.c
 *    The tables against wrong calls, damaged and forged files, and failed reads
 *    and allocations.  t_tables_model.c covers their ordinary use.
 */
#include "server.h"

/* system */
#include <endian.h>
#include <setjmp.h>
#include <stdarg.h>
#include <sys/wait.h>

/* libraries */
#include <cmocka.h>
#include <isa-l/crc.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/budget.h"
#include "utils/elog.h"

/* what the tests share */
#include "disk_double.h"
#include "unit_tables.h"

#define B(s) BYTES_LITERAL(s)
/* what load() returns for the tables of create() */
#define SAMPLE "0123AB"
#define FORGED "no key of this directory's keyring authenticates it"
/* see block.c and manifest.c */
#define HEADER_BYTES 8
#define MAGIC_BYTES 8

/* a file of the tables, with its original contents */
typedef struct File
{
	char path[128];
	uint8_t data[16 * KIB];
	size_t len;
} File;

/* the nth read from now fails; 0: none */
static int reads_left;

/* Replaces the function of the C library. */
ssize_t
pread(int fd, void *data, size_t n, off_t offset)
{
	if (reads_left == 0 || --reads_left > 0)
		return syscall(SYS_pread64, fd, data, n, offset);
	errno = EIO;
	return -1;
}

/* ---- helpers ---- */

/* Create tables with two roles, and with two runs of two blocks each. */
static void
create(bool is_encrypted)
{
	Tables *tables;

	home_remove("*");
	use_encryption(is_encrypted);
	(void) tables_create(home, &tables);
	(void) tables_put(tables, TABLE_ROLES, B("a"), B("A"));
	(void) tables_put(tables, TABLE_ROLES, B("b"), B("B"));
	checkpoint_and_close(tables);
	for (size_t i = 0; i < 4; i += 2)
	{
		tables = open_for_writing();
		for (size_t k = i; k < i + 2; k++)
		{
			(void) tables_put(tables, TABLE_KEY, row_key(k),
							  bytes_make(&SAMPLE[k], 1));
			assert_int_equal(tables_checkpoint(tables), 0);
		}
		tables_close(tables);
	}
}

/* A TableRecordFn that appends the value to a string. */
static void
append_value(void *arg, Bytes key, Bytes value)
{
	strncat(arg, (const char *) value.data, value.len);
}

/* The values of all keys and roles, or the error. */
static const char *
load(const char *dir)
{
	static char text[512];
	Tables *tables;

	text[0] = '\0';
	(void) tables_open(dir, &tables);
	(void) tables_scan(tables, TABLE_KEY, append_value, text);
	if (tables_scan(tables, TABLE_ROLES, append_value, text) != 0)
		snprintf(text, sizeof(text), "%s", tables_error(tables));
	tables_close(tables);
	return text;
}

/* Read the nth file that matches the pattern. */
static File
read_file(const char *pattern, int nth)
{
	File file;
	int fd;

	snprintf(file.path, sizeof(file.path), "%s", home_files(pattern)[nth]);
	fd = open(file.path, O_RDONLY);
	file.len = (size_t) read(fd, file.data, sizeof(file.data));
	assert_true(file.len < sizeof(file.data));
	close(fd);
	return file;
}

/* Give a file the contents of another, or its own original ones. */
static void
write_file(const File *file, const File *contents)
{
	(void) unlink(file->path);
	assert_int_equal(
		file_create(file->path, bytes_make(contents->data, contents->len)), 0);
}

/* With these contents, the file is rejected by name.  Then restore it. */
static void
expect_rejected(const File *file, const File *contents, const char *reason)
{
	const char *text;

	write_file(file, contents);
	text = load(home);
	if (strstr(text, file->path) == NULL || strstr(text, reason) == NULL)
		fail_msg("expected \"%s\" for %s, but got: %s", reason, file->path,
				 text);
	write_file(file, file);
}

/* Correct the checksums of a run or the manifest, as an attacker would. */
static void
fix_checksums(File *file)
{
	const char *id = strchr(strrchr(file->path, '/'), '.');
	uint64_t context[3] = {0, id ? htobe64(strtoull(id + 1, NULL, 16)) : 0};
	uint32_t header[2];

	memcpy(context, "tblblock", sizeof(context[0]));
	for (size_t at = id ? 0 : MAGIC_BYTES; at < file->len;
		 at += HEADER_BYTES + be32toh(header[0]))
	{
		context[2] = htobe64(at);
		memcpy(header, file->data + at, HEADER_BYTES);
		header[1] = htobe32(~crc32_iscsi(
			file->data + at + HEADER_BYTES, (int) be32toh(header[0]),
			crc32_iscsi((uint8_t *) context, sizeof(context), UINT32_MAX)));
		memcpy(file->data + at, header, HEADER_BYTES);
	}
}

/* ---- cases ---- */

/* Tables are private, and are neither overwritten nor created by accident. */
static void
test_open_mistakes(void **state)
{
	const mode_t mask = umask(0);
	Tables *tables;
	struct stat st;

	create(false);
	umask(mask);
	assert_int_equal(tables_create(home, &tables), EEXIST);
	assert_int_equal(tables_checkpoint(tables), EEXIST);
	tables_close(tables);
	assert_string_equal(load(home), SAMPLE);
	for (char **path = home_files("*"); *path != NULL; path++)
		assert_true(stat(*path, &st) == 0 && (st.st_mode & 0777) == 0600);

	home_remove("*");
	assert_non_null(strstr(load(home), "manifest\" is missing"));
	assert_int_equal(home_count("*"), 0);
}

/* A snapshot can contain any keys, but the table needs ascending ones. */
static void
test_wrong_keys(void **state)
{
	const Bytes keys[] = {zeros(TABLE_KEY_BYTES), row_key(3), B("short"),
						  B("thirteen long")};

	create(false);
	for (size_t i = 0; i < lengthof(keys); i++)
	{
		Tables *tables = open_for_writing();

		assert_int_equal(tables_remove(tables, TABLE_KEY, keys[i]), 0);
		assert_int_equal(tables_put(tables, TABLE_KEY, keys[i], B("")), EINVAL);
		assert_int_equal(tables_checkpoint(tables), EINVAL);
		tables_close(tables);
	}
	assert_string_equal(load(home), SAMPLE);
}

/* Filling a small table takes neither unlimited memory nor quadratic time. */
static void
test_fill(void **state)
{
	const size_t saved = server_budget.table_change_bytes;
	Tables *tables;

	create(false);
	tables = open_for_writing();
	server_budget.table_change_bytes = KIB;
	disk.nrenames = 0;
	for (uint64_t i = 0; i < 2000; i++)
		(void) tables_fill(tables, TABLE_LEASE, row_key(i), zeros(300));
	server_budget.table_change_bytes = saved;
	checkpoint_and_close(tables);
	assert_in_range(disk.nrenames, 5, 30);
	tables = open_for_writing();
	assert_int_equal(table_scan(tables, TABLE_LEASE, ignore_record, NULL),
					 2000);
	tables_close(tables);
}

/* A flipped bit or a truncation is noticed anywhere in any kind of file. */
static void
test_damage(void **state)
{
	static const char *const patterns[] = {"manifest", "*.run", "authRoles.*"};

	for (size_t i = 0; i < 2 * lengthof(patterns); i++)
	{
		File file;

		create(i % 2 == 1);
		file = read_file(patterns[i / 2], 0);
		for (size_t at = 0; at < file.len; at += 1 + at / 32)
		{
			File damaged = file;

			damaged.data[at] ^= (uint8_t) (1 << at % 8);
			expect_rejected(&file, &damaged, "is damaged");
			damaged.len = at;
			expect_rejected(&file, &damaged, "is damaged");
		}
		assert_string_equal(load(home), SAMPLE);
	}
}

/* A pass skips a damaged run, and a checkpoint does not copy damage. */
static void
test_damage_while_open(void **state)
{
	Tables *tables;
	File file;
	File damaged;

	create(false);
	tables = open_for_writing();
	damaged = file = read_file("*.run", 0);
	damaged.data[file.len - 1] ^= 1;
	write_file(&file, &damaged);
	(void) tables_remove(tables, TABLE_KEY, row_key(0));
	(void) tables_remove(tables, TABLE_KEY, row_key(2));
	assert_int_equal(vacuum_all(tables, true), TABLES_DAMAGED);
	assert_int_equal(tables_checkpoint(tables), 0);
	write_file(&file, &file);

	damaged = file = read_file("authRoles.*", 0);
	*(uint8_t *) memrchr(damaged.data, 'A', file.len) = 'X';
	write_file(&file, &damaged);
	(void) tables_remove(tables, TABLE_ROLES, B("b"));
	assert_int_equal(tables_checkpoint(tables), TABLES_DAMAGED);
	tables_close(tables);
	write_file(&file, &file);
	assert_string_equal(load(home), "13AB");
}

/* Change each byte in a range of a file, and correct the checksums. */
static void
expect_authenticated(const File *file, size_t from, size_t to)
{
	for (size_t at = from; at < to; at++)
	{
		File forged = *file;

		forged.data[at] ^= 1;
		fix_checksums(&forged);
		expect_rejected(file, &forged, FORGED);
	}
}

/* An encrypted block cannot be changed, or moved within or between runs. */
static void
test_forged_blocks(void **state)
{
	File file;
	File forged;

	create(true);
	file = read_file("manifest", 0);
	expect_authenticated(&file, MAGIC_BYTES + HEADER_BYTES, file.len);
	forged = file = read_file("*.run", 0);
	expect_authenticated(&file, HEADER_BYTES, file.len / 2);

	memcpy(forged.data, file.data + file.len / 2, file.len / 2);
	fix_checksums(&forged);
	expect_rejected(&file, &forged, FORGED);

	forged = read_file("*.run", 1);
	strcpy(forged.path, file.path);
	fix_checksums(&forged);
	expect_rejected(&file, &forged, FORGED);
	assert_string_equal(load(home), SAMPLE);
}

/* An older file cannot revive a role, nor can another table's remove one. */
static void
test_exchanged_tables(void **state)
{
	Tables *tables;
	File file;
	File other;

	create(true);
	other = read_file("authRoles.*", 0);
	tables = open_for_writing();
	(void) tables_remove(tables, TABLE_ROLES, B("a"));
	checkpoint_and_close(tables);
	file = read_file("authRoles.*", 0);
	expect_rejected(&file, &other, "wrong checksum");
	other = read_file("authUsers.*", 0);
	expect_rejected(&file, &other, "wrong checksum");
	assert_string_equal(load(home), "0123B");
}

/* Plaintext is accepted only in a conversion, and ciphertext with its key. */
static void
test_wrong_keyring(void **state)
{
	create(false);
	use_encryption(true);
	assert_non_null(strstr(load(home), "it is not encrypted"));
	keyring_set_converting(true);
	assert_string_equal(load(home), SAMPLE);
	keyring_set_converting(false);

	create(true);
	use_encryption(true);
	assert_non_null(strstr(load(home), FORGED));
	use_encryption(false);
	assert_non_null(strstr(load(home), "there is no keyring"));
}

/* A copy needs no older key, and does not make a forged file valid. */
static void
test_copy(void **state)
{
	char copy[64];
	Tables *tables;
	File file;
	File forged;

	create(true);
	assert_true(keyring_add_new_key());
	tables = open_for_writing();
	(void) tables_put(tables, TABLE_ROLES, B("c"), B("C"));
	(void) tables_remove(tables, TABLE_KEY, row_key(1));
	checkpoint_and_close(tables);
	snprintf(copy, sizeof(copy), "%s/copy", home);
	assert_int_equal(mkdir(copy, 0700), 0);

	forged = file = read_file("*.run", 0);
	forged.data[file.len - 1] ^= 1;
	fix_checksums(&forged);
	write_file(&file, &forged);
	(void) tables_create(copy, &tables);
	assert_int_equal(tables_copy(tables, home), TABLES_DAMAGED);
	tables_close(tables);

	write_file(&file, &file);
	(void) tables_create(copy, &tables);
	assert_int_equal(tables_copy(tables, home), 0);
	tables_close(tables);
	keyring_drop_older();
	assert_string_equal(load(copy), "023ABC");
	home_remove("copy/*");
}

/* A failed read is never taken for the end of a table. */
static void
test_failed_read(void **state)
{
	int nth = 0;

	create(false);
	while (reads_left == 0)
	{
		const char *text;

		reads_left = ++nth;
		text = load(home);
		/* Berkeley DB tries again */
		if (strstr(text, strerror(EIO)) == NULL)
			assert_string_equal(text, SAMPLE);
	}
	reads_left = 0;
	assert_true(nth > 10);
}

#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)

/* those of the executable go before libc's, also for the library */
extern void *__libc_malloc(size_t size);
extern void *__libc_calloc(size_t n, size_t size);
extern void *__libc_realloc(void *old, size_t size);

static int allocations_left; /* 0: not counted */

static bool
allocation_fails(void)
{
	return allocations_left > 0 && --allocations_left == 0;
}

void *
malloc(size_t size)
{
	return allocation_fails() ? NULL : __libc_malloc(size);
}

void *
calloc(size_t n, size_t size)
{
	return allocation_fails() ? NULL : __libc_calloc(n, size);
}

void *
realloc(void *old, size_t size)
{
	return allocation_fails() ? NULL : __libc_realloc(old, size);
}

/* In a child: rewrite the roles.  Exits with 0 if no allocation has failed. */
static void
write_without_memory(int nth)
{
	Tables *tables;

	elog_set_fd(open("/dev/null", O_WRONLY));
	allocations_left = nth;
	tables = open_for_writing();
	(void) tables_put(tables, TABLE_ROLES, B("a"), B("A"));
	checkpoint_and_close(tables);
	_exit(allocations_left > 0 ? 0 : ELOG_EXIT_FATAL);
}

/* A failed allocation causes neither a signal nor a loss of rows. */
static void
test_failed_allocation(void **state)
{
	int nth = 0;
	int status;

	create(false);
	do
	{
		nth++;
		if (fork() == 0)
			write_without_memory(nth);
		assert_true(wait(&status) > 0 && WIFEXITED(status));
		assert_in_range(WEXITSTATUS(status), 0, ELOG_EXIT_FATAL);
		assert_string_equal(load(home), SAMPLE);
	} while (status != 0);
	assert_true(nth > 50);
}
#else
/* The sanitizers have their own allocator. */
static void
test_failed_allocation(void **state)
{
	skip();
}
#endif

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_open_mistakes),
		cmocka_unit_test(test_wrong_keys),
		cmocka_unit_test(test_fill),
		cmocka_unit_test(test_damage),
		cmocka_unit_test(test_damage_while_open),
		cmocka_unit_test(test_forged_blocks),
		cmocka_unit_test(test_exchanged_tables),
		cmocka_unit_test(test_wrong_keyring),
		cmocka_unit_test(test_copy),
		cmocka_unit_test(test_failed_read),
		cmocka_unit_test(test_failed_allocation),
	};

	return cmocka_run_group_tests(tests, home_setup, home_teardown);
}
