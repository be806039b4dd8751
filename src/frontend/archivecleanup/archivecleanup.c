/*
 * archivecleanup.c
 *    clav_archivecleanup: removes the files of an archive that a snapshot
 *    replaces.
 *
 * The whole snapshot is checked first, since it becomes the only copy of that
 * past.  The file with the snapshot's last entry stays, because a recovery
 * compares the two.  The oldest file goes first, so an interruption leaves no
 * gap.
 */
#include "server.h"

/* system */
#include <err.h>
#include <getopt.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "backup/snapcipher.h"
#include "raftworker/archive/archive.h"

#define EXIT_USAGE 2

static const struct option long_options[] = {
	{"dry-run", no_argument, NULL, 'n'},
	{"help", no_argument, NULL, 'h'},
	{"version", no_argument, NULL, 'V'},
	{NULL, 0, NULL, 0}};

static void read_snapshot(const char *path, SnapMeta *meta);
static void clean(const char *dir, const SnapMeta *meta, bool is_dry_run);
static bool is_of_other_release(const char *path);
static void print_help(void);

int
main(int argc, char **argv)
{
	bool is_dry_run = false;
	SnapMeta meta;
	int c;

	elog_set_process_name("clav_archivecleanup");
	guc_init_defaults();
	elog_set_format(LOG_FORMAT_CONSOLE);
	while ((c = getopt_long(argc, argv, "nhV", long_options, NULL)) == 'n')
		is_dry_run = true;
	if (c == 'h')
		print_help();
	else if (c == 'V')
		printf("clav_archivecleanup %s\n", CLAVIGER_VERSION);
	else if (c != -1 || optind != argc - 2)
		errx(EXIT_USAGE, "specify an archive directory and a snapshot file");
	else
	{
		read_snapshot(argv[optind + 1], &meta);
		clean(argv[optind], &meta, is_dry_run);
	}
	return EXIT_SUCCESS;
}

/* FATAL unless the snapshot is valid and has a timeline.  Needs no key. */
static void
read_snapshot(const char *path, SnapMeta *meta)
{
	SnapSummary summary;

	store_create_private();
	if (snapfile_read_summary(path, &summary))
		*meta = summary.meta;
	else
	{
		SnapFile *file = snapfile_open(path, false);

		*meta = file->meta;
		snapfile_close(file);
	}
	if (meta->timeline == 0)
		elog_fatal("snapshot \"%s\" is not from a member that was archiving",
				   path);
}

static void
clean(const char *dir, const SnapMeta *meta, bool is_dry_run)
{
	ArchiveList list = {0};
	uint32_t nremoved = 0;
	uint32_t nothers = 0;
	int rc = archive_list_add(&list, dir);

	if (rc != 0)
		elog_fatal_errno(rc, "could not read directory \"%s\": %m", dir);
	for (uint32_t i = 0; i < list.n; i++)
	{
		const ArchiveFile *file = &list.files[i];

		nothers += file->name.timeline != meta->timeline;
		if (file->name.timeline != meta->timeline ||
			file->name.last_index == 0 ||
			file->name.last_index >= meta->applied_index)
			continue;
		if (nremoved == 0 && is_of_other_release(file->path))
			break;
		if (is_dry_run)
			printf("%s\n", file->path);
		else if (unlink(file->path) != 0 && errno != ENOENT)
			elog_fatal("could not remove \"%s\": %m", file->path);
		nremoved++;
	}
	if (!is_dry_run)
		printf("removed %u of %u files of timeline " ARCHIVE_TIMELINE
			   "; %u files belong to "
			   "other timelines\n",
			   nremoved, list.n - nothers, meta->timeline, nothers);
	archive_list_free(&list);
}

/*
 * Warns if so.  It is no error, because clav_backup cleans the timelines of all
 * snapshots that it keeps, including those from before an upgrade.
 */
static bool
is_of_other_release(const char *path)
{
	Buf contents = {0};
	ArchiveReader reader;
	const char *problem = NULL;

	if (file_read(path, FILE_NO_LIMIT, &contents) == 0 &&
		!archive_reader_open(&reader, buf_bytes(&contents)))
		problem = archive_format_problem(&reader);
	if (problem != NULL)
		elog_write(LOG_LEVEL_WARNING, "No file of this timeline is removed.",
				   "Delete the files yourself when you no longer need them.",
				   "\"%s\" has archive format %" PRIu32 ", which is %s", path,
				   reader.format, problem);
	buf_free(&contents);
	return problem != NULL;
}

static void
print_help(void)
{
	printf(
		"clav_archivecleanup removes archive files that a snapshot has made unnecessary.\n"
		"\n"
		"usage: clav_archivecleanup DIR FILE [OPTION ...]\n"
		"\n"
		"  -n, --dry-run                   list the files without removing them\n"
		"  -h, --help    -V, --version\n"
		"\n"
		"DIR is the archive directory, and FILE is the oldest of a member's snapshots\n"
		"that you want to keep.  Only files in that snapshot's timeline are removed.\n"
		"The server does not have to be stopped.\n");
}
