/*
 * store.h
 *    The store: shared memory that one process writes and all others read.
 *
 * The postmaster maps a memfd before it forks any process.  So the memory has
 * the same address in all processes, and pointers into it are valid everywhere.
 * The mapping is read-only.  The raft worker alone maps the memory again at the
 * same address, and can write.
 *
 * A StoreVersion is the whole replicated state at one moment.  It does not
 * change after it was published.  The writer builds the next version, the
 * draft, and publishes it by storing one pointer.  To read, a process pins
 * the current version: the reader loads the pointer, and shows the version's
 * number in its pin word (version.c).  The writer retires pieces that the next
 * version no longer has, and frees those that no pinned version contains
 * (reclaim.c).
 */
#ifndef STORAGE_COW_STORE_H
#define STORAGE_COW_STORE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

#include "common/followop.h"
#include "storage/cow/cowtree.h"

/* ---- the published state ---- */

/* all versions of keys in order, for watches; see state/mvcc/vlog.h */
typedef struct VersionLog
{
	struct VlogDirectory *directory; /* NULL: no entry was ever added */
	uint64_t first;					 /* positions [first, end) may be read */
	uint64_t end;
	int64_t kept_revision; /* entries of this revision and later ones exist */
} VersionLog;

/* simple tokens; see authstore/simpletoken.c */
typedef struct SimpleTokenTable
{
	CowTree by_index;
	CowTree by_use;
	CowTree by_owner;
	CowTree by_count; /* an item for each owner */
	uint64_t bytes;	  /* of the tokens, without the trees */
	/* log index: simple tokens up to here are invalid */
	uint64_t invalid_up_to;
} SimpleTokenTable;

/* the cluster as the issuer of JWTs; see authstore/issuer.h */
typedef struct TokenIssuer
{
	uint64_t id;		   /* 0: not yet chosen */
	uint64_t min_revision; /* the highest of any IssuerOp */
} TokenIssuer;

/* the record of use; see authstore/usage.c */
typedef struct UsageTable
{
	CowTree entries;
	uint64_t bytes;
	int64_t since_s; /* for subjects without an entry; 0: nothing is known */
} UsageTable;

/* the history of permissions: authstore/permhistory.c */
typedef struct PermHistory
{
	CowTree rows;
	uint64_t last_number;
	uint64_t bytes[2]; /* of each queue */
} PermHistory;

#define STORE_FIRST_VERSION 1

typedef struct StoreVersion
{
	/* counts the drafts; that of the published version is called the epoch */
	uint64_t number;

	/* key-value state: items are KvVersion (state/mvcc/kvversion.h) */
	CowTree keys;
	int64_t kv_revision;		/* 1 in a fresh store */
	int64_t compacted_revision; /* 0: never compacted; see mvcc.h */
	int64_t previous_compacted; /* before the last one since the start */
	VersionLog log;
	CowTree authors;	   /* state/mvcc/author.c */
	uint32_t value_epoch;  /* of the newest version: state/mvcc/valuecipher.h */
	CowTree prefix_limits; /* state/mvcc/prefixlimit.h */

	/* auth state: UserEntry, RoleEntry (authstore/authstore.h) */
	CowTree users;
	CowTree roles;
	CowTree revoked_certificates; /* authstore/revokedcert.h */
	uint64_t auth_revision;		  /* 1 in a fresh store */
	bool auth_enabled;			  /* requests without permission are refused */
	bool auth_permissive;		  /* they are only noted; never both of these */
	SimpleTokenTable logins;
	TokenIssuer issuer;
	CowTree revoked_tokens;		/* authstore/revokedtoken.c */
	uint64_t logout_bytes;		/* of its entries, without REVOKE TOKEN's */
	uint64_t ntokens_withdrawn; /* since the start of this member */
	UsageTable usage;
	PermHistory perm_history;

	/*
	 * authstore/readpermlog.c; changes are numbered from 1 since this member's
	 * start
	 */
	CowTree read_perm_log;
	uint64_t nread_perm_changes;
	uint64_t last_revocation; /* its number; 0: none */
	uint64_t last_evicted;	  /* the same, of those that have left the log */
	uint64_t last_unmarked;	  /* of those that no user or role shows */

	/*
	 * LeaseEntry (state/lease/lease.h), AlarmEntry, MemberEntry
	 * (state/membership/member.h)
	 */
	CowTree leases;
	CowTree lease_owners;
	uint64_t lease_owner_bytes; /* of their names */
	CowTree alarms;
	CowTree members;
	CowTree removed_members;
	uint64_t members_stamp; /* grows when one of these two trees changes;
							   differs from member to member */

	/* raft's configuration at applied_index, encoded by raft/engine.h */
	Bytes configuration;
	uint64_t configuration_index;

	uint32_t format; /* the data format in force; state/membership/format.h */
	FollowState follow; /* state/follow/follow.h */

	uint64_t applied_index;
	uint64_t applied_term;
	uint64_t live_bytes;	 /* reachable puts, for the quota */
	uint64_t history_bytes;	 /* replaced puts, and tombstones */
	uint64_t tombstones_due; /* bytes that a delete of all keys would add */
	uint64_t longest_key;	 /* since the start of this member */
} StoreVersion;

/*
 * The stored bytes.  This includes the struct, so that clients do not see 0 in
 * an empty store: JSON leaves out fields that are 0.
 */
static inline uint64_t
store_bytes_in_use(const StoreVersion *v)
{
	return v->live_bytes + sizeof(*v);
}

/* Do requests have users?  In permissive mode they do, but few are refused. */
static inline bool
store_authenticates(const StoreVersion *v)
{
	return v->auth_enabled || v->auth_permissive;
}

/*
 * Changes whenever the permissions of a user may have changed.  The auth
 * revision alone is not enough, because enabling auth does not change it.
 */
static inline uint64_t
store_auth_stamp(const StoreVersion *v)
{
	return store_authenticates(v) ? v->auth_revision : 0;
}

/*
 * Like store_auth_stamp(), but unaffected by the withdrawal of single tokens,
 * which any user can cause by logging out.  It differs between members.
 */
static inline uint64_t
store_permission_stamp(const StoreVersion *v)
{
	return store_authenticates(v) ? v->auth_revision - v->ntokens_withdrawn : 0;
}

/* What the store shows without a pin.  Only the writer can change it. */
typedef struct StoreStatus
{
	/* store_bytes_used(), store_bytes_retired() at the last store_reclaim() */
	_Atomic uint64_t used_bytes;
	_Atomic uint64_t retired_bytes;
	/* for the postmaster, which pins no version */
	_Atomic bool auth_enabled;
	_Atomic bool auth_permissive;
} StoreStatus;

/* ---- life cycle (postmaster) ---- */

#define STORE_EXTENT_BYTES ((size_t) 2 * 1024 * 1024)

/*
 * Create the memfd, and map it read-only.  reserve_bytes is rounded up to a
 * multiple of STORE_EXTENT_BYTES.  Returns false with errno set.
 */
extern bool store_create(size_t reserve_bytes);

/*
 * For a tool, or a child that imports data: create an empty store of which this
 * process is the writer.  It may grow to the memory of the machine, or as far
 * as ulimit allows.  FATAL on failure.
 */
extern void store_create_private(void);

/*
 * The memory that the store is meant to take; at first the reserved size.  The
 * allocator does not enforce it, because committed entries must be applied.
 */
extern void store_set_limit(size_t bytes);
/*
 * Before store_create(): ask the kernel for huge pages.  It need not give any.
 */
extern void store_use_huge_pages(bool on);
extern size_t store_limit_bytes(void);

/*
 * In the raft worker, right after the fork: map the memory read-write at the
 * same address, and close the descriptor.  Starts the populate thread, unless
 * a test has called store_use_populate_thread(false).  FATAL on failure.
 */
extern void store_attach_writer(void);
extern void store_use_populate_thread(bool on);

/* in the postmaster, right after forking the raft worker */
extern void store_close_writer_fd(void);

/* unmap; for the restart after a crash, when no child is left */
extern void store_destroy(void);

extern StoreStatus *store_status(void); /* read-only outside the worker */

/*
 * Memory at a fixed address that the store does not interpret.  It is zeroed at
 * first, and has the protection of the store: only the writer can change it.
 */
#define STORE_FIXED_AREA_BYTES (24 * 1024)
extern void *store_fixed_area(void);

extern size_t store_reserved_bytes(void);

/* ---- readers ---- */

/*
 * Shows which versions a reader uses.  Each process has a pin word and, after
 * it, its hold words, all in shared memory.  storage/ipc sets the words once at
 * start, with a function that returns word i.  Times are CLOCK_MONOTONIC.
 */
typedef struct StorePinWord
{
	/* atomic: written by the owner of the slot, read by the writer */
	_Atomic uint64_t epoch;	   /* the lowest number; 0: the word is free */
	_Atomic uint64_t newest;   /* the highest number; 0: not yet known */
	_Atomic int64_t since_ms;  /* when the word was taken */
	_Atomic int64_t active_ms; /* see store_hold_note_progress() */

	/* atomic: the writer wants the versions up to this number released */
	_Atomic uint64_t too_old_epoch;
} StorePinWord;

#define STORE_HOLD_WORDS 3
#define STORE_WORDS_PER_PROCESS (1 + STORE_HOLD_WORDS)

extern void store_set_pin_words(StorePinWord *(*get)(uint32_t i), uint32_t n);
/*
 * next returns the first word from i on that belongs to a process; n if there
 * is none, also for i = n.  So the writer need not read the words of all slots
 * for each version.
 */
extern void store_skip_pin_words(uint32_t (*next)(uint32_t i));
/* set the word of this process, before its first pin */
extern void store_set_own_pin_word(StorePinWord *word);

/*
 * Pin the current version and return it.  Pins nest: an inner pin returns the
 * version of the outer one.  Only one thread of a process may pin.
 */
extern const StoreVersion *store_pin(void);
extern void store_unpin(void);

/*
 * Holds a version over many iterations of the event loop, while other requests
 * of the process pin newer ones.  A hold protects the pieces of its own version
 * only.  Each hold has a word of its own, until a process has more holds than
 * words.  Only the thread that pins may hold and release.
 */
typedef struct StoreHold
{
	const StoreVersion *version; /* NULL: not held */
	StorePinWord *word;
	LIST_ENTRY(StoreHold) link;
} StoreHold;

/* STORE_HOLD_WORDS of them, which the writer reads after the pin word */
extern void store_set_own_hold_words(StorePinWord *words);
extern const StoreVersion *store_hold(StoreHold *hold);
/* harmless if the version is not held */
extern void store_release(StoreHold *hold);

/*
 * The holder has made progress.  When memory is short, the readers whose last
 * progress is the longest ago are terminated first.  For credit_ms from now,
 * the holder has credit.  A reader with credit ranks above all other readers,
 * and may keep more memory.  Any thread.
 */
extern void store_hold_note_progress(const StoreHold *hold, int64_t credit_ms);

/*
 * Does the writer need the memory of this version back?  The version stays
 * readable, but the holder must call this at least once a second, and release
 * the version if it returns true.  Otherwise its process is killed.
 */
extern bool store_hold_is_too_old(const StoreHold *hold);
/* the same for the pinned version; false if there is none */
extern bool store_pin_is_too_old(void);
/* the same for any version that this process pins or holds */
extern bool store_reads_too_old(void);

/*
 * Holds for the raft worker, where any thread may hold and any other may
 * release.  Neither waits for the apply thread.  Between two batches the apply
 * thread gets the version that it has just published.  Nothing ends such a hold
 * from outside: the holder calls store_hold_is_too_old().
 */
extern const StoreVersion *store_hold_in_worker(StoreHold *hold);
extern void store_release_in_worker(StoreHold *hold);

/* ---- the writer (apply thread, or the loader before it) ---- */

/* the draft, which is the next version and may be changed */
extern StoreVersion *store_draft(void);

/* copy raft's configuration, which the entry at index has set, to the draft */
extern void store_set_configuration(Bytes encoded, uint64_t index);

/* publish the draft as the current version, and begin the next draft */
extern void store_publish(void);

/*
 * Allocate store memory, aligned to 16 bytes.  If there is none, store_alloc()
 * calls the waiter and tries again.  It is FATAL if there is no waiter, or if
 * the waiter returns false.  store_try_alloc() returns NULL instead.
 */
extern void *store_alloc(size_t size);
extern void *store_try_alloc(size_t size);
extern void store_set_waiter(bool (*wait)(void));

/* free a piece at once: it was never published, or no reader can reach it */
extern void store_free(void *p, size_t size);

/*
 * Free a piece when no reader can use it any more; harmless for NULL.  It stays
 * readable at least until the draft is published.  `born` is the number of the
 * draft that made it, or a lower one.  Readers of versions before that do not
 * keep the piece, so these versions must have no way to reach it.
 */
extern void store_retire(const void *p, size_t size, uint64_t born);

/*
 * store_alloc() and store_retire() for pieces that have no field for `born`.
 * The store keeps the number, in 16 more bytes.  Use them only as a pair.
 */
extern void *store_alloc_stamped(size_t size);
extern void store_retire_stamped(const void *p, size_t size);

/*
 * Free retired pieces that no reader can use any more.  One call frees at
 * most STORE_RECLAIM_MAX pieces, so that it does not block the apply thread
 * for long.  Returns the bytes that still wait, also those that the draft has
 * retired.
 */
#define STORE_RECLAIM_MAX 65536
extern size_t store_reclaim(void);
/* The same after a write, but only when it is worth reading all pin words. */
extern size_t store_reclaim_if_due(void);

/* bytes that wait to be reclaimed; returns a counter */
extern size_t store_bytes_retired(void);

/* what the readers of old versions may keep; see store_expire_readers() */
typedef struct StoreReaderLimits
{
	size_t keep_bytes;	  /* retired bytes */
	size_t credit_bytes;  /* so many more, for readers with credit only */
	uint64_t up_to_epoch; /* this version and earlier ones must go; 0: none */
	bool spares_credit; /* up_to_epoch does not apply to readers with credit */
} StoreReaderLimits;

/*
 * Tell as many readers as the limits require that their versions are too old,
 * the longest stalled first.  Readers of the published version are never told.
 * Returns true if a reader was told for the first time.
 *
 * on_expired is called for each word of a process that is concerned, also if it
 * was told before, the oldest first.  It gets the index of the word, the epoch
 * that was in it, and the last epoch that the process must release.
 */
typedef void (*StoreExpiredFn)(uint32_t word, uint64_t epoch, uint64_t too_old);
extern bool store_expire_readers(const StoreReaderLimits *limits,
								 StoreExpiredFn on_expired);

/*
 * The number of the version before the published one; and whether all readers
 * of a version, and of the earlier ones, are gone.  state/mvcc/compact.c uses
 * these to shorten chains of versions in place.
 */
extern uint64_t store_previous_epoch(void);
extern bool store_epoch_passed(uint64_t epoch);

/* give unused memory back to the system; returns the number of bytes */
extern size_t store_trim(void);

/*
 * Thread: apply.  Give free pages back to the system if they take more than
 * free_bytes.  A store with many gaps between its data needs several calls.
 * While the system refuses new memory, all pages stay, because later writes
 * could not get them again.  If free pages take less than half of free_bytes,
 * released gaps are backed again, so that their extents can become huge pages.
 */
extern void store_trim_if_above(size_t free_bytes);

/* the store's memory, including free pages and excluding its header */
extern size_t store_bytes_backed(void);

/*
 * Bytes of all allocated pieces, rounded up to their size classes and
 * including retired ones; and bytes that can certainly still be allocated.
 * If the machine has no free memory, only memory that the store already has
 * counts as free.
 */
extern size_t store_bytes_used(void);
extern size_t store_bytes_free(void);

/* ---- tests ---- */

/* check the tables of the allocator: returns NULL, or what is wrong */
extern const char *store_check(void);

#endif /* STORAGE_COW_STORE_H */
