/*
 * archivereader.c
 *    Reads an archive (raftworker/archive/archive.h), one timeline after the
 *    other.
 *
 * Entries that no file of their timeline has count as damage.
 */
#include "server.h"

/* system */
#include <err.h>

/* this program */
#include "reader.h"

static uint64_t timeline_after(const Reader *reader, uint64_t timeline);
static void read_timeline(Reader *reader, const ArchiveChoice *choice,
						  uint64_t last_index);
static uint64_t first_wanted(const Reader *reader, const ArchiveChoice *choice);
static void check_gap(Reader *reader, uint64_t timeline, uint64_t first,
					  uint64_t last);

void
reader_add_archive(Reader *reader, const char *dir)
{
	int rc = archive_list_add(&reader->archive, dir);

	if (rc == 0)
		return;
	warnx("could not read \"%s\": %s", dir, strerror(rc));
	reader->has_failed = true;
}

void
reader_run_archive(Reader *reader, uint64_t first_index, uint64_t last_index)
{
	ArchiveChoice choice = {.ntimelines = 1, .first_index = first_index};

	if (timeline_after(reader, 0) == 0)
	{
		warnx("the archive has no files%s",
			  reader->timeline != 0 ? " of this timeline" : "");
		reader->has_failed = true;
	}
	while ((choice.timelines[0] =
				timeline_after(reader, choice.timelines[0])) != 0)
		read_timeline(reader, &choice, last_index);
	archive_list_free(&reader->archive);
}

/* The next greater timeline to print; 0: there is none. */
static uint64_t
timeline_after(const Reader *reader, uint64_t timeline)
{
	uint64_t next = 0;

	for (uint32_t i = 0; i < reader->archive.n; i++)
	{
		uint64_t other = reader->archive.files[i].name.timeline;

		if (other > timeline && (next == 0 || other < next) &&
			(reader->timeline == 0 || other == reader->timeline))
			next = other;
	}
	return next;
}

static void
read_timeline(Reader *reader, const ArchiveChoice *choice, uint64_t last_index)
{
	ArchiveScan *scan = archive_scan_begin(&reader->archive, choice);
	uint64_t expected = first_wanted(reader, choice);
	uint64_t known_index;
	ArchiveRecord record;
	ArchiveHeader source;
	EntryLocation location = {.record = &record,
							  .timeline = choice->timelines[0]};

	while (expected <= last_index && archive_scan_next(scan, &record, &source))
	{
		check_gap(reader, location.timeline, expected, record.entry.index - 1);
		reader->on_entry(reader->arg, &record.entry, &location);
		expected = record.entry.index + 1;
	}
	known_index = archive_scan_end(scan);
	if (expected <= last_index)
		check_gap(reader, location.timeline, expected, known_index);
}

/*
 * Entries before the timeline's first file are no gap: a cleanup removes them.
 */
static uint64_t
first_wanted(const Reader *reader, const ArchiveChoice *choice)
{
	const ArchiveFile *file = reader->archive.files;

	while (!archive_choice_has(choice, file->name.timeline))
		file++;
	return file->name.first_index > choice->first_index ?
			   file->name.first_index :
			   choice->first_index;
}

static void
check_gap(Reader *reader, uint64_t timeline, uint64_t first, uint64_t last)
{
	if (first > last)
		return;
	fflush(stdout);
	warnx("timeline " ARCHIVE_TIMELINE " lacks entries %" PRIu64 " to %" PRIu64,
		  timeline, first, last);
	reader->has_damage = true;
}
