/*
 * memberreport.h
 *    What a member tells the others about its release, its access policy and
 *    its resources.
 *
 *  report := newest format u16, is new u8, release, number of parts u8, parts,
 *            encryption u8, space, quota u64, conditions u64
 *  part   := name, is local u8, digest u64
 *  space  := disk level u8, lacks memory u8, memory capacity u64, data bytes
 *            u64, tables bytes u64, expects room u8, is exhausted u8,
 *            number of ids u8, ids u64
 *
 * Texts have their lengths before them.  Unknown parts, and bytes behind the
 * last field, are ignored: a later release may have more to say.
 */
#ifndef RAFTWORKER_HEALTH_MEMBERREPORT_H
#define RAFTWORKER_HEALTH_MEMBERREPORT_H

#include <stdbool.h>
#include <stdint.h>

#include "raftworker/health/asideplan.h"
#include "common/memberpolicy.h"
#include "lib/buf.h"
#include "storage/ipc/raftstatus.h"

typedef struct MemberPolicyDigest
{
	MemberPolicyParts known; /* those with a digest; 0: none computed yet */
	MemberPolicyParts local; /* meant to differ: the setting local_policy */
	uint64_t digests[MEMBER_POLICY_NPARTS];
} MemberPolicyDigest;

/* see shortagestep.c; all zeros if the member has sent none */
typedef struct SpaceReport
{
	MemberResources resources;
	uint32_t naside;					/* 0 unless the member leads */
	uint64_t aside[STATUS_MAX_MEMBERS]; /* ids of the members set aside */
} SpaceReport;

typedef struct MemberReport
{
	uint16_t newest_format;
	bool is_new; /* the member has not served clients yet */
	char release[STATUS_RELEASE_BYTES]; /* letters, digits and "+-._~?" */
	MemberPolicyDigest policy;
	MemberEncryption encryption;
	SpaceReport space;
	int64_t quota_bytes; /* positive; 0: not reported */
	ConditionSet conditions;
} MemberReport;

/* Append the body of a PEER_FRAME_STATUS. */
extern void memberreport_encode(const MemberReport *report, Buf *out);
/* False if the frame is malformed.  The report borrows nothing. */
extern bool memberreport_decode(Bytes frame, MemberReport *report);

/*
 * The parts that both digests have, and in which they differ, without those
 * that are local in `own`.
 */
extern MemberPolicyParts memberreport_compare(const MemberPolicyDigest *own,
											  const MemberPolicyDigest *other);

#endif /* RAFTWORKER_HEALTH_MEMBERREPORT_H */
