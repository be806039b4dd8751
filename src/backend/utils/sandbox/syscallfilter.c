/*
 * syscallfilter.c
 *    The system calls that a confined process may make.
 *
 * A call that is not listed here fails with EPERM.  Among those are ptrace(),
 * process_vm_readv(), fork(), execve(), io_uring, the kernel's
 * keyrings, and the calls that create links or change a file's owner or mode.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <netinet/in.h>
#include <sched.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

/* libraries */
#include <seccomp.h>

/* lib and utils */
#include "utils/confine.h"
#include "utils/runchild.h"

/* the type of a socket without SOCK_CLOEXEC and SOCK_NONBLOCK */
#define SOCKET_TYPE_MASK 0xf
/* their bytes fit into any pipe */
#define MAX_INSTRUCTIONS 512
/* of CPU time; the compiler needs milliseconds */
#define COMPILE_MAX_SECONDS 2

typedef struct CompileJob
{
	const Confinement *confinement;
	uint64_t pid; /* of the process to confine */
	uint64_t parent_pid;
	int output;
} CompileJob;

/* A call that is allowed if (argument & mask) == value. */
typedef struct CallRule
{
	int call;
	unsigned argument;
	uint64_t mask;
	uint64_t value;
} CallRule;

/* Names with blanks between them.  An architecture need not have them all. */
static const char allowed[] =
	/* descriptors that the process has */
	"read readv pread64 write writev pwrite64 lseek close dup dup2 dup3 fstat "
	"fsync fdatasync ftruncate flock fadvise64 getdents64 pipe pipe2 eventfd2 "
	"poll ppoll select pselect6 epoll_create1 epoll_ctl epoll_wait epoll_pwait "
	"connect shutdown recvfrom recvmsg recvmmsg getsockname getpeername "
	"getsockopt setsockopt fallocate pwritev sync_file_range "
	/* facts about files, without their contents */
	"stat lstat newfstatat statx access faccessat faccessat2 readlink "
	"readlinkat getcwd statfs fstatfs "
	/* memory, threads and signals of the process itself */
	"brk mmap munmap mremap mprotect madvise mlock munlock futex rseq "
	"set_robust_list sched_yield sched_getaffinity exit exit_group "
	"rt_sigaction rt_sigprocmask rt_sigpending rt_sigtimedwait rt_sigreturn "
	"sigaltstack restart_syscall pause alarm setitimer memfd_create wait4 "
	/* time, and facts about the process and the machine */
	"clock_gettime clock_getres clock_nanosleep nanosleep gettimeofday time "
	"getpid gettid getuid geteuid getgid getegid getrusage getrandom sysinfo "
	"uname getcpu getppid getpriority";

/* Either Landlock or the broker checks the paths of these calls. */
static const char changing_paths[] =
	"mkdir mkdirat rmdir unlink unlinkat rename renameat";

static const char allowed_to_servers[] =
	"bind listen accept accept4 umask signalfd4 timerfd_create timerfd_settime "
	"epoll_pwait2";

static const CallRule conditional[] = {
	{SCMP_SYS(clone), 0, CLONE_THREAD, CLONE_THREAD},
	{SCMP_SYS(prctl), 0, UINT32_MAX, PR_SET_NAME},
	{SCMP_SYS(prctl), 0, UINT32_MAX, PR_GET_NAME},
	{SCMP_SYS(prlimit64), 0, UINT32_MAX, 0},
	/* not F_SETOWN and FIOSETOWN, which send signals to other processes */
	{SCMP_SYS(fcntl), 1, UINT32_MAX, F_DUPFD_CLOEXEC},
	{SCMP_SYS(fcntl), 1, UINT32_MAX, F_GETFD},
	{SCMP_SYS(fcntl), 1, UINT32_MAX, F_SETFD},
	{SCMP_SYS(fcntl), 1, UINT32_MAX, F_GETFL},
	{SCMP_SYS(fcntl), 1, UINT32_MAX, F_SETFL},
	{SCMP_SYS(fcntl), 1, UINT32_MAX, F_GETLK},
	{SCMP_SYS(fcntl), 1, UINT32_MAX, F_SETLK},
	{SCMP_SYS(fcntl), 1, UINT32_MAX, F_SETLKW},
	{SCMP_SYS(ioctl), 1, UINT32_MAX, FIONBIO},
	{SCMP_SYS(ioctl), 1, UINT32_MAX, FIONREAD},
	{SCMP_SYS(ioctl), 1, UINT32_MAX, TCGETS},
	/* the zone of an IPv6 address */
	{SCMP_SYS(ioctl), 1, UINT32_MAX, SIOCGIFINDEX},
	{SCMP_SYS(ioctl), 1, UINT32_MAX, SIOCGIFNAME},
	/* TCP Fast Open connects, and Landlock may not check the port */
	{SCMP_SYS(sendto), 3, MSG_FASTOPEN, 0},
	{SCMP_SYS(sendmsg), 2, MSG_FASTOPEN, 0},
	{SCMP_SYS(sendmmsg), 3, MSG_FASTOPEN, 0},
};

static int load(const struct sock_fprog *program, bool has_broker);
static bool compile(const void *arg, char *error, size_t error_size);
static bool add_names(scmp_filter_ctx filter, uint32_t action,
					  const char *names);
static bool allow_files(scmp_filter_ctx filter, const Confinement *confinement);
static bool allow_conditional(scmp_filter_ctx filter, const CompileJob *job);
static bool allow_sockets(scmp_filter_ctx filter,
						  const Confinement *confinement);
static bool allow_network(scmp_filter_ctx filter, int family);
static bool allow_socket(scmp_filter_ctx filter, int family, int type,
						 int protocol);
static bool allow_pair(scmp_filter_ctx filter, int type);
static bool allow_two(scmp_filter_ctx filter, int call, uint64_t first,
					  uint64_t second);
static bool allow_if(scmp_filter_ctx filter, CallRule rule);

/*
 * Probe with a null filter: a kernel that supports filters fails with EFAULT.
 */
bool
syscallfilter_is_available(void)
{
	return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, 0, NULL) < 0 &&
		   errno == EFAULT;
}

/*
 * Compile and load the filter, which cannot be removed afterwards.  A child
 * compiles the filter, because after a failed allocation libseccomp 2.5
 * crashes, loops forever, or reports success with a wrong filter.
 */
int
syscallfilter_install(const Confinement *confinement)
{
	CompileJob job = {confinement, (uint64_t) getpid(), (uint64_t) getppid(),
					  -1};
	struct sock_filter code[MAX_INSTRUCTIONS];
	char unused[64] = "";
	ssize_t bytes = 0;
	int ends[2];

	if (pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0)
		return -1;
	job.output = ends[1];
	if (run_in_child(compile, &job, unused, sizeof(unused)))
		bytes = read(ends[0], code, sizeof(code));
	close(ends[0]);
	close(ends[1]);
	if (bytes <= 0 || bytes == (ssize_t) sizeof(code))
	{
		errno = bytes <= 0 ? ENOMEM : E2BIG;
		return -1;
	}
	return load(
		&(struct sock_fprog) {(unsigned short) ((size_t) bytes / sizeof(*code)),
							  code},
		confinement->broker_policy != NULL);
}

/*
 * Hand the filter to the kernel.
 *
 * XXX: before Linux 5.19, a process that is stopped or frozen while it waits
 * for the broker repeats its call.  A repeated rename() fails like a disk
 * error.
 */
static int
load(const struct sock_fprog *program, bool has_broker)
{
	unsigned flags = has_broker ? SECCOMP_FILTER_FLAG_NEW_LISTENER : 0;
	long result;

	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0)
		return -1;
	if (has_broker &&
		(result = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
						  flags | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV,
						  program)) >= 0)
		return (int) result;
	return (int) syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, program);
}

/* In a child: write the filter of a CompileJob to its output. */
static bool
compile(const void *arg, char *error, size_t error_size)
{
	const CompileJob *job = arg;
	scmp_filter_ctx filter;

	/* this fails only if the limit is lower already */
	(void) setrlimit(RLIMIT_CPU, &(struct rlimit) {COMPILE_MAX_SECONDS,
												   COMPILE_MAX_SECONDS});
	errno = 0;
	filter = seccomp_init(SCMP_ACT_ERRNO(EPERM));
	return filter != NULL &&
		   /*
			* a tree instead of a list, because the kernel runs it for each send
			*/
		   seccomp_attr_set(filter, SCMP_FLTATR_CTL_OPTIMIZE, 2) == 0 &&
		   add_names(filter, SCMP_ACT_ALLOW, allowed) &&
		   /* its flags are in memory; after ENOSYS, glibc calls clone() */
		   add_names(filter, SCMP_ACT_ERRNO(ENOSYS), "clone3") &&
		   allow_conditional(filter, job) &&
		   allow_files(filter, job->confinement) &&
		   allow_sockets(filter, job->confinement) &&
		   seccomp_export_bpf(filter, job->output) == 0 && errno != ENOMEM;
}

/* Set the action for the calls of a list, whatever their arguments. */
static bool
add_names(scmp_filter_ctx filter, uint32_t action, const char *names)
{
	char *rest = strdupa(names);
	const char *name;

	while ((name = strsep(&rest, " ")) != NULL)
	{
		if (seccomp_rule_add(filter, action, seccomp_syscall_resolve_name(name),
							 0) != 0)
			return false;
	}
	return true;
}

/*
 * Allow the calls that take a path.  O_TRUNC requires a mode for writing,
 * because Landlock checks only the mode.
 */
static bool
allow_files(scmp_filter_ctx filter, const Confinement *confinement)
{
	const int call = SCMP_SYS(openat);

	if (confinement->broker_policy != NULL)
		return add_names(filter, SCMP_ACT_NOTIFY, "openat") &&
			   add_names(filter, SCMP_ACT_NOTIFY, changing_paths);
	if (!allow_if(filter, (CallRule) {call, 2, O_ACCMODE | O_CREAT | O_TRUNC,
									  O_RDONLY}))
		return false;
	return confinement->writable == NULL ||
		   (add_names(filter, SCMP_ACT_ALLOW, changing_paths) &&
			allow_if(filter, (CallRule) {call, 2, O_ACCMODE, O_WRONLY}) &&
			allow_if(filter, (CallRule) {call, 2, O_ACCMODE, O_RDWR}));
}

/* Allow the calls that, with other arguments, would reach other processes. */
static bool
allow_conditional(scmp_filter_ctx filter, const CompileJob *job)
{
	uint64_t pid = job->pid;
	uint64_t signo = (uint64_t) job->confinement->wakeup_signal;

	for (size_t i = 0; i < lengthof(conditional); i++)
	{
		if (!allow_if(filter, conditional[i]))
			return false;
	}
	if (signo != 0 &&
		(!allow_if(filter, (CallRule) {SCMP_SYS(kill), 1, UINT32_MAX, signo}) ||
		 !allow_two(filter, SCMP_SYS(kill), job->parent_pid, SIGINT)))
		return false;
	return allow_two(filter, SCMP_SYS(setpriority), PRIO_PROCESS, 0) &&
		   allow_if(filter, (CallRule) {SCMP_SYS(kill), 0, UINT32_MAX, pid}) &&
		   allow_if(filter, (CallRule) {SCMP_SYS(tgkill), 0, UINT32_MAX, pid});
}

/*
 * Allow only the kinds of sockets that the confinement names.  With a Unix
 * stream socket, a process could reach the console as the server's user.
 * Datagram socket pairs are not allowed, because they can send to other
 * addresses too.
 */
static bool
allow_sockets(scmp_filter_ctx filter, const Confinement *confinement)
{
	return allow_pair(filter, SOCK_STREAM) &&
		   (!confinement->has_network || (allow_network(filter, AF_INET) &&
										  allow_network(filter, AF_INET6))) &&
		   (!confinement->has_syslog ||
			allow_socket(filter, AF_UNIX, SOCK_DGRAM, 0)) &&
		   (!confinement->has_unix_sockets ||
			allow_socket(filter, AF_UNIX, SOCK_STREAM, 0)) &&
		   (!confinement->is_server ||
			(add_names(filter, SCMP_ACT_ALLOW, allowed_to_servers) &&
			 allow_pair(filter, SOCK_SEQPACKET)));
}

/*
 * Allow TCP, and UDP for name resolution.  MPTCP and SCTP are excluded, because
 * Landlock's port rules do not cover them.
 */
static bool
allow_network(scmp_filter_ctx filter, int family)
{
	return allow_socket(filter, family, SOCK_STREAM, 0) &&
		   allow_socket(filter, family, SOCK_STREAM, IPPROTO_TCP) &&
		   allow_socket(filter, family, SOCK_DGRAM, 0) &&
		   allow_socket(filter, family, SOCK_DGRAM, IPPROTO_UDP);
}

static bool
allow_socket(scmp_filter_ctx filter, int family, int type, int protocol)
{
	return seccomp_rule_add(
			   filter, SCMP_ACT_ALLOW, SCMP_SYS(socket), 3,
			   SCMP_A0(SCMP_CMP_EQ, (uint64_t) family, 0),
			   SCMP_A1(SCMP_CMP_MASKED_EQ, SOCKET_TYPE_MASK, (uint64_t) type),
			   SCMP_A2(SCMP_CMP_EQ, (uint64_t) protocol, 0)) == 0;
}

/* Allow pairs of connected Unix sockets. */
static bool
allow_pair(scmp_filter_ctx filter, int type)
{
	return seccomp_rule_add(filter, SCMP_ACT_ALLOW, SCMP_SYS(socketpair), 2,
							SCMP_A0(SCMP_CMP_EQ, AF_UNIX, 0),
							SCMP_A1(SCMP_CMP_MASKED_EQ, SOCKET_TYPE_MASK,
									(uint64_t) type)) == 0;
}

/* Allow a call whose first two arguments are these integers. */
static bool
allow_two(scmp_filter_ctx filter, int call, uint64_t first, uint64_t second)
{
	return seccomp_rule_add(filter, SCMP_ACT_ALLOW, call, 2,
							SCMP_A0(SCMP_CMP_MASKED_EQ, UINT32_MAX, first),
							SCMP_A1(SCMP_CMP_MASKED_EQ, UINT32_MAX, second)) ==
		   0;
}

static bool
allow_if(scmp_filter_ctx filter, CallRule rule)
{
	return seccomp_rule_add(filter, SCMP_ACT_ALLOW, rule.call, 1,
							SCMP_CMP(rule.argument, SCMP_CMP_MASKED_EQ,
									 rule.mask, rule.value)) == 0;
}
