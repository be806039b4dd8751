/*
 * t_procstat_credential.c
 *    A backend's published credentials: the limit, reuse, hostile records, and
 *    their memory.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <sys/mman.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "lib/page.h"

/* this layer and below */
#include "storage/ipc/procstat_credential.h"
#include "subsystem_doubles.h"

static int
count(int slot)
{
	ProcStatCredential entry;
	uint32_t position = 0;
	int n = 0;

	for (; procstat_credential_next(slot, &position, &entry); n++)
		assert_true(strlen(entry.user) < sizeof(entry.user));
	return n;
}

/* The memory that the records of all slots occupy. */
static size_t
resident_bytes(void)
{
	uint8_t *records = control_subsystem(SUBSYSTEM_PROCSTAT);
	size_t bytes = 0;

	for (size_t at = 0; at < procstat_shmem_size(control_sizes());
		 at += page_size())
	{
		unsigned char state;

		assert_int_equal(mincore(records + at, page_size(), &state), 0);
		bytes += (state & 1) * page_size();
	}
	return bytes;
}

static void
test_records(void **state)
{
	static const ControlSizes sizes = {.nslots = 4, .max_request_bytes = 4096};
	const Identity identity = {.kind = IDENTITY_TOKEN,
							   .user = BYTES_LITERAL("ann"),
							   .cred_rev = UINT64_MAX,
							   .login_index = UINT64_MAX,
							   .credential.is_known = true};
	uint8_t garbage[200];
	int other;
	int slot;

	assert_true(control_create(&sizes, double_subsystems));
	other = control_claim_slot();
	slot = control_claim_slot();
	control_attach_slot(slot);
	for (int i = 0; i < PROCSTAT_MAX_CREDENTIALS; i++)
		assert_int_equal(procstat_credential_add(&identity), i);
	assert_int_equal(procstat_credential_add(&identity), -1);
	procstat_credential_remove(-1);
	assert_int_equal(count(slot), PROCSTAT_MAX_CREDENTIALS);
	assert_in_range(resident_bytes() - control_charged_bytes(), 0,
					2 * page_size());
	assert_int_equal(count(other), 0);

	procstat_credential_remove(7);
	assert_int_equal(count(slot), PROCSTAT_MAX_CREDENTIALS - 1);
	assert_int_equal(procstat_credential_add(&identity), 7);

	memset(garbage, 0xff, sizeof(garbage));
	procstat_put(PROCSTAT_CREDENTIALS, 3, garbage, sizeof(garbage));
	assert_int_equal(count(slot), 3);

	/* only the page that count(other) has read remains */
	control_reap_slot(slot);
	assert_int_equal(count(slot), 0);
	assert_int_equal(resident_bytes(), page_size());
	control_destroy();
}

int
main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(test_records)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
