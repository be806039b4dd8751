/*
 * t_priority.c
 *    The default of backend_nice, in imitations of /proc and /sys.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/guc.h"
#include "utils/priority.h"

#define V1 "4:cpuset:/x\n3:cpuacct,cpu:/a/b\n0::/y"
#define V2 "0::/a/b"
#define V2_ROOT "touch cgroup.controllers; "
#define V2_CONTAINER "touch cgroup.controllers cgroup.events; "
#define ALONE "echo $PPID >cgroup.procs; "

/*
 * The result of priority_init() in a new process.  cgroups is the content of
 * /proc/self/cgroup, and the shell script fills /sys/fs/cgroup.
 */
static int
nice_with(bool leads_session, const char *cgroups, const char *script)
{
	char root[] = "/tmp/priority-XXXXXX";
	char command[1024];
	int status;

	assert_non_null(mkdtemp(root));
	snprintf(command, sizeof(command),
			 "set -e; cd %s; mkdir -p proc/self proc/sys/kernel sys/fs/cgroup; "
			 "autogroup=$PWD/proc/sys/kernel/sched_autogroup_enabled; "
			 "echo 1 >$autogroup; echo '%s' >proc/self/cgroup; "
			 "cd sys/fs/cgroup; mkdir -p a/b cpu/a/b; %s",
			 root, cgroups, script);
	if (fork() == 0)
	{
		if (system(command) != 0 || (leads_session && setsid() < 0))
			_exit(99);
		_exit(priority_init(root));
	}
	assert_true(wait(&status) > 0 && WIFEXITED(status));
	snprintf(command, sizeof(command), "rm -r %s", root);
	assert_int_equal(system(command), 0);
	return WEXITSTATUS(status);
}

/* Each place is tried with a shared session, and with a session of its own. */
static void
test_default(void **state)
{
	static const struct
	{
		const char *what;
		int nice[2];
		const char *cgroups;
		const char *script;
	} places[] = {
		{"unit with a weight",
		 {15, 15},
		 V2,
		 V2_ROOT "cd a/b; touch cpu.weight; " ALONE},
		{"unit in a slice with a weight",
		 {0, 0},
		 V2,
		 V2_ROOT "touch a/cpu.weight a/cgroup.procs; cd a/b; " ALONE},
		{"no CPU controller", {0, 15}, V2, V2_ROOT "cd a/b; " ALONE},
		{"no autogroups", {0, 0}, V2, V2_ROOT "echo 0 >$autogroup"},
		{"container", {15, 15}, "0::/", V2_CONTAINER ALONE "touch cpu.weight"},
		{"shared container",
		 {0, 0},
		 "0::/",
		 V2_CONTAINER ALONE "touch cpu.weight; echo 1 >>cgroup.procs"},
		{"container without a weight", {0, 0}, "0::/", V2_CONTAINER ALONE},
		{"version 1", {15, 15}, V1, "cd cpu/a/b; touch cpu.shares; " ALONE},
		{"version 1, container",
		 {15, 15},
		 V1,
		 "cd cpu; rm -r a; touch cpu.shares; " ALONE},
		{"version 1, root",
		 {0, 15},
		 "1:cpu:/",
		 "touch cpu/cpu.shares cpu/release_agent"},
		{"nothing mounted", {0, 0}, V2, ""},
		{"malformed", {0, 0}, "x\n1:cpu\n", V2_ROOT},
	};

	guc_backend_nice = -1;
	for (size_t i = 0; i < lengthof(places); i++)
	{
		for (int leads = 0; leads <= 1; leads++)
		{
			int got = nice_with(leads, places[i].cgroups, places[i].script);

			if (got != places[i].nice[leads])
				fail_msg("%s, session leader %d: %d", places[i].what, leads,
						 got);
		}
	}
}

/* An explicit setting overrides the default in both directions. */
static void
test_setting(void **state)
{
	guc_backend_nice = 0;
	assert_int_equal(nice_with(true, V2, V2_ROOT), 0);
	guc_backend_nice = 7;
	assert_int_equal(nice_with(false, V2, V2_ROOT), 7);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_default),
		cmocka_unit_test(test_setting),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
