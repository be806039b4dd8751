/*
 * leasebatch.h
 *    A request for the leader's lease clocks, and its result.
 *
 * A backend submits a batch (SUBMIT_LEASE_BATCH), and its raft worker passes
 * the same bytes on to the leader (raftworker/lease_forward.c):
 *
 *  identity | kind (u8) | for each lease: id (u64), expected TTL (varint)
 *
 * The result has a fixed size, because only apply can give a completion a body.
 * It covers the first leases of the batch.  All of those but the last have the
 * TTL that the backend expected, and the result contains the TTL of the last.
 * The backend submits the remaining leases again.  Normally there are none.
 */
#ifndef STATE_LEASE_LEASEBATCH_H
#define STATE_LEASE_LEASEBATCH_H

#include <stdbool.h>
#include <stdint.h>

#include "common/logop.h"
#include "lib/buf.h"
#include "utils/errcodes.h"

#define LEASEBATCH_MAX_LEASES 256

/* these numbers are sent on the wire */
typedef enum LeaseBatchKind
{
	/* keepalives; a TTL is the granted time, or 0 for an unknown lease */
	LEASEBATCH_RENEW = 1,
	/* one lease; the result has its remaining time, or covers no lease */
	LEASEBATCH_TIME_TO_LIVE = 2,
	/* no lease; completes when the leader has executed all earlier batches */
	LEASEBATCH_BARRIER = 3
} LeaseBatchKind;

typedef struct LeaseBatchItem
{
	int64_t id;
	int64_t expected_sec;
} LeaseBatchItem;

typedef struct LeaseBatch
{
	Identity identity; /* borrows from the encoded batch */
	LeaseBatchKind kind;
	uint32_t n;
	LeaseBatchItem items[LEASEBATCH_MAX_LEASES];
} LeaseBatch;

typedef struct LeaseResult
{
	uint32_t n;		 /* 0 to LEASEBATCH_MAX_LEASES */
	int64_t ttl_sec; /* of item n - 1; 0 to LEASE_MAX_TTL_SEC */
} LeaseResult;

/* the leader's reply to the member that has sent a batch */
typedef struct LeaseReply
{
	uint64_t seq;	  /* that member's number for the batch */
	ErrCode error;	  /* concerns the first lease; nothing was renewed */
	int64_t revision; /* at which the result was true */
	LeaseResult result;
} LeaseReply;

/* Append the part of a batch that follows the identity. */
extern void leasebatch_encode(LeaseBatchKind kind, const LeaseBatchItem *items,
							  uint32_t n, Buf *out);
/* Decode a batch with its identity.  Returns false if it is malformed. */
extern bool leasebatch_decode(Bytes encoded, LeaseBatch *batch);

/* A result as Completion.count, and back. */
extern int64_t leasebatch_pack_result(LeaseResult result);
extern LeaseResult leasebatch_unpack_result(int64_t count);

/* The body of a PEER_FRAME_LEASE_REPLY.  False: it is malformed. */
extern void leasebatch_encode_reply(const LeaseReply *reply, Buf *out);
extern bool leasebatch_decode_reply(Bytes frame, LeaseReply *reply);

#endif /* STATE_LEASE_LEASEBATCH_H */
