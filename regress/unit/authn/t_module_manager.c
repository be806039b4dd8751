/*
 * t_module_manager.c
 *    Which requests fail when many wait for a module, and what becomes of each
 *    audit event.
 *
 * Only the module "sink" gets a process, which is simulated.  The requests for
 * other modules stay in the queue.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <sys/eventfd.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "authn/module/manager.h"
#include "authn/module/process.h"
#include "claviger/module.h"

/* the documented limit on passwords and tokens that wait for one module */
#define QUEUE 1000

/* a request of the audit; each of its events is the line "REQUEST EVENT" */
typedef struct AuditRequest
{
	int nevents;
	int nhandled; /* by the sink */
	int nkept;
	int nresponses;
	bool is_ok;
} AuditRequest;

static AuditRequest audit_requests[3000];
static ModuleReport sink_response;
static bool sink_has_response;

/*
 * Handle some events of a packet.  Sometimes one of them fails, as in audit(),
 * and sometimes all of them fail, as in audit_flush().
 */
static void
sink_handle(Bytes packet)
{
	static uint8_t kept[60];
	char *const text = strndup((const char *) packet.data, packet.len);
	const bool fails_all = random() % 16 == 0;
	const size_t max = 1 + (size_t) random() % lengthof(kept);
	size_t n = 0;
	char *lines = text;

	for (; lines != NULL && n < max; n++)
	{
		int request, event;

		assert_int_equal(
			sscanf(strsep(&lines, "\n"), "%d %d", &request, &event), 2);
		/* in their order, none twice, and none after its request has ended */
		assert_int_equal(event, audit_requests[request].nhandled++);
		assert_int_equal(audit_requests[request].nresponses, 0);
		kept[n] = !fails_all && random() % 100 != 0;
		audit_requests[request].nkept += kept[n];
	}
	sink_response.kept = bytes_make(kept, n);
	free(text);
}

bool
module_process_start(const char *module, ModuleProcess *process)
{
	errno = EAGAIN;
	if (strcmp(module, "sink") != 0)
		return false;
	*process = (ModuleProcess) {.pid = INT_MAX, .fd = eventfd(0, 0)};
	return true;
}

bool
module_process_send(const ModuleProcess *process, const ModuleRequest *request)
{
	sink_response =
		(ModuleReport) {.kind = MODULE_RESPONSE, .max_processes = 1};
	sink_has_response = true;
	if (request->call == MODULE_AUDIT)
		sink_handle(request->event);
	return true;
}

ModuleReceipt
module_process_receive(const ModuleProcess *process, ModuleReport *report)
{
	if (!sink_has_response)
		return MODULE_NOTHING;
	*report = sink_response;
	sink_has_response = false;
	return MODULE_REPORTED;
}

void
module_process_log(const char *module, const ModuleReport *report,
				   const char *address)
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

/* ModuleResponseFn; arg points to an AuditRequest. */
static void
note_response(void *arg, const ModuleReport *response)
{
	AuditRequest *request = arg;

	request->nresponses++;
	request->is_ok = response->result == CLAV_OK;
}

/* A request succeeds if all of its events are kept, and only then. */
static void
test_audit_results_follow_the_events(void **state)
{
	ModuleUse *use = module_use("sink", BYTES_EMPTY);
	size_t nok = 0;

	guc_module_timeout = 600000;
	srandom(1);
	for (size_t i = 0; i < lengthof(audit_requests); i++)
	{
		Buf lines = {0};

		audit_requests[i].nevents = 1 + (int) (random() % 30);
		for (int n = 0; n < audit_requests[i].nevents; n++)
			buf_printf(&lines, "%s%zu %d", n > 0 ? "\n" : "", i, n);
		module_send(
			use,
			&(ModuleRequest) {.call = MODULE_AUDIT, .event = buf_bytes(&lines)},
			note_response, &audit_requests[i]);
		buf_free(&lines);
		if (random() % 5 == 0)
			module_work();
	}
	while (sink_has_response)
		module_work();
	for (size_t i = 0; i < lengthof(audit_requests); i++)
	{
		const AuditRequest *request = &audit_requests[i];

		assert_int_equal(request->nresponses, 1);
		assert_int_equal(request->is_ok, request->nkept == request->nevents);
		/* a failure does not hide the later events from the module */
		assert_int_equal(request->nhandled, request->nevents);
		nok += request->is_ok;
	}
	assert_in_range(nok, 1, lengthof(audit_requests) - 1);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		/* first, because the others leave requests of clients without slots */
		cmocka_unit_test(test_audit_results_follow_the_events),
		cmocka_unit_test(test_flood_of_tokens_fails_only_itself),
		cmocka_unit_test(test_recheck_of_all_connections_fails_nobody),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
