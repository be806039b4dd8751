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
#define SUSPECT_DIGESTS 8

/* The class of an entry is a combination of these bits. */
#define SUSPECT_KNOWN_USER 1U
#define SUSPECT_WAS_LOCKED 2U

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
	uint64_t revision;	 /* of the password at which the failures aimed */
	uint32_t digests[SUSPECT_DIGESTS]; /* of the last failures; a ring */

	/* private */
	uint8_t key[SUSPECT_KEY_BYTES];
	unsigned class;
	TAILQ_ENTRY(Suspect) age;
	LIST_ENTRY(Suspect) bucket;
} Suspect;

/* Returns false after clav_log(). */
extern bool suspects_init(size_t max_suspects);

/* NULL: this name is not in memory. */
extern Suspect *suspects_find(const char *name);

/*
 * Find or add the entry of this name, add these bits to its class, and make it
 * the newest of that class.  Never fails.  A new entry may replace another one,
 * so pointers to other entries become invalid.
 */
extern Suspect *suspects_use(const char *name, unsigned class);
extern void suspects_forget(Suspect *suspect);

/* A keyed hash that is never 0. */
extern uint32_t suspects_hash(const char *text);

#endif /* AUTH_DELAY_SUSPECTS_H */
