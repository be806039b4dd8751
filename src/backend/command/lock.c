/*
 * lock.c
 *    v3lockpb: Lock and Unlock.
 */
#include "server.h"

/* libraries */
#include "v3lockpb.pb-c.h"

/* lib and utils */
#include "lib/pbwire.h"

/* this layer and below */
#include "command/command.h"
#include "mutex.h"
#include "pbbytes.h"
#include "request/handler.h"

#define LOCK_KEY 2

static void locked(Request *req, const StoreVersion *v, const KvVersion *own);
static ReqResult on_unlocked(Request *req, const Completion *done);

/* A client that already holds the lock with the same lease gets it again. */
ReqResult
command_lock(Request *req)
{
	const V3lockpb__LockRequest *message = req->message;
	MutexRequest params = {
		.name = pb_bytes(message->name),
		.lease = message->lease,
		.keeps_value = true,
		.expired = ERR_LOCK_EXPIRED,
		.held = locked,
	};

	return mutex_acquire(req, &params);
}

/* Unlocking a key that does not exist succeeds, as in etcd. */
ReqResult
command_unlock(Request *req)
{
	const V3lockpb__UnlockRequest *message = req->message;
	LogOp op = {.kind = LOGOP_DELETE};

	if (message->key.len == 0)
		return request_fail(req, ERR_EMPTY_KEY);
	op.delete.range = keyrange_make(pb_bytes(message->key), BYTES_EMPTY);
	return request_propose(req, &op, on_unlocked);
}

static void
locked(Request *req, const StoreVersion *v, const KvVersion *own)
{
	pbwire_put_bytes(&req->response.body, LOCK_KEY, kvversion_key(own));
}

/* The response has no field for the number of deleted keys. */
static ReqResult
on_unlocked(Request *req, const Completion *done)
{
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	req->response.header_revision = done->revision;
	return REQ_DONE;
}
