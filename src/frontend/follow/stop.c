/*
 * stop.c
 *    Runs the stop command, and watches the old cluster's fence until it is gone.
 *
 * A fence can be lifted at any time, in etcd 3.4 even by an anonymous client,
 * and a stopped cluster cannot be asked what it did last.  So each member
 * reports its writes on a watch, whose events outlive the member in our socket.
 * Child processes poll for what a watch does not show, because their calls may
 * hang once the members stop, which must not lengthen the pause.  One polls the
 * alarm and the leases.  Another polls the users, which may take a snapshot.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <spawn.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/injection.h"

/* this program */
#include "follow.h"

#define WAIT_STEP_US 5000
#define POLL_PAUSE_US 20000
/*
 * after the last member has failed, because each attempt may be a login at the
 * new cluster
 */
#define RETRY_PAUSE_US 200000
/* the exit status of the polling child is this plus an OldState */
#define EXIT_OF_STATE 64

/* one part of stop_inspect() */
typedef OldState (*Inspection)(const OldCluster *old, Side *side);

static OldState confirm(Inspection inspect, const OldCluster *old, Side *side);
static OldState inspect_fence(const OldCluster *old, Side *side);
static OldState inspect_users(const OldCluster *old, Side *side);
static bool refuses_our_user(const Side *side);
static bool is_etcd(const Side *side);
static bool open_watches(OldCluster *old);
static bool read_watches(OldCluster *old, bool *is_watched);
static void require_a_member(const OldCluster *old);
static pid_t start_polling(Inspection inspect, const OldCluster *old);
static void collect_poller(pid_t *pid, int flags, OldState *state);
static bool still_answers(const Side *member, uint64_t new_cluster_id);
static pid_t start_shell(const char *command, const char *flags);
static void kill_own_group(int signo);

/* Find a syntax error, or a missing script at the start of the command. */
void
stop_check_command(const char *command)
{
	const char *word = strndupa(command, strcspn(command, " \t\n;&|<>"));
	int status;

	if (waitpid(start_shell(command, "-nc"), &status, 0) < 0 || status != 0)
		elog_fatal("the stop command has a syntax error");
	if (strchr(word, '/') != NULL && strpbrk(word, "$`'\"\\~=(*?[#") == NULL &&
		access(word, X_OK) != 0)
		elog_fatal_hint(NULL, "The stop command must be an executable file.",
						"cannot execute \"%s\": %m", word);
}

/*
 * Log in at each member that answers, which takes too long for the pause.  The
 * connections last until the program ends.
 */
void
stop_connect(OldCluster *old)
{
	const Side *side = old->side;

	Assert(side->cluster_id != 0 && old->nmembers == 0);
	old->members = xcalloc(side->nmembers, sizeof(Side *));
	for (uint32_t i = 0; i < side->nmembers; i++)
	{
		Side *member = side_clone(side, side->members[i]);

		if (!side_connect(member))
			elog_warning("a member cannot be watched: %s",
						 remote_error(member->remote));
		member->options.timeout_ms = FENCED_CALL_MS;
		old->members[old->nmembers++] = member;
	}
	require_a_member(old);
}

/* Ask the old cluster whether it has changed since the fence was raised. */
OldState
stop_inspect(const OldCluster *old, Side *side)
{
	const OldState state = confirm(inspect_fence, old, side);

	return state == OLD_UNCHANGED && old->copy != NULL ?
			   confirm(inspect_users, old, side) :
			   state;
}

/*
 * Run the operator's command, because a fenced cluster still answers reads.
 * Returns OLD_UNCHANGED, or the change that was seen, at which the command is
 * killed.  Ends the program if the command fails.  Without stop_connect(), the
 * cluster is taken to be gone already.
 */
OldState
stop_run(OldCluster *old, const char *command)
{
	const bool is_alive = old->nmembers > 0;
	OldState state = OLD_UNCHANGED;
	pid_t pollers[2] = {0};
	pid_t shell;
	int shell_status = 0;

	if (is_alive && !open_watches(old))
		return OLD_UNFENCED;
	elog_info("running the stop command");
	shell = start_shell(command, "-c");
	if (is_alive)
		pollers[0] = start_polling(inspect_fence, old);
	if (is_alive && old->copy != NULL)
		pollers[1] = start_polling(inspect_users, old);
	while (waitpid(shell, &shell_status, WNOHANG) == 0)
	{
		for (size_t i = 0; i < lengthof(pollers); i++)
			collect_poller(&pollers[i], WNOHANG, &state);
		if (!read_watches(old, &(bool) {false}))
			state = OLD_UNFENCED;
		if (state != OLD_UNCHANGED)
		{
			/* the leader first, in case it has no session yet */
			(void) kill(shell, SIGKILL);
			(void) kill(-shell, SIGKILL);
		}
		usleep(WAIT_STEP_US);
	}
	(void) INJECTION_POINT("follow-stopped");
	for (size_t i = 0; i < lengthof(pollers); i++)
	{
		if (pollers[i] > 0)
			(void) kill(pollers[i], SIGKILL);
		collect_poller(&pollers[i], 0, &state);
	}

	/* if only its address has moved, the cluster can be asked once more */
	old->side->retry_ms = 0;
	if (is_alive && state == OLD_UNCHANGED)
		state = stop_inspect(old, old->side);
	if (!read_watches(old, &(bool) {false}))
		state = OLD_UNFENCED;
	if (state != OLD_UNCHANGED && state != OLD_SILENT)
		return state;
	if (shell_status != 0)
		elog_fatal_hint(
			NULL,
			"If clients return to the old cluster, undo the effects of the command.",
			"the stop command failed");
	return OLD_UNCHANGED;
}

/*
 * After the switch, warn about each endpoint that the stop command has missed.
 */
void
stop_warn_of_survivors(const OldCluster *old, uint64_t new_cluster_id)
{
	for (uint32_t i = 0; i < old->nmembers; i++)
	{
		if (still_answers(old->members[i], new_cluster_id))
			elog_write(
				LOG_LEVEL_WARNING,
				"Its reads are stale, and if its fence is lifted, it accepts writes that are lost.",
				"Stop it now.  If this is a proxy, check that it leads to the new cluster.",
				"%s is still running at \"%s\"", side_name(old->side),
				old->members[i]->endpoints);
	}
}

/*
 * Run an inspection.  A difference counts only if the same cluster answers
 * afterwards, because a proxy may turn to the new one between two calls.
 */
static OldState
confirm(Inspection inspect, const OldCluster *old, Side *side)
{
	OldState state = inspect(old, side);

	if (state != OLD_UNCHANGED && state != OLD_SILENT &&
		!side_read_revision(side, &(int64_t) {0}))
		state = OLD_SILENT;
	return state == OLD_SILENT && refuses_our_user(side) ? OLD_USERS_CHANGED :
														   state;
}

/* The alarm, and what a lifted one would let change: revision and leases. */
static OldState
inspect_fence(const OldCluster *old, Side *side)
{
	int64_t revision;
	bool is_same;

	if (!fence_read(side, old->fence, &is_same))
		return OLD_SILENT;
	if (!is_same)
		return OLD_UNFENCED;
	if (!side_read_revision(side, &revision) ||
		(old->copy != NULL && !leases_compare(old->copy, side, &is_same)))
		return OLD_SILENT;
	return is_same && revision == old->revision ? OLD_UNCHANGED : OLD_UNFENCED;
}

/* The users and roles of etcd, which its fence does not protect. */
static OldState
inspect_users(const OldCluster *old, Side *side)
{
	AuthStamp stamp;
	bool is_same;

	if (old->stamp == NULL)
	{
		if (!snapshot_compare_accounts(old->copy, side, &is_same))
			return OLD_SILENT;
	}
	else if (accounts_read_stamp(side, true, &stamp))
		is_same = authstamp_equal(&stamp, old->stamp);
	else
		return OLD_SILENT;
	return is_same ? OLD_UNCHANGED : OLD_USERS_CHANGED;
}

/*
 * Has the last call failed because etcd no longer accepts this program's user?
 */
static bool
refuses_our_user(const Side *side)
{
	const ErrCode error = remote_errcode(side->remote);

	return (error == ERR_AUTH_FAILED || error == ERR_PERMISSION_DENIED ||
			error == ERR_USER_NOT_FOUND || error == ERR_AUTH_NOT_ENABLED) &&
		   !side->is_claviger && is_etcd(side);
}

/*
 * Is etcd, or its grpc-proxy, at the current endpoint?  It says that it does
 * not know Migration.Follow without a login, and without a quorum.
 */
static bool
is_etcd(const Side *side)
{
	Side *probe = side_clone(side, side->options.endpoint);
	Bytes response;
	bool is_unknown;

	probe->options.user = NULL;
	is_unknown =
		!remote_call(probe->remote, PATH_FOLLOW, BYTES_EMPTY, &response) &&
		remote_code(probe->remote) == REMOTE_UNIMPLEMENTED;
	side_free(probe);
	return is_unknown;
}

/*
 * Watch all keys at each member, and wait until one of them has confirmed that.
 * Returns false if there has been a write already.
 */
static bool
open_watches(OldCluster *old)
{
	bool is_watched = false;

	for (uint32_t i = 0; i < old->nmembers; i++)
	{
		Side *member = old->members[i];

		member->is_current =
			member->is_current && side_begin_watch(member, old->revision + 1);
	}
	while (read_watches(old, &is_watched))
	{
		if (is_watched)
			return true;
		require_a_member(old);
		usleep(WAIT_STEP_US);
	}
	return false;
}

/*
 * Read what has arrived, without waiting.  Returns false if a member reports a
 * write.  Sets *is_watched if a member confirms its watch.
 */
static bool
read_watches(OldCluster *old, bool *is_watched)
{
	for (uint32_t i = 0; i < old->nmembers; i++)
	{
		Side *member = old->members[i];
		RemoteEvent event;
		Bytes message;

		while (member->is_current &&
			   (event = remote_next(member->remote, 0, &message)) !=
				   REMOTE_SILENT)
		{
			const Etcdserverpb__WatchResponse *response =
				event != REMOTE_MESSAGE ?
					NULL :
					side_unpack(member, message,
								&etcdserverpb__watch_response__descriptor);

			if (response != NULL &&
				(response->n_events > 0 || response->compact_revision != 0))
				return false;
			member->is_current = response != NULL && !response->canceled;
			*is_watched |= member->is_current;
		}
	}
	return true;
}

/* End the program if the connections to all members have failed. */
static void
require_a_member(const OldCluster *old)
{
	for (uint32_t i = 0; i < old->nmembers; i++)
	{
		if (old->members[i]->is_current)
			return;
	}
	elog_fatal("no member of the old cluster can be watched");
}

/*
 * Start a child that exits as soon as it sees a change.  It stays with a member
 * until that fails.  It leaves an endpoint that refuses it, because that may be
 * the new cluster, which counts failed logins.
 */
static pid_t
start_polling(Inspection inspect, const OldCluster *old)
{
	const uint32_t n = old->nmembers;
	const pid_t pid = fork();
	Side **sides;

	if (pid < 0)
		elog_fatal("could not run a child process: %m");
	if (pid > 0)
		return pid;
	(void) prctl(PR_SET_PDEATHSIG, SIGKILL);
	sides = xcalloc(n, sizeof(Side *));
	for (uint32_t i = 0; i < n; i++)
		sides[i] = side_clone(old->side, old->members[i]->endpoints);
	for (uint32_t i = 0;; i = (i + 1) % n)
	{
		OldState state = OLD_SILENT;

		while (sides[i] != NULL &&
			   (state = confirm(inspect, old, sides[i])) == OLD_UNCHANGED)
			usleep(POLL_PAUSE_US);
		if (state != OLD_SILENT)
			_exit(EXIT_OF_STATE + (int) state);
		if (sides[i] != NULL && !side_failure_may_pass(sides[i]))
			sides[i] = NULL;
		if (i == n - 1)
			usleep(RETRY_PAUSE_US);
	}
}

/*
 * If the child has ended, set *pid to 0, and *state to any change it has seen.
 */
static void
collect_poller(pid_t *pid, int flags, OldState *state)
{
	int status;

	if (*pid == 0 || waitpid(*pid, &status, flags) != *pid)
		return;
	*pid = 0;
	if (WIFEXITED(status) &&
		WEXITSTATUS(status) == EXIT_OF_STATE + OLD_UNFENCED)
		*state = OLD_UNFENCED;
	if (WIFEXITED(status) &&
		WEXITSTATUS(status) == EXIT_OF_STATE + OLD_USERS_CHANGED)
		*state = OLD_USERS_CHANGED;
}

/*
 * Does the old kind of server answer at the member's address?  A grpc-proxy may
 * lead to the new cluster by now.  On the way back, etcd has not been started
 * yet, so any answer is Claviger's.
 */
static bool
still_answers(const Side *member, uint64_t new_cluster_id)
{
	Side *probe = side_clone(member, member->endpoints);
	Bytes response;
	bool answers;

	probe->cluster_id = new_cluster_id;
	if (member->is_claviger)
	{
		probe->options.user = NULL;
		answers = remote_call(probe->remote, "/grpc.health.v1.Health/Check",
							  BYTES_EMPTY, &response);
	}
	else
		answers = is_etcd(member) && !side_connect(probe);
	side_free(probe);
	return answers;
}

/*
 * Pass the stop command to the shell, in a session of its own.  Returns the
 * session's leader, which kills the session if the command fails or this
 * process ends.  So it cannot stop a cluster whose fence has been lifted.
 */
static pid_t
start_shell(const char *command, const char *flags)
{
	const char *argv[] = {"sh", flags, command, NULL};
	const pid_t caller = getpid();
	pid_t pid = fork();
	int status;

	if (pid < 0)
		elog_fatal("could not run a child process: %m");
	if (pid > 0)
		return pid;
	if (setsid() < 0)
		_exit(EXIT_FAILURE);
	(void) signal(SIGPIPE, SIG_DFL);
	(void) signal(SIGTERM, kill_own_group);
	if (prctl(PR_SET_PDEATHSIG, SIGTERM) != 0 || getppid() != caller ||
		freopen("/dev/null", "r", stdin) == NULL ||
		posix_spawn(&pid, "/bin/sh", NULL, NULL, (char **) argv, environ) !=
			0 ||
		waitpid(pid, &status, 0) != pid || status != 0)
		kill_own_group(0);
	_exit(EXIT_SUCCESS);
}

/* Signal handler of the stop command's session leader. */
static void
kill_own_group(int signo)
{
	(void) kill(0, SIGKILL);
}
