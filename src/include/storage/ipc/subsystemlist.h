/*
 * subsystemlist.h
 *    Modules that have memory in the control area:
 *    SUBSYSTEM(symbol, size function, init function, reap function,
 *              seal function).
 *
 * control.h makes the symbols from it, postmaster/subsystems.c the table of
 * functions.  struct Subsystem in control.h says what each function does.  No
 * include guard.
 */
SUBSYSTEM(SUBSYSTEM_RINGS, ring_shmem_size, ring_shmem_init, ring_reap, ring_seal)
SUBSYSTEM(SUBSYSTEM_MAILBOXES, mailbox_shmem_size, mailbox_shmem_init, mailbox_reap, mailbox_seal)
SUBSYSTEM(SUBSYSTEM_WORK_MEM, workmem_shmem_size, workmem_shmem_init, NULL, workmem_seal)
SUBSYSTEM(SUBSYSTEM_CONNAUTH, connauth_shmem_size, connauth_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_SESSIONAUTH, sessionauth_shmem_size, sessionauth_shmem_init, NULL, sessionauth_seal)
SUBSYSTEM(SUBSYSTEM_HANDSHAKES, handshake_shmem_size, handshake_shmem_init, handshake_reap, NULL)
SUBSYSTEM(SUBSYSTEM_HASH_KEY, hashcipher_shmem_size, hashcipher_shmem_init, NULL, hashcipher_seal)
SUBSYSTEM(SUBSYSTEM_VALUE_KEY, valuecipher_shmem_size, valuecipher_shmem_init, NULL, valuecipher_seal)
SUBSYSTEM(SUBSYSTEM_STALENESS, staleness_shmem_size, staleness_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_TOKEN_CACHE, tokencache_shmem_size, tokencache_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_TOKEN_CLOCK, tokenlookup_shmem_size, tokenlookup_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_NAMED_COUNTERS, namedcounter_shmem_size, namedcounter_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_PROCSTAT, procstat_shmem_size, procstat_shmem_init, procstat_reap, procstat_seal)
SUBSYSTEM(SUBSYSTEM_CALL_HISTORY, callhistory_shmem_size, callhistory_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_TRAFFIC, traffic_shmem_size, traffic_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_VALIDITY, expiry_shmem_size, expiry_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_AUDIT_FILTER, auditfilter_shmem_size, auditfilter_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_PUBLISHED, published_shmem_size, published_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_TOKEN_BUCKETS, tokenbucket_shmem_size, tokenbucket_shmem_init, NULL, tokenbucket_seal)
