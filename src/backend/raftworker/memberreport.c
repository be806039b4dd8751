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
