/*
 * suspects.h
 *    A table of fixed size with the clients that have sent wrong passwords.
 */
#ifndef AUTH_DELAY_SUSPECTS_H
#define AUTH_DELAY_SUSPECTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

#define SUSPECT_KEY_BYTES 16

/* A name is an address, or an address and a user. */
typedef struct Suspect
{
	/* set by the caller; all 0 in a new entry */
	uint32_t failures; /* since since_ms */
	uint32_t locks;	   /* one after the other */
	int64_t since_ms;
	int64_t locked_until_ms;
	uint32_t pending; /* logins that were admitted and have no outcome yet */
	uint32_t
		spelling; /* suspects_hash() of the name in all failures; 0: several */
	int64_t admitted_ms; /* the last of the pending logins */

	/* private */
	uint8_t key[SUSPECT_KEY_BYTES];
	bool is_known; /* the entry has a key, and is in a bucket */
	bool is_kept;  /* it is in the queue "kept" */
	TAILQ_ENTRY(Suspect) age;
	LIST_ENTRY(Suspect) bucket;
} Suspect;

/* Returns false after clav_log(). */
extern bool suspects_init(size_t max_suspects);

/* NULL: this name is not in memory. */
extern Suspect *suspects_find(const char *name);
/* A new entry replaces the oldest one that is not kept. */
extern Suspect *suspects_find_or_add(const char *name);

/*
 * Keep this entry when others are forgotten.  It is now the newest of those
 * that are kept.
 */
extern void suspects_keep(Suspect *suspect);
extern void suspects_forget(Suspect *suspect);

/* A keyed hash that is never 0. */
extern uint32_t suspects_hash(const char *text);

#endif /* AUTH_DELAY_SUSPECTS_H */
