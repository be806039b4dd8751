/*
 * submission.c
 *    Takes what backends submit out of their rings, checks it, and gives it to
 *    the node.
 *
 * Memory: when too much is proposed and not yet applied, the rings are left
 * alone until apply has caught up; backends whose rings are full then stop
 * reading from their clients.  The limit is lower on a volume with little room.
 *
 * Time: each operation is decoded and estimated (state/apply/cost.h) before
 * it leaves its ring.  It stays there, with all that its backend has submitted
 * behind it, while its user's budget is spent (fairqueue.c).  An operation is
 * expensive if apply needs more than CHEAP_STEPS for it.  The expensive ones of
 * all users also share one budget, because without authentication each
 * connection is a user.  Cheap operations of other users pass.
 *
 * Space: a user is refused by the data that is applied, and by nothing else.
 * So the writes under way must not add up to more than the store can take. When
 * their claims reach this member's limit (storage/ipc/capacity.h), further
 * writes wait like expensive ones.  Half of that limit spends a user's budget.
 *
 * What a backend submits is input from outside.  An entry that cannot be
 * decoded would be a PANIC in apply, on every member and after every restart,
 * so each is decoded before it is proposed.
 *
 * Thread: consensus.
 */
#include "server.h"

/* lib and utils */
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/password.h"
#include "authn/sessionauth.h"
#include "authstore/authstore.h"
#include "authstore/passwordpair.h"
#include "authstore/usage.h"
#include "authz/authorize.h"
#include "common/logop.h"
#include "raftworker/health/diskspace.h"
#include "raftworker/health/shortage.h"
#include "fairqueue.h"
#include "raftworker/transport/peer.h"
#include "raftworker/worker_internal.h"
#include "state/apply/cost.h"
#include "state/lease/lease.h"
#include "state/membership/format.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/prefixsize.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/ring.h"
#include "storage/tables/persist.h"

/* one NODE_SUBMIT takes so much at most */
#define BATCH_ENTRIES 1024
#define BATCH_BYTES (max_pending_bytes() / 8)
/* proposed and not yet applied; above, the rings have to wait */
#define MAX_PENDING_ENTRIES 10000
/* for the time, and for the room that the encoder reserves for a number */
#define ENTRY_SLACK_BYTES 32
#define QUOTA_WARNING_MS 60000
/* an operation with more steps is expensive */
#define CHEAP_STEPS 256
/*
 * A further expensive operation is taken while those in the log have fewer
 * steps. The last one comes on top, and a step through cold memory takes twice
 * as long.
 */
#define EXPENSIVE_STEPS (FAIRQUEUE_BUDGET_STEPS / 4)
/* what other requests may have added since the refusal */
#define QUOTA_SLACK_BYTES ((uint64_t) 64 * 1024 * 1024)
/* of a lease, up to which its revocation is authorized here too: 0.2 ms */
#define REVOCATION_CHECKED_KEYS 1000

typedef struct Intake
{
	/* the submission that was let out of its ring last */
	MemContext *scratch; /* what op needs besides the payload */
	LogOp op;
	LeaseBatch leases; /* instead of op, for SUBMIT_LEASE_BATCH */
	bool op_is_valid;
	uint64_t op_steps;
	/* the bytes that op may add to the store; 0 without authentication */
	uint64_t op_worst_claim; /* whatever is applied before it */
	uint64_t op_claim;		 /* to the published version; set by the checks */
	SessionAuth auth; /* of the last submission of any kind; zeros: none */

	/* not yet proposed */
	uint64_t batch_bytes;
	uint64_t batch_steps; /* of expensive operations */

	/*
	 * The largest entries that may not be applied: of those up to an index, and
	 * of those after it.
	 */
	uint64_t largest_until;
	uint64_t largest_before;
	uint64_t largest_after;

	/* of the last look at the store; see has_room_for_claims() */
	uint64_t claims_limit;

	bool serves_queues; /* each batch begins with those that waited */
	bool is_throttled;	/* all wait in the rings */
} Intake;

static Intake me;

static bool next_submission(RaftWaiter *who, Submission *s);
static RingFilterResult may_leave_ring(uint32_t slot,
									   const Submission *wrapped);
static RingFilterResult filter_lease_batch(uint32_t slot, const Submission *s);
static bool has_bounded_privileges(const Identity *identity);
static bool cleanup_may_pass(uint32_t slot, const Submission *s);
static uint64_t charge_of(const Submission *s);
static RingFilterResult throttle(uint32_t slot, bool is_expensive);
static uint64_t estimate(const Submission *s);
static void forget_applied(void);
static bool may_take_expensive(void);
static bool has_room_for_claims(void);
static uint64_t claims_per_user(void);
static bool log_is_busy(void);
static bool may_take(void);
static size_t max_pending_bytes(void);
static bool take_one(const Submission *s, const RaftWaiter *who,
					 RaftEntry **batch, uint32_t *n);
static void defragment(const Submission *s, const RaftWaiter *who);
static ErrCode move_leader(const Submission *s, const RaftWaiter *who);
static ErrCode check_logop(const RaftWaiter *who);
static bool may_submit(const RaftWaiter *who, const LogOp *op);
static ErrCode check_sender(const RaftWaiter *who, const Identity *identity);
static ErrCode check_format(void);
static ErrCode check_administrative(void);
static ErrCode check_own_password(void);
static ErrCode check_user_quota(void);
static void warn_of_reserve(const char *reason, const char *hint);
static bool quota_is_near(void);
static ErrCode authorize_sender(const RaftWaiter *who, const Identity *identity,
								const StoreVersion *v, const AccessList *needs);
static ErrCode check_lease_permissions(const RaftWaiter *who);
static ErrCode open_peer_port(void);
static RaftEntry *make_entry(const Submission *s);
static void forward_lease_batch(const Submission *s, RaftWaiter who);
static void propose(RaftEntry **batch, uint32_t n);
static bool is_abandoned(const RaftWaiter *waiter);

const NodeOps submission_node_ops = {
	.is_abandoned = is_abandoned,
	.get_fence = authfence_get,
};

void
submission_init(void)
{
	me.scratch = mcx_create(NULL, "submission");
	fairqueue_init(control_sizes()->nslots);
	ring_set_submission_filter(may_leave_ring);
}

/* A throttled thread leaves the rings alone until apply wakes it. */
bool
submission_may_sleep(void)
{
	return !may_take() || log_is_busy() || ring_arm_submissions();
}

bool
submission_awaits_apply(void)
{
	return me.is_throttled || fairqueue_has_queues();
}

/* All that is proposed, here or at another member, and not yet applied. */
RaftLoad
submission_unapplied_load(void)
{
	RaftLoad load = applythread_load();

	load.entries += consensus->held.entries;
	load.bytes += consensus->held.bytes;
	load.steps += consensus->held.steps;
	return load;
}

/*
 * Take one batch out of the backends' rings and propose it.  has_more: the
 * rings hold more that can be taken at once.  Returns false if the rings have
 * to wait for the log or for apply.
 */
bool
submission_take(bool *has_more)
{
	RaftEntry *batch[BATCH_ENTRIES];
	uint32_t n = 0;
	uint32_t taken = 0;
	Submission s;
	RaftWaiter who = {0};
	const bool is_open = !log_is_busy() && may_take();

	*has_more = false;
	me.batch_bytes = 0;
	me.batch_steps = 0;
	forget_applied();
	me.serves_queues = true;
	while (!log_is_busy() && may_take() && next_submission(&who, &s))
	{
		s = submission_unwrap(&s, &me.auth);
		who.request_id = s.request_id;
		if (take_one(&s, &who, batch, &n))
		{
			uint64_t bytes = raft_entry_bytes(batch[n - 1]);

			me.batch_bytes += bytes;
			if (bytes > me.largest_after)
				me.largest_after = bytes;
		}
		if (n == BATCH_ENTRIES || me.batch_bytes >= BATCH_BYTES ||
			++taken == 4 * BATCH_ENTRIES)
		{
			*has_more = true;
			break;
		}
	}
	if (n > 0)
		propose(batch, n);
	me.batch_steps = 0;
	if (fairqueue_has_queues())
	{
		/* from now on apply wakes us; what it did before is seen here */
		applythread_want_wakeups(true);
		if (!log_is_busy() && may_take() &&
			fairqueue_next_turn(may_take_expensive()) >= 0)
			*has_more = true;
	}
	return is_open;
}

/* Take from the slot that is next in the fair queue, or else from any slot. */
static bool
next_submission(RaftWaiter *who, Submission *s)
{
	int slot;

	while (me.serves_queues &&
		   (slot = fairqueue_next_turn(may_take_expensive())) >= 0)
	{
		who->slot = (uint32_t) slot;
		fairqueue_dequeue(who->slot);
		if (ring_submission_resume(who->slot, &who->generation, s))
			return true;
	}
	me.serves_queues = false;
	return ring_submission_next(&who->slot, &who->generation, s);
}

/*
 * Move the session authorization of a submission to *auth, and return the
 * rest.  take_one() refuses a result whose kind is not a plain one.
 */
Submission
submission_unwrap(const Submission *s, SessionAuth *auth)
{
	const size_t head_bytes = sizeof(*auth) + 1;
	Submission inner = *s;

	memset(auth, 0, sizeof(*auth));
	if (s->kind != SUBMIT_AUTHORIZED || s->payload.len < head_bytes)
		return inner;
	memcpy(auth, s->payload.data, sizeof(*auth));
	inner.kind = (SubmitKind) s->payload.data[sizeof(*auth)];
	inner.payload =
		bytes_make(s->payload.data + head_bytes, s->payload.len - head_bytes);
	return inner;
}

/*
 * The filter of the rings.  It decodes the operation for take_one(), which
 * follows at once unless the operation is throttled.
 *
 * An operation that waits is estimated again only when it is next in the fair
 * queue: each estimate may take 2 ms, and a thousand backends may have one
 * waiting.
 */
static RingFilterResult
may_leave_ring(uint32_t slot, const Submission *wrapped)
{
	const Submission inner = submission_unwrap(wrapped, &me.auth);
	const Submission *s = &inner;

	if ((s->kind == SUBMIT_LOGOP || s->kind == SUBMIT_LEASE_BATCH) &&
		s->was_throttled && !me.serves_queues)
		return RING_FILTER_THROTTLE;
	/* the operation that waited may be withdrawn, or its backend gone */
	fairqueue_dequeue(slot);
	if (s->kind == SUBMIT_LEASE_BATCH)
		return filter_lease_batch(slot, s);
	if (s->kind != SUBMIT_LOGOP)
		return RING_FILTER_TAKE;
	mcx_reset(me.scratch);
	me.op_steps = me.op_worst_claim = me.op_claim = 0;
	me.op_is_valid = s->payload.len > 0 &&
					 logop_decode(s->payload, &me.op, me.scratch) &&
					 has_bounded_privileges(&me.op.identity);
	if (!me.op_is_valid)
		return RING_FILTER_TAKE;
	if (!fairqueue_begin(slot, &me.op.identity, FAIRQUEUE_WRITES))
		return cleanup_may_pass(slot, s) ?
				   RING_FILTER_TAKE :
				   throttle(slot, !mvcc_is_small(&me.op));
	me.op_steps = estimate(s);
	if (me.op.identity.user.len > 0)
		me.op_worst_claim = prefixsize_claim(NULL, &me.op, me.op.identity.user);
	if (me.op_steps <= CHEAP_STEPS &&
		(me.op_worst_claim == 0 || has_room_for_claims()))
		return RING_FILTER_TAKE;
	if (may_take_expensive() && (me.serves_queues || !fairqueue_has_queues()))
		return RING_FILTER_TAKE_ONE;
	return throttle(slot, true);
}

/* The part of may_leave_ring() for keepalives. */
static RingFilterResult
filter_lease_batch(uint32_t slot, const Submission *s)
{
	me.op_is_valid = leasebatch_decode(s->payload, &me.leases) &&
					 has_bounded_privileges(&me.leases.identity);
	if (me.op_is_valid &&
		!fairqueue_begin(slot, &me.leases.identity, FAIRQUEUE_KEEPALIVES))
		return throttle(slot, false);
	return RING_FILTER_TAKE;
}

/* A forged policy of any length would make the checks themselves slow. */
static bool
has_bounded_privileges(const Identity *identity)
{
	return identity->roles.len + identity->policy.len <=
		   SESSIONAUTH_MAX_PRIVILEGE_BYTES;
}

/*
 * Other users wait for the removal of a waiter's key from a Lock queue
 * (command/mutex.c), so it may overdraw the budget.  It is known by its form,
 * because a mark set by a backend would prove no more.  A client that imitates
 * the form gains the overdraft only.
 */
static bool
cleanup_may_pass(uint32_t slot, const Submission *s)
{
	const TxnOp *txn = &me.op.txn;

	if (me.op.kind != LOGOP_TXN || txn->ncompares != 1 || txn->nsuccess != 1 ||
		txn->nfailure != 0 || txn->compares[0].target != COMPARE_MOD ||
		txn->success[0].kind != KVOP_DELETE ||
		txn->success[0].delete.range.kind != KEYRANGE_POINT)
		return false;
	me.op_steps = estimate(s);
	return me.op_steps <= CHEAP_STEPS && fairqueue_overdraw(slot, charge_of(s));
}

/*
 * What the operation in me.op takes from its user's budget: its work, or its
 * part of claims_per_user() if that is more.
 */
static uint64_t
charge_of(const Submission *s)
{
	const uint64_t work = cost_charge(&me.op, me.op_steps, s->payload.len);
	const uint64_t per_user = claims_per_user();

	return size_max(work, size_min(me.op_worst_claim, per_user) *
							  FAIRQUEUE_BUDGET_STEPS / per_user);
}

static RingFilterResult
throttle(uint32_t slot, bool is_expensive)
{
	counter_add(COUNTER_PROPOSALS_THROTTLED, 1);
	fairqueue_enqueue(slot, is_expensive);
	return RING_FILTER_THROTTLE;
}

/* What the operation in me.op will cost, in steps. */
static uint64_t
estimate(const Submission *s)
{
	uint64_t largest = me.largest_before > me.largest_after ?
						   me.largest_before :
						   me.largest_after;
	/*
	 * read before the version is pinned: what is applied meanwhile counts twice
	 */
	MvccUnapplied unapplied = {
		.largest = s->payload.len > largest ? s->payload.len : largest,
		.total =
			submission_unapplied_load().bytes + me.batch_bytes + s->payload.len,
	};
	uint64_t steps = cost_estimate(store_pin(), &me.op, &unapplied, me.scratch);

	store_unpin();
	return steps;
}

/* Between two batches: what was taken out of the rings has its index. */
static void
forget_applied(void)
{
	if (applythread_applied() < me.largest_until)
		return;
	me.largest_before = me.largest_after;
	me.largest_after = 0;
	me.largest_until = consensus->last_index;
}

/* True also if an expensive operation would only be refused. */
static bool
may_take_expensive(void)
{
	return consensus->is_stopping ||
		   (submission_unapplied_load().steps + me.batch_steps <
				EXPENSIVE_STEPS &&
			has_room_for_claims());
}

/*
 * May this member admit another write before apply has caught up?  Also updates
 * me.claims_limit, from which claims_per_user() is derived.
 */
static bool
has_room_for_claims(void)
{
	/*
	 * Read the claims before pinning the store.  A write that the apply thread
	 * finishes in between is then counted twice rather than not at all.
	 */
	const uint64_t claimed = fairqueue_claimed_bytes();
	const StoreVersion *v = store_pin();
	const StoreSize size = raftstatus_store_size(v);

	me.claims_limit =
		capacity_unapplied_limit(&size, size_max(v->members.nitems, 1));
	store_unpin();
	return claimed < me.claims_limit;
}

/* The claims that spend a user's budget, in bytes; at least 1. */
static uint64_t
claims_per_user(void)
{
	return size_max(me.claims_limit / 2, 1);
}

/*
 * A sole voter leaves submissions in the rings while the log is being synced.
 * They could not be written sooner, and the backends need not wake this thread;
 * all that has gathered becomes the next batch.  With other voters the thread
 * goes on, because reads need no disk and the peers can write meanwhile.
 */
static bool
log_is_busy(void)
{
	return consensus->commit_index < consensus->last_index &&
		   atomic_load(&raftstatus_get()->reads_are_local);
}

/* Is there room for more?  If not, apply wakes this thread when there is. */
static bool
may_take(void)
{
	RaftLoad load = submission_unapplied_load();
	bool is_full;

	load.bytes += lease_forward_bytes();
	/* the leader's entries must not stop keepalives at a slow disk */
	if (consensus->role == ENGINE_FOLLOWER)
		load.entries -=
			size_min(consensus->held.entries,
					 consensus->last_index - consensus->commit_index);
	is_full = load.entries >= MAX_PENDING_ENTRIES ||
			  load.bytes >= max_pending_bytes();
	if (is_full && !me.is_throttled)
	{
		me.is_throttled = true;
		applythread_want_wakeups(true);
		return may_take();
	}
	/*
	 * go on when half is free, so that the thread does not stop at each batch
	 */
	if (me.is_throttled && load.entries < MAX_PENDING_ENTRIES / 2 &&
		load.bytes < max_pending_bytes() / 2)
		me.is_throttled = false;
	return !me.is_throttled;
}

/*
 * The bytes of unapplied entries at which the rings have to wait.  A member
 * that is short of disk space refuses large entries anyway, and must not let
 * those of other members stop its keepalives and reads.
 */
static size_t
max_pending_bytes(void)
{
	return shortage_get()->lacks_disk ? server_budget.log_queue_bytes :
										size_min(server_budget.log_queue_bytes,
												 diskspace_pending_budget());
}

/*
 * True if the submission became an entry of the batch.  Otherwise it has its
 * response, or waits.
 */
static bool
take_one(const Submission *s, const RaftWaiter *who, RaftEntry **batch,
		 uint32_t *n)
{
	RaftEntry *entry;
	ErrCode error;

	/* The backend has given the request up, and only counts the reply. */
	if (s->kind == SUBMIT_WITHDRAWN)
	{
		counter_add(COUNTER_PROPOSALS_WITHDRAWN, 1);
		submission_response(who, ERR_TIMEOUT);
	}
	/* The next two do not go through the log, so any member takes them. */
	else if (s->kind == SUBMIT_WATCH)
		applythread_watch(who->slot, who->generation, who->request_id,
						  s->payload);
	else if (s->kind == SUBMIT_DEFRAGMENT)
		defragment(s, who);
	else if (consensus->is_stopping)
		submission_response(who, ERR_STOPPING);
	else if (s->kind == SUBMIT_CLUSTER)
		submission_response(who, move_leader(s, who));
	else if (s->kind == SUBMIT_READ)
		consensus_step(&(NodeEvent) {.kind = NODE_READ, .read = *who});
	else if (s->kind == SUBMIT_LEASE_BATCH)
		forward_lease_batch(s, *who);
	else if (s->kind != SUBMIT_LOGOP)
		submission_response(who, ERR_UNIMPLEMENTED);
	else if ((error = check_logop(who)) != ERR_NONE)
	{
		if (error == ERR_INTERNAL)
			elog_error("a backend submitted a malformed operation: "
					   "slot %u, request %" PRIu64 ", %zu bytes",
					   who->slot, who->request_id, s->payload.len);
		submission_response(who, error);
	}
	else if ((error = mempressure_admit(&me.op)) != ERR_NONE ||
			 (error = shortage_admit_op(&me.op, s->payload.len)) != ERR_NONE ||
			 (error = authfence_admit(&me.op)) != ERR_NONE ||
			 (error = leases_admit(&me.op)) != ERR_NONE)
		submission_response(who, error);
	else
	{
		entry = make_entry(s);
		entry->has_waiter = true;
		entry->waiter = *who;
		entry->is_leader_only = leases_is_expiry(&me.op);
		entry->steps = me.op_steps > CHEAP_STEPS ? me.op_steps : 0;
		me.batch_steps += entry->steps;
		fairqueue_charge(&entry->waiter, charge_of(s), me.op_claim);
		batch[(*n)++] = entry;
		return true;
	}
	return false;
}

/* Memory by the apply thread, tables by the persist thread; any member. */
static void
defragment(const Submission *s, const RaftWaiter *who)
{
	AccessOp need = {.need = NEED_ROLE_OR_ADMIN,
					 .name = BYTES_LITERAL(AUTH_ROLE_COMPACT)};
	const AccessList needs = {.ops = &need, .n = 1};
	Bytes payload = s->payload;
	Identity identity;
	ErrCode error = ERR_INTERNAL;

	if (identity_decode(&payload, &identity))
	{
		error = authorize_sender(who, &identity, store_pin(), &needs);
		store_unpin();
	}
	if (error != ERR_NONE)
	{
		submission_response(who, error);
		return;
	}
	applythread_trim();
	ring_complete(who->slot, who->generation,
				  &(Completion) {
					  .request_id = who->request_id,
					  .count = (int64_t) persist_defragment(),
				  });
}

/* Begin a transfer of leadership.  The backend waits for its end. */
static ErrCode
move_leader(const Submission *s, const RaftWaiter *who)
{
	AccessOp need = {.need = NEED_ADMIN};
	uint64_t to;
	Bytes payload = s->payload;
	Identity identity;
	Cursor cur;
	ErrCode error;

	if (!identity_decode(&payload, &identity))
		return ERR_INTERNAL;
	cur = cursor_make(payload);
	if (!cursor_get_u64(&cur, &to))
		return ERR_INTERNAL;
	error = authorize_sender(who, &identity, store_pin(),
							 &(AccessList) {.ops = &need, .n = 1});
	store_unpin();
	if (error != ERR_NONE)
		return error;
	if (!engine_may_submit(node_engine(consensus->node)))
		return ERR_NOT_LEADER;
	return to != 0 && !replicate_is_withheld(to) && confchange_transfer(to) ?
			   ERR_NONE :
			   ERR_BAD_LEADER_TRANSFEREE;
}

/*
 * What apply could not decode would end the worker now and after each restart.
 * Only the auxiliary processes, whose slots the postmaster has marked, act as
 * the server itself and may log a user in.  Other processes act as the users
 * that their clients have authenticated as.  ERR_INTERNAL: no correct backend
 * sends this.
 */
static ErrCode
check_logop(const RaftWaiter *who)
{
	ErrCode error;

	if (!me.op_is_valid || !may_submit(who, &me.op))
		return ERR_INTERNAL;
	if (me.op.kind == LOGOP_QUOTA_REACHED && !quota_is_near())
		return ERR_INTERNAL;
	if ((error = check_format()) != ERR_NONE)
		return error;
	if (me.op.kind == LOGOP_LEASE_REVOKE)
		return check_lease_permissions(who);
	error = check_sender(who, &me.op.identity);
	if (error == ERR_NONE)
		error = check_administrative();
	if (error == ERR_NONE && me.op.kind == LOGOP_TXN)
		error = mvcc_check_proposal(&me.op.txn);
	if (error != ERR_NONE)
		return error;
	if (me.op.kind == LOGOP_MEMBER_ADD)
		return open_peer_port();
	if (me.op.kind == LOGOP_USER_CHANGE_PASSWORD)
		return check_own_password();
	return check_user_quota();
}

/*
 * Can all members apply the operation?  The format never falls, so a kind that
 * the published version allows is also allowed at the index of the new entry.
 */
static ErrCode
check_format(void)
{
	const StoreVersion *v = store_pin();
	ErrCode error = ERR_NONE;

	if (logop_format(&me.op) > v->format)
		error = ERR_NEEDS_FORMAT;
	else if (me.op.kind == LOGOP_FORMAT)
		error = format_check_proposal(v, &me.op.format);
	store_unpin();
	return error;
}

/*
 * Keep an administrative operation out of the log unless its user is permitted.
 * Apply checks again.
 */
static ErrCode
check_administrative(void)
{
	AccessList needs;
	ErrCode error;

	required_init(&needs, me.scratch);
	if (me.op.kind == LOGOP_QUOTA_REACHED)
		required_add(&needs, NEED_ADMIN);
	else if (logop_has(me.op.kind, OP_OPEN_IF_PERMISSIVE))
		return ERR_NONE;
	else
		required_add_logop(&needs, &me.op);
	error = authorize(store_pin(), &me.op.identity, &needs);
	store_unpin();
	return error;
}

/*
 * The dearest stored hash sets the time of all refused logins.  So a user with
 * clav_password gets no more than the settings give, also from a backend that
 * was taken over.
 */
static ErrCode
check_own_password(void)
{
	AccessOp need = {.need = NEED_ADMIN};
	const bool is_admin =
		authorize(store_pin(), &me.op.identity,
				  &(AccessList) {.ops = &need, .n = 1}) == ERR_NONE;
	const PasswordPair pair = passwordpair_split(me.op.user.phc);
	const PasswordCost cost = {
		.memory_kib = (uint32_t) guc_argon2_memory,
		.iterations = (uint32_t) guc_argon2_iterations,
		.parallelism = (uint32_t) guc_argon2_parallelism,
	};

	store_unpin();
	return is_admin ||
				   (password_is_within(pair.current, &cost) &&
					pair.earlier.len == 0 &&
					pair.until_s <= clock_realtime_s() + guc_password_grace) ?
			   ERR_NONE :
			   ERR_PERMISSION_DENIED;
}

/*
 * Keep a user without the role root within the capacity, so that no such user
 * stops the writes of root.
 *
 * A short transaction can claim any amount with ignore_value.  Unless it could
 * have been sent with the values written out, it must fit into its user's part
 * of the room, because all members may be admitting such a transaction at this
 * moment.
 */
static ErrCode
check_user_quota(void)
{
	const StoreVersion *v;
	StoreSize size;
	ErrCode error;

	if (me.op_worst_claim == 0)
		return ERR_NONE;
	v = store_pin();
	me.op_claim = prefixsize_claim(v, &me.op, me.op.identity.user);
	size = raftstatus_store_size(v);
	error = capacity_admit(&size, me.op_claim);
	if (error == ERR_NONE && me.op_claim > claims_per_user() &&
		prefixsize_net_bytes(v, &me.op) > (uint64_t) guc_max_request_bytes)
		error = ERR_USER_COPIES_TOO_MUCH;
	if (error != ERR_NONE && !auth_is_limited(v, &me.op.identity))
		error = ERR_NONE;
	store_unpin();
	if (error == ERR_NONE || error == ERR_USER_COPIES_TOO_MUCH)
		return error;
	if (error == ERR_USER_QUOTA_EXCEEDED)
	{
		warn_of_reserve(
			"the quota is reached",
			"Delete keys and compact, or raise quota_backend_bytes.");
		return ERR_USER_QUOTA_EXCEEDED;
	}
	warn_of_reserve("the memory for data is nearly full",
					"Delete keys and compact, or give the members more memory "
					"(memory_limit, shared_memory_size, ulimit -v and -f).");
	return ERR_USER_STORE_FULL;
}

/* Log that the user of me.op is refused, at most once in QUOTA_WARNING_MS. */
static void
warn_of_reserve(const char *reason, const char *hint)
{
	static int64_t next_warning_ms;
	const Bytes user = me.op.identity.user;

	if (clock_coarse_ms() < next_warning_ms)
		return;
	next_warning_ms = clock_coarse_ms() + QUOTA_WARNING_MS;
	elog_write(LOG_LEVEL_WARNING, NULL, hint,
			   "%s: refusing writes from user \"%.*s\"", reason, (int) user.len,
			   user.data);
}

/* Does logoplist.h allow this process to submit this kind of operation? */
static bool
may_submit(const RaftWaiter *who, const LogOp *op)
{
	switch (logop_submitter(op->kind))
	{
		case BY_BACKEND:
			return true;
		case BY_AUXILIARY:
			return control_is_internal((int) who->slot) &&
				   op->identity.kind == IDENTITY_INTERNAL;
		case BY_RAFT_WORKER:
			break;
	}
	return false;
}

/* May the sender act as this identity?  Returns as sessionauth_verify(). */
static ErrCode
check_sender(const RaftWaiter *who, const Identity *identity)
{
	ErrCode error;

	if (control_is_internal((int) who->slot))
		return ERR_NONE;
	error = sessionauth_verify(store_pin(), (int) who->slot, who->generation,
							   identity, &me.auth);
	store_unpin();
	return error;
}

/* Could a request that exceeds the quota have been refused on this member? */
static bool
quota_is_near(void)
{
	uint64_t live_bytes = store_pin()->live_bytes;

	store_unpin();
	/* twice, because the cost of a request is an estimate */
	return me.op.alarm.member_id == consensus->own_id &&
		   live_bytes + 2 * (uint64_t) guc_max_request_bytes +
				   QUOTA_SLACK_BYTES >=
			   (uint64_t) raftstatus_quota_bytes();
}

/*
 * The backend has checked the permissions of its client, and this checks them
 * again, because the backend may have been taken over.
 */
static ErrCode
authorize_sender(const RaftWaiter *who, const Identity *identity,
				 const StoreVersion *v, const AccessList *needs)
{
	ErrCode error = check_sender(who, identity);

	if (error == ERR_INTERNAL)
		elog_error(
			"a backend submitted a request for a client that it does not serve: slot %u, request %" PRIu64,
			who->slot, who->request_id);
	return error == ERR_NONE ? authorize_request(v, identity, needs) : error;
}

/*
 * A flood of revocations that apply refuses could keep a lease from expiring.
 * If the lease has many keys, checking the permissions would take too long
 * here, so the backend's check counts.
 */
static ErrCode
check_lease_permissions(const RaftWaiter *who)
{
	AccessOp needs[] = {
		{.need = NEED_IDENTITY},
		{.need = NEED_LEASE_WRITE, .lease = me.op.lease.id},
	};
	AccessList list = {.ops = needs, .n = lengthof(needs)};
	const StoreVersion *v = store_pin();
	const LeaseEntry *lease = lease_find(v, me.op.lease.id);
	ErrCode error;

	if (lease != NULL && lease->keys.nitems > REVOCATION_CHECKED_KEYS)
		list.n = 1;
	error = authorize_sender(who, &me.op.identity, v, &list);
	store_unpin();
	return error;
}

/*
 * A single member that cannot listen for others must not get a second one: it
 * would refuse its next start.
 */
static ErrCode
open_peer_port(void)
{
	char reason[1024];

	if (peer_start(true, reason, sizeof(reason)))
		return ERR_NONE;
	elog_error("no member can be added: %s", reason);
	return ERR_NO_PEER_PORT;
}

/*
 * Encode the operation as the checks have left it, with this member's time in
 * place of any that the sender has claimed.
 */
static RaftEntry *
make_entry(const Submission *s)
{
	Buf encoded;

	logop_stamp(&me.op);
	buf_init(&encoded, me.scratch);
	(void) buf_reserve(&encoded, s->payload.len + ENTRY_SLACK_BYTES);
	logop_encode(&me.op, &encoded);
	return raft_entry_create(buf_bytes(&encoded));
}

/*
 * Pass the batch in me.leases on.  This member vouches for the identity, and
 * the leader checks the permissions.
 */
static void
forward_lease_batch(const Submission *s, RaftWaiter who)
{
	AccessOp need = {.need = NEED_IDENTITY};
	ErrCode error = ERR_INTERNAL;

	if (me.op_is_valid)
	{
		error = authorize_sender(&who, &me.leases.identity, store_pin(),
								 &(AccessList) {.ops = &need, .n = 1});
		store_unpin();
	}
	if (error != ERR_NONE)
	{
		submission_response(&who, error);
		return;
	}
	/* a step for each byte also limits the memory that a user holds */
	fairqueue_charge(
		&who, lease_leader_estimate(store_pin(), &me.leases) + s->payload.len,
		0);
	store_unpin();
	lease_forward_add(&who, s->payload);
}

static void
propose(RaftEntry **batch, uint32_t n)
{
	Assert(n > 0 && n <= BATCH_ENTRIES);
	counter_add(COUNTER_PROPOSALS, n);
	consensus_step(&(NodeEvent) {
		.kind = NODE_SUBMIT,
		.submit.entries = batch,
		.submit.n = n,
	});
	leases_end_batch();
}

/* ---- NodeOps ---- */

static bool
is_abandoned(const RaftWaiter *waiter)
{
	return ring_is_abandoned(waiter->slot, waiter->generation,
							 waiter->request_id);
}
