/*
 * t_module_process.c
 *    The server reads what a module's process has reported before it exited.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <sys/socket.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "authn/module/process.h"

/* A module that cannot be loaded exits before it reads its first request. */
static void
test_report_survives_an_unread_request(void **state)
{
	const ModuleReport sent = {.kind = MODULE_LOG,
							   .text = BYTES_LITERAL("there is no module")};
	ModuleProcess process = {0};
	ModuleReport received;
	Buf packet = {0};
	int ends[2];

	assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends), 0);
	process.fd = ends[0];
	module_report_encode(&sent, &packet);
	assert_int_equal(send(ends[0], "request", 7, 0), 7);
	assert_int_equal(send(ends[1], packet.data, packet.len, 0), packet.len);
	close(ends[1]);

	assert_int_equal(module_process_receive(&process, &received),
					 MODULE_REPORTED);
	assert_true(bytes_equal(received.text, sent.text));
	assert_int_equal(module_process_receive(&process, &received), MODULE_ENDED);
	close(ends[0]);
	buf_free(&packet);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_report_survives_an_unread_request),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
