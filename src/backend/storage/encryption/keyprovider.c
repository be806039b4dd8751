/*
 * keyprovider.c
 *    Loads master and recovery keys from a file or from a command.
 *
 * Any other provider, such as a TPM, an HSM or Vault, is reached through a
 * command that runs the provider's own client.  The command gets its own
 * process group, so that all its processes can be killed on a timeout.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

/* lib and utils */
#include "lib/errtext.h"
#include "lib/file_utils.h"
#include "utils/clock.h"

/* this layer and below */
#include "storage/encryption/keyprovider.h"
#include "storage/encryption/keywrap.h"

#define MAX_TEXT_BYTES 32768
#define EXIT_POLL_US 2000

typedef struct KeyText
{
	uint8_t data[MAX_TEXT_BYTES];
	size_t len;
} KeyText;

typedef bool (*TakeFn)(Bytes text, char *error, size_t error_size);

static bool load_file(const char *path, int64_t timeout_ms, TakeFn take,
					  char *error, size_t error_size);
static void sync_key_file(const char *path, int fd);
static bool run_command(const char *command, int64_t timeout_ms, KeyText *text,
						char *error, size_t error_size);
static int spawn_shell(const char *command, int output_fd, pid_t *pid);
static int read_text(int fd, int64_t deadline_ms, KeyText *text);
static int wait_for_exit(pid_t pid, int64_t deadline_ms, int *status);

/* Add the master keys, and any private recovery key, from a file or a pipe. */
bool
keyprovider_load_file(const char *path, int64_t timeout_ms, char *error,
					  size_t error_size)
{
	return load_file(path, timeout_ms, keywrap_add_keys, error, error_size);
}

/*
 * Return the descriptor that a path refers to, or a negative number.  Only
 * /dev/stdin, /dev/fd/N and /proc/self/fd/N are recognized.
 */
int
keyprovider_inherited_fd(const char *path)
{
	char more;
	int fd;

	if (strcmp(path, "/dev/stdin") == 0)
		return STDIN_FILENO;
	if (sscanf(path, "/dev/fd/%9d%c", &fd, &more) == 1 ||
		sscanf(path, "/proc/self/fd/%9d%c", &fd, &more) == 1)
		return fd;
	return -1;
}

/*
 * Add the keys that a shell command prints.  Error messages do not quote the
 * command, because it may contain a token.
 */
bool
keyprovider_load_command(const char *command, int64_t timeout_ms, char *error,
						 size_t error_size)
{
	KeyText text = {.len = 0};
	char why[128];
	bool is_good =
		run_command(command, timeout_ms, &text, error, error_size) &&
		(keywrap_add_keys(bytes_make(text.data, text.len), why, sizeof(why)) ||
		 errtext_fail(error, error_size,
					  "could not use the output of the key command: %s", why));

	secret_wipe(&text, sizeof(text));
	return is_good;
}

bool
keyprovider_load_recovery_file(const char *path, int64_t timeout_ms,
							   char *error, size_t error_size)
{
	return load_file(path, timeout_ms, keywrap_set_recovery_key, error,
					 error_size);
}

/*
 * Read a key file and pass its contents to take().  The contents are wiped
 * afterwards, so take() must copy what it keeps.
 */
static bool
load_file(const char *path, int64_t timeout_ms, TakeFn take, char *error,
		  size_t error_size)
{
	KeyText text = {.len = 0};
	char why[128];
	int fd = open(path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
	int rc = fd < 0 ? errno :
					  read_text(fd, clock_monotonic_ms() + timeout_ms, &text);
	bool is_good =
		rc == 0 && take(bytes_make(text.data, text.len), why, sizeof(why));

	if (is_good)
		sync_key_file(path, fd);
	if (fd >= 0)
		close(fd);
	secret_wipe(&text, sizeof(text));
	return is_good ||
		   errtext_fail(error, error_size, "could not use key file \"%s\": %s",
						path, rc != 0 ? strerror(rc) : why);
}

/*
 * The keyring is about to depend on a key that the operator may just have
 * written.  Errors are ignored: pipes and read-only mounts cannot be synced.
 */
static void
sync_key_file(const char *path, int fd)
{
	(void) fsync(fd);
	(void) file_sync_dir(dirname(strdupa(path)));
}

/*
 * Collect the output of a command, which must exit with status 0 within
 * timeout_ms.  The caller must wipe *text even after a failure.
 */
static bool
run_command(const char *command, int64_t timeout_ms, KeyText *text, char *error,
			size_t error_size)
{
	int64_t deadline_ms = clock_monotonic_ms() + timeout_ms;
	int output[2];
	int status = 0;
	pid_t pid;
	int rc;

	if (pipe2(output, O_CLOEXEC) != 0)
		return errtext_fail(error, error_size, "could not create a pipe: %s",
							strerror(errno));
	rc = spawn_shell(command, output[1], &pid);
	close(output[1]);
	if (rc == 0 && ((rc = read_text(output[0], deadline_ms, text)) != 0 ||
					(rc = wait_for_exit(pid, deadline_ms, &status)) != 0))
	{
		kill(-pid, SIGKILL);
		/* not for long, because a process may hang in a driver */
		(void) wait_for_exit(pid, clock_monotonic_ms() + 1000, &status);
	}
	close(output[0]);

	if (rc == ETIMEDOUT)
		return errtext_fail(
			error, error_size,
			"the key command did not finish within %" PRId64 " ms", timeout_ms);
	if (rc != 0)
		return errtext_fail(error, error_size,
							"could not run the key command: %s", strerror(rc));
	if (WIFSIGNALED(status))
		return errtext_fail(error, error_size,
							"the key command was terminated by signal %d",
							WTERMSIG(status));
	return WEXITSTATUS(status) == 0 ||
		   errtext_fail(error, error_size,
						"the key command exited with status %d",
						WEXITSTATUS(status));
}

/*
 * Start the command with its standard output on output_fd.  The shell inherits
 * no signal settings and no descriptor except standard error.  Returns 0 or an
 * errno value.
 */
static int
spawn_shell(const char *command, int output_fd, pid_t *pid)
{
	char *args[] = {(char *) "sh", (char *) "-c", (char *) command, NULL};
	posix_spawn_file_actions_t actions;
	posix_spawnattr_t attributes;
	sigset_t none;
	sigset_t all;
	int rc;

	sigemptyset(&none);
	sigfillset(&all);
	posix_spawnattr_init(&attributes);
	posix_spawnattr_setsigmask(&attributes, &none);
	posix_spawnattr_setsigdefault(&attributes, &all);
	posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETPGROUP |
											  POSIX_SPAWN_SETSIGMASK |
											  POSIX_SPAWN_SETSIGDEF);
	posix_spawn_file_actions_init(&actions);
	if ((rc = posix_spawn_file_actions_adddup2(&actions, output_fd,
											   STDOUT_FILENO)) == 0 &&
		(rc = posix_spawn_file_actions_addopen(
			 &actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)) == 0 &&
		(rc = posix_spawn_file_actions_addclosefrom_np(&actions,
													   STDERR_FILENO + 1)) == 0)
		rc = posix_spawn(pid, "/bin/sh", &actions, &attributes, args, environ);
	posix_spawn_file_actions_destroy(&actions);
	posix_spawnattr_destroy(&attributes);
	return rc;
}

/*
 * Read until end of file.  Returns 0, ETIMEDOUT, EFBIG or another errno value.
 */
static int
read_text(int fd, int64_t deadline_ms, KeyText *text)
{
	while (text->len < sizeof(text->data))
	{
		struct pollfd input = {.fd = fd, .events = POLLIN};
		int64_t left_ms = deadline_ms - clock_monotonic_ms();
		ssize_t n = poll(&input, 1, left_ms > 0 ? (int) left_ms : 0);

		if (n == 0)
			return ETIMEDOUT;
		if (n > 0)
			n = read(fd, text->data + text->len,
					 sizeof(text->data) - text->len);
		if (n == 0)
			return 0;
		if (n > 0)
			text->len += (size_t) n;
		else if (errno != EINTR && errno != EAGAIN)
			return errno;
	}
	return EFBIG;
}

/*
 * Reap the child by the deadline.  Returns 0, ETIMEDOUT or another errno value.
 */
static int
wait_for_exit(pid_t pid, int64_t deadline_ms, int *status)
{
	pid_t ended;

	while ((ended = waitpid(pid, status, WNOHANG)) == 0)
	{
		if (clock_monotonic_ms() >= deadline_ms)
			return ETIMEDOUT;
		usleep(EXIT_POLL_US);
	}
	return ended == pid ? 0 : errno;
}
