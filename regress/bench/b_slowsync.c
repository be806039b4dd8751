/*
 * b_slowsync.c
 *    Runs a program as if on a slow disk, for benchmarks and trials.
 *
 *  b_slowsync MICROSECONDS PROGRAM [ARGUMENT ...]
 *
 * Each fsync() and fdatasync() of the program and its children is delayed by
 * that time.  LD_PRELOAD would not affect etcd, which bypasses libc, so a
 * seccomp filter reports the calls to a helper process (seccomp_unotify(2)).
 * The program keeps this process's id, and the helper ends with it.
 */
#include "server.h"

/* system */
#include <err.h>
#include <pthread.h>
#include <signal.h>
#include <sys/prctl.h>
#include <unistd.h>

/* libraries */
#include <seccomp.h>

/* so many calls can be delayed concurrently */
#define NTHREADS 8

static useconds_t delay_us;
static int listener;

/* A thread of the helper: let each reported call continue after the delay. */
static void *
delay_calls(void *unused)
{
	for (;;)
	{
		struct seccomp_notif call = {0};
		struct seccomp_notif_resp response = {
			.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};

		/* both steps fail if a signal has interrupted the caller */
		if (seccomp_notify_receive(listener, &call) != 0)
			continue;
		usleep(delay_us);
		response.id = call.id;
		(void) seccomp_notify_respond(listener, &response);
	}
	return NULL;
}

/* The main function of the helper, which runs until its parent ends. */
static void
run_helper(pid_t parent)
{
	pthread_t thread;

	if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent)
		_exit(1);
	for (int i = 1; i < NTHREADS; i++)
	{
		if (pthread_create(&thread, NULL, delay_calls, NULL) != 0)
			errx(1, "could not start a thread");
	}
	(void) delay_calls(NULL);
}

int
main(int argc, char **argv)
{
	scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ALLOW);
	const pid_t self = getpid();
	pid_t helper;

	if (argc < 3)
		errx(2, "usage: b_slowsync MICROSECONDS PROGRAM [ARGUMENT ...]");
	delay_us = (useconds_t) atoi(argv[1]);
	if (seccomp_rule_add(filter, SCMP_ACT_NOTIFY, SCMP_SYS(fsync), 0) != 0 ||
		seccomp_rule_add(filter, SCMP_ACT_NOTIFY, SCMP_SYS(fdatasync), 0) !=
			0 ||
		seccomp_load(filter) != 0 || (listener = seccomp_notify_fd(filter)) < 0)
		errx(1, "could not install the seccomp filter");
	if ((helper = fork()) < 0)
		err(1, "could not fork");
	if (helper == 0)
		run_helper(self);
	execvp(argv[2], argv + 2);
	err(1, "could not run %s", argv[2]);
}
