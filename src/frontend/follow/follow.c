/*
 * follow.c
 *    clav_follow: its options and commands.
 */
#include "server.h"

/* system */
#include <getopt.h>
#include <signal.h>

/* lib and utils */
#include "utils/elog.h"

/* this program */
#include "../common/keyoptions.h"
#include "follow.h"

#define EXIT_USAGE 2
/* added to the letter of an option of --from, for the same option of --to */
#define OF_TARGET 256

/* for how long a command other than "run" repeats a failed call */
#define RETRY_MS 60000
#define DEFAULT_TIMEOUT_S 30
#define MAX_TIMEOUT_S 3600

static Follower follower = {
	.from.retry_ms = RETRY_MS,
	.to = {.is_claviger = true, .retry_ms = RETRY_MS},
	.replaced_status = EXIT_FAILURE,
};
static SwitchOptions switch_options = {.timeout_s = DEFAULT_TIMEOUT_S};

static const char *read_options(int argc, char **argv);
static void check_options(const char *command);
static unsigned read_seconds(const char *text);
static bool is_complete(const Side *side);
static NORETURN void exit_usage(const char *mistake);
static bool check_all(Side *from, Side *to);
static void print_help(FILE *out);

int
main(int argc, char **argv)
{
	Follower *f = &follower;
	const char *command;

	elog_set_process_name("clav_follow");
	elog_set_format(LOG_FORMAT_CONSOLE);
	setlinebuf(stdout);
	/* a closed terminal must not leave etcd fenced */
	(void) signal(SIGPIPE, SIG_IGN);
	command = read_options(argc, argv);
	side_open(&f->to);
	if (strcmp(command, "switch-back") == 0)
	{
		(void) keyoptions_read_config(NULL, EXIT_FAILURE);
		keyoptions_load();
		return switchback_run(f, &switch_options);
	}
	if (strcmp(command, "export-crl") == 0)
	{
		review_export_crl(f, switch_options.output);
		return EXIT_SUCCESS;
	}
	f->watch = f->from;
	side_open(&f->from);
	side_open(&f->watch);
	if (strcmp(command, "run") == 0)
		replay_run(f);
	if (strcmp(command, "switch") == 0)
		return switch_run(f, &switch_options);
	if (strcmp(command, "abort") == 0)
	{
		switch_abort(f);
		elog_info("no switch is in progress");
		return EXIT_SUCCESS;
	}
	if (strcmp(command, "keep-leases") == 0)
		leases_keep(&f->from, &f->to);
	if (strcmp(command, "check") == 0)
		return check_all(&f->from, &f->to) ? EXIT_SUCCESS : EXIT_FAILURE;
	if (strcmp(command, "check-keys") == 0)
		return compare_keys(&f->from, &f->to, side_revision(&f->to)) ?
				   EXIT_SUCCESS :
				   EXIT_FAILURE;
	print_help(stderr);
	return EXIT_USAGE;
}

/* Returns the command.  Exits after --help, --version and a mistake. */
static const char *
read_options(int argc, char **argv)
{
	static const struct option long_options[] = {
		{"from", required_argument, NULL, 'e'},
		{"from-login", required_argument, NULL, 'l'},
		{"from-cacert", required_argument, NULL, 'A'},
		{"from-cert", required_argument, NULL, 'c'},
		{"from-key", required_argument, NULL, 'K'},
		{"to", required_argument, NULL, OF_TARGET + 'e'},
		{"to-login", required_argument, NULL, OF_TARGET + 'l'},
		{"to-cacert", required_argument, NULL, OF_TARGET + 'A'},
		{"to-cert", required_argument, NULL, OF_TARGET + 'c'},
		{"to-key", required_argument, NULL, OF_TARGET + 'K'},
		{"stop-command", required_argument, NULL, 's'},
		{"etcd-config", required_argument, NULL, 'E'},
		{"accept", required_argument, NULL, 'a'},
		{"output", required_argument, NULL, 'o'},
		{"timeout", required_argument, NULL, 't'},
		{"passwords-unchanged", no_argument, NULL, 'p'},
		{"skip-login-check", no_argument, NULL, 'L'},
		{"dry-run", no_argument, NULL, 'n'},
		KEYOPTIONS_LONG,
		{"help", no_argument, NULL, 'h'},
		{"version", no_argument, NULL, 'V'},
		{NULL, 0, NULL, 0}};
	int c;

	while ((c = getopt_long(argc, argv, "C:hV", long_options, NULL)) != -1)
	{
		Side *side = c >= OF_TARGET ? &follower.to : &follower.from;
		RemoteOptions *options = &side->options;

		if (keyoptions_take(c, optarg))
			continue;
		switch (c % OF_TARGET)
		{
			case 'e':
				side->endpoints = optarg;
				break;
			case 'l':
				secret_free(options->user);
				options->user = remote_read_login(optarg);
				break;
			case 'A':
				options->ca_file = optarg;
				break;
			case 'c':
				options->cert_file = optarg;
				break;
			case 'K':
				options->key_file = optarg;
				break;
			case 's':
				switch_options.stop_command = optarg;
				break;
			case 'E':
				follower.review.etcd_config = optarg;
				break;
			case 'a':
				buf_printf(&follower.review.accepted, "%s,", optarg);
				break;
			case 'o':
				switch_options.output = optarg;
				break;
			case 't':
				switch_options.timeout_s = read_seconds(optarg);
				break;
			case 'p':
				switch_options.passwords_unchanged = true;
				break;
			case 'L':
				follower.review.skips_login_check = true;
				break;
			case 'n':
				switch_options.is_dry_run = true;
				break;
			case 'h':
				print_help(stdout);
				exit(EXIT_SUCCESS);
			case 'V':
				printf("clav_follow %s\n", CLAVIGER_VERSION);
				exit(EXIT_SUCCESS);
			default:
				exit(EXIT_USAGE);
		}
	}
	check_options(optind == argc - 1 ? argv[optind] : NULL);
	return argv[optind];
}

/* Exit unless the options suit the command, which is NULL if there is none. */
static void
check_options(const char *command)
{
	const bool is_back = command != NULL && strcmp(command, "switch-back") == 0;
	const bool is_for_etcd =
		is_back || (command != NULL && strcmp(command, "export-crl") == 0);

	if (command == NULL || !is_complete(&follower.to) ||
		(!is_for_etcd && !is_complete(&follower.from)))
	{
		print_help(stderr);
		exit(EXIT_USAGE);
	}
	follower.review.is_for_switch = is_back || strcmp(command, "switch") == 0;
	if (!follower.review.is_for_switch)
	{
		if (switch_options.stop_command != NULL || switch_options.is_dry_run)
			exit_usage(
				"--stop-command and --dry-run can only be used with switch and switch-back");
	}
	else if (switch_options.stop_command == NULL ||
			 switch_options.stop_command[0] == '\0')
		exit_usage("switch and switch-back require --stop-command");
	if (is_back && follower.review.etcd_config == NULL)
		exit_usage("switch-back requires --etcd-config");
	if (is_for_etcd && switch_options.output == NULL)
		exit_usage("switch-back and export-crl require --output");
	if (!is_for_etcd && switch_options.output != NULL)
		exit_usage("--output can only be used with switch-back and export-crl");
}

/* The value of --timeout. */
static unsigned
read_seconds(const char *text)
{
	char *end;
	const unsigned long seconds = strtoul(text, &end, 10);

	if (*end != '\0' || seconds < 1 || seconds > MAX_TIMEOUT_S)
		exit_usage("--timeout must be a number of seconds from 1 to 3600");
	return (unsigned) seconds;
}

/* Does the side have endpoints, and a key if it has a certificate? */
static bool
is_complete(const Side *side)
{
	return side->endpoints != NULL && (side->options.cert_file == NULL) ==
										  (side->options.key_file == NULL);
}

/* Report a mistake on the command line. */
static void
exit_usage(const char *mistake)
{
	fprintf(stderr, "clav_follow: %s\n", mistake);
	exit(EXIT_USAGE);
}

/* The command "check", for two clusters to which nobody writes. */
static bool
check_all(Side *from, Side *to)
{
	FollowState state;
	const int64_t revision = side_revision(from);
	const int64_t to_revision = target_status(to, &state)->header->revision;
	bool is_equal = revision == to_revision;

	if (follow_is_active(&state))
		elog_fatal_hint(
			NULL, "Use \"clav_follow switch --dry-run\".",
			"check is only for a restored cluster, but this cluster is following etcd");
	(void) keyoptions_read_config(NULL, EXIT_FAILURE);
	keyoptions_load();
	if (!is_equal)
		printf("revision: %" PRId64 " at --from, %" PRId64 " at --to\n",
			   revision, to_revision);
	is_equal = is_equal && compare_keys(from, to, revision) &&
			   compare_snapshots(from, to, revision);
	if (is_equal &&
		(side_revision(from) != revision || side_revision(to) != revision))
	{
		printf("keys were written during the check\n");
		is_equal = false;
	}
	puts(is_equal ? "the servers have identical data" :
					"the servers differ: do not move the clients");
	return is_equal;
}

static void
print_help(FILE *out)
{
	fprintf(
		out,
		"clav_follow migrates a running etcd cluster to Claviger, and back.\n"
		"\n"
		"usage: clav_follow COMMAND --from URLS --to URLS [OPTION ...]\n"
		"       clav_follow switch-back --to URLS --output FILE [OPTION ...]\n"
		"       clav_follow export-crl --to URLS --output FILE [OPTION ...]\n"
		"\n"
		"Commands:\n"
		"  run                 copy etcd into the empty cluster and keep the copy current\n"
		"  switch              check, fence and stop etcd, then promote the new cluster\n"
		"  abort               cancel an incomplete switch, so that etcd accepts writes\n"
		"  switch-back         check, fence and stop Claviger, and save its data for etcd\n"
		"  export-crl          save Claviger's revocations for etcd's --client-crl-file\n"
		"  check-keys          compare all keys at the revision of --to\n"
		"  check               compare all data after a migration by snapshot\n"
		"  keep-leases         renew all leases during a migration by snapshot\n"
		"\n"
		"Options:\n"
		"  --from URLS         comma-separated URLs of the etcd members\n"
		"  --from-login FILE   read an administrator's NAME:PASSWORD from FILE\n"
		"  --from-cacert FILE  CA for verifying the server's certificate\n"
		"  --from-cert FILE    client certificate\n"
		"  --from-key FILE     private key of the client certificate\n"
		"  --to URLS           comma-separated URLs of the new cluster's members\n"
		"  --to-login FILE     like --from-login, for the new cluster\n"
		"  --to-cacert FILE    like --from-cacert, for the new cluster\n"
		"  --to-cert FILE      like --from-cert, for the new cluster\n"
		"  --to-key FILE       like --from-key, for the new cluster\n"
		"  --etcd-config FILE  etcd's configuration file, or a file with its flags and\n"
		"                      variables, to compare who can access each cluster\n"
		"  --accept IDS        continue although the listed differences open access\n"
		"  --stop-command CMD  switch, switch-back: shell command that stops the old\n"
		"                      cluster and moves its addresses\n"
		"  --dry-run           switch, switch-back: check everything, but do not fence\n"
		"  --output FILE       switch-back, export-crl: the file to write for etcd\n"
		"  --timeout SECONDS   switch: time limit for each step while writes are paused\n"
		"                      (default 30)\n"
		"  --passwords-unchanged  switch: assume that no password is changed in etcd 3.4\n"
		"                      while the command runs\n"
		"  --skip-login-check  switch, switch-back: continue even if logins would be\n"
		"                      rejected that are accepted today\n"
		"  -C, --config-dir DIR  check, switch-back: configuration directory; supplies\n"
		"                      the master key\n" KEYOPTIONS_HELP
		"  -h, --help          show this help\n"
		"  -V, --version       show the version\n"
		"\n"
		"doc/administration/migration.md describes the procedure.\n");
}
