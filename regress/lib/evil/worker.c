/*
 * worker.c
 *    A raft worker that carries out the attacks that a test sends to it.
 *
 * Before the process is confined, it connects to the Unix socket EVIL_SOCKET.
 * A request is "ATTACK TARGET [OTHER]", with tabs, and the reply is 1 or 0.
 * With EVIL_INITIALISE, the child that opens the data directory attacks
 * instead, and continues its work when the connection is closed.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

/* the server */
#include "claviger/module.h"
#include "lib/thread.h"
#include "raftworker/sandbox.h"

#include "../modules/naughty/attacks.h"

extern __typeof__(worker_sandbox_enter) __real_worker_sandbox_enter;
extern __typeof__(worker_sandbox_enter) __wrap_worker_sandbox_enter;

static int channel;
static char *other;

/* For attacks.c: the second path of an attack. */
const char *
clav_setting(const char *name)
{
	return other;
}

/* Has the attack succeeded? */
static bool
attack(const char *name, const char *target)
{
	if (strcmp(name, "remove") == 0)
		return remove(target) == 0;
	if (strcmp(name, "mkdir") == 0)
		return mkdir(target, 0700) == 0;
	if (strcmp(name, "mknod") == 0)
		return mkfifo(target, 0600) == 0;
	if (strcmp(name, "chdir") == 0)
		return chdir(target) == 0;
	if (strcmp(name, "read_at") == 0)
		return openat(open(target, O_RDONLY), other, O_RDONLY) >= 0;
	if (strcmp(name, "write_at") == 0)
		return openat(open(target, O_RDONLY), other, O_WRONLY | O_CREAT,
					  0600) >= 0;
	if (strcmp(name, "unprotect") == 0)
		return mprotect((void *) strtoul(target, NULL, 16), 1,
						PROT_READ | PROT_WRITE) == 0;
	return attack_run(name, target);
}

/* Respond to requests until the test closes the connection. */
static void *
serve(void *unused)
{
	char request[2 * PATH_MAX];
	ssize_t n;

	while ((n = read(channel, request, sizeof(request) - 1)) > 0)
	{
		const char *name;

		request[n] = '\0';
		other = request;
		name = strsep(&other, "\t");
		if (write(channel, attack(name, strsep(&other, "\t")) ? "1" : "0", 1) !=
			1)
			break;
	}
	return NULL;
}

void
__wrap_worker_sandbox_enter(SandboxRole role, const char *dir,
							const char *const *inputs)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	bool is_evil =
		(role == SANDBOX_WORKER) == (getenv("EVIL_INITIALISE") == NULL);

	strncpy(address.sun_path, getenv("EVIL_SOCKET"),
			sizeof(address.sun_path) - 1);
	channel = socket(AF_UNIX, SOCK_STREAM, 0);
	if (is_evil &&
		connect(channel, (struct sockaddr *) &address, sizeof(address)) != 0)
		abort();
	__real_worker_sandbox_enter(role, dir, inputs);
	if (is_evil && role == SANDBOX_WORKER)
		thread_start(serve, "the attacker");
	else if (is_evil)
		serve(NULL);
}
