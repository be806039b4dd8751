/*
 * t_machine.c
 *    Limits of cgroups, read from a directory made up for it.
 */
#include "server.h"

/* system */
#include <sys/stat.h>
#include <unistd.h>

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* lib and utils */
#include "lib/thread.h"
#include "utils/budget.h"
#include "utils/guc.h"

/* this layer and below */
#include "postmaster/machine.h"

static char root[] = "/tmp/machine-XXXXXX";

/* Make a file below root, and the directories to it. */
static void
make_file(const char *path, const char *text)
{
	char name[PATH_MAX];
	FILE *file;

	snprintf(name, sizeof(name), "%s%s", root, path);
	for (char *slash = strchr(name + 1, '/'); slash != NULL;
		 slash = strchr(slash + 1, '/'))
	{
		*slash = '\0';
		mkdir(name, 0700);
		*slash = '/';
	}
	file = fopen(name, "w");
	assert_non_null(file);
	fputs(text, file);
	fclose(file);
}

static int64_t
physical(void)
{
	return (int64_t) sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE);
}

static void
test_without_cgroups_it_is_the_machine(void **state UNUSED)
{
	assert_true(machine_memory_bytes(root) == physical());
}

static void
test_the_least_of_all_levels_counts(void **state UNUSED)
{
	make_file("/proc/self/cgroup", "0::/system.slice/claviger.service\n");
	make_file("/sys/fs/cgroup/system.slice/claviger.service/memory.max",
			  "max\n");
	assert_true(machine_memory_bytes(root) == physical());
	make_file("/sys/fs/cgroup/system.slice/memory.max", "1000000\n");
	assert_true(machine_memory_bytes(root) == 1000000);
	make_file("/sys/fs/cgroup/system.slice/claviger.service/memory.max",
			  "500000\n");
	assert_true(machine_memory_bytes(root) == 500000);
	make_file("/sys/fs/cgroup/memory.max", "400000\n");
	assert_true(machine_memory_bytes(root) == 400000);
}

static void
test_version_1(void **state UNUSED)
{
	make_file("/proc/self/cgroup", "7:cpu,cpuacct:/x\n5:memory:/docker/abc\n");
	make_file("/sys/fs/cgroup/memory/docker/abc/memory.limit_in_bytes",
			  "300000\n");
	assert_true(machine_memory_bytes(root) == 300000);
}

static void
test_nonsense_is_no_limit(void **state UNUSED)
{
	make_file("/proc/self/cgroup", "nonsense\n:\n::\n0::relative\n");
	assert_true(machine_memory_bytes(root) == physical());
}

static void
test_memory_high_is_a_limit(void **state UNUSED)
{
	make_file("/proc/self/cgroup", "0::/high\n");
	make_file("/sys/fs/cgroup/high/memory.high", "200000\n");
	assert_true(machine_memory_bytes(root) == 200000);
}

static void
test_cpu_quota_is_rounded_up(void **state UNUSED)
{
	const uint32_t ncores = thread_count_cores();

	make_file("/proc/self/cgroup", "0::/pod/c\n");
	make_file("/sys/fs/cgroup/pod/c/cpu.max", "max 100000\n");
	assert_int_equal(machine_count_cpus(root), ncores);
	make_file("/sys/fs/cgroup/pod/c/cpu.max", "150000 100000\n");
	assert_int_equal(machine_count_cpus(root), size_min(ncores, 2));
	make_file("/sys/fs/cgroup/pod/cpu.max", "25000 100000\n");
	assert_int_equal(machine_count_cpus(root), 1);

	make_file("/proc/self/cgroup", "4:cpuacct,cpu:/x\n3:cpuset:/\n");
	make_file("/sys/fs/cgroup/cpu/x/cpu.cfs_period_us", "100000\n");
	make_file("/sys/fs/cgroup/cpu/x/cpu.cfs_quota_us", "-1\n");
	assert_int_equal(machine_count_cpus(root), ncores);
	make_file("/sys/fs/cgroup/cpu/x/cpu.cfs_quota_us", "100000\n");
	assert_int_equal(machine_count_cpus(root), 1);
}

static uint32_t
max_connections(void)
{
	machine_set_budget(root);
	return server_budget.max_connections;
}

static void
test_connections_follow_the_limits(void **state UNUSED)
{
	char error[256];

	guc_init_defaults();
	make_file("/proc/self/cgroup", "3:pids:/p\n0::/c\n");
	make_file("/sys/fs/cgroup/memory.max", "2400000000\n");
	assert_in_range(max_connections(), 1300, 1600);
	make_file("/proc/sys/kernel/pid_max", "1600\n");
	assert_int_equal(max_connections(), 1200);
	make_file("/proc/sys/vm/overcommit_memory", "2\n");
	assert_int_equal(max_connections(), 1000);
	make_file("/sys/fs/cgroup/pids/p/pids.max", "800\n");
	assert_int_equal(max_connections(), 600);
	make_file("/proc/self/cgroup", "0::/c\n");
	make_file("/sys/fs/cgroup/c/pids.max", "400\n");
	assert_int_equal(max_connections(), 300);
	assert_true(guc_set("max_connections", "20000", error, sizeof(error)));
	assert_int_equal(max_connections(), 20000);
}

static int
set_up(void **state UNUSED)
{
	return mkdtemp(root) == NULL;
}

static int
tear_down(void **state UNUSED)
{
	char command[PATH_MAX];

	snprintf(command, sizeof(command), "rm -rf %s", root);
	return system(command);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_without_cgroups_it_is_the_machine),
		cmocka_unit_test(test_the_least_of_all_levels_counts),
		cmocka_unit_test(test_version_1),
		cmocka_unit_test(test_nonsense_is_no_limit),
		cmocka_unit_test(test_memory_high_is_a_limit),
		cmocka_unit_test(test_cpu_quota_is_rounded_up),
		cmocka_unit_test(test_connections_follow_the_limits),
	};

	return cmocka_run_group_tests(tests, set_up, tear_down);
}
