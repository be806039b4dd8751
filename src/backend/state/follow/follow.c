/*
 * follow.c
 *    Applies the operations by which clav_follow copies a running etcd.
 *
 *  NONE --> COPYING <--> STREAMING <--> PREPARED --> PROMOTED
 *
 * An operation is accepted only as the next one of the current session.  So a
 * request that is repeated, or that arrives after its sender was killed or
 * replaced, changes nothing.
 *
 * A large revision arrives in several operations, so the newest revision may
 * still grow.  Compaction assumes that the compacted revision never does
 * (state/mvcc/compact.c), and therefore stays below it until the promotion.
 *
 * Thread: apply, or the loader before it.
 */
#include "server.h"

/* lib and utils */
#include "lib/codec.h"
#include "utils/clock.h"

/* this layer and below */
#include "state/follow/follow.h"
#include "state/lease/lease.h"
#include "storage/tables/tables.h"

/*
 * etcd's events name a lease without its time.  Until the follower sends that,
 * the lease has this one, and is removed with its last key.  If etcd's lease
 * happens to have the same time, the follower sends it again.
 */
#define PROVISIONAL_TTL_SEC (24 * 3600 + 1)

static ErrCode check_new_session(const StoreVersion *v, const FollowOp *op);
static bool phase_may_change(FollowPhase from, const FollowOp *op);
static bool keys_are_next(const StoreVersion *v, const FollowOp *op);
static bool leases_are_valid(const FollowOp *op);
static void add_key(StoreVersion *draft, const FollowKey *key,
					const FollowSink *sink);
static void set_lease(StoreVersion *draft, FollowLease wanted,
					  const FollowSink *sink);
static void compact(StoreVersion *draft);

/* Make every check, so that applying cannot fail halfway. */
ErrCode
follow_check(const StoreVersion *v, const FollowOp *op)
{
	const FollowState *state = &v->follow;

	if (state->phase == FOLLOW_PROMOTED ||
		(state->session != 0 && op->next.source_id != state->source_id))
		return ERR_FOLLOW_CONFLICT;
	if (op->next.sequence == 0)
		return check_new_session(v, op);
	if (op->next.session != state->session ||
		op->next.sequence != state->sequence + 1)
		return ERR_FOLLOW_CONFLICT;
	return phase_may_change(state->phase, op) && keys_are_next(v, op) &&
				   leases_are_valid(op) ?
			   ERR_NONE :
			   ERR_FOLLOW_INVALID;
}

/* A new session continues at the position of the previous one. */
void
follow_apply(StoreVersion *draft, const FollowOp *op, const FollowSink *sink)
{
	FollowState *state = &draft->follow;
	Codec keys = codec_decoder(op->keys.items, NULL);
	Codec leases = codec_decoder(op->leases.items, NULL);
	FollowKey key;
	FollowLease lease;

	Assert(follow_check(draft, op) == ERR_NONE);
	if (op->next.sequence == 0)
	{
		if (state->phase == FOLLOW_NONE)
			state->phase = FOLLOW_COPYING;
		state->source_id = op->next.source_id;
		state->session = op->next.session;
		state->sequence = 0;
		return;
	}
	while (followop_code_key(&keys, &key))
		add_key(draft, &key, sink);
	while (followop_code_lease(&leases, &lease))
		set_lease(draft, lease, sink);
	*state = op->next;
	draft->kv_revision = op->revision;
	compact(draft);
	if (state->phase != FOLLOW_PROMOTED)
		return;
	lease_restart_all(draft, clock_monotonic_ms(), 0);
	/* etcd's history does not show when an id was used again */
	lease_reset_since(draft, sink->on_lease, sink->arg);
}

/* The row is a version byte and the encoded FollowState. */
void
follow_save(const StoreVersion *v, const CowItem *item, Buf *out)
{
	FollowState state = v->follow;

	if (state.phase == FOLLOW_NONE)
		return;
	buf_put_u8(out, TABLES_RECORD_VERSION);
	(void) followop_code_state(&(Codec) {.out = out}, &state);
}

/* The reverse of follow_save(). */
const char *
follow_load(StoreVersion *draft, Bytes key, Bytes record)
{
	Codec c = codec_decoder(record, NULL);
	uint8_t version;

	if (!cursor_get_u8(&c.cur, &version) || version != TABLES_RECORD_VERSION ||
		!followop_code_state(&c, &draft->follow) ||
		draft->follow.phase == FOLLOW_NONE || cursor_left(&c.cur) != 0)
		return "the record is not the state of a follower";
	return NULL;
}

/* Only a cluster without a history of its own can take etcd's revisions. */
static ErrCode
check_new_session(const StoreVersion *v, const FollowOp *op)
{
	if (op->keys.n > 0 || op->leases.n > 0 || op->permissions.len > 0)
		return ERR_FOLLOW_INVALID;
	if (v->follow.phase == FOLLOW_NONE &&
		(v->kv_revision > 1 || v->leases.nitems > 0))
		return ERR_FOLLOW_NOT_EMPTY;
	return v->follow.session == 0 || op->next.session == v->follow.session + 1 ?
			   ERR_NONE :
			   ERR_FOLLOW_CONFLICT;
}

/* The last two phases are entered in order, and without new keys. */
static bool
phase_may_change(FollowPhase from, const FollowOp *op)
{
	switch (op->next.phase)
	{
		case FOLLOW_NONE:
			break;
		case FOLLOW_COPYING:
		case FOLLOW_STREAMING:
			return true;
		case FOLLOW_PREPARED:
			return from != FOLLOW_COPYING && op->keys.n == 0;
		case FOLLOW_PROMOTED:
			return from == FOLLOW_PREPARED && op->keys.n == 0;
	}
	return false;
}

/*
 * Do the versions ascend from the old position to the new one?  No pair of
 * revisions may be used twice, because it is the nonce of the value's cipher.
 */
static bool
keys_are_next(const StoreVersion *v, const FollowOp *op)
{
	Codec keys = codec_decoder(op->keys.items, NULL);
	int64_t revision = v->kv_revision;
	uint32_t sub = v->follow.next_sub;
	FollowKey key;

	while (followop_code_key(&keys, &key))
	{
		if (followkey_precedes(&key, revision, sub) ||
			key.mod_revision <= v->compacted_revision)
			return false;
		revision = key.mod_revision;
		sub = key.sub_revision + 1;
	}
	return op->revision > revision ||
		   (op->revision == revision && op->next.next_sub >= sub);
}

/* Could each of the leases have been granted? */
static bool
leases_are_valid(const FollowOp *op)
{
	Codec leases = codec_decoder(op->leases.items, NULL);
	FollowLease lease;

	while (followop_code_lease(&leases, &lease))
	{
		if (lease.ttl_sec > LEASE_MAX_TTL_SEC)
			return false;
	}
	return true;
}

/* Add a version.  The lease of a live key always exists. */
static void
add_key(StoreVersion *draft, const FollowKey *key, const FollowSink *sink)
{
	const KvRecord record = {
		.mod_revision = key->mod_revision,
		.sub_revision = key->sub_revision,
		.create_revision = key->create_revision,
		.version = key->version,
		.lease = key->lease,
		.key = key->key,
		.value = key->value,
	};
	const KvVersion *before;

	if (key->lease != 0 && !lease_exists(draft, key->lease))
		set_lease(draft, (FollowLease) {key->lease, PROVISIONAL_TTL_SEC}, sink);
	before = mvcc_import_version(draft, &record, sink->versions);
	if (before != NULL && before->lease != 0 &&
		lease_find(draft, before->lease)->granted_sec == PROVISIONAL_TTL_SEC)
		set_lease(draft, (FollowLease) {before->lease, 0}, sink);
}

/* Add, change or remove a lease.  Keys are deleted only by etcd's revisions. */
static void
set_lease(StoreVersion *draft, FollowLease wanted, const FollowSink *sink)
{
	const LeaseEntry *lease = lease_find(draft, wanted.id);

	if (wanted.ttl_sec > 0 && lease == NULL)
		(void) lease_grant(draft, wanted.id, wanted.ttl_sec);
	else if (wanted.ttl_sec > 0)
		lease_set_granted(draft, wanted.id, wanted.ttl_sec);
	else if (lease != NULL && lease_nkeys(lease) == 0)
		lease_remove(draft, wanted.id);
	else
		return;
	sink->on_lease(sink->arg, wanted.id);
}

/* Compact as far as etcd has, but not at a revision that may still grow. */
static void
compact(StoreVersion *draft)
{
	int64_t revision = draft->follow.compacted;

	Assert(revision <= draft->kv_revision);
	if (revision == draft->kv_revision && follow_is_active(&draft->follow))
		revision--;
	if (revision > draft->compacted_revision)
		(void) mvcc_compact_begin(draft, revision);
}
