/*
 * memberreport.c
 *    Encodes, decodes and compares the reports of members; no I/O.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* this layer and below */
#include "memberreport.h"

static bool get_part(Cursor *cur, MemberPolicyDigest *policy);
static void put_space(const SpaceReport *space, Buf *out);
static bool get_space(Cursor *cur, SpaceReport *space);

void
memberreport_encode(const MemberReport *report, Buf *out)
{
	const MemberPolicyDigest *policy = &report->policy;

	Assert(report->newest_format != 0);
	buf_put_u16(out, report->newest_format);
	buf_put_u8(out, report->is_new);
	buf_put_bytes(out, bytes_from_cstr(report->release));
	buf_put_u8(out, (uint8_t) __builtin_popcount(policy->known));
	for (MemberPolicyPart part = 0; part < MEMBER_POLICY_NPARTS; part++)
	{
		if ((policy->known & 1U << part) == 0)
			continue;
		buf_put_bytes(out, bytes_from_cstr(memberpolicy_part_name(part)));
		buf_put_u8(out, (policy->local & 1U << part) != 0);
		buf_put_u64(out, policy->digests[part]);
	}
	buf_put_u8(out, (uint8_t) report->encryption);
	put_space(&report->space, out);
	buf_put_u64(out, (uint64_t) report->quota_bytes);
	buf_put_u64(out, report->conditions);
}

/*
 * Decode another member's report.  The release is truncated and sanitized, and
 * fields that a later release appends are ignored.
 */
bool
memberreport_decode(Bytes frame, MemberReport *report)
{
	Cursor cur = cursor_make(frame);
	uint8_t is_new;
	uint8_t nparts;
	uint8_t encryption;
	uint64_t quota;
	Bytes release;

	memset(report, 0, sizeof(*report));
	if (!cursor_get_u16(&cur, &report->newest_format) ||
		report->newest_format == 0 || !cursor_get_u8(&cur, &is_new) ||
		!cursor_get_bytes(&cur, &release) || !cursor_get_u8(&cur, &nparts))
		return false;
	report->is_new = is_new != 0;
	/* the release becomes a label of a metric, which is not escaped */
	for (size_t i = 0; i < size_min(release.len, STATUS_RELEASE_BYTES - 1); i++)
	{
		uint8_t c = release.data[i];
		bool is_plain = isalnum(c) || (c != 0 && strchr("+-._~", c) != NULL);

		report->release[i] = is_plain ? (char) c : '?';
	}
	while (nparts-- > 0)
	{
		if (!get_part(&cur, &report->policy))
			return false;
	}
	if (!cursor_get_u8(&cur, &encryption) ||
		(encryption != MEMBER_ENCRYPTION_OFF &&
		 encryption != MEMBER_ENCRYPTION_ON))
		return false;
	report->encryption = (MemberEncryption) encryption;
	if (!get_space(&cur, &report->space) || !cursor_get_u64(&cur, &quota) ||
		quota > INT64_MAX || !cursor_get_u64(&cur, &report->conditions))
		return false;
	report->quota_bytes = (int64_t) quota;
	return true;
}

MemberPolicyParts
memberreport_compare(const MemberPolicyDigest *own,
					 const MemberPolicyDigest *other)
{
	MemberPolicyParts different = 0;

	for (MemberPolicyPart part = 0; part < MEMBER_POLICY_NPARTS; part++)
	{
		if (own->digests[part] != other->digests[part])
			different |= 1U << part;
	}
	return different & own->known & other->known & ~own->local;
}

/*
 * Read one part's digest.  A part that this release does not know is skipped.
 */
static bool
get_part(Cursor *cur, MemberPolicyDigest *policy)
{
	Bytes name;
	uint8_t is_local;
	uint64_t digest;
	MemberPolicyPart part;

	if (!cursor_get_bytes(cur, &name) || !cursor_get_u8(cur, &is_local) ||
		!cursor_get_u64(cur, &digest))
		return false;
	part = memberpolicy_find_part(name);
	if (part == MEMBER_POLICY_NPARTS)
		return true;
	policy->known |= 1U << part;
	policy->local |= (MemberPolicyParts) (is_local != 0) << part;
	policy->digests[part] = digest;
	return true;
}

/* Append the part about resources. */
static void
put_space(const SpaceReport *space, Buf *out)
{
	Assert(space->naside <= lengthof(space->aside));
	buf_put_u8(out, (uint8_t) space->resources.disk);
	buf_put_u8(out, space->resources.lacks_memory);
	buf_put_u64(out, space->resources.memory_capacity);
	buf_put_u64(out, space->resources.data_bytes);
	buf_put_u64(out, space->resources.tables_bytes);
	buf_put_u8(out, space->resources.expects_room);
	buf_put_u8(out, space->resources.is_exhausted);
	buf_put_u8(out, (uint8_t) space->naside);
	for (uint32_t i = 0; i < space->naside; i++)
		buf_put_u64(out, space->aside[i]);
}

/* Read the part about resources.  Returns false if it is malformed. */
static bool
get_space(Cursor *cur, SpaceReport *space)
{
	MemberResources *resources = &space->resources;
	uint8_t disk;
	uint8_t lacks_memory;
	uint8_t expects_room;
	uint8_t is_exhausted;
	uint8_t naside;

	if (!cursor_get_u8(cur, &disk) || disk > DISK_PLENTY ||
		!cursor_get_u8(cur, &lacks_memory) ||
		!cursor_get_u64(cur, &resources->memory_capacity) ||
		!cursor_get_u64(cur, &resources->data_bytes) ||
		!cursor_get_u64(cur, &resources->tables_bytes) ||
		!cursor_get_u8(cur, &expects_room) ||
		!cursor_get_u8(cur, &is_exhausted) || !cursor_get_u8(cur, &naside) ||
		naside > lengthof(space->aside))
		return false;
	resources->disk = (DiskLevel) disk;
	resources->lacks_memory = lacks_memory != 0;
	resources->expects_room = expects_room != 0;
	resources->is_exhausted = is_exhausted != 0;
	for (space->naside = 0; space->naside < naside; space->naside++)
	{
		if (!cursor_get_u64(cur, &space->aside[space->naside]))
			return false;
	}
	return true;
}
