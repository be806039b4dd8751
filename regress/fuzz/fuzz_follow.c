/*
 * fuzz_follow.c
 *    Any sequence of a follower's operations, applied to a new store.
 *
 * The input is encoded FollowOps, each after its length.  Session and sequence
 * number are corrected.  A refused operation must change nothing, and the final
 * state must pass the checks of the loader and of a restore.
 */
#include "server.h"

/* lib and utils */
#include "lib/codec.h"

/* this layer and below */
#include "authstore/permbatch.h"
#include "backup/snapfile.h"
#include "common/dataformat.h"
#include "state/apply/apply.h"
#include "state/lease/lease.h"
#include "state/snapshot/statekind.h"
#include "state/snapshot/walk.h"

/* this directory */
#include "fuzz.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Records of users have checksums, so the bits of one byte stand for them. */
static Bytes
make_permissions(unsigned bits, MemContext *mcx)
{
	Membership held[] = {{.role = BYTES_LITERAL("a")},
						 {.role = BYTES_LITERAL("clav_compact")},
						 {.role = BYTES_LITERAL("root")}};
	RoleDef roles[] = {{.name = BYTES_LITERAL("a")},
					   {.name = BYTES_LITERAL("b")},
					   {.name = BYTES_LITERAL("root")}};
	UserDef users[] = {
		{.name = BYTES_LITERAL("root"), .roles = held, .nroles = bits >> 4 & 3},
		{.name = BYTES_LITERAL("u"), .roles = held, .nroles = bits >> 6 & 3},
		{.name = BYTES_LITERAL("v")}};
	PermBatch changes = {.roles = roles,
						 .nroles = bits & 3,
						 .users = users,
						 .nusers = bits >> 2 & 3};
	Buf out = {.mcx = mcx};

	permbatch_encode(&changes, &out);
	return buf_bytes(&out);
}

/*
 * Check each record of the state, and return a hash of them.  This walk has
 * checksums in place of password hashes, so users are encoded again.
 */
static uint32_t
check_records(MemContext *mcx)
{
	const StoreVersion *v = store_draft();
	SnapshotWalk walk;
	SnapRecord record;
	Buf user = {.mcx = mcx};
	uint32_t hash = 0;

	snapshot_walk_begin(&walk, v, v->kv_revision, false);
	while (snapshot_walk_next(&walk, &record))
	{
		hash = snapshot_hash_add(hash, &record);
		if (record.kind == STATE_USERS)
		{
			user.len = 0;
			user_encode(auth_user(v, record.key), &user);
			record.value = buf_bytes(&user);
		}
		require(statekind_check(&record, v->kv_revision, 0) == NULL);
	}
	snapshot_walk_end(&walk);
	return hash;
}

/* Apply an operation as the next log entry, and finish any compaction. */
static void
apply_operation(ApplyState *apply, FollowOp follow, MemContext *mcx)
{
	const LogOp op = {.kind = follow.permissions.len > 0 ? LOGOP_FOLLOW_AUTH :
														   LOGOP_FOLLOW,
					  .follow = follow};
	const uint32_t before = check_records(mcx);
	Buf entry = {.mcx = mcx};
	ApplyResult result;

	logop_encode(&op, &entry);
	apply_batch_begin(apply);
	apply_entry(apply, store_draft()->applied_index + 1, 1, buf_bytes(&entry),
				false, &result);
	apply_batch_end(apply);
	while (apply_idle_step(apply))
		continue;
	require((check_records(mcx) == before) == (result.error != ERR_NONE));
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	MemContext *mcx = mcx_create(NULL, "fuzz");
	Cursor cur = cursor_make(bytes_make(data, size));
	Buf file = {.mcx = mcx};
	ApplyState *apply;
	SnapFile *restored;
	Bytes encoded;

	store_create_private();
	apply = apply_create(&apply_persist_noop, 0);
	apply_operation(apply, (FollowOp) {.next.session = 1}, mcx);
	require(store_draft()->follow.phase == FOLLOW_COPYING);
	while (cursor_get_bytes(&cur, &encoded))
	{
		Codec c = codec_decoder(encoded, NULL);
		FollowOp op;

		if (!followop_code(&c, &op))
			continue;
		op.next.session = 1;
		op.next.sequence = store_draft()->follow.sequence + 1;
		if (op.permissions.len == 1)
			op.permissions = make_permissions(op.permissions.data[0], mcx);
		apply_operation(apply, op, mcx);
	}
	require(lease_load_keys(store_draft()) == NULL);
	snapfile_write(store_draft(), &(SnapMeta) {.cluster_id = 1}, &file);
	restored = snapfile_open_bytes("fuzz", buf_bytes(&file));
	require(restored->state.follow.phase == store_draft()->follow.phase);
	snapfile_close(restored);
	apply_destroy(apply);
	store_destroy();
	mcx_destroy(mcx);
	return 0;
}
