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
#include "raftworker/corrupt/digest.h"
#include "state/snapshot/walk.h"

/* Work between two calls of go_on; a record counts as so many more bytes. */
#define SLICE_BYTES ((size_t) 1024 * 1024)
#define RECORD_COST_BYTES 256

static const DigestTable tables[STATE_KINDS] = {
#define STATE_KIND(symbol, digest, ...) DIGEST_##digest,
#include "state/statelist.h"
#undef STATE_KIND
};

static void add_record(uint64_t *hash, Bytes key, Bytes value);
static void add_numbers(uint64_t *hash, uint64_t a, uint64_t b);

bool
digest_compute(const StoreVersion *v, bool (*go_on)(void), Digest *digest)
{
	SnapshotWalk walk;
	SnapRecord record;
	size_t work = 0;
	bool is_wanted = go_on();

	memset(digest, 0, sizeof(*digest));
	add_numbers(&digest->hashes[DIGEST_KEYS], (uint64_t) v->kv_revision,
				(uint64_t) v->compacted_revision);
	snapshot_walk_begin(&walk, v, v->kv_revision, false);
	walk.kinds = STATE_ALL;
	while (is_wanted && snapshot_walk_next(&walk, &record))
	{
		add_record(&digest->hashes[tables[record.kind]], record.key,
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
