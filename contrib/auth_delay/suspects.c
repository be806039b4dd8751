/*
 * suspects.c
 *    A table of fixed size with the clients that have sent wrong passwords.
 *
 * Unauthenticated clients can invent as many names as they like.  Each one
 * takes an entry, so in a single queue they would push out the entries that
 * matter.  There is therefore a queue for each of four classes: with and
 * without a lock, of known and of unknown users.  In a full table, a new entry
 * replaces the oldest one of a class that has at least a quarter of the table.
 * An entry thus stays until a quarter of the table consists of entries of its
 * own class that are no older.
 *
 * An entry has a hash of its name, because names can be long.  The hash has a
 * secret key, so that nobody can choose names that fall into one bucket.
 */
/* system */
#include <assert.h>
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
#define CLASSES ((SUSPECT_KNOWN_USER | SUSPECT_WAS_LOCKED) + 1)

LIST_HEAD(Bucket, Suspect);
TAILQ_HEAD(Queue, Suspect);

static struct Queue unused = TAILQ_HEAD_INITIALIZER(unused);
static struct Queue queues[CLASSES]; /* oldest first */
static size_t lengths[CLASSES];

static struct Bucket *buckets;
static size_t nbuckets;
static uint8_t secret[SECRET_BYTES];

static void make_key(const char *name, uint8_t key[SUSPECT_KEY_BYTES]);
static struct Bucket *bucket_of(const uint8_t key[SUSPECT_KEY_BYTES]);
static Suspect *find(const uint8_t key[SUSPECT_KEY_BYTES]);
static Suspect *choose_victim(void);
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
	for (unsigned class = 0; class < CLASSES; class ++)
		TAILQ_INIT(&queues[class]);
	for (size_t i = 0; i < max_suspects; i++)
		TAILQ_INSERT_TAIL(&unused, &entries[i], age);
	return true;
}

Suspect *
suspects_find(const char *name)
{
	uint8_t key[SUSPECT_KEY_BYTES];

	make_key(name, key);
	return find(key);
}

/* Find or add an entry, and move it to the end of the queue of its class. */
Suspect *
suspects_use(const char *name, unsigned class)
{
	uint8_t key[SUSPECT_KEY_BYTES];
	Suspect *suspect;

	assert(class < CLASSES);
	make_key(name, key);
	suspect = find(key);
	if (suspect != NULL)
		leave_queue(suspect);
	else
	{
		if (TAILQ_EMPTY(&unused))
			suspects_forget(choose_victim());
		suspect = TAILQ_FIRST(&unused);
		TAILQ_REMOVE(&unused, suspect, age);
		memcpy(suspect->key, key, sizeof(key));
		LIST_INSERT_HEAD(bucket_of(key), suspect, bucket);
	}
	suspect->class |= class;
	TAILQ_INSERT_TAIL(&queues[suspect->class], suspect, age);
	lengths[suspect->class]++;
	return suspect;
}

/* The entry is the next to be used again. */
void
suspects_forget(Suspect *suspect)
{
	leave_queue(suspect);
	LIST_REMOVE(suspect, bucket);
	memset(suspect, 0, sizeof(*suspect));
	TAILQ_INSERT_HEAD(&unused, suspect, age);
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

/*
 * The entry that a full table gives up.  Take the larger of the groups with and
 * without a lock, and then the larger class of that group.
 */
static Suspect *
choose_victim(void)
{
	size_t nothers = lengths[0] + lengths[SUSPECT_KNOWN_USER];
	size_t nlocked = lengths[SUSPECT_WAS_LOCKED] +
					 lengths[SUSPECT_WAS_LOCKED | SUSPECT_KNOWN_USER];
	unsigned class = nlocked > nothers ? SUSPECT_WAS_LOCKED : 0;

	if (lengths[class | SUSPECT_KNOWN_USER] > lengths[class])
		class |= SUSPECT_KNOWN_USER;
	assert(lengths[class] * CLASSES >= nlocked + nothers);
	return TAILQ_FIRST(&queues[class]);
}

static void
leave_queue(Suspect *suspect)
{
	TAILQ_REMOVE(&queues[suspect->class], suspect, age);
	lengths[suspect->class]--;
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
