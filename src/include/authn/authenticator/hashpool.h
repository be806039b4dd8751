/*
 * hashpool.h
 *    The threads of the authenticator that compute password hashes.
 *
 * A hash takes milliseconds of processor time and megabytes of memory.  The
 * main thread submits jobs and collects the finished ones.  A thread that has
 * finished a job wakes the main thread (storage/ipc/wakeup.h).
 */
#ifndef AUTHN_AUTHENTICATOR_HASHPOOL_H
#define AUTHN_AUTHENTICATOR_HASHPOOL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

#include "authn/password.h"
#include "authstore/authstore.h"
#include "utils/errcodes.h"

typedef enum HashJobKind
{
	HASH_JOB_MAKE,
	HASH_JOB_VERIFY
} HashJobKind;

typedef struct HashJob
{
	HashJobKind kind;
	void *owner;							/* the caller's */
	char password[AUTH_MAX_PASSWORD_BYTES]; /* wiped by the thread */
	size_t password_len;
	char phc[PASSWORD_PHC_BYTES]; /* MAKE: the result; VERIFY: the stored hash;
									 empty: no password matches */
	/* VERIFY: matches as well; empty: none */
	char earlier_phc[PASSWORD_PHC_BYTES];
	PasswordCost cost;	  /* set by hashpool_submit() */
	bool is_fast;		  /* likewise: the job is in the fast lane */
	ErrCode error;		  /* result; if set, there is no other result */
	bool matches;		  /* VERIFY: the result */
	bool matches_earlier; /* VERIFY: the match is with earlier_phc */
	/*
	 * VERIFY: if the password matches and its hash is outdated, a new one; else
	 * empty
	 */
	char new_phc[PASSWORD_PHC_BYTES];
	int64_t
		begun_ms; /* result: when a thread has taken the job; CLOCK_MONOTONIC */
	int64_t took_ms;
	bool is_repeated; /* by faildelay.c, to confirm an unusual time */
	STAILQ_ENTRY(HashJob) link;
} HashJob;

/*
 * The cost of new hashes, and of a VERIFY without a valid hash to compare with;
 * for jobs that are submitted from now on.
 */
extern void hashpool_set_cost(const PasswordCost *cost);

/*
 * Start so many threads for each lane.  FATAL if that fails.  Call
 * hashpool_set_cost() and control_attach_slot() before this.
 */
extern void hashpool_start(uint32_t nthreads);

/* The job belongs to the pool until hashpool_collect() returns it. */
extern void hashpool_submit(HashJob *job);

/* a finished job, or NULL */
extern HashJob *hashpool_collect(void);

/* jobs that were submitted and not yet collected */
extern int64_t hashpool_count(void);

#endif /* AUTHN_AUTHENTICATOR_HASHPOOL_H */
