/*
 * broker.c
 *    The process that opens the declared files for a confined module.
 *
 * A rule of Landlock belongs to an inode.  A rule for a file ends when the file
 * is replaced or rotated, and a rule for its directory would open the key
 * beside it.  So declared files have no rule.  The kernel passes each openat()
 * of the module to the broker (seccomp_unotify(2)), which is outside of the
 * sandbox:
 *
 *  a declared path        the broker opens it, and the module gets the descriptor
 *  another path, to read  the call goes on, and Landlock decides
 *  another path, to write EACCES
 *
 * Another thread of the module can change the path after the broker has read
 * it.  That gains nothing: the broker opens its own copy of a declared path,
 * and Landlock checks the path that the kernel reads.  The flags are in a
 * register, and cannot change.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/proctitle.h"

/* this program */
#include "host.h"

#define WRITING_FLAGS (O_ACCMODE | O_CREAT | O_TRUNC)
#define PASSED_FLAGS \
	(WRITING_FLAGS | O_APPEND | O_EXCL | O_NOFOLLOW | O_NONBLOCK | O_SYNC)

typedef struct AllowedFile
{
	char *path;
	bool is_writable;
} AllowedFile;

/* a message of one byte that carries a descriptor */
typedef struct FdMessage
{
	struct msghdr header;
	struct iovec part;
	char byte;
	_Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
} FdMessage;

static AllowedFile *files;
static uint32_t nfiles;
static uint32_t files_cap;

static void on_broker_exit(int signo);
static void serve(int listener, int memory, const ConfineOptions *options);
static const char *find_allowed(int memory, uint64_t address, bool is_writing);
static int open_for(int listener, const struct seccomp_notif *call,
					const char *path);
static bool is_secret(const char *path, const ConfineOptions *options);
static bool is_same_file(const char *a, const char *b);
static int receive_listener(int channel);
static struct cmsghdr *init_message(FdMessage *message);

void
broker_allow(const char *path, bool is_writable)
{
	size_t bytes = strlen(path) + 1;

	array_reserve(NULL, files, files_cap, nfiles + 1);
	files[nfiles++] =
		(AllowedFile) {memcpy(xmalloc(bytes), path, bytes), is_writable};
}

bool
broker_is_allowed(const char *path)
{
	for (uint32_t i = 0; i < nfiles; i++)
	{
		if (is_same_file(files[i].path, path))
			return true;
	}
	return false;
}

/*
 * The module's process opens its memory itself, because the system may forbid
 * that to the broker (kernel.yama.ptrace_scope).
 */
int
broker_start(const ConfineOptions *options)
{
	int memory = open("/proc/self/mem", O_RDONLY | O_CLOEXEC);
	struct sigaction action = {.sa_handler = on_broker_exit,
							   .sa_flags = SA_NOCLDSTOP};
	pid_t module = getpid();
	pid_t pid;
	int ends[2];

	sigaction(SIGCHLD, &action, NULL);
	if (memory < 0 || socketpair(AF_UNIX, SOCK_STREAM, 0, ends) != 0 ||
		(pid = fork()) < 0)
		return -1;
	if (pid == 0)
	{
		proctitle_set("file broker");
		if (prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == module)
			serve(receive_listener(ends[1]), memory, options);
		_exit(1);
	}
	close(memory);
	close(ends[1]);
	return ends[0];
}

bool
broker_hand_over(int channel, int listener)
{
	FdMessage message;
	bool is_sent;

	memcpy(CMSG_DATA(init_message(&message)), &listener, sizeof(listener));
	is_sent = sendmsg(channel, &message.header, 0) == 1;
	close(channel);
	close(listener);
	return is_sent;
}

/* The module could open no file any more.  The server starts a new process. */
static void
on_broker_exit(int signo)
{
	_exit(1);
}

/* ---- in the broker ---- */

/* Decide each openat() of the module.  Returns if the listener fails. */
static void
serve(int listener, int memory, const ConfineOptions *options)
{
	for (;;)
	{
		struct seccomp_notif call = {0};
		struct seccomp_notif_resp response = {0};
		const char *path;
		bool is_writing;

		if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0)
		{
			/* ENOENT: a signal has interrupted the module's call */
			if (errno == EINTR || errno == ENOENT)
				continue;
			return;
		}
		response.id = call.id;
		is_writing = (call.data.args[2] & WRITING_FLAGS) != 0;
		path = find_allowed(memory, call.data.args[1], is_writing);
		if (path == NULL && !is_writing)
			response.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE;
		else if (path == NULL || is_secret(path, options))
			response.error = -EACCES;
		else if ((response.error = -open_for(listener, &call, path)) == 0)
			continue;
		/* this fails only if the call has been interrupted */
		(void) ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
	}
}

/*
 * The declared path that equals the one at an address of the module, or NULL.
 */
static const char *
find_allowed(int memory, uint64_t address, bool is_writing)
{
	char path[PATH_MAX + 1];
	/* the result is short if the mapping ends */
	ssize_t n = pread(memory, path, PATH_MAX, (off_t) address);

	path[n < 0 ? 0 : n] = '\0';
	for (uint32_t i = 0; i < nfiles; i++)
	{
		if (strcmp(files[i].path, path) == 0 &&
			(files[i].is_writable || !is_writing))
			return files[i].path;
	}
	return NULL;
}

/*
 * Open a file, and end the call with it.  Returns 0, or an errno for the call.
 */
static int
open_for(int listener, const struct seccomp_notif *call, const char *path)
{
	int fd = open(path, (int) (call->data.args[2] & PASSED_FLAGS) | O_NOCTTY,
				  (mode_t) (call->data.args[3] & DEFFILEMODE));
	struct seccomp_notif_addfd result = {
		.id = call->id,
		.flags = SECCOMP_ADDFD_FLAG_SEND,
		.srcfd = (uint32_t) fd,
		.newfd_flags = O_CLOEXEC,
	};
	int error;

	if (fd < 0)
		return errno;
	error = ioctl(listener, SECCOMP_IOCTL_NOTIF_ADDFD, &result) < 0 ? errno : 0;
	close(fd);
	return error;
}

/* Since the start, a declared path may have become a link to a key. */
static bool
is_secret(const char *path, const ConfineOptions *options)
{
	for (uint32_t i = 0; i < options->nsecrets; i++)
	{
		if (is_same_file(path, options->secrets[i]))
			return true;
	}
	return false;
}

static bool
is_same_file(const char *a, const char *b)
{
	struct stat first;
	struct stat second;

	return stat(a, &first) == 0 && stat(b, &second) == 0 &&
		   first.st_dev == second.st_dev && first.st_ino == second.st_ino;
}

/* Returns -1 if the module's process has sent none. */
static int
receive_listener(int channel)
{
	FdMessage message;
	struct cmsghdr *rights = init_message(&message);
	int listener = -1;

	if (recvmsg(channel, &message.header, 0) == 1 &&
		message.header.msg_controllen > 0)
		memcpy(&listener, CMSG_DATA(rights), sizeof(listener));
	return listener;
}

/* Returns the control message, whose data are the descriptor. */
static struct cmsghdr *
init_message(FdMessage *message)
{
	struct cmsghdr *rights;

	*message = (FdMessage) {
		.header = {.msg_iov = &message->part,
				   .msg_iovlen = 1,
				   .msg_control = message->control,
				   .msg_controllen = sizeof(message->control)},
		.part = {.iov_base = &message->byte, .iov_len = 1},
	};
	rights = CMSG_FIRSTHDR(&message->header);
	rights->cmsg_level = SOL_SOCKET;
	rights->cmsg_type = SCM_RIGHTS;
	rights->cmsg_len = CMSG_LEN(sizeof(int));
	return rights;
}
