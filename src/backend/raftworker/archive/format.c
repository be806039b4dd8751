/*
 * format.c
 *    The bytes and the name of one file of an archive.
 *
 *  file   := "CLAVARCH", frame with the header, frame with a record ...
 *  frame  := CRC32C u32, length u32, so many bytes
 *  header := format u32, timeline, cluster id, member id, first index
 *            (u64 each), in format 5 also the wrapped data key
 *  record := index, term, time, revision, auth revision (varint each),
 *            type u8, refused u8, the data of the log entry
 *
 * Fixed-width numbers are little-endian.  A CRC covers length and bytes, and
 * that of a record begins with the timeline.  Indexes have no gap within a
 * file.
 *
 * In format 5 the data of each entry is an envelope, whose context has the
 * other fields of the record and the ids of the header.  So files are moved and
 * checked for torn writes without a key.  Each envelope has a header MAC
 * (envelope.h) for the wrapped key.
 *
 *  TIMELINE-FIRST-TAG.partial        in a data directory; may end in a torn write
 *  TIMELINE-FIRST-LAST-TAG.archive   complete; the name shows if the file was cut
 */
#include "server.h"

/* system */
#include <endian.h>

/* libraries */
#include <isa-l/crc.h>

/* this layer and below */
#include "common/dataformat.h"
#include "raft/engine.h"
#include "raftworker/archive/archive.h"

#define MAGIC "CLAVARCH"
#define FRAME_HEAD_BYTES 8
#define HEADER_SEED 0
#define CONTEXT_LABEL UINT64_C(0x6465766968637261) /* "archived" */

typedef struct RecordContext
{
	uint64_t fields[11];
} RecordContext;

static RecordContext context_of(const ArchiveHeader *header,
								const ArchiveRecord *record);
static size_t frame_begin(Buf *out);
static void frame_end(Buf *out, size_t start, uint64_t seed);
static bool frame_get(Cursor *cur, uint64_t seed, Cursor *body);
static uint32_t frame_crc(const uint8_t *frame, uint32_t len, uint64_t seed);
static bool get_int64(Cursor *cur, int64_t *value);

void
archive_put_header(const ArchiveHeader *header, Buf *out)
{
	size_t start;

	buf_append(out, MAGIC, strlen(MAGIC));
	start = frame_begin(out);
	buf_put_u32(out, header->wrapped_key.len > 0 ? ARCHIVE_FORMAT_ENCRYPTED :
												   ARCHIVE_FORMAT);
	buf_put_u64(out, header->timeline);
	buf_put_u64(out, header->cluster_id);
	buf_put_u64(out, header->member_id);
	buf_put_u64(out, header->first_index);
	buf_append(out, header->wrapped_key.data, header->wrapped_key.len);
	frame_end(out, start, HEADER_SEED);
}

void
archive_put_record(uint64_t timeline, const ArchiveRecord *record, Buf *out)
{
	size_t start = frame_begin(out);

	buf_put_varint(out, record->entry.index);
	buf_put_varint(out, record->entry.term);
	buf_put_varint(out, (uint64_t) record->time_ms);
	buf_put_varint(out, (uint64_t) record->revision);
	buf_put_varint(out, record->auth_revision);
	buf_put_u8(out, record->entry.type);
	buf_put_u8(out, record->is_refused);
	buf_append(out, record->entry.data.data, record->entry.data.len);
	frame_end(out, start, timeline);
}

/*
 * False unless the file begins with a valid header.  The reader borrows the
 * file.
 */
bool
archive_reader_open(ArchiveReader *reader, Bytes file)
{
	ArchiveHeader *h = &reader->header;
	Bytes magic;
	Cursor body;

	*reader = (ArchiveReader) {.rest = cursor_make(file)};
	if (!cursor_get_raw(&reader->rest, strlen(MAGIC), &magic) ||
		!bytes_equal_cstr(magic, MAGIC) ||
		!frame_get(&reader->rest, HEADER_SEED, &body) ||
		!cursor_get_u32(&body, &reader->format) ||
		(reader->format != ARCHIVE_FORMAT &&
		 reader->format != ARCHIVE_FORMAT_ENCRYPTED) ||
		!cursor_get_u64(&body, &h->timeline) ||
		!cursor_get_u64(&body, &h->cluster_id) ||
		!cursor_get_u64(&body, &h->member_id) ||
		!cursor_get_u64(&body, &h->first_index))
		return false;
	reader->next_index = h->first_index;
	h->wrapped_key = bytes_make(body.pos, cursor_left(&body));
	return (h->wrapped_key.len == 0) == (reader->format == ARCHIVE_FORMAT) &&
		   h->first_index > 0 && h->first_index <= INT64_MAX;
}

/*
 * NULL unless archive_reader_open() has found the format of another release.
 * The text is that of dataformat_problem().
 */
const char *
archive_format_problem(const ArchiveReader *reader)
{
	if (reader->format > ARCHIVE_FORMAT_ENCRYPTED)
		return dataformat_problem(UINT64_MAX);
	return reader->format != 0 && reader->format < ARCHIVE_FORMAT ?
			   dataformat_problem(0) :
			   NULL;
}

/*
 * False at the end, and at a record that is not valid; reader->rest tells
 * which.
 */
bool
archive_reader_next(ArchiveReader *reader, ArchiveRecord *record)
{
	LogEntry *entry = &record->entry;
	Cursor rest = reader->rest;
	Cursor body;
	uint8_t refused;

	if (!frame_get(&rest, reader->header.timeline, &body) ||
		!cursor_get_short_varint(&body, &entry->index) ||
		entry->index != reader->next_index ||
		!cursor_get_short_varint(&body, &entry->term) ||
		!get_int64(&body, &record->time_ms) ||
		!get_int64(&body, &record->revision) ||
		!cursor_get_short_varint(&body, &record->auth_revision) ||
		!cursor_get_u8(&body, &entry->type) || entry->type < ENTRY_COMMAND ||
		entry->type > ENTRY_CONFIGURATION || !cursor_get_u8(&body, &refused) ||
		refused > 1)
		return false;
	record->is_refused = refused;
	entry->data = bytes_make(body.pos, cursor_left(&body));
	reader->rest = rest;
	reader->next_index++;
	return true;
}

/*
 * Replace the data of the record's entry by an envelope, which lies in *room.
 */
void
archive_encrypt_record(const ArchiveHeader *header, const EnvelopeKey *key,
					   ArchiveRecord *record, Buf *room)
{
	RecordContext context = context_of(header, record);

	room->len = 0;
	envelope_encrypt_with_header(key, bytes_make(&context, sizeof(context)),
								 header->wrapped_key, record->entry.data, room);
	record->entry.data = buf_bytes(room);
}

/*
 * The reverse.  False if the record is not authentic.  Otherwise *check says
 * whether the record was written with the wrapped key of this header.
 */
bool
archive_decrypt_record(const ArchiveHeader *header, const EnvelopeKey *key,
					   ArchiveRecord *record, Buf *room, HeaderCheck *check)
{
	RecordContext context = context_of(header, record);

	room->len = 0;
	if (!envelope_decrypt(key, bytes_make(&context, sizeof(context)),
						  record->entry.data, room))
		return false;
	*check = envelope_check_header(key, bytes_make(&context, sizeof(context)),
								   header->wrapped_key, record->entry.data);
	record->entry.data = buf_bytes(room);
	return true;
}

/* Copies of a record differ in their times only. */
bool
archive_records_agree(const ArchiveRecord *a, const ArchiveRecord *b)
{
	return a->entry.index == b->entry.index && a->entry.term == b->entry.term &&
		   a->entry.type == b->entry.type &&
		   bytes_equal(a->entry.data, b->entry.data) &&
		   a->is_refused == b->is_refused && a->revision == b->revision &&
		   a->auth_revision == b->auth_revision;
}

void
archive_format_name(const ArchiveName *name, char text[ARCHIVE_NAME_BYTES])
{
	if (name->last_index == 0)
		snprintf(text, ARCHIVE_NAME_BYTES,
				 ARCHIVE_TIMELINE "-%014" PRIu64 "-%08x.partial",
				 name->timeline, name->first_index, name->tag);
	else
		snprintf(text, ARCHIVE_NAME_BYTES,
				 ARCHIVE_TIMELINE "-%014" PRIu64 "-%014" PRIu64 "-%08x.archive",
				 name->timeline, name->first_index, name->last_index,
				 name->tag);
}

/* Accepts only what archive_format_name() writes. */
bool
archive_parse_name(const char *text, ArchiveName *name)
{
	char again[ARCHIVE_NAME_BYTES];

	if (sscanf(text, "%16" SCNx64 "-%18" SCNu64 "-%18" SCNu64 "-%8x",
			   &name->timeline, &name->first_index, &name->last_index,
			   &name->tag) != 4)
	{
		name->last_index = 0;
		if (sscanf(text, "%16" SCNx64 "-%18" SCNu64 "-%8x", &name->timeline,
				   &name->first_index, &name->tag) != 3)
			return false;
	}
	archive_format_name(name, again);
	return strcmp(text, again) == 0 && name->first_index > 0 &&
		   (name->last_index == 0 || name->last_index >= name->first_index);
}

bool
archive_parse_timeline(const char *text, uint64_t *timeline)
{
	*timeline = strtoull(text, NULL, 16);
	return strlen(text) == 16 && strspn(text, "0123456789abcdef") == 16 &&
		   *timeline != 0;
}

static RecordContext
context_of(const ArchiveHeader *header, const ArchiveRecord *record)
{
	RecordContext context = {
		{CONTEXT_LABEL, header->timeline, header->cluster_id, header->member_id,
		 record->entry.index, record->entry.term, record->entry.type,
		 (uint64_t) record->time_ms, record->is_refused,
		 (uint64_t) record->revision, record->auth_revision}};

	for (size_t i = 0; i < lengthof(context.fields); i++)
		context.fields[i] = htole64(context.fields[i]);
	return context;
}

/* Returns the start for frame_end(). */
static size_t
frame_begin(Buf *out)
{
	buf_put_u64(out, 0);
	return out->len - FRAME_HEAD_BYTES;
}

static void
frame_end(Buf *out, size_t start, uint64_t seed)
{
	uint8_t *frame = out->data + start;
	uint32_t len = (uint32_t) (out->len - start - FRAME_HEAD_BYTES);
	uint32_t field = htole32(len);

	memcpy(frame + sizeof(field), &field, sizeof(field));
	field = htole32(frame_crc(frame, len, seed));
	memcpy(frame, &field, sizeof(field));
}

static bool
frame_get(Cursor *cur, uint64_t seed, Cursor *body)
{
	const uint8_t *frame = cur->pos;
	uint32_t crc;
	uint32_t len;
	Bytes bytes;

	if (!cursor_get_u32(cur, &crc) || !cursor_get_u32(cur, &len) ||
		len > INT_MAX - FRAME_HEAD_BYTES || !cursor_get_raw(cur, len, &bytes))
		return false;
	*body = cursor_make(bytes);
	return frame_crc(frame, len, seed) == crc;
}

static uint32_t
frame_crc(const uint8_t *frame, uint32_t len, uint64_t seed)
{
	/* the library takes a pointer to non-const data, but only reads */
	return crc32_iscsi((uint8_t *) (uintptr_t) frame + sizeof(uint32_t),
					   (int) (sizeof(len) + len), ~(uint32_t) seed);
}

static bool
get_int64(Cursor *cur, int64_t *value)
{
	uint64_t number;

	if (!cursor_get_short_varint(cur, &number))
		return false;
	*value = (int64_t) number;
	return true;
}
