/*
 * leases.c
 *    Starts and stops the leader's lease clocks, and decides whether a lease
 *    may expire.
 *
 * Time counts against a lease only while its holder could have renewed it.  A
 * new leader restarts the clocks.  A leader that merely resumes, after a pause
 * or a hung disk, finds a gap between two of its confirmed rounds
 * (lease_leader.c), and postpones all deadlines by that gap.  Rounds need no
 * disk, so they do not count while a keepalive is stuck waiting for the log.
 *
 * A lease may expire once a barrier that arrived after its deadline has passed
 * through the queue of keepalives.  So no keepalive that arrived in time is
 * still waiting, and a leader that is cut off appends no expiry.
 *
 * Clocks belong to the published version, but clients may use an id again:
 *
 *  log:    ... applied | revoke L | grant L | expire L
 *
 * Therefore the leader remembers the leases that unapplied entries revoke, and
 * neither expires nor records them.  The deletion of a user counts as a
 * revocation of any lease.
 *
 * Thread: consensus.
 */
#include "server.h"

/* system */
#include <search.h>
#include <sys/queue.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "raftworker/worker_internal.h"
#include "state/lease/lease.h"

/* the last entry that revokes a lease */
typedef struct Revocation
{
	int64_t id;
	uint64_t index;
	TAILQ_ENTRY(Revocation) link;
} Revocation;

/* the index of an entry that is taken and not yet proposed */
#define IN_BATCH UINT64_MAX

/* Go's client of etcd pauses for half a second before it tries again. */
#define MIN_GRACE_MS 1000

/* a longer gap between two confirmed rounds is an outage */
#define OUTAGE_MS (2 * CONSENSUS_MAX_SLEEP_MS)

/* in the order of the log */
static TAILQ_HEAD(, Revocation) revocations =
	TAILQ_HEAD_INITIALIZER(revocations);
static void *revocations_by_id; /* for tsearch() */
static uint64_t deletion_index; /* no deletion of a user follows this entry */

static uint64_t confirmed_round;
/* when this member last knew a working leader; CLOCK_MONOTONIC */
static int64_t confirmed_ms = -LEASES_RECONNECT_MS;
/* the arrival of the last barrier that was executed */
static int64_t barrier_ms;
/* the oldest entry that a keepalive has waited for, and since when */
static uint64_t deferral_index;
static int64_t deferral_ms;

static bool is_deferral_stuck(void);
static void take_over(void);
static ErrCode admit_expiry(const StoreVersion *v, int64_t id);
static void note_entry(const RaftEntry *entry);
static void note_operation(const LogOp *op, uint64_t index);
static Revocation *find_revocation(int64_t id);
static void forget_up_to(uint64_t index);
static void forget(Revocation *revocation);
static int compare_revocations(const void *a, const void *b);

/* To be called before `consensus` takes the state of the update. */
void
leases_follow(const NodeUpdate *update)
{
	if (update->role != ENGINE_LEADER)
	{
		/* A leader is ready only when all earlier entries are applied. */
		forget_up_to(IN_BATCH);
		deletion_index = deferral_index = 0;
		return;
	}
	if (update->is_ready && !consensus->is_ready)
		take_over();
	forget_up_to(applythread_applied());
	for (uint32_t i = 0; i < update->nentries; i++)
		note_entry(update->entries[i]);
}

/* A follower has heard from its leader, so leases can be renewed. */
void
leases_note_leader(void)
{
	Assert(consensus->role != ENGINE_LEADER);
	confirmed_ms = clock_coarse_ms();
}

/* A majority has confirmed a round, and its read index has been applied. */
void
leases_note_confirmed(uint64_t round)
{
	const int64_t outage_ms = leases_outage_ms();
	const StoreVersion *v;

	if (!consensus->is_ready)
		return;
	confirmed_round = size_max(confirmed_round, round);
	if (is_deferral_stuck())
		return;
	confirmed_ms = clock_coarse_ms();
	if (outage_ms == 0)
		return;
	v = store_pin();
	if (v->leases.nitems > 0 && !follow_is_active(&v->follow))
	{
		elog_info("extending all leases by %" PRId64
				  " ms, during which they could not be renewed",
				  outage_ms);
		lease_postpone_all(v, clock_monotonic_ms(), outage_ms);
	}
	store_unpin();
}

/* The newest round that was confirmed. */
uint64_t
leases_confirmed_round(void)
{
	return confirmed_round;
}

/*
 * The length of the present outage, or 0.  The usual pause between two rounds
 * is not part of it, so leases still expire if every round is slow.
 */
int64_t
leases_outage_ms(void)
{
	const int64_t gap_ms = clock_coarse_ms() - confirmed_ms;

	return gap_ms > OUTAGE_MS ? gap_ms - LEASES_ROUND_INTERVAL_MS : 0;
}

/* A keepalive, and with it its whole stream, waits until index is applied. */
void
leases_note_deferral(uint64_t index)
{
	if (deferral_index > applythread_applied())
		return;
	deferral_index = index;
	deferral_ms = clock_coarse_ms();
}

/* All keepalives that arrived before this time have been executed. */
void
leases_note_barrier(int64_t arrived_ms)
{
	Assert(arrived_ms >= barrier_ms);
	/* the deadlines have yet to be postponed */
	if (!is_deferral_stuck() && leases_outage_ms() == 0)
		barrier_ms = arrived_ms;
}

/* Such an operation is valid only for the leader whose clock has run out. */
bool
leases_is_expiry(const LogOp *op)
{
	return op->kind == LOGOP_LEASE_REVOKE &&
		   op->identity.kind == IDENTITY_INTERNAL;
}

/*
 * May the operation join the batch?  ERR_LEASE_EXIST: the lessor's revocation
 * comes too early.
 */
ErrCode
leases_admit(const LogOp *op)
{
	ErrCode error = ERR_NONE;

	if (leases_is_expiry(op))
	{
		if (!consensus->is_ready)
			return ERR_NO_LEADER;
		error = admit_expiry(store_pin(), op->lease.id);
		store_unpin();
	}
	if (error == ERR_NONE)
		note_operation(op, IN_BATCH);
	return error;
}

/* An operation that the node has not appended yet is noted when it does. */
void
leases_end_batch(void)
{
	Revocation *revocation;

	TAILQ_FOREACH (revocation, &revocations, link)
		revocation->index = size_min(revocation->index, consensus->last_index);
	deletion_index = size_min(deletion_index, consensus->last_index);
}

/* Might an entry that the newest version lacks revoke this lease? */
bool
leases_may_be_revoked(const StoreVersion *v, int64_t id)
{
	const Revocation *revocation = find_revocation(id);

	return deletion_index > v->applied_index ||
		   (revocation != NULL && revocation->index > v->applied_index);
}

/* Has a keepalive been waiting for the log for longer than a commit takes? */
static bool
is_deferral_stuck(void)
{
	return deferral_index > applythread_applied() &&
		   clock_coarse_ms() - deferral_ms > LEASES_ROUND_INTERVAL_MS;
}

/*
 * Restart the clocks.  A recorded time may be too short for the holder to come
 * back, so it is extended to the length of the outage.  After a start of the
 * whole cluster, that length is unknown.
 */
static void
take_over(void)
{
	const int64_t now_ms = clock_monotonic_ms();
	int64_t grace_ms = now_ms - confirmed_ms + 2 * guc_election_timeout;

	if (grace_ms < MIN_GRACE_MS)
		grace_ms = MIN_GRACE_MS;
	if (grace_ms > LEASES_RECONNECT_MS)
		grace_ms = LEASES_RECONNECT_MS;
	lease_restart_all(store_pin(), now_ms, grace_ms);
	store_unpin();
	confirmed_ms = now_ms;
}

/* Mark a lease as expired, if the rules at the top of this file allow it. */
static ErrCode
admit_expiry(const StoreVersion *v, int64_t id)
{
	const LeaseEntry *lease = lease_find(v, id);

	if (lease == NULL)
		return ERR_LEASE_NOT_FOUND;
	if (leases_may_be_revoked(v, id) || !lease_expire(lease, barrier_ms))
		return ERR_LEASE_EXIST;
	return ERR_NONE;
}

/* Note an entry of the leader's log, which may come from another member. */
static void
note_entry(const RaftEntry *entry)
{
	Bytes command = raft_entry_command(&entry->log);
	const LogOpKind kind = logop_peek_kind(command);
	LogOp op;

	/* These kinds have no arrays, so decoding needs no memory. */
	if ((kind == LOGOP_LEASE_REVOKE || logop_changes_auth(kind)) &&
		logop_decode(command, &op, NULL))
		note_operation(&op, entry->log.index);
}

/* If the operation revokes leases, remember that until index is applied. */
static void
note_operation(const LogOp *op, uint64_t index)
{
	Revocation *revocation;

	/* the deletion of a user revokes the user's leases that have no keys */
	if (op->kind == LOGOP_USER_DELETE ||
		(op->kind == LOGOP_STATEMENT &&
		 op->statement.kind == PERMSTATEMENT_DROP_USER))
		deletion_index = size_max(deletion_index, index);
	if (op->kind != LOGOP_LEASE_REVOKE)
		return;
	revocation = find_revocation(op->lease.id);
	if (revocation != NULL)
	{
		index = size_max(revocation->index, index);
		forget(revocation);
	}
	revocation = xmalloc(sizeof(*revocation));
	*revocation = (Revocation) {.id = op->lease.id, .index = index};
	if (tsearch(revocation, &revocations_by_id, compare_revocations) == NULL)
		elog_fatal_errno(ENOMEM, "out of memory");
	TAILQ_INSERT_TAIL(&revocations, revocation, link);
}

/* Returns NULL if no revocation of the lease is remembered. */
static Revocation *
find_revocation(int64_t id)
{
	Revocation **found = tfind(&(Revocation) {.id = id}, &revocations_by_id,
							   compare_revocations);

	return found != NULL ? *found : NULL;
}

/* Forget the oldest revocations, up to this index of the log. */
static void
forget_up_to(uint64_t index)
{
	Revocation *oldest;

	while ((oldest = TAILQ_FIRST(&revocations)) != NULL &&
		   oldest->index <= index)
		forget(oldest);
}

/* Remove a revocation from the list and the tree, and free it. */
static void
forget(Revocation *revocation)
{
	TAILQ_REMOVE(&revocations, revocation, link);
	(void) tdelete(revocation, &revocations_by_id, compare_revocations);
	free(revocation);
}

/* The order of revocations_by_id. */
static int
compare_revocations(const void *a, const void *b)
{
	const Revocation *left = a;
	const Revocation *right = b;

	return (left->id > right->id) - (left->id < right->id);
}
