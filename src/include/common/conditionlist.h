/*
 * conditionlist.h
 *    Everything that can be wrong with a member:
 *    CONDITION(symbol, bit, state, effects, reason, runbook).
 *
 * A member can have several conditions at once.  Their effects (condition.h) add
 * up, and the first one in this list supplies the texts, so a cause stands above
 * its consequences.  Any client may see the texts, which are not escaped.  The
 * runbook is a section of the manual, and doc/administration/health.md lists
 * the states.
 *
 * The bits are sent to other members, and are never reused.  No include guard:
 * the list is expanded where it is needed.
 */

/* only in one member's view of another */
CONDITION(CONDITION_UNREACHABLE, 0, "unreachable", EFFECT_NO_SERVICE, "the member is down or cannot be reached", "runbooks.md#a-lost-member")

/* found by the postmaster */
CONDITION(CONDITION_STOPPING, 1, "stopping", EFFECT_NO_SERVICE, "the server is shutting down", "administration/operations.md#shutdown-modes")
CONDITION(CONDITION_WORKER_STOPPED, 2, "stalled", EFFECTS_DEAD | EFFECT_IMPAIRS, "the raft worker makes no progress", "runbooks.md#a-stalled-member")
CONDITION(CONDITION_DISK_HANGS, 3, "stalled", EFFECTS_DEAD | EFFECTS_CANNOT_LEAD, "the raft worker makes no progress because the disk is not responding", "runbooks.md#a-stalled-member")
CONDITION(CONDITION_AUTHENTICATOR_STALLED, 4, "stalled", EFFECTS_NOT_READY | EFFECT_HANDS_OVER, "the authenticator makes no progress", "runbooks.md#a-stalled-member")
CONDITION(CONDITION_SIGNER_STALLED, 5, "stalled", EFFECTS_NOT_READY | EFFECT_HANDS_OVER, "the signer makes no progress", "runbooks.md#a-stalled-member")
CONDITION(CONDITION_VERIFIER_STALLED, 6, "stalled", EFFECTS_NOT_READY | EFFECT_HANDS_OVER, "the verifier makes no progress", "runbooks.md#a-stalled-member")
CONDITION(CONDITION_LESSOR_STALLED, 7, "stalled", EFFECTS_NOT_READY | EFFECT_HANDS_OVER, "the lessor makes no progress", "runbooks.md#a-stalled-member")
CONDITION(CONDITION_PROCESS_DOWN, 8, "stalled", EFFECTS_DEAD | EFFECT_IMPAIRS, "an essential process makes no progress", "runbooks.md#a-stalled-member")

/* The store may be out of date.  The raft worker finds these and most of the rest. */
CONDITION(CONDITION_CORRUPT, 9, "corrupt", EFFECTS_CLOSED, "the member's data differs from that of the majority and is being replaced", "runbooks.md#members-that-disagree")
CONDITION(CONDITION_ASIDE_FOR_DISK, 10, "set aside", EFFECTS_CLOSED | EFFECT_WAITS | EFFECT_SET_ASIDE, "the member is set aside for lack of disk space", "runbooks.md#a-full-disk")
CONDITION(CONDITION_ASIDE_FOR_MEMORY, 11, "set aside", EFFECTS_CLOSED | EFFECT_WAITS | EFFECT_SET_ASIDE, "the member is set aside for lack of memory", "administration/capacity.md#a-member-that-is-set-aside")
CONDITION(CONDITION_POLICY_DIFFERS, 12, "mismatch", EFFECTS_CLOSED | EFFECT_WAITS | EFFECT_HANDS_OVER, "the new member serves no clients until its access policy matches that of another member", "administration/cluster.md#the-same-policy-on-each-member")
CONDITION(CONDITION_WAITING, 13, "waiting", EFFECTS_CLOSED | EFFECT_WAITS, "the server is waiting for other members and will accept clients when enough of them are running", "runbooks.md#a-lost-quorum")
CONDITION(CONDITION_STARTING, 14, "starting", EFFECTS_CLOSED, "the member is loading its data or catching up", "administration/health.md#members-that-lag")

/* Requests time out.  The linearizable read of a probe notices a missing leader by itself. */
CONDITION(CONDITION_POSTMASTER_STALLED, 15, "stalled", EFFECTS_NOT_READY, "the postmaster is not accepting connections", "runbooks.md#a-stalled-member")
CONDITION(CONDITION_NO_LEADER, 16, "no leader", EFFECT_NO_SERVICE, "the member cannot reach a leader", "runbooks.md#a-lost-quorum")
CONDITION(CONDITION_LAGGING, 17, "lagging", EFFECT_NO_SERVICE | EFFECT_SLOW | EFFECTS_CANNOT_LEAD, "the member cannot store or apply log entries in time", "runbooks.md#a-stalled-member")
CONDITION(CONDITION_MAJORITY_LAGS, 30, "majority lags", EFFECT_NO_SERVICE, "too few members store log entries in time", "runbooks.md#a-stalled-member")

/* All members refuse requests, so none of them is impaired. */
CONDITION(CONDITION_ALARM_CORRUPT, 23, "alarm", EFFECT_NO_SERVICE, "the alarm CORRUPT is active", "runbooks.md#members-that-disagree")

/* Requests fail, and other members may be able to serve them. */
CONDITION(CONDITION_AUDIT_FAILING, 20, "audit failing", EFFECT_NO_SERVICE | EFFECT_IMPAIRS, "the audit is not available", "runbooks.md#a-failing-audit-or-module")
CONDITION(CONDITION_PROCESS_FAILING, 18, "process failing", EFFECT_PARTIAL_SERVICE | EFFECT_IMPAIRS, "an essential process keeps failing", "runbooks.md#a-stalled-member")
CONDITION(CONDITION_MODULE_FAILING, 19, "module failing", EFFECT_PARTIAL_SERVICE | EFFECT_IMPAIRS, "a module cannot start", "runbooks.md#a-failing-audit-or-module")

/* stands for any bit that a later release defines */
CONDITION(CONDITION_UNKNOWN, 21, "unknown", EFFECT_NO_SERVICE, "the member reports a condition that this release does not know", "administration/health.md#the-state-of-a-member")
CONDITION(CONDITION_LEARNER, 22, "learner", EFFECT_NO_SERVICE, "a learner serves only serializable reads until it is promoted", "administration/cluster.md#learners")

/* Writes are refused. */
CONDITION(CONDITION_STEPPING_ASIDE, 24, "stepping aside", EFFECT_PARTIAL_SERVICE | EFFECTS_CANNOT_LEAD, "the member lacks disk space or memory that the others have", "administration/capacity.md#a-member-that-is-set-aside")
CONDITION(CONDITION_DISK_FULL, 25, "disk full", EFFECT_PARTIAL_SERVICE, "the member refuses new data because its volume is nearly full", "runbooks.md#a-full-disk")
CONDITION(CONDITION_MEMORY_FULL, 26, "memory full", EFFECT_PARTIAL_SERVICE, "the member refuses new data for lack of memory", "monitoring.md#clavigermemoryfull")
CONDITION(CONDITION_ALARM_NO_SPACE, 27, "alarm", EFFECT_PARTIAL_SERVICE, "the member refuses new data because the alarm NOSPACE is active", "runbooks.md#a-full-quota")
CONDITION(CONDITION_NEARLY_FULL, 31, "nearly full", EFFECT_PARTIAL_SERVICE, "the store is full, apart from the reserve for administrators", "runbooks.md#a-full-quota")

/* Clients notice nothing. */
CONDITION(CONDITION_TABLES_DAMAGED, 28, "damaged", EFFECT_MAY_NOT_RESTART, "a table file is damaged, so the member may be unable to restart", "runbooks.md#a-damaged-file")
CONDITION(CONDITION_MASTER_KEY_MISSING, 29, "key missing", EFFECT_MAY_NOT_RESTART, "the master key is missing, so the member would be unable to restart", "runbooks.md#a-lost-master-key")

/* The same, but records are lost or at risk.  These are CONDITIONS_OF_FORMAT_9. */
CONDITION(CONDITION_AUDIT_INCOMPLETE, 32, "audit incomplete", 0, "audit events were not recorded during the last minute", "runbooks.md#a-failing-audit-or-module")
CONDITION(CONDITION_ARCHIVE_FAILING, 33, "archive failing", 0, "changes do not reach the archive, or it has a new gap", "monitoring.md#clavigerarchivefails")
CONDITION(CONDITION_AUDIT_NEARLY_FULL, 34, "audit nearly full", 0, "the volume of the audit log is nearly full", "runbooks.md#a-failing-audit-or-module")
