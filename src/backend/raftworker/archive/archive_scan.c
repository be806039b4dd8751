/*
 * archive_scan.c
 *    Reads the files of some timelines as one sequence of records.
 *
 * Files overlap: each member archives each entry, and after a crash a member
 * archives some entries again.  All files that have the next index are read
 * side by side.  Their records must agree, and the earliest time counts,
 * because it is nearest to the commit.
 *
 * A damaged file counts up to the damage and causes a warning, since another
 * file may have the rest.  The caller notices missing entries by their indexes.
 * A record that is not authentic counts as damage.  An encrypted file is opened
 * with the keys that the process has loaded (storage/encryption/keywrap.h).
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/file_utils.h"
#include "utils/elog.h"

/* this layer and below */
#include "raftworker/archive/archive.h"
#include "storage/encryption/keywrap.h"

typedef struct OpenFile
{
	const ArchiveFile *file;
	Buf contents;
	ArchiveReader reader;
	ArchiveRecord record; /* the last one read; index 0: none yet */
	DataKey *key;		  /* on the heap, so that moves leave no copy */
	Buf plain;			  /* that record's data, if it is encrypted */
} OpenFile;

struct ArchiveScan
{
	const ArchiveList *list;
	ArchiveChoice choice;
	uint32_t next_file; /* in the list */
	uint64_t next_index;
	uint64_t known_index; /* see archive_scan_end() */
	OpenFile *open;
	uint32_t nopen;
	uint32_t cap;
};

static void advance_open_files(ArchiveScan *scan);
static void open_due_files(ArchiveScan *scan);
static void open_file(ArchiveScan *scan, const ArchiveFile *file);
static bool open_key(const ArchiveScan *scan, OpenFile *open);
static bool advance(OpenFile *open, uint64_t index);
static bool decrypt(OpenFile *open);
static void close_file(OpenFile *open);
static void note_index(ArchiveScan *scan, uint64_t index);

/* False if there are too many timelines. */
bool
archive_choice_add(ArchiveChoice *choice, uint64_t timeline)
{
	if (archive_choice_has(choice, timeline))
		return true;
	if (choice->ntimelines == ARCHIVE_MAX_TIMELINES)
		return false;
	choice->timelines[choice->ntimelines++] = timeline;
	return true;
}

bool
archive_choice_has(const ArchiveChoice *choice, uint64_t timeline)
{
	for (uint32_t i = 0; i < choice->ntimelines; i++)
	{
		if (choice->timelines[i] == timeline)
			return true;
	}
	return false;
}

/* The list must stay until the end of the scan. */
ArchiveScan *
archive_scan_begin(const ArchiveList *list, const ArchiveChoice *choice)
{
	ArchiveScan *scan = xcalloc(1, sizeof(*scan));

	scan->list = list;
	scan->choice = *choice;
	scan->next_index = choice->first_index;
	return scan;
}

/*
 * The record with the next higher index, valid until the next call, and the
 * header of a file that has it.  False at the end.  FATAL if a file cannot be
 * read or if two files disagree.
 */
bool
archive_scan_next(ArchiveScan *scan, ArchiveRecord *record,
				  ArchiveHeader *source)
{
	advance_open_files(scan);
	open_due_files(scan);
	if (scan->nopen == 0)
		return false;
	*record = scan->open[0].record;
	*source = scan->open[0].reader.header;
	Assert(record->entry.index == scan->next_index);
	for (uint32_t i = 1; i < scan->nopen; i++)
	{
		const OpenFile *other = &scan->open[i];

		if (other->reader.header.cluster_id != source->cluster_id ||
			!archive_records_agree(record, &other->record))
			elog_fatal_hint(
				NULL,
				"Omit the timeline or the files of the history that you do not want.",
				"\"%s\" and \"%s\" belong to different histories: "
				"they disagree about entry %" PRIu64,
				scan->open[0].file->path, other->file->path, scan->next_index);
		if (other->record.time_ms < record->time_ms)
			record->time_ms = other->record.time_ms;
	}
	note_index(scan, scan->next_index++);
	return true;
}

/*
 * Returns the highest index that has existed according to the records and file
 * names seen.  If that is above the last record, the end of the archive is
 * damaged.
 */
uint64_t
archive_scan_end(ArchiveScan *scan)
{
	uint64_t known_index = scan->known_index;

	for (uint32_t i = 0; i < scan->nopen; i++)
		close_file(&scan->open[i]);
	free(scan->open);
	free(scan);
	return known_index;
}

/* Close the files that do not have the next index. */
static void
advance_open_files(ArchiveScan *scan)
{
	uint32_t n = 0;

	for (uint32_t i = 0; i < scan->nopen; i++)
	{
		if (advance(&scan->open[i], scan->next_index))
			scan->open[n++] = scan->open[i];
		else
			close_file(&scan->open[i]);
	}
	scan->nopen = n;
}

/* Open the files that have the next index.  If none has it, pass the gap. */
static void
open_due_files(ArchiveScan *scan)
{
	for (; scan->next_file < scan->list->n; scan->next_file++)
	{
		const ArchiveFile *file = &scan->list->files[scan->next_file];

		if (!archive_choice_has(&scan->choice, file->name.timeline))
			continue;
		if (file->name.first_index > scan->next_index)
		{
			if (scan->nopen > 0)
				return;
			scan->next_index = file->name.first_index;
		}
		note_index(scan, file->name.first_index - 1);
		note_index(scan, file->name.last_index);
		if (file->name.last_index == 0 ||
			file->name.last_index >= scan->next_index)
			open_file(scan, file);
	}
}

/* The file stays open only if it has the next index. */
static void
open_file(ArchiveScan *scan, const ArchiveFile *file)
{
	OpenFile open = {.file = file};
	int rc = file_read(file->path, FILE_NO_LIMIT, &open.contents);
	bool is_open;

	if (rc != 0)
		elog_fatal_errno(rc, "could not read \"%s\": %m", file->path);
	is_open = archive_reader_open(&open.reader, buf_bytes(&open.contents));
	if (archive_format_problem(&open.reader) != NULL)
	{
		if (!scan->choice.skips_other_formats)
			elog_fatal_hint(
				NULL, "See \"Messages\" in doc/administration/upgrade.md.",
				"\"%s\" has archive format %" PRIu32 ", which is %s",
				file->path, open.reader.format,
				archive_format_problem(&open.reader));
	}
	else if (!is_open || open.reader.header.timeline != file->name.timeline ||
			 open.reader.header.first_index != file->name.first_index)
		elog_warning("\"%s\" is damaged or renamed", file->path);
	else if (open_key(scan, &open) && advance(&open, scan->next_index))
	{
		array_reserve(NULL, scan->open, scan->cap, scan->nopen + 1);
		scan->open[scan->nopen++] = open;
		return;
	}
	close_file(&open);
}

/* False if the file is to be left out.  FATAL if its key cannot be opened. */
static bool
open_key(const ArchiveScan *scan, OpenFile *open)
{
	Bytes wrapped = open->reader.header.wrapped_key;
	char error[256];

	if (wrapped.len == 0 && scan->choice.skips_plaintext)
	{
		elog_warning(
			"\"%s\" is skipped: it is not encrypted, unlike the snapshot",
			open->file->path);
		return false;
	}
	if (wrapped.len == 0 && keywrap_master_is_required())
		elog_fatal_hint(NULL, KEYWRAP_UNAUTHENTICATED_HINT,
						"\"%s\" is not encrypted, so no key proves its origin",
						open->file->path);
	if (wrapped.len == 0)
		return true;
	open->key = xmalloc(sizeof(*open->key));
	if (!keywrap_open_data_key(wrapped, open->key, error, sizeof(error)))
		elog_fatal_hint(NULL, KEYWRAP_TOOL_HINT, "could not decrypt \"%s\": %s",
						open->file->path, error);
	return true;
}

/* Read up to the record with this index.  False if the file ends before it. */
static bool
advance(OpenFile *open, uint64_t index)
{
	ArchiveReader *reader = &open->reader;

	while (open->record.entry.index < index)
	{
		if (archive_reader_next(reader, &open->record))
		{
			if (!decrypt(open))
				return false;
			continue;
		}
		if (cursor_left(&reader->rest) > 0 ||
			reader->next_index <= open->file->name.last_index)
			elog_warning("\"%s\" is damaged or truncated at entry %" PRIu64
						 " (byte %zu of %zu)",
						 open->file->path, reader->next_index,
						 open->contents.len - cursor_left(&reader->rest),
						 open->contents.len);
		return false;
	}
	return true;
}

/* Decrypt the last record, if the file is encrypted.  False after a warning. */
static bool
decrypt(OpenFile *open)
{
	const ArchiveHeader *header = &open->reader.header;
	HeaderCheck check;

	if (header->wrapped_key.len == 0)
		return true;
	if (!archive_decrypt_record(header, &open->key->key, &open->record,
								&open->plain, &check))
	{
		elog_warning("\"%s\" is damaged: entry %" PRIu64 " is not authentic",
					 open->file->path, open->record.entry.index);
		return false;
	}
	if (check != HEADER_AUTHENTIC)
		elog_warning("\"%s\" is damaged: its header is not authentic",
					 open->file->path);
	return check == HEADER_AUTHENTIC;
}

static void
close_file(OpenFile *open)
{
	if (open->key != NULL)
		secret_wipe(open->key, sizeof(*open->key));
	free(open->key);
	buf_free(&open->contents);
	buf_free(&open->plain);
}

static void
note_index(ArchiveScan *scan, uint64_t index)
{
	if (index > scan->known_index)
		scan->known_index = index;
}
