/*
 * fuzz_archive.c
 *    Arbitrary bytes as a name, as a file, and as a file whose checksums are
 *    made right: never a bad access, and the part that is taken encodes to the
 *    same bytes.
 */
#include "server.h"

/* system */
#include <endian.h>

/* libraries */
#include <isa-l/crc.h>

/* this layer and below */
#include "raftworker/archive/archive.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void
read_file(Bytes file)
{
	ArchiveReader reader;
	ArchiveRecord record;
	Buf again = {0};

	if (!archive_reader_open(&reader, file))
		return;
	archive_put_header(&reader.header, &again);
	while (archive_reader_next(&reader, &record))
		archive_put_record(reader.header.timeline, &record, &again);
	file.len -= cursor_left(&reader.rest);
	if (!bytes_equal(file, buf_bytes(&again)))
		abort();
	buf_free(&again);
}

/* For the timeline 0. */
static void
correct_checksums(Buf *file)
{
	Cursor cur = cursor_make(buf_bytes(file));
	uint32_t crc;
	uint32_t len;
	Bytes body;

	(void) cursor_get_raw(&cur, strlen("CLAVARCH"), &body);
	while (cursor_get_u32(&cur, &crc) && cursor_get_u32(&cur, &len) &&
		   cursor_get_raw(&cur, len, &body))
	{
		uint8_t *frame = file->data + (body.data - file->data) - 8;

		crc = htole32(crc32_iscsi(frame + 4, (int) len + 4, UINT32_MAX));
		memcpy(frame, &crc, sizeof(crc));
	}
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Buf copy = {0};
	ArchiveName name;

	read_file(bytes_make(data, size));
	buf_append(&copy, data, size);
	buf_put_u8(&copy, '\0');
	(void) archive_parse_name((const char *) copy.data, &name);
	correct_checksums(&copy);
	read_file(buf_bytes(&copy));
	buf_free(&copy);
	return 0;
}
