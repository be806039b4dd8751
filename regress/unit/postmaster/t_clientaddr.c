/*
 * t_clientaddr.c
 *    The address that a connection gets from a remote balancer's PROXY header.
 */
#include "server.h"

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* this layer and below */
#include "postmaster/admission/clientaddr.h"

static void
expect(const char *balancer, const char *client, const char *want)
{
	HbaOrigin origin = {.is_shared = true, .port = 1};
	ProxyHeader header = {.has_client = true, .port = 2};
	char text[PEER_TEXT_BYTES];

	assert_true(hba_parse_address(balancer, origin.address));
	assert_true(hba_parse_address(client, header.address));
	clientaddr_take_header(&origin, &header);
	assert_string_equal(hba_peer_text(&origin, text), want);
}

static void
loopback_means_this_host(void **state)
{
	expect("10.0.0.1", "192.0.2.7", "192.0.2.7:2");
	expect("10.0.0.1", "127.0.0.1", "10.0.0.1:1");
	expect("10.0.0.1", "::ffff:127.9.9.9", "10.0.0.1:1");
	expect("10.0.0.1", "::1", "10.0.0.1:1");
	expect("127.0.0.1", "::1", "[::1]:2");
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(loopback_means_this_host),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
