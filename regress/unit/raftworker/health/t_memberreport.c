/*
 * t_memberreport.c
 *    The reports of members, also of other releases.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "raftworker/health/memberreport.h"

#define HBA (1U << MEMBER_POLICY_HBA)
#define MODULES (1U << MEMBER_POLICY_MODULES)

static void
put_part(Buf *frame, const char *name, bool is_local, uint64_t digest)
{
	buf_put_bytes(frame, bytes_from_cstr(name));
	buf_put_u8(frame, is_local);
	buf_put_u64(frame, digest);
}

static void
test_later_release(void **state)
{
	Buf frame = {0};
	MemberReport report;

	buf_put_u16(&frame, 9);
	buf_put_u8(&frame, true);
	buf_put_bytes(
		&frame, BYTES_LITERAL("9.0~rc\"}\n-and-a-very-long-suffix-behind-it"));
	buf_put_u8(&frame, 2);
	put_part(&frame, "unknown", false, 1);
	put_part(&frame, "hba_file", true, 2);
	buf_put_u8(&frame, 2);
	buf_put_u8(&frame, 3);
	buf_put_u8(&frame, true);
	buf_put_u64(&frame, 10);
	buf_put_u64(&frame, 20);
	buf_put_u64(&frame, 30);
	buf_put_u8(&frame, false);
	buf_put_u8(&frame, true);
	buf_put_u8(&frame, 1);
	buf_put_u64(&frame, 77);
	buf_put_u64(&frame, 88);
	buf_put_u64(&frame, 1 << 20);
	for (size_t len = 0; len < frame.len; len++)
		assert_false(memberreport_decode(bytes_make(frame.data, len), &report));
	buf_put_u64(&frame, 0);
	assert_true(memberreport_decode(buf_bytes(&frame), &report));
	assert_int_equal(report.space.resources.disk, DISK_PLENTY);
	assert_int_equal(report.space.resources.memory_capacity, 10);
	assert_int_equal(report.space.resources.data_bytes, 20);
	assert_int_equal(report.space.resources.tables_bytes, 30);
	assert_false(report.space.resources.expects_room);
	assert_true(report.space.resources.is_exhausted);
	assert_int_equal(report.space.naside, 1);
	assert_int_equal(report.space.aside[0], 77);
	assert_int_equal(report.quota_bytes, 88);
	assert_int_equal(report.conditions, CONDITION_AUDIT_FAILING);
	assert_int_equal(report.encryption, MEMBER_ENCRYPTION_ON);
	assert_int_equal(report.newest_format, 9);
	assert_true(report.is_new);
	assert_string_equal(report.release, "9.0~rc?"
										"??"
										"-and-a-very-long-suffi");
	assert_int_equal(report.policy.known, HBA);
	assert_int_equal(report.policy.local, HBA);
	assert_int_equal(report.policy.digests[MEMBER_POLICY_HBA], 2);
	buf_free(&frame);
}

static void
test_compare(void **state)
{
	MemberPolicyDigest own = {
		.known = HBA | MODULES,
		.digests = {[MEMBER_POLICY_HBA] = 1, [MEMBER_POLICY_MODULES] = 1},
	};
	MemberPolicyDigest other = {.known = HBA};

	/* an older release does not know all parts */
	assert_int_equal(memberreport_compare(&own, &other), HBA);
	other.known |= MODULES;
	other.local = MODULES;
	assert_int_equal(memberreport_compare(&own, &other), HBA | MODULES);
	assert_int_equal(memberreport_compare(&other, &own), HBA);
}

static void
test_names(void **state)
{
	MemberPolicyParts parts;
	Buf names = {0};

	assert_true(memberpolicy_parse_parts(" modules,, hba_file ", &parts));
	assert_int_equal(parts, HBA | MODULES);
	memberpolicy_put_part_names(parts, &names);
	assert_true(bytes_equal_cstr(buf_bytes(&names), "hba_file, modules"));
	assert_true(memberpolicy_parse_parts("all", &parts));
	assert_int_equal(parts, (1U << MEMBER_POLICY_NPARTS) - 1);
	assert_false(memberpolicy_parse_parts("hba_file,hba", &parts));
	buf_free(&names);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_later_release),
		cmocka_unit_test(test_compare),
		cmocka_unit_test(test_names),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
