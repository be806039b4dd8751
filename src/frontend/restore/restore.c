/*
 * restore.c
 *    clav_restore: makes a new data directory from a snapshot.
 *
 *  1. Check the whole file: hash, blocks, records.  The data of an etcd is
 *     converted to such a file first (frontend/common/etcdfile/import.c).
 *     With an archive, recover.c makes the file of the target first.
 *  2. A child process creates the directory as the server creates an empty one,
 *     and fills the tables.
 *  3. The child writes the marker of a data directory last.
 *
 * Nothing is written before the file was checked.  If the child fails, its
 * files are removed.  If both processes are killed, the directory remains
 * marked as an unfinished restore, and no server starts in it.
 *
 * The restored member belongs to a new cluster.  Its ids are computed from the
 * settings given here.  With several members the cluster's id also depends on
 * the snapshot.  Leases have the remaining time that the snapshot contains.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <err.h>
#include <fcntl.h>
#include <getopt.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* lib and utils */
#include "lib/foreign.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "common/dataformat.h"
#include "raftworker/worker.h"
#include "state/snapshot/snapcheck.h"

/* this program */
#include "../common/etcdfile/import.h"
#include "../common/snapinput.h"
#include "recover.h"
#include "trial.h"

#define EXIT_USAGE 2
/* records in one transaction */
#define TRANSACTION_RECORDS 4000

enum
{
	OPTION_NAME = 256,
	OPTION_INITIAL_CLUSTER,
	OPTION_INITIAL_CLUSTER_TOKEN,
	OPTION_PEER_URLS,
	OPTION_TRIAL,
	OPTION_BUMP_REVISION,
	OPTION_MARK_COMPACTED,
	OPTION_ARCHIVE,
	OPTION_TIMELINE,
	OPTION_TARGET_INDEX,
	OPTION_TARGET_REVISION,
	OPTION_TARGET_TIME,
	OPTION_OUTPUT,
	OPTION_SKIP_HASH_CHECK
};

typedef struct Options
{
	const char *file;
	const char *data_dir;
	int64_t bump_revision;
	bool is_trial;
	bool mark_compacted;
	bool skip_hash_check;
	Recovery recovery;
} Options;

static const struct option long_options[] = {
	{"data-dir", required_argument, NULL, 'D'},
	{"name", required_argument, NULL, OPTION_NAME},
	{"initial-cluster", required_argument, NULL, OPTION_INITIAL_CLUSTER},
	{"initial-cluster-token", required_argument, NULL,
	 OPTION_INITIAL_CLUSTER_TOKEN},
	{"initial-advertise-peer-urls", required_argument, NULL, OPTION_PEER_URLS},
	{"trial", no_argument, NULL, OPTION_TRIAL},
	{"bump-revision", required_argument, NULL, OPTION_BUMP_REVISION},
	{"mark-compacted", no_argument, NULL, OPTION_MARK_COMPACTED},
	{"skip-hash-check", no_argument, NULL, OPTION_SKIP_HASH_CHECK},
	{"archive", required_argument, NULL, OPTION_ARCHIVE},
	{"timeline", required_argument, NULL, OPTION_TIMELINE},
	{"target-index", required_argument, NULL, OPTION_TARGET_INDEX},
	{"target-revision", required_argument, NULL, OPTION_TARGET_REVISION},
	{"target-time", required_argument, NULL, OPTION_TARGET_TIME},
	{"output", required_argument, NULL, OPTION_OUTPUT},
	{"help", no_argument, NULL, 'h'},
	{"version", no_argument, NULL, 'V'},
	{NULL, 0, NULL, 0}};

static void read_options(int argc, char **argv, Options *options);
static bool read_recovery_option(int option, Recovery *recovery);
static void check_destination(const Options *options);
static void set_setting(const char *name, const char *value);
static void check_file(const Options *options, Bytes file, SnapMeta *meta,
					   uint64_t counts[8]);
static bool take_directory(const char *path);
static bool restore_in_child(const Options *options, Bytes file,
							 const SnapMeta *meta);
static void restore(const Options *options, Bytes file, const SnapMeta *meta);
static int fill(void *arg, const TableOps *ops, TableEnv *env);
static int fill_trial(void *arg, const TableOps *ops, TableEnv *env);
static void remove_contents(int parent, const char *name);
static void print_help(FILE *out);

int
main(int argc, char **argv)
{
	Options options = {0};
	uint64_t counts[8] = {0};
	SnapMeta meta;
	Bytes file;
	bool is_new;

	elog_set_process_name("clav_restore");
	umask(0077);
	guc_init_defaults();
	elog_set_format(LOG_FORMAT_CONSOLE);
	read_options(argc, argv, &options);
	snapinput_open_store();
	file = import_map(options.file, options.skip_hash_check);
	if (options.recovery.has_archive)
		file = recover_run(&options.recovery, options.file, file,
						   options.skip_hash_check);
	if (options.data_dir == NULL)
		return EXIT_SUCCESS;
	check_file(&options, file, &meta, counts);
	is_new = take_directory(options.data_dir);
	if (!restore_in_child(&options, file, &meta))
	{
		remove_contents(AT_FDCWD, options.data_dir);
		if (is_new)
			(void) rmdir(options.data_dir);
		elog_error("nothing was restored; what had been made is removed");
		return EXIT_FAILURE;
	}
	printf("restored revision %" PRId64 " into %s: %" PRIu64 " versions of "
		   "keys, %" PRIu64 " leases, %" PRIu64 " users, %" PRIu64 " roles\n",
		   meta.revision + options.bump_revision, options.data_dir,
		   counts[SNAP_KEYS], counts[SNAP_LEASES], counts[SNAP_USERS],
		   counts[SNAP_ROLES]);
	return EXIT_SUCCESS;
}

/* ---- options ---- */

/* Exits after --help, --version and a mistake. */
static void
read_options(int argc, char **argv, Options *options)
{
	char *end;
	int c;

	while ((c = getopt_long(argc, argv, "D:hV", long_options, NULL)) != -1)
	{
		switch (c)
		{
			case 'D':
				options->data_dir = optarg;
				break;
			case OPTION_NAME:
				set_setting("name", optarg);
				break;
			case OPTION_INITIAL_CLUSTER:
				set_setting("initial_cluster", optarg);
				break;
			case OPTION_INITIAL_CLUSTER_TOKEN:
				set_setting("initial_cluster_token", optarg);
				break;
			case OPTION_PEER_URLS:
				set_setting("initial_advertise_peer_urls", optarg);
				break;
			case OPTION_BUMP_REVISION:
				errno = 0;
				options->bump_revision = strtoll(optarg, &end, 10);
				if (errno != 0 || end == optarg || *end != '\0' ||
					options->bump_revision < 1)
					errx(EXIT_USAGE,
						 "--bump-revision: \"%s\" is not a number of revisions",
						 optarg);
				break;
			case OPTION_TRIAL:
				options->is_trial = true;
				break;
			case OPTION_MARK_COMPACTED:
				options->mark_compacted = true;
				break;
			case OPTION_SKIP_HASH_CHECK:
				options->skip_hash_check = true;
				break;
			case 'h':
				print_help(stdout);
				exit(EXIT_SUCCESS);
			case 'V':
				printf("clav_restore %s\n", CLAVIGER_VERSION);
				exit(EXIT_SUCCESS);
			default:
				if (!read_recovery_option(c, &options->recovery))
					exit(EXIT_USAGE);
		}
	}
	if (optind != argc - 1)
		errx(EXIT_USAGE, "give the name of one snapshot file");
	options->file = argv[optind];
	check_destination(options);

	/*
	 * As in etcd, both or none.  With only one of them, a client could mistake
	 * old data for newer data than it has seen.
	 */
	if (options->mark_compacted != (options->bump_revision > 0))
		errx(EXIT_USAGE, "--bump-revision and --mark-compacted go together");
}

/* False if the option is not about recovery. */
static bool
read_recovery_option(int option, Recovery *recovery)
{
	const char *problem = NULL;

	if (option == OPTION_ARCHIVE)
		problem = recover_add_archive(recovery, optarg);
	else if (option == OPTION_TIMELINE)
		problem = recover_add_timeline(recovery, optarg);
	else if (option == OPTION_TARGET_INDEX)
		problem = recover_set_target(recovery, TARGET_INDEX, optarg);
	else if (option == OPTION_TARGET_REVISION)
		problem = recover_set_target(recovery, TARGET_REVISION, optarg);
	else if (option == OPTION_TARGET_TIME)
		problem = recover_set_target(recovery, TARGET_TIME, optarg);
	else if (option == OPTION_OUTPUT)
		recovery->output = optarg;
	else
		return false;
	if (problem != NULL)
		errx(EXIT_USAGE, "\"%s\": %s", optarg, problem);
	return true;
}

/* The result is a data directory, or the output file of a recovery. */
static void
check_destination(const Options *options)
{
	const char *problem = recover_check_options(&options->recovery);

	if (problem != NULL)
		errx(EXIT_USAGE, "%s", problem);
	if (options->recovery.output != NULL)
	{
		if (options->data_dir != NULL || options->bump_revision > 0 ||
			options->is_trial)
			errx(
				EXIT_USAGE,
				"--output goes without --data-dir, --bump-revision and --trial");
	}
	else if (options->data_dir == NULL || options->data_dir[0] == '\0')
		errx(EXIT_USAGE, "give the new data directory with --data-dir");
}

static void
set_setting(const char *name, const char *value)
{
	char error[1024];

	if (!guc_set(name, value, error, sizeof(error)))
		errx(EXIT_USAGE, "%s", error);
}

/* ---- before anything is written ---- */

/* FATAL unless the whole snapshot is valid and its revision can be bumped. */
static void
check_file(const Options *options, Bytes file, SnapMeta *meta,
		   uint64_t counts[8])
{
	snapinput_check(options->file, file, meta, counts);
	if (!options->skip_hash_check)
		snapinput_check_hash(options->file, file);
	/* a snapshot of the first format has no record that would be refused */
	dataformat_require(store_draft()->format, "the snapshot");
	if (options->bump_revision > INT64_MAX - meta->revision)
		elog_fatal("revision %" PRId64 " cannot be moved on by %" PRId64,
				   meta->revision, options->bump_revision);
}

/*
 * Create the directory, or check that it is empty.  Returns true if it was
 * created.
 */
static bool
take_directory(const char *path)
{
	DIR *dir;
	struct dirent *e;

	if (datadir_create(path))
		return true;
	if (foreign_to_root(path))
		elog_fatal_hint("A server of that user could not read root's files.",
						"Run clav_restore as that user, with runuser -u.",
						"directory \"%s\" belongs to another user", path);
	dir = opendir(path);
	if (dir == NULL)
		elog_fatal_hint(NULL, elog_errno_hint(errno),
						"could not open directory \"%s\": %s", path,
						strerror(errno));
	while ((e = readdir(dir)) != NULL)
	{
		if (!datadir_ignores(e->d_name))
			elog_fatal_hint(NULL,
							"Name a new or empty directory with "
							"--data-dir.",
							"directory \"%s\" is not empty (it "
							"holds \"%s\")",
							path, e->d_name);
	}
	closedir(dir);
	return false;
}

/* ---- writing ---- */

/*
 * Restore in a child process, because a failure ends the process with a
 * message.  Returns true if it succeeded.
 */
static bool
restore_in_child(const Options *options, Bytes file, const SnapMeta *meta)
{
	pid_t pid = fork();
	int status;

	if (pid < 0)
		elog_fatal("could not fork: %s", strerror(errno));
	if (pid == 0)
	{
		restore(options, file, meta);
		_exit(EXIT_SUCCESS);
	}
	if (waitpid(pid, &status, 0) != pid)
		return false;
	if (WIFSIGNALED(status))
		elog_error("restoring was ended by signal %d", WTERMSIG(status));
	return WIFEXITED(status) && WEXITSTATUS(status) == EXIT_SUCCESS;
}

static void
restore(const Options *options, Bytes file, const SnapMeta *meta)
{
	RaftInitialState first = {
		.kv_revision = meta->revision + options->bump_revision,
		.compacted_revision = meta->compacted_revision,
		/* check_file() has loaded the format; 0 would mean the newest */
		.format = store_draft()->format,
		.fill = options->is_trial ? fill_trial : fill,
		.arg = &file,
	};
	Buf origin;

	if (options->mark_compacted)
		first.compacted_revision = first.kv_revision;
	buf_init(&origin, NULL);
	/* computed, because the file's own may be wrong with --skip-hash-check */
	snapinput_hash(file, buf_reserve(&origin, SNAPFILE_HASH_BYTES));
	origin.len = SNAPFILE_HASH_BYTES;
	buf_put_u64(&origin, (uint64_t) first.kv_revision);
	buf_put_u64(&origin, (uint64_t) first.compacted_revision);
	if (options->is_trial)
		buf_put_u64(&origin, TRIAL_MARK_LEASE);
	first.origin = buf_bytes(&origin);
	datadir_lock(options->data_dir);
	bootstrap_restore(options->data_dir, &first);
	buf_free(&origin);
}

/* Write all records into the tables.  Returns 0 or an errno. */
static int
fill(void *arg, const TableOps *ops, TableEnv *env)
{
	const Bytes *file = arg;
	SnapReader reader;
	SnapRecord record;
	uint64_t n = 0;
	int rc = 0;

	/* the file was checked before, but it may have changed since */
	if (!snapreader_open(&reader, *file))
		return EIO;
	while (rc == 0 && snapreader_next(&reader, &record))
	{
		if (n % TRANSACTION_RECORDS == 0 &&
			((n > 0 && (rc = ops->commit(env)) != 0) ||
			 (rc = ops->txn_begin(env)) != 0))
			return rc;
		rc = ops->put(env, snapshot_table_id(record.table), record.key,
					  record.value);
		n++;
	}
	if (rc == 0 && reader.error != NULL)
		rc = EIO;
	return rc != 0 || n == 0 ? rc : ops->commit(env);
}

static int
fill_trial(void *arg, const TableOps *ops, TableEnv *env)
{
	int rc = fill(arg, ops, env);

	return rc != 0 ? rc : trial_write_leases(*(const Bytes *) arg, ops, env);
}

/*
 * Remove the files that the child has made in an empty directory, two levels
 * deep.  Files that belong to the volume stay (datadir_ignores()).
 */
static void
remove_contents(int parent, const char *name)
{
	int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);
	struct dirent *e;

	if (dir == NULL)
	{
		elog_error("could not clear directory \"%s\": %s", name,
				   strerror(errno));
		return;
	}
	while ((e = readdir(dir)) != NULL)
	{
		if (datadir_ignores(e->d_name))
			continue;
		if (unlinkat(dirfd(dir), e->d_name, 0) == 0)
			continue;
		if (errno == EISDIR)
			remove_contents(dirfd(dir), e->d_name);
		if (unlinkat(dirfd(dir), e->d_name, AT_REMOVEDIR) != 0)
			elog_error("could not remove \"%s\": %s", e->d_name,
					   strerror(errno));
	}
	closedir(dir);
}

static void
print_help(FILE *out)
{
	fprintf(
		out,
		"clav_restore makes a new data directory from a snapshot.\n"
		"\n"
		"usage: clav_restore FILE --data-dir DIR [OPTION ...]\n"
		"\n"
		"  -D, --data-dir DIR              new or empty directory\n"
		"  --name NAME                     name of the member (default)\n"
		"  --initial-advertise-peer-urls URLS\n"
		"                                  peer URLs of the member\n"
		"  --initial-cluster NAME=URL,...  all members of the new cluster\n"
		"  --initial-cluster-token TOKEN   another one makes other ids\n"
		"  --trial                         for clav_follow: leases do not expire\n"
		"  --bump-revision N               go on N revisions further on\n"
		"  --mark-compacted                and end watches on what was "
		"before\n"
		"  --skip-hash-check               take a file whose SHA-256 does "
		"not match\n"
		"  --archive DIR                   replay this archive on top of FILE; repeatable\n"
		"  --target-revision N             stop at this revision, not at the end\n"
		"  --target-index N                stop after this entry of the log\n"
		"  --target-time TIME              stop at this time, such as 2026-12-25T14:30:00Z\n"
		"  --timeline ID                   also use the files of another member; repeatable\n"
		"  --output FILE                   recover into a snapshot file instead of DIR\n"
		"  -h, --help    -V, --version\n"
		"\n"
		"FILE is a snapshot of Claviger or of etcd 3.4 to 3.7, or the data\n"
		"directory of an etcd that was stopped cleanly.\n"
		"\n"
		"Restore each member from the same file, with the same list, token\n"
		"and revision options.  Give the server the same name.\n");
}
