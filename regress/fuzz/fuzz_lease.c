/*
 * fuzz_lease.c
 *    Records of table "lease", and keepalives on their way to the leader and back.
 *
 * What is taken encodes to the same bytes again, and is within the bounds of
 * what can be granted.  The first eight bytes of the input are a record's key.
 */
#include "server.h"

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "state/lease/lease.h"
#include "state/lease/leasebatch.h"

/* this directory */
#include "fuzz.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void
try_record(Bytes key, Bytes input)
{
	LeaseRecord record;
	LeaseEntry lease = {0};
	uint8_t again[LEASE_KEY_BYTES];
	Buf out;

	if (!lease_decode(key, input, &record))
		return;
	require(record.id != 0 && record.granted_sec >= 1 &&
			record.granted_sec <= LEASE_MAX_TTL_SEC &&
			record.remaining_sec >= 0 &&
			record.remaining_sec < record.granted_sec);
	lease_key(record.id, again);
	require(bytes_equal(key, bytes_make(again, sizeof(again))));
	lease.granted_sec = record.granted_sec;
	lease.remaining_sec = record.remaining_sec;
	lease.since_revision = record.since_revision;
	if (record.owner.len > 0)
	{
		lease.owner = xcalloc(1, sizeof(LeaseOwner) + record.owner.len);
		lease.owner->item.key_len = (uint32_t) record.owner.len;
		lease.owner->item.key_offset = offsetof(LeaseOwner, name);
		memcpy(lease.owner->name, record.owner.data, record.owner.len);
	}
	buf_init(&out, NULL);
	lease_save(NULL, &lease.item, &out);
	free(lease.owner);
	require(bytes_equal(input, buf_bytes(&out)));
	buf_free(&out);
}

static void
try_batch(Bytes input)
{
	LeaseBatch batch;
	Identity identity;
	Buf out = {0};

	if (!leasebatch_decode(input, &batch))
		return;
	require(identity_decode(&input, &identity));
	leasebatch_encode(batch.kind, batch.items, batch.n, &out);
	require(bytes_equal(input, buf_bytes(&out)));
	buf_free(&out);
}

static void
try_reply(Bytes input)
{
	LeaseReply reply;
	Buf out = {0};

	if (!leasebatch_decode_reply(input, &reply))
		return;
	reply.result =
		leasebatch_unpack_result(leasebatch_pack_result(reply.result));
	leasebatch_encode_reply(&reply, &out);
	require(bytes_equal(input, buf_bytes(&out)));
	buf_free(&out);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	size_t n = size_min(size, LEASE_KEY_BYTES);

	try_record(bytes_make(data, n), bytes_make(data + n, size - n));
	try_batch(bytes_make(data, size));
	try_reply(bytes_make(data, size));
	return 0;
}
