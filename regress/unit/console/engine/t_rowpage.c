/*
 * t_rowpage.c
 *    Rows for another member, whose release may have other columns.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "console/engine/rowpage.h"

static const RowColumn old_columns[] = {
	{.name = "a"}, {.name = "gone"}, {.name = "b"}};
static const RowColumn new_columns[] = {
	{.name = "b"}, {.name = "added"}, {.name = "a"}};
static const RowSource old_table = {.name = "t", ROW_COLUMNS(old_columns)};
static const RowSource new_table = {.name = "t", ROW_COLUMNS(new_columns)};
static const RowSource other_table = {.name = "u", ROW_COLUMNS(new_columns)};

/* A page with one row, whose first and last values are given. */
static Buf
make_page(const RowSource *source, RowValue first, RowValue last)
{
	Buf page = {0};

	rowpage_put_head(source, &page);
	rowpage_put_row(source, (RowValue[]) {first, row_number(1), last}, &page);
	return page;
}

static void
test_columns_are_found_by_name(void **state)
{
	Buf pages[] = {
		make_page(&old_table, row_number(-5), row_literal("text")),
		make_page(&other_table, row_number(1), row_number(2)),
		make_page(&new_table, row_real(0.25),
				  (RowValue) {.kind = ROW_BYTES + 1}),
	};
	Buf list = {0};
	RowPages reader;
	RowValue row[3];

	for (size_t i = 0; i < lengthof(pages); i++)
	{
		buf_put_bytes(&list, buf_bytes(&pages[i]));
		buf_free(&pages[i]);
	}
	rowpage_begin_reading(&reader, &new_table, buf_bytes(&list));
	assert_true(rowpage_read_row(&reader, row));
	assert_true(bytes_equal_cstr(row[0].bytes, "text"));
	assert_int_equal(row[1].kind, ROW_NULL);
	assert_int_equal(row[2].number, -5);
	assert_true(rowpage_read_row(&reader, row));
	assert_true(row[0].kind == ROW_REAL && row[0].real == 0.25);
	assert_int_equal(row[1].number, 1);
	assert_int_equal(row[2].kind, ROW_NULL);
	assert_false(rowpage_read_row(&reader, row));
	buf_free(&list);
}

static void
test_malformed_pages(void **state)
{
	Buf page = make_page(&old_table, row_number(300), row_literal("text"));
	Buf head = {0};

	rowpage_put_head(&old_table, &head);
	assert_int_equal(rowpage_count_rows(&new_table, buf_bytes(&page)), 1);
	assert_int_equal(rowpage_count_rows(&other_table, buf_bytes(&page)), -1);
	for (size_t len = 0; len < page.len; len++)
		assert_int_equal(
			rowpage_count_rows(&new_table, bytes_make(page.data, len)),
			len == head.len ? 0 : -1);
	/* rows without columns would never end */
	assert_int_equal(rowpage_count_rows(&new_table, BYTES_LITERAL("\1t\0x")),
					 -1);
	buf_free(&page);
	buf_free(&head);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_columns_are_found_by_name),
		cmocka_unit_test(test_malformed_pages),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
