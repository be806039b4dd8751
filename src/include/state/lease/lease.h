/*
 * lease.h
 *    Leases: their keys, and when they expire.
 *
 * A lease is an item of StoreVersion.leases under its id (eight bytes,
 * big-endian), immutable like everything in a StoreVersion.  It points to the
 * newest version of each key that is attached to it.  So a reader of one
 * StoreVersion sees keys, leases and permissions of the same moment, and the
 * cost of revoking a lease depends on its own keys only.
 *
 *  leases tree --> LeaseEntry --> keys: none | one KvVersion | tree of them
 *                      |
 *                      '--> LeaseClock, shared by all versions of the entry
 *
 * The clock is not replicated, and has a meaning only on the leader.  It is one
 * atomic word, so a keepalive needs neither a new version nor a log entry:
 *
 *  granted -> deadline D --renew--> deadline D' > D
 *                 |
 *                 '--expire (D <= now)--> over: a revocation goes into the log
 *
 * doc/internals/design/leases.md explains how that is safe in a cluster.
 *
 * A lease may point to the KvVersion itself, because it holds only the newest
 * version of a live key.  Compaction frees no version that a pinned reader
 * could see as the newest (state/mvcc/compact.c).
 *
 * Clients choose ids and may use one again, so an id and since_revision
 * together identify a lease.  RESTORE needs that
 * (doc/internals/design/backup.md, "Restoring keys in a running cluster").
 *
 * Rules and errors: doc/internals/etcd-data.md 7.
 */
#ifndef STATE_LEASE_LEASE_H
#define STATE_LEASE_LEASE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "state/mvcc/kvversion.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

/* etcd's bound; seconds */
#define LEASE_MAX_TTL_SEC INT64_C(9000000000)

/* what a lease counts toward the share of all leases (request/quota.c) */
#define LEASE_SHARE_BYTES 256

/* the deadline of a lease whose expiry has been proposed */
#define LEASE_OVER INT64_MIN

typedef struct LeaseClock
{
	/* atomic: written in the raft worker, read by all */
	_Atomic int64_t deadline_ms; /* CLOCK_MONOTONIC, or LEASE_OVER */

	/*
	 * The last entry of this term that sets or removes the recorded time, or 0.
	 * Private to the leader's raft worker.
	 */
	_Atomic uint64_t checkpoint_index;
} LeaseClock;

/*
 * A user who has granted leases: an item of StoreVersion.lease_owners, shared
 * by these leases and retired with the last of them.
 */
typedef struct LeaseOwner
{
	CowItem item;	  /* the name */
	uint64_t nleases; /* in the draft; for the apply thread only */
	uint8_t name[];
} LeaseOwner;

typedef struct LeaseEntry
{
	CowItem item; /* id, u64 big-endian */
	int64_t id;
	int64_t granted_sec;
	int64_t remaining_sec; /* by the last checkpoint; 0: granted_sec */
	/* the revision at its grant, or a later one if that is not known */
	int64_t since_revision;
	uint64_t changed; /* number of the draft that made this entry */
	LeaseClock *clock;
	LeaseOwner *owner;	   /* NULL: none */
	const KvVersion *only; /* the one key, while the tree is empty */
	CowTree keys;		   /* items are KvVersion */
	uint8_t key[sizeof(uint64_t)];
} LeaseEntry;

/* ---- looking ---- */

/* NULL: there is none */
extern const LeaseEntry *lease_find(const StoreVersion *v, int64_t id);
extern bool lease_exists(const StoreVersion *v, int64_t id);

/*
 * Like lease_find(), but NULL also if the lease may have been granted after the
 * revision.  A key that had this id at that revision then had another lease.
 * The revision 0 accepts any lease, and a negative one none.
 */
extern const LeaseEntry *lease_find_since(const StoreVersion *v, int64_t id,
										  int64_t revision);

static inline const LeaseEntry *
lease_from_item(const CowItem *item)
{
	/* the item is the first member */
	return (const LeaseEntry *) item;
}

/* ms until it expires, 0 if it has */
extern int64_t lease_remaining_ms(const LeaseEntry *lease, int64_t now_ms);

/* the time that a new leader assumes: the recorded one, or the granted one */
extern int64_t lease_restart_sec(const LeaseEntry *lease);

extern uint64_t lease_nkeys(const LeaseEntry *lease);

/* a walk over the keys of a lease, in key order */
typedef struct LeaseKeyCursor
{
	const LeaseEntry *lease;
	CowCursor cursor;
} LeaseKeyCursor;

/* the first with key >= key, or NULL */
extern const KvVersion *lease_keys_seek(const LeaseEntry *lease,
										LeaseKeyCursor *cursor, Bytes key);
extern const KvVersion *lease_keys_next(LeaseKeyCursor *cursor);

/* ---- the clock (raft worker; clock.c names the threads) ---- */

/* Give a lease its granted time again, even if its deadline has passed. */
extern void lease_renew(const LeaseEntry *lease, int64_t now_ms);

/* Has the deadline passed?  If so, the lease is marked as expired. */
extern bool lease_expire(const LeaseEntry *lease, int64_t now_ms);
extern bool lease_is_expired(const LeaseEntry *lease);

/*
 * Give every lease lease_restart_sec() or grace_ms, whichever is longer, but no
 * more than its granted time.
 */
extern void lease_restart_all(const StoreVersion *v, int64_t now_ms,
							  int64_t grace_ms);

/* Give every lease the time that it had left outage_ms ago. */
extern void lease_postpone_all(const StoreVersion *v, int64_t now_ms,
							   int64_t outage_ms);

/* ---- changing (Thread: apply) ---- */

/* ERR_LEASE_EXIST, ERR_LEASE_TTL_TOO_LARGE, or ERR_NONE */
extern ErrCode lease_grant(StoreVersion *draft, int64_t id, int64_t ttl_sec);

/* Give a lease, which must exist, another valid time to live, from now on. */
extern void lease_set_granted(StoreVersion *draft, int64_t id, int64_t ttl_sec);

/* Set the since_revision of a lease.  Does nothing if there is no such lease.
 */
extern void lease_set_since(StoreVersion *draft, int64_t id, int64_t revision);

/*
 * Set the since_revision of all leases to the current revision, where their
 * past is unknown.  on_lease, unless it is NULL, is called for each.  Takes
 * O(n log n).
 */
extern void lease_reset_since(StoreVersion *draft,
							  void (*on_lease)(void *arg, int64_t id),
							  void *arg);

/* Give a lease, which must exist, to a user; an empty name means to nobody. */
extern void lease_set_owner(StoreVersion *draft, int64_t id, Bytes user);

/* NULL: the user has no lease */
extern const LeaseOwner *lease_find_owner(const StoreVersion *draft,
										  Bytes user);

/*
 * Remove a lease, which must exist.  The caller has deleted or detached its
 * keys.
 */
extern void lease_remove(StoreVersion *draft, int64_t id);

/*
 * Record a checkpoint: how much time the lease has left under a new leader
 * (0: all).  Returns false if there is no such lease.
 */
extern bool lease_set_remaining(StoreVersion *draft, int64_t id,
								int64_t remaining_sec);

/*
 * Attach a new version to kv->lease, replacing an earlier version of its key.
 * Returns false if there is no such lease.
 */
extern bool lease_attach(StoreVersion *draft, const KvVersion *kv);

/* Detach a key from a lease.  Harmless if it was not attached. */
extern void lease_detach(StoreVersion *draft, int64_t id, Bytes key);

/* ---- table "lease": id u64be -> record ---- */

/* Version 1 has been on disks, and is not used again. */
#define LEASE_RECORD_VERSION 2

#define LEASE_KEY_BYTES sizeof(uint64_t)
extern void lease_key(int64_t id, uint8_t key[LEASE_KEY_BYTES]);

typedef struct LeaseRecord
{
	int64_t id;
	int64_t granted_sec;
	int64_t remaining_sec;
	int64_t since_revision;
	Bytes owner; /* empty: none; borrows from the record */
} LeaseRecord;

/* false for what lease_key() and lease_save() cannot have written */
extern bool lease_decode(Bytes key, Bytes record, LeaseRecord *lease);

/* for state/statelist.h */
extern void lease_save(const StoreVersion *v, const CowItem *item, Buf *out);
extern const char *lease_load(StoreVersion *draft, Bytes key, Bytes record);

/*
 * Attach all keys to their leases, once all keys are loaded.  Returns NULL, or
 * a version whose lease does not exist.
 */
extern const KvVersion *lease_load_keys(StoreVersion *draft);

#endif /* STATE_LEASE_LEASE_H */
