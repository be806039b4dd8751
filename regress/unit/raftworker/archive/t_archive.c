/*
 * t_archive.c
 *    Files of an archive: every cut and changed bit is noticed, names are
 *    strict, and a scan joins files that overlap.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* lib and utils */
#include "lib/file_utils.h"

/* this layer and below */
#include "raft/engine.h"
#include "raftworker/archive/archive.h"

/* The tag serves as the time of all records. */
static Buf
make_file(const ArchiveName *name)
{
	Buf file = {0};

	archive_put_header(&(ArchiveHeader) {.timeline = name->timeline,
										 .cluster_id = 7,
										 .member_id = 8,
										 .first_index = name->first_index},
					   &file);
	for (uint64_t i = name->first_index; i <= name->last_index; i++)
	{
		ArchiveRecord record = {
			.entry = {i, 1, ENTRY_COMMAND, BYTES_LITERAL("data")}};

		record.time_ms = name->tag;
		archive_put_record(name->timeline, &record, &file);
	}
	return file;
}

static int
count_records(const Buf *file, size_t len)
{
	ArchiveReader reader;
	ArchiveRecord record;
	int n = 0;

	if (!archive_reader_open(&reader, bytes_make(file->data, len)))
		return 0;
	while (archive_reader_next(&reader, &record))
		n++;
	return n;
}

static void
test_damage(void **state)
{
	Buf file = make_file(&(ArchiveName) {1, 2, 4, 0});

	assert_int_equal(count_records(&file, file.len), 3);
	for (size_t bit = 0; bit < 8 * file.len; bit++)
	{
		assert_true(count_records(&file, bit / 8) < 3);
		file.data[bit / 8] ^= 1 << bit % 8;
		assert_true(count_records(&file, file.len) < 3);
		file.data[bit / 8] ^= 1 << bit % 8;
	}
	buf_free(&file);
}

static void
test_names(void **state)
{
	ArchiveName name;

	assert_true(archive_parse_name(
		"00000000000000a1-00000000000002-12345678.partial", &name));
	assert_true(name.timeline == 0xa1 && name.last_index == 0 &&
				name.tag == 0x12345678);
	assert_false(archive_parse_name(
		"00000000000000a1-00000000000002-12345678.archive", &name));
	assert_false(archive_parse_name(
		"00000000000000a1-00000000000002-12345678.partial.gz", &name));
	assert_false(archive_parse_name(
		"00000000000000a1-00000000000002-00000000000001-12345678.archive",
		&name));
	assert_false(archive_parse_name("timeline", &name));
}

static void
test_scan(void **state)
{
	static const ArchiveName names[] = {
		{1, 2, 6, 30}, {2, 4, 5, 20}, {1, 9, 9, 40}, {3, 2, 12, 10}};
	static const int times[] = {
		[3] = 30, [4] = 20, [5] = 20, [6] = 30, [9] = 40};
	char dir[] = "/tmp/t_archive-XXXXXX";
	char text[ARCHIVE_NAME_BYTES];
	ArchiveList list = {0};
	ArchiveScan *scan;
	ArchiveRecord record;
	ArchiveHeader source;

	assert_non_null(mkdtemp(dir));
	for (size_t i = 0; i < lengthof(names); i++)
	{
		Buf file = make_file(&names[i]);

		archive_format_name(&names[i], text);
		assert_int_equal(file_replace(dir, text, buf_bytes(&file)), 0);
		buf_free(&file);
	}
	assert_int_equal(archive_list_add(&list, dir), 0);
	scan = archive_scan_begin(&list, &(ArchiveChoice) {.timelines = {1, 2},
													   .ntimelines = 2,
													   .first_index = 3});
	for (size_t i = 0; i < lengthof(times); i++)
	{
		if (times[i] == 0)
			continue;
		assert_true(archive_scan_next(scan, &record, &source));
		assert_int_equal(record.entry.index, i);
		assert_int_equal(record.time_ms, times[i]);
	}
	assert_false(archive_scan_next(scan, &record, &source));
	assert_int_equal(archive_scan_end(scan), 9);
	for (uint32_t i = 0; i < list.n; i++)
		assert_int_equal(unlink(list.files[i].path), 0);
	archive_list_free(&list);
	assert_int_equal(rmdir(dir), 0);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_damage),
		cmocka_unit_test(test_names),
		cmocka_unit_test(test_scan),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
