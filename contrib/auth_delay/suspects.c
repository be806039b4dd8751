/*
 * suspects.c
 *    A table of fixed size with the clients that have sent wrong passwords.
 *
 *  new --> passing (at least half) --> forgotten
 *             |            ^
 *           keep()         | the oldest, if more than half are kept
 *             v            |
 *            kept (at most half)
 *
 * Unauthenticated clients can invent as many names as they like.  Each one
 * takes an entry, so in a single queue they would push out the entries that
 * matter.  Here they only push out other entries that pass.  See auth_delay.c
 * for what it costs to push out one that is kept.
 *
 * An entry has a hash of its name, because names can be long.  The hash has a
 * secret key, so that nobody can choose names that fall into one bucket.
 */
/* system */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

/* libraries */
#include <openssl/hmac.h>

#include <claviger/module.h>

/* this module */
#include "suspects.h"

#define SECRET_BYTES 32

LIST_HEAD(Bucket, Suspect);
TAILQ_HEAD(Queue, Suspect);

static struct Queue passing =
	TAILQ_HEAD_INITIALIZER(passing); /* oldest first */
static struct Queue kept = TAILQ_HEAD_INITIALIZER(kept);
static size_t nkept;
static size_t max_kept;

static struct Bucket *buckets;
static size_t nbuckets;
static uint8_t secret[SECRET_BYTES];

static void make_key(const char *name, uint8_t key[SUSPECT_KEY_BYTES]);
static struct Bucket *bucket_of(const uint8_t key[SUSPECT_KEY_BYTES]);
static Suspect *find(const uint8_t key[SUSPECT_KEY_BYTES]);
static void leave_queue(Suspect *suspect);

/*
 * Allocate all entries, and choose the secret for their keys.  Logs the reason
 * of a failure.
 */
bool
suspects_init(size_t max_suspects)
{
	Suspect *entries = calloc(max_suspects, sizeof(*entries));

	nbuckets = max_suspects;
	buckets = calloc(nbuckets, sizeof(*buckets));
	if (entries == NULL || buckets == NULL)
	{
		clav_log(CLAV_ERROR, "there is not enough memory for %zu entries",
				 max_suspects);
		return false;
	}
	if (getrandom(secret, sizeof(secret), 0) != sizeof(secret))
	{
		clav_log(CLAV_ERROR, "no random bytes are available: %s",
				 strerror(errno));
		return false;
	}
	max_kept = max_suspects / 2;
	for (size_t i = 0; i < max_suspects; i++)
		TAILQ_INSERT_TAIL(&passing, &entries[i], age);
	return true;
}

Suspect *
suspects_find(const char *name)
{
	uint8_t key[SUSPECT_KEY_BYTES];

	make_key(name, key);
	return find(key);
}

/*
 * Never fails: a new name replaces the oldest entry that is not marked as kept.
 */
Suspect *
suspects_find_or_add(const char *name)
{
	uint8_t key[SUSPECT_KEY_BYTES];
	Suspect *suspect;

	make_key(name, key);
	suspect = find(key);
	if (suspect == NULL)
	{
		/* at least half of the entries are here, so there is one */
		suspect = TAILQ_FIRST(&passing);
		suspects_forget(suspect);
		memcpy(suspect->key, key, sizeof(key));
		suspect->is_known = true;
		LIST_INSERT_HEAD(bucket_of(key), suspect, bucket);
	}
	if (!suspect->is_kept)
	{
		TAILQ_REMOVE(&passing, suspect, age);
		TAILQ_INSERT_TAIL(&passing, suspect, age);
	}
	return suspect;
}

/*
 * Protect an entry from replacement.  If too many are protected, the oldest
 * loses its protection.
 */
void
suspects_keep(Suspect *suspect)
{
	leave_queue(suspect);
	if (nkept == max_kept)
	{
		Suspect *oldest = TAILQ_FIRST(&kept);

		leave_queue(oldest);
		TAILQ_INSERT_TAIL(&passing, oldest, age);
	}
	TAILQ_INSERT_TAIL(&kept, suspect, age);
	suspect->is_kept = true;
	nkept++;
}

/* The entry is the next to be used again. */
void
suspects_forget(Suspect *suspect)
{
	leave_queue(suspect);
	if (suspect->is_known)
		LIST_REMOVE(suspect, bucket);
	memset(suspect, 0, sizeof(*suspect));
	TAILQ_INSERT_HEAD(&passing, suspect, age);
}

uint32_t
suspects_hash(const char *text)
{
	uint8_t key[SUSPECT_KEY_BYTES];
	uint32_t hash;

	make_key(text, key);
	memcpy(&hash, key, sizeof(hash));
	return hash | 1;
}

static void
leave_queue(Suspect *suspect)
{
	TAILQ_REMOVE(suspect->is_kept ? &kept : &passing, suspect, age);
	nkept -= suspect->is_kept;
	suspect->is_kept = false;
}

static Suspect *
find(const uint8_t key[SUSPECT_KEY_BYTES])
{
	Suspect *suspect;

	LIST_FOREACH (suspect, bucket_of(key), bucket)
	{
		if (memcmp(suspect->key, key, SUSPECT_KEY_BYTES) == 0)
			return suspect;
	}
	return NULL;
}

static struct Bucket *
bucket_of(const uint8_t key[SUSPECT_KEY_BYTES])
{
	uint64_t number;

	memcpy(&number, key, sizeof(number));
	return &buckets[number % nbuckets];
}

static void
make_key(const char *name, uint8_t key[SUSPECT_KEY_BYTES])
{
	uint8_t hash[EVP_MAX_MD_SIZE];

	/*
	 * HMAC() fails only when memory runs out.  The process then ends, and this
	 * login fails.
	 */
	if (HMAC(EVP_sha256(), secret, sizeof(secret), (const uint8_t *) name,
			 strlen(name), hash, NULL) == NULL)
		abort();
	memcpy(key, hash, SUSPECT_KEY_BYTES);
}
