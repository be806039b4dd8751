/*
 * t_module_manager.c
 *    Which requests fail when many wait for a module.
 *
 * No process of the module starts here, so every request stays in the queue.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "authn/module/manager.h"
#include "authn/module/process.h"

/* the documented limit on passwords and tokens that wait for one module */
#define QUEUE 1000

bool
module_process_start(const char *module, ModuleProcess *process)
{
	errno = EAGAIN;
	return false;
}

bool
module_process_send(const ModuleProcess *process, const ModuleRequest *request)
{
	return false;
}

ModuleReceipt
module_process_receive(const ModuleProcess *process, ModuleReport *report)
{
	return MODULE_NOTHING;
}

void
module_process_log(const char *module, const ModuleReport *report)
{
}

/* ModuleResponseFn; arg points to a counter. */
static void
count_failure(void *arg, const ModuleReport *response)
{
	++*(int *) arg;
}

/* Queue n tokens from one address. */
static void
send_tokens(ModuleUse *use, const HbaOrigin *origin, int n, int *nfailed)
{
	for (int i = 0; i < n; i++)
		module_send_for(&(LoginQueueEntry) {.origin = origin}, use,
						&(ModuleRequest) {.call = MODULE_AUTHENTICATE},
						count_failure, nfailed);
}

/* Queue the requests for the policies of n connections. */
static void
send_policy_requests(ModuleUse *use, int n, int *nfailed)
{
	for (int i = 0; i < n; i++)
		module_send(use, &(ModuleRequest) {.call = MODULE_LIMIT}, count_failure,
					nfailed);
}

static void
test_flood_of_tokens_fails_only_itself(void **state)
{
	static const HbaOrigin flooder = {.address = {1}};
	static const HbaOrigin other = {.address = {2}};
	ModuleUse *use = module_use("flooded", BYTES_EMPTY);
	int nflood_failed = 0;
	int nother_failed = 0;

	send_tokens(use, &flooder, QUEUE + 1, &nflood_failed);
	assert_int_equal(nflood_failed, 1);
	send_policy_requests(use, 1, &nother_failed);
	send_tokens(use, &other, 1, &nother_failed);
	assert_int_equal(nother_failed, 0);
	assert_int_equal(nflood_failed, 2);
}

/* After a reload, all connections ask for their policies at the same time. */
static void
test_recheck_of_all_connections_fails_nobody(void **state)
{
	static const HbaOrigin origin = {.address = {1}};
	ModuleUse *use = module_use("reloaded", BYTES_EMPTY);
	int nfailed = 0;

	send_policy_requests(use, 3 * QUEUE, &nfailed);
	send_tokens(use, &origin, 1, &nfailed);
	assert_int_equal(nfailed, 0);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_flood_of_tokens_fails_only_itself),
		cmocka_unit_test(test_recheck_of_all_connections_fails_nobody),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
