/*
 * ctl_server.c
 *    clav_ctl start, stop, status, reload.
 *
 * DATA/claviger.pid (postmaster/pidfile.h) has the server's process id.  A
 * running server also holds a lock on the lock file, which has the same process
 * id.  So a pid file that a killed server left behind is recognised.
 */
#include "server.h"

/* system */
#include <err.h>
#include <fcntl.h>
#include <libgen.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* lib and utils */
#include "lib/filetrust.h"
#include "lib/pathwalk.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "postmaster/pidfile.h"
#include "postmaster/statussocket.h"
#include "storage/ipc/control.h"

/* this program */
#include "ctl.h"

#define LOCK_FILE_NAME "claviger.lock"
#define POLL_MS 20
/* as long as the linearizable read of a probe may take */
#define STATUS_TIMEOUT_SEC 5
/* the operator is told of a verification that takes longer */
#define VERIFY_NOTICE_MS 2000
/* clav_ctl waits this long for each step of a verification */
#define VERIFY_STEP_MS 5000

static int start_with(const CtlOptions *options, const char *flag);
static const char *verify_tables(const CtlOptions *options,
								 const PidFile *pidfile, StatusReply *reply);
static int find_server(const CtlOptions *options, PidFile *pidfile);
static int signal_server(const CtlOptions *options, int signo,
						 PidFile *pidfile);
static bool signal_as_owner(const char *data_dir, pid_t pid, int signo);
static bool lock_is_held(const char *data_dir, pid_t *holder);
static int wait_until_ready(const CtlOptions *options, pid_t pid,
							StartLog *log);
static void report_exit(int status);
static void print_reason(MemberCondition own);
static void print_cluster(const ClusterCondition *cluster);
static int report_reload(const PidFile *pidfile);
static void exec_server(char *const *args, int log_fd)
	__attribute__((noreturn));
static void exec_or_exit(char *const *args) __attribute__((noreturn));
static void sleep_ms(int ms);

/*
 * clav_ctl start: run the server in the background, and wait until it is ready.
 */
int
ctl_start(const CtlOptions *options)
{
	return start_with(options, NULL);
}

/* A flag for one start cannot be forgotten in a settings file. */
int
ctl_force_new_cluster(const CtlOptions *options)
{
	char marker[PATH_MAX];

	snprintf(marker, sizeof(marker), "%s/claviger.version", options->data_dir);
	if (access(marker, F_OK) == 0)
		return start_with(options, "--force-new-cluster");
	fprintf(stderr, "clav_ctl: no member data found in %s: %s\n",
			options->data_dir, strerror(errno));
	return CTL_FAILED;
}

static int
start_with(const CtlOptions *options, const char *flag)
{
	char **args;
	PidFile pidfile;
	StartLog log;
	const char *log_outputs = "stderr";
	pid_t pid;
	int status = find_server(options, &pidfile);

	if (status == CTL_OK)
	{
		fprintf(stderr,
				"clav_ctl: a server is already running on %s (process %d)\n",
				options->data_dir, (int) pidfile.pid);
		return CTL_FAILED;
	}
	if (status != CTL_NOT_RUNNING)
		return status;
	ctl_reject_cluster_dir(options->data_dir);
	if (options->log_file != NULL &&
		pathwalk_enters(options->log_file, options->data_dir))
	{
		/* opening the file would follow a planted link */
		ctl_load_settings(options);
		if (ctl_is_encrypted(options->data_dir))
			errx(CTL_FAILED,
				 "the log file must be outside the encrypted data directory");
	}
	args = ctl_server_args(options, flag);
	if (ctl_read_settings(args))
	{
		log_outputs = guc_log_outputs;
		if (!pathwalk_is_same(guc_data_dir, options->data_dir))
		{
			fprintf(stderr,
					"clav_ctl: the settings file names the data "
					"directory %s, not %s; use -D %s\n",
					guc_data_dir, options->data_dir, guc_data_dir);
			return CTL_FAILED;
		}
	}
	if (!startlog_open(&log, options->log_file, log_outputs))
		return CTL_FAILED;
	pid = fork();
	if (pid < 0)
	{
		fprintf(stderr, "clav_ctl: could not fork: %s\n", strerror(errno));
		return CTL_FAILED;
	}
	if (pid == 0)
		exec_server(args, log.write_fd);
	startlog_begin(&log);
	status = wait_until_ready(options, pid, &log);
	if (status != CTL_OK)
		startlog_print(&log, stderr);
	/* also for a server that is left running */
	if (waitpid(pid, NULL, WNOHANG) == 0)
		ctl_record_start(options, pid);
	return status;
}

/*
 * Read the settings as the server will read them.  Warnings go to the terminal,
 * and from the server to its log.  False if there is a mistake in the settings;
 * the server reports it.
 */
bool
ctl_read_settings(char **args)
{
	GucCommand command = GUC_RUN;
	char error[1024];
	int n = 0;

	while (args[n] != NULL)
		n++;
	guc_init_defaults();
	return guc_load(n, args, &command, error, sizeof(error)) &&
		   command == GUC_RUN;
}

/* Load and check the settings from outside the data directory, or exit. */
void
ctl_load_settings(const CtlOptions *options)
{
	char error[1024];

	ctl_peek_settings(options);
	if (!guc_check_locations(false, error, sizeof(error)))
		errx(CTL_FAILED, "%s", error);
}

/* Load them without the check.  options->data_dir may be NULL. */
void
ctl_peek_settings(const CtlOptions *options)
{
	char **args = ctl_server_args(options, NULL);
	char error[1024];
	int n = 0;

	while (args[n] != NULL)
		n++;
	if (!guc_peek(n, args, error, sizeof(error)))
		errx(CTL_FAILED, "%s", error);
}

/* Wait until the server serves, waits for others, ends, or time is over. */
static int
wait_until_ready(const CtlOptions *options, pid_t pid, StartLog *log)
{
	int64_t deadline = clock_monotonic_ms() + options->timeout_sec * 1000;
	PidFile pidfile;

	while (clock_monotonic_ms() < deadline)
	{
		MemberCondition own;
		int status;

		/* read the log, because the server blocks when the pipe is full */
		startlog_follow(log);
		if (waitpid(pid, &status, WNOHANG) == pid)
		{
			report_exit(status);
			return CTL_FAILED;
		}
		/* until the server has the lock, the pid file is not its own */
		if (!pidfile_read(options->data_dir, &pidfile) || pidfile.pid != pid ||
			find_server(options, &pidfile) != CTL_OK)
			pidfile.conditions = CONDITION_STARTING;
		own = member_condition(pidfile.conditions);
		if ((pidfile.conditions & CONDITION_POLICY_DIFFERS) != 0)
		{
			fprintf(stderr,
					"clav_ctl: the server (process %d) is left running\n%s\n",
					(int) pid, own.reason);
			return CTL_FAILED;
		}
		if (own.reason == NULL || (own.effects & EFFECT_WAITS) != 0)
		{
			printf("server started (process %d)%s%s\n", (int) pid,
				   pidfile.addresses[0] != '\0' ? ", listening on " : "",
				   pidfile.addresses);
			if (own.reason != NULL)
				puts(own.reason);
			if (options->log_file == NULL && log->read_fds[1] < 0)
				printf(
					"the server log is discarded; start the server with -l FILE to keep it\n");
			return CTL_OK;
		}
		sleep_ms(POLL_MS);
	}
	fprintf(
		stderr,
		"clav_ctl: the server (process %d) is not ready after %d seconds; it is left running\n",
		(int) pid, options->timeout_sec);
	return CTL_FAILED;
}

static void
report_exit(int status)
{
	if (WIFSIGNALED(status))
		fprintf(stderr,
				"clav_ctl: the server was terminated by signal %d (%s)\n",
				WTERMSIG(status), strsignal(WTERMSIG(status)));
	else
		fprintf(stderr, "clav_ctl: the server exited with status %d\n",
				WEXITSTATUS(status));
}

/*
 * clav_ctl stop: signal the server, and wait until the lock of the data
 * directory is free.
 */
int
ctl_stop(const CtlOptions *options)
{
	static const struct
	{
		const char *name;
		int signo;
	} modes[] = {{"smart", SIGTERM}, {"fast", SIGINT}, {"immediate", SIGQUIT}};
	PidFile pidfile;
	int64_t deadline;
	int signo = 0;
	int status;

	for (size_t i = 0; i < lengthof(modes); i++)
	{
		if (strcmp(options->mode, modes[i].name) == 0)
			signo = modes[i].signo;
	}
	if (signo == 0)
	{
		fprintf(stderr,
				"clav_ctl: unknown mode \"%s\" (smart, fast, "
				"immediate)\n",
				options->mode);
		return CTL_USAGE;
	}
	if (!ctl_may_stop(options))
		return CTL_FAILED;
	status = signal_server(options, signo, &pidfile);
	if (status != CTL_OK)
		return status;
	deadline = clock_monotonic_ms() + options->timeout_sec * 1000;
	while (clock_monotonic_ms() < deadline)
	{
		if (!lock_is_held(options->data_dir, NULL))
		{
			printf("server stopped\n");
			return CTL_OK;
		}
		sleep_ms(POLL_MS);
	}
	fprintf(
		stderr,
		"clav_ctl: the server (process %d) is still running after %d seconds; try -m fast\n",
		(int) pidfile.pid, options->timeout_sec);
	return CTL_FAILED;
}

/*
 * False, after a message, if the server says that it may be unable to start
 * again, unless --force was given.  The server verifies its files first, except
 * for an immediate stop.  A server that does not answer, or that is already
 * stopping, may always be stopped.
 */
bool
ctl_may_stop(const CtlOptions *options)
{
	const ConditionSet risks = conditions_with(EFFECT_MAY_NOT_RESTART);
	PidFile pidfile;
	StatusReply reply = {0};
	const char *obstacle;

	/* unlike find_server(), this leaves all messages to the caller */
	if (options->is_forced || !lock_is_held(options->data_dir, NULL) ||
		!pidfile_read(options->data_dir, &pidfile))
		return true;
	if (strcmp(options->mode, "immediate") == 0)
		(void) statussocket_ask(&pidfile, STATUS_TIMEOUT_SEC, &reply);
	else if ((obstacle = verify_tables(options, &pidfile, &reply)) != NULL)
		warnx("the table files were not verified: %s", obstacle);
	if ((reply.conditions & CONDITION_STOPPING) != 0 ||
		(reply.conditions & risks) == 0)
		return true;
	for (ConditionSet bit = 1; bit != 0; bit <<= 1)
	{
		if (bit & reply.conditions & risks)
			warnx("%s\n%s\nsee %s in the manual", member_condition(bit).reason,
				  condition_advice(bit), member_condition(bit).runbook);
	}
	warnx("the server is still running; use --force to stop it anyway");
	return false;
}

/*
 * Have the server verify all its table files, and wait for as long as it makes
 * progress.  Returns NULL, or the reason for giving up.  *reply is the server's
 * last reply, and is unchanged if there was none.
 */
static const char *
verify_tables(const CtlOptions *options, const PidFile *pidfile,
			  StatusReply *reply)
{
	const int64_t asked_us = clock_monotonic_us();
	int64_t step_ms = 0; /* the last progress; 0: the signal is not sent yet */
	uint64_t steps = 0;
	bool has_told = false;

	while (statussocket_ask(pidfile, STATUS_TIMEOUT_SEC, reply) == 0)
	{
		const int64_t now_ms = clock_monotonic_ms();
		const int64_t waited_ms = now_ms - asked_us / 1000;

		if (reply->verified_us < 0 || reply->verified_us >= asked_us)
			return NULL;
		if ((reply->conditions & (CONDITION_STARTING | CONDITION_STOPPING)) !=
			0)
			return "the server is starting or stopping";
		if (step_ms == 0 && !signal_as_owner(options->data_dir, pidfile->pid,
											 CONTROL_VERIFY_SIGNAL))
			return strerror(errno);
		if (step_ms == 0 || reply->verify_steps != steps)
			step_ms = now_ms;
		steps = reply->verify_steps;
		if (now_ms - step_ms >= VERIFY_STEP_MS)
			return "the server makes no progress; its disk may be full or not responding";
		if (!has_told && waited_ms >= VERIFY_NOTICE_MS)
		{
			warnx(
				"waiting for the server to verify its table files; --force skips this");
			has_told = true;
		}
		/* a small store needs only a few milliseconds */
		sleep_ms(waited_ms < POLL_MS ? 1 : POLL_MS);
	}
	return "the server does not respond";
}

/* clav_ctl status: the state of the cluster, and then that of this member. */
int
ctl_status(const CtlOptions *options)
{
	PidFile pidfile;
	int status = find_server(options, &pidfile);
	StatusReply reply;
	MemberCondition own;
	int rc;

	if (status == CTL_NOT_RUNNING)
		printf("no server is running on %s\n", options->data_dir);
	if (status != CTL_OK)
		return status;
	rc = statussocket_ask(&pidfile, STATUS_TIMEOUT_SEC, &reply);
	if (rc == 0)
	{
		print_cluster(&reply.cluster);
		own = member_condition(reply.conditions);
	}
	else if (pidfile.conditions != 0)
	{
		own = member_condition(pidfile.conditions);
		own.state = pidfile.state;
	}
	else if (rc == EAGAIN)
		own = member_condition(CONDITION_POSTMASTER_STALLED);
	else
	{
		warnx("could not ask the server for its state: %s", strerror(rc));
		own = (MemberCondition) {.state = "state unknown"};
	}
	printf("server is running on %s: process %d, %s%s%s\n", options->data_dir,
		   (int) pidfile.pid, own.state,
		   pidfile.addresses[0] != '\0' ? ", listening on " : "",
		   pidfile.addresses);
	print_reason(own);
	/* a graver state must not hide that a restart would fail */
	for (ConditionSet bit = 1; rc == 0 && bit != 0; bit <<= 1)
	{
		const MemberCondition other = member_condition(reply.conditions & bit);

		if ((other.effects & EFFECT_MAY_NOT_RESTART) &&
			other.reason != own.reason)
			print_reason(other);
	}
	return CTL_OK;
}

/* Print the reason for a state and its runbook, unless the member is ready. */
static void
print_reason(MemberCondition own)
{
	if (own.reason != NULL)
		printf("%s: %s\nsee %s in the manual\n",
			   own.effects & EFFECT_NO_SERVICE ? "not serving" :
			   own.effects & EFFECT_PARTIAL_SERVICE ?
												 "serving only some requests" :
												 "warning",
			   own.reason, own.runbook);
}

/* Print how many members serve and how many may fail, if there are several. */
static void
print_cluster(const ClusterCondition *cluster)
{
	if (cluster->nvoters <= 1)
		return;
	printf("%u of %u voting members %s clients", cluster->nserving,
		   cluster->nvoters, cluster->nserving == 1 ? "serves" : "serve");
	if (cluster->npartial > 0)
		printf(" (%u only in part)", cluster->npartial);
	if (cluster->failure_tolerance > 0)
		printf(", and %u %smay fail", cluster->failure_tolerance,
			   cluster->nserving < cluster->nvoters ? "more " : "");
	else if (cluster->nserving > 0)
		printf(", and %s may fail",
			   cluster->nserving < cluster->nvoters ? "no more" : "none");
	if (cluster->nunreachable > 0)
		printf("; %u cannot be reached from this member",
			   cluster->nunreachable);
	putchar('\n');
}

/* clav_ctl reload: send SIGHUP, and wait for the outcome in the pid file. */
int
ctl_reload(const CtlOptions *options)
{
	int64_t deadline = clock_monotonic_ms() + options->timeout_sec * 1000;
	int64_t asked_us = clock_monotonic_us();
	PidFile pidfile;
	pid_t pid;
	int status = signal_server(options, SIGHUP, &pidfile);

	if (status != CTL_OK)
		return status;
	/* the signal stays pending until the member has data and listeners */
	if (pidfile.conditions == CONDITION_WAITING && pidfile.addresses[0] == '\0')
	{
		warnx("not reloaded: the member has no data yet; restart it instead");
		return CTL_FAILED;
	}
	pid = pidfile.pid;
	while (clock_monotonic_ms() < deadline)
	{
		if (pidfile_read(options->data_dir, &pidfile) && pidfile.pid == pid &&
			pidfile.reloaded_us >= asked_us)
			return report_reload(&pidfile);
		if (!lock_is_held(options->data_dir, NULL))
		{
			fprintf(stderr, "clav_ctl: the server has exited\n");
			return CTL_NOT_RUNNING;
		}
		sleep_ms(POLL_MS);
	}
	fprintf(
		stderr,
		"clav_ctl: the server (process %d) did not report within %d seconds whether it accepted the settings; see its log\n",
		(int) pid, options->timeout_sec);
	return CTL_FAILED;
}

static int
report_reload(const PidFile *pidfile)
{
	if (pidfile->reload_failed)
	{
		fprintf(stderr, "clav_ctl: not reloaded: %s\n", pidfile->reload_text);
		return CTL_FAILED;
	}
	printf("settings reloaded\n");
	if (pidfile->reload_text[0] != '\0')
		printf("%s\n", pidfile->reload_text);
	return CTL_OK;
}

bool
ctl_run_server(const CtlOptions *options, const char *flag)
{
	char **args = ctl_server_args(options, flag);
	pid_t pid = fork();
	int status;

	if (pid == 0)
		exec_or_exit(args);
	return pid > 0 && waitpid(pid, &status, 0) == pid && WIFEXITED(status) &&
		   WEXITSTATUS(status) == 0;
}

int
ctl_server_pid(const CtlOptions *options, pid_t *pid)
{
	PidFile pidfile = {.pid = 0};
	int status = signal_server(options, 0, &pidfile);

	*pid = pidfile.pid;
	return status;
}

/* The other programs are in the directory of clav_ctl. */
void
ctl_program_path(const CtlOptions *options, const char *name, char *path,
				 size_t size)
{
	char self[PATH_MAX];
	ssize_t len = readlink("/proc/self/exe", self, sizeof(self) - 1);

	if (len <= 0)
		len = snprintf(self, sizeof(self), "%s", options->program);
	self[len] = '\0';
	snprintf(path, size, "%s/%s", dirname(self), name);
}

char **
ctl_server_args(const CtlOptions *options, const char *flag)
{
	static char path[PATH_MAX];
	static char **args;
	int n = 0;

	free(args);
	args = xcalloc((size_t) options->nserver_args + 5, sizeof(char *));
	ctl_program_path(options, "claviger", path, sizeof(path));
	args[n++] = path;
	if (flag != NULL)
		args[n++] = (char *) flag;
	if (options->data_dir != NULL)
	{
		args[n++] = (char *) "--data-dir";
		args[n++] = (char *) options->data_dir;
	}
	for (int i = 0; i < options->nserver_args; i++)
		args[n++] = options->server_args[i];
	return args;
}

/*
 * Returns CTL_OK and the pid file of the running server, CTL_NOT_RUNNING, or
 * CTL_FAILED after a message if the directory cannot be read.
 */
static int
find_server(const CtlOptions *options, PidFile *pidfile)
{
	pid_t holder;

	if (!lock_is_held(options->data_dir, &holder))
	{
		if (errno != EACCES)
			return CTL_NOT_RUNNING;
		fprintf(
			stderr,
			"clav_ctl: could not access %s: %s; run clav_ctl as the owner of the directory\n",
			options->data_dir, strerror(errno));
		return CTL_FAILED;
	}
	/*
	 * the pid file may be that of a killed server, until the new one has
	 * written its own
	 */
	if (!pidfile_read(options->data_dir, pidfile) || pidfile->pid != holder)
		return CTL_NOT_RUNNING;
	/* the children of a killed server hold the lock until they end */
	return kill(holder, 0) != 0 && errno == ESRCH ? CTL_NOT_RUNNING : CTL_OK;
}

/*
 * Send a signal to the running server.  The same results; CTL_NOT_RUNNING also
 * after a message.
 */
static int
signal_server(const CtlOptions *options, int signo, PidFile *pidfile)
{
	int status = find_server(options, pidfile);

	if (status == CTL_NOT_RUNNING)
		fprintf(stderr, "clav_ctl: no server is running on %s\n",
				options->data_dir);
	if (status != CTL_OK ||
		signal_as_owner(options->data_dir, pidfile->pid, signo))
		return status;
	fprintf(stderr, "clav_ctl: could not signal process %d: %s\n",
			(int) pidfile->pid, strerror(errno));
	return CTL_FAILED;
}

/*
 * The owner of the lock file can name any process there.  So root sends the
 * signal with that user's privileges only.  False with errno set.
 */
static bool
signal_as_owner(const char *data_dir, pid_t pid, int signo)
{
	char path[PATH_MAX];
	struct stat st;
	bool is_sent;

	if (!filetrust_is_unsafe_for_root(data_dir))
		return kill(pid, signo) == 0;
	snprintf(path, sizeof(path), "%s/" LOCK_FILE_NAME, data_dir);
	if (lstat(path, &st) != 0 || setresuid(st.st_uid, st.st_uid, 0) != 0)
		return false;
	is_sent = kill(pid, signo) == 0;
	return setresuid(0, 0, 0) == 0 && is_sent;
}

/*
 * Does a server hold the lock of the directory?  The server's process id, from
 * the lock file, goes to *holder.  If false, errno has the reason, or 0 if the
 * lock is free.
 */
static bool
lock_is_held(const char *data_dir, pid_t *holder)
{
	char path[PATH_MAX];
	char text[32] = "";
	struct stat st;
	int fd;
	bool held;

	errno = ENAMETOOLONG;
	if (snprintf(path, sizeof(path), "%s/%s", data_dir, LOCK_FILE_NAME) >=
		(int) sizeof(path))
		return false;
	/* a link could lead to another server; a FIFO or device could block */
	errno = 0;
	if (lstat(path, &st) != 0 || !S_ISREG(st.st_mode))
		return false;
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return false;
	held = flock(fd, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
	if (held && holder != NULL)
		*holder = pread(fd, text, sizeof(text) - 1, 0) > 0 ? atoi(text) : 0;
	close(fd);
	errno = 0;
	return held;
}

/* Run the server in a session of its own.  Called in the child. */
static void
exec_server(char *const *args, int log_fd)
{
	int null_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);

	Assert(log_fd >= 0);
	setsid();
	/* startlog_print() shows these lines to a person */
	setenv(ELOG_FOR_PEOPLE, "1", 1);
	dup2(null_fd, STDIN_FILENO);
	dup2(log_fd, STDOUT_FILENO);
	dup2(log_fd, STDERR_FILENO);
	exec_or_exit(args);
}

static void
exec_or_exit(char *const *args)
{
	execv(args[0], args);
	fprintf(stderr, "clav_ctl: could not run %s: %s\n", args[0],
			strerror(errno));
	_exit(127);
}

static void
sleep_ms(int ms)
{
	usleep((useconds_t) ms * 1000);
}
