/*
 * restore.c
 *    clav_restore: fills a data directory from a snapshot.
 *
 *  1. Check the whole file: hash, pages, records.  With an archive, recover.c
 *     then makes the file of the target.
 *  2. A child process makes a data directory in a subdirectory of the target,
 *     as the server makes an empty one, and fills the tables.
 *  3. That data takes the place of the target's own (target.c).
 *
 * Nothing is written before the file was checked.  If the child fails, its
 * files are removed.  If both processes are killed, the directory remains
 * marked as an unfinished restore, and no server starts in it.
 *
 * The restored member belongs to a new cluster.  Its ids are computed from the
 * settings in the directory and from the options.  With several members the
 * cluster's id also depends on the snapshot.  Leases have the remaining time
 * that the snapshot contains.
 */
#include "server.h"

/* system */
#include <err.h>
#include <getopt.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/encrypt.h"
#include "raftworker/worker.h"
#include "storage/encryption/keywrap.h"

/* this program */
#include "../common/keyoptions.h"
#include "../common/snapinput.h"
#include "recover.h"
#include "target.h"
#include "trial.h"

#define EXIT_USAGE 2

enum
{
	OPTION_NAME = 256,
	OPTION_INITIAL_CLUSTER,
	OPTION_INITIAL_CLUSTER_TOKEN,
	OPTION_PEER_URLS,
	OPTION_REPLACE,
	OPTION_TRIAL,
	OPTION_BUMP_REVISION,
	OPTION_MARK_COMPACTED,
	OPTION_ARCHIVE,
	OPTION_TIMELINE,
	OPTION_TARGET_INDEX,
	OPTION_TARGET_REVISION,
	OPTION_TARGET_TIME,
	OPTION_OUTPUT,
	OPTION_SKIP_HASH_CHECK,
	OPTION_NO_ENCRYPTION
};

/* what the options from OPTION_NAME on set */
static const char *const member_settings[] = {"name", "initial_cluster",
											  "initial_cluster_token",
											  "initial_advertise_peer_urls"};

typedef struct Options
{
	const char *file;
	const char *data_dir;
	int64_t bump_revision;
	const char *settings[lengthof(member_settings)]; /* NULL: not given */
	bool replaces;
	bool is_trial;
	bool mark_compacted;
	bool skip_hash_check;
	bool no_encryption;
	Recovery recovery;
} Options;

static const struct option long_options[] = {
	{"data-dir", required_argument, NULL, 'D'},
	{"name", required_argument, NULL, OPTION_NAME},
	{"initial-cluster", required_argument, NULL, OPTION_INITIAL_CLUSTER},
	{"initial-cluster-token", required_argument, NULL,
	 OPTION_INITIAL_CLUSTER_TOKEN},
	{"initial-advertise-peer-urls", required_argument, NULL, OPTION_PEER_URLS},
	{"replace", optional_argument, NULL, OPTION_REPLACE},
	{"trial", optional_argument, NULL, OPTION_TRIAL},
	{"bump-revision", required_argument, NULL, OPTION_BUMP_REVISION},
	{"mark-compacted", optional_argument, NULL, OPTION_MARK_COMPACTED},
	{"skip-hash-check", optional_argument, NULL, OPTION_SKIP_HASH_CHECK},
	{"archive", required_argument, NULL, OPTION_ARCHIVE},
	{"timeline", required_argument, NULL, OPTION_TIMELINE},
	{"target-index", required_argument, NULL, OPTION_TARGET_INDEX},
	{"target-revision", required_argument, NULL, OPTION_TARGET_REVISION},
	{"target-time", required_argument, NULL, OPTION_TARGET_TIME},
	{"output", required_argument, NULL, OPTION_OUTPUT},
	{"no-encryption", optional_argument, NULL, OPTION_NO_ENCRYPTION},
	KEYOPTIONS_LONG,
	{"help", no_argument, NULL, 'h'},
	{"version", no_argument, NULL, 'V'},
	{NULL, 0, NULL, 0}};

static void read_options(int argc, char **argv, Options *options);
static bool read_boolean(const char *text);
static bool read_recovery_option(int option, Recovery *recovery);
static void check_destination(const Options *options);
static void read_settings(const Options *options);
static void load_keys(void);
static void check_encryption(const Options *options, const SnapFile *file);
static void bump_revision(SnapFile *file, int64_t nrevisions);
static bool restore_in_child(SnapFile *file, const char *work_dir);
static void print_result(const Options *options, const SnapFile *file);
static void print_help(FILE *out);

int
main(int argc, char **argv)
{
	Options options = {0};
	SnapFile *file;
	char work_dir[PATH_MAX];
	const char *old_dir;

	elog_set_process_name("clav_restore");
	umask(0077);
	guc_init_defaults();
	elog_set_format(LOG_FORMAT_CONSOLE);
	read_options(argc, argv, &options);
	if (options.data_dir != NULL)
		target_check(options.data_dir, options.replaces);
	read_settings(&options);
	check_destination(&options);
	load_keys();
	store_create_private();
	file = snapinput_open(options.file, options.skip_hash_check);
	if (file->key == NULL && keywrap_has_keys())
		elog_warning("\"%s\" is not encrypted, so no key proves its origin",
					 options.file);
	if (options.recovery.has_archive)
		file = recover_run(&options.recovery, file);
	check_encryption(&options, file);
	if (options.data_dir == NULL)
	{
		snapfile_close(file);
		return EXIT_SUCCESS;
	}
	if (options.bump_revision > 0)
		bump_revision(file, options.bump_revision);
	if (options.is_trial)
		trial_replace_leases(&file->state);
	if (options.no_encryption)
		keywrap_forget_keys();
	target_begin(options.data_dir, options.replaces, work_dir);
	if (!restore_in_child(file, work_dir))
	{
		target_abandon();
		elog_error("nothing was restored; what had been made is removed");
		return EXIT_FAILURE;
	}
	old_dir = target_commit();
	print_result(&options, file);
	if (old_dir != NULL)
		printf("the former data is in %s; remove it when you need it no more\n",
			   old_dir);
	snapfile_close(file);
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
			case OPTION_INITIAL_CLUSTER:
			case OPTION_INITIAL_CLUSTER_TOKEN:
			case OPTION_PEER_URLS:
				options->settings[c - OPTION_NAME] = optarg;
				break;
			case OPTION_REPLACE:
				options->replaces = read_boolean(optarg);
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
				options->is_trial = read_boolean(optarg);
				break;
			case OPTION_MARK_COMPACTED:
				options->mark_compacted = read_boolean(optarg);
				break;
			case OPTION_SKIP_HASH_CHECK:
				options->skip_hash_check = read_boolean(optarg);
				break;
			case OPTION_NO_ENCRYPTION:
				options->no_encryption = read_boolean(optarg);
				break;
			case 'h':
				print_help(stdout);
				exit(EXIT_SUCCESS);
			case 'V':
				printf("clav_restore %s\n", CLAVIGER_VERSION);
				exit(EXIT_SUCCESS);
			default:
				if (!keyoptions_take(c, optarg) &&
					!read_recovery_option(c, &options->recovery))
					exit(EXIT_USAGE);
		}
	}
	if (optind != argc - 1)
		errx(EXIT_USAGE, "give the name of one snapshot file");
	options->file = argv[optind];

	/*
	 * As in etcd, both or none.  With only one of them, a client could mistake
	 * old data for newer data than it has seen.
	 */
	if (options->mark_compacted != (options->bump_revision > 0))
		errx(EXIT_USAGE, "--bump-revision and --mark-compacted go together");
}

/* As with etcdutl, --option means --option=true; text is NULL then. */
static bool
read_boolean(const char *text)
{
	bool value = true;

	if (text != NULL && !guc_parse_bool(text, &value))
		errx(EXIT_USAGE, "\"%s\" is neither true nor false", text);
	return value;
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
			options->is_trial || options->replaces || options->no_encryption)
			errx(
				EXIT_USAGE,
				"--output goes without --data-dir, --bump-revision, --replace, --trial and --no-encryption");
	}
	else if (options->data_dir == NULL || options->data_dir[0] == '\0')
		errx(EXIT_USAGE, "give the new data directory with --data-dir");
}

/*
 * Read the directory's settings as its server will, if it has a file of them.
 * The options are stronger.
 */
static void
read_settings(const Options *options)
{
	char *args[] = {(char *) "clav_restore", (char *) "--data-dir",
					(char *) options->data_dir};
	GucCommand command;
	char error[1024];

	if (options->data_dir != NULL &&
		datadir_has(options->data_dir, SETTINGS_FILE))
	{
		if (!guc_load(lengthof(args), args, &command, error, sizeof(error)))
			errx(EXIT_FAILURE, "%s", error);
		/* these two are meant for the server */
		(void) guc_set("log_level", "info", error, sizeof(error));
		(void) guc_set("log_format", "console", error, sizeof(error));
	}
	for (size_t i = 0; i < lengthof(member_settings); i++)
	{
		if (options->settings[i] != NULL &&
			!guc_set(member_settings[i], options->settings[i], error,
					 sizeof(error)))
			errx(EXIT_USAGE, "%s", error);
	}
}

/* The master key that comes first encrypts the new directory. */
static void
load_keys(void)
{
	char error[PATH_MAX + 256];

	if (!encrypt_load_keys(error, sizeof(error)))
		elog_fatal_hint(
			NULL,
			"The server's settings name this key.  If it is lost, put a new one in its place.",
			"%s", error);
	keyoptions_load();
}

/* Data loses its encryption only on request. */
static void
check_encryption(const Options *options, const SnapFile *file)
{
	if (file->key != NULL && options->data_dir != NULL &&
		!keywrap_has_master_key() && !options->no_encryption)
		elog_fatal_hint(NULL,
						"Give a new one with another --encryption-key-file, or "
						"use --no-encryption.",
						"there is no master key for the new data directory");
}

/* ---- restoring ---- */

/* The file then is what etcd's tools make of it with the same options. */
static void
bump_revision(SnapFile *file, int64_t nrevisions)
{
	StoreVersion *state = &file->state;

	if (nrevisions > SNAPFILE_MAX_NUMBER / 2 - state->kv_revision)
		elog_fatal("revision %" PRId64 " cannot be moved on by %" PRId64,
				   state->kv_revision, nrevisions);
	state->kv_revision += nrevisions;
	state->compacted_revision = state->kv_revision;
	file->meta = (SnapMeta) {0};
}

/*
 * Restore in a child process, because a failure ends the process with a
 * message.  Returns true if it succeeded.
 */
static bool
restore_in_child(SnapFile *file, const char *work_dir)
{
	pid_t pid = fork();
	int status;

	if (pid < 0)
		elog_fatal("could not fork: %s", strerror(errno));
	if (pid == 0)
	{
		bootstrap_restore(work_dir, file);
		_exit(EXIT_SUCCESS);
	}
	if (waitpid(pid, &status, 0) != pid)
		return false;
	if (WIFSIGNALED(status))
		elog_error("restoring was ended by signal %d", WTERMSIG(status));
	return WIFEXITED(status) && WEXITSTATUS(status) == EXIT_SUCCESS;
}

static void
print_result(const Options *options, const SnapFile *file)
{
	const StoreVersion *state = &file->state;

	printf("restored revision %" PRId64 " into %s: %" PRIu64 " versions of "
		   "keys, %" PRIu64 " leases, %" PRIu64 " users, %" PRIu64 " roles\n",
		   state->kv_revision, options->data_dir, file->nversions,
		   state->leases.nitems, state->users.nitems, state->roles.nitems);
	if (keywrap_has_master_key())
		printf("the data is encrypted\n");
	if (guc_initial_cluster[0] != '\0')
		printf("this is the member %s of %s\n", guc_name, guc_initial_cluster);
	else if (guc_discovery_srv[0] != '\0')
		printf("the SRV records of %s list the members\n", guc_discovery_srv);
	else
		printf("this is the only member of its cluster\n");
	if (bootstrap_names_other_members() &&
		options->settings[OPTION_INITIAL_CLUSTER - OPTION_NAME] == NULL)
		printf(
			"if the members have changed since that list was written, restore again with --initial-cluster\n");
}

static void
print_help(FILE *out)
{
	fprintf(
		out,
		"clav_restore fills a data directory from a snapshot.\n"
		"\n"
		"usage: clav_restore FILE --data-dir DIR [OPTION ...]\n"
		"\n"
		"  -D, --data-dir DIR              new, empty, or prepared by clav_ctl init\n"
		"  --replace                       DIR has data: move that to DIR/before-restore.N\n"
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
		"  --output FILE                   recover into a snapshot file instead of DIR\n" KEYOPTIONS_HELP
		"  --no-encryption                 do not encrypt DIR with the first master key\n"
		"  -h, --help    -V, --version\n"
		"\n"
		"An option without a value also takes =true and =false.\n"
		"\n"
		"FILE is a snapshot of Claviger or of etcd 3.4 to 3.7, or the data\n"
		"directory of an etcd that was stopped cleanly.\n"
		"\n"
		"Name, URLs, list and token come from DIR/claviger.conf, unless they are\n"
		"given here.  Restore each member from the same file, with the same\n"
		"list, token and revision options.\n");
}
