/*
 * ctl.c
 *    clav_ctl: prepares, starts, stops and reloads a server, and shows its
 *    status.
 */
#include "server.h"

/* system */
#include <getopt.h>
#include <unistd.h>

/* this program */
#include "ctl.h"

typedef struct CtlCommand
{
	const char *name;
	int (*run)(const CtlOptions *options);
	const char *text;
} CtlCommand;

static const CtlCommand commands[] = {
	{"init", ctl_init,
	 "prepare a data directory with a commented settings file"},
	{"start", ctl_start, "start a server and wait until it serves"},
	{"stop", ctl_stop, "stop it: smart, fast or immediate (-m)"},
	{"restart", ctl_restart,
	 "check the settings, stop it, and repeat its start"},
	{"status", ctl_status, "say whether it runs, and where it listens"},
	{"reload", ctl_reload, "read settings and certificates again"},
	{"rotate-key", ctl_rotate_key,
	 "reload, fetch the master key, and make a new data key"},
	{"force-new-cluster", ctl_force_new_cluster,
	 "start it as the only member, after the quorum is lost"},
	{"issue", ctl_issue, "make a client certificate for a USER"},
	{"revoke", ctl_revoke,
	 "revoke the client certificate in a FILE, on all members"},
	{"renew", ctl_renew, "make new certificates for the servers and root"},
	{"expiry", ctl_expiry,
	 "list certificates, CAs and CRLs, and when they expire"},
	{"change-ca", ctl_change_ca,
	 "take a STEP to a new CA: trust, reissue, then drop"},
	{"rescue", ctl_rescue, "give root a new password at the next start"},
	{"hba-check", ctl_hba_check,
	 "show the HBA rule for a USER from an ADDRESS"},
};

static const CtlCommand *find_command(const char *name);
static bool read_days(const char *text, int *days);
static void print_help(FILE *out);

int
main(int argc, char **argv)
{
	static const struct option long_options[] = {
		{"data-dir", required_argument, NULL, 'D'},
		{"log", required_argument, NULL, 'l'},
		{"mode", required_argument, NULL, 'm'},
		{"timeout", required_argument, NULL, 't'},
		{"tls", no_argument, NULL, 'T'},
		{"hosts", required_argument, NULL, 'H'},
		{"cluster", required_argument, NULL, 'C'},
		{"add", required_argument, NULL, 'A'},
		{"from", required_argument, NULL, 'F'},
		{"auth", no_argument, NULL, 'U'},
		{"encrypt", required_argument, NULL, 'E'},
		{"ca-dir", required_argument, NULL, 'c'},
		{"days", required_argument, NULL, 'd'},
		{"peer", no_argument, NULL, 'p'},
		{"force", no_argument, NULL, 'f'},
		{"help", no_argument, NULL, 'h'},
		{"version", no_argument, NULL, 'V'},
		{NULL, 0, NULL, 0}};
	CtlOptions options = {
		.data_dir = getenv("CLAVIGER_DATA_DIR"),
		.mode = "smart",
		.hosts = "localhost,127.0.0.1",
		.days = -1,
		.timeout_sec = 60,
		.program = argv[0],
	};
	const CtlCommand *command;
	int c;

	while ((c = getopt_long(argc, argv, "+D:l:m:t:hV", long_options, NULL)) ==
			   'h' ||
		   c == 'V')
	{
		if (c == 'V')
			printf("clav_ctl %s\n", CLAVIGER_VERSION);
		else
			print_help(stdout);
		return CTL_OK;
	}
	if (c != -1 || optind >= argc)
	{
		print_help(stderr);
		return CTL_USAGE;
	}
	command = find_command(argv[optind]);
	if (command == NULL)
	{
		fprintf(stderr, "clav_ctl: unknown command \"%s\"\n", argv[optind]);
		print_help(stderr);
		return CTL_USAGE;
	}

	optind++;
	while ((c = getopt_long(argc, argv, "+D:l:m:t:h", long_options, NULL)) !=
		   -1)
	{
		switch (c)
		{
			case 'D':
				options.data_dir = optarg;
				break;
			case 'l':
				options.log_file = optarg;
				break;
			case 'm':
				options.mode = optarg;
				break;
			case 't':
				options.timeout_sec = atoi(optarg);
				break;
			case 'T':
				options.with_tls = true;
				break;
			case 'H':
				options.hosts = optarg;
				break;
			case 'C':
				options.cluster = optarg;
				break;
			case 'A':
				options.new_member = optarg;
				break;
			case 'F':
				options.source_dir = optarg;
				break;
			case 'U':
				options.with_auth = true;
				break;
			case 'E':
				options.key_dir = optarg;
				break;
			case 'c':
				options.ca_dir = optarg;
				break;
			case 'd':
				if (!read_days(optarg, &options.days))
					return CTL_USAGE;
				break;
			case 'p':
				options.is_for_peers = true;
				break;
			case 'f':
				options.is_forced = true;
				break;
			case 'h':
				print_help(stdout);
				return CTL_OK;
			default:
				return CTL_USAGE;
		}
	}
	options.nserver_args = argc - optind;
	options.server_args = argv + optind;
	options.noperands = options.nserver_args;
	options.operands = options.server_args;
	/* it needs no data directory, and checks its operands itself */
	if (command->run == ctl_revoke)
		return ctl_revoke(&options);
	if (command->run == ctl_hba_check || command->run == ctl_issue ||
		command->run == ctl_change_ca)
	{
		if (command->run != ctl_hba_check && options.noperands != 1)
		{
			fprintf(stderr, "usage: clav_ctl %s -D DIR [OPTION ...] %s\n",
					command->name,
					command->run == ctl_issue ? "USER" : "trust|reissue|drop");
			return CTL_USAGE;
		}
	}
	else if (options.nserver_args > 0 && strcmp(argv[optind - 1], "--") != 0)
	{
		fprintf(stderr,
				"clav_ctl: \"%s\" is not an option; settings of the "
				"server go behind \"--\"\n",
				argv[optind]);
		return CTL_USAGE;
	}
	/* the CA may be on a machine without the data directory */
	if (command->run == ctl_issue && options.ca_dir != NULL)
		options.data_dir = options.ca_dir;
	if (options.data_dir == NULL || options.data_dir[0] == '\0')
	{
		fprintf(stderr, "clav_ctl: no data directory; use -D DIR or set "
						"CLAVIGER_DATA_DIR\n");
		return CTL_USAGE;
	}
	if (options.timeout_sec <= 0)
	{
		fprintf(stderr, "clav_ctl: the timeout must be a number of seconds\n");
		return CTL_USAGE;
	}
	return command->run(&options);
}

static const CtlCommand *
find_command(const char *name)
{
	for (size_t i = 0; i < lengthof(commands); i++)
	{
		if (strcmp(commands[i].name, name) == 0)
			return &commands[i];
	}
	return NULL;
}

/* False after a message. */
static bool
read_days(const char *text, int *days)
{
	char *end;
	long n = strtol(text, &end, 10);

	*days = (int) n;
	if (end != text && *end == '\0' && n >= 0 && n <= CTL_MAX_DAYS)
		return true;
	fprintf(stderr, "clav_ctl: --days must be a number of at most %d\n",
			CTL_MAX_DAYS);
	return false;
}

static void
print_help(FILE *out)
{
	fprintf(out, "clav_ctl prepares, starts and stops a Claviger server.\n\n"
				 "Usage: clav_ctl COMMAND -D DIR [OPTION ...] "
				 "[-- SERVER SETTING ...]\n\nCommands:\n");
	for (size_t i = 0; i < lengthof(commands); i++)
		fprintf(out, "  %-17s  %s\n", commands[i].name, commands[i].text);
	fprintf(
		out,
		"\nOptions:\n"
		"  -D, --data-dir DIR   data directory (or CLAVIGER_DATA_DIR)\n"
		"  -l, --log FILE       start: append the server's log to FILE\n"
		"  -m, --mode MODE      stop, restart: smart (finish running requests),\n"
		"                       fast (cut them), immediate (no checkpoint)\n"
		"  -t, --timeout SEC    how long to wait (60)\n"
		"      --tls            init: make a CA and certificates as well\n"
		"      --hosts LIST     init --tls: names and addresses of the\n"
		"                       server (localhost,127.0.0.1)\n"
		"      --cluster LIST   init: a directory in DIR for each member, with\n"
		"                       TLS: NAME=HOST[:CLIENT_PORT[:PEER_PORT]],...\n"
		"      --auth           init --cluster: authentication is on from the start\n"
		"      --encrypt PATH   init: encrypt the data, with the keys in this\n"
		"                       directory; those that it lacks are made\n"
		"      --add MEMBER     init: one more member for the cluster in DIR\n"
		"      --from PATH      init --add: the member's directory whose settings and\n"
		"                       rules it gets (the first one in DIR)\n"
		"      --days N         issue: the lifetime (365); expiry: exit with 4 if\n"
		"                       something expires within N days (30)\n"
		"      --ca-dir DIR     issue, renew, expiry, change-ca: where the CA of a\n"
		"                       single server is, if not in its directory tls\n"
		"      --peer           change-ca: the CA of members, not of clients\n"
		"      --force          issue: replace the user's files; change-ca: take\n"
		"                       a step that could cut members or clients off;\n"
		"                       revoke: even a CA, or its own certificate\n"
		"  -h, --help    -V, --version\n"
		"\nExit status: 0 done, 1 failed, 2 wrong use, 3 not running,\n"
		"4 something expires.\n");
}
