/*
 * keycheck.c
 *    Checks that the key file still contains the master key.
 *
 * A running server needs only its data keys, so a lost master key would go
 * unnoticed until the next start, when it is too late for a rotation.
 *
 * A child of the admin worker reads the file, so that no lasting process holds
 * the key or hangs with a file system.  Commands and pipes are not checked:
 * they may need a person, or deliver the key only once.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "common/condition.h"
#include "keycheck.h"
#include "storage/encryption/keyprovider.h"
#include "storage/encryption/keywrap.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

#define CHECK_INTERVAL_MS 30000
#define WARNING_INTERVAL_MS (60 * 60 * 1000)
#define CHILD_POLL_MS 50
/* how soon a rotation is noticed */
#define IDLE_POLL_MS 1000

/* the exit status of the child */
typedef enum CheckResult
{
	CHECK_FOUND,
	CHECK_FAILED, /* also the status after FATAL */
	CHECK_SKIPPED,
	CHECK_NO_FILE,
	CHECK_UNUSABLE,
	CHECK_OTHER_KEYS
} CheckResult;

static const char *const problems[] = {
	[CHECK_FAILED] = "could not be read in time",
	[CHECK_NO_FILE] = "does not exist",
	[CHECK_UNUSABLE] = "is unreadable or malformed",
	[CHECK_OTHER_KEYS] = "contains only other keys",
};

/* the latest check */
static struct
{
	pid_t pid; /* positive until the child is reaped */
	int64_t began_ms;
	uint32_t key_id;
	uint64_t reload_generation;
} check;

static void start_child(uint32_t key_id);
static CheckResult look_for_key(const char *path);
static bool poll_child(void);
static void report(CheckResult result);

/* Check at intervals, and after each reload and rotation. */
int64_t
keycheck_work(void)
{
	const uint32_t key_id = raftstatus_get()->encryption.master_key_id;

	if (key_id == 0)
		return -1;
	if (check.pid > 0 && !poll_child())
		return CHILD_POLL_MS;
	if (key_id == check.key_id &&
		auxprocess_reload_generation() == check.reload_generation &&
		clock_monotonic_ms() < check.began_ms + CHECK_INTERVAL_MS)
		return IDLE_POLL_MS;
	start_child(key_id);
	return CHILD_POLL_MS;
}

/* Begin a check.  If the fork fails, the previous result stays. */
static void
start_child(uint32_t key_id)
{
	Assert(check.pid <= 0);
	check.began_ms = clock_monotonic_ms();
	check.key_id = key_id;
	check.reload_generation = auxprocess_reload_generation();
	check.pid = fork();
	if (check.pid < 0)
		elog_warning("could not check the master key: %m");
	if (check.pid != 0)
		return;
	/* a child that hangs must not keep the lock on the data directory */
	closefrom(STDERR_FILENO + 1);
	(void) prctl(PR_SET_PDEATHSIG, SIGKILL);
	_exit((int) look_for_key(guc_encryption_key_file));
}

/* In the child.  A start accepts the key on any line of the file. */
static CheckResult
look_for_key(const char *path)
{
	char error[256];
	struct stat st;

	if (guc_encryption_key_command[0] != '\0' ||
		keyprovider_inherited_fd(path) >= 0)
		return CHECK_SKIPPED;
	if (stat(path, &st) != 0)
		return errno == ENOENT ? CHECK_NO_FILE : CHECK_UNUSABLE;
	if (S_ISFIFO(st.st_mode) || S_ISCHR(st.st_mode))
		return CHECK_SKIPPED;
	if (!keyprovider_load_file(path, guc_encryption_key_timeout, error,
							   sizeof(error)))
		return CHECK_UNUSABLE;
	return keywrap_has_master_key_id(check.key_id) ? CHECK_FOUND :
													 CHECK_OTHER_KEYS;
}

/* Report the child's result, or that it is late.  True once it has exited. */
static bool
poll_child(void)
{
	int status = -1;

	if (waitpid(check.pid, &status, WNOHANG) != 0)
	{
		check.pid = 0;
		report(WIFEXITED(status) && WEXITSTATUS(status) <= CHECK_OTHER_KEYS ?
				   (CheckResult) WEXITSTATUS(status) :
				   CHECK_FAILED);
		return true;
	}
	if (clock_monotonic_ms() >= check.began_ms + guc_encryption_key_timeout)
	{
		kill(check.pid, SIGKILL);
		report(CHECK_FAILED);
	}
	return false;
}

/* Publish a result for the metrics.  Log it if it is new, and a loss hourly. */
static void
report(CheckResult result)
{
	static CheckResult previous = CHECK_FOUND;
	static int64_t next_warning_ms;

	if (problems[result] != NULL &&
		(result != previous || clock_monotonic_ms() >= next_warning_ms))
	{
		next_warning_ms = clock_monotonic_ms() + WARNING_INTERVAL_MS;
		elog_write(LOG_LEVEL_WARNING, "The server would be unable to restart.",
				   condition_advice(CONDITION_MASTER_KEY_MISSING),
				   "master key " KEY_ID
				   " is missing: encryption_key_file \"%s\" %s",
				   check.key_id, guc_encryption_key_file, problems[result]);
	}
	else if (result == CHECK_FOUND && problems[previous] != NULL)
		elog_info("master key " KEY_ID " is available", check.key_id);
	previous = result;
	control_reports()->master_key =
		result == CHECK_FOUND	? MASTER_KEY_AVAILABLE :
		result == CHECK_SKIPPED ? MASTER_KEY_UNCHECKED :
								  MASTER_KEY_MISSING;
}
