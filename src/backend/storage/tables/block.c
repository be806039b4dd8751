/*
 * block.c
 *    The unit in which runs and the manifest are checksummed and encrypted.
 *
 *  block   := length of the payload u32be, checksum u32be, payload
 *  context := "tblblock", id of the file u64be, offset of the block u64be
 *
 * The payload is the block's contents, or an envelope of them for this context.
 * The checksum is the CRC32C of context and payload.  A block is therefore
 * valid in one place only, and no other block is ever written for that place.
 */
#include "server.h"

/* system */
#include <endian.h>

/* libraries */
#include <isa-l/crc.h>

/* this layer and below */
#include "block.h"
#include "storage/encryption/keyring.h"

#define HEADER_BYTES 8
/* the library's lengths are ints */
#define MAX_PAYLOAD_BYTES INT_MAX

typedef struct BlockContext
{
	char label[8];
	uint64_t id;
	uint64_t offset;
} BlockContext;

static BlockContext context_of(const TableFile *file, uint64_t offset);
static uint32_t checksum_of(BlockContext context, uint8_t *payload, size_t len);

/* Write a block at the end of the file.  The caller frees scratch. */
bool
block_append(TableFile *file, Bytes contents, Buf *scratch)
{
	const BlockContext context = context_of(file, file->bytes);
	size_t len;

	Assert(file->dir->is_encrypted == (keyring_current() != NULL));
	if (contents.len > MAX_PAYLOAD_BYTES - ENVELOPE_BYTES)
		return tablefile_fail(file, "write", EFBIG);
	scratch->len = 0;
	buf_put_u64(scratch, 0);
	if (file->dir->is_encrypted)
		envelope_encrypt(&keyring_current()->key,
						 bytes_make(&context, sizeof(context)), contents,
						 scratch);
	else
		buf_append(scratch, contents.data, contents.len);
	len = scratch->len - HEADER_BYTES;
	buf_set_u32be(scratch, 0, (uint32_t) len);
	buf_set_u32be(scratch, sizeof(uint32_t),
				  checksum_of(context, scratch->data + HEADER_BYTES, len));
	return tablefile_append(file, buf_bytes(scratch));
}

/* Read and verify the next block.  *contents is valid until the next call. */
bool
block_read(BlockReader *reader, const TableFile *file, Bytes *contents)
{
	const BlockContext context = context_of(file, reader->offset);
	Buf *stored = &reader->stored;
	Cursor header;
	uint32_t len;
	uint32_t checksum;

	*contents = BYTES_EMPTY;
	if (!tablefile_read(file, reader->offset, HEADER_BYTES, stored))
		return false;
	header = cursor_make(buf_bytes(stored));
	if (!cursor_get_u32be(&header, &len) ||
		!cursor_get_u32be(&header, &checksum) || len == 0 ||
		len > MAX_PAYLOAD_BYTES)
		return tablefile_reject(file, "a block has an invalid length");
	if (!tablefile_read(file, reader->offset + HEADER_BYTES, len, stored))
		return false;
	if (checksum_of(context, stored->data, len) != checksum)
		return tablefile_reject(file, "a block has a wrong checksum");

	reader->decrypted.len = 0;
	if (file->dir->is_encrypted &&
		!keyring_decrypt(bytes_make(&context, sizeof(context)),
						 buf_bytes(stored), &reader->decrypted))
		return tablefile_reject(
			file, "no key of this directory's keyring authenticates it");
	*contents =
		buf_bytes(file->dir->is_encrypted ? &reader->decrypted : stored);
	reader->offset += HEADER_BYTES + len;
	return true;
}

/* Free the reader's buffers. */
void
block_reader_fini(BlockReader *reader)
{
	buf_free(&reader->stored);
	buf_free(&reader->decrypted);
}

/* What ties a block to its place. */
static BlockContext
context_of(const TableFile *file, uint64_t offset)
{
	BlockContext context = {.id = htobe64(file->id), .offset = htobe64(offset)};

	memcpy(context.label, "tblblock", sizeof(context.label));
	return context;
}

/* The CRC32C of context and payload. */
static uint32_t
checksum_of(BlockContext context, uint8_t *payload, size_t len)
{
	Assert(len <= MAX_PAYLOAD_BYTES);
	return ~crc32_iscsi(
		payload, (int) len,
		crc32_iscsi((uint8_t *) &context, sizeof(context), UINT32_MAX));
}
