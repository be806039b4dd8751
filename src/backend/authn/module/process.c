/*
 * process.c
 *    Starts the program clav_module with one module, and talks to it.
 *
 * The program is executed, not only forked, so that a module sees nothing of
 * the server's memory.  It inherits one descriptor, its end of the socket, and
 * an environment of its own.  The settings go through the socket, because
 * command lines can be read by everybody.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <spawn.h>
#include <sys/socket.h>
#include <unistd.h>

/* lib and utils */
#include "lib/bytes.h"
#include "utils/elog.h"

/* this layer and below */
#include "authn/module/manager.h"
#include "claviger/module.h"
#include "process.h"

#define PROGRAM "clav_module"
#define ITS_FD 3

/*
 * set before the first fork: a new release may have replaced the running
 * program since
 */
static char program[PATH_MAX + sizeof("/" PROGRAM)];

static int spawn(const char *module, int its_end, pid_t *pid);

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
	int ends[2];
	int error;

	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0)
		return false;
	error = spawn(module, ends[1], &process->pid);
	close(ends[1]);
	process->fd = ends[0];
	if (error == 0)
		return true;
	close(ends[0]);
	*process = (ModuleProcess) {.fd = -1};
	errno = error;
	return false;
}

/* Returns 0 or an errno. */
static int
spawn(const char *module, int its_end, pid_t *pid)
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
	char fd[] = {'0' + ITS_FD, '\0'};
	char *const argv[] = {program, (char *) "--serve", fd, (char *) module,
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

	if (n < 0 && (errno == EAGAIN || errno == EINTR))
		return MODULE_NOTHING;
	return n > 0 && module_report_decode(bytes_make(packet, (size_t) n),
										 report) ?
			   MODULE_REPORTED :
			   MODULE_ENDED;
}

void
module_process_log(const char *module, const ModuleReport *report)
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

	Assert(report->kind == MODULE_LOG);
	elog_write(level, NULL, NULL, "module %s: %.*s", module,
			   (int) report->text.len, report->text.data);
}
