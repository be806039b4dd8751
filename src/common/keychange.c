/*
 * keychange.c
 *    The changes that restore keys, and the guarded transaction that makes them.
 */
#include "server.h"

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "lib/pbfields.h"

/* this layer and below */
#include "common/keychange.h"

/* the messages for one key */
typedef struct GuardedOp
{
	Etcdserverpb__Compare compare;
	Etcdserverpb__RequestOp op;
	Etcdserverpb__PutRequest put;
	Etcdserverpb__DeleteRangeRequest delete;
} GuardedOp;

/* more than the tags, lengths and numbers of a compare and its operation */
#define OVERHEAD_BYTES 64

static void fill_op(GuardedOp *g, const KeyChange *change);

/* The action as users see it. */
const char *
keychange_action_name(KeyAction action)
{
	static const char *const names[] = {"create", "update", "delete", "skip"};

	Assert(action < lengthof(names));
	return names[action];
}

/* The counts as a part of a message. */
const char *
keychange_describe(const KeyCounts *counts, MemContext *mcx)
{
	return mcx_printf(mcx,
					  "%" PRIu64 " created, %" PRIu64 " updated, %" PRIu64
					  " deleted, %" PRIu64 " skipped",
					  counts->of[KEYACTION_CREATE],
					  counts->of[KEYACTION_UPDATE],
					  counts->of[KEYACTION_DELETE], counts->of[KEYACTION_SKIP]);
}

/* An upper bound on what a change adds to a request or to its log entry. */
size_t
keychange_bytes(size_t key_len, size_t value_len)
{
	return 2 * key_len + value_len + OVERHEAD_BYTES;
}

/* A copy whose key and value are in mcx. */
KeyChange
keychange_copy(const KeyChange *change, MemContext *mcx)
{
	KeyChange copy = *change;

	copy.key = mcx_bytes_dup(mcx, change->key);
	copy.value = mcx_bytes_dup(mcx, change->value);
	return copy;
}

/*
 * Build a TxnRequest that makes all of the changes, or none if any key is no
 * longer in the expected state.  The caller has checked the leases, and the
 * transaction fails with ERR_LEASE_NOT_FOUND if one has been replaced since. It
 * borrows the keys and values.
 */
ProtobufCMessage *
keychange_make_txn(const KeyChange *changes, uint32_t n, MemContext *mcx)
{
	Etcdserverpb__TxnRequest *txn = mcx_alloc(mcx, sizeof(*txn));
	GuardedOp *ops = mcx_alloc(mcx, n * sizeof(*ops));

	Assert(n > 0);
	etcdserverpb__txn_request__init(txn);
	txn->n_compare = txn->n_success = n;
	txn->compare = mcx_alloc(mcx, n * sizeof(*txn->compare));
	txn->success = mcx_alloc(mcx, n * sizeof(*txn->success));
	for (uint32_t i = 0; i < n; i++)
	{
		fill_op(&ops[i], &changes[i]);
		txn->compare[i] = &ops[i].compare;
		txn->success[i] = &ops[i].op;
		if (changes[i].lease_revision > txn->lease_revision)
			txn->lease_revision = changes[i].lease_revision;
	}
	return &txn->base;
}

/*
 * Set *revision to the revision that the transaction wrote, or to 0 if a guard
 * failed.  Returns false if the TxnResponse is malformed.
 */
bool
keychange_read_response(Bytes response, int64_t *revision)
{
	PbField txn[3];	   /* header, succeeded */
	PbField header[4]; /* cluster_id, member_id, revision */

	if (!pbfields_read(response, "bi", txn) ||
		!pbfields_read(txn[1].bytes, "iii", header) || header[3].integer == 0)
		return false;
	*revision = txn[2].integer != 0 ? (int64_t) header[3].integer : 0;
	return true;
}

/* Fill in the guard and the operation.  A missing key has mod_revision 0. */
static void
fill_op(GuardedOp *g, const KeyChange *change)
{
	const ProtobufCBinaryData key = {change->key.len,
									 (uint8_t *) change->key.data};

	Assert(change->action != KEYACTION_SKIP);
	*g = (GuardedOp) {ETCDSERVERPB__COMPARE__INIT,
					  ETCDSERVERPB__REQUEST_OP__INIT,
					  ETCDSERVERPB__PUT_REQUEST__INIT,
					  ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT};
	g->compare.key = g->put.key = g->delete.key = key;
	g->compare.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL;
	g->compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
	g->compare.target_union_case =
		ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
	g->compare.mod_revision =
		change->action == KEYACTION_CREATE ? 0 : change->mod_revision;
	if (change->action == KEYACTION_DELETE)
	{
		g->op.request_case =
			ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
		g->op.request_delete_range = &g->delete;
		return;
	}
	g->op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
	g->op.request_put = &g->put;
	g->put.value = (ProtobufCBinaryData) {change->value.len,
										  (uint8_t *) change->value.data};
	g->put.lease = change->lease;
}
