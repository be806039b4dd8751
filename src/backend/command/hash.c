/*
 * hash.c
 *    Hash and HashKV: a hash over the state, to compare members.
 *
 * A hash covers all versions of all keys, which may take seconds.  So the
 * request holds one version of the store and hashes a slice of it in each
 * iteration of the event loop.  Between the slices other requests of the
 * connection are served.
 *
 * HashKV(revision) covers the keys as they were at that revision.  The hash
 * does not change when history is compacted, even up to that revision, and is
 * the same on all members, after restarts and restores too.  Hash covers the
 * newest revision and its history, users, roles, the auth state and leases.
 *
 * A hash lets its receiver test guesses of the data.  So the caller must be
 * permitted to read all that is hashed.
 */
#include "server.h"

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "lib/pbwire.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "command/command.h"
#include "request/handler.h"
#include "state/mvcc/mvcc.h"
#include "state/snapshot/walk.h"

/* about half a millisecond */
#define SLICE_RECORDS 1000
#define SLICE_BYTES ((size_t) 512 * 1024)

enum
{
	RESPONSE_HASH = 2,
	RESPONSE_COMPACT_REVISION = 3,
	RESPONSE_HASH_REVISION = 4
};

typedef struct HashState
{
	StoreHold hold;
	SnapshotWalk walk;
	uint32_t hash;
	bool keys_only;
	int64_t compacted; /* compacted revision in the response */
} HashState;

static ReqResult hash_begin(Request *req, int64_t revision, bool keys_only);
static ErrCode check_revision(const StoreVersion *v, int64_t revision);
static ReqResult hash_slice(Request *req);
static ReqResult hash_done(Request *req);
static void hash_end(void *arg);

ReqResult
command_hash(Request *req)
{
	return hash_begin(req, 0, false);
}

ReqResult
command_hash_kv(Request *req)
{
	const Etcdserverpb__HashKVRequest *message = req->message;

	return hash_begin(req, message->revision, true);
}

/*
 * revision 0 means the newest.  keys_only leaves out users, roles, auth state,
 * leases.
 */
static ReqResult
hash_begin(Request *req, int64_t revision, bool keys_only)
{
	HashState *state = mcx_alloc0(req->mcx, sizeof(*state));
	const StoreVersion *v = store_hold(&state->hold);
	const KeyRange all_keys = {.kind = KEYRANGE_FROM,
							   .begin = BYTES_LITERAL("\0")};
	AccessList access;
	ErrCode error;

	mcx_on_reset(req->mcx, hash_end, state);
	required_init(&access, req->mcx);
	required_add_name(&access, NEED_ROLE_OR_ADMIN,
					  BYTES_LITERAL(AUTH_ROLE_STATUS));
	if (keys_only)
		required_add_range(&access, NEED_READ, &all_keys);
	else
		required_add_name(&access, NEED_ROLE_OR_ADMIN,
						  BYTES_LITERAL(AUTH_ROLE_SNAPSHOT));
	error = request_authorize(req, v, &access);
	if (error == ERR_NONE)
		error = check_revision(v, revision);
	if (error != ERR_NONE)
	{
		/* the request may go on, with a second run of its handler */
		store_release(&state->hold);
		return request_fail(req, error);
	}
	state->keys_only = keys_only;
	state->hash = SNAPSHOT_HASH_BEGIN;
	/*
	 * For the compacted revision itself, etcd returns the compacted revision
	 * from before the last compaction.
	 */
	state->compacted = revision > 0 && revision == v->compacted_revision ?
						   v->previous_compacted :
						   v->compacted_revision;
	snapshot_walk_begin(&state->walk, v,
						revision == 0 ? v->kv_revision : revision, keys_only);
	req->handler.state = state;
	req->response.header_revision = v->kv_revision;
	return hash_slice(req);
}

static ErrCode
check_revision(const StoreVersion *v, int64_t revision)
{
	if (revision > v->kv_revision)
		return ERR_FUTURE_REV;
	/*
	 * A walk at a negative revision would go on to versions that a compaction
	 * is freeing.
	 */
	if (revision < 0 || (revision > 0 && revision < v->compacted_revision))
		return ERR_COMPACTED;
	return ERR_NONE;
}

static ReqResult
hash_slice(Request *req)
{
	HashState *state = req->handler.state;
	SnapRecord record;
	size_t bytes = 0;

	if (store_hold_is_too_old(&state->hold))
		return request_fail(req, ERR_SNAPSHOT_RECLAIMED);
	store_hold_note_progress(&state->hold, 0);
	for (uint32_t n = 0; n < SLICE_RECORDS && bytes < SLICE_BYTES; n++)
	{
		if (!snapshot_walk_next(&state->walk, &record))
			return state->walk.lacks_key ? request_fail(req, ERR_NO_VALUE_KEY) :
										   hash_done(req);
		state->hash = snapshot_hash_add(state->hash, &record);
		bytes += record.value.len;
	}
	return request_wait_until(req, 0, hash_slice);
}

static ReqResult
hash_done(Request *req)
{
	const HashState *state = req->handler.state;
	Buf *out = &req->response.body;

	pbwire_put_uint(out, RESPONSE_HASH, state->hash);
	if (state->keys_only)
	{
		/* clients get -1 if the history was never compacted */
		pbwire_put_int(out, RESPONSE_COMPACT_REVISION,
					   state->compacted == 0 ? -1 : state->compacted);
		pbwire_put_int(out, RESPONSE_HASH_REVISION, state->walk.revision);
	}
	return REQ_DONE;
}

/* Runs when the request ends, also after an error. */
static void
hash_end(void *arg)
{
	HashState *state = arg;

	snapshot_walk_end(&state->walk);
	store_release(&state->hold);
}
