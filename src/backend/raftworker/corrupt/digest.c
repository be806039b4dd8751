/*
 * digest.c
 *    A hash of each table of the replicated state, for corruption checks.
 *
 * The hashes cover the records that a snapshot would have.  So they depend
 * neither on the shape of the trees, nor on the progress of a compaction, nor
 * on the key that hides the password hashes in this member's memory.
 *
 * The hash is CRC-64, which finds accidents at the speed of memory.  It must
 * not be CRC32C: many records end with their own CRC32C, which would cancel out
 * their contents.
 */
#include "server.h"

/* system */
#include <endian.h>

/* libraries */
#include <isa-l/crc64.h>

/* this layer and below */
#include "authstore/issuer.h"
#include "authstore/simpletoken.h"
#include "raftworker/corrupt/digest.h"
#include "state/membership/member.h"
#include "state/snapshot/walk.h"

/* Work between two calls of go_on; a record counts as so many more bytes. */
#define SLICE_BYTES ((size_t) 1024 * 1024)
#define RECORD_COST_BYTES 256

static bool add_snapshot(Digest *digest, const StoreVersion *v,
						 bool (*go_on)(void));
static DigestTable table_of(const SnapRecord *record);
static void add_tokens(uint64_t *hash, const StoreVersion *v);
static void add_members(uint64_t *hash, const CowTree *members);
static void add_alarms(uint64_t *hash, const CowTree *alarms);
static void add_record(uint64_t *hash, Bytes key, Bytes value);
static void add_numbers(uint64_t *hash, uint64_t a, uint64_t b);

bool
digest_compute(const StoreVersion *v, bool (*go_on)(void), Digest *digest)
{
	uint64_t *hashes = digest->hashes;

	memset(digest, 0, sizeof(*digest));
	add_numbers(&hashes[DIGEST_KEYS], (uint64_t) v->kv_revision,
				(uint64_t) v->compacted_revision);
	add_tokens(&hashes[DIGEST_SIMPLE_TOKENS], v);
	add_members(&hashes[DIGEST_MEMBERS], &v->members);
	add_members(&hashes[DIGEST_MEMBERS], &v->removed_members);
	add_alarms(&hashes[DIGEST_ALARMS], &v->alarms);
	return add_snapshot(digest, v, go_on);
}

/* The tables that a client's snapshot has.  False if go_on has said no. */
static bool
add_snapshot(Digest *digest, const StoreVersion *v, bool (*go_on)(void))
{
	SnapshotWalk walk;
	SnapRecord record;
	size_t work = 0;
	bool is_wanted = go_on();

	snapshot_walk_begin(&walk, v, v->kv_revision, false);
	while (is_wanted && snapshot_walk_next(&walk, &record))
	{
		add_record(&digest->hashes[table_of(&record)], record.key,
				   record.value);
		work += RECORD_COST_BYTES + record.value.len;
		if (work >= SLICE_BYTES)
		{
			work = 0;
			is_wanted = go_on();
		}
	}
	snapshot_walk_end(&walk);
	return is_wanted;
}

static DigestTable
table_of(const SnapRecord *record)
{
	switch (record->table)
	{
		case SNAP_KEYS:
			return DIGEST_KEYS;
		case SNAP_LEASES:
			return DIGEST_LEASES;
		case SNAP_USERS:
			return DIGEST_USERS;
		case SNAP_ROLES:
			return DIGEST_ROLES;
		case SNAP_META:
		case SNAP_FOLLOW:
			return DIGEST_MEMBERS;
		default:
			Assert(record->table == SNAP_AUTH || record->table == SNAP_USAGE ||
				   record->table == SNAP_REVOKED_TOKENS ||
				   record->table == SNAP_PERM_HISTORY);
			return DIGEST_AUTH;
	}
}

static void
add_tokens(uint64_t *hash, const StoreVersion *v)
{
	SimpleTokenWalk walk = {0};
	Bytes key;
	Buf record;

	buf_init(&record, NULL);
	while (simpletoken_walk_next(&walk, v, &key, &record))
	{
		add_record(hash, key, buf_bytes(&record));
		record.len = 0;
	}
	if (issuer_has_row(v))
	{
		issuer_encode(v, &record);
		add_record(hash, ISSUER_KEY, buf_bytes(&record));
	}
	buf_free(&record);
}

static void
add_members(uint64_t *hash, const CowTree *members)
{
	Buf record;

	buf_init(&record, NULL);
	COWTREE_FOREACH (item, members)
	{
		MemberInfo info = member_info(container_of(item, MemberEntry, item));

		record.len = 0;
		member_encode(&info, &record);
		add_record(hash, cowitem_key(item), buf_bytes(&record));
	}
	buf_free(&record);
}

/* The key of an alarm says all about it. */
static void
add_alarms(uint64_t *hash, const CowTree *alarms)
{
	COWTREE_FOREACH (item, alarms)
		add_record(hash, cowitem_key(item), BYTES_EMPTY);
}

static void
add_record(uint64_t *hash, Bytes key, Bytes value)
{
	add_numbers(hash, key.len, value.len);
	*hash = crc64_ecma_refl(*hash, key.data, key.len);
	*hash = crc64_ecma_refl(*hash, value.data, value.len);
}

static void
add_numbers(uint64_t *hash, uint64_t a, uint64_t b)
{
	uint64_t numbers[] = {htole64(a), htole64(b)};

	*hash = crc64_ecma_refl(*hash, (const uint8_t *) numbers, sizeof(numbers));
}
