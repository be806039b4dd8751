/*
 * t_clocksample.c
 *    The bounds of a clock's offset, against simulated clocks and delays.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "raftworker/clocksample.h"

#define EPOCH_US INT64_C(1800000000000000)

/* From 0 to 2^bits, with each order of magnitude about equally likely. */
static int64_t
random_size(int bits)
{
	const int64_t wide = (int64_t) random() << 31 | random();

	return wide % (INT64_C(1) << random() % (bits + 1));
}

static int64_t
random_signed(int bits)
{
	return random() % 2 == 0 ? random_size(bits) : -random_size(bits);
}

/*
 * Time is our monotonic clock.  The other clock has an offset and a drift, each
 * direction has its own delay, and our clock is stepped after the reply.
 */
static void
test_true_offset_is_within_bounds(void **state)
{
	srandom(1);
	for (int i = 0; i < 200000; i++)
	{
		const int64_t other_us = EPOCH_US + random_signed(40);
		const int64_t own_us = EPOCH_US + random_signed(40);
		const int64_t ppm = random() % 2001 - 1000;
		const int64_t sent_us = random_size(40);
		const int64_t read_us = sent_us + random_size(26);
		const int64_t received_us = read_us + random_size(26);
		const int64_t now_us = received_us + random_size(24);
		const int64_t true_us =
			other_us + (now_us - read_us) * ppm / 1000000 - own_us;
		const ClockSample sample = {sent_us, received_us,
									(other_us + read_us) / 1000};
		const ClockOffset offset =
			clocksample_offset(&sample, now_us, (own_us + now_us) / 1000);
		const int64_t least_us = clocksample_least_offset_ms(offset) * 1000;

		assert_true(llabs(offset.offset_ms * 1000 - true_us) <=
					offset.error_ms * 1000);
		assert_true(offset.error_ms * 1000 <= (received_us - sent_us) / 2 +
												  (now_us - sent_us) / 1000 +
												  3000);
		assert_true(llabs(least_us) <= llabs(true_us));
		assert_true(llabs(least_us - true_us) <= 2 * offset.error_ms * 1000);
	}
}

/*
 * A majority of the clocks are right, the others show anything, and any of them
 * may be unknown.  The true time is 0.
 */
static void
test_minority_cannot_move_the_time(void **state)
{
	srandom(1);
	for (int i = 0; i < 100000; i++)
	{
		const size_t nvoters = 1 + (size_t) random() % 7;
		const size_t quorum = nvoters / 2 + 1;
		const size_t first_right = (size_t) random() % (nvoters - quorum + 1);
		ClockRange clocks[7];
		ClockRange right = {0, 0};
		ClockRange range;
		size_t nright = 0;
		size_t n = 0;

		for (size_t k = 0; k < nvoters; k++)
		{
			const bool is_right = k >= first_right && k < first_right + quorum;
			const int64_t time = is_right ? 0 : random_signed(40);
			const ClockRange c = {time - random_size(12),
								  time + random_size(12)};

			if (random() % 5 == 0)
				continue;
			clocks[n++] = c;
			nright += is_right;
			if (is_right && c.earliest_ms < right.earliest_ms)
				right.earliest_ms = c.earliest_ms;
			if (is_right && c.latest_ms > right.latest_ms)
				right.latest_ms = c.latest_ms;
		}
		if (n < quorum)
			continue;
		range = clocksample_majority(clocks, n, quorum);
		assert_true(range.earliest_ms <= 0 && range.latest_ms >= 0);
		assert_true(nright < quorum ||
					(range.earliest_ms >= right.earliest_ms &&
					 range.latest_ms <= right.latest_ms));
	}
}

static void
test_frames(void **state)
{
	PeerProbe probe = {.is_reply = true, .sent_us = 7, .realtime_ms = 9};
	Buf frame = {0};

	clocksample_encode_probe(&probe, &frame);
	for (size_t len = 0; len < frame.len; len++)
		assert_false(
			clocksample_decode_probe(bytes_make(frame.data, len), &probe));
	buf_put_u8(&frame, 1); /* a field of a later release */
	probe = (PeerProbe) {0};
	assert_true(clocksample_decode_probe(buf_bytes(&frame), &probe));
	assert_true(probe.is_reply && probe.sent_us == 7 && probe.realtime_ms == 9);

	frame.len = 0;
	clocksample_encode_probe(&(PeerProbe) {true, INT64_MIN, INT64_MAX}, &frame);
	assert_true(clocksample_decode_probe(buf_bytes(&frame), &probe));
	assert_int_equal(probe.sent_us, 0);
	assert_int_equal(probe.realtime_ms, CLOCK_MAX_S * 1000);
	buf_free(&frame);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_true_offset_is_within_bounds),
		cmocka_unit_test(test_minority_cannot_move_the_time),
		cmocka_unit_test(test_frames),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
