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
static uint64_t nreported_permitted;
static uint64_t nreports;
static uint64_t ncommon_reports;

static void
on_report(Bytes client, uint64_t count, uint64_t npermitted)
{
	assert_true(count > 0);
	ncommon_reports += client.len == 0;
	nreported_permitted += npermitted;
	nreported += count;
	nreports++;
}

static int
reset(void **state)
{
	auditlimit_end();
	auditlimit_begin(on_report);
	nreported = nreported_permitted = nreports = ncommon_reports = 0;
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
	assert_int_equal(nreported_permitted, 0);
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
	assert_int_equal(ncommon_reports, 0);
}

/* Add events of a user to a volume until one is refused.  Returns their size.
 */
static int64_t
fill(const char *user, int64_t *free_bytes, int64_t now_ms)
{
	const AuditClient client = {.user = bytes_from_cstr(user)};
	const int64_t before = *free_bytes;

	for (;; *free_bytes -= 3 * EVENT_BYTES)
	{
		auditlimit_set_space(*free_bytes);
		if (!auditlimit_admit_permitted(&client, 3 * EVENT_BYTES, 3, now_ms))
			return before - *free_bytes;
	}
}

/* Each user takes half of what it finds, once a day and once in a shortage. */
static void
test_shares(void **state)
{
	const int64_t slack = AUDITLIMIT_BURST_BYTES + 6 * EVENT_BYTES;
	int64_t free_bytes = 64 << 20;

	assert_in_range(fill("a", &free_bytes, 1), 32 << 20, (32 << 20) + slack);
	assert_in_range(fill("b", &free_bytes, 1), 15 << 20, 17 << 20);
	(void) auditlimit_work(HOUR_MS);
	assert_int_equal(nreported, 6);
	assert_int_equal(nreported_permitted, 6);
	assert_in_range(fill("a", &free_bytes, HOUR_MS), 1, slack);
	assert_in_range(fill("a", &free_bytes, 25 * HOUR_MS), 7 << 20, 9 << 20);
	auditlimit_set_space(-1);
	assert_in_range(fill("a", &free_bytes, 25 * HOUR_MS), 3 << 20, 5 << 20);
	assert_int_equal(auditlimit_work(50 * HOUR_MS), -1);
}

/* Any number of addresses take one share, and give no user a new one. */
static void
test_many_addresses(void **state)
{
	const int64_t slack = AUDITLIMIT_BURST_BYTES + 6 * EVENT_BYTES;
	int64_t free_bytes = 32 << 20;

	(void) fill("a", &free_bytes, 1);
	for (int network = 0; network < 20 * AUDITLIMIT_MAX_CLIENTS; network++)
	{
		auditlimit_set_space(free_bytes);
		free_bytes -= admit(stranger(network), 1) * EVENT_BYTES;
	}
	assert_in_range(free_bytes, 7 << 20, 8 << 20);
	assert_in_range(fill("a", &free_bytes, 1), 0, slack);
	auditlimit_end();
	assert_int_equal(ncommon_reports, 1);
}

/* The last eighth of a volume is shared out, but at most 4 GiB. */
static void
test_nearly_full(void **state)
{
	const uint64_t gib = UINT64_C(1) << 30;

	assert_false(auditlimit_is_nearly_full(gib, 8 * gib));
	assert_true(auditlimit_is_nearly_full(gib - 1, 8 * gib));
	assert_false(auditlimit_is_nearly_full(4 * gib, 800 * gib));
	assert_true(auditlimit_is_nearly_full(4 * gib - 1, 800 * gib));
	assert_false(auditlimit_is_nearly_full(0, 0));
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(test_flood, reset),
		cmocka_unit_test_setup(test_many_clients, reset),
		cmocka_unit_test_setup(test_shares, reset),
		cmocka_unit_test_setup(test_many_addresses, reset),
		cmocka_unit_test(test_nearly_full),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
