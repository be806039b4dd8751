/*
 * t_format.c
 *    When the data format may rise, and its row.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "common/dataformat.h"
#include "state/membership/format.h"
#include "state/snapshot/statekind.h"

#define OLD DATA_FORMAT_OLDEST
#define NEXT DATA_FORMAT_NEWEST

static StoreVersion v;

/* newest_format 0: the member is not connected */
static void
set_member(uint64_t id, uint32_t newest_format)
{
	MemberStatus *status = &raftstatus_get()->members[id];

	member_put(&v, &(MemberInfo) {.id = id, .is_learner = id == 3});
	status->id = id;
	status->newest_format = newest_format;
}

static int
set_up(void **state)
{
	v = (StoreVersion) {.format = OLD};
	for (uint64_t id = 1; id <= 3; id++)
		set_member(id, NEXT);
	return 0;
}

static void
test_each_member_must_agree(void **state)
{
	FormatOp op = format_plan(&v);

	assert_int_equal(op.number, NEXT);
	assert_int_equal(format_check_proposal(&v, &op), ERR_NONE);
	set_member(3, OLD);
	assert_int_equal(format_plan(&v).number, NEXT);
	assert_int_equal(format_find_blocker(&v, NEXT)->id, 3);
	assert_int_equal(format_check_proposal(&v, &op), ERR_FORMAT_NOT_AGREED);
	set_member(3, 0);
	assert_int_equal(format_check_proposal(&v, &op), ERR_FORMAT_NOT_AGREED);
}

/* A backend that was taken over must not end all members with a number. */
static void
test_proposal_is_not_trusted(void **state)
{
	FormatOp op = format_plan(&v);

	op.nmember_ids++;
	assert_int_equal(format_check_proposal(&v, &op), ERR_FORMAT_NOT_AGREED);
	for (uint64_t id = 1; id <= 3; id++)
		set_member(id, NEXT + 1);
	op = format_plan(&v);
	assert_int_equal(format_check_proposal(&v, &op), ERR_FORMAT_NOT_AGREED);
}

static void
test_member_is_replaced_meanwhile(void **state)
{
	FormatOp op = format_plan(&v);

	(void) member_remove(&v, 3);
	set_member(4, NEXT);
	assert_int_equal(format_apply(&v, &op), ERR_FORMAT_NOT_AGREED);
	assert_int_equal(v.format, OLD);
	op = format_plan(&v);
	assert_int_equal(format_apply(&v, &op), ERR_NONE);
	assert_int_equal(v.format, NEXT);
	op.number = OLD;
	assert_int_equal(format_apply(&v, &op), ERR_NONE);
	assert_int_equal(v.format, NEXT);
}

static void
test_old_release_ends_at_the_entry(void **state)
{
	FormatOp op = format_plan(&v);
	pid_t pid = fork();
	int status;

	op.number = NEXT + 1;
	if (pid == 0)
		_exit(format_apply(&v, &op) == ERR_NONE ? 0 : 99);
	assert_int_equal(waitpid(pid, &status, 0), pid);
	assert_int_equal(WEXITSTATUS(status), ELOG_EXIT_FATAL);
}

static void
test_row(void **state)
{
	Buf row = {0};

	format_encode(NEXT, &row);
	assert_int_equal(format_decode(FORMAT_KEY, buf_bytes(&row)), NEXT);
	/* a snapshot must not overwrite another row of "meta" */
	assert_int_equal(format_decode(BYTES_LITERAL("memberId"), buf_bytes(&row)),
					 0);
	assert_int_equal(
		format_decode(FORMAT_KEY, bytes_make(row.data, row.len - 1)), 0);
	buf_put_u8(&row, 0);
	assert_int_equal(format_decode(FORMAT_KEY, buf_bytes(&row)), 0);
	buf_free(&row);
}

static void
test_old_snapshot_of_a_member(void **state)
{
	Buf row = {0};
	SnapRecord record = {.kind = STATE_FORMAT, .key = FORMAT_KEY};

	format_encode(DATA_FORMAT_OLDEST, &row);
	record.value = buf_bytes(&row);
	assert_null(statekind_check(&record, 1, 1));
	row.data[row.len - 1]--;
	assert_string_equal(statekind_check(&record, 1, 1),
						"its data format is too old; " OLD_FORMAT_REMEDY);
	buf_free(&row);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(test_each_member_must_agree, set_up),
		cmocka_unit_test_setup(test_proposal_is_not_trusted, set_up),
		cmocka_unit_test_setup(test_member_is_replaced_meanwhile, set_up),
		cmocka_unit_test_setup(test_old_release_ends_at_the_entry, set_up),
		cmocka_unit_test(test_row),
		cmocka_unit_test(test_old_snapshot_of_a_member),
	};

	store_use_populate_thread(false);
	assert_true(store_create((size_t) 64 * 1024 * 1024));
	store_attach_writer();
	return cmocka_run_group_tests(tests, NULL, NULL);
}
