/*
 * t_auditlimit.c
 *    The rate limit of refusals in the audit, with a simulated clock.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "authn/authenticator/auditlimit.h"

#define EVENT_BYTES 500
#define HOUR_MS 3600000

static uint64_t nreported;
static uint64_t nreports;

static void
on_report(Bytes client, uint64_t count, uint64_t npermitted)
{
	assert_true(client.len > 0 && count > 0 && npermitted == 0);
	nreported += count;
	nreports++;
}

static int
reset(void **state)
{
	auditlimit_end();
	auditlimit_begin(on_report);
	nreported = nreports = 0;
	return 0;
}

/* A client without a user, which has a new address in its IPv6 network. */
static AuditClient
stranger(int network)
{
	static int host;
	AuditClient client = {.origin.address = {0x20}};

	host++;
	memcpy(client.origin.address + 4, &network, sizeof(network));
	memcpy(client.origin.address + 12, &host, sizeof(host));
	return client;
}

static bool
admit(AuditClient client, int64_t now_ms)
{
	return auditlimit_admit(&client, EVENT_BYTES, now_ms);
}

/* A long flood gets the sustained rate, and its neighbors lose nothing. */
static void
test_flood(void **state)
{
	const int64_t limit =
		AUDITLIMIT_BURST_BYTES + HOUR_MS * AUDITLIMIT_BYTES_PER_MS;
	AuditClient others[] = {stranger(2), stranger(1), stranger(1), stranger(1)};
	int64_t nadmitted = 0;

	others[1].user = others[2].login_name = BYTES_LITERAL("alice");
	strcpy(others[3].origin.certificate.serial, "1F");
	for (int64_t now_ms = 0; now_ms < HOUR_MS; now_ms += 100)
	{
		nadmitted += admit(stranger(1), now_ms);
		for (size_t i = 0; i < lengthof(others) && now_ms % 1000 == 0; i++)
			assert_true(admit(others[i], now_ms));
		assert_in_range(auditlimit_work(now_ms), 1, AUDITLIMIT_REPORT_MS);
	}
	assert_int_equal(auditlimit_work(2 * HOUR_MS), -1);
	assert_in_range(nadmitted * EVENT_BYTES, limit - EVENT_BYTES,
					limit + EVENT_BYTES);
	assert_int_equal(nadmitted + nreported, HOUR_MS / 100);
	assert_in_range(nreports, 300, HOUR_MS / AUDITLIMIT_REPORT_MS);
}

/* A crowd hides no newcomer, frees no active flood and loses no count. */
static void
test_many_clients(void **state)
{
	const int n = 2 * AUDITLIMIT_MAX_CLIENTS;

	while (admit(stranger(-1), 0))
		continue;
	while (admit(stranger(-2), 0))
		continue;
	for (int network = 0; network < n; network++)
	{
		assert_true(admit(stranger(network), 0));
		assert_false(admit(stranger(-1), 0));
	}
	assert_int_equal(nreported, 1);
	auditlimit_end();
	assert_int_equal(nreported, n + 2);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(test_flood, reset),
		cmocka_unit_test_setup(test_many_clients, reset),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
