/*
 * syscallfilter.c
 *    The system calls that a confined module may make.
 *
 * A call that is not listed here fails with EPERM.  Among those are ptrace(),
 * process_vm_readv(), fork(), execve(), io_uring, listen(), the kernel's
 * keyrings, and all calls that change the file system by a path.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <netinet/in.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

/* libraries */
#include <seccomp.h>

/* this program */
#include "host.h"

/* the type of a socket without SOCK_CLOEXEC and SOCK_NONBLOCK */
#define SOCKET_TYPE_MASK 0xf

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
	"getsockopt setsockopt "
	/* facts about files, without their contents */
	"stat lstat newfstatat statx access faccessat faccessat2 readlink "
	"readlinkat getcwd "
	/* memory, threads and signals of the process itself */
	"brk mmap munmap mremap mprotect madvise mlock munlock futex rseq "
	"set_robust_list sched_yield sched_getaffinity exit exit_group "
	"rt_sigaction rt_sigprocmask rt_sigpending rt_sigtimedwait rt_sigreturn "
	"sigaltstack restart_syscall pause alarm setitimer "
	/* time, and facts about the process and the machine */
	"clock_gettime clock_getres clock_nanosleep nanosleep gettimeofday time "
	"getpid gettid getuid geteuid getgid getegid getrusage getrandom sysinfo "
	"uname";

static const CallRule conditional[] = {
	{SCMP_SYS(clone), 0, CLONE_THREAD, CLONE_THREAD},
	{SCMP_SYS(prctl), 0, UINT32_MAX, PR_SET_NAME},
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
	/* TCP Fast Open connects, and Landlock may not check the port */
	{SCMP_SYS(sendto), 3, MSG_FASTOPEN, 0},
	{SCMP_SYS(sendmsg), 2, MSG_FASTOPEN, 0},
	{SCMP_SYS(sendmmsg), 3, MSG_FASTOPEN, 0},
};

static bool allow_names(scmp_filter_ctx filter);
static bool allow_conditional(scmp_filter_ctx filter);
static bool allow_network(scmp_filter_ctx filter, int family);
static bool allow_socket(scmp_filter_ctx filter, int family, int type,
						 int protocol);
static bool allow_if(scmp_filter_ctx filter, CallRule rule);

/*
 * No module gets a Unix stream socket, with which it could reach the console as
 * the server's user.
 */
int
syscallfilter_install(bool has_network, bool has_syslog)
{
	scmp_filter_ctx filter;
	bool is_loaded;
	int listener;

	errno = 0;
	filter = seccomp_init(SCMP_ACT_ERRNO(EPERM));
	if (filter == NULL)
		return -1;
	is_loaded =
		allow_names(filter) && allow_conditional(filter) &&
		(!has_network ||
		 (allow_network(filter, AF_INET) && allow_network(filter, AF_INET6))) &&
		(!has_syslog || allow_socket(filter, AF_UNIX, SOCK_DGRAM, 0)) &&
		/* a pair of datagram sockets could send to other addresses too */
		seccomp_rule_add(
			filter, SCMP_ACT_ALLOW, SCMP_SYS(socketpair), 2,
			SCMP_A0(SCMP_CMP_EQ, AF_UNIX, 0),
			SCMP_A1(SCMP_CMP_MASKED_EQ, SOCKET_TYPE_MASK, SOCK_STREAM)) == 0 &&
		/* its flags are in memory; after ENOSYS, glibc calls clone() */
		seccomp_rule_add(filter, SCMP_ACT_ERRNO(ENOSYS), SCMP_SYS(clone3), 0) ==
			0 &&
		seccomp_rule_add(filter, SCMP_ACT_NOTIFY, SCMP_SYS(openat), 0) == 0 &&
		/* after a failed allocation, libseccomp 2.5 may load a wrong filter */
		seccomp_load(filter) == 0 && errno != ENOMEM;
	listener = is_loaded ? seccomp_notify_fd(filter) : -1;
	seccomp_release(filter);
	return listener;
}

static bool
allow_names(scmp_filter_ctx filter)
{
	char names[sizeof(allowed)];
	char *rest = strcpy(names, allowed);
	const char *name;

	while ((name = strsep(&rest, " ")) != NULL)
	{
		if (seccomp_rule_add(filter, SCMP_ACT_ALLOW,
							 seccomp_syscall_resolve_name(name), 0) != 0)
			return false;
	}
	return true;
}

static bool
allow_conditional(scmp_filter_ctx filter)
{
	uint64_t pid = (uint64_t) getpid();

	for (size_t i = 0; i < lengthof(conditional); i++)
	{
		if (!allow_if(filter, conditional[i]))
			return false;
	}
	return allow_if(filter, (CallRule) {SCMP_SYS(kill), 0, UINT32_MAX, pid}) &&
		   allow_if(filter, (CallRule) {SCMP_SYS(tgkill), 0, UINT32_MAX, pid});
}

/* Landlock's ports do not cover MPTCP and SCTP.  UDP is for name resolution. */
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

static bool
allow_if(scmp_filter_ctx filter, CallRule rule)
{
	return seccomp_rule_add(filter, SCMP_ACT_ALLOW, rule.call, 1,
							SCMP_CMP(rule.argument, SCMP_CMP_MASKED_EQ,
									 rule.mask, rule.value)) == 0;
}
