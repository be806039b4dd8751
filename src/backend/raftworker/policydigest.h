/*
 * policydigest.h
 *    Computes the digest of this member's access policy.
 */
#ifndef RAFTWORKER_POLICYDIGEST_H
#define RAFTWORKER_POLICYDIGEST_H

#include <stdbool.h>

#include "memberreport.h"

/* Start the thread, which ends with the process.  The member id must be set. */
extern void policydigest_start(void);

/*
 * Copy the digest, if it was computed anew since the last call.  The thread
 * calls consensus_wake() when that is so.  Thread: consensus.
 */
extern bool policydigest_take(PolicyDigest *digest);

#endif /* RAFTWORKER_POLICYDIGEST_H */
