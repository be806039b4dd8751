/*
 * descriptors.c
 *    Reports the descriptors with which a process enters its sandbox.
 *
 * For tests, as LD_PRELOAD.  Tools and the helpers of a start end too soon for
 * a look at /proc, so each process that confine_process() confines writes a
 * line to standard error:
 *
 *    descriptors|TITLE|NUMBER MODE TARGET|NUMBER MODE TARGET|...
 *
 * MODE is that of open().  A backend or verifier instead tries to shut down its
 * standard error, and reports whether its filter has refused that.
 */
#define _GNU_SOURCE

/* system */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#define MAX_FD 1024
#define MAX_TARGET_BYTES 256
#define NARGS 6

static const char *title;

static void report_descriptors(void);

/* The server later overwrites its first argument with the process title. */
static void __attribute__((constructor))
start(int argc, char **argv)
{
	title = argc > 0 ? argv[0] : "";
}

/* A probe for seccomp has no filter, or one with a single instruction. */
long
syscall(long number, ...)
{
	static long (*real_syscall)(long, ...);
	const struct sock_fprog *filter;
	long args[NARGS];
	va_list list;

	va_start(list, number);
	for (int i = 0; i < NARGS; i++)
		args[i] = va_arg(list, long);
	va_end(list);
	if (real_syscall == NULL)
	{
		void *found = dlsym(RTLD_NEXT, "syscall");

		memcpy(&real_syscall, &found, sizeof(found));
	}
	filter = (const struct sock_fprog *) args[2];
	if (number == SYS_seccomp && args[0] == SECCOMP_SET_MODE_FILTER &&
		filter != NULL && filter->len > 1)
		report_descriptors();
	return real_syscall(number, args[0], args[1], args[2], args[3], args[4],
						args[5]);
}

/* In the tests, standard error is no socket, so shutdown() does no harm. */
int
prctl(int option, ...)
{
	long args[4];
	va_list list;
	int result;

	va_start(list, option);
	for (int i = 0; i < 4; i++)
		args[i] = va_arg(list, long);
	va_end(list);
	result =
		(int) syscall(SYS_prctl, option, args[0], args[1], args[2], args[3]);
	if (option == PR_SET_SECCOMP && result == 0)
		fprintf(stderr, "shutdown of standard error: %s\n",
				shutdown(STDERR_FILENO, SHUT_WR) != 0 && errno == EPERM ?
					"refused" :
					"allowed");
	return result;
}

/* Write the line in one piece, because other processes share the file. */
static void
report_descriptors(void)
{
	static char line[MAX_FD * (MAX_TARGET_BYTES + 32)];
	int len = sprintf(line, "descriptors|%.200s", title);

	for (int fd = 0; fd < MAX_FD; fd++)
	{
		const int flags = fcntl(fd, F_GETFL);
		char target[MAX_TARGET_BYTES] = "";
		char link[32];

		snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
		if (flags >= 0 && readlink(link, target, sizeof(target) - 1) > 0)
			len +=
				sprintf(line + len, "|%d %d %s", fd, flags & O_ACCMODE, target);
	}
	fprintf(stderr, "%s\n", line);
}
