/*
 * fuzz_submission.c
 *    Any bytes as the payload of SUBMIT_AUTHORIZED.  An operation in the name of
 *    a user is accepted exactly if it has the client's identity and record.
 */
#include "server.h"

/* this layer and below */
#include "raftworker/worker_internal.h"

#include "signed_client.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static MemContext *mcx;
	bool is_genuine;
	SessionAuth auth;
	Submission inner;
	LogOp op;
	ErrCode error;

	if (mcx == NULL)
	{
		mcx = mcx_create(NULL, "submission");
		connect_client();
	}
	mcx_reset(mcx);
	is_genuine = receive_input(data, size, 0);
	inner = submission_unwrap(
		&(Submission) {.kind = SUBMIT_AUTHORIZED, .payload = from.text}, &auth);
	if (inner.kind != SUBMIT_LOGOP || inner.payload.len == 0 ||
		!logop_decode(inner.payload, &op, mcx) ||
		op.identity.kind == IDENTITY_NONE)
		return 0;
	error = sessionauth_verify(store_draft(), from.slot, from.generation,
							   &op.identity, &auth);
	if ((error == ERR_NONE) !=
		(is_genuine && identity_equal(&op.identity, &client)))
		abort();
	return 0;
}
