/*
 * leasebatch.c
 *    Encodes the requests for the leader's lease clocks, and their results.
 *
 * The header shows the format of a batch.  A reply between members is
 *
 *  seq (u64) | error (u8) | revision (u64) | n (u16) | TTL (u64)
 */
#include "server.h"

/* this layer and below */
#include "state/lease/lease.h"
#include "state/lease/leasebatch.h"

/* the low bits of a packed result, which hold LeaseResult.n */
#define COUNT_BITS 16

/* The positions are sent on the wire.  The first stands for any other error. */
static const ErrCode wire_errors[] = {
	ERR_INTERNAL,			ERR_NONE,
	ERR_PERMISSION_DENIED,	ERR_USER_EMPTY,
	ERR_INVALID_AUTH_TOKEN, ERR_FOLLOWING,
};

/* request_submit() and auxprocess_submit() put the identity in front. */
void
leasebatch_encode(LeaseBatchKind kind, const LeaseBatchItem *items, uint32_t n,
				  Buf *out)
{
	Assert(n <= LEASEBATCH_MAX_LEASES);
	buf_put_u8(out, (uint8_t) kind);
	for (uint32_t i = 0; i < n; i++)
	{
		buf_put_u64(out, (uint64_t) items[i].id);
		buf_put_varint(out, (uint64_t) items[i].expected_sec);
	}
}

/* Also checks that the number of leases suits the kind. */
bool
leasebatch_decode(Bytes encoded, LeaseBatch *batch)
{
	Cursor cur;
	uint8_t kind;

	batch->identity = (Identity) {.kind = IDENTITY_NONE};
	if (!identity_decode(&encoded, &batch->identity))
		return false;
	cur = cursor_make(encoded);
	if (!cursor_get_u8(&cur, &kind))
		return false;
	for (batch->n = 0; cursor_left(&cur) > 0; batch->n++)
	{
		uint64_t id;
		uint64_t expected_sec;

		if (batch->n == LEASEBATCH_MAX_LEASES || !cursor_get_u64(&cur, &id) ||
			!cursor_get_short_varint(&cur, &expected_sec))
			return false;
		batch->items[batch->n].id = (int64_t) id;
		batch->items[batch->n].expected_sec = (int64_t) expected_sec;
	}
	batch->kind = (LeaseBatchKind) kind;
	return (kind == LEASEBATCH_RENEW && batch->n > 0) ||
		   (kind == LEASEBATCH_TIME_TO_LIVE && batch->n == 1) ||
		   (kind == LEASEBATCH_BARRIER && batch->n == 0);
}

/* The longest TTL has 34 bits, so both numbers fit. */
int64_t
leasebatch_pack_result(LeaseResult result)
{
	Assert(result.n <= LEASEBATCH_MAX_LEASES);
	Assert(result.ttl_sec >= 0 && result.ttl_sec <= LEASE_MAX_TTL_SEC);
	return result.ttl_sec << COUNT_BITS | result.n;
}

/* The inverse of leasebatch_pack_result(). */
LeaseResult
leasebatch_unpack_result(int64_t count)
{
	Assert(count >= 0);
	return (LeaseResult) {.n = (uint32_t) (count & ((1 << COUNT_BITS) - 1)),
						  .ttl_sec = count >> COUNT_BITS};
}

/* The numbers of ErrCode differ between releases, so they are translated. */
void
leasebatch_encode_reply(const LeaseReply *reply, Buf *out)
{
	uint8_t error = lengthof(wire_errors) - 1;

	while (error > 0 && wire_errors[error] != reply->error)
		error--;
	buf_put_u64(out, reply->seq);
	buf_put_u8(out, error);
	buf_put_u64(out, (uint64_t) reply->revision);
	buf_put_u16(out, (uint16_t) reply->result.n);
	buf_put_u64(out, (uint64_t) reply->result.ttl_sec);
}

/* Accepts only results that leasebatch_pack_result() can take. */
bool
leasebatch_decode_reply(Bytes frame, LeaseReply *reply)
{
	Cursor cur = cursor_make(frame);
	uint8_t error;
	uint64_t revision;
	uint16_t n;
	uint64_t ttl_sec;

	if (!cursor_get_u64(&cur, &reply->seq) || !cursor_get_u8(&cur, &error) ||
		!cursor_get_u64(&cur, &revision) || !cursor_get_u16(&cur, &n) ||
		!cursor_get_u64(&cur, &ttl_sec) || cursor_left(&cur) > 0)
		return false;
	if (error >= lengthof(wire_errors) || revision > INT64_MAX ||
		n > LEASEBATCH_MAX_LEASES || ttl_sec > LEASE_MAX_TTL_SEC)
		return false;
	reply->error = wire_errors[error];
	reply->revision = (int64_t) revision;
	reply->result = (LeaseResult) {.n = n, .ttl_sec = (int64_t) ttl_sec};
	return true;
}
