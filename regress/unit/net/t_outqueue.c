/*
 * t_outqueue.c
 *    The bytes that wait for a client, and their limit.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "net/outqueue.h"

#define MB ((size_t) 1024 * 1024)

static void
add(OutQueue *queue, const char *text)
{
	Buf message;

	buf_init(&message, NULL);
	buf_append(&message, text, strlen(text));
	outqueue_add(queue, BYTES_LITERAL(">"), &message);
	assert_int_equal(message.len, 0);
	buf_free(&message);
}

static void
add_large(OutQueue *queue, size_t size)
{
	Buf message;

	buf_init(&message, NULL);
	memset(buf_reserve(&message, size), 'x', size);
	message.len = size;
	outqueue_add(queue, BYTES_LITERAL(">"), &message);
	assert_null(message.data);
}

static void
assert_reads(OutQueue *queue, size_t size, const char *text)
{
	char out[100];
	size_t n = outqueue_read(queue, (uint8_t *) out, size);

	out[n] = '\0';
	assert_string_equal(out, text);
}

static void
test_order(void **state UNUSED)
{
	Outbox box = {.bytes = 0};
	OutQueue queue;

	outqueue_init(&queue, &box);
	assert_int_equal(outqueue_next(&queue).len, 0);
	assert_reads(&queue, 10, "");
	add(&queue, "one");
	add(&queue, "");
	add(&queue, "two");
	outqueue_write(&queue, BYTES_LITERAL("three"));
	assert_int_equal(queue.bytes, 14);
	assert_int_equal(outqueue_backlog(&queue), 14);
	assert_reads(&queue, 2, ">o");
	assert_reads(&queue, 50, "ne>>twothree");
	assert_int_equal(box.bytes, 0);
	assert_true(TAILQ_EMPTY(&queue.blocks));
}

/* what was given to the socket stays where it is while more is written */
static void
test_written_behind(void **state UNUSED)
{
	Outbox box = {.bytes = 0};
	OutQueue queue;
	Bytes given;
	size_t total = 3;

	outqueue_init(&queue, &box);
	outqueue_write(&queue, BYTES_LITERAL("abc"));
	given = outqueue_next(&queue);
	for (int i = 0; i < 10000; i++, total += 8)
		outqueue_write(&queue, BYTES_LITERAL("01234567"));
	assert_int_equal(given.len, 3);
	assert_memory_equal(given.data, "abc", 3);
	outqueue_take(&queue, 3);
	assert_int_equal(queue.bytes, total - 3);
	for (size_t at = 0; at < total - 3; at++)
	{
		uint8_t c;

		assert_int_equal(outqueue_read(&queue, &c, 1), 1);
		assert_int_equal(c, '0' + at % 8);
	}
	assert_int_equal(box.bytes, 0);
}

static void
test_large_is_not_copied(void **state UNUSED)
{
	Outbox box = {.bytes = 0};
	OutQueue queue;
	Buf message;
	const uint8_t *data;

	outqueue_init(&queue, &box);
	buf_init(&message, NULL);
	memset(buf_reserve(&message, MB), 'x', MB);
	message.len = MB;
	data = message.data;
	outqueue_add(&queue, BYTES_LITERAL(">"), &message);
	assert_int_equal(box.bytes, MB + 1);
	assert_reads(&queue, 1, ">");
	assert_ptr_equal(outqueue_next(&queue).data, data);
	assert_int_equal(outqueue_next(&queue).len, MB);
	outqueue_clear(&queue);
	assert_int_equal(box.bytes, 0);
}

/* the message that has begun stays, wherever in it the client is */
static void
test_cut(void **state UNUSED)
{
	Outbox box = {.bytes = 0};
	OutQueue queue;

	outqueue_init(&queue, &box);
	outqueue_cut(&queue);
	add(&queue, "one");
	add(&queue, "two");
	assert_reads(&queue, 1, ">");
	outqueue_cut(&queue);
	assert_reads(&queue, 50, "one");

	add(&queue, "one");
	add(&queue, "two");
	assert_reads(&queue, 4, ">one");
	outqueue_cut(&queue);
	assert_int_equal(box.bytes, 0);

	/* of a large message only the prefix is sent */
	add_large(&queue, MB);
	add_large(&queue, MB);
	assert_reads(&queue, 1, ">");
	outqueue_cut(&queue);
	assert_int_equal(queue.bytes, MB);
	outqueue_clear(&queue);

	add_large(&queue, MB);
	outqueue_cut(&queue);
	assert_int_equal(box.bytes, 0);
}

static void
test_limit(void **state UNUSED)
{
	Outbox box = {.bytes = 0};
	OutQueue a;
	OutQueue b;

	outqueue_init(&a, &box);
	outqueue_init(&b, &box);
	add_large(&a, OUTBOX_MAX_BYTES - 2);
	assert_true(outbox_has_room(&box));
	assert_int_equal(outqueue_backlog(&a), OUTBOX_MAX_BYTES - 1);
	assert_false(box.is_short);
	/* at the limit: no new request, and nothing more from a */
	add(&b, "");
	assert_false(outbox_has_room(&box));
	assert_true(outqueue_backlog(&a) == SIZE_MAX);
	assert_reads(&b, 1, ">");
	add(&a, "");
	/* b has nothing unsent and may go on, up to twice the limit */
	assert_int_equal(outqueue_backlog(&b), 0);
	add_large(&a, OUTBOX_MAX_BYTES);
	assert_true(outqueue_backlog(&b) == SIZE_MAX);
	/* they are woken once, when half of the limit is free */
	outqueue_clear(&b);
	assert_false(outbox_has_relief(&box));
	outqueue_clear(&a);
	assert_true(outbox_has_relief(&box));
	assert_false(outbox_has_relief(&box));
}

static void
test_must_move(void **state UNUSED)
{
	Outbox box = {.bytes = 0};
	OutQueue stream;
	OutQueue answer;
	int64_t begun_ms = clock_coarse_ms();

	outqueue_init(&stream, &box);
	outqueue_init(&answer, &box);
	answer.must_move = true;
	add(&stream, "x");
	assert_int_equal(box.nmoving, 0);
	add(&answer, "x");
	add(&answer, "y");
	assert_int_equal(box.nmoving, 1);
	assert_in_range(box.moved_ms, begun_ms, clock_coarse_ms());
	/* only what must move counts as a move */
	box.moved_ms = 5;
	assert_reads(&stream, 2, ">x");
	assert_int_equal(box.moved_ms, 5);
	assert_reads(&answer, 1, ">");
	assert_true(box.moved_ms > 5);
	assert_int_equal(box.nmoving, 1);
	assert_reads(&answer, 3, "x>y");
	assert_int_equal(box.nmoving, 0);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_order),
		cmocka_unit_test(test_written_behind),
		cmocka_unit_test(test_large_is_not_copied),
		cmocka_unit_test(test_cut),
		cmocka_unit_test(test_limit),
		cmocka_unit_test(test_must_move),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
