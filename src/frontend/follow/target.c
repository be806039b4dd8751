/*
 * target.c
 *    The follower's session at the new cluster, and its batches of changes.
 *
 * The cluster stores how far the copy has come, so this program keeps no state
 * of its own.  backend/state/follow/follow.c has the other end.
 */
#include "server.h"

/* lib and utils */
#include "lib/codec.h"
#include "lib/random.h"
#include "utils/elog.h"
#include "utils/errcodes.h"
#include "utils/injection.h"

/* this program */
#include "follow.h"

#define MAX_BATCH_BYTES (1024 * 1024)

static uint64_t first_session(void);
static void send_batches(Follower *f, FollowPhase phase);
static void send_next(Follower *f, FollowOp *op);
static bool submit(Follower *f, FollowOp *op);
static NORETURN void exit_replaced(const Follower *f);

/* Read the cluster's state.  The result is valid until its next call. */
const Clavigerpb__FollowResponse *
target_status(Side *to, FollowState *state)
{
	Clavigerpb__FollowRequest request = CLAVIGERPB__FOLLOW_REQUEST__INIT;
	const Clavigerpb__FollowResponse *status =
		side_call(to, PATH_FOLLOW, &request.base,
				  &clavigerpb__follow_response__descriptor);
	Codec c;

	if (status == NULL && remote_code(to->remote) == REMOTE_UNIMPLEMENTED)
		elog_fatal("\"%s\" is not Claviger", to->options.endpoint);
	if (status == NULL)
		side_give_up(to);
	c = codec_decoder(as_bytes(status->state), NULL);
	if (status->header == NULL || !followop_code_state(&c, state))
		elog_fatal("\"%s\" sent a malformed state", to->options.endpoint);
	return status;
}

/* Take over the cluster's position, and accept only the etcd that it follows.
 */
void
target_read_position(Follower *f)
{
	const Clavigerpb__FollowResponse *status = target_status(&f->to, &f->state);

	Assert(f->keys.n == 0 && f->leases.n == 0);
	f->revision = status->header->revision;
	f->batch_bytes = size_min(MAX_BATCH_BYTES, status->max_request_bytes / 2);
	if (f->from.cluster_id == 0)
		f->from.cluster_id = f->state.source_id;
}

/*
 * Become the only follower, and read the position afterwards.  No request of an
 * earlier session takes effect from then on.  If it is unknown who has won a
 * session number, the next one is taken.
 */
void
target_begin_session(Follower *f)
{
	FollowOp op = {.next.source_id = f->from.cluster_id};

	do
	{
		target_read_position(f);
		if (f->state.phase == FOLLOW_PROMOTED)
			elog_fatal("the new cluster has already been promoted");
		if (f->state.session != 0 && f->state.source_id != op.next.source_id)
			elog_fatal("the new cluster is following a different etcd cluster");
		op.next.session =
			f->state.session != 0 ? f->state.session + 1 : first_session();
	} while (!submit(f, &op));
	target_read_position(f);
	if (f->state.session != op.next.session)
		exit_replaced(f);
}

/* End the program if another follower has begun a session. */
void
target_check_session(Follower *f)
{
	FollowState state;

	(void) target_status(&f->to, &state);
	if (state.session != f->state.session)
		exit_replaced(f);
}

/* End the program unless applications could still write with so much data. */
void
target_check_quota(Follower *f, uint64_t data_bytes)
{
	const uint64_t quota =
		target_status(&f->to, &(FollowState) {0})->quota_bytes;

	if (data_bytes >= quota)
		elog_fatal_hint(
			NULL,
			"Raise quota_backend_bytes, give the members more memory, or compact etcd.",
			"etcd's data needs %" PRIu64
			" bytes, but the quota and the memory of the new cluster allow %" PRIu64,
			data_bytes, quota);
}

/* Add the next version to the batch.  A full batch is sent first. */
void
target_add_key(Follower *f, FollowKey *key)
{
	Assert(!followkey_precedes(key, f->revision, f->state.next_sub));
	if (f->keys.n == FOLLOW_MAX_ITEMS ||
		(f->keys.n > 0 &&
		 f->keys.items.len + key->key.len + key->value.len > f->batch_bytes))
		send_batches(f, key->mod_revision == f->revision ? FOLLOW_COPYING :
														   f->state.phase);
	if (!followop_code_key(&(Codec) {.out = &f->keys.items}, key))
		elog_fatal_hint(
			NULL, "Write that key again, and compact etcd.",
			"etcd has an invalid version of a key at revision %" PRId64,
			key->mod_revision);
	f->keys.n++;
	f->revision = key->mod_revision;
	f->state.next_sub = key->sub_revision + 1;
}

/* Add a change of a lease to the batch. */
void
target_add_lease(Follower *f, FollowLease lease)
{
	if (f->leases.n == FOLLOW_MAX_ITEMS || f->leases.items.len > f->batch_bytes)
		target_flush(f);
	if (!followop_code_lease(&(Codec) {.out = &f->leases.items}, &lease))
		elog_fatal("etcd's lease %" PRIx64 " is invalid", (uint64_t) lease.id);
	f->leases.n++;
}

/* Send the batches, unless they are empty. */
void
target_flush(Follower *f)
{
	if (f->keys.n > 0 || f->leases.n > 0)
		send_batches(f, f->state.phase);
}

/* Send the batches and the position, and enter this phase. */
void
target_set_phase(Follower *f, FollowPhase phase)
{
	f->state.phase = phase;
	send_batches(f, phase);
}

/* Replace all users and roles. */
void
target_send_accounts(Follower *f, Bytes permissions, FollowList passwords)
{
	target_flush(f);
	send_next(f, &(FollowOp) {.next = f->state,
							  .permissions = permissions,
							  .passwords = passwords});
}

/* The upper half identifies this copy (fence.c), and the lower half counts. */
static uint64_t
first_session(void)
{
	return random_uint64() << 32 | 1;
}

/* Send and empty the batches.  The cluster is in this phase afterwards. */
static void
send_batches(Follower *f, FollowPhase phase)
{
	FollowOp op = {.next = f->state,
				   .keys = {f->keys.n, buf_bytes(&f->keys.items)},
				   .leases = {f->leases.n, buf_bytes(&f->leases.items)}};

	op.next.phase = phase;
	send_next(f, &op);
	f->keys.items.len = f->leases.items.len = 0;
	f->keys.n = f->leases.n = 0;
}

/* Send the session's next operation, and return when it is committed. */
static void
send_next(Follower *f, FollowOp *op)
{
	FollowState state;

	op->next.sequence = ++f->state.sequence;
	op->revision = f->revision;
	(void) INJECTION_POINT("follow-before-send");
	if (submit(f, op))
		return;
	/* an earlier try may have succeeded, and its response been lost */
	(void) target_status(&f->to, &state);
	if (state.session != op->next.session ||
		state.sequence != op->next.sequence)
		exit_replaced(f);
}

/* Returns false if the cluster expects another session or sequence number. */
static bool
submit(Follower *f, FollowOp *op)
{
	Clavigerpb__FollowRequest request = CLAVIGERPB__FOLLOW_REQUEST__INIT;
	Buf encoded = {0};
	const char *hint = NULL;
	bool is_done;

	if (!followop_code(&(Codec) {.out = &encoded}, op))
		elog_fatal("etcd's revisions are out of range");
	request.operation = (ProtobufCBinaryData) {encoded.len, encoded.data};
	is_done = side_call(&f->to, PATH_FOLLOW, &request.base,
						&clavigerpb__follow_response__descriptor) != NULL;
	buf_free(&encoded);
	if (is_done || remote_errcode(f->to.remote) == ERR_FOLLOW_CONFLICT)
		return is_done;
	if (remote_errcode(f->to.remote) == ERR_FOLLOW_NOT_EMPTY)
		hint = HINT_START_OVER;
	else if (remote_errcode(f->to.remote) == ERR_NO_SPACE)
		hint = "Give the new cluster more quota, memory or disk space, and "
			   "disarm its alarm.  The copy then continues where it stopped.";
	else if (remote_errcode(f->to.remote) == ERR_REQUEST_TOO_LARGE)
		hint = "Raise max_request_bytes on the new cluster.";
	elog_fatal_hint(NULL, hint, "%s", remote_error(f->to.remote));
}

/* This is how "run" normally ends, when "switch" is started. */
static void
exit_replaced(const Follower *f)
{
	elog_write(f->replaced_status == EXIT_SUCCESS ? LOG_LEVEL_INFO :
													LOG_LEVEL_ERROR,
			   NULL, NULL, "another clav_follow has taken over");
	exit(f->replaced_status);
}
