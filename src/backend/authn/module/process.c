/*
 * process.c
 *    Starts the program clav_module with one module, and talks to it.
 *
 * The program is executed, not only forked, so that a module sees nothing of
 * the server's memory.  It inherits one descriptor, its end of the socket, and
 * an environment of its own.  The settings go through the socket, because
 * command lines can be read by everybody.
 *
 * The process confines itself before it runs the module.  The command line
 * names the server's secrets, so that it can check its sandbox against them.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <spawn.h>
#include <sys/socket.h>
#include <unistd.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/bytes.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/limitlog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/module/manager.h"
#include "claviger/module.h"
#include "process.h"

/* the part of a message that tells it apart from others */
#define CAUSE_BYTES 256

#define PROGRAM "clav_module"
#define ITS_FD 3
#define KEY_SETTING_SUFFIX "key_file"
#define JWT_KEY_OPTION ",priv-key="

typedef struct CommandLine
{
	MemContext *mcx;
	char **words; /* ends with NULL */
	uint32_t nwords;
	uint32_t cap;
} CommandLine;

/*
 * set before the first fork: a new release may have replaced the running
 * program since
 */
static char program[PATH_MAX + sizeof("/" PROGRAM)];

static void make_command_line(CommandLine *line, const char *module);
static void add_secret(CommandLine *line, const char *path);
static void add_word(CommandLine *line, const char *word);
static int spawn(char *const argv[], int its_end, pid_t *pid);

void
module_find_program(void)
{
	ssize_t n = readlink("/proc/self/exe", program, PATH_MAX);
	char *slash;

	program[n < 0 ? 0 : n] = '\0';
	slash = strrchr(program, '/');
	strcpy(slash == NULL ? program : slash + 1, PROGRAM);
}

/* Start a process for a module, connected by a socket pair. */
bool
module_process_start(const char *module, ModuleProcess *process)
{
	CommandLine line = {0};
	int ends[2];
	int error;

	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0)
		return false;
	line.mcx = mcx_create(NULL, "command line");
	make_command_line(&line, module);
	error = spawn(line.words, ends[1], &process->pid);
	mcx_destroy(line.mcx);
	close(ends[1]);
	process->fd = ends[0];
	if (error == 0)
		return true;
	close(ends[0]);
	*process = (ModuleProcess) {.fd = -1};
	errno = error;
	return false;
}

void
module_describe_sandbox(Buf *out)
{
	CommandLine line = {.mcx = mcx_create(NULL, "command line")};

	make_command_line(&line, "");
	for (uint32_t i = 0; i < line.nwords; i++)
		buf_append(out, line.words[i], strlen(line.words[i]) + 1);
	mcx_destroy(line.mcx);
}

/* Every setting whose name ends in key_file counts as a secret. */
static void
make_command_line(CommandLine *line, const char *module)
{
	const char *jwt_key = strstr(guc_auth_token, JWT_KEY_OPTION);
	GucInfo setting;

	add_word(line, program);
	add_word(line, "--serve");
	add_word(line, mcx_printf(line->mcx, "%d", ITS_FD));
	if (!guc_module_sandbox)
		add_word(line, "--no-sandbox");
	add_secret(line, guc_data_dir);
	add_secret(line, guc_archive_directory);
	for (size_t i = 0; guc_describe(i, &setting); i++)
	{
		const char *suffix = strstr(setting.name, KEY_SETTING_SUFFIX);

		if (suffix != NULL && strcmp(suffix, KEY_SETTING_SUFFIX) == 0)
			add_secret(line, setting.value);
	}
	if (jwt_key != NULL)
	{
		jwt_key += strlen(JWT_KEY_OPTION);
		add_secret(line,
				   mcx_strndup(line->mcx, jwt_key, strcspn(jwt_key, ",")));
	}
	add_word(line, module);
}

/* The process runs in another directory, so it gets an absolute path. */
static void
add_secret(CommandLine *line, const char *path)
{
	char dir[PATH_MAX];

	if (path[0] == '\0')
		return;
	if (path[0] != '/' && getcwd(dir, sizeof(dir)) != NULL)
		path = mcx_printf(line->mcx, "%s/%s", dir, path);
	add_word(line, "--secret");
	add_word(line, path);
}

static void
add_word(CommandLine *line, const char *word)
{
	array_reserve(line->mcx, line->words, line->cap, line->nwords + 2);
	line->words[line->nwords++] = mcx_strdup(line->mcx, word);
	line->words[line->nwords] = NULL;
}

/* Returns 0 or an errno. */
static int
spawn(char *const argv[], int its_end, pid_t *pid)
{
	/*
	 * posix_spawn() changes none of these texts.  With GLIBC_TUNABLES, free()
	 * overwrites memory, because libraries leave copies of passwords there.
	 */
	char *const environment[] = {
		(char *) "PATH=/usr/sbin:/usr/bin:/sbin:/bin",
		(char *) "LC_ALL=C.UTF-8",
		(char
			 *) "GLIBC_TUNABLES=glibc.malloc.tcache_count=0:glibc.malloc.perturb=1",
		NULL};
	posix_spawn_file_actions_t actions;
	posix_spawnattr_t attributes;
	sigset_t none;
	sigset_t all;
	int error;

	sigemptyset(&none);
	sigfillset(&all);
	if ((error = posix_spawn_file_actions_init(&actions)) != 0)
		return error;
	if ((error = posix_spawnattr_init(&attributes)) != 0)
	{
		posix_spawn_file_actions_destroy(&actions);
		return error;
	}
	(void) posix_spawnattr_setsigmask(&attributes, &none);
	(void) posix_spawnattr_setsigdefault(&attributes, &all);
	(void) posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK |
													 POSIX_SPAWN_SETSIGDEF);
	/* dup2() clears FD_CLOEXEC also if both numbers are equal */
	if ((error = posix_spawn_file_actions_adddup2(&actions, its_end, ITS_FD)) ==
			0 &&
		(error = posix_spawn_file_actions_addclosefrom_np(&actions,
														  ITS_FD + 1)) == 0 &&
		(error = posix_spawn_file_actions_addchdir_np(&actions, "/")) == 0)
		error =
			posix_spawn(pid, program, &actions, &attributes, argv, environment);
	posix_spawnattr_destroy(&attributes);
	posix_spawn_file_actions_destroy(&actions);
	return error;
}

bool
module_process_send(const ModuleProcess *process, const ModuleRequest *request)
{
	Buf text;
	bool is_sent;

	buf_init(&text, NULL);
	module_request_encode(request, &text);
	is_sent = text.len <= MODULE_MAX_BYTES &&
			  send(process->fd, text.data, text.len,
				   MSG_DONTWAIT | MSG_NOSIGNAL) == (ssize_t) text.len;
	secret_wipe(text.data, text.len);
	buf_free(&text);
	return is_sent;
}

ModuleReceipt
module_process_receive(const ModuleProcess *process, ModuleReport *report)
{
	static uint8_t packet[MODULE_MAX_BYTES];
	ssize_t n = recv(process->fd, packet, sizeof(packet), MSG_DONTWAIT);

	/*
	 * If the process has exited without reading its request, the kernel reports
	 * that once, ahead of the messages that say why.
	 */
	if (n < 0 && errno == ECONNRESET)
		n = recv(process->fd, packet, sizeof(packet), MSG_DONTWAIT);
	if (n < 0 && (errno == EAGAIN || errno == EINTR))
		return MODULE_NOTHING;
	return n > 0 && module_report_decode(bytes_make(packet, (size_t) n),
										 report) ?
			   MODULE_REPORTED :
			   MODULE_ENDED;
}

void
module_process_log(const char *module, const ModuleReport *report,
				   const char *address)
{
	static const LogLevel levels[] = {
		[CLAV_DEBUG] = LOG_LEVEL_DEBUG,
		[CLAV_INFO] = LOG_LEVEL_INFO,
		[CLAV_WARNING] = LOG_LEVEL_WARNING,
		[CLAV_ERROR] = LOG_LEVEL_ERROR,
	};
	LogLevel level = report->result < lengthof(levels) ?
						 levels[report->result] :
						 LOG_LEVEL_ERROR;
	char cause[CAUSE_BYTES];

	Assert(report->kind == MODULE_LOG || report->kind == MODULE_SANDBOX);
	snprintf(cause, sizeof(cause), "%.*s", (int) report->text.len,
			 report->text.data);
	if (address != NULL && !limitlog_admit(level, address, cause))
		return;
	elog_write(level, NULL, NULL, "module %s: %s%.*s", module,
			   report->kind == MODULE_SANDBOX ? "sandbox " : "",
			   (int) report->text.len, report->text.data);
}
