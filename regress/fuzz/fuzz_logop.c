/*
 * fuzz_logop.c
 *    Log entries from arbitrary bytes: never a bad access, and what decodes
 *    encodes to the very same bytes (there is one encoding of an operation).
 *    A change of keys must also do what a backend predicts.
 */
#include "server.h"

/* this layer and below */
#include "common/logop.h"
#include "state/apply/apply.h"
#include "state/apply/predict.h"
#include "state/mvcc/prefixlimit.h"

/* this directory */
#include "fuzz.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Apply the entry twice, so that it also meets the keys that it has put. */
static void
check_prediction(const LogOp *op, Bytes entry, MemContext *mcx)
{
	ApplyState *apply;

	store_create_private();
	apply = apply_create(&apply_persist_noop, 0);
	require(prefixlimit_set(store_draft(), BYTES_EMPTY, 0) == ERR_NONE);
	for (uint64_t index = 1; index <= 2; index++)
	{
		const int64_t before = store_draft()->kv_revision;
		const bool may_fail = predict_may_fail(store_draft(), op);
		const Prediction predicted = predict_entry(
			store_draft(), op, (ReadLimit) {0}, &(Buf) {.mcx = mcx});
		ApplyResult result;

		(void) prefixlimit_tightest(store_draft(), &op->identity, op);
		apply_batch_begin(apply);
		apply_entry(apply, index, 1, entry, false, &result);
		apply_batch_end(apply);
		require(predicted.error == result.error);
		require(predicted.changes_nothing == (result.revision == before));
		require(may_fail || result.error == ERR_NONE ||
				result.error == ERR_TXN_READS_TOO_MUCH);
	}
	apply_destroy(apply);
	store_destroy();
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	MemContext *mcx = mcx_create(NULL, "fuzz");
	LogOp op;
	Buf again;

	buf_init(&again, mcx);
	if (logop_decode(bytes_make(data, size), &op, mcx))
	{
		logop_encode(&op, &again);
		if (!bytes_equal(buf_bytes(&again), bytes_make(data, size)))
			abort();
		if (op.kind == LOGOP_PUT || op.kind == LOGOP_DELETE ||
			op.kind == LOGOP_TXN)
			check_prediction(&op, buf_bytes(&again), mcx);
	}
	mcx_destroy(mcx);
	return 0;
}
