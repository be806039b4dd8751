/*
 * memberreport.h
 *    What a member tells the others about its release and its access policy.
 *
 *  report := newest format u16, is new u8, release, number of parts u8, parts,
 *            encryption u8
 *  part   := name, is local u8, digest u64
 *
 * Texts have their lengths before them.  Unknown parts, and bytes behind the
 * last field, are ignored: a later release may have more to say.
 */
#ifndef RAFTWORKER_MEMBERREPORT_H
#define RAFTWORKER_MEMBERREPORT_H

#include <stdbool.h>
#include <stdint.h>

#include "common/memberpolicy.h"
#include "lib/buf.h"
#include "storage/ipc/raftstatus.h"

typedef struct MemberPolicyDigest
{
	MemberPolicyParts known; /* those with a digest; 0: none computed yet */
	MemberPolicyParts local; /* meant to differ: the setting local_policy */
	uint64_t digests[MEMBER_POLICY_NPARTS];
} MemberPolicyDigest;

typedef struct MemberReport
{
	uint16_t newest_format;
	bool is_new; /* the member has not served clients yet */
	char release[STATUS_RELEASE_BYTES]; /* letters, digits and "+-._~?" */
	MemberPolicyDigest policy;
	MemberEncryption encryption;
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

#endif /* RAFTWORKER_MEMBERREPORT_H */
