/*
 * metricsmembers.c
 *    The releases of the members, the data format, and differences of their
 *    access policies.
 *
 * Members that are not connected to this one are left out.
 */
#include "server.h"

/* this layer and below */
#include "common/memberpolicy.h"
#include "metrics.h"
#include "state/membership/member.h"

#define RELEASE_METRIC "claviger_member_newest_data_format"
#define POLICY_METRIC "claviger_policy_difference"

static void put_release(Buf *out, const MemberStatus *member);
static void put_difference(Buf *out, const MemberStatus *member);

/*
 * Append the metrics for the data format and for each member's release and
 * policy.
 */
void
metrics_write_members(Buf *out)
{
	const RaftStatus *status = raftstatus_get();

	metrics_put_value(out, "claviger_data_format", "gauge",
					  "The data format in use.", store_pin()->format);
	store_unpin();
	metrics_put_head(
		out, RELEASE_METRIC, "gauge",
		"The newest data format that the release of a member supports.");
	for (size_t i = 0; i < lengthof(status->members); i++)
		put_release(out, &status->members[i]);
	metrics_put_head(
		out, POLICY_METRIC, "gauge",
		"Whether a part of the access policy of a member differs from that of this member: 1 or 0.");
	for (size_t i = 0; i < lengthof(status->members); i++)
		put_difference(out, &status->members[i]);
}

/*
 * Append a member's sample, if it has reported.  The release needs no escaping,
 * because memberreport_decode() has sanitized it.
 */
static void
put_release(Buf *out, const MemberStatus *member)
{
	uint64_t id = atomic_load(&member->id);
	uint32_t format = atomic_load(&member->newest_format);
	char release[STATUS_RELEASE_BYTES];

	if (id == 0 || format == 0)
		return;
	member_release(member, release);
	buf_printf(out,
			   RELEASE_METRIC "{member=\"%" PRIx64 "\",release=\"%s\"} %" PRIu32
							  "\n",
			   id, release, format);
}

/* Append one sample for each part of the policy, if the member has reported. */
static void
put_difference(Buf *out, const MemberStatus *member)
{
	uint64_t id = atomic_load(&member->id);
	MemberPolicyParts parts = atomic_load(&member->policy_difference);

	if (id == 0 || atomic_load(&member->newest_format) == 0)
		return;
	for (MemberPolicyPart part = 0; part < MEMBER_POLICY_NPARTS; part++)
		buf_printf(out,
				   POLICY_METRIC "{member=\"%" PRIx64 "\",part=\"%s\"} %d\n",
				   id, memberpolicy_part_name(part), (parts & 1U << part) != 0);
}
