/*
 * main.c
 *    clav_module: the program in which a module runs.
 *
 * The server starts it with --serve FD.  People use it to try a module; see
 * print_help().
 *
 * The server talks to it through FD; see common/modulewire.h.  Each process
 * serves one module.  It ends with the server's end of the socket, or if the
 * process that started it dies.
 *
 * Modules lie in ../lib/claviger beside this program, or in --dir.
 */
#include "server.h"

/* system */
#include <dlfcn.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

/* lib and utils */
#include "lib/proctitle.h"
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this program */
#include "common/label.h"
#include "common/logop.h"
#include "common/policy.h"
#include "host.h"

#define DIR_FROM_PROGRAM "../lib/claviger"

/* how often and for how long a deferred request of a person is repeated */
#define DEFER_PAUSE_MS 50
#define DEFER_MAX_MS 120000

typedef struct Command
{
	const char *name;
	ModuleCall call;
	bool needs_user;
} Command;

static const Command commands[] = {
	{"start", MODULE_START, false},
	{"login", MODULE_AUTHENTICATE, true},
	{"token", MODULE_AUTHENTICATE, false},
	{"password", MODULE_CHECK_PASSWORD, true},
	{"limits", MODULE_LIMIT, true},
	{"audit", MODULE_AUDIT, false},
};

static int server_fd = -1;
static ConfineOptions confine;
static ClavResult last_result;
static bool is_starting; /* report_to_person() says nothing of success */

/* protected by report_lock, because a module's own threads may log and count */
static pthread_mutex_t report_lock = PTHREAD_MUTEX_INITIALIZER;
static Buf unsent_metric; /* its name; empty: none */
static uint64_t unsent_count;

static const ClavModule *load(const char *dir, const char *name);
static char *default_dir(void);
static int serve(const ClavModule *module, const char *name);
static void announce_counters(const ClavModule *module);
static void work_until_request(const ClavModule *module);
static void report_to_server(const ModuleReport *report);
static void flush_count(void);
static void send_count(void);
static void send_report(const ModuleReport *report);
static int try_module(const ClavModule *module, int argc, char **argv);
static void ask_until_decided(const ClavModule *module,
							  const ModuleRequest *request);
static const Command *find_command(const char *name);
static Bytes read_secret(void);
static void report_to_person(const ModuleReport *report);
static void print_identity(const ModuleReport *report);
static void print_policy(Bytes policy);
static void describe(const ClavModule *module);
static int usage(void);
static void print_help(FILE *out);

/*
 * Load a module, then serve the server, describe the module, or try it with the
 * arguments.
 */
int
main(int argc, char **argv)
{
	const char *dir = NULL;
	const ClavModule *module;

	proctitle_init(argc, argv);
	/* modules use sockets, and learn from the result that a peer has gone */
	signal(SIGPIPE, SIG_IGN);
	argc--;
	argv++;
	if (argc == 1 && strcmp(argv[0], "--help") == 0)
	{
		print_help(stdout);
		return 0;
	}
	if (argc == 1 && strcmp(argv[0], "--version") == 0)
	{
		printf("clav_module %s\n", CLAVIGER_VERSION);
		return 0;
	}
	confine.secrets = xcalloc((size_t) argc + 1, sizeof(*confine.secrets));
	for (; argc >= 2 && argv[0][0] == '-'; argc--, argv++)
	{
		if (strcmp(argv[0], "--no-sandbox") == 0)
		{
			confine.is_off = true;
			continue;
		}
		if (strcmp(argv[0], "--dir") == 0)
			dir = argv[1];
		else if (strcmp(argv[0], "--serve") == 0)
			server_fd = atoi(argv[1]);
		else if (strcmp(argv[0], "--secret") == 0)
			confine.secrets[confine.nsecrets++] = argv[1];
		else
			return usage();
		argc--;
		argv++;
	}
	if (argc < 1 || argv[0][0] == '-')
		return usage();
	confine.is_serving = server_fd >= 0;
	host_init(server_fd >= 0 ? report_to_server : report_to_person, &confine);
	module = load(dir, argv[0]);
	if (module == NULL)
		return 1;
	if (server_fd >= 0)
		return serve(module, argv[0]);
	if (argc == 1)
	{
		describe(module);
		return 0;
	}
	return try_module(module, argc - 1, argv + 1);
}

/* ---- loading ---- */

/* NULL after clav_log(). */
static const ClavModule *
load(const char *dir, const char *name)
{
	char *path;
	char *own_dir = dir == NULL ? default_dir() : NULL;
	void *library;
	const ClavModule *module;

	if (strchr(name, '/') != NULL)
	{
		clav_log(CLAV_ERROR, "\"%s\" is not a valid module name", name);
		return NULL;
	}
	if (asprintf(&path, "%s/%s.so", dir == NULL ? own_dir : dir, name) < 0)
		return NULL;
	free(own_dir);
	library = dlopen(path, RTLD_NOW | RTLD_LOCAL);
	if (library == NULL)
		clav_log(CLAV_ERROR, "there is no module \"%s\": %s", name, dlerror());
	free(path);
	if (library == NULL)
		return NULL;
	module = dlsym(library, "clav_module");
	if (module == NULL || module->name == NULL)
		clav_log(CLAV_ERROR, "%s.so is not a Claviger module", name);
	else if (module->api != CLAV_MODULE_API)
		clav_log(CLAV_ERROR,
				 "module \"%s\" was built for interface version %" PRIu32
				 ", but this server has version %d: rebuild the module",
				 name, module->api, CLAV_MODULE_API);
	else
		return module;
	return NULL;
}

/* The directory of modules, relative to this program.  The caller frees it. */
static char *
default_dir(void)
{
	char program[PATH_MAX];
	ssize_t n = readlink("/proc/self/exe", program, sizeof(program) - 1);
	char *slash;
	char *dir;

	program[n < 0 ? 0 : n] = '\0';
	slash = strrchr(program, '/');
	if (slash != NULL)
		*slash = '\0';
	return asprintf(&dir, "%s/" DIR_FROM_PROGRAM, program) < 0 ? strdup("") :
																 dir;
}

/* ---- for the server ---- */

/*
 * Handle the server's requests until it closes the socket.  Returns the exit
 * status.
 */
static int
serve(const ClavModule *module, const char *name)
{
	static uint8_t packet[MODULE_MAX_BYTES];
	char title[128];
	ssize_t n;

	snprintf(title, sizeof(title), "module %s", name);
	proctitle_set(title);
	/* a module that blocks would not see the end of the socket */
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	while ((n = recv(server_fd, packet, sizeof(packet), 0)) > 0)
	{
		ModuleRequest request;
		bool is_good;

		if (!module_request_decode(bytes_make(packet, (size_t) n), &request))
		{
			clav_log(CLAV_ERROR, "the server's request is malformed");
			return 1;
		}
		is_good = host_handle_request(module, &request) == CLAV_OK ||
				  request.call != MODULE_START;
		secret_wipe(packet, (size_t) n);
		/* without its settings, the module cannot do anything */
		if (!is_good)
			return 1;
		if (request.call == MODULE_START)
			announce_counters(module);
		work_until_request(module);
	}
	return 0;
}

/* Make the module's counters appear in /metrics before their first event. */
static void
announce_counters(const ClavModule *module)
{
	for (const ClavMetric *m = module->metrics; m != NULL && m->name != NULL;
		 m++)
		clav_count(m->name, 0);
	flush_count();
}

/*
 * Wait for the server's next request.  Call module->work() when it is due, also
 * if a request waits already.
 */
static void
work_until_request(const ClavModule *module)
{
	static int64_t due_ms; /* -1: never again; 0: now */
	struct pollfd server = {.fd = server_fd, .events = POLLIN};
	int timeout_ms;

	if (module->work == NULL)
		return;
	do
	{
		int64_t left_ms = due_ms - clock_monotonic_ms();

		if (due_ms >= 0 && left_ms <= 0)
		{
			int64_t pause_ms = module->work();

			flush_count();
			due_ms = pause_ms < 0 ? -1 : clock_monotonic_ms() + pause_ms;
			left_ms = pause_ms;
		}
		timeout_ms = due_ms < 0		   ? -1 :
					 left_ms > INT_MAX ? INT_MAX :
										 (int) left_ms;
	} while (poll(&server, 1, timeout_ms) == 0);
}

/* Counts of one metric in a row are added up, because an audit has many. */
static void
report_to_server(const ModuleReport *report)
{
	pthread_mutex_lock(&report_lock);
	if (report->kind != MODULE_COUNT ||
		!bytes_equal(report->text, buf_bytes(&unsent_metric)))
		send_count();
	if (report->kind != MODULE_COUNT)
		send_report(report);
	else
	{
		unsent_metric.len = 0;
		buf_append(&unsent_metric, report->text.data, report->text.len);
		unsent_count += report->n;
	}
	pthread_mutex_unlock(&report_lock);
}

/* Send the sum that report_to_server() has held back. */
static void
flush_count(void)
{
	pthread_mutex_lock(&report_lock);
	send_count();
	pthread_mutex_unlock(&report_lock);
}

/* The same for a caller that holds report_lock. */
static void
send_count(void)
{
	if (unsent_metric.len > 0)
		send_report(&(ModuleReport) {.kind = MODULE_COUNT,
									 .text = buf_bytes(&unsent_metric),
									 .n = unsent_count});
	unsent_metric.len = unsent_count = 0;
}

static void
send_report(const ModuleReport *report)
{
	Buf text;

	buf_init(&text, NULL);
	module_report_encode(report, &text);
	/* if the server has gone, so does this process */
	if (send(server_fd, text.data, text.len, 0) < 0)
		exit(1);
	buf_free(&text);
}

/* ---- for a person ---- */

/*
 * Start the module and send it the one request of the command line.  Returns
 * the exit status.
 */
static int
try_module(const ClavModule *module, int argc, char **argv)
{
	ModuleRequest request = {
		.call = MODULE_START,
		.address = BYTES_LITERAL("local"),
	};
	const Command *command;
	Buf settings;
	Buf roles;
	Bytes secret = BYTES_EMPTY;

	buf_init(&settings, NULL);
	for (; argc > 0 && strchr(argv[0], '=') != NULL; argc--, argv++)
	{
		char *value = strchr(argv[0], '=');

		module_setting_add(&settings,
						   bytes_make(argv[0], (size_t) (value - argv[0])),
						   bytes_from_cstr(value + 1));
	}
	command = argc > 0 ? find_command(argv[0]) : NULL;
	if (command == NULL || argc < 1 + command->needs_user ||
		(argc > 1 + command->needs_user && command->call != MODULE_LIMIT))
		return usage();
	request.settings = buf_bytes(&settings);
	is_starting = command->call != MODULE_START;
	host_handle_request(module, &request);
	is_starting = false;
	buf_free(&settings);
	if (last_result != CLAV_OK || command->call == MODULE_START)
		return last_result != CLAV_OK;
	request.call = command->call;
	buf_init(&roles, NULL);
	for (int i = 2; i < argc; i++)
		role_names_add(&roles, bytes_from_cstr(argv[i]));
	request.roles = buf_bytes(&roles);
	if (command->call != MODULE_LIMIT)
		secret = read_secret();
	if (command->call == MODULE_AUDIT)
		request.event = secret;
	else if (command->needs_user)
	{
		request.loggable_user = request.user = bytes_from_cstr(argv[1]);
		request.password = secret;
	}
	else
		request.token = secret;
	ask_until_decided(module, &request);
	return last_result != CLAV_OK;
}

/* Repeat a request while the module defers it, as the server does. */
static void
ask_until_decided(const ClavModule *module, const ModuleRequest *request)
{
	const int64_t until_ms = clock_monotonic_ms() + DEFER_MAX_MS;
	bool has_work = module->work != NULL;

	while (host_handle_request(module, request) == CLAV_DEFER &&
		   clock_monotonic_ms() < until_ms)
	{
		poll(NULL, 0, DEFER_PAUSE_MS);
		has_work = has_work && module->work() >= 0;
	}
	if (last_result == CLAV_DEFER)
		printf("unavailable: the module has not decided\n");
}

static const Command *
find_command(const char *name)
{
	for (size_t i = 0; i < lengthof(commands); i++)
	{
		if (strcmp(commands[i].name, name) == 0)
			return &commands[i];
	}
	return NULL;
}

/* The first line of the standard input. */
static Bytes
read_secret(void)
{
	static char line[MODULE_MAX_BYTES];

	if (fgets(line, sizeof(line), stdin) == NULL)
		line[0] = '\0';
	return bytes_strip_line_end(bytes_from_cstr(line));
}

/* Print a report in place of sending it to a server. */
static void
report_to_person(const ModuleReport *report)
{
	static const char *const results[] = {"ok", "refused", "not mine",
										  "unavailable"};
	static const char *const levels[] = {"debug", "info", "warning", "error"};

	switch (report->kind)
	{
		case MODULE_RESPONSE:
			last_result = (ClavResult) report->result;
			if (last_result == CLAV_DEFER ||
				(is_starting && last_result == CLAV_OK))
				break;
			printf("%s", results[report->result % lengthof(results)]);
			if (report->text.len > 0 && report->policy.len == 0)
				printf(": %.*s", (int) report->text.len, report->text.data);
			if (last_result == CLAV_OK && report->user.len > 0)
				print_identity(report);
			print_policy(report->policy);
			printf("\n");
			break;
		case MODULE_LOG:
			fprintf(stderr, "%s: %.*s\n",
					levels[report->result % lengthof(levels)],
					(int) report->text.len, report->text.data);
			break;
		case MODULE_COUNT:
			fprintf(stderr, "count: %.*s + %" PRIu64 "\n",
					(int) report->text.len, report->text.data, report->n);
			break;
		case MODULE_SPACE:
			break;
		case MODULE_RECHECK_ALL:
			fprintf(stderr, "all tokens must be checked again\n");
			break;
		case MODULE_SANDBOX:
			if (!is_starting)
				fprintf(stderr, "sandbox: %.*s\n", (int) report->text.len,
						report->text.data);
			break;
		case MODULE_REPORTS:
			break;
	}
}

/* Print user, roles and expiry for a person who tries the module. */
static void
print_identity(const ModuleReport *report)
{
	const Label label = label_make(report->label);
	Cursor roles = cursor_make(report->roles);
	uint32_t len;
	Bytes name;

	printf(": user %.*s", (int) report->user.len, report->user.data);
	if (report->is_stored)
		printf(", as stored in the server");
	else
		printf(", roles:");
	while (cursor_get_u32(&roles, &len) && cursor_get_raw(&roles, len, &name))
		printf(" %.*s", (int) name.len, name.data);
	if (report->expires_s != 0)
		printf(", until %" PRId64, report->expires_s);
	if (label.len > 0)
		printf(", label: %.*s", (int) label.len, label.text);
}

/* Print a line for each range that the module allows or denies. */
static void
print_policy(Bytes policy)
{
	Cursor items;
	PolicyItem item;

	(void) policy_open(policy, &items);
	while (policy_next(&items, &item))
	{
		Bytes end = keyrange_wire_end(&item.range);

		printf("\n\t%s %s%s [%.*s, %.*s)",
			   (item.flags & POLICY_ALLOW) != 0 ? "allow" : "deny",
			   (item.flags & POLICY_READ) != 0 ? "read" : "",
			   (item.flags & POLICY_WRITE) != 0 ? "write" : "",
			   (int) item.range.begin.len, item.range.begin.data, (int) end.len,
			   end.data);
	}
}

/* Print the purpose and the options of a module. */
static void
describe(const ClavModule *module)
{
	printf("%s: %s\n", module->name, module->text == NULL ? "" : module->text);
	for (const ClavSetting *s = module->settings; s != NULL && s->name != NULL;
		 s++)
	{
		printf("\t%s", s->name);
		if (s->initial == NULL)
			printf(" (required)");
		else if (s->initial[0] != '\0')
			printf("=%s", s->initial);
		printf("\t%s\n", s->text);
	}
}

static int
usage(void)
{
	print_help(stderr);
	return 2;
}

static void
print_help(FILE *out)
{
	fprintf(
		out,
		"clav_module tests a module without a server.  If no command is given, it\n"
		"describes the module.\n"
		"\n"
		"usage: clav_module [--dir DIR] [--no-sandbox] NAME [[OPTION=VALUE ...] COMMAND]\n"
		"\n"
		"Commands:\n"
		"  start                   check the module's options and show its sandbox\n"
		"  login USER              check a password read from stdin\n"
		"  token                   check a token read from stdin\n"
		"  password USER           check a new password read from stdin\n"
		"  limits USER [ROLE ...]  show the policy for this user\n"
		"  audit                   record an event read from stdin\n"
		"\n"
		"Options:\n"
		"  --dir DIR       module directory (default ../lib/claviger, relative to this\n"
		"                  program)\n"
		"  --no-sandbox    run the module unconfined, as when module_sandbox is off\n"
		"  --secret PATH   fail if the sandbox allows the module to read PATH\n"
		"  --serve FD      accept requests on this descriptor (used only by the server)\n"
		"  --help    --version\n");
}
