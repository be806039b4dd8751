/*
 * callwatch.c
 *    Refuses and reports the system calls that a serving backend does not need.
 *
 * For tests, as LD_PRELOAD of a whole server.  At the first recv() of a
 * backend, a seccomp filter is installed that lets the calls in needed[] pass.
 * Each other call is written to the file that CALLWATCH_LOG names, and fails
 * with EPERM.  A filter also sees the calls that a library makes within itself,
 * which a preloaded open() would miss.
 *
 *  sealed PID
 *  refused PID NUMBER [PATH]
 */
#define _GNU_SOURCE

/* system */
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <ucontext.h>
#include <unistd.h>

/* this directory */
#include "preload.h"

#define lengthof(array) (sizeof(array) / sizeof((array)[0]))

#ifdef __x86_64__
#define RESULT(context) ((context)->uc_mcontext.gregs[REG_RAX])
#define ARGUMENT(context, n) \
	((context)->uc_mcontext.gregs[(n) == 0 ? REG_RDI : REG_RSI])
#else
#define RESULT(context) ((context)->uc_mcontext.regs[0])
#define ARGUMENT(context, n) ((context)->uc_mcontext.regs[n])
#endif

static const uint32_t needed[] = {
	/* the client */
	__NR_recvfrom,
	__NR_sendto,
	__NR_getsockopt,
	__NR_setsockopt,
	__NR_shutdown,
	__NR_close,
	/* event descriptors, signals and the log */
	__NR_read,
	__NR_write,
/* the event loop */
#ifdef __NR_epoll_wait
	__NR_epoll_wait,
#endif
	__NR_epoll_pwait,
	__NR_epoll_ctl,
	__NR_timerfd_settime,
/* at the end of a connection, if output or a cleanup is still pending */
#ifdef __NR_poll
	__NR_poll,
#endif
	__NR_ppoll,
	/* locks in shared memory */
	__NR_futex,
	/* to wait for the key of a value */
	__NR_rt_sigtimedwait,
	/* memory; mremap() is refused below, and realloc() then copies */
	__NR_brk,
	__NR_mmap,
	__NR_munmap,
	__NR_madvise,
	/* time, where it needs a system call, and waiting for the last answers */
	__NR_clock_gettime,
	__NR_clock_nanosleep,
	__NR_restart_syscall,
	/* the limit on the CPU time of a console statement */
	__NR_setitimer,
	/* keys of TLS, ids of leases, seeds */
	__NR_getrandom,
	/* OpenSSL asks whether the process has forked */
	__NR_getpid,
	__NR_rt_sigreturn,
	__NR_exit_group,
};

static ssize_t (*real_recv)(int, void *, size_t, int);
static int report_fd = -1;

static void
report(int signo, siginfo_t *info, void *arg)
{
	ucontext_t *context = arg;
	int call = info->si_syscall;
	const char *path = "";
	char line[512];
	int n;

	(void) signo;
	if (call == __NR_openat || call == __NR_unlinkat)
		path = (const char *) ARGUMENT(context, 1);
#ifdef __NR_open
	if (call == __NR_open || call == __NR_unlink || call == __NR_access)
		path = (const char *) ARGUMENT(context, 0);
#endif
	n = snprintf(line, sizeof(line), "refused %d %d %.400s\n", (int) getpid(),
				 call, path);
	if (write(report_fd, line, (size_t) n) != n)
		abort();
	RESULT(context) = -EPERM;
}

static void
seal(void)
{
	struct sigaction action = {.sa_sigaction = report, .sa_flags = SA_SIGINFO};
	struct sock_filter code[2 * lengthof(needed) + 4];
	struct sock_fprog program = {.filter = code};
	unsigned short n = 0;

	report_fd = open(getenv("CALLWATCH_LOG"),
					 O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
	if (report_fd < 0 || dprintf(report_fd, "sealed %d\n", (int) getpid()) < 0)
		abort();
	sigaction(SIGSYS, &action, NULL);
	code[n++] = (struct sock_filter) BPF_STMT(
		BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr));
	for (size_t i = 0; i < lengthof(needed); i++)
	{
		code[n++] = (struct sock_filter) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K,
												  needed[i], 0, 1);
		code[n++] =
			(struct sock_filter) BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
	}
	code[n++] = (struct sock_filter) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K,
											  __NR_mremap, 0, 1);
	code[n++] = (struct sock_filter) BPF_STMT(BPF_RET | BPF_K,
											  SECCOMP_RET_ERRNO | EPERM);
	code[n++] =
		(struct sock_filter) BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRAP);
	program.len = n;
	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 ||
		prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program, 0, 0) != 0)
		abort();
}

ssize_t
recv(int fd, void *data, size_t size, int flags)
{
	char name[16];

	if (real_recv == NULL)
		FIND(recv);
	/* only backends call recv() with a client's socket; tests use this, too */
	if (report_fd < 0 && prctl(PR_GET_NAME, name) == 0 &&
		strcmp(name, "clav backend") == 0)
		seal();
	return real_recv(fd, data, size, flags);
}
