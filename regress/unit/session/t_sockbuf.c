/*
 * t_sockbuf.c
 *    A socket's buffers never hold more than is charged, on a simulated link.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <time.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/budget.h"

/* this layer and below */
#include "../../../src/backend/session/heaplimit.h"
#include "../../../src/backend/session/sockbuf.h"
#include "storage/ipc/workmem.h"

#define LEAST BUDGET_SOCKET_BUFFER_BYTES

static size_t sizes[TCP_BUFFER_COUNT] = {LEAST, LEAST};
static size_t contents[TCP_BUFFER_COUNT];
static size_t rtt_us;
static size_t charged;
static bool is_short;
static time_t now_s;

/* ---- doubles ---- */

int
clock_gettime(clockid_t clock, struct timespec *time)
{
	*time = (struct timespec) {.tv_sec = now_s};
	return 0;
}

void
tcp_set_buffer(int fd, TcpBuffer which, size_t bytes)
{
	sizes[which] = bytes;
}

void
tcp_set_autotuning(int fd, bool of_send, bool of_receive)
{
	assert_true(of_send && !of_receive);
	sizes[TCP_SEND] = SIZE_MAX;
}

void
tcp_set_reset_on_close(int fd, bool resets)
{
}

size_t
tcp_buffered_bytes(int fd, TcpBuffer which)
{
	return contents[which];
}

size_t
tcp_min_rtt_us(int fd)
{
	return rtt_us;
}

bool
heaplimit_acquire_spare(size_t bytes)
{
	charged += is_short ? 0 : bytes;
	return !is_short;
}

void
heaplimit_release_spare(size_t bytes)
{
	assert_true(bytes <= charged);
	charged -= bytes;
}

bool
workmem_is_short(void)
{
	return is_short;
}

/* ---- tests ---- */

/* Write and read n times.  The client keeps both buffers as full as it can. */
static void
transfer(int n)
{
	while (n-- > 0)
	{
		const size_t sent =
			size_min(size_less(sizes[TCP_SEND], contents[TCP_SEND]),
					 SOCKBUF_WRITE_BYTES);

		contents[TCP_SEND] += sent;
		sockbuf_count(TCP_SEND, sent);
		sockbuf_count(TCP_RECEIVE, LEAST / 2);
		contents[TCP_RECEIVE] =
			size_max(contents[TCP_RECEIVE], sizes[TCP_RECEIVE]);
		assert_true(contents[TCP_SEND] + contents[TCP_RECEIVE] <=
					2 * LEAST + charged);
	}
}

/* After each test: an idle connection gives everything back, and sleeps. */
static int
become_idle(void **state UNUSED)
{
	memset(contents, 0, sizeof(contents));
	is_short = false;
	now_s++;
	(void) sockbuf_work();
	now_s++;
	return sockbuf_work() != -1 || charged > 0 || sizes[TCP_SEND] != LEAST ||
		   sizes[TCP_RECEIVE] != LEAST;
}

static void
only_a_distant_client_gets_large_buffers(void **state)
{
	rtt_us = 100;
	transfer(100);
	assert_int_equal(charged, 0);
	assert_int_equal(become_idle(state), 0);
	rtt_us = 50000;
	transfer(100);
	assert_int_equal(contents[TCP_SEND], 4 * BUDGET_MIB);
	assert_int_equal(contents[TCP_RECEIVE], 4 * BUDGET_MIB);
	is_short = true;
	memset(contents, 0, sizeof(contents));
	(void) sockbuf_work();
	assert_int_equal(charged, 0);
}

static void
the_charge_covers_any_history(void **state UNUSED)
{
	for (int i = 0; i < 20000; i++)
	{
		rtt_us = (size_t) random() % 10000;
		is_short = random() % 4 == 0;
		now_s += random() % 2;
		contents[random() % TCP_BUFFER_COUNT] /= 1 + (size_t) i % 50;
		(void) sockbuf_work();
		transfer((int) (random() % 40));
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_teardown(only_a_distant_client_gets_large_buffers,
								  become_idle),
		cmocka_unit_test_teardown(the_charge_covers_any_history, become_idle),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
