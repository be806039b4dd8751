/*
 * sandbox.c
 *    Forbids a backend all system calls that serving does not need.
 *
 * The filter makes the protection of shared memory final (control_seal()):
 * without mprotect() nobody can take it back.  It also keeps a backend that was
 * taken over from opening files and sockets, running programs, and touching
 * other processes.  A call that is not allowed fails with EPERM.
 *
 * libseccomp compiles the filter once, at the start; a backend only hands it to
 * the kernel.  That is done with prctl() and not with seccomp(), which
 * systemd's group @system-service lacks.
 *
 * Allowed calls with conditions:
 *  ioctl     is the log a terminal?
 *  read      signals.  An eventfd that others wait for must not be read.
 *  shutdown  the client's socket.  Standard error may be a socket too, and all
 *            processes share it.
 *  getsockopt, setsockopt
 *            the client's socket, and only the options that sockbuf.c needs
 *  mmap      private memory without a file, not executable: for malloc()
 *  madvise   MADV_DONTNEED for malloc_trim(), which changes no shared memory;
 *            MADV_REMOVE for exactly the backend's own submission ring
 *  mremap    fails, and then glibc's realloc() copies.  It could reach neighbouring
 *            pages of shared memory.
 *
 * The verifier may also read its eventfd, and send the signal that wakes a
 * backend.  Its filter is compiled at the start too.  A verifier that waited
 * for a compiler of its own would look stalled while that child is starved
 * (postmaster/heartbeat.c).
 */
#include "server.h"

/* system */
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

/* libraries */
#include <seccomp.h>

/* lib and utils */
#include "lib/errtext.h"
#include "lib/tcp.h"
#include "utils/confine.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/runchild.h"

/* this layer and below */
#include "session/sandbox.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/wakeup.h"

#define MAX_INSTRUCTIONS 256
/* of processor time; the compiler needs milliseconds */
#define COMPILE_MAX_SECONDS 2
/* stands for the descriptor that read() may use, until enter() */
#define READABLE_FD 0x7ac0ffeeu
/* likewise for the client's socket */
#define CLIENT_FD 0x7ac0ffefu
/* likewise for the verifier's eventfd */
#define EVENT_FD 0x7ac0fff0u
/* likewise for the halves of the address of the ring, and for its size */
#define RING_HIGH 0x7ac0ff01u
#define RING_LOW 0x7ac0ff02u
#define RING_SIZE 0x7ac0ff03u

typedef struct Filter
{
	bool is_for_verifier;
	unsigned short len; /* 0: there is no sandbox */
	struct sock_filter instructions[MAX_INSTRUCTIONS];
} Filter;

/* the argument of compile() */
typedef struct CompileJob
{
	bool is_for_verifier;
	int fd; /* receives the instructions */
} CompileJob;

/* made before the first fork, the same in all processes */
static Filter backend_filter;
static Filter verifier_filter = {.is_for_verifier = true};

static void enter(const Filter *filter, int signal_fd, int client_fd,
				  int event_fd);
static bool is_possible(void);
static bool make_filter(Filter *filter, char *error, size_t error_size);
static bool compile(const void *arg, char *error, size_t error_size);
static bool install(const Filter *filter);
static bool try_filter(const void *unused, char *error, size_t error_size);

bool
sandbox_prepare(char *error, size_t error_size)
{
	char why[128];

	if (!guc_backend_sandbox || !is_possible())
		return true;
	if (!make_filter(&backend_filter, why, sizeof(why)) ||
		!make_filter(&verifier_filter, why, sizeof(why)))
		return errtext_fail(error, error_size,
							"could not create the system call filter: %s", why);
	if (run_in_child(try_filter, NULL, error, error_size))
		return true;
	backend_filter.len = verifier_filter.len = 0;
	return false;
}

void
sandbox_enter(int signal_fd, int client_fd)
{
	enter(&backend_filter, signal_fd, client_fd, -1);
}

void
sandbox_enter_verifier(int signal_fd, int event_fd)
{
	enter(&verifier_filter, signal_fd, -1, event_fd);
}

/* Fill in this process's descriptors and ring, and install the filter. */
static void
enter(const Filter *filter, int signal_fd, int client_fd, int event_fd)
{
	/* a copy, so that the page with the original stays shared */
	Filter own = *filter;
	const Bytes ring = ring_own_pages();

	Assert(ring.len <= UINT32_MAX);
	inherited_close(NULL, NULL);
	for (int i = 0; i < own.len; i++)
	{
		uint32_t *k = &own.instructions[i].k;

		if (*k == READABLE_FD)
			*k = (uint32_t) signal_fd;
		else if (*k == CLIENT_FD)
			*k = (uint32_t) client_fd;
		else if (*k == EVENT_FD)
			*k = (uint32_t) event_fd;
		else if (*k == RING_HIGH)
			*k = (uint32_t) ((uint64_t) (uintptr_t) ring.data >> 32);
		else if (*k == RING_LOW)
			*k = (uint32_t) (uintptr_t) ring.data;
		else if (*k == RING_SIZE)
			*k = (uint32_t) ring.len;
	}
	if (own.len > 0 && !install(&own))
		elog_fatal("could not restrict the system calls of this process: %m");
}

/* Put the filter into force for this process.  Returns false with errno set. */
static bool
install(const Filter *filter)
{
	/* the kernel only reads the instructions */
	struct sock_fprog whole = {
		.len = filter->len,
		.filter = (struct sock_filter *) filter->instructions,
	};

	/*
	 * not dumpable: other processes of this user cannot read its memory either
	 */
	return prctl(PR_SET_DUMPABLE, 0) == 0 &&
		   prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
		   prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &whole) == 0;
}

/* In a child: is the filter there, and does it forbid? */
static bool
try_filter(const void *unused, char *error, size_t error_size)
{
	if (!install(&backend_filter))
		return errtext_fail(
			error, error_size,
			"the system does not support system call filters: %s",
			strerror(errno));
	/* without the filter, a call for no bytes succeeds */
	if (mprotect(NULL, 0, PROT_READ) != 0 && errno == EPERM)
		return true;
	return errtext_fail(error, error_size,
						"the system call filter has no effect");
}

/* Sanitizers and injection points open files and send signals at any moment. */
static bool
is_possible(void)
{
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
	return false;
#else
	return getenv("CLAVIGER_INJECT") == NULL;
#endif
}

/*
 * Compile the filter's instructions.  libseccomp exports only to a descriptor,
 * hence the memory file.
 */
static bool
make_filter(Filter *filter, char *error, size_t error_size)
{
	const int fd = memfd_create("filter", MFD_CLOEXEC);
	const CompileJob job = {filter->is_for_verifier, fd};
	bool is_compiled;
	ssize_t bytes;

	if (fd < 0)
		return errtext_fail(error, error_size, "%s", strerror(errno));
	is_compiled = run_in_child(compile, &job, error, error_size);
	bytes = pread(fd, filter->instructions, sizeof(filter->instructions), 0);
	close(fd);
	if (!is_compiled)
		return false;
	/* a filter that fills the array may have been cut */
	if (bytes <= 0 || bytes == (ssize_t) sizeof(filter->instructions))
		return errtext_fail(error, error_size, "it is empty or too long");
	filter->len =
		(unsigned short) ((size_t) bytes / sizeof(struct sock_filter));
	return true;
}

/*
 * Write the filter that the CompileJob asks for.  This function runs in a child
 * of the postmaster, because after a failed allocation libseccomp 2.5 crashes,
 * loops for ever, or reports success with a wrong filter.  The end of the child
 * frees the rules.
 */
static bool
compile(const void *arg, char *error, size_t error_size)
{
	/* arm64 has neither epoll_wait nor poll, and glibc uses their successors */
	static const int allowed[] = {
		SCMP_SYS(write),
		SCMP_SYS(recvfrom),
		SCMP_SYS(sendto),
		SCMP_SYS(epoll_wait),
		SCMP_SYS(epoll_pwait),
		SCMP_SYS(epoll_ctl),
		SCMP_SYS(futex),
		SCMP_SYS(clock_gettime),
		SCMP_SYS(clock_nanosleep),
		SCMP_SYS(nanosleep),
		SCMP_SYS(restart_syscall),
		SCMP_SYS(getrandom),
		SCMP_SYS(getpid),
		SCMP_SYS(gettid),
		SCMP_SYS(brk),
		SCMP_SYS(munmap),
		SCMP_SYS(close),
		SCMP_SYS(rt_sigreturn),
		SCMP_SYS(rt_sigprocmask),
		SCMP_SYS(rt_sigtimedwait),
		SCMP_SYS(exit),
		SCMP_SYS(exit_group),
		SCMP_SYS(poll),
		SCMP_SYS(ppoll),
		SCMP_SYS(timerfd_settime),
		SCMP_SYS(setitimer),
	};
	static const struct
	{
		int call;
		scmp_datum_t level;
		scmp_datum_t name;
	} options[] = {
		{SCMP_SYS(getsockopt), SOL_SOCKET, SO_MEMINFO},
		{SCMP_SYS(getsockopt), IPPROTO_TCP, TCP_INFO},
		{SCMP_SYS(setsockopt), SOL_SOCKET, SO_SNDBUF},
		{SCMP_SYS(setsockopt), SOL_SOCKET, SO_RCVBUF},
		{SCMP_SYS(setsockopt), SOL_SOCKET, SO_BUF_LOCK},
		{SCMP_SYS(setsockopt), SOL_SOCKET, SO_LINGER},
		{SCMP_SYS(setsockopt), IPPROTO_TCP, TCP_WINDOW_CLAMP},
	};
	const CompileJob *job = arg;
	scmp_filter_ctx rules;
	int rc;

	/* this fails only if the limit is lower already */
	(void) setrlimit(RLIMIT_CPU, &(struct rlimit) {COMPILE_MAX_SECONDS,
												   COMPILE_MAX_SECONDS});
	errno = 0;
	rules = seccomp_init(SCMP_ACT_ERRNO(EPERM));
	/* a tree instead of a list, because the kernel runs it for each call */
	rc = rules == NULL || seccomp_attr_set(rules, SCMP_FLTATR_CTL_OPTIMIZE, 2);
	for (size_t i = 0; i < lengthof(allowed) && rc == 0; i++)
		rc = seccomp_rule_add(rules, SCMP_ACT_ALLOW, allowed[i], 0);
	for (size_t i = 0; i < lengthof(options) && rc == 0; i++)
		rc = seccomp_rule_add(rules, SCMP_ACT_ALLOW, options[i].call, 3,
							  SCMP_A0(SCMP_CMP_EQ, CLIENT_FD, 0),
							  SCMP_A1(SCMP_CMP_EQ, options[i].level, 0),
							  SCMP_A2(SCMP_CMP_EQ, options[i].name, 0));
	if (job->is_for_verifier)
		rc = rc ||
			 seccomp_rule_add(rules, SCMP_ACT_ALLOW, SCMP_SYS(read), 1,
							  SCMP_A0(SCMP_CMP_EQ, EVENT_FD, 0)) ||
			 seccomp_rule_add(rules, SCMP_ACT_ALLOW, SCMP_SYS(kill), 1,
							  SCMP_A1(SCMP_CMP_EQ, WAKEUP_SIGNAL, 0));
	rc = rc ||
		 seccomp_rule_add(rules, SCMP_ACT_ALLOW, SCMP_SYS(read), 1,
						  SCMP_A0(SCMP_CMP_EQ, READABLE_FD, 0)) ||
		 seccomp_rule_add(rules, SCMP_ACT_ALLOW, SCMP_SYS(shutdown), 1,
						  SCMP_A0(SCMP_CMP_EQ, CLIENT_FD, 0)) ||
		 seccomp_rule_add(
			 rules, SCMP_ACT_ALLOW, SCMP_SYS(mmap), 2,
			 SCMP_A2(SCMP_CMP_MASKED_EQ, PROT_EXEC, 0),
			 SCMP_A3(SCMP_CMP_EQ, MAP_PRIVATE | MAP_ANONYMOUS, 0)) ||
		 seccomp_rule_add(rules, SCMP_ACT_ALLOW, SCMP_SYS(madvise), 1,
						  SCMP_A2(SCMP_CMP_EQ, MADV_DONTNEED, 0)) ||
		 seccomp_rule_add(
			 rules, SCMP_ACT_ALLOW, SCMP_SYS(madvise), 3,
			 SCMP_A0(SCMP_CMP_EQ, (uint64_t) RING_HIGH << 32 | RING_LOW, 0),
			 SCMP_A1(SCMP_CMP_EQ, RING_SIZE, 0),
			 SCMP_A2(SCMP_CMP_EQ, MADV_REMOVE, 0)) ||
		 seccomp_rule_add(rules, SCMP_ACT_ALLOW, SCMP_SYS(ioctl), 1,
						  SCMP_A1(SCMP_CMP_EQ, TCGETS, 0)) ||
		 seccomp_export_bpf(rules, job->fd);
	if (errno == ENOMEM)
		return errtext_fail(error, error_size, "out of memory");
	return rc == 0 || errtext_fail(error, error_size, "libseccomp rejected it");
}
