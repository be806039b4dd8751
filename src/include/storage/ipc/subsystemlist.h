/*
 * subsystemlist.h
 *	  Modules that have memory in the control area:
 *	  SUBSYSTEM(symbol, size function, init function, reap function,
 *	            seal function).
 *
 * control.h makes the symbols from it, postmaster/subsystems.c the table of
 * functions.  struct Subsystem in control.h says what each function does.  No
 * include guard.
 */
SUBSYSTEM(SUBSYSTEM_RINGS, ring_shmem_size, ring_shmem_init, ring_reap, ring_seal)
SUBSYSTEM(SUBSYSTEM_MAILBOXES, mailbox_shmem_size, mailbox_shmem_init, mailbox_reap, mailbox_seal)
SUBSYSTEM(SUBSYSTEM_PROOFS, proof_shmem_size, proof_shmem_init, proof_reap, NULL)
SUBSYSTEM(SUBSYSTEM_HASH_KEY, hashcipher_shmem_size, hashcipher_shmem_init, NULL, hashcipher_seal)
SUBSYSTEM(SUBSYSTEM_FRESHNESS, freshness_shmem_size, freshness_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_TOKEN_CACHE, tokencache_shmem_size, tokencache_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_TOKEN_CLOCK, tokenlookup_shmem_size, tokenlookup_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_NAMED_COUNTERS, namedcounter_shmem_size, namedcounter_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_USAGE, usage_shmem_size, usage_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_BOARDS, board_shmem_size, board_shmem_init, NULL, board_seal)
SUBSYSTEM(SUBSYSTEM_CALL_HISTORY, callhistory_shmem_size, callhistory_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_VALIDITY, validity_shmem_size, validity_shmem_init, NULL, NULL)
SUBSYSTEM(SUBSYSTEM_PUBLISHED, published_shmem_size, published_shmem_init, NULL, NULL)
