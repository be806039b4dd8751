/*
 * walk.h
 *    Lists all records of a StoreVersion, for snapshots and hashes.
 *
 * The caller holds the StoreVersion during the walk (store_hold()).  The
 * records come in the order of state/statelist.h, and within a kind in the
 * order of their keys.  The versions of a key come from the newest down.
 *
 * Two members with the same state list the same records, even if one of them
 * has removed more old versions after a compaction.  So the walk leaves out
 * what a compaction may remove: of the versions at or below the compacted
 * revision, it lists only the newest of each key, and no tombstone from before
 * that revision.
 */
#ifndef STATE_SNAPSHOT_WALK_H
#define STATE_SNAPSHOT_WALK_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "state/mvcc/kvrecord.h"
#include "state/mvcc/kvversion.h"
#include "state/snapshot/statekind.h"
#include "storage/cow/store.h"

typedef struct SnapshotWalk
{
	/* the caller may change these two before the first record */
	StateSet kinds;	   /* to list; at first, those of a snapshot file */
	bool reads_hashes; /* list password hashes, which a backend cannot read */

	const StoreVersion *v;
	int64_t revision; /* versions of keys above it are left out */
	bool is_state; /* only the version of each key that lived at the revision */
	StateKind kind; /* being listed */
	bool is_begun;	/* its first record has been read */
	CowCursor cursor;
	Cursor hashes; /* see snapshot_walk_give_hashes() */
	bool has_hashes;
	bool lacks_key;		 /* the walk has ended early: see valuecipher_read() */
	const KvVersion *kv; /* the next version of the current key, or NULL */
	Buf record;			 /* value of the last record; heap */
	Buf long_key;		 /* its key, unless it is a version of a key; heap */
	uint8_t key[KVRECORD_KEY_BYTES];
} SnapshotWalk;

/*
 * keys_only: only the keys, as they were at the revision.  The revision must
 * not be below the compacted one.
 */
extern void snapshot_walk_begin(SnapshotWalk *walk, const StoreVersion *v,
								int64_t revision, bool keys_only);

/*
 * Backends cannot read the password hashes in the store
 * (authstore/hashcipher.h), so the record of a user has a checksum instead of
 * the hash.  That is enough to compare members.  For a snapshot the caller
 * passes the hashes of all users in the order of their names, each with its
 * length (buf_put_bytes()).  They must stay until the end of the walk.
 */
extern void snapshot_walk_give_hashes(SnapshotWalk *walk, Bytes hashes);
/* Append that list, in a process that can read the hashes. */
extern void snapshot_list_hashes(const StoreVersion *v, Buf *out);

/*
 * False at the end, where a backend must check walk->lacks_key.  The record is
 * valid until the next call.
 */
extern bool snapshot_walk_next(SnapshotWalk *walk, SnapRecord *record);
extern void snapshot_walk_end(SnapshotWalk *walk);

extern int snapshot_scan(const StoreVersion *v, StateSet kinds,
						 SnapRecordFn visit, void *arg);

/*
 * CRC32C over the records of a walk.  It begins with SNAPSHOT_HASH_BEGIN, so
 * that the hash of an empty store is not 0:  JSON leaves out fields that are
 * 0.
 */
#define SNAPSHOT_HASH_BEGIN UINT32_C(1)
extern uint32_t snapshot_hash_add(uint32_t hash, const SnapRecord *record);

#endif /* STATE_SNAPSHOT_WALK_H */
