/*
 * t_expiry.c
 *    What the log says of the end of certificates, once each, and the copy for
 *    /metrics.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "net/tls/expiry.h"

#include "log_capture.h"

#define DAY 86400
#define NOW (20000 * (int64_t) DAY) /* 2024-10-04 */

static char text[4096];

/* what a look at this time writes */
static const char *
warned(CertExpiry *validity, int64_t now_s)
{
	log_capture_begin();
	expiry_warn(validity, now_s);
	return log_capture_end(text, sizeof(text));
}

static ValidityDate
date_until(int64_t until_s)
{
	return (ValidityDate) {.setting = "cert_file",
						   .subject = "CN=server",
						   .serial = "0A",
						   .until_s = until_s};
}

static void
test_each_limit_is_told_once(void **state)
{
	static const struct
	{
		int64_t left_s;
		const char *says; /* NULL: nothing */
	} rows[] = {
		{40 * DAY, NULL},
		{30 * DAY + 1, NULL},
		{30 * DAY - 1,
		 "WARNING: cert_file: the certificate \"CN=server\" (serial 0A) expires in less than 30 days, at 2024-10-04 00:00:00 UTC"},
		{29 * DAY, NULL},
		{7 * DAY - 1, "in less than 7 days"},
		{6 * DAY, NULL},
		{DAY - 1, "in less than 1 day, at"},
		{1, NULL},
		{0,
		 "ERROR: cert_file: the certificate \"CN=server\" (serial 0A) has expired: it was valid until"},
		{-DAY, NULL},
		/* the clock was put back */
		{6 * DAY, NULL},
		{-1, "has expired: it was valid until"},
	};
	static CertExpiry validity;
	ValidityDate date = date_until(NOW);

	expiry_add(&validity, &date);
	for (size_t i = 0; i < lengthof(rows); i++)
	{
		const char *said = warned(&validity, NOW - rows[i].left_s);

		if (rows[i].says == NULL ? said[0] != '\0' :
								   strstr(said, rows[i].says) == NULL)
			fail_msg("row %zu: %s", i, said);
	}
}

static void
test_lists_and_the_future(void **state)
{
	static CertExpiry validity;
	ValidityDate list = date_until(NOW);
	ValidityDate early = date_until(NOW + 99 * DAY);

	list.is_list = true;
	expiry_add(&validity, &list);
	assert_string_equal(warned(&validity, NOW - 100), "");
	assert_non_null(strstr(warned(&validity, NOW + 1), "it remains in effect"));
	assert_string_equal(warned(&validity, NOW + DAY), "");

	strcpy(early.serial, "0B");
	early.from_s = NOW + 10 * DAY;
	expiry_add(&validity, &early);
	assert_non_null(
		strstr(warned(&validity, NOW + DAY), "is not valid before 2024-10-14"));
	assert_string_equal(warned(&validity, NOW + DAY), "");
}

/* Prometheus refuses a page on which two lines have the same labels */
static void
test_one_date_for_the_same_labels(void **state)
{
	static CertExpiry validity;
	ValidityDate late = date_until(NOW + DAY);
	ValidityDate soon = date_until(NOW);

	expiry_add(&validity, &late);
	expiry_add(&validity, &soon);
	expiry_add(&validity, &late);
	assert_int_equal(validity.n, 1);
	assert_int_equal(validity.dates[0].until_s, NOW);
	for (int i = 0; i < VALIDITY_MAX + 10; i++)
	{
		snprintf(late.serial, sizeof(late.serial), "%d", i);
		expiry_add(&validity, &late);
	}
	assert_int_equal(validity.n, VALIDITY_MAX);
}

static void
test_publishing(void **state)
{
	static CertExpiry validity;
	static CertExpiry copy;
	ValidityDate date = date_until(NOW);
	ControlSizes sizes = {.nslots = 1};
	uint64_t *memory = calloc(1, expiry_shmem_size(&sizes));

	expiry_shmem_init(memory, &sizes);
	expiry_read(&copy);
	assert_int_equal(copy.n, 0);
	expiry_add(&validity, &date);
	expiry_publish(&validity);
	expiry_read(&copy);
	assert_memory_equal(&copy, &validity, sizeof(copy));
	/* the postmaster has died while it wrote */
	memory[0]++;
	expiry_read(&copy);
	assert_int_equal(copy.n, 0);
	free(memory);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_limit_is_told_once),
		cmocka_unit_test(test_lists_and_the_future),
		cmocka_unit_test(test_one_date_for_the_same_labels),
		cmocka_unit_test(test_publishing),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
