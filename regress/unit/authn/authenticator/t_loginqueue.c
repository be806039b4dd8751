/*
 * t_loginqueue.c
 *    The turn of an honest login behind floods of several kinds.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "authn/authenticator/loginqueue.h"

#define FLOOD 200
/* a name that no other login has */
#define ANY_NAME NULL

typedef struct Login
{
	LoginQueueEntry entry;
	HbaOrigin origin;
	char name[16];
} Login;

static Login logins[20 * FLOOD];
static int nlogins;
static LoginQueue *queue;

/*
 * A login on a new connection.  Each has another address in its IPv6 network.
 */
static LoginQueueEntry *
make(int network, const char *name)
{
	Login *login = &logins[nlogins++];

	memcpy(login->origin.address, &network, sizeof(network));
	memcpy(login->origin.address + 12, &nlogins, sizeof(nlogins));
	snprintf(login->name, sizeof(login->name), "u%d", nlogins);
	login->entry = (LoginQueueEntry) {
		.origin = &login->origin,
		.user = bytes_from_cstr(name != ANY_NAME ? name : login->name),
		.slot = nlogins,
		.generation = 1,
	};
	return &login->entry;
}

static void
flood(int network, int nnetworks, const char *name)
{
	for (int i = 0; i < FLOOD; i++)
		loginqueue_add(queue, make(network + i % nnetworks, name));
}

/* Add the entry, empty the queue, and return the entry's turn, from 1. */
static int
turn_of(LoginQueueEntry *entry)
{
	int turn = 0;

	loginqueue_add(queue, entry);
	for (int i = 1; loginqueue_count(queue) > 0; i++)
		turn = loginqueue_take(queue) == entry ? i : turn;
	assert_null(loginqueue_take(queue));
	return turn;
}

static void
test_address_and_user(void **state)
{
	flood(1, 1, ANY_NAME);
	assert_in_range(turn_of(make(2, "ann")), 1, 4);
	flood(1, 1, "bob");
	assert_in_range(turn_of(make(1, "ann")), 1, 4);
}

/* Where nothing differs, a login still passes an earlier burst. */
static void
test_equal_logins(void **state)
{
	flood(5, 1, "root");
	assert_in_range(turn_of(make(5, "root")), 1, 2);
}

/* The times of refusals rely on this bound. */
static void
test_latest_turn(void **state)
{
	LoginQueueEntry *last = make(6, "eve");
	int turns = 1;

	flood(6, 1, "eve");
	loginqueue_add(queue, last);
	flood(6, 1, "eve");
	for (; loginqueue_take(queue) != last; turns++)
		loginqueue_add(queue, make(2000 + turns, "root"));
	assert_in_range(turns, FLOOD, 2 * FLOOD + 2);
	(void) turn_of(last);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_address_and_user),
		cmocka_unit_test(test_equal_logins),
		cmocka_unit_test(test_latest_turn),
	};

	queue = loginqueue_create();
	return cmocka_run_group_tests(tests, NULL, NULL);
}
