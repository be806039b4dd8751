/*
 * clavsql.c
 *    clavsql: the console of a running server, for people and scripts.
 *
 *  clavsql.c      options; what to run
 *  input.c      texts to statements (splitter.c), from scripts or the terminal
 *                (editor.c, history.c, complete.c, candidates.c)
 *  query.c      statements to the server, results back (connect.c, session.c)
 *  result.c     rows to where they go (table.c, records.c, safetext.c)
 *  permissions.c  dump, plan and apply
 *  command.c    backslash commands (describe.c, external_editor.c, help.c)
 */
#include "server.h"

/* system */
#include <getopt.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this program */
#include "../common/secretline.h"
#include "clavsql.h"
#include "interrupt.h"
#include "safetext.h"

/* -c and -f, in their order */
typedef struct Action
{
	const char *text;
	bool is_file;
} Action;

typedef struct Options
{
	Action *actions; /* room for one of each argument */
	int nactions;
	const char *output;
	const char *password_file;
	const char *command; /* dump, plan or apply; NULL: none */
	const char *roles;
	PlanOptions plan; /* its prefixes have room for all arguments too */
} Options;

enum
{
	OPTION_PASSWORD_FILE = 256,
	OPTION_SSLMODE,
	OPTION_CACERT,
	OPTION_CERT,
	OPTION_KEY,
	OPTION_JSON,
	OPTION_CSV,
	OPTION_ROLES,
	OPTION_PLAN,
	OPTION_NAME_PREFIX,
	OPTION_KEY_PREFIX,
	OPTION_SHARED_ROLE,
	OPTION_HELP
};

static void read_options(int argc, char **argv, Options *options,
						 Session *session);
static void read_option(int c, Options *options, Session *session);
static void take_command(int argc, char **argv, Options *options);
static void add_to_scope(PlanOptions *plan, const char *option,
						 const char *keywords);
static void check_scope(const PlanOptions *plan);
static bool is_connection(const char *argument);
static void take_connection(Target *target, char *argument);
static void run_actions(const Options *options, Session *session);
static void greet(Session *session);
static void fail_usage(const char *format, const char *what) NORETURN;

/*
 * Connect, then read statements from the terminal or run those of the options.
 */
int
main(int argc, char **argv)
{
	Session session = {
		.style = {.for_terminal = isatty(STDOUT_FILENO), .null_text = ""},
		.out = stdout,
		.uses_pager = true,
	};
	Options options = {
		.actions = xcalloc((size_t) argc, sizeof(Action)),
		.plan.scope = xcalloc((size_t) argc, sizeof(ScopeOption)),
	};
	int status = EXIT_ALL_DONE;

	elog_set_process_name("clavsql");
	safetext_set_locale();
	buf_init(&session.last, NULL);
	buf_init(&session.edited, NULL);
	connect_read_environment(&session.target);
	read_options(argc, argv, &options, &session);
	session.is_interactive = options.nactions == 0 && options.command == NULL &&
							 isatty(STDIN_FILENO) && isatty(STDOUT_FILENO);

	if (session_connect(&session))
	{
		interrupt_catch();
		if (session.is_interactive)
		{
			if (!session.is_quiet)
				greet(&session);
			input_run_terminal(&session);
			/* a mistake at the terminal is no failure of the program */
			session.has_failed = session.is_unreachable = false;
		}
		else if (options.plan.nfiles > 0)
			status = permissions_plan(&session, &options.plan,
									  strcmp(options.command, "apply") == 0);
		else if (options.command != NULL)
			permissions_dump(&session, options.roles);
		else
			run_actions(&options, &session);
	}
	session_close(&session);
	free(options.actions);
	free(options.plan.scope);
	if (!session.has_failed && fflush(stdout) != 0)
	{
		fprintf(stderr, "clavsql: could not write: %s\n", strerror(errno));
		session.has_failed = true;
	}
	return session.is_unreachable ? EXIT_NO_CONNECTION :
		   session.has_failed	  ? EXIT_STATEMENT_FAILED :
									status;
}

/* ---- options ---- */

/*
 * Read the command line, and open the password and output files.  Exits on
 * wrong usage.
 */
static void
read_options(int argc, char **argv, Options *options, Session *session)
{
	static const struct option long_options[] = {
		{"data-dir", required_argument, NULL, 'D'},
		{"host", required_argument, NULL, 'h'},
		{"port", required_argument, NULL, 'p'},
		{"user", required_argument, NULL, 'U'},
		{"username", required_argument, NULL, 'U'},
		{"password-file", required_argument, NULL, OPTION_PASSWORD_FILE},
		{"no-password", no_argument, NULL, 'w'},
		{"sslmode", required_argument, NULL, OPTION_SSLMODE},
		{"cacert", required_argument, NULL, OPTION_CACERT},
		{"cert", required_argument, NULL, OPTION_CERT},
		{"key", required_argument, NULL, OPTION_KEY},
		{"command", required_argument, NULL, 'c'},
		{"file", required_argument, NULL, 'f'},
		{"keep-going", no_argument, NULL, 'k'},
		{"json", no_argument, NULL, OPTION_JSON},
		{"csv", no_argument, NULL, OPTION_CSV},
		{"no-align", no_argument, NULL, 'A'},
		{"tuples-only", no_argument, NULL, 't'},
		{"quiet", no_argument, NULL, 'q'},
		{"expanded", no_argument, NULL, 'x'},
		{"output", required_argument, NULL, 'o'},
		{"roles", required_argument, NULL, OPTION_ROLES},
		{"plan", required_argument, NULL, OPTION_PLAN},
		{"name-prefix", required_argument, NULL, OPTION_NAME_PREFIX},
		{"key-prefix", required_argument, NULL, OPTION_KEY_PREFIX},
		{"shared-role", required_argument, NULL, OPTION_SHARED_ROLE},
		{"help", no_argument, NULL, OPTION_HELP},
		{"version", no_argument, NULL, 'V'},
		{NULL, 0, NULL, 0}};
	Target *target = &session->target;
	FILE *out;
	int c;

	while ((c = getopt_long(argc, argv, "D:h:p:U:wc:f:kAtqxo:V", long_options,
							NULL)) != -1)
		read_option(c, options, session);
	take_command(argc, argv, options);
	if (optind < argc - 1)
		fail_usage("unexpected argument \"%s\"", argv[optind + 1]);
	if (optind < argc)
		take_connection(target, argv[optind]);
	if (options->password_file != NULL)
	{
		const char *why;

		secret_free(target->password);
		target->password = secretline_read_file(options->password_file, &why);
		if (target->password == NULL)
		{
			fprintf(stderr,
					"clavsql: could not read a password from \"%s\": %s\n",
					options->password_file, why);
			exit(EXIT_WRONG_USAGE);
		}
	}
	if (options->output != NULL)
	{
		out = fopen(options->output, "we");
		if (out == NULL)
			fail_usage("could not write to \"%s\"", options->output);
		session_set_output(session, out);
	}
}

/* Handle one result of getopt_long(). */
static void
read_option(int c, Options *options, Session *session)
{
	Target *target = &session->target;
	Style *style = &session->style;

	switch (c)
	{
		case 'D':
			target->data_dir = optarg;
			break;
		case 'h':
			target->host = optarg;
			break;
		case 'p':
			target->port = optarg;
			break;
		case 'U':
			target->user = optarg;
			break;
		case OPTION_PASSWORD_FILE:
			options->password_file = optarg;
			break;
		case 'w':
			target->never_asks = true;
			break;
		case OPTION_SSLMODE:
			target->sslmode = optarg;
			break;
		case OPTION_CACERT:
			target->ca_file = optarg;
			break;
		case OPTION_CERT:
			target->cert_file = optarg;
			break;
		case OPTION_KEY:
			target->key_file = optarg;
			break;
		case 'c':
		case 'f':
			options->actions[options->nactions++] = (Action) {optarg, c == 'f'};
			break;
		case 'k':
			session->keeps_going = true;
			break;
		case 'A':
			style->format = FORMAT_UNALIGNED;
			break;
		case 't':
			style->rows_only = true;
			break;
		case 'q':
			session->is_quiet = true;
			break;
		case 'x':
			style->format = FORMAT_EXPANDED;
			break;
		case OPTION_JSON:
			style->format = FORMAT_JSON;
			break;
		case OPTION_CSV:
			style->format = FORMAT_CSV;
			break;
		case 'o':
			options->output = optarg;
			break;
		case OPTION_ROLES:
			options->roles = optarg;
			break;
		case OPTION_PLAN:
			if (optarg[0] == '\0')
				fail_usage("%s requires a plan ID", "--plan");
			options->plan.plan_id = optarg;
			break;
		case OPTION_NAME_PREFIX:
			add_to_scope(&options->plan, "--name-prefix", "NAME PREFIX");
			options->plan.nname_prefixes++;
			break;
		case OPTION_KEY_PREFIX:
			add_to_scope(&options->plan, "--key-prefix", "KEY PREFIX");
			break;
		case OPTION_SHARED_ROLE:
			add_to_scope(&options->plan, "--shared-role", "SHARED ROLE");
			break;
		case OPTION_HELP:
			help_print_usage(stdout);
			exit(EXIT_ALL_DONE);
		case 'V':
			printf("clavsql %s\n", CLAVIGER_VERSION);
			exit(EXIT_ALL_DONE);
		default:
			/* getopt_long() has said which one it does not know */
			fail_usage(NULL, NULL);
	}
}

/* If the next argument is dump, plan or apply, take it with its files. */
static void
take_command(int argc, char **argv, Options *options)
{
	const char *word = optind < argc ? argv[optind] : "";
	const bool has_file =
		strcmp(word, "plan") == 0 || strcmp(word, "apply") == 0;
	struct stat st;

	if (options->roles != NULL && strcmp(word, "dump") != 0)
		fail_usage("%s can only be used with dump", "--roles");
	if (options->plan.nscope > 0 && !has_file)
		fail_usage("%s can only be used with plan or apply",
				   "--name-prefix, --key-prefix and --shared-role");
	if (options->plan.plan_id != NULL && strcmp(word, "apply") != 0)
		fail_usage("%s can only be used with apply", "--plan");
	if (!has_file && strcmp(word, "dump") != 0)
		return;
	if (options->nactions > 0)
		fail_usage("%s cannot be used with -c or -f", word);
	options->command = argv[optind++];
	if (has_file && optind == argc)
		fail_usage("%s requires a file name", word);
	options->plan.files = &argv[optind];
	for (; has_file && optind < argc; optind++)
	{
		/* a file that a wildcard has matched must never name the server */
		if (options->plan.nfiles > 0 && optind == argc - 1 &&
			is_connection(argv[optind]) && lstat(argv[optind], &st) != 0)
			break;
		options->plan.nfiles++;
	}
	check_scope(&options->plan);
}

/* Add optarg, the argument of this option, to the scope. */
static void
add_to_scope(PlanOptions *plan, const char *option, const char *keywords)
{
	if (optarg[0] == '\0')
		fail_usage("%s must not be empty", option);
	plan->scope[plan->nscope++] = (ScopeOption) {keywords, optarg};
}

/* Reject a scope that is surely a mistake. */
static void
check_scope(const PlanOptions *plan)
{
	if (plan->nscope > 0 && plan->nname_prefixes == 0)
		fail_usage("%s require --name-prefix",
				   "--key-prefix and --shared-role");
	if (plan->nfiles > 1 && plan->nname_prefixes > 1)
		fail_usage(
			"several files share one scope, so they can have only one %s; apply each team's file separately",
			"--name-prefix");
}

/* Does the argument have the form of a connection string, or of a URI? */
static bool
is_connection(const char *argument)
{
	return strstr(argument, "://") != NULL || strchr(argument, '=') != NULL;
}

/*
 * The argument may contain a password, which every user of the machine could
 * read.
 */
static void
take_connection(Target *target, char *argument)
{
	bool is_uri = strstr(argument, "://") != NULL;

	if (!is_connection(argument))
		fail_usage(
			"\"%s\" is not a connection string; use \"host=... user=...\", a URI, or options",
			argument);
	target->conninfo = secret_take_argument(argument, is_uri ? ':' : '=');
}

/* format NULL: there is a message already */
static void
fail_usage(const char *format, const char *what)
{
	if (format != NULL)
	{
		fputs("clavsql: ", stderr);
		fprintf(stderr, format, what);
		fputc('\n', stderr);
	}
	fputs("Try \"clavsql --help\" for more information.\n", stderr);
	exit(EXIT_WRONG_USAGE);
}

/* ---- what to run ---- */

static void
run_actions(const Options *options, Session *session)
{
	if (options->nactions == 0)
		(void) input_run_file(session, "-");
	for (int i = 0; i < options->nactions && !session->is_over; i++)
	{
		if (session->has_failed && !session->keeps_going)
			break;
		if (options->actions[i].is_file)
			(void) input_run_file(session, options->actions[i].text);
		else
			input_run_text(session, options->actions[i].text);
	}
}

static void
greet(Session *session)
{
	fputs("clavsql " CLAVIGER_VERSION ".  ", stdout);
	command_run(session, "\\conninfo", &(Buf) {0});
	puts("Type \\? for commands, \\h for statements, or \\dt for tables.");
}
