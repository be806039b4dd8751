/*
 * memberpolicy_digest.h
 *    Computes the digest of this member's access policy.
 */
#ifndef RAFTWORKER_HEALTH_MEMBERPOLICY_DIGEST_H
#define RAFTWORKER_HEALTH_MEMBERPOLICY_DIGEST_H

#include <stdbool.h>

#include "memberreport.h"

/* Start the thread, which ends with the process.  The member id must be set. */
extern void memberpolicy_digest_start(void);

/*
 * Copy the digest, if it was computed anew since the last call.  The thread
 * calls consensus_wake() when that is so.  Thread: consensus.
 */
extern bool memberpolicy_digest_take(MemberPolicyDigest *digest);

#endif /* RAFTWORKER_HEALTH_MEMBERPOLICY_DIGEST_H */
