/*
 * metricsmembers.c
 *    The state of this member and its cluster, the releases of the members, the
 *    data format, and differences of their access policies.
 *
 * Members that are not connected to this one are left out.
 */
#include "server.h"

/* this layer and below */
#include "common/memberpolicy.h"
#include "metrics.h"
#include "state/membership/member.h"
#include "storage/ipc/control.h"

#define RELEASE_METRIC "claviger_member_newest_data_format"
#define POLICY_METRIC "claviger_policy_difference"

static void put_state(Buf *out);
static void put_audit_space(Buf *out);
static void put_cluster(Buf *out);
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
	put_state(out);
	put_audit_space(out);
	put_cluster(out);
}

/* Append the metrics that show the state of this member. */
static void
put_state(Buf *out)
{
	const ConditionSet conditions = raftstatus_conditions();
	const MemberCondition own = member_condition(conditions);

	metrics_put_head(out, "claviger_member_state", "gauge",
					 "1 for the state of this member.");
	buf_printf(
		out,
		"claviger_member_state{state=\"%s\",service=\"%s\",reason=\"%s\",runbook=\"%s\"} 1\n",
		own.state, own.service, own.reason != NULL ? own.reason : "",
		own.runbook != NULL ? own.runbook : "");
	metrics_put_value(out, "claviger_member_serving", "gauge",
					  "1 while this member serves clients, fully or partially.",
					  (own.effects & EFFECT_NO_SERVICE) == 0);
	metrics_put_value(
		out, "claviger_member_set_aside", "gauge",
		"1 while this member serves no clients because it lacks disk space or memory that the others have.",
		(own.effects & EFFECT_SET_ASIDE) != 0);
	metrics_put_value(
		out, "claviger_member_impaired", "gauge",
		"1 while this member sends gRPC clients to the others because its audit, a module or a process keeps failing.",
		(own.effects & EFFECT_CLOSES_GRPC) != 0);
	metrics_put_value(out, "claviger_store_full", "gauge",
					  "1 while this member refuses writes for lack of memory.",
					  (conditions & CONDITION_MEMORY_FULL) != 0);
}

/* Append the space of the audit's volume, if a sink reports it. */
static void
put_audit_space(Buf *out)
{
	const ControlReports *reports = control_reports();

	if (reports->audit_total_bytes == 0)
		return;
	metrics_put_value(out, "claviger_audit_free_bytes", "gauge",
					  "Free space on the volume of the audit log.",
					  reports->audit_free_bytes);
	metrics_put_value(
		out, "claviger_audit_nearly_full", "gauge",
		"1 while each user is limited to a share of the audit log's free space.",
		reports->audit_is_nearly_full);
}

/* Append the metrics that show the cluster as this member sees it. */
static void
put_cluster(Buf *out)
{
	const ClusterCondition cluster = raftstatus_cluster_condition();

	metrics_put_value(out, "claviger_cluster_voters", "gauge",
					  "Members that vote.", cluster.nvoters);
	metrics_put_value(out, "claviger_cluster_serving_voters", "gauge",
					  "Voters that serve clients, as far as this member knows.",
					  cluster.nserving);
	metrics_put_value(
		out, "claviger_cluster_failure_tolerance", "gauge",
		"How many more voters may fail, as far as this member knows.",
		cluster.failure_tolerance);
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
