/*
 * leases.c
 *    Keeps the leader's decisions about leases in step with its log.
 *
 * The lessor judges a lease by its clock, and apply moves the clock.  So a
 * renewal that is in the log and not yet applied is unknown to the lessor:
 *
 *  log:    ... applied | renew L | revoke L
 *
 * The client would be told that L is renewed, and lose it in the next moment.
 * A checkpoint instead of the revoke would take the renewal back.  Therefore
 * the leader remembers the leases that unapplied entries renew or revoke, and
 * lets no decision about them into the log.  The lessor looks again later.
 * Revokes count because a grant behind them may use the id again.  The deletion
 * of a user counts as a revoke of any lease.
 *
 * The clock itself stays as it is, so a renewal that apply refuses gains no
 * time.
 *
 * Thread: consensus.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "raftworker/worker_internal.h"
#include "state/lease/lease.h"
#include "storage/ipc/raftstatus.h"

/* an entry that renews or revokes a lease */
typedef struct Touch
{
	int64_t id;
	uint64_t index;
} Touch;

typedef struct TouchList
{
	Touch *items;
	uint32_t n;
	uint32_t cap;
} TouchList;

/* the index of an entry that is taken and not yet proposed */
#define IN_BATCH UINT64_MAX

/* Go's client of etcd pauses for half a second before it tries again. */
#define MIN_GRACE_MS 1000

static TouchList in_log; /* in the order of the log */
static TouchList in_batch;
static uint64_t checkpoint_index; /* no checkpoint stands behind it */
static uint64_t deletion_index;	  /* nor a deletion of a user behind this */
static bool has_followed;		  /* another leader, since the start */

static void take_over(void);
static void note_entry(const RaftEntry *entry);
static bool deletes_users(const LogOp *op);
static void forget_applied(void);
static ErrCode admit_expiry(const StoreVersion *v, int64_t id);
static void sift_checkpoint(const StoreVersion *v, LogOp *op);
static bool is_touched(const StoreVersion *v, int64_t id);
static bool list_has(const TouchList *list, int64_t id, uint64_t after_index);
static void list_add(TouchList *list, int64_t id, uint64_t index);

/* To be called before `consensus` takes the state of the update. */
void
leases_follow(const NodeUpdate *update)
{
	if (update->role != ENGINE_LEADER)
	{
		/* A leader is ready only when all earlier entries are applied. */
		in_log.n = 0;
		checkpoint_index = 0;
		deletion_index = 0;
		has_followed |= update->leader_id != 0;
		return;
	}
	if (update->is_ready && !consensus->is_ready)
		take_over();
	for (uint32_t i = 0; i < update->nentries; i++)
		note_entry(update->entries[i]);
}

bool
leases_is_lessors(const LogOp *op)
{
	return op->identity.kind == IDENTITY_INTERNAL &&
		   (op->kind == LOGOP_LEASE_REVOKE ||
			op->kind == LOGOP_LEASE_CHECKPOINT);
}

/*
 * May the operation join the batch?  ERR_LEASE_EXIST: the lessor's revoke comes
 * too early.  A checkpoint may lose some of its leases here.
 */
ErrCode
leases_admit(LogOp *op)
{
	ErrCode error = ERR_NONE;

	if (leases_is_lessors(op))
	{
		if (!consensus->is_ready)
			return ERR_NO_LEADER;
		if (op->kind == LOGOP_LEASE_REVOKE)
			error = admit_expiry(store_pin(), op->lease.id);
		else
			sift_checkpoint(store_pin(), op);
		store_unpin();
	}
	if (error == ERR_NONE && leases_are_touched_by(op->kind))
		list_add(&in_batch, op->lease.id, IN_BATCH);
	if (deletes_users(op))
		deletion_index = IN_BATCH;
	return error;
}

void
leases_end_batch(void)
{
	in_batch.n = 0;
	if (checkpoint_index == IN_BATCH)
		checkpoint_index = consensus->last_index;
	if (deletion_index == IN_BATCH)
		deletion_index = consensus->last_index;
}

bool
leases_are_touched_by(LogOpKind kind)
{
	return kind == LOGOP_LEASE_RENEW || kind == LOGOP_LEASE_REVOKE;
}

/* A checkpoint on its way would undo a renewal that the log does not have. */
bool
leases_need_log(const StoreVersion *v)
{
	return lease_clocks_are_many(v) || v->applied_index < checkpoint_index;
}

/*
 * No client could renew its lease without a leader.  If the whole cluster has
 * just started, the time of the leases begins now.
 */
static void
take_over(void)
{
	const StoreVersion *v = store_pin();
	int64_t grace_ms = 2 * guc_election_timeout;

	if (!has_followed && atomic_load(&raftstatus_get()->ready_index) == 0)
		lease_restart_all(v, clock_monotonic_ms());
	else
		lease_promote(v, clock_monotonic_ms(),
					  grace_ms > MIN_GRACE_MS ? grace_ms : MIN_GRACE_MS);
	store_unpin();
}

/* If the entry concerns a lease, remember that until the entry is applied. */
static void
note_entry(const RaftEntry *entry)
{
	Bytes command = raft_entry_command(&entry->log);
	const LogOpKind kind = logop_peek_kind(command);
	LogOp op;

	/* These kinds have no arrays, so decoding needs no memory. */
	if (!(leases_are_touched_by(kind) || logop_changes_auth(kind)) ||
		!logop_decode(command, &op, NULL))
		return;
	if (deletes_users(&op) && deletion_index != IN_BATCH)
		deletion_index = entry->log.index;
	if (!leases_are_touched_by(kind))
		return;
	if (in_log.n == in_log.cap)
		forget_applied();
	list_add(&in_log, op.lease.id, entry->log.index);
}

/* Such an operation also revokes the users' leases that have no keys. */
static bool
deletes_users(const LogOp *op)
{
	return op->kind == LOGOP_USER_DELETE ||
		   (op->kind == LOGOP_STATEMENT &&
			op->statement.kind == PERMSTATEMENT_DROP_USER);
}

static void
forget_applied(void)
{
	uint64_t applied = applythread_applied();
	uint32_t nkept = 0;

	for (uint32_t i = 0; i < in_log.n; i++)
	{
		if (in_log.items[i].index > applied)
			in_log.items[nkept++] = in_log.items[i];
	}
	in_log.n = nkept;
}

static ErrCode
admit_expiry(const StoreVersion *v, int64_t id)
{
	const LeaseEntry *lease = lease_find(v, id);

	if (lease == NULL)
		return ERR_LEASE_NOT_FOUND;
	if (is_touched(v, id) || !lease_expire(lease, clock_monotonic_ms()))
		return ERR_LEASE_EXIST;
	return ERR_NONE;
}

/* Leave out the leases that were renewed since the lessor looked at them. */
static void
sift_checkpoint(const StoreVersion *v, LogOp *op)
{
	int64_t now_ms = clock_monotonic_ms();
	uint32_t nkept = 0;

	for (uint32_t i = 0; i < op->checkpoint.n; i++)
	{
		LeaseCheckpoint rest = op->checkpoint.leases[i];
		const LeaseEntry *lease = lease_find(v, rest.id);

		if (lease != NULL && !is_touched(v, rest.id) &&
			(lease_remaining_ms(lease, now_ms) + 999) / 1000 <=
				rest.remaining_sec)
			op->checkpoint.leases[nkept++] = rest;
	}
	op->checkpoint.n = nkept;
	checkpoint_index = IN_BATCH;
}

/* Does an entry that the version lacks renew or revoke this lease? */
static bool
is_touched(const StoreVersion *v, int64_t id)
{
	return deletion_index > v->applied_index ||
		   list_has(&in_batch, id, v->applied_index) ||
		   list_has(&in_log, id, v->applied_index);
}

static bool
list_has(const TouchList *list, int64_t id, uint64_t after_index)
{
	for (uint32_t i = list->n; i > 0 && list->items[i - 1].index > after_index;
		 i--)
	{
		if (list->items[i - 1].id == id)
			return true;
	}
	return false;
}

static void
list_add(TouchList *list, int64_t id, uint64_t index)
{
	Assert(list->n == 0 || list->items[list->n - 1].index <= index);
	array_reserve(NULL, list->items, list->cap, list->n + 1);
	list->items[list->n++] = (Touch) {.id = id, .index = index};
}
