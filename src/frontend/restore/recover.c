/*
 * recover.c
 *    Point-in-time recovery: makes a later snapshot from a snapshot and an
 *    archive.
 *
 * This file decides which entries are replayed and whether the target is
 * reached; replay.c applies them.  All of it happens in memory, so a recovery
 * that fails has written nothing.  The result is restored like any other
 * snapshot.
 *
 * Only the snapshot's own timeline is certain to continue the snapshot. Servers
 * with the same settings have the same ids, and a restored server counts its
 * indexes from 1 again.  So the operator has to name any further timeline.
 */
#include "server.h"

/* system */
#include <libgen.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/elog.h"

/* this layer and below */
#include "backup/snapcipher.h"
#include "common/timesearch.h"
#include "common/timetext.h"
#include "raftworker/worker.h"

/* this program */
#include "recover.h"
#include "replay.h"

#define DATE_BYTES (sizeof("2026-12-25") - 1)

typedef struct Progress
{
	const Recovery *recovery;
	SnapMeta base;
	const DataKey *key; /* of the first encrypted input; NULL: there is none */

	/* the state that has been reached */
	uint64_t index;
	int64_t revision;
	int64_t time_ms;
	bool is_time_unconfirmed;
} Progress;

/* Progress.key, which outlives its file */
static DataKey first_key;

static void choose_timelines(Recovery *recovery, const SnapMeta *base);
static void replay_to_target(Progress *p);
static void check_times(const Progress *p, TimeSearch *search,
						ArchiveScan *scan);
static void check_end(const Progress *p, uint64_t known_index);
static void refuse_gap(const Progress *p, uint64_t last_missing)
	__attribute__((noreturn));
static const char *continuation_hint(const Progress *p);
static bool continues(const Progress *p, uint64_t timeline);
static void warn_of_successors(const Progress *p);
static bool is_successor(const Progress *p, const ArchiveFile *file);
static int64_t position(const Progress *p);
static bool is_at_target(const Progress *p);
static const char *describe(const Progress *p);
static void keep_key(Progress *p, const ArchiveHeader *source);
static void write_encrypted_output(const char *path, const SnapFile *file);
static void write_output(const char *path, Bytes file);

const char *
recover_add_archive(Recovery *recovery, const char *dir)
{
	int rc = archive_list_add(&recovery->files, dir);

	recovery->has_archive = true;
	return rc == 0 ? NULL : strerror(rc);
}

const char *
recover_add_timeline(Recovery *recovery, const char *text)
{
	uint64_t timeline;

	if (!archive_parse_timeline(text, &timeline))
		return "a timeline ID must have 16 hexadecimal digits";
	return archive_choice_add(&recovery->choice, timeline) ?
			   NULL :
			   "too many timelines";
}

/*
 * A time needs its zone, because a wrong guess would miss the moment by hours.
 */
const char *
recover_set_target(Recovery *recovery, TargetKind kind, const char *text)
{
	char *end;

	if (recovery->target_kind != TARGET_END)
		return "specify only one target";
	recovery->target_kind = kind;
	if (kind == TARGET_TIME)
		return strlen(text) > DATE_BYTES &&
					   strpbrk(text + DATE_BYTES, "Z+-") != NULL &&
					   timetext_read(bytes_from_cstr(text), 0,
									 &recovery->target) ?
				   NULL :
				   "specify a date, time and time zone, as in 2026-12-25T14:30:00.250Z or \"2026-12-25 15:30+01\"";
	errno = 0;
	recovery->target = strtoll(text, &end, 10);
	return errno == 0 && *end == '\0' && recovery->target > 0 ?
			   NULL :
			   "not a positive number";
}

/* After all options were read. */
const char *
recover_check_options(const Recovery *recovery)
{
	if (!recovery->has_archive)
		return (recovery->target_kind == TARGET_END ||
				(recovery->target_kind == TARGET_REVISION &&
				 recovery->is_for_prefix)) &&
					   recovery->choice.ntimelines == 0 &&
					   recovery->output == NULL ?
				   NULL :
				   "recovery targets, --timeline and --output require --archive";
	if (recovery->output != NULL && access(recovery->output, F_OK) == 0)
		return "the --output file already exists";
	/* no two recoveries give the same state: see void_tokens() in replay.c */
	if (!recovery->is_for_prefix && recovery->output == NULL &&
		bootstrap_names_other_members())
		return "for a cluster, recover once with --output FILE, and restore each member from FILE";
	return NULL;
}

/*
 * Closes the file.  Returns the state at the target as another one, and writes
 * it to the output if there is one.  FATAL if the target cannot be reached.
 */
SnapFile *
recover_run(Recovery *recovery, SnapFile *file)
{
	Progress p = {
		.recovery = recovery,
		.base = file->meta,
		.index = file->meta.applied_index,
		.revision = file->state.kv_revision,
		.time_ms = file->meta.created_ms,
		.is_time_unconfirmed = file->meta.is_time_unconfirmed,
	};
	Bytes result;

	if (file->key != NULL)
	{
		first_key = *file->key;
		p.key = &first_key;
	}
	recovery->choice.skips_plaintext = file->key != NULL;
	replay_begin(file);
	snapfile_close(file);
	if (recovery->target_kind != TARGET_END && position(&p) > recovery->target)
		elog_fatal_hint(
			NULL, "Start from an earlier snapshot.",
			"the target is earlier than the snapshot, which is at %s",
			describe(&p));
	choose_timelines(recovery, &p.base);
	replay_to_target(&p);
	if (recovery->target_kind == TARGET_END)
		warn_of_successors(&p);
	archive_list_free(&recovery->files);

	p.base.created_ms = p.time_ms;
	p.base.is_time_unconfirmed = p.is_time_unconfirmed;
	result = replay_end(p.base);
	file = snapfile_open_bytes("recovered state", result);
	file->key = p.key;
	if (recovery->output != NULL && file->key != NULL)
		write_encrypted_output(recovery->output, file);
	else if (recovery->output != NULL)
		write_output(recovery->output, result);
	printf("replayed %" PRIu64 " entries up to %s\n",
		   p.index - p.base.applied_index, describe(&p));
	fflush(stdout);
	if (recovery->is_for_prefix && recovery->target_kind == TARGET_END)
		elog_write(
			LOG_LEVEL_WARNING, NULL,
			"To revert a change, specify the preceding revision with --target-revision.",
			"no target was specified, so the whole archive was replayed");
	if (recovery->is_for_prefix)
		return file;
	elog_write(
		LOG_LEVEL_WARNING, NULL,
		"Repeat those changes before clients connect. "
		"clav_logdump --archive DIR --start INDEX lists the archived ones.",
		"any users, passwords and permissions that were removed or revoked after index %" PRIu64
		" are valid again",
		p.index);
	return file;
}

/* FATAL unless the archive has files of a timeline that may be used. */
static void
choose_timelines(Recovery *recovery, const SnapMeta *base)
{
	ArchiveChoice *choice = &recovery->choice;

	if (base->cluster_id == 0)
		elog_fatal_hint(
			NULL,
			"Start from a snapshot that Claviger created after the migration.",
			"an archive cannot be replayed on top of an etcd snapshot");
	/* the snapshot's last entry is read too, to compare it */
	choice->first_index = base->applied_index;
	if (base->timeline != 0 && !archive_choice_add(choice, base->timeline))
		elog_fatal("too many timelines");
	if (choice->ntimelines == 0)
		elog_fatal_hint(
			NULL,
			"Use --timeline to specify the timeline that continues from the snapshot.",
			"the snapshot is not from a member that was archiving");
	for (uint32_t i = 0; i < recovery->files.n; i++)
	{
		if (archive_choice_has(choice, recovery->files.files[i].name.timeline))
			return;
	}
	elog_fatal_hint(
		"Other timelines belong to other clusters, members or histories.",
		"Specify the correct archive. The newest entries are in the subdirectory archive of the member's data directory. To use another member's archive, add --timeline.",
		"the archive has no files for timeline " ARCHIVE_TIMELINE,
		choice->timelines[0]);
}

/*
 * Only a later entry proves that no entry before a target time is missing.  The
 * search skips entries without a time, which change nothing that is recovered.
 */
static void
replay_to_target(Progress *p)
{
	const Recovery *recovery = p->recovery;
	ArchiveScan *scan = archive_scan_begin(&recovery->files, &recovery->choice);
	ArchiveRecord record;
	ArchiveHeader source;
	TimeSearch search = {.target_ms = recovery->target};

	(void) timesearch_add(&search, p->time_ms, p->is_time_unconfirmed);
	while (!is_at_target(p))
	{
		Proposal proposal = {0};

		if (!archive_scan_next(scan, &record, &source))
		{
			check_end(p, archive_scan_end(scan));
			return;
		}
		if (source.cluster_id != p->base.cluster_id)
			elog_fatal("timeline " ARCHIVE_TIMELINE
					   " belongs to another cluster: %" PRIx64
					   " instead of %" PRIx64,
					   source.timeline, source.cluster_id, p->base.cluster_id);
		if (record.entry.index > p->index + 1)
			refuse_gap(p, record.entry.index - 1);
		if (record.entry.index > p->index)
			proposal = replay_proposal(&record);
		if (recovery->target_kind == TARGET_TIME && proposal.time_ms != 0 &&
			!timesearch_add(&search, proposal.time_ms,
							proposal.is_time_unconfirmed))
		{
			check_times(p, &search, scan);
			break;
		}
		if (!replay_record(&record))
			elog_fatal("timeline " ARCHIVE_TIMELINE
					   " belongs to another history: its entry %" PRIu64
					   " does not match the state at %s",
					   source.timeline, record.entry.index, describe(p));
		keep_key(p, &source);
		p->index = record.entry.index;
		p->revision = record.revision;
		if (proposal.time_ms == 0)
			continue;
		p->time_ms = proposal.time_ms;
		p->is_time_unconfirmed = proposal.is_time_unconfirmed;
	}
	(void) archive_scan_end(scan);
}

/*
 * The replay has stopped at the cut.  Read the rest of the archive, and exit
 * with FATAL unless the times divide it there.
 */
static void
check_times(const Progress *p, TimeSearch *search, ArchiveScan *scan)
{
	Progress offer = *p;
	ArchiveRecord record;
	ArchiveHeader source;
	Buf detail = {0};

	while (archive_scan_next(scan, &record, &source))
	{
		const Proposal proposal = replay_proposal(&record);

		(void) timesearch_add(search, proposal.time_ms,
							  proposal.is_time_unconfirmed);
		if (proposal.time_ms == 0 || proposal.time_ms > search->target_ms)
			continue;
		offer.index = record.entry.index;
		offer.revision = record.revision;
		offer.time_ms = proposal.time_ms;
	}
	if (timesearch_divides(search))
		return;
	buf_printf(&detail, "The last entry that may precede the target is at %s",
			   describe(p));
	if (offer.revision != p->revision)
		buf_printf(&detail, ", or as late as %s", describe(&offer));
	buf_put_u8(&detail, '.');
	buf_put_u8(&detail, '\0');
	elog_fatal_hint(
		(const char *) detail.data,
		"Find the last good entry with clav_logdump --archive DIR, and specify it with --target-index or --target-revision.",
		"the recorded times do not divide the history at this time");
}

/* The records have ended.  FATAL unless that is the target and the true end. */
static void
check_end(const Progress *p, uint64_t known_index)
{
	const char *hint;

	if (known_index > p->index)
		refuse_gap(p, known_index);
	hint = continuation_hint(p);
	if (p->recovery->target_kind != TARGET_END)
		elog_fatal_hint(
			NULL,
			hint != NULL ?
				hint :
				"The newest entries are in the old data directory: add --archive DATADIR/archive. To recover to the end of the archive instead, omit the target.",
			"the target was not reached: the archive has no "
			"entry after %s",
			describe(p));
	if (hint != NULL)
		elog_fatal_hint(NULL, hint,
						"the timeline ends before the archive does, at %s",
						describe(p));
	if (known_index < p->index)
		elog_fatal_hint(NULL, "Restore the snapshot without --archive.",
						"the archive ends before the snapshot, which is at %s",
						describe(p));
}

static void
refuse_gap(const Progress *p, uint64_t last_missing)
{
	const char *hint = continuation_hint(p);

	elog_fatal_hint(NULL,
					hint != NULL ?
						hint :
						"Use a later snapshot or the archive of another "
						"member, or stop before the gap with --target-index.",
					"the archive lacks entries %" PRIu64 " to %" PRIu64
					"; it is complete up to %s",
					p->index + 1, last_missing, describe(p));
}

/*
 * Names a timeline that was not chosen and seems to go on from here; NULL:
 * none.
 */
static const char *
continuation_hint(const Progress *p)
{
	static char hint[256];
	const ArchiveList *list = &p->recovery->files;

	for (uint32_t i = 0;
		 i < list->n && list->files[i].name.first_index <= p->index; i++)
	{
		const ArchiveName *name = &list->files[i].name;

		if ((name->last_index != 0 && name->last_index < p->index) ||
			archive_choice_has(&p->recovery->choice, name->timeline) ||
			!continues(p, name->timeline))
			continue;
		snprintf(hint, sizeof(hint),
				 "Another member seems to have the next entries. Add "
				 "--timeline " ARCHIVE_TIMELINE
				 ", or stop here with --target-index %" PRIu64 ".",
				 name->timeline, p->index);
		return hint;
	}
	return NULL;
}

/*
 * Has another member of the cluster had the present state, and the next entry?
 * A member of a release with another format cannot have been in this cluster.
 */
static bool
continues(const Progress *p, uint64_t timeline)
{
	ArchiveChoice choice = {
		.timelines = {timeline},
		.ntimelines = 1,
		.first_index = p->index,
		.skips_other_formats = true,
		.skips_plaintext = p->recovery->choice.skips_plaintext,
	};
	ArchiveScan *scan = archive_scan_begin(&p->recovery->files, &choice);
	ArchiveRecord record;
	ArchiveHeader source;
	bool goes_on = archive_scan_next(scan, &record, &source) &&
				   source.cluster_id == p->base.cluster_id &&
				   source.member_id != p->base.member_id &&
				   record.entry.index == p->index && replay_matches(&record) &&
				   archive_scan_next(scan, &record, &source) &&
				   record.entry.index == p->index + 1;

	(void) archive_scan_end(scan);
	return goes_on;
}

/*
 * The operator wants the newest state, but the member seems to have been
 * restored after the snapshot.  Then the replayed history was abandoned,
 * perhaps because of an accident in it.  Only the first file of each timeline
 * is read.
 */
static void
warn_of_successors(const Progress *p)
{
	const ArchiveList *list = &p->recovery->files;
	ArchiveChoice seen = p->recovery->choice;

	for (uint32_t i = 0; i < list->n; i++)
	{
		uint64_t timeline = list->files[i].name.timeline;

		if (!archive_choice_has(&seen, timeline) &&
			archive_choice_add(&seen, timeline) &&
			is_successor(p, &list->files[i]))
			elog_write(
				LOG_LEVEL_WARNING, NULL,
				"If the server was restored after this snapshot was taken, start from a snapshot taken after that restore.",
				"the archive has a later timeline of this member, " ARCHIVE_TIMELINE
				", which was not replayed",
				timeline);
	}
}

/* Did a member with the snapshot's ids write this file after the snapshot? */
static bool
is_successor(const Progress *p, const ArchiveFile *file)
{
	Buf contents = {0};
	ArchiveReader reader;
	ArchiveRecord first;
	bool is_later = file_read(file->path, FILE_NO_LIMIT, &contents) == 0 &&
					archive_reader_open(&reader, buf_bytes(&contents)) &&
					reader.header.cluster_id == p->base.cluster_id &&
					reader.header.member_id == p->base.member_id &&
					archive_reader_next(&reader, &first) &&
					first.time_ms > p->base.created_ms;

	buf_free(&contents);
	return is_later;
}

/* In the unit of the target; 0 if it is not known. */
static int64_t
position(const Progress *p)
{
	if (p->recovery->target_kind == TARGET_TIME)
		return p->is_time_unconfirmed ? 0 : p->time_ms;
	return p->recovery->target_kind == TARGET_INDEX ? (int64_t) p->index :
													  p->revision;
}

static bool
is_at_target(const Progress *p)
{
	TargetKind kind = p->recovery->target_kind;

	return (kind == TARGET_INDEX || kind == TARGET_REVISION) &&
		   position(p) == p->recovery->target;
}

/* Valid until the next call. */
static const char *
describe(const Progress *p)
{
	static char text[128];
	char time[TIMETEXT_BYTES];

	timetext_write(p->time_ms, time);
	snprintf(text, sizeof(text),
			 "index %" PRIu64 ", revision %" PRId64 ", time %s", p->index,
			 p->revision, time);
	return text;
}

/* What comes from an encrypted file of the archive must stay encrypted. */
static void
keep_key(Progress *p, const ArchiveHeader *source)
{
	const Bytes wrapped = source->wrapped_key;
	char error[256];

	if (p->key != NULL || wrapped.len == 0)
		return;
	if (!keywrap_open_data_key(wrapped, &first_key, error, sizeof(error)))
		elog_fatal("could not decrypt the archive: %s", error);
	p->key = &first_key;
}

/* The keys that open the first encrypted input also open this file. */
static void
write_encrypted_output(const char *path, const SnapFile *file)
{
	Bytes database = snapfile_database(file);
	Buf encrypted = {0};

	snapcipher_write(
		file->key,
		&(SnapSummary) {file->meta, file->state.kv_revision, database.len},
		database, &encrypted);
	snapfile_append_hash(&encrypted);
	write_output(path, buf_bytes(&encrypted));
	buf_free(&encrypted);
}

static void
write_output(const char *path, Bytes file)
{
	int rc =
		file_replace(dirname(strdupa(path)), basename(strdupa(path)), file);

	if (rc != 0)
		elog_fatal_errno(rc, "could not write \"%s\": %m", path);
}
