/*
 * t_encrypted.c
 *    Encrypted tables, and an attacker who changes their rows with Berkeley DB,
 *    so that all checksums are right.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <ftw.h>
#include <setjmp.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "storage/encryption/keyring.h"
#include "storage/tables/bulk.h"
#include "storage/tables/pagecheck.h"

#define B(s) BYTES_LITERAL(s)
#define ROW "revision:sub"
#define CHUNK(n) B(ROW "\0\0\0" n)
#define PAGE_BYTES 16384
#define RAW (&bdb_table_ops)
#define HEX_16 "0123456789abcdef"
#define DIFFERS "a row has been removed, added or replaced"
#define FORGED "a record is not authentic"
#define NO_DIGEST \
	"they are not encrypted with a key of this directory's keyring"

static char dir[] = "/tmp/t_encrypted.XXXXXX";
static char home[64];
static char copy[64];

/* An empty value removes the row. */
static void
change(const TableOps *ops, TableId table, Bytes key, Bytes value)
{
	TableEnv *env;

	assert_int_equal(ops->open(home, false, &env), 0);
	assert_int_equal(ops->txn_begin(env), 0);
	assert_int_equal(value.len > 0 ? ops->put(env, table, key, value) :
									 ops->remove(env, table, key),
					 0);
	assert_int_equal(ops->commit(env), 0);
	assert_int_equal(ops->checkpoint(env), 0);
	ops->close(env);
}

/* The bytes of a row on disk; the caller frees them. */
static Buf
stored(TableId table, Bytes key)
{
	Buf row = {0};
	TableEnv *env;
	bool found;

	assert_int_equal(RAW->open(home, false, &env), 0);
	assert_int_equal(RAW->get(env, table, key, &row, &found), 0);
	assert_true(found);
	RAW->close(env);
	return row;
}

static bool
append_value(void *arg, Bytes key, Bytes value)
{
	strncat(arg, (const char *) value.data, value.len);
	return true;
}

/* What a start reads of all tables, or its error. */
static const char *
load(const char *path)
{
	static char text[256];
	const TableOps *ops = tables_ops();
	TableEnv *env;
	int rc = ops->open(path, false, &env);

	text[0] = '\0';
	for (TableId table = 0; rc == 0 && table < TABLE_COUNT; table++)
		rc = ops->scan(env, table, append_value, text);
	ops->close(env);
	return rc == 0 ? text : ops->text(NULL, rc);
}

static int
remove_entry(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
	return remove(path);
}

/* The roles a and b, after a transaction that was aborted. */
static int
setup(void **state)
{
	char error[128];
	const TableOps *ops;
	TableEnv *env;

	strcpy(dir + strlen(dir) - 6, "XXXXXX");
	assert_non_null(mkdtemp(dir));
	snprintf(home, sizeof(home), "%s/tables", dir);
	snprintf(copy, sizeof(copy), "%s/copy", dir);
	keyring_clear();
	assert_true(
		keywrap_add_keys(B(HEX_16 HEX_16 HEX_16 HEX_16), error, sizeof(error)));
	assert_true(keyring_add_new_key());
	ops = tables_ops();
	assert_int_equal(ops->open(home, true, &env), 0);
	assert_int_equal(ops->txn_begin(env), 0);
	assert_int_equal(ops->put(env, TABLE_ROLES, B("c"), B("C")), 0);
	ops->abort(env);
	assert_int_equal(ops->txn_begin(env), 0);
	assert_int_equal(ops->put(env, TABLE_ROLES, B("a"), B("first")), 0);
	assert_int_equal(ops->put(env, TABLE_ROLES, B("a"), B("A")), 0);
	assert_int_equal(ops->put(env, TABLE_ROLES, B("b"), B("B")), 0);
	assert_int_equal(ops->remove(env, TABLE_ROLES, B("none")), 0);
	assert_int_equal(ops->commit(env), 0);
	assert_int_equal(ops->checkpoint(env), 0);
	ops->close(env);
	assert_string_equal(load(home), "AB");
	return 0;
}

static int
teardown(void **state)
{
	return nftw(dir, remove_entry, 8, FTW_DEPTH | FTW_PHYS);
}

static void
test_flipped(void **state)
{
	Buf a = stored(TABLE_ROLES, B("a"));

	a.data[a.len - XAES_TAG_BYTES - 1] ^= 1;
	change(RAW, TABLE_ROLES, B("a"), buf_bytes(&a));
	assert_string_equal(load(home), FORGED);
	buf_free(&a);
}

/* Write a page of the table of roles, with a correct checksum. */
static void
write_page(int fd, uint32_t number, const uint8_t *contents)
{
	const size_t sum_offset = number == 0 ? 492 : 28;
	uint8_t page[PAGE_BYTES];
	uint32_t sum = 0;

	memcpy(page, contents, sizeof(page));
	memset(page + sum_offset, 0, sizeof(sum));
	for (size_t i = 0; i < (number == 0 ? 512 : sizeof(page)); i++)
		sum = sum * 33 + page[i];
	memcpy(page + sum_offset, &sum, sizeof(sum));
	assert_int_equal(pwrite(fd, page, sizeof(page), number * PAGE_BYTES),
					 sizeof(page));
}

/*
 * Pages are not authenticated.  A changed header that passes the check of pages
 * must not change what is read.
 */
static void
test_page_headers(void **state)
{
	/* of the metadata page and of the leaf, with its four offsets */
	static const size_t header_bytes[] = {92, 40};
	uint8_t page[PAGE_BYTES];
	PageCheckResult result;
	const char *rows;
	char path[96];
	int fd;

	snprintf(path, sizeof(path), "%s/authRoles.db", home);
	fd = open(path, O_RDWR);
	for (uint32_t number = 0; number < lengthof(header_bytes); number++)
	{
		assert_int_equal(pread(fd, page, sizeof(page), number * PAGE_BYTES),
						 sizeof(page));
		for (size_t at = 0; at < header_bytes[number]; at++)
		{
			page[at] ^= 1;
			write_page(fd, number, page);
			page[at] ^= 1;
			if (pagecheck_file(fd, 1, &result) != 0)
				continue;
			rows = load(home);
			if (strcmp(rows, "AB") != 0 && strcmp(rows, DIFFERS) != 0)
				fail_msg("byte %zu of page %u: %s", at, number, rows);
		}
		write_page(fd, number, page);
		assert_int_equal(pagecheck_file(fd, 1, &result), 0);
		assert_string_equal(load(home), "AB");
	}
	close(fd);
}

static void
test_swapped(void **state)
{
	Buf a = stored(TABLE_ROLES, B("a"));
	Buf b = stored(TABLE_ROLES, B("b"));

	change(RAW, TABLE_ROLES, B("a"), buf_bytes(&b));
	change(RAW, TABLE_ROLES, B("b"), buf_bytes(&a));
	assert_string_equal(load(home), FORGED);

	/* the same key in another table */
	change(RAW, TABLE_ROLES, B("b"), buf_bytes(&b));
	change(RAW, TABLE_ROLES, B("a"), BYTES_EMPTY);
	change(RAW, TABLE_USERS, B("a"), buf_bytes(&a));
	assert_string_equal(load(home), FORGED);
	buf_free(&a);
	buf_free(&b);
}

static void
test_removed(void **state)
{
	change(RAW, TABLE_ROLES, B("a"), BYTES_EMPTY);
	assert_string_equal(load(home), DIFFERS);
	change(RAW, TABLE_META, B("digest"), BYTES_EMPTY);
	assert_string_equal(load(home), NO_DIGEST);
}

static void
test_old(void **state)
{
	Buf a = stored(TABLE_ROLES, B("a"));

	change(tables_ops(), TABLE_ROLES, B("a"), B("revoked"));
	assert_string_equal(load(home), "revokedB");
	change(RAW, TABLE_ROLES, B("a"), buf_bytes(&a));
	assert_string_equal(load(home), DIFFERS);
	buf_free(&a);
}

static void
test_revived(void **state)
{
	Buf a = stored(TABLE_ROLES, B("a"));

	change(tables_ops(), TABLE_ROLES, B("a"), BYTES_EMPTY);
	assert_string_equal(load(home), "B");
	change(RAW, TABLE_ROLES, B("a"), buf_bytes(&a));
	assert_string_equal(load(home), DIFFERS);
	buf_free(&a);
}

/* A copy needs no older key, and does not make changed rows valid. */
static void
test_copy(void **state)
{
	assert_true(keyring_add_new_key());
	change(tables_ops(), TABLE_KEY, B("k"), B("K"));
	assert_int_equal(mkdir(copy, 0700), 0);
	assert_int_equal(bulk_copy(home, copy), 0);

	change(RAW, TABLE_ROLES, B("a"), BYTES_EMPTY);
	assert_string_equal(tables_ops()->text(NULL, bulk_copy(home, dir)),
						DIFFERS);
	change(RAW, TABLE_META, B("digest"), BYTES_EMPTY);
	assert_string_equal(tables_ops()->text(NULL, bulk_copy(home, dir)),
						NO_DIGEST);

	keyring_drop_older();
	assert_string_equal(load(copy), "ABK");
}

/* A record that differs in each chunk; valid until the next call. */
static Bytes
long_record(size_t len)
{
	static uint8_t bytes[70000];

	for (size_t i = 0; i < len; i++)
		bytes[i] = (uint8_t) ((i + len) % 251);
	return bytes_make(bytes, len);
}

/* For a scan: adds the length of each record to *arg. */
static bool
check_long_record(void *arg, Bytes key, Bytes value)
{
	assert_true(bytes_equal(key, B(ROW)));
	assert_true(bytes_equal(value, long_record(value.len)));
	*(size_t *) arg += value.len;
	return true;
}

/* The bytes of all records in the table "key", or -1 if it is refused. */
static ssize_t
scan_keys(const TableOps *ops)
{
	TableEnv *env;
	size_t sum = 0;
	int rc = ops->open(home, false, &env);

	if (rc == 0)
		rc = ops->scan(env, TABLE_KEY, check_long_record, &sum);
	ops->close(env);
	return rc == 0 ? (ssize_t) sum : -1;
}

/* Each record replaces the one before it, and the last step removes it. */
static void
test_chunks(void **state)
{
	static const size_t sizes[] = {70000, 2000, 2001, 16351, 16352, 16353, 0};
	const TableOps *const both[] = {RAW, tables_ops()};

	for (size_t k = 0; k < lengthof(both); k++)
	{
		for (size_t i = 0; i < lengthof(sizes); i++)
		{
			change(both[k], TABLE_KEY, B(ROW), long_record(sizes[i]));
			assert_int_equal(scan_keys(both[k]), sizes[i]);
		}
	}
}

/* Chunks that are missing, short, surplus, swapped or outdated. */
static void
test_forged_chunks(void **state)
{
	const Bytes keys[] = {CHUNK("\0"), CHUNK("\1"), CHUNK("\2"), CHUNK("\3")};
	const TableOps *ops = tables_ops();
	Buf rows[lengthof(keys)];
	Buf old;

	change(ops, TABLE_KEY, B(ROW), long_record(7000));
	old = stored(TABLE_KEY, keys[1]);
	change(ops, TABLE_KEY, B(ROW), long_record(7000));
	for (size_t i = 0; i < lengthof(keys); i++)
	{
		rows[i] = stored(TABLE_KEY, keys[i]);
		change(RAW, TABLE_KEY, keys[i], i == 1 ? B("short") : BYTES_EMPTY);
		assert_int_equal(scan_keys(RAW), -1);
		change(RAW, TABLE_KEY, keys[i], buf_bytes(&rows[i]));
	}
	change(RAW, TABLE_KEY, CHUNK("\4"), B("surplus"));
	assert_string_equal(load(home), DIFFERS);
	change(RAW, TABLE_KEY, CHUNK("\4"), BYTES_EMPTY);
	assert_int_equal(scan_keys(ops), 7000);

	change(RAW, TABLE_KEY, keys[1], buf_bytes(&old));
	assert_string_equal(load(home), FORGED);
	change(RAW, TABLE_KEY, keys[1], buf_bytes(&rows[2]));
	change(RAW, TABLE_KEY, keys[2], buf_bytes(&rows[1]));
	assert_string_equal(load(home), FORGED);
	for (size_t i = 0; i < lengthof(keys); i++)
		buf_free(&rows[i]);
	buf_free(&old);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_chunks, setup, teardown),
		cmocka_unit_test_setup_teardown(test_forged_chunks, setup, teardown),
		cmocka_unit_test_setup_teardown(test_flipped, setup, teardown),
		cmocka_unit_test_setup_teardown(test_page_headers, setup, teardown),
		cmocka_unit_test_setup_teardown(test_swapped, setup, teardown),
		cmocka_unit_test_setup_teardown(test_removed, setup, teardown),
		cmocka_unit_test_setup_teardown(test_old, setup, teardown),
		cmocka_unit_test_setup_teardown(test_revived, setup, teardown),
		cmocka_unit_test_setup_teardown(test_copy, setup, teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
