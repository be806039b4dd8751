/*
 * startwarn.c
 *    Guards against ways of running the server that expose its data.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "startwarn.h"
#include "storage/cow/store.h"

#define PERMISSIVE_WARNING_MS (60 * 60 * 1000)

static void warn_if_permissive(void);
static bool is_public(const Listener *listener);

/*
 * The kernel ignores the limit if core_pattern names a program.  The empty
 * filter keeps the memory out of such a dump.  Children inherit both.
 */
void
startwarn_limit_core_files(void)
{
	int fd;

	if (guc_core_files)
		return;
	if (setrlimit(RLIMIT_CORE, &(struct rlimit) {0, 0}) != 0)
		elog_fatal("could not turn core files off: %m");
	fd = open("/proc/self/coredump_filter", O_WRONLY | O_CLOEXEC);
	if (fd < 0 || write(fd, "0", 1) < 0)
		elog_debug("could not write coredump_filter: %s", strerror(errno));
	if (fd >= 0)
		close(fd);
}

void
startwarn_check_user(void)
{
	if (geteuid() == 0)
		elog_write(LOG_LEVEL_WARNING, NULL,
				   "Run the server as a dedicated user.",
				   "the server is running as root");
}

/* Warns at the start, and whenever authentication has been turned off. */
void
startwarn_check_listeners(const Listener *listeners, int n)
{
	static bool was_off;
	bool is_off = !atomic_load(&store_status()->auth_enabled);

	warn_if_permissive();
	if (is_off == was_off)
		return;
	was_off = is_off;
	if (is_off && guc_initial_auth)
		elog_write(
			LOG_LEVEL_WARNING, NULL, "Run \"etcdctl auth enable\".",
			"authentication is off; initial_auth applies only to a new cluster");
	for (int i = 0; i < n && is_off; i++)
	{
		if (is_public(&listeners[i]))
			elog_write(
				LOG_LEVEL_WARNING, NULL,
				"Run \"etcdctl auth enable\", or require client certificates with trusted_ca_file.",
				"authentication is off: anyone who can reach %s can read and change all data",
				listeners[i].address);
	}
}

/* The mode is meant for days, so the warning is repeated. */
static void
warn_if_permissive(void)
{
	static int64_t due_ms;

	if (!atomic_load(&store_status()->auth_permissive))
		due_ms = 0;
	else if (clock_coarse_ms() >= due_ms)
	{
		due_ms = clock_coarse_ms() + PERMISSIVE_WARNING_MS;
		elog_write(
			LOG_LEVEL_WARNING, NULL,
			"Run AUTH ENABLE in the console once EXPLAIN AUTH ENABLE reports no problems.",
			"authentication is permissive: keys are not protected, and requests without permission are still executed");
	}
}

/* Can other hosts connect, and without a certificate? */
static bool
is_public(const Listener *listener)
{
	if (listener->is_tls && !listener->is_plain_too &&
		guc_trusted_ca_file[0] != '\0')
		return false;
	return listener->unix_path[0] == '\0' && !listen_is_loopback(listener);
}
