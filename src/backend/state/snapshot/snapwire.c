/*
 * snapwire.c
 *    Encodes and decodes the frames of InstallSnapshot; the format is in the
 *    header.
 *
 * Each frame has a checksum of its own, so that a fetch can resume behind any
 * frame.
 */
#include "server.h"

/* libraries */
#include <isa-l/crc.h>

/* this layer and below */
#include "state/snapshot/snapwire.h"

#define CRC_BYTES 4

/* in their order on the wire */
static const size_t numbers[] = {
	offsetof(SnapFrame, cluster_id),
	offsetof(SnapFrame, leader_id),
	offsetof(SnapFrame, snapshot_id),
	offsetof(SnapFrame, position),
	offsetof(SnapFrame, index),
	offsetof(SnapFrame, term),
	offsetof(SnapFrame, revision),
	offsetof(SnapFrame, compacted_revision),
	offsetof(SnapFrame, configuration_index),
	offsetof(SnapFrame, nrecords),
};

static bool head_is_valid(const SnapFrame *head);
static uint32_t checksum(Bytes bytes);

void
snapwire_begin(const SnapFrame *frame, Buf *out)
{
	out->len = 0;
	buf_put_u8(out, (uint8_t) frame->kind);
	for (size_t i = 0; i < lengthof(numbers); i++)
	{
		uint64_t number;

		memcpy(&number, (const char *) frame + numbers[i], sizeof(number));
		buf_put_varint(out, number);
	}
	buf_append(out, frame->body.data, frame->body.len);
}

void
snapwire_put_record(const SnapRecord *record, Buf *out)
{
	buf_put_u8(out, state_kinds[record->kind].tag);
	buf_put_bytes(out, record->key);
	buf_put_bytes(out, record->value);
}

Bytes
snapwire_end(Buf *out)
{
	buf_put_u32(out, checksum(buf_bytes(out)));
	return buf_bytes(out);
}

/* Verify the checksum and decode a frame.  The body borrows from `encoded`. */
bool
snapwire_decode(Bytes encoded, SnapFrame *frame)
{
	Cursor cur = cursor_make(encoded);
	Bytes covered;
	uint32_t crc;
	uint8_t kind;

	if (encoded.len < CRC_BYTES || encoded.len > INT_MAX ||
		!cursor_get_raw(&cur, encoded.len - CRC_BYTES, &covered) ||
		!cursor_get_u32(&cur, &crc) || crc != checksum(covered))
		return false;
	cur = cursor_make(covered);
	if (!cursor_get_u8(&cur, &kind) || kind < SNAPFRAME_GET_MEMBERS ||
		kind > SNAPFRAME_REFUSED)
		return false;
	frame->kind = (SnapFrameKind) kind;
	for (size_t i = 0; i < lengthof(numbers); i++)
	{
		uint64_t number;

		if (!cursor_get_short_varint(&cur, &number))
			return false;
		memcpy((char *) frame + numbers[i], &number, sizeof(number));
	}
	frame->body = bytes_make(cur.pos, cursor_left(&cur));
	return kind != SNAPFRAME_HEAD || head_is_valid(frame);
}

/* Returns false if the record is incomplete, or of no known kind. */
bool
snapwire_get_record(Cursor *body, SnapRecord *record)
{
	uint8_t tag;

	if (!cursor_get_u8(body, &tag) || !cursor_get_bytes(body, &record->key) ||
		!cursor_get_bytes(body, &record->value))
		return false;
	record->kind = statekind_by_tag(tag, record->key);
	return record->kind != STATE_KINDS;
}

/* Tables with other numbers in "meta" could not be loaded. */
static bool
head_is_valid(const SnapFrame *head)
{
	return head->configuration_index >= 1 &&
		   head->configuration_index <= head->index &&
		   head->index <= INT64_MAX && head->term >= 1 &&
		   head->term <= INT64_MAX && head->revision >= 1 &&
		   head->revision <= INT64_MAX &&
		   head->compacted_revision <= head->revision;
}

static uint32_t
checksum(Bytes bytes)
{
	Assert(bytes.len <= INT_MAX);
	/* the library takes a pointer to non-const data, but only reads */
	return ~crc32_iscsi((uint8_t *) (uintptr_t) bytes.data, (int) bytes.len,
						UINT32_MAX);
}
