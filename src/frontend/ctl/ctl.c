/*
 * ctl.c
 *    clav_ctl: prepares, starts, stops and reloads a server, and shows its
 *    status.
 */
#include "server.h"

/* system */
#include <err.h>
#include <getopt.h>
#include <libgen.h>
#include <unistd.h>

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "raftworker/bootstrap/datadir.h"

/* this program */
#include "../common/configdir.h"
#include "ctl.h"
#include "ctl_pem.h"

/* which directory a command works in */
typedef enum CtlTarget
{
	TARGET_DATA,
	TARGET_CONFIG,
	TARGET_BOTH /* the command writes the settings that connect the two */
} CtlTarget;

typedef struct CtlCommand
{
	const char *name;
	int (*run)(const CtlOptions *options);
	const char *text;
	CtlTarget target;
} CtlCommand;

static const CtlCommand commands[] = {
	{"init", ctl_init,
	 "prepare a data directory with a commented settings file", TARGET_BOTH},
	{"start", ctl_start, "start the server and wait until it is ready",
	 TARGET_DATA},
	{"stop", ctl_stop, "stop the server (see -m for the shutdown modes)",
	 TARGET_DATA},
	{"restart", ctl_restart, "check the settings, then restart as last started",
	 TARGET_DATA},
	{"status", ctl_status,
	 "show whether the server and its cluster serve clients", TARGET_DATA},
	{"reload", ctl_reload, "reload settings and certificates", TARGET_DATA},
	{"rotate-key", ctl_rotate_key,
	 "reload, fetch the master key, and generate a new data key", TARGET_DATA},
	{"force-new-cluster", ctl_force_new_cluster,
	 "start the server as the only member after quorum loss", TARGET_DATA},
	{"issue", ctl_issue, "issue a client certificate for USER", TARGET_CONFIG},
	{"revoke", ctl_revoke,
	 "revoke the client certificate in FILE on all members", TARGET_DATA},
	{"renew", ctl_renew, "issue new certificates for the servers and for root",
	 TARGET_CONFIG},
	{"expiry", ctl_expiry,
	 "list certificates, CAs and CRLs with their expiration dates",
	 TARGET_CONFIG},
	{"change-ca", ctl_change_ca,
	 "run one STEP of a CA change: trust, reissue, then drop", TARGET_CONFIG},
	{"rescue", ctl_rescue,
	 "set a new password for root, effective at the next start", TARGET_DATA},
	{"hba-check", ctl_hba_check,
	 "show the HBA rule that matches USER and ADDRESS", TARGET_DATA},
};

static const CtlCommand *find_command(const char *name);
static void find_directories(CtlOptions *options, CtlTarget target);
static bool read_days(const char *text, int *days);
static int refer_to_help(void);
static void print_help(FILE *out);

int
main(int argc, char **argv)
{
	static const struct option long_options[] = {
		{"config-dir", required_argument, NULL, 'C'},
		{"data-dir", required_argument, NULL, 'D'},
		{"log", required_argument, NULL, 'l'},
		{"mode", required_argument, NULL, 'm'},
		{"timeout", required_argument, NULL, 't'},
		{"tls", no_argument, NULL, 'T'},
		{"hosts", required_argument, NULL, 'H'},
		{"cluster", required_argument, NULL, 'L'},
		{"add", required_argument, NULL, 'A'},
		{"remove", required_argument, NULL, 'R'},
		{"ca-cert", required_argument, NULL, 'X'},
		{"ca-key", required_argument, NULL, 'K'},
		{"systemd", no_argument, NULL, 'S'},
		{"passwords", no_argument, NULL, 'P'},
		{"require-cert", no_argument, NULL, 'Q'},
		{"etcd-config", required_argument, NULL, 'e'},
		{"web", no_argument, NULL, 'W'},
		{"from", required_argument, NULL, 'F'},
		{"auth", no_argument, NULL, 'U'},
		{"audit-file", required_argument, NULL, 'a'},
		{"audit-reads", required_argument, NULL, 'r'},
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
		.days = -1,
		.timeout_sec = 60,
		.program = argv[0],
	};
	const CtlCommand *command;
	int c;

	while ((c = getopt_long(argc, argv, "+C:D:l:m:t:hV", long_options, NULL)) ==
			   'h' ||
		   c == 'V')
	{
		if (c == 'V')
			printf("clav_ctl %s\n", CLAVIGER_VERSION);
		else
			print_help(stdout);
		return CTL_OK;
	}
	if (c == '?')
		return refer_to_help();
	if (c != -1 || optind >= argc)
	{
		print_help(stderr);
		return CTL_USAGE;
	}
	command = find_command(argv[optind]);
	if (command == NULL)
	{
		fprintf(stderr, "clav_ctl: unknown command \"%s\"\n", argv[optind]);
		return refer_to_help();
	}

	optind++;
	while ((c = getopt_long(argc, argv, "+C:D:l:m:t:h", long_options, NULL)) !=
		   -1)
	{
		switch (c)
		{
			case 'C':
				options.config_dir = optarg;
				break;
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
			case 'L':
				options.cluster = optarg;
				break;
			case 'A':
				options.new_member = optarg;
				break;
			case 'R':
				if (options.old_member != NULL)
					errx(CTL_USAGE, "remove one member at a time");
				options.old_member = optarg;
				break;
			case 'X':
				options.ca_cert = optarg;
				break;
			case 'K':
				options.ca_key = optarg;
				break;
			case 'S':
				options.is_for_systemd = true;
				break;
			case 'P':
				options.with_passwords = true;
				break;
			case 'Q':
				options.requires_certificate = true;
				break;
			case 'e':
				options.etcd_config = optarg;
				break;
			case 'W':
				options.with_web = true;
				break;
			case 'F':
				options.source_dir = optarg;
				break;
			case 'U':
				options.with_auth = true;
				break;
			case 'a':
				options.audit_file = optarg;
				break;
			case 'r':
				options.audit_reads = optarg;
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
				return refer_to_help();
		}
	}
	options.nserver_args = argc - optind;
	options.server_args = argv + optind;
	options.noperands = options.nserver_args;
	options.operands = options.server_args;
	/* it needs no data directory, and checks its operands itself */
	if (command->run == ctl_revoke)
	{
		options.nserver_args = 0;
		find_directories(&options, command->target);
		return ctl_revoke(&options);
	}
	if (command->run == ctl_hba_check || command->run == ctl_issue ||
		command->run == ctl_change_ca)
	{
		options.nserver_args = 0;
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
		fprintf(
			stderr,
			"clav_ctl: \"%s\" is not an option; use -D for a data directory, and put server settings after \"--\"\n",
			argv[optind]);
		return CTL_USAGE;
	}
	/* the CA may be on a machine without the data directory */
	if (command->run == ctl_issue && options.ca_dir != NULL)
		options.config_dir = options.ca_dir;
	if (options.config_dir == NULL && command->run == ctl_init)
		options.config_dir = options.key_dir;
	if (options.is_for_systemd && options.cluster != NULL &&
		options.data_dir == NULL)
		options.data_dir = CTL_UNIT_DATA_DIR;
	find_directories(
		&options, (options.new_member != NULL || options.old_member != NULL) &&
						  command->run == ctl_init ?
					  TARGET_CONFIG :
					  command->target);
	if (options.config_dir == NULL)
	{
		fprintf(
			stderr,
			"clav_ctl: no data directory specified; use -D DIR or -C DIR, or set CLAVIGER_DATA_DIR or " CONFIG_FILE_VARIABLE
			"\n");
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

/*
 * Complete config_dir, which stays NULL if no directory is named at all, and
 * for TARGET_DATA also data_dir.  Ends the program if a command would use the
 * certificates in an encrypted data directory.
 */
static void
find_directories(CtlOptions *options, CtlTarget target)
{
	bool is_encrypted = false;

	if (options->data_dir != NULL && options->data_dir[0] == '\0')
		options->data_dir = NULL;
	if (options->config_dir != NULL)
		configdir_select(options->config_dir);
	else if (options->data_dir != NULL && target != TARGET_DATA &&
			 (!datadir_has(options->data_dir, CTL_ADMIN_DIR) ||
			  datadir_has(options->data_dir, KEYRING_FILE)))
	{
		ctl_peek_settings(options);
		is_encrypted = ctl_is_encrypted(options->data_dir);
	}
	/* an unencrypted -D has its own tls/, wherever its settings file is */
	if (options->config_dir == NULL && configdir_file() != NULL &&
		(options->data_dir == NULL || is_encrypted))
		options->config_dir =
			dirname((char *) ctl_text("%s", configdir_file()));
	options->has_config_dir = options->config_dir != NULL;
	if (!options->has_config_dir)
	{
		if (is_encrypted)
			ctl_fail(
				"the configuration must be outside the encrypted data directory; specify its directory with -C, or move it " GUC_MOVE_HINT);
		options->config_dir = options->data_dir;
	}
	else if (datadir_has(options->config_dir, KEYRING_FILE))
		ctl_fail(
			"%s is an encrypted data directory, not a configuration directory",
			options->config_dir);
	else if (options->data_dir == NULL && target == TARGET_DATA)
	{
		ctl_peek_settings(options);
		options->data_dir = ctl_text("%s", guc_data_dir);
	}
	if (target == TARGET_CONFIG && options->config_dir != NULL &&
		ctl_is_cluster(options) &&
		*ctl_glob(options->config_dir, "*/" KEYRING_FILE) != NULL)
		ctl_fail(
			"%s contains encrypted data directories; move the configuration of each member to DIR/NAME " GUC_MOVE_HINT
			", move " CTL_ADMIN_DIR " into DIR too, and use -C DIR",
			options->config_dir);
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
	fprintf(stderr, "clav_ctl: --days must be a number no greater than %d\n",
			CTL_MAX_DAYS);
	return false;
}

/* Follows an error message, which the full help would push off the screen. */
static int
refer_to_help(void)
{
	fputs("Try \"clav_ctl --help\" for the commands and options.\n", stderr);
	return CTL_USAGE;
}

static void
print_help(FILE *out)
{
	fprintf(out, "clav_ctl prepares, starts and stops a Claviger server.\n\n"
				 "Usage: clav_ctl COMMAND [-D DIR] [-C DIR] [OPTION ...] "
				 "[-- SERVER SETTING ...]\n\nCommands:\n");
	for (size_t i = 0; i < lengthof(commands); i++)
		fprintf(out, "  %-17s  %s\n", commands[i].name, commands[i].text);
	fprintf(
		out,
		"\n"
		"Options:\n"
		"  -D, --data-dir DIR    data directory (or set CLAVIGER_DATA_DIR)\n"
		"  -C, --config-dir DIR  configuration directory, whose claviger.conf specifies\n"
		"                        the data directory (or set CLAVIGER_CONFIG_FILE)\n"
		"  -l, --log FILE        start: append the server log to FILE\n"
		"  -m, --mode MODE       stop, restart: smart (finish running requests),\n"
		"                        fast (cancel them), immediate (skip the checkpoint)\n"
		"  -t, --timeout SEC     seconds to wait (default 60)\n"
		"      --tls             init: also generate a CA and certificates\n"
		"      --hosts LIST      init --tls: the server's host names and addresses\n"
		"                        (default localhost,127.0.0.1); init --cluster:\n"
		"                        additional names and addresses for every member\n"
		"      --cluster LIST    init: create a directory in DIR for each member, with\n"
		"                        TLS; LIST is NAME=HOST[:CLIENT_PORT[:PEER_PORT]],...\n"
		"      --systemd         init --cluster: prepare each directory for use as\n"
		"                        /etc/claviger on its host, with archiving, compaction\n"
		"                        and metrics enabled\n"
		"      --ca-cert FILE    init --cluster: use this existing CA for clients\n"
		"      --ca-key FILE     private key of the CA given by --ca-cert\n"
		"      --auth            init --tls or --cluster: enable authentication, an audit\n"
		"                        log and a limit on failed logins from the first start\n"
		"      --passwords       init --auth: allow users to log in with a password\n"
		"                        instead of a certificate\n"
		"      --require-cert    init --passwords: require a trusted certificate from\n"
		"                        these users as well, like etcd's --client-cert-auth\n"
		"      --etcd-config FILE  init --cluster: inherit the limits and the client\n"
		"                        authentication from etcd's configuration file, or from\n"
		"                        a file with its flags and variables\n"
		"      --web             init --cluster --auth: serve the web console on port\n"
		"                        2377\n"
		"      --audit-file FILE  init --auth: write the audit log to FILE\n"
		"      --audit-reads PREFIXES  init --auth: also audit the reads of keys with\n"
		"                        these prefixes, which are separated by commas\n"
		"      --encrypt PATH    init: encrypt the data with the keys in PATH, creating\n"
		"                        any that are missing; -C defaults to PATH\n"
		"      --add MEMBER      init: add a member to the cluster in DIR\n"
		"      --remove NAME     init: remove a member from the member list in DIR\n"
		"      --from PATH       init --add: copy settings and rules from this member\n"
		"                        directory (default: the first one in DIR)\n"
		"      --days N          issue: certificate lifetime (default 365); expiry: exit\n"
		"                        with 4 if anything expires within N days (default 30)\n"
		"      --ca-dir DIR      issue, renew, expiry, change-ca: location of a single\n"
		"                        server's CA, if it is not in the server's tls directory\n"
		"      --peer            change-ca: change the peer CA instead of the client CA\n"
		"      --force           stop, restart: even if the server may not start again,\n"
		"                        and without verifying its table files;\n"
		"                        issue: overwrite the user's files; renew: overwrite a\n"
		"                        cluster's certificates from another CA; change-ca: run\n"
		"                        a step even if it could cut off members or clients;\n"
		"                        revoke: allow a CA, the certificate used to connect, or\n"
		"                        an issuer that the server does not know\n"
		"  -h, --help    -V, --version\n"
		"\n"
		"Exit status: 0 success, 1 failure, 2 usage error, 3 the server is not running,\n"
		"4 a certificate or CRL has expired or expires soon.\n");
}
