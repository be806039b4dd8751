/*
 * fuzz_pages.c
 *    Forged pages with correct checksums.  If pagecheck.c accepts them, Berkeley
 *    DB must find by key exactly the rows that it finds in a scan, and must be
 *    able to replace and remove them.
 *
 * The input is a list of changes to a table of three levels with overflow pages
 * and free pages.  Each has four bytes: page, place, offset there, new value.
 * The place is the start of the page, or one of its items.
 */
#include "server.h"

/* system */
#include <sys/mman.h>
#include <unistd.h>

/* libraries */
#include <db.h>

/* this layer and below */
#include "storage/tables/pagecheck.h"
#include "storage/tables/persist_internal.h"

#define MAX_PAGES 64
#define NROWS 22
#define MAX_ROW_BYTES 20000
#define HEADER_BYTES 32

#define REQUIRE(condition) ((condition) ? (void) 0 : abort())

static uint8_t original[MAX_PAGES][PAGE_BYTES];
static uint8_t forged[MAX_PAGES][PAGE_BYTES];
static size_t npages;
static int fd;

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static DB *
open_table(uint32_t flags)
{
	char path[64];
	DB *db;

	snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
	REQUIRE(db_create(&db, NULL, 0) == 0 &&
			db->set_cachesize(db, 0, 2 * sizeof(original), 1) == 0 &&
			db->set_pagesize(db, PAGE_BYTES) == 0 &&
			db->set_flags(db, DB_CHKSUM) == 0 &&
			db->open(db, NULL, path, NULL, DB_BTREE, flags, 0600) == 0);
	return db;
}

static DBT
make_key(int number)
{
	static char key[MAX_ROW_BYTES];
	int len = sprintf(key, "%0*d", number % 7 == 0 ? 5000 : 3900, number);

	return (DBT) {.data = key, .size = (uint32_t) len};
}

static void
put_rows(DB *db)
{
	static uint8_t zeros[MAX_ROW_BYTES];

	for (int i = 0; i < NROWS; i++)
	{
		DBT key = make_key(i);
		DBT value = {.data = zeros, .size = i % 10 == 1 ? sizeof(zeros) : 900};

		REQUIRE(db->put(db, NULL, &key, &value, 0) == 0);
	}
}

static bool
is_accepted(void)
{
	PageCheckResult result;

	return pagecheck_file(fd, UINT32_MAX, &result) == 0;
}

static void
make_original(void)
{
	DBT key;
	DB *db;

	fd = memfd_create("table", 0);
	db = open_table(DB_CREATE | DB_TRUNCATE);
	put_rows(db);
	key = make_key(1);
	REQUIRE(db->del(db, NULL, &key, 0) == 0 && db->close(db, 0) == 0);
	npages = (size_t) pread(fd, original, sizeof(original), 0) / PAGE_BYTES;
	REQUIRE(npages < MAX_PAGES && is_accepted());
}

static void
apply_change(const uint8_t *change)
{
	const size_t number = change[0] % npages;
	const size_t sum_at = number == 0 ? 492 : 28;
	uint8_t *page = forged[number];
	uint16_t place = 0;
	uint32_t sum = 0;

	if (change[1] % 16 >= 8)
		memcpy(&place, page + HEADER_BYTES + 2 * (change[1] % 8), 2);
	page[(place + change[2] % (number == 0 ? 96 : 48)) % PAGE_BYTES] =
		change[3];
	memset(page + sum_at, 0, sizeof(sum));
	for (size_t i = 0; i < (number == 0 ? 512 : PAGE_BYTES); i++)
		sum = sum * 33 + page[i];
	memcpy(page + sum_at, &sum, sizeof(sum));
}

/* Remove the rows of a scan by their keys.  No other row may be left. */
static void
remove_rows(DB *db)
{
	DBT key = {0};
	DBT scanned = {0};
	DBT found = {0};
	DBC *cursor;
	int rc;

	REQUIRE(db->cursor(db, NULL, &cursor, 0) == 0);
	while ((rc = cursor->get(cursor, &key, &scanned, DB_NEXT)) == 0)
		REQUIRE(db->get(db, NULL, &key, &found, 0) == 0 &&
				bytes_equal(bytes_make(found.data, found.size),
							bytes_make(scanned.data, scanned.size)) &&
				db->del(db, NULL, &key, 0) == 0);
	REQUIRE(rc == DB_NOTFOUND && cursor->close(cursor) == 0);
	for (int i = 0; i < NROWS; i++)
	{
		key = make_key(i);
		REQUIRE(db->get(db, NULL, &key, &found, 0) == DB_NOTFOUND);
	}
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	DB *db;

	if (npages == 0)
		make_original();
	memcpy(forged, original, npages * PAGE_BYTES);
	for (size_t i = 0; i + 4 <= size_min(size, 64); i += 4)
		apply_change(data + i);
	REQUIRE(ftruncate(fd, (off_t) npages * PAGE_BYTES) == 0 &&
			pwrite(fd, forged, npages * PAGE_BYTES, 0) > 0);
	if (!is_accepted())
		return 0;
	db = open_table(0);
	if (size % 2 == 1)
		put_rows(db);
	remove_rows(db);
	REQUIRE(db->close(db, DB_NOSYNC) == 0);
	return 0;
}
