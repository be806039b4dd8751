/*
 * keystream.c
 *    Passes the keys of a backup from the confined child to its parent.
 *
 * Each record is a RecordHeader, a key and a value.  Keys ascend, and a record
 * without a key ends the stream.  A crafted backup may have compromised the
 * child, so the parent accepts only keys of the requested range.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "state/lease/lease.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/valuecipher.h"

/* this program */
#include "keystream.h"

typedef struct RecordHeader
{
	uint32_t key_len;
	uint32_t value_len;
	int64_t lease;
	int64_t lease_revision;
} RecordHeader;

static void write_record(FILE *out, RecordHeader header, Bytes data);
static void read_bytes(FILE *in, void *data, size_t len);

/* In the child: write the keys of a range as they were at a revision. */
void
keystream_write(FILE *out, const StoreVersion *v, const KeyRange *keys,
				int64_t revision)
{
	Buf data = {0};
	CowCursor cursor;

	Assert(revision >= v->compacted_revision && revision <= v->kv_revision);
	for (const CowItem *item = cowtree_seek(&v->keys, &cursor, keys->begin);
		 item != NULL && !keyrange_is_past(keys, cowitem_key(item));
		 item = cowtree_next(&cursor))
	{
		const Bytes key = cowitem_key(item);
		const KvVersion *kv = mvcc_get(v, key, revision);
		const LeaseEntry *lease;

		if (kv == NULL)
			continue;
		lease = lease_find_since(v, kv->lease, revision);
		data.len = 0;
		buf_append(&data, key.data, key.len);
		/* this can fail only in a backend */
		(void) valuecipher_read(kv, &data);
		write_record(out,
					 (RecordHeader) {(uint32_t) key.len, kv->value_len,
									 kv->lease,
									 lease != NULL ? lease->since_revision : 0},
					 buf_bytes(&data));
	}
	write_record(out, (RecordHeader) {0}, BYTES_LITERAL(""));
	buf_free(&data);
}

/*
 * In the parent: advance stream->current.  A truncated stream is FATAL, because
 * --exact would otherwise delete the keys that are missing from it.
 */
void
keystream_next(KeyStream *stream)
{
	RecordHeader header;
	Buf record = {0};
	uint8_t chunk[8192];
	Bytes key = BYTES_EMPTY;
	Bytes value = BYTES_EMPTY;
	uint64_t len;

	read_bytes(stream->in, &header, sizeof(header));
	len =
		header.key_len == 0 ? 0 : (uint64_t) header.key_len + header.value_len;
	while (record.len < len)
	{
		const size_t n = size_min(sizeof(chunk), len - record.len);

		read_bytes(stream->in, chunk, n);
		buf_append(&record, chunk, n);
	}
	if (len > 0)
	{
		key = bytes_make(record.data, header.key_len);
		value = bytes_make(record.data + key.len, header.value_len);
		if (!keyrange_contains(stream->keys, key) ||
			bytes_compare(key, stream->current.key) <= 0)
			elog_fatal(
				"the process that reads the backup sent an unexpected key");
	}
	buf_free(&stream->record);
	stream->record = record;
	stream->current = (KeyChange) {.key = key,
								   .value = value,
								   .lease = header.lease,
								   .lease_revision = header.lease_revision};
}

/* Write one record, or fail. */
static void
write_record(FILE *out, RecordHeader header, Bytes data)
{
	if (INJECTION_POINT("keystream-write") != 0 ||
		fwrite(&header, sizeof(header), 1, out) != 1 ||
		fwrite(data.data, 1, data.len, out) != data.len || fflush(out) != 0)
		elog_fatal("could not forward the keys: %m");
}

/* Read exactly len bytes.  A child that fails has logged the reason. */
static void
read_bytes(FILE *in, void *data, size_t len)
{
	if (fread(data, 1, len, in) != len)
		elog_fatal("could not read the keys of the backup");
}
