/*
 * t_round.c
 *    The result of comparing members' digests, and the frames that carry them.
 *
 * A cluster is a string with a character for each member: a small letter is the
 * state of a voter, a capital one that of a learner, "-" a voter without
 * report.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "raftworker/corrupt/round.h"
#include "storage/ipc/raftstatus.h"

#define INDEX 70

/* The ids count from 1.  The states differ in the roles. */
static Round
round_of(const char *cluster)
{
	Round round;

	round_begin(&round, INDEX, 0);
	for (size_t i = 0; cluster[i] != '\0'; i++)
		round_add_member(&round, i + 1, !isupper(cluster[i]));
	for (size_t i = 0; cluster[i] != '\0'; i++)
	{
		Digest digest = {.hashes[DIGEST_ROLES] =
							 (uint64_t) tolower(cluster[i])};

		if (cluster[i] != '-')
			assert_true(round_report(&round, i + 1, &digest));
	}
	return round;
}

/* missing "-", other release "o", undecided "?", equal "=", differs "!" */
static const char *
standings(const Round *round)
{
	static char text[STATUS_MAX_MEMBERS + 1];

	for (uint32_t i = 0; i < round->nmembers; i++)
		text[i] = "-o?=!"[round->members[i].status];
	text[round->nmembers] = '\0';
	return text;
}

static Buf
frame_of(const char *cluster)
{
	Round round = round_of(cluster);
	Buf frame;

	buf_init(&frame, NULL);
	round_encode(&round, &frame);
	return frame;
}

static void
test_results(void **state)
{
	static const struct
	{
		const char *cluster;
		CheckResult result;
		const char *standings;
	} cases[] = {
		{"a-", CHECK_RESULT_OPEN, "?-"},
		{"aa", CHECK_RESULT_EQUAL, "=="},
		{"ab", CHECK_RESULT_SPLIT, "??"},
		{"a--", CHECK_RESULT_OPEN, "?--"},
		{"a-a", CHECK_RESULT_EQUAL, "=-="},
		{"aab", CHECK_RESULT_MINORITY, "==!"},
		{"baa", CHECK_RESULT_MINORITY, "!=="},
		{"a-b", CHECK_RESULT_DISPUTED, "?-?"},
		{"abc", CHECK_RESULT_SPLIT, "???"},
		{"aabb", CHECK_RESULT_SPLIT, "????"},
		{"-aab", CHECK_RESULT_DISPUTED, "-???"},
		{"-abc", CHECK_RESULT_SPLIT, "-???"},
		{"---aa", CHECK_RESULT_OPEN, "---??"},
		{"--aab", CHECK_RESULT_DISPUTED, "--???"},
		{"bbaaa", CHECK_RESULT_MINORITY, "!!==="},
		{"abaca", CHECK_RESULT_MINORITY, "=!=!="},
		{"aabbc", CHECK_RESULT_SPLIT, "?????"},
		/* learners neither make a majority nor dispute one */
		{"BBa", CHECK_RESULT_MINORITY, "!!="},
		{"abA", CHECK_RESULT_SPLIT, "???"},
		{"a--B", CHECK_RESULT_OPEN, "?--?"},
		{"-B", CHECK_RESULT_OPEN, "-?"},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		Round round = round_of(cases[i].cluster);

		assert_string_equal(standings(&round), cases[i].standings);
		assert_int_equal(round.result, cases[i].result);
	}
}

/*
 * Members act on a part of the reports, so no later one may prove them wrong.
 */
static void
test_decisions_are_final(void **state)
{
	for (unsigned code = 0; code < 1 << 10; code++)
	{
		char cluster[7] = "-";
		Round before;
		Round after;

		for (int i = 0; i < 5; i++)
			cluster[i + 1] = "-abc"[(code >> (2 * i)) & 3];
		before = round_of(cluster);
		cluster[0] = 'a';
		after = round_of(cluster);
		if (before.result == CHECK_RESULT_SPLIT)
			assert_int_equal(after.result, CHECK_RESULT_SPLIT);
		for (int i = 1; i < 6 && round_majority(&before) != NULL; i++)
			assert_int_equal(before.members[i].status, after.members[i].status);
	}
}

static void
test_tables_are_named(void **state)
{
	Round round = round_of("aab");
	const RoundMember *third = round_member(&round, 3);

	assert_int_equal(round_table_status(&round, third, DIGEST_ROLES),
					 ROUND_MEMBER_MISMATCH);
	assert_int_equal(round_table_status(&round, third, DIGEST_KEYS),
					 ROUND_MEMBER_EQUAL);
	round = round_of("a-b");
	assert_int_equal(round_table_status(&round, third, DIGEST_ROLES),
					 ROUND_MEMBER_UNDECIDED);
	assert_int_equal(round_table_status(&round, third, DIGEST_KEYS),
					 ROUND_MEMBER_EQUAL);
}

static void
test_reports_are_relayed(void **state)
{
	Round round = round_of("--b");
	Buf frame = frame_of("aaaa");

	/* the frame can neither replace the own digest nor add a member */
	assert_int_equal(round_receive(&round, 1, buf_bytes(&frame)),
					 ROUND_CHANGED);
	assert_string_equal(standings(&round), "==!");
	assert_int_equal(round_receive(&round, 2, buf_bytes(&frame)),
					 ROUND_NOTHING_NEW);
	buf_free(&frame);
}

static void
test_frames_that_do_not_count(void **state)
{
	Round round = round_of("--b");
	Buf frame = frame_of("a--");

	for (size_t len = 0; len < frame.len; len++)
		assert_int_equal(round_receive(&round, 1, bytes_make(frame.data, len)),
						 len == 12 ? ROUND_NOTHING_NEW : ROUND_MALFORMED);
	frame.data[4] = INDEX + 1;
	assert_int_equal(round_receive(&round, 1, buf_bytes(&frame)),
					 ROUND_NOTHING_NEW);
	assert_string_equal(standings(&round), "--?");

	/* a later release, with one more table */
	frame.data[4] = INDEX;
	frame.data[0] = DIGEST_DEFINITION + 1;
	buf_put_u64(&frame, 1);
	assert_int_equal(round_receive(&round, 1, buf_bytes(&frame)),
					 ROUND_CHANGED);
	assert_int_equal(round_receive(&round, 2, buf_bytes(&frame)),
					 ROUND_CHANGED);
	assert_int_equal(round_receive(&round, 2, buf_bytes(&frame)),
					 ROUND_NOTHING_NEW);
	assert_string_equal(standings(&round), "oo?");
	assert_int_equal(round.result, CHECK_RESULT_OPEN);
	buf_free(&frame);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_results),
		cmocka_unit_test(test_decisions_are_final),
		cmocka_unit_test(test_tables_are_named),
		cmocka_unit_test(test_reports_are_relayed),
		cmocka_unit_test(test_frames_that_do_not_count),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
