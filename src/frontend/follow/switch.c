/*
 * switch.c
 *    Moves the writes from etcd to the new cluster: a two-phase commit.
 *
 *  check --> fence --> copy the rest --> PREPARED --> stop etcd --> PROMOTED
 *            '------------------ writes pause -----------------------'
 *
 * An attempt runs in a child process, and notes each step before it takes it.
 * The parent reads from that note whether the fence may be lifted.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/injection.h"

/* this program */
#include "follow.h"

#define MAX_ATTEMPTS 3
/* the child's exit status if etcd has changed in a way that needs more time */
#define EXIT_REPEAT 75

/* the fence waits until catching up takes less than this, if it ever does */
#define QUICK_ROUND_MS 500
#define MAX_ROUNDS 10
/* etcd is not fenced if catching up takes more than this part of --timeout */
#define SLOWEST_ROUND_PART 10
/* a snapshot up to this size is read again while etcd is fenced */
#define QUICK_SNAPSHOT_BYTES (64 * 1024 * 1024)

#define COMPACTED_MESSAGE "etcd has been compacted since the keys were compared"

typedef enum Step
{
	STEP_BEGIN, /* an earlier command may have fenced etcd, or promoted */
	STEP_CHECK,
	STEP_FENCE,
	STEP_PREPARE,
	STEP_PROMOTE
} Step;

/* written by the child, and read by the parent after the child has ended */
typedef struct Progress
{
	Step step;
	uint64_t session;
	uint64_t source_id;
} Progress;

typedef struct Attempt
{
	Follower *f;
	const SwitchOptions *options;
	volatile Progress *progress;
	AuthStamp stamp;  /* from before the users were copied */
	int64_t compared; /* the revision at which all keys were equal */
	OldCluster etcd;
} Attempt;

static void attempt(void *arg);
static bool etcd_is_gone(Side *from);
static void check(Attempt *a);
static void catch_up(const Attempt *a);
static void check_accounts(const Attempt *a);
static void try_etcds_credentials(const Follower *f);
static void try_etcds_names(const Follower *f);
static void prepare(Attempt *a);
static bool stamp_has_changed(Attempt *a);
static bool stamp_suffices(const Attempt *a);
static void require_unchanged(Attempt *a, OldState state);
static void promote(Attempt *a);
static void roll_back(void *arg);
static void begin_step(Attempt *a, Step step);
static void set_call_timeout(Follower *f, int timeout_ms);
static NORETURN void repeat(const char *reason);

/* The command "switch".  Returns the exit status. */
int
switch_run(Follower *f, const SwitchOptions *options)
{
	Attempt a = {f, options, child_prepare(sizeof(Progress)),
				 .etcd.side = &f->from};

	for (int i = 0; i < MAX_ATTEMPTS && !child_is_interrupted(); i++)
	{
		int status;

		*a.progress = (Progress) {.step = STEP_BEGIN};
		status = child_run(attempt, &a, true, options->timeout_s);
		if (status == EXIT_SUCCESS)
			return EXIT_SUCCESS;
		if (a.progress->step == STEP_BEGIN)
		{
			elog_write(
				LOG_LEVEL_ERROR,
				"If an earlier switch was incomplete, it remains incomplete.",
				NULL, "the switch could not begin");
			return EXIT_FAILURE;
		}
		if (child_run(roll_back, &a, false, options->timeout_s) != EXIT_SUCCESS)
		{
			elog_write(LOG_LEVEL_ERROR, "etcd may still be fenced.",
					   "Run this command again to finish the switch, or "
					   "\"clav_follow abort\" to return to etcd.",
					   "the switch is incomplete");
			return EXIT_FAILURE;
		}
		if (status != EXIT_REPEAT)
			break;
	}
	elog_error("the switch was not performed");
	return EXIT_FAILURE;
}

/* The command "abort": let etcd write again, unless the copy was promoted. */
void
switch_abort(Follower *f)
{
	target_read_position(f);
	if (f->state.phase == FOLLOW_PROMOTED)
		elog_fatal(
			"the new cluster has been promoted, so etcd must stay fenced");
	if (f->state.phase == FOLLOW_NONE)
		elog_fatal("the new cluster is not following an etcd cluster");
	replay_take_over(f, true);
}

/*
 * One attempt.  If an earlier one was prepared and etcd still answers, it is
 * cancelled, because users may have changed since.
 */
static void
attempt(void *arg)
{
	Attempt *a = arg;
	Follower *f = a->f;
	int64_t fenced_ms;

	target_read_position(f);
	if (f->state.phase == FOLLOW_PROMOTED)
	{
		elog_info("the new cluster has already been promoted");
		return;
	}
	set_call_timeout(f, FENCED_CALL_MS);
	if (f->state.phase == FOLLOW_PREPARED && !a->options->is_dry_run &&
		etcd_is_gone(&f->from))
	{
		elog_write(
			LOG_LEVEL_WARNING,
			"Its fence has not been watched since that switch was interrupted.",
			NULL, "etcd is not responding; finishing the prepared switch");
		target_begin_session(f);
		if (f->state.phase != FOLLOW_PREPARED)
			elog_fatal("the switch was aborted in the meantime");
		begin_step(a, STEP_PREPARE);
		(void) stop_run(&a->etcd, a->options->stop_command);
		promote(a);
		return;
	}
	set_call_timeout(f, 0);
	check(a);
	if (a->options->is_dry_run)
	{
		elog_info("all checks passed");
		return;
	}
	fenced_ms = clock_monotonic_ms();
	prepare(a);
	require_unchanged(a, stop_run(&a->etcd, a->options->stop_command));
	promote(a);
	elog_info("writes paused for %.2f s",
			  (double) (clock_monotonic_ms() - fenced_ms) / 1000);
	stop_warn_of_survivors(&a->etcd, f->to.cluster_id);
}

/* Does no member of etcd serve?  A refusal of this program proves nothing. */
static bool
etcd_is_gone(Side *from)
{
	if (side_read_revision(from, &(int64_t) {0}))
		return false;
	if (!side_failure_may_pass(from) ||
		remote_failure(from->remote) == CLIENT_FAILURE_SERVER_CERTIFICATE ||
		remote_failure(from->remote) == CLIENT_FAILURE_OWN_CERTIFICATE)
		elog_fatal_hint(
			NULL,
			"Correct the options for etcd.  If its address now points to the new cluster, list the stopped members in --from.",
			"%s", remote_error(from->remote));
	return true;
}

/* While etcd serves, do the work that grows with the data; try each call. */
static void
check(Attempt *a)
{
	Follower *f = a->f;

	replay_take_over(f, !a->options->is_dry_run);
	a->progress->step = STEP_CHECK;
	stop_check_command(a->options->stop_command);
	fence_check_can_raise(&f->from);
	(void) stamp_has_changed(a);
	snapshot_copy(f);
	check_accounts(a);
	if (!f->review.skips_login_check)
	{
		try_etcds_credentials(f);
		try_etcds_names(f);
	}
	replay_catch_up(f);
	replay_pause(f);

	a->compared = f->revision;
	elog_info("comparing all keys at revision %" PRId64, a->compared);
	if (!compare_keys(&f->from, &f->to, a->compared))
	{
		/* the next snapshot repairs a deletion that etcd's watch has omitted */
		target_set_phase(f, FOLLOW_COPYING);
		repeat("could not verify that the keys are equal");
	}
	(void) INJECTION_POINT("follow-compared");
	if (stamp_has_changed(a))
		snapshot_copy(f);
	target_check_quota(f,
					   target_status(&f->to, &(FollowState) {0})->stored_bytes);
	fence_check_no_alarms(&f->to);
	fence_check_permission(&f->from, f->state.session);
	/* log in after the long rounds, which a token might not outlast */
	catch_up(a);
	stop_connect(&a->etcd);
	catch_up(a);
	if (!side_has_history(&f->from, a->compared))
		repeat(COMPACTED_MESSAGE);
	target_check_session(f);
}

/*
 * Copy what has changed, in rounds that should get shorter.  The pause will
 * contain one more round, so end the attempt if they stay long.
 */
static void
catch_up(const Attempt *a)
{
	const int64_t slowest_ms =
		(int64_t) a->options->timeout_s * 1000 / SLOWEST_ROUND_PART;
	int64_t round_ms = INT64_MAX;

	for (int i = 0; i < MAX_ROUNDS && round_ms >= QUICK_ROUND_MS; i++)
	{
		const int64_t began_ms = clock_monotonic_ms();

		replay_catch_up(a->f);
		(void) leases_copy(a->f);
		round_ms = clock_monotonic_ms() - began_ms;
		if (round_ms >= QUICK_ROUND_MS)
			elog_info("copying the latest changes took %.1f s",
					  (double) round_ms / 1000);
	}
	if (round_ms >= QUICK_ROUND_MS && round_ms > slowest_ms)
		elog_fatal_hint(
			"Writes would be paused for at least as long as the last round took.",
			"Run clav_follow closer to etcd, wait for a quieter time, or raise --timeout to ten times that duration.",
			"the copy is not catching up with etcd");
}

/* Will clients get in, and can the passwords be confirmed quickly? */
static void
check_accounts(const Attempt *a)
{
	Follower *f = a->f;
	const Clavigerpb__FollowResponse *status =
		target_status(&f->to, &(FollowState) {0});

	if (!f->etcd_authenticates && status->auth_enabled && status->nusers <= 1 &&
		!f->review.skips_login_check)
		elog_fatal_hint(
			NULL,
			"Add users and roles for the applications, or run AUTH ENABLE PERMISSIVE.  If they log in as root or through a module, add --skip-login-check.",
			"etcd admits every client, but the new cluster admits only root");
	if (!stamp_suffices(a) && f->snapshot_bytes > QUICK_SNAPSHOT_BYTES)
		elog_fatal_hint(
			"Detecting a change requires a snapshot, which would take too long while writes are paused.",
			"Make sure that no password is changed while this command runs, and "
			"add --passwords-unchanged.",
			"this etcd cannot report whether a password has changed");
}

/*
 * Connect to the new cluster with the CA, certificate and password for etcd, as
 * the applications will.  Where etcd does not authenticate, it is enough that
 * the server answers.
 */
static void
try_etcds_credentials(const Follower *f)
{
	RemoteOptions options = f->from.options;
	Remote *remote = remote_create(&options);
	Bytes response;

	options.endpoint = f->to.options.endpoint;
	if (!remote_call(remote, PATH_FOLLOW, BYTES_EMPTY, &response) &&
		(f->etcd_authenticates || remote_code(remote) == REMOTE_UNAVAILABLE))
		elog_fatal_hint(
			remote_error(remote),
			"Check its CA and HBA rules.  If you have tested the applications' credentials there, add --skip-login-check.",
			"the credentials for etcd do not work on the new cluster");
	remote_destroy(remote);
}

/*
 * Warn if the new cluster's certificate lacks a name of etcd.  That is no
 * error, because clients may know only the name of a load balancer.
 */
static void
try_etcds_names(const Follower *f)
{
	RemoteOptions options = f->from.options;

	options.endpoint = f->to.options.endpoint;
	options.user = NULL;
	for (uint32_t i = 0; i < f->from.nmembers; i++)
	{
		Remote *remote = remote_create(&options);
		Bytes response;

		options.verify_as = f->from.members[i];
		if (!remote_call(remote, PATH_FOLLOW, BYTES_EMPTY, &response) &&
			remote_failure(remote) == CLIENT_FAILURE_SERVER_CERTIFICATE)
			elog_write(
				LOG_LEVEL_WARNING, NULL,
				"Add its host to the certificates of all members.",
				"clients that keep the address \"%s\" will reject the new cluster's certificate",
				options.verify_as);
		remote_destroy(remote);
	}
}

/* Fence etcd, copy its last changes, and enter the phase FOLLOW_PREPARED. */
static void
prepare(Attempt *a)
{
	Follower *f = a->f;

	elog_info("fencing etcd with the alarm CORRUPT, which triggers its alerts");
	(void) INJECTION_POINT("follow-before-fence");
	begin_step(a, STEP_FENCE);
	fence_raise(&f->from, f->state.session);
	(void) INJECTION_POINT("follow-fenced");
	if (!side_has_history(&f->from, a->compared) ||
		!replay_until(f, side_revision(&f->from)))
		elog_fatal(COMPACTED_MESSAGE);
	replay_pause(f);
	/* no lease can end now, but a new leader may not have applied its grant */
	while (!leases_copy(f))
		continue;
	(void) INJECTION_POINT("follow-copied");
	a->etcd.fence = f->state.session;
	a->etcd.revision = f->revision;
	a->etcd.copy = f;
	a->etcd.stamp = stamp_suffices(a) ? &a->stamp : NULL;
	require_unchanged(a, stop_inspect(&a->etcd, &f->from));
	/* if another follower has taken over, this fence can still be lifted */
	target_check_session(f);
	begin_step(a, STEP_PREPARE);
	target_set_phase(f, FOLLOW_PREPARED);
	elog_info("prepared at revision %" PRId64 ", with %zu leases", f->revision,
			  f->sent_leases.n);
	(void) INJECTION_POINT("follow-prepared");
}

/* Read etcd's stamp again, and compare it with the previous one. */
static bool
stamp_has_changed(Attempt *a)
{
	const AuthStamp before = a->stamp;

	if (!accounts_read_stamp(&a->f->from, true, &a->stamp))
		side_give_up(&a->f->from);
	return !authstamp_equal(&a->stamp, &before);
}

/* Does an unchanged stamp mean that the copy has etcd's passwords? */
static bool
stamp_suffices(const Attempt *a)
{
	return a->stamp.covers_passwords || a->options->passwords_unchanged ||
		   !a->f->etcd_authenticates;
}

/*
 * End the attempt unless etcd is as it was copied, so that no later command
 * promotes this copy.  While it is fenced, etcd 3.4 does not check who changes
 * users and roles.  So such a change is not followed by another attempt.
 */
static void
require_unchanged(Attempt *a, OldState state)
{
	if (state == OLD_UNCHANGED)
		return;
	if (state == OLD_SILENT)
		side_give_up(&a->f->from);
	elog_write(
		LOG_LEVEL_ERROR,
		a->progress->step == STEP_PREPARE ?
			"Only etcd has its latest changes, so start it again if the stop command has stopped it." :
			NULL,
		HINT_REVIEW_USERS, "%s",
		state == OLD_UNFENCED ?
			"etcd's fence was disarmed, or another alarm was raised" :
			"etcd's users or roles changed during the switch");
	target_set_phase(a->f, FOLLOW_STREAMING);
	exit(EXIT_FAILURE);
}

/* From here on the fence is never lifted. */
static void
promote(Attempt *a)
{
	Assert(a->f->state.phase == FOLLOW_PREPARED);
	begin_step(a, STEP_PROMOTE);
	target_set_phase(a->f, FOLLOW_PROMOTED);
	(void) INJECTION_POINT("follow-promoted");
	(void) alarm(0);
	elog_info("promoted: the new cluster serves from revision %" PRId64,
			  a->f->revision);
}

/*
 * Lift the fence of a failed attempt.  Once it may have been prepared, another
 * clav_follow could promote, so the new cluster must record the abort first.
 * An attempt that has stopped etcd stays prepared.
 */
static void
roll_back(void *arg)
{
	Attempt *a = arg;
	Follower *f = a->f;

	(void) alarm(a->options->timeout_s);
	set_call_timeout(f, FENCED_CALL_MS);
	f->from.cluster_id = a->progress->source_id;
	switch (a->progress->step)
	{
		case STEP_BEGIN:
		case STEP_CHECK:
			break;
		case STEP_FENCE:
			/* wait for etcd's election before suspecting the options */
			f->from.has_answered = true;
			fence_lift(&f->from, a->progress->session);
			break;
		case STEP_PREPARE:
			f->to.has_answered = true;
			f->state.session = a->progress->session;
			target_check_session(f);
			switch_abort(f);
			break;
		case STEP_PROMOTE:
			elog_fatal("the new cluster may have been promoted");
	}
}

/* Note a step for the parent, and limit its time. */
static void
begin_step(Attempt *a, Step step)
{
	Assert(step > a->progress->step);
	a->progress->session = a->f->state.session;
	a->progress->source_id = a->f->state.source_id;
	a->progress->step = step;
	set_call_timeout(a->f, FENCED_CALL_MS);
	(void) alarm(a->options->timeout_s);
}

/* For how long a member may be silent; 0: the default. */
static void
set_call_timeout(Follower *f, int timeout_ms)
{
	f->from.options.timeout_ms = timeout_ms;
	f->watch.options.timeout_ms = timeout_ms;
	f->to.options.timeout_ms = timeout_ms;
}

/*
 * End this attempt, and ask for another.  Only before the fence, because the
 * next attempt would copy the users that a fenced etcd has let anybody add.
 */
static void
repeat(const char *reason)
{
	elog_warning("abandoning this attempt: %s", reason);
	exit(EXIT_REPEAT);
}
