/*
 * broker.c
 *    The process that accesses files by name for a confined process.
 *
 * A rule of Landlock belongs to an inode.  A rule for a file ends when the file
 * is replaced or rotated, and a rule for its directory would open the key
 * beside it.  So such files have no rule.  The kernel passes each call that
 * opens, creates, renames or removes a path to the broker (seccomp_unotify(2)),
 * which is outside of the sandbox:
 *
 *  the policy grants it     the broker makes the call, and passes the result on
 *  another path, to read    the call continues, and Landlock decides
 *  another path, to change  EACCES
 *
 * Another thread of the caller can change the path after the broker has read
 * it.  That gains nothing: the broker uses the copy that it has checked, and
 * Landlock checks the path that the kernel reads.  The flags are in a register,
 * and cannot change.
 *
 * Each granted call runs in a thread of its own, so that an archive that hangs
 * does not stop the raft log.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* lib and utils */
#include "lib/errtext.h"
#include "lib/proctitle.h"
#include "utils/confine.h"
#include "utils/mmgr.h"
#include "utils/runchild.h"

#define WRITING_FLAGS (O_ACCMODE | O_CREAT | O_TRUNC)
#define PASSED_FLAGS \
	(WRITING_FLAGS | O_APPEND | O_DIRECT | O_DIRECTORY | O_EXCL | O_NOFOLLOW | \
	 O_NONBLOCK | O_SYNC)

/* A system call whose first arguments are paths. */
typedef struct PathCall
{
	int number;
	int npaths;
	bool is_at;		 /* the descriptor of a directory precedes each path */
	unsigned rights; /* that each path needs */
} PathCall;

/* An intercepted call.  Once granted, its arguments point to paths. */
typedef struct BrokerCall
{
	struct seccomp_notif notification;
	char paths[2][PATH_MAX];
} BrokerCall;

/* a message of one byte that carries a descriptor */
typedef struct FdMessage
{
	struct msghdr header;
	struct iovec part;
	char byte;
	_Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
} FdMessage;

static const PathCall path_calls[] = {
	{SYS_openat, 1, true, BROKER_WRITE},
	{SYS_mkdirat, 1, true, BROKER_ALL},
	{SYS_renameat, 2, true, BROKER_ALL},
	{SYS_unlinkat, 1, true, BROKER_REMOVE},
#ifdef SYS_mkdir /* not on arm64 */
	{SYS_mkdir, 1, false, BROKER_ALL},
	{SYS_rename, 2, false, BROKER_ALL},
	{SYS_rmdir, 1, false, BROKER_REMOVE},
	{SYS_unlink, 1, false, BROKER_REMOVE},
#endif
};

/* in the broker; set before its first thread starts */
static struct
{
	const Confinement *confinement;
	int memory;		 /* /proc/PID/mem of the confined process */
	int descriptors; /* its /proc/PID/fd */
	int listener;
} broker;

static pid_t broker_pid;

static bool try_notifications(const void *unused, char *error,
							  size_t error_size);
static void on_child_exit(int signo, siginfo_t *info, void *context);
static void serve(void);
static bool is_reading(const BrokerCall *call);
static bool grant(BrokerCall *call);
static bool read_path(int dir_fd, uint64_t address, char *path);
static const char *find_directory(int dir_fd);
static unsigned rights_of(const char *path);
static bool have_same_directory(const char *a, const char *b);
static void *perform(void *arg);
static void respond(BrokerCall *call, int result, uint32_t flags);
static int receive_listener(int channel);
static struct cmsghdr *init_message(FdMessage *message);

/*
 * Test for seccomp notifications in a child, because a filter cannot be
 * removed.
 */
bool
broker_is_available(void)
{
	char error[128];

	if (run_in_child(try_notifications, NULL, error, sizeof(error)))
		return true;
	/* a child that could not run proves nothing; broker_start() will tell */
	errno = atoi(error);
	return errno == 0;
}

/*
 * Fork the broker, before the sandbox is entered.  The confined process opens
 * its memory itself, because the system may forbid that to the broker
 * (kernel.yama.ptrace_scope).
 */
int
broker_start(const Confinement *confinement)
{
	pid_t parent = getpid();
	int ends[2];

	Assert(confinement->broker_policy != NULL);
	broker.confinement = confinement;
	if ((broker.memory = open("/proc/self/mem", O_RDONLY | O_CLOEXEC)) < 0 ||
		(broker.descriptors = open("/proc/self/fd", O_PATH | O_CLOEXEC)) < 0 ||
		socketpair(AF_UNIX, SOCK_STREAM, 0, ends) != 0 ||
		(broker_pid = fork()) < 0)
		return -1;
	if (broker_pid == 0)
	{
		proctitle_set("file broker");
		close(ends[0]);
		if (prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent &&
			(broker.listener = receive_listener(ends[1])) >= 0)
		{
			close(ends[1]);
			serve();
		}
		_exit(1);
	}
	close(broker.memory);
	close(broker.descriptors);
	close(ends[1]);
	return ends[0];
}

/*
 * Send the listener to the broker, and exit from now on if the broker dies.  If
 * it has died before the handler is set, sendmsg() fails.
 */
bool
broker_hand_over(int channel, int listener)
{
	struct sigaction action = {.sa_sigaction = on_child_exit,
							   .sa_flags =
								   SA_NOCLDSTOP | SA_RESTART | SA_SIGINFO};
	FdMessage message;
	bool is_sent;

	sigaction(SIGCHLD, &action, NULL);
	memcpy(CMSG_DATA(init_message(&message)), &listener, sizeof(listener));
	is_sent = sendmsg(channel, &message.header, MSG_NOSIGNAL) == 1;
	close(channel);
	close(listener);
	return is_sent;
}

/*
 * In a child; the error is the number of an errno.  There is no listener if a
 * container's manager has one, and no passing of descriptors before Linux 5.9.
 */
static bool
try_notifications(const void *unused, char *error, size_t error_size)
{
	struct sock_filter allow = BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
	struct seccomp_notif_addfd reply = {0};
	int listener;

	if (open("/proc/self/mem", O_RDONLY) < 0 ||
		prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 ||
		(listener = (int) syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
								  SECCOMP_FILTER_FLAG_NEW_LISTENER,
								  &(struct sock_fprog) {1, &allow})) < 0)
		return errtext_fail(error, error_size, "%d", errno);
	reply.srcfd = (uint32_t) listener;
	(void) ioctl(listener, SECCOMP_IOCTL_NOTIF_ADDFD, &reply);
	/* the request is known, but no call is waiting */
	return errno == ENOENT || errtext_fail(error, error_size, "%d", errno);
}

/*
 * Without its broker the process can open no file, so the server replaces it.
 */
static void
on_child_exit(int signo, siginfo_t *info, void *context)
{
	if (info->si_pid == broker_pid)
		_exit(BROKER_LOST_STATUS);
}

/* ---- in the broker ---- */

/* Decide each intercepted call.  Returns if the listener fails. */
static void
serve(void)
{
	for (;;)
	{
		BrokerCall *call = xcalloc(1, sizeof(*call));
		pthread_t thread;

		while (ioctl(broker.listener, SECCOMP_IOCTL_NOTIF_RECV,
					 &call->notification) != 0)
		{
			/* ENOENT: a signal has interrupted the caller */
			if (errno != EINTR && errno != ENOENT)
				return;
		}
		if (grant(call))
		{
			if (pthread_create(&thread, NULL, perform, call) == 0)
				pthread_detach(thread);
			else
				perform(call);
		}
		else if (is_reading(call))
			respond(call, 0, SECCOMP_USER_NOTIF_FLAG_CONTINUE);
		else
			respond(call, -EACCES, 0);
	}
}

/* Does the call only open a file for reading? */
static bool
is_reading(const BrokerCall *call)
{
	const struct seccomp_data *data = &call->notification.data;

	return data->nr == SYS_openat && (data->args[2] & WRITING_FLAGS) == 0;
}

/*
 * Does the policy allow the call?  If so, its arguments are rewritten for
 * perform().  A file cannot be renamed into another directory, where a relative
 * link would lead elsewhere.
 */
static bool
grant(BrokerCall *call)
{
	struct seccomp_data *data = &call->notification.data;
	const PathCall *kind = path_calls;
	unsigned needed;
	unsigned rights = 0;

	while (kind->number != data->nr)
	{
		if (++kind == path_calls + lengthof(path_calls))
			return false;
	}
	needed = is_reading(call) ? BROKER_READ : kind->rights;
	for (int i = 0, arg = 0; i < kind->npaths; i++, arg++)
	{
		int dir_fd = AT_FDCWD;

		if (kind->is_at)
		{
			dir_fd = (int) data->args[arg];
			data->args[arg++] = (uint64_t) AT_FDCWD;
		}
		if (!read_path(dir_fd, data->args[arg], call->paths[i]))
			return false;
		rights = rights_of(call->paths[i]);
		if ((rights & needed) != needed)
			return false;
		data->args[arg] = (uintptr_t) call->paths[i];
	}
	if (data->nr == SYS_openat)
	{
		data->args[2] &= PASSED_FLAGS;
		data->args[2] |=
			O_NOCTTY | ((rights & BROKER_NOFOLLOW) ? O_NOFOLLOW : 0);
		data->args[3] &= DEFFILEMODE;
	}
	return kind->npaths == 1 ||
		   have_same_directory(call->paths[0], call->paths[1]);
}

/*
 * Copy a path from the caller's memory to path, which has PATH_MAX bytes.  Both
 * processes have the same working directory, because chdir() is forbidden.
 */
static bool
read_path(int dir_fd, uint64_t address, char *path)
{
	char given[PATH_MAX];
	/* the result is short if the mapping ends */
	ssize_t n = pread(broker.memory, given, sizeof(given), (off_t) address);
	const char *dir;

	if (n <= 0 || memchr(given, '\0', (size_t) n) == NULL)
		return false;
	if (dir_fd == AT_FDCWD || given[0] == '/')
	{
		strcpy(path, given);
		return true;
	}
	dir = find_directory(dir_fd);
	return dir != NULL &&
		   snprintf(path, PATH_MAX, "%s/%s", dir, given) < PATH_MAX;
}

/*
 * Which of broker_directories is this descriptor of the caller?  NULL if none.
 */
static const char *
find_directory(int dir_fd)
{
	const char *const *dir = broker.confinement->broker_directories;
	struct stat wanted;
	struct stat found;
	char name[16];

	snprintf(name, sizeof(name), "%d", dir_fd);
	if (dir == NULL || fstatat(broker.descriptors, name, &wanted, 0) != 0)
		return NULL;
	for (; *dir != NULL; dir++)
	{
		if (stat(*dir, &found) == 0 && found.st_dev == wanted.st_dev &&
			found.st_ino == wanted.st_ino)
			break;
	}
	return *dir;
}

/*
 * Return the BROKER_x rights for a path.  System files such as /etc/hosts are
 * handled here because they can be replaced too.
 */
static unsigned
rights_of(const char *path)
{
	if (pathlist_contains(pathlist_system, path) ||
		(broker.confinement->has_network &&
		 pathlist_contains(pathlist_network, path)))
		return BROKER_READ;
	return broker.confinement->broker_policy(path);
}

/* Do two paths differ in their last component only? */
static bool
have_same_directory(const char *a, const char *b)
{
	for (; *a != '\0' && *a == *b; a++)
		b++;
	return strchr(a, '/') == NULL && strchr(b, '/') == NULL;
}

/*
 * Make a granted BrokerCall, and respond.  Thread: its own.
 *
 * The descriptor and the response are sent separately.  If the broker is
 * stopped or frozen during SECCOMP_ADDFD_FLAG_SEND, the caller's open() can
 * return 0.
 */
static void *
perform(void *arg)
{
	BrokerCall *call = arg;
	const struct seccomp_data *data = &call->notification.data;
	int result = (int) syscall(data->nr, data->args[0], data->args[1],
							   data->args[2], data->args[3]);
	int error = errno;

	if (result >= 0 && data->nr == SYS_openat)
	{
		struct seccomp_notif_addfd file = {
			.id = call->notification.id,
			.srcfd = (uint32_t) result,
			.newfd_flags = O_CLOEXEC,
		};

		result = ioctl(broker.listener, SECCOMP_IOCTL_NOTIF_ADDFD, &file);
		error = errno;
		close((int) file.srcfd);
	}
	respond(call, result < 0 ? -error : result, 0);
	return NULL;
}

/* End a call with a result or a negative errno, and free it. */
static void
respond(BrokerCall *call, int result, uint32_t flags)
{
	struct seccomp_notif_resp response = {
		.id = call->notification.id,
		.val = result < 0 ? 0 : result,
		.error = result < 0 ? result : 0,
		.flags = flags,
	};

	/* any other failure means that the caller no longer waits */
	while (ioctl(broker.listener, SECCOMP_IOCTL_NOTIF_SEND, &response) != 0 &&
		   errno == EINTR)
		continue;
	free(call);
}

/* Receive the notification descriptor, or return -1 if none was sent. */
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

/* Prepare a message for one descriptor, and return its control header. */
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
