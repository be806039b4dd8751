/*
 * follow.c
 *    clav_follow: its options and commands.
 */
#include "server.h"

/* system */
#include <getopt.h>

/* lib and utils */
#include "utils/elog.h"

/* this program */
#include "../common/keyoptions.h"
#include "../common/secretline.h"
#include "follow.h"

#define EXIT_USAGE 2
/* added to the letter of an option of --from, for the same option of --to */
#define OF_TARGET 256

static Side from;
static Side to;

static const char *read_options(int argc, char **argv);
static bool is_complete(const RemoteOptions *options);
static char *read_login(const char *path);
static bool check_all(void);
static bool check_keys(int64_t revision);
static int64_t revision_of(Side *side);
static void print_help(FILE *out);

int
main(int argc, char **argv)
{
	const char *command;

	elog_set_process_name("clav_follow");
	elog_set_format(LOG_FORMAT_CONSOLE);
	setlinebuf(stdout);
	command = read_options(argc, argv);
	side_open(&from);
	side_open(&to);
	if (strcmp(command, "run") == 0)
		replay_run(&from, &to);
	if (strcmp(command, "keep-leases") == 0)
		leases_keep(&from, &to);
	if (strcmp(command, "check") == 0)
	{
		keyoptions_load();
		return check_all() ? EXIT_SUCCESS : EXIT_FAILURE;
	}
	if (strcmp(command, "check-keys") == 0)
		return check_keys(revision_of(&to)) ? EXIT_SUCCESS : EXIT_FAILURE;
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
		{"from-cert", required_argument, NULL, 'C'},
		{"from-key", required_argument, NULL, 'K'},
		{"to", required_argument, NULL, OF_TARGET + 'e'},
		{"to-login", required_argument, NULL, OF_TARGET + 'l'},
		{"to-cacert", required_argument, NULL, OF_TARGET + 'A'},
		{"to-cert", required_argument, NULL, OF_TARGET + 'C'},
		{"to-key", required_argument, NULL, OF_TARGET + 'K'},
		KEYOPTIONS_LONG,
		{"help", no_argument, NULL, 'h'},
		{"version", no_argument, NULL, 'V'},
		{NULL, 0, NULL, 0}};
	int c;

	while ((c = getopt_long(argc, argv, "hV", long_options, NULL)) != -1)
	{
		RemoteOptions *options = c >= OF_TARGET ? &to.options : &from.options;

		if (keyoptions_take(c, optarg))
			continue;
		switch (c % OF_TARGET)
		{
			case 'e':
				options->endpoint = optarg;
				break;
			case 'l':
				secret_free(options->user);
				options->user = read_login(optarg);
				break;
			case 'A':
				options->ca_file = optarg;
				break;
			case 'C':
				options->cert_file = optarg;
				break;
			case 'K':
				options->key_file = optarg;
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
	if (optind != argc - 1 || !is_complete(&from.options) ||
		!is_complete(&to.options))
	{
		print_help(stderr);
		exit(EXIT_USAGE);
	}
	return argv[optind];
}

static bool
is_complete(const RemoteOptions *options)
{
	return options->endpoint != NULL &&
		   (options->cert_file == NULL) == (options->key_file == NULL);
}

/*
 * The first line.  Messages omit the path: it may be a password given by
 * mistake.
 */
static char *
read_login(const char *path)
{
	const char *why;
	char *line = secretline_read_file(path, &why);

	if (line == NULL)
		elog_fatal("could not read a login file: %s", why);
	if (strchr(line, ':') == NULL)
		elog_fatal("a login file must have the line NAME:PASSWORD");
	return line;
}

static bool
check_all(void)
{
	int64_t revision = revision_of(&from);
	int64_t to_revision = revision_of(&to);
	bool is_equal = revision == to_revision;

	if (!is_equal)
		printf("revision: %" PRId64 " at --from, %" PRId64 " at --to\n",
			   revision, to_revision);
	is_equal = is_equal && check_keys(revision) &&
			   compare_snapshots(&from, &to, revision);
	if (is_equal &&
		(revision_of(&from) != revision || revision_of(&to) != revision))
	{
		printf("keys were written during the check\n");
		is_equal = false;
	}
	puts(is_equal ? "the servers are equal" :
					"the servers differ: do not move the clients");
	return is_equal;
}

static bool
check_keys(int64_t revision)
{
	KeyComparison keys = {.revision = revision};

	compare_keys(&from, &to, &keys);
	if (keys.failed != NULL)
		elog_fatal("%s", remote_error(keys.failed->remote));
	if (!keys.differs)
		printf("equal: %" PRIu64 " keys at revision %" PRId64
			   "; --from is at %" PRId64 "\n",
			   keys.nkeys, revision, revision_of(&from));
	return !keys.differs;
}

static int64_t
revision_of(Side *side)
{
	int64_t revision;

	if (!side_revision(side, 0, &revision))
		elog_fatal("%s", remote_error(side->remote));
	return revision;
}

static void
print_help(FILE *out)
{
	fprintf(
		out,
		"clav_follow keeps a copy of a running etcd current, and checks a move.\n"
		"\n"
		"usage: clav_follow COMMAND --from URL --to URL [OPTION ...]\n"
		"\n"
		"Commands:\n"
		"  run                 repeat each change of keys at a trial copy\n"
		"  check-keys          compare all keys at the revision of --to\n"
		"  keep-leases         renew all leases of both servers until stopped\n"
		"  check               compare keys, history, leases, users and roles\n"
		"\n"
		"Options:\n"
		"  --from URL          a member of etcd\n"
		"  --from-login FILE   has the line NAME:PASSWORD of an admin\n"
		"  --from-cacert FILE  the CA of the server's certificate\n"
		"  --from-cert FILE    a client certificate\n"
		"  --from-key FILE     the key of the client certificate\n"
		"  --to URL            a member of Claviger\n"
		"  --to-login FILE     like --from-login\n"
		"  --to-cacert FILE    like --from-cacert\n"
		"  --to-cert FILE      like --from-cert\n"
		"  --to-key FILE       like --from-key\n" KEYOPTIONS_HELP
		"  -h, --help          show this help\n"
		"  -V, --version       show the version\n"
		"\n"
		"A trial copy is made by clav_restore --trial.  A check ends with status\n"
		"0 only if the servers are equal.  doc/migration.md has the procedure.\n");
}
