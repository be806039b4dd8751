/*
 * t_clientaddr.c
 *    The address that a connection gets from a remote balancer's PROXY header.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* this layer and below */
#include "postmaster/admission/clientaddr.h"

/* The balancer sends a header of version 2 for the client, with port 2. */
static void
expect(const char *balancer, const char *client, const char *want)
{
	ClientAddr addr = {.origin = {.is_shared = true, .port = 1},
					   .awaits_header = true};
	uint8_t header[16 + 36] = "\r\n\r\n\0\r\nQUIT\n\x21\x21\0\x24";
	char text[PEER_TEXT_BYTES];
	int fds[2];

	assert_true(hba_parse_address(balancer, addr.origin.address));
	assert_true(hba_parse_address(client, header + 16));
	header[16 + 33] = 2;
	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, fds), 0);
	assert_int_equal(write(fds[0], header, sizeof(header)), sizeof(header));
	assert_true(clientaddr_read_header(&addr, fds[1]) && !addr.awaits_header);
	assert_string_equal(hba_peer_text(&addr.origin, text), want);
	close(fds[0]);
	close(fds[1]);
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
