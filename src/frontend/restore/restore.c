/*
 * restore.c
 *    clav_restore: fills a data directory from a snapshot.
 *
 *  1. Check the whole file: hash, pages, records.  With an archive, recover.c
 *     then makes the file of the target.
 *  2. Make a data directory in a subdirectory of the target,
 *     as the server makes an empty one, and fill the tables.
 *  3. That data takes the place of the target's own (target.c).
 *
 * Steps 1 and 2 parse the backup, so they run in a confined child.  The parent
 * prepares the target between them, and does step 3.
 *
 * Nothing is written before the file was checked.  If the child fails, its
 * files are removed.  If both processes are killed, the directory remains
 * marked as an unfinished restore, and no server starts in it.
 *
 * The restored member belongs to a new cluster.  Its ids are computed from the
 * settings in the directory and from the options.  With several members the
 * cluster's id also depends on the snapshot.  Leases have the remaining time
 * that the snapshot contains.
 *
 * With --prefix, there is no data directory.  The confined child reads the
 * backup and passes on its keys (keystream.c), and the parent writes them into
 * a running cluster (online.c).
 */
#include "server.h"

/* system */
#include <err.h>
#include <fcntl.h>
#include <getopt.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "common/logop.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/encrypt.h"
#include "raftworker/sandbox.h"
#include "raftworker/worker.h"
#include "storage/encryption/keywrap.h"

/* this program */
#include "../common/configdir.h"
#include "../common/keyoptions.h"
#include "../common/snapinput.h"
#include "online.h"
#include "recover.h"
#include "replay.h"
#include "target.h"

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
	OPTION_NO_ENCRYPTION,
	OPTION_PREFIX,
	OPTION_LOGIN_FILE,
	OPTION_CACERT,
	OPTION_CERT,
	OPTION_KEY,
	OPTION_DRY_RUN,
	OPTION_EXACT,
	OPTION_IF_REVISION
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

	/* for a running cluster */
	bool is_online; /* any of these options was given */
	const char *prefix;
	const char *login_file;
	OnlineOptions online;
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
	{"prefix", required_argument, NULL, OPTION_PREFIX},
	{"endpoint", required_argument, NULL, 'e'},
	{"user", required_argument, NULL, 'u'},
	{"login", required_argument, NULL, OPTION_LOGIN_FILE},
	{"cacert", required_argument, NULL, OPTION_CACERT},
	{"cert", required_argument, NULL, OPTION_CERT},
	{"key", required_argument, NULL, OPTION_KEY},
	{"dry-run", optional_argument, NULL, OPTION_DRY_RUN},
	{"exact", optional_argument, NULL, OPTION_EXACT},
	{"if-revision", required_argument, NULL, OPTION_IF_REVISION},
	KEYOPTIONS_LONG,
	{"help", no_argument, NULL, 'h'},
	{"version", no_argument, NULL, 'V'},
	{NULL, 0, NULL, 0}};

static void read_options(int argc, char **argv, Options *options);
static bool read_boolean(const char *text);
static bool read_recovery_option(int option, Recovery *recovery);
static bool read_online_option(int option, Options *options);
static void check_online_options(const Options *options);
static void check_destination(const Options *options);
static void read_config_dir(Options *options);
static void read_settings(const Options *options);
static void load_keys(void);
static void check_encryption(const Options *options, const SnapFile *file);
static void set_following(StoreVersion *state, bool is_trial);
static void bump_revision(SnapFile *file, int64_t nrevisions);
static int enter_sandbox(const Options *options, char *work_dir);
static const PathList *list_inputs(const Options *options);
static int supervise(const Options *options, pid_t pid, int channel);
static bool take_turns(int channel);
static void print_result(const Options *options, const SnapFile *file);
static int restore_prefix(Options *options);
static void send_prefix(Options *options, const KeyRange *keys, FILE *out);
static void print_help(FILE *out);

int
main(int argc, char **argv)
{
	Options options = {0};
	SnapFile *file;
	char work_dir[PATH_MAX];
	int channel;

	elog_set_process_name("clav_restore");
	umask(0077);
	guc_init_defaults();
	elog_set_format(LOG_FORMAT_CONSOLE);
	read_options(argc, argv, &options);
	if (options.is_online)
		return restore_prefix(&options);
	if (configdir_file() != NULL)
		read_config_dir(&options);
	if (options.data_dir != NULL)
		target_check(options.data_dir, options.replaces);
	read_settings(&options);
	check_destination(&options);
	load_keys();
	if (options.data_dir != NULL)
		target_check_trust(options.data_dir);
	channel = enter_sandbox(&options, work_dir);
	store_create_private();
	file = snapinput_open(options.file, options.skip_hash_check);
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
	set_following(&file->state, options.is_trial);
	if (options.no_encryption)
		keywrap_forget_keys();
	if (!take_turns(channel))
		return EXIT_FAILURE;
	bootstrap_restore(work_dir, file);
	if (!take_turns(channel))
		return EXIT_FAILURE;
	print_result(&options, file);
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

	while ((c = getopt_long(argc, argv, "C:D:e:u:hV", long_options, NULL)) !=
		   -1)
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
					!read_online_option(c, options) &&
					!read_recovery_option(c, &options->recovery))
					exit(EXIT_USAGE);
		}
	}
	if (optind != argc - 1)
		errx(EXIT_USAGE, "specify exactly one snapshot file");
	options->file = argv[optind];

	/*
	 * As in etcd, both or none.  With only one of them, a client could mistake
	 * old data for newer data than it has seen.
	 */
	if (options->mark_compacted != (options->bump_revision > 0))
		errx(EXIT_USAGE,
			 "--bump-revision and --mark-compacted must be used together");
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

/* False if the option is not about a running cluster. */
static bool
read_online_option(int option, Options *options)
{
	OnlineOptions *online = &options->online;
	char *end;

	if (option == OPTION_PREFIX)
		options->prefix = optarg;
	else if (option == 'e')
		online->remote.endpoint = optarg;
	else if (option == 'u')
		online->remote.user = secret_take_argument(optarg, ':');
	else if (option == OPTION_LOGIN_FILE)
		options->login_file = optarg;
	else if (option == OPTION_CACERT)
		online->remote.ca_file = optarg;
	else if (option == OPTION_CERT)
		online->remote.cert_file = optarg;
	else if (option == OPTION_KEY)
		online->remote.key_file = optarg;
	else if (option == OPTION_DRY_RUN)
		online->is_dry_run = read_boolean(optarg);
	else if (option == OPTION_EXACT)
		online->is_exact = read_boolean(optarg);
	else if (option == OPTION_IF_REVISION)
	{
		errno = 0;
		online->last_rev = strtoll(optarg, &end, 10);
		if (errno != 0 || *end != '\0' || online->last_rev < 1)
			errx(EXIT_USAGE, "--if-revision: \"%s\" is not a revision", optarg);
	}
	else
		return false;
	options->is_online = options->recovery.is_for_prefix = true;
	return true;
}

/* Exit unless the options describe a restore into a running cluster. */
static void
check_online_options(const Options *options)
{
	const RemoteOptions *remote = &options->online.remote;
	const char *problem = recover_check_options(&options->recovery);
	bool is_offline = options->data_dir != NULL ||
					  options->recovery.output != NULL ||
					  options->bump_revision > 0 || options->is_trial ||
					  options->replaces || options->no_encryption;

	for (size_t i = 0; i < lengthof(member_settings); i++)
		is_offline |= options->settings[i] != NULL;
	if (is_offline)
		errx(
			EXIT_USAGE,
			"options for a running cluster cannot be combined with --output or options for a data directory");
	/* an unset shell variable must not select all keys */
	if (options->prefix == NULL || options->prefix[0] == '\0' ||
		remote->endpoint == NULL)
		errx(EXIT_USAGE, "specify --endpoint and a non-empty --prefix");
	if ((remote->cert_file == NULL) != (remote->key_file == NULL))
		errx(EXIT_USAGE, "--cert and --key must be used together");
	if (remote->user != NULL && options->login_file != NULL)
		errx(EXIT_USAGE, "specify only one of --user and --login");
	if (options->online.last_rev > 0 && !options->online.is_exact)
		errx(EXIT_USAGE, "--if-revision requires --exact");
	if (problem != NULL)
		errx(EXIT_USAGE, "%s", problem);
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
				"--output cannot be used with --data-dir, --bump-revision, --replace, --trial or --no-encryption");
	}
	else if (options->data_dir == NULL || options->data_dir[0] == '\0')
		errx(EXIT_USAGE, "specify the new data directory with --data-dir");
}

/* Read the settings of -C, which name the target unless an option does. */
static void
read_config_dir(Options *options)
{
	configdir_load(options->data_dir, keyoptions_are_given(), EXIT_FAILURE);
	if (options->recovery.output == NULL)
		options->data_dir = guc_data_dir;
}

/*
 * Without -C, read the directory's settings as its server will, if it has a
 * file of them, and fail if they are elsewhere.  The options are stronger.
 */
static void
read_settings(const Options *options)
{
	char *args[] = {(char *) "clav_restore", (char *) "--data-dir",
					(char *) options->data_dir};
	GucCommand command;
	char error[1024];

	if (configdir_file() == NULL && options->data_dir != NULL &&
		(datadir_has(options->data_dir, SETTINGS_FILE) ||
		 datadir_has(options->data_dir, EXTERNAL_FILE)))
	{
		/* this refuses the file if any key is involved */
		configdir_load(options->data_dir, keyoptions_are_given(), EXIT_FAILURE);
		if (!guc_load(lengthof(args), args, &command, error, sizeof(error)))
			errx(EXIT_FAILURE, "%s", error);
	}
	/* these two are meant for the server */
	(void) guc_set("log_level", "info", error, sizeof(error));
	(void) guc_set("log_format", "console", error, sizeof(error));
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
	if (options->data_dir != NULL &&
		(file->key != NULL || datadir_has(options->data_dir, KEYRING_FILE)) &&
		!keywrap_has_master_key() && !options->no_encryption)
		elog_fatal_hint(
			NULL,
			"Specify -C DIR or --encryption-key-file, or use --no-encryption.",
			"there is no master key for the new data directory");
	if (keyoptions_allow_unauthenticated() && !keywrap_has_keys() &&
		!options->no_encryption)
		elog_write(
			LOG_LEVEL_WARNING, NULL, "For an encrypted server, specify -C DIR.",
			"--allow-unauthenticated was given without a key; the result is not encrypted");
}

/* ---- restoring ---- */

/* The file then is what etcd's tools make of it with the same options. */
static void
bump_revision(SnapFile *file, int64_t nrevisions)
{
	StoreVersion *state = &file->state;

	if (nrevisions > SNAPFILE_MAX_NUMBER / 2 - state->kv_revision)
		elog_fatal("revision %" PRId64 " cannot be advanced by %" PRId64,
				   state->kv_revision, nrevisions);
	state->kv_revision += nrevisions;
	state->compacted_revision = state->kv_revision;
	file->meta = (SnapMeta) {0};
}

/*
 * A restored cluster follows an etcd only with --trial.  Its last revision is
 * then complete, so the position lies beyond any of etcd's sub revisions.
 */
static void
set_following(StoreVersion *state, bool is_trial)
{
	if (state->follow.phase == FOLLOW_COPYING)
		elog_fatal(
			"the snapshot is incomplete: it was taken while clav_follow was copying data from etcd");
	if (follow_is_active(&state->follow))
		elog_warning(
			"the snapshot was taken before the switch from etcd, which may have later writes");
	if (state->compacted_revision < state->follow.compacted)
		state->compacted_revision = state->follow.compacted;
	state->follow = is_trial ?
						(FollowState) {FOLLOW_STREAMING,
									   .compacted = state->compacted_revision,
									   .next_sub = INT32_MAX / 2} :
						(FollowState) {.phase = FOLLOW_NONE};
}

/*
 * For a data directory, this returns in a confined child, with a socket for
 * take_turns(), and fills work_dir.  With --output it confines this process.
 */
static int
enter_sandbox(const Options *options, char *work_dir)
{
	const PathList *inputs = list_inputs(options);
	int ends[2];
	pid_t pid;

	if (options->data_dir == NULL)
	{
		snapinput_confine(inputs, options->recovery.output);
		return -1;
	}
	if (socketpair(AF_UNIX, SOCK_STREAM, 0, ends) != 0 || (pid = fork()) < 0)
		elog_fatal("could not start a process: %m");
	close(ends[pid == 0 ? 0 : 1]);
	if (pid > 0)
		exit(supervise(options, pid, ends[0]));
	/* only the parent holds the lock on the directory */
	(void) prctl(PR_SET_PDEATHSIG, SIGKILL);
	target_work_dir(options->data_dir, work_dir);
	worker_sandbox_enter(SANDBOX_RESTORE, work_dir, inputs->paths);
	return ends[1];
}

/* The files of the snapshot and the archive, in static memory. */
static const PathList *
list_inputs(const Options *options)
{
	static PathList inputs;

	snapinput_list_paths(options->file, &inputs);
	for (uint32_t i = 0; i < options->recovery.files.n; i++)
		pathlist_add(&inputs, "%s", options->recovery.files.files[i].path);
	return &inputs;
}

/* The parent's part.  A child that fails logs why.  Returns the exit status. */
static int
supervise(const Options *options, pid_t pid, int channel)
{
	const char *old_dir = NULL;
	int status = 0;
	char byte;
	bool is_checked = read(channel, &byte, 1) == 1;
	bool is_filled = false;

	if (options->no_encryption)
		keywrap_forget_keys();
	if (is_checked)
	{
		target_begin(options->data_dir, options->replaces);
		is_filled = take_turns(channel);
	}
	if (is_filled)
	{
		old_dir = target_commit();
		(void) take_turns(channel);
	}
	if (waitpid(pid, &status, 0) == pid && WIFSIGNALED(status))
		elog_error("the restore was terminated by signal %d", WTERMSIG(status));
	if (is_checked && !is_filled)
	{
		target_abandon();
		elog_error("nothing was restored; the partial result was removed");
	}
	if (old_dir != NULL)
		printf(
			"the previous data is in %s; remove it when you no longer need it\n",
			old_dir);
	return is_filled && status == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}

/* Let the other process do its next step.  False if it ends instead. */
static bool
take_turns(int channel)
{
	char byte = 0;

	return send(channel, &byte, 1, MSG_NOSIGNAL) == 1 &&
		   read(channel, &byte, 1) == 1;
}

static void
print_result(const Options *options, const SnapFile *file)
{
	const StoreVersion *state = &file->state;

	printf("restored revision %" PRId64 " into %s: %" PRIu64
		   " key versions, %" PRIu64 " leases, %" PRIu64 " users, %" PRIu64
		   " roles\n",
		   state->kv_revision, options->data_dir, file->nversions,
		   state->leases.nitems, state->users.nitems, state->roles.nitems);
	/* recover.c gives this warning after a replay */
	if (state->users.nitems > 0 && !options->recovery.has_archive)
		printf(
			"users and credentials are as they were in the snapshot; repeat any later revocations and password changes\n");
	if (keywrap_has_master_key())
		printf("the data is encrypted\n");
	if (guc_initial_cluster[0] != '\0')
		printf("this is member %s of %s\n", guc_name, guc_initial_cluster);
	else if (guc_discovery_srv[0] != '\0')
		printf("the SRV records of %s list the members\n", guc_discovery_srv);
	else
		printf("this is the only member of its cluster\n");
	if (bootstrap_names_other_members() &&
		options->settings[OPTION_INITIAL_CLUSTER - OPTION_NAME] == NULL)
		printf(
			"if the members have changed since that list was written, restore again with --initial-cluster\n");
}

/* ---- into a running cluster ---- */

/*
 * Only the child gets the encryption keys, and only the parent keeps the
 * credentials and the network.  Returns the exit status, in both processes.
 */
static int
restore_prefix(Options *options)
{
	const Bytes prefix = bytes_from_cstr(options->prefix);
	RemoteOptions *remote = &options->online.remote;
	KeyRange keys;
	FILE *stream;
	int ends[2];
	pid_t pid;

	check_online_options(options);
	keys = keyrange_prefix(prefix, (uint8_t *) strdupa(options->prefix));
	/* if this is a pipe, it must be drained before the child inherits it */
	if (options->login_file != NULL)
		remote->user = remote_read_login(options->login_file);
	if (pipe2(ends, O_CLOEXEC) != 0 || (pid = fork()) < 0 ||
		(stream = pid == 0 ? fdopen(ends[1], "w") : fdopen(ends[0], "r")) ==
			NULL)
		elog_fatal("could not start a process: %m");
	close(ends[pid == 0 ? 0 : 1]);
	if (pid == 0)
	{
		(void) prctl(PR_SET_PDEATHSIG, SIGKILL);
		secret_free(remote->user);
		send_prefix(options, &keys, stream);
		return EXIT_SUCCESS;
	}
	archive_list_free(&options->recovery.files);
	online_restore(&options->online,
				   &(KeyStream) {.in = stream, .keys = &keys});
	secret_free(remote->user);
	fclose(stream);
	(void) waitpid(pid, NULL, 0);
	if (fflush(stdout) != 0 || ferror(stdout))
		elog_fatal("could not write the report: %m");
	return EXIT_SUCCESS;
}

/* The child's part: check and load the whole backup, then send the keys. */
static void
send_prefix(Options *options, const KeyRange *keys, FILE *out)
{
	Recovery *recovery = &options->recovery;
	const StoreVersion *v;
	SnapFile *file;
	int64_t revision;

	(void) keyoptions_read_config(NULL, EXIT_FAILURE);
	keyoptions_load();
	snapinput_confine(list_inputs(options), NULL);
	store_create_private();
	file = snapinput_open(options->file, options->skip_hash_check);
	if (recovery->has_archive)
		file = recover_run(recovery, file);
	replay_begin(file);
	snapfile_close(file);
	v = store_draft();
	revision = recovery->target_kind == TARGET_REVISION ? recovery->target :
														  v->kv_revision;
	if (revision < v->compacted_revision || revision > v->kv_revision)
		elog_fatal("the snapshot contains only revisions %" PRId64
				   " to %" PRId64,
				   v->compacted_revision > 0 ? v->compacted_revision : 1,
				   v->kv_revision);
	keystream_write(out, v, keys, revision);
	store_destroy();
}

static void
print_help(FILE *out)
{
	fprintf(
		out,
		"clav_restore restores a data directory, or selected keys, from a snapshot.\n"
		"\n"
		"usage: clav_restore FILE --data-dir DIR [OPTION ...]\n"
		"       clav_restore FILE --prefix PREFIX --endpoint URL [OPTION ...]\n"
		"\n"
		"  -D, --data-dir DIR            target directory, which must be new, empty, or\n"
		"                                prepared by clav_ctl init\n"
		"  -C, --config-dir PATH         configuration directory; supplies DIR and the\n"
		"                                master key\n"
		"  --replace                     if DIR contains data, move that data to\n"
		"                                DIR/before-restore.N\n"
		"  --name NAME                   member name (default \"default\")\n"
		"  --initial-advertise-peer-urls URLS\n"
		"                                peer URLs of the member\n"
		"  --initial-cluster NAME=URL,...\n"
		"                                all members of the new cluster\n"
		"  --initial-cluster-token TOKEN\n"
		"                                cluster token; a different token produces\n"
		"                                different IDs\n"
		"  --trial                       create a read-only copy for clav_follow run\n"
		"  --bump-revision N             advance the revision by N\n"
		"  --mark-compacted              with --bump-revision, mark earlier revisions as\n"
		"                                compacted, which cancels watches on them\n"
		"  --skip-hash-check             accept FILE even if its SHA-256 does not match\n"
		"  --archive DIR                 replay this archive on top of FILE; repeatable\n"
		"  --target-revision N           stop replaying at this revision\n"
		"  --target-index N              stop replaying after this log entry\n"
		"  --target-time TIME            stop replaying at this time, for example\n"
		"                                2026-12-25T14:30:00Z\n"
		"  --timeline ID                 also use the archive files of another member;\n"
		"                                repeatable\n"
		"  --output FILE                 recover into a snapshot file instead of DIR\n" KEYOPTIONS_HELP
		"  --no-encryption               do not encrypt DIR with the first master key\n"
		"  --prefix PREFIX               restore the missing keys with this prefix into a\n"
		"                                running cluster\n"
		"  -e, --endpoint URL            URL of a member of the running cluster\n"
		"  -u, --user NAME:PASSWORD      log in as this user\n"
		"  --login FILE                  read NAME:PASSWORD from a file\n"
		"  --cacert FILE  --cert FILE  --key FILE\n"
		"  --dry-run                     with --prefix, only list the changes\n"
		"  --exact                       with --prefix, also overwrite and delete keys\n"
		"  --if-revision N               with --exact, keep keys that were written after\n"
		"                                revision N\n"
		"  -h, --help    -V, --version\n"
		"\n"
		"Options that take no value also accept =true and =false.\n"
		"\n"
		"FILE is a snapshot from Claviger or from etcd 3.4 to 3.7, or the data directory\n"
		"of an etcd server that was stopped cleanly.\n"
		"\n"
		"The member name, peer URLs, member list and cluster token are read from\n"
		"claviger.conf unless they are specified here.  Restore every member from the\n"
		"same file, with the same member list, token and revision options.\n");
}
