/*
 * raftstatus.h
 *    What the raft worker shows to all other processes: the state of raft, the
 *    members, the peer connections and the archive.
 *
 * Only the raft worker can write the status; see raftstatus.c.
 */
#ifndef STORAGE_IPC_RAFTSTATUS_H
#define STORAGE_IPC_RAFTSTATUS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "common/condition.h"
#include "lib/seqlock.h"
#include "storage/ipc/capacity.h"

/*
 * The resources that the raft worker uses, measured once a second.  0: the
 * system did not tell.
 */
typedef struct ProcessResources
{
	_Atomic int64_t started_ms; /* CLOCK_BOOTTIME */
	_Atomic uint64_t cpu_us;
	_Atomic uint64_t virtual_bytes;
	_Atomic uint64_t resident_bytes;
	_Atomic uint64_t open_fds;
	_Atomic uint64_t max_fds;
	_Atomic uint64_t disk_bytes; /* the file system of the data directory */
	_Atomic uint64_t disk_free_bytes;
} ProcessResources;

#define STATUS_MAX_MEMBERS 64
#define STATUS_MAX_EVICTIONS 64
#define STATUS_RELEASE_BYTES 32
/* a member that has no leader for so many election timeouts says so */
#define STATUS_WAITING_ELECTIONS 3

/* Does a member encrypt at rest?  The numbers are sent to other members. */
typedef enum MemberEncryption
{
	MEMBER_ENCRYPTION_OFF = 1,
	MEMBER_ENCRYPTION_ON
} MemberEncryption;

/*
 * A member of the raft configuration that has been applied here, as this member
 * sees it.  A member keeps its entry in RaftStatus.members until it is removed.
 */
typedef struct MemberStatus
{
	_Atomic uint64_t id; /* 0: the entry is free */
	_Atomic bool is_voter;
	_Atomic bool is_other_cluster; /* another cluster responds at its URL */
	/* CLOCK_MONOTONIC; 0: not connected.  This member: since its start. */
	_Atomic int64_t connected_since_ms;

	/* as the leader has last reported */
	_Atomic uint64_t match_index;
	_Atomic bool is_caught_up; /* enough to become a voter */

	/* as the member has reported itself; all zero while it is not connected */
	_Atomic char release[STATUS_RELEASE_BYTES];
	_Atomic uint32_t newest_format;
	/* the MemberPolicyParts that differ from those of this member */
	_Atomic uint32_t policy_difference;
	_Atomic MemberEncryption encryption;

	/* see raftstatus_member_conditions() */
	_Atomic ConditionSet conditions;
	/* it lacks disk space or memory, as of its last report, however old */
	_Atomic bool is_short;
} MemberStatus;

/* etcd's buckets: each bound is twice the one before it, up to 3.3 s */
#define ROUND_TRIP_FIRST_US 100
#define ROUND_TRIP_BUCKETS 16

/* the streams to and from one other member; written by the consensus thread */
typedef struct PeerTraffic
{
	_Atomic uint64_t id; /* 0: the entry is free */
	_Atomic uint64_t sent_bytes;
	_Atomic uint64_t received_bytes;
	_Atomic uint64_t sent_failures;		/* frames that found no stream */
	_Atomic uint64_t received_failures; /* frames that ended a stream */
	_Atomic uint64_t disconnects;

	/* measured by raftworker/peerprobe.c; the last bucket has no bound */
	_Atomic uint64_t round_trips[ROUND_TRIP_BUCKETS + 1];
	_Atomic uint64_t round_trip_sum_us;
	_Atomic bool has_clock_offset;
	/* the member's clock is ahead (negative: behind) by at least this much */
	_Atomic int64_t clock_offset_ms;
} PeerTraffic;

/* written by the threads of raftworker/transport/ */
typedef struct PeerStatus
{
	_Atomic bool has_peers; /* so the peer settings must be right */
	_Atomic bool has_tls;	/* a reload may not take these two away */
	_Atomic bool has_ca;
	_Atomic bool trusts_system;
	_Atomic uint64_t failed_handshakes; /* in both directions */
	_Atomic uint64_t refused_hellos;	/* in both directions */
	/*
	 * a cluster that has lately connected to this member, or that this member
	 * has reached; 0: none
	 */
	_Atomic uint64_t other_cluster_id;
	_Atomic int64_t valid_until_s; /* of its certificates and CAs; 0: none */
	PeerTraffic traffic[STATUS_MAX_MEMBERS];
} PeerStatus;

/* written by raftworker/archive; times are since 1970, and 0 means none */
typedef struct ArchiveStatus
{
	_Atomic uint64_t timeline; /* 0: archiving is off */
	_Atomic uint64_t archived_index;
	_Atomic uint64_t pending_bytes; /* in the spool */
	_Atomic int64_t pending_since_ms;
	_Atomic uint64_t failures;
	_Atomic int64_t gap_ms; /* when entries were last found missing */
} ArchiveStatus;

/* the current data key, and the ids of the keys that wrap it; 0: none */
typedef struct EncryptionStatus
{
	_Atomic uint32_t data_key_id; /* 0: this member does not encrypt */
	_Atomic uint32_t master_key_id;
	_Atomic uint32_t recovery_key_id;
	_Atomic uint32_t older_keys; /* earlier data keys that are still needed */
	_Atomic int64_t created_ms;	 /* since 1970 */
} EncryptionStatus;

/* a process that does not give memory back; see raftworker/health/mempressure.c
 */
typedef struct Eviction
{
	Seqlock lock;
	uint32_t slot;
	uint64_t generation; /* 0: none */
} Eviction;

/*
 * Each field is atomic by itself: a reader may briefly see a new term with the
 * old leader.
 */
typedef struct RaftStatus
{
	_Atomic uint64_t cluster_id; /* set before the first backend, then fixed */
	_Atomic uint64_t member_id;
	_Atomic uint64_t term; /* written after the leader_id that belongs to it */
	_Atomic uint64_t leader_id; /* 0: none known */
	/* an early election should have a leader by then; CLOCK_MONOTONIC */
	_Atomic int64_t leader_expected_ms;
	_Atomic uint64_t commit_index;
	_Atomic uint64_t last_index;
	_Atomic uint64_t db_size_bytes;		   /* the tables on disk */
	_Atomic uint64_t reclaimable_bytes;	   /* of those, by a defragmentation */
	_Atomic uint64_t store_response_bytes; /* not yet read by backends */
	/* the median of the connected voters' quotas; 0: none is known yet */
	_Atomic int64_t median_quota_bytes;
	/* the memory for data of the voters that the cluster needs; 0: unknown */
	_Atomic uint64_t voters_memory_bytes;
	/* StoreSize.memory_bytes minus live_bytes, after the last batch */
	_Atomic int64_t store_overhead_bytes;
	/* more data makes the store full */
	_Atomic uint64_t store_data_limit_bytes;
	_Atomic uint64_t store_pool_bytes;		  /* taken from Budget.pool_bytes */
	Eviction evictions[STATUS_MAX_EVICTIONS]; /* for the postmaster */
	/*
	 * versions that a compaction up to this revision made unreachable were
	 * removed
	 */
	_Atomic int64_t removed_revision;
	/*
	 * backends were notified of all positions of the version log before this
	 * one
	 */
	_Atomic uint64_t watch_notified;
	_Atomic uint64_t watch_ranges; /* registered by backends */
	/* sequence number of the last finished defragmentation */
	_Atomic uint64_t defragmented;
	_Atomic int defragment_rc; /* its result; written first */
	/* see PersistOptions.on_verify_step; written after the conditions */
	_Atomic int64_t verified_us;
	_Atomic uint64_t verify_steps;
	_Atomic bool is_learner;
	_Atomic bool is_removed; /* from the cluster: the server has to stop */
	MemberStatus members[STATUS_MAX_MEMBERS];
	ProcessResources resources;
	/* raftworker/corrupt/corrupt_status.c */
	struct SharedCorruptStatus *_Atomic corrupt_results;
	PeerStatus peers;
	ArchiveStatus archive;
	EncryptionStatus encryption;

	/* for the postmaster, which detects a worker that makes no progress */
	_Atomic uint64_t consensus_iterations; /* grows once a second at least */
	/* odd while the log thread waits for the disk */
	_Atomic uint64_t log_writes;
	_Atomic uint64_t table_waits; /* odd while apply waits for the tables */

	/*
	 * True while this member is the leader and the only voter, and has applied
	 * an entry of its term.  Then no write is acknowledged before it is
	 * published, so a read of the published version is linearizable without
	 * asking the raft worker.
	 */
	_Atomic bool reads_are_local;

	/*
	 * The conditions that the raft worker has found.  CONDITION_STARTING is
	 * inverted, so that zeroed memory lets no client in.
	 */
	_Atomic ConditionSet conditions;
	/* the applied index when the member last finished a start; 0: it has not
	 * yet */
	_Atomic uint64_t ready_index;
} RaftStatus;

/* After store_create().  Read-only outside the raft worker. */
extern RaftStatus *raftstatus_get(void);
/*
 * The quota that this member enforces, in bytes: quota_backend_bytes, or the
 * median of the voters' quotas if that is larger.  Any process.
 */
extern int64_t raftstatus_quota_bytes(void);
/*
 * The figures of capacity.h for this member and a pinned version.  Every share
 * of the store is a part of the capacity.  Any process.
 */
struct StoreVersion;
extern StoreSize raftstatus_store_size(const struct StoreVersion *v);
extern uint64_t raftstatus_capacity_bytes(void);
extern uint64_t raftstatus_used_bytes(const struct StoreVersion *v);
extern bool raftstatus_is_full_for_users(const struct StoreVersion *v);

/*
 * The conditions of this member, of any member as this one sees it (NULL: raft
 * does not know the member yet), and of all voters.  Any process and thread.
 */
extern ConditionSet raftstatus_conditions(void);
extern ConditionSet raftstatus_member_conditions(const MemberStatus *member);
extern ClusterCondition raftstatus_cluster_condition(void);
/*
 * Report that conditions have begun or ended.  Returns true if that is news.
 * Any thread of the raft worker, but always the same one for a condition.
 */
extern bool raftstatus_note(ConditionSet conditions, bool are_present);
/* Before the store exists: make raftstatus_get() return this status. */
extern void raftstatus_substitute(RaftStatus *status);

/* The state of this member.  Any process and thread. */
static inline MemberCondition
raftstatus_condition(void)
{
	return member_condition(raftstatus_conditions());
}

/* Does the state of this member have any of these effects? */
static inline bool
raftstatus_has_effect(ConditionEffect effects)
{
	return (raftstatus_condition().effects & effects) != 0;
}

/* Those conditions of this member that the raft worker has found. */
static inline ConditionSet
raftstatus_worker_conditions(void)
{
	return atomic_load(&raftstatus_get()->conditions) ^ CONDITION_STARTING;
}

/*
 * Has the store caught up with the cluster, so that clients may be served from
 * it?  Only the raft worker decides that.
 */
static inline bool
raftstatus_is_open(void)
{
	const ConditionSet conditions = raftstatus_worker_conditions();

	return likely(conditions == 0) ||
		   (conditions & conditions_with(EFFECT_REFUSES_ALL)) == 0;
}

/*
 * Count the voters that this member is connected to, which includes itself.
 * Any process.
 */
static inline uint32_t
raftstatus_connected_voters(void)
{
	const RaftStatus *status = raftstatus_get();
	uint32_t nconnected = 0;

	for (size_t i = 0; i < STATUS_MAX_MEMBERS; i++)
	{
		const MemberStatus *member = &status->members[i];
		const uint64_t id = atomic_load(&member->id);

		if (id != 0 && atomic_load(&member->is_voter) &&
			atomic_load(&member->connected_since_ms) != 0)
			nconnected++;
	}
	return nconnected;
}

#endif /* STORAGE_IPC_RAFTSTATUS_H */
