/*
 * tokencache.c
 *    The JWTs whose signatures this member has verified, in shared memory.
 *
 *  header | set 0: entry 0 .. entry 7 | set 1 | ...
 *
 * The digest of a token chooses its set.  Each entry has a seqlock, and a read
 * that overlaps a write of the authenticator is a miss.  Readers never retry,
 * so a writer that stops or dies in an update only costs that one entry.
 *
 * A full set evicts an entry of the user who has most entries in it.  So a user
 * with many tokens evicts at most a fair share of each set, and then only that
 * user's own tokens.  An evicted token is verified again.
 */
#include "server.h"

/* system */
#include <stdalign.h>
#include <stdatomic.h>

/* lib and utils */
#include "lib/seqlock.h"
#include "utils/injection.h"

/* this layer and below */
#include "authn/token_simple.h"
#include "authn/tokencache.h"

#define SET_ENTRIES 8
#define NSETS (TOKENCACHE_ENTRIES / SET_ENTRIES)

typedef struct TokenCacheEntry
{
	uint64_t epoch; /* of the cache, when the entry was added */
	uint8_t digest[TOKEN_HASH_BYTES];
	int64_t verified_s; /* the claim nbf was not later than this */

	/* as in JwtClaims */
	uint64_t key_id;
	int64_t expires_s;
	uint64_t revision;
	uint64_t position;
	uint64_t cluster;
	LoginMethod method;
	bool is_verify_only;
	uint32_t user_len;
	char user[TOKENCACHE_MAX_USER_BYTES];
} TokenCacheEntry;

typedef struct CacheSlot
{
	alignas(CACHE_LINE_BYTES) Seqlock lock;
	TokenCacheEntry entry; /* protected by lock */
} CacheSlot;

static_assert(sizeof(CacheSlot) == 256, "the cache has 4 MB");

/* only the authenticator writes */
typedef struct TokenCache
{
	_Atomic uint64_t epoch; /* grows with each reset; 0: no JWT provider */
	_Atomic uint64_t reload_generation; /* of the keys of this epoch */
	CacheSlot sets[NSETS][SET_ENTRIES];
} TokenCache;

/* set before the first fork, the same in all processes */
static TokenCache *cache;

static CacheSlot *set_of(const uint8_t digest[TOKEN_HASH_BYTES]);
static bool read_slot(const CacheSlot *slot, TokenCacheEntry *copy);
static void write_slot(CacheSlot *slot, const TokenCacheEntry *entry);
static CacheSlot *choose_victim(CacheSlot *set, const TokenCacheEntry *added);
static bool have_same_user(const TokenCacheEntry *a, const TokenCacheEntry *b);

size_t
tokencache_shmem_size(const ControlSizes *sizes)
{
	return sizeof(TokenCache);
}

void
tokencache_shmem_init(void *memory, const ControlSizes *sizes)
{
	cache = memory;
}

bool
tokencache_find(Bytes token, int64_t now_s, JwtClaims *claims)
{
	uint8_t digest[TOKEN_HASH_BYTES];
	const CacheSlot *set;
	uint64_t epoch;

	/* a reload may have removed a key, even if the authenticator is stopped */
	if (atomic_load(&cache->reload_generation) != control_reload_generation())
		return false;
	/* after the generation; tokencache_reset() writes in the other order */
	epoch = atomic_load(&cache->epoch);
	if (epoch == 0 || token.len > TOKEN_JWT_MAX_BYTES)
		return false;
	token_digest(token, digest);
	set = set_of(digest);
	for (int i = 0; i < SET_ENTRIES; i++)
	{
		TokenCacheEntry entry;

		if (!read_slot(&set[i], &entry) || entry.epoch != epoch ||
			memcmp(entry.digest, digest, sizeof(digest)) != 0)
			continue;
		if (now_s < entry.verified_s || now_s >= entry.expires_s)
			return false;
		Assert(entry.user_len <= sizeof(entry.user));
		claims->key_id = entry.key_id;
		claims->revision = entry.revision;
		claims->position = entry.position;
		claims->cluster = entry.cluster;
		claims->method = entry.method;
		claims->is_verify_only = entry.is_verify_only;
		claims->expires_s = entry.expires_s;
		claims->user_len = entry.user_len;
		memcpy(claims->user, entry.user, entry.user_len);
		return true;
	}
	return false;
}

void
tokencache_reset(uint64_t reload_generation)
{
	atomic_fetch_add(&cache->epoch, 1);
	atomic_store(&cache->reload_generation, reload_generation);
}

void
tokencache_add(Bytes token, int64_t now_s, const JwtClaims *claims)
{
	TokenCacheEntry entry = {
		.epoch = atomic_load(&cache->epoch),
		.verified_s = now_s,
		.key_id = claims->key_id,
		.expires_s = claims->expires_s,
		.revision = claims->revision,
		.position = claims->position,
		.cluster = claims->cluster,
		.method = claims->method,
		.is_verify_only = claims->is_verify_only,
		.user_len = claims->user_len,
	};

	Assert(entry.epoch != 0);
	if (claims->user_len > sizeof(entry.user))
		return;
	memcpy(entry.user, claims->user, claims->user_len);
	token_digest(token, entry.digest);
	write_slot(choose_victim(set_of(entry.digest), &entry), &entry);
}

static CacheSlot *
set_of(const uint8_t digest[TOKEN_HASH_BYTES])
{
	uint32_t bits;

	memcpy(&bits, digest, sizeof(bits));
	return cache->sets[bits % NSETS];
}

/* Returns false if the copy may be torn. */
static bool
read_slot(const CacheSlot *slot, TokenCacheEntry *copy)
{
	uint64_t sequence = seqlock_read_begin(&slot->lock);

	*copy = slot->entry;
	return seqlock_read_end(&slot->lock, sequence);
}

static void
write_slot(CacheSlot *slot, const TokenCacheEntry *entry)
{
	seqlock_write_begin(&slot->lock);
	slot->entry = *entry;
	(void) INJECTION_POINT("tokencache-writing");
	seqlock_write_end(&slot->lock);
}

/*
 * The slot for a new entry: that of the same token, else one without a live
 * entry, else the oldest of the user who would have most entries.  In a tie the
 * user of the new entry loses one.
 */
static CacheSlot *
choose_victim(CacheSlot *set, const TokenCacheEntry *added)
{
	CacheSlot *victim = NULL;
	int most = 0;

	for (int i = 0; i < SET_ENTRIES; i++)
	{
		if (memcmp(set[i].entry.digest, added->digest, TOKEN_HASH_BYTES) == 0)
			return &set[i];
	}
	for (int i = 0; i < SET_ENTRIES; i++)
	{
		if (seqlock_is_writing(&set[i].lock) ||
			set[i].entry.epoch != added->epoch ||
			set[i].entry.expires_s <= added->verified_s)
			return &set[i];
	}
	for (int i = 0; i < SET_ENTRIES; i++)
	{
		const TokenCacheEntry *entry = &set[i].entry;

		/* 2 for each entry, also for the new one, and 1 to break the tie */
		int weight = have_same_user(entry, added) ? 3 : 0;

		for (int j = 0; j < SET_ENTRIES; j++)
			weight += have_same_user(entry, &set[j].entry) ? 2 : 0;
		if (victim == NULL || weight > most ||
			(weight == most && entry->verified_s < victim->entry.verified_s))
		{
			victim = &set[i];
			most = weight;
		}
	}
	return victim;
}

static bool
have_same_user(const TokenCacheEntry *a, const TokenCacheEntry *b)
{
	return bytes_equal(bytes_make(a->user, a->user_len),
					   bytes_make(b->user, b->user_len));
}
