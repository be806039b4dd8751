/*
 * switchback.c
 *    Ends the writes of a Claviger cluster, and saves its last state for etcd.
 *
 *  review --> fence --> snapshot --> stop Claviger --> name the file
 *
 * The file gets its name only when the cluster is fenced and stopped.  So the
 * fence may be lifted for as long as the file does not exist, and an etcd that
 * is restored from it has every write.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "state/alarm/alarm.h"

/* this program */
#include "../common/snapinput.h"
#include "follow.h"

typedef struct SwitchBack
{
	Follower *f;
	const SwitchOptions *options;
	char unfinished[PATH_MAX]; /* the file, until it gets its name */
	/* shared: did the child find no fence, and raise one? */
	volatile bool *has_fenced;
	OldCluster old;
} SwitchBack;

static void attempt(void *arg);
static void check(const SwitchBack *back);
static SnapFile *read_and_review(Follower *f);
static void roll_back(void *arg);

/* The command "switch-back".  Returns the exit status. */
int
switchback_run(Follower *f, const SwitchOptions *options)
{
	SwitchBack back = {f, options, .has_fenced = child_prepare(sizeof(bool)),
					   .old = {.side = &f->to, .fence = ALARM_FENCE_ID}};

	if (snprintf(back.unfinished, sizeof(back.unfinished), "%s.unfinished",
				 options->output) >= (int) sizeof(back.unfinished))
		elog_fatal("the path in --output is too long");
	if (access(options->output, F_OK) == 0)
		elog_fatal("\"%s\" already exists", options->output);
	if (child_run(attempt, &back, true, options->timeout_s) == EXIT_SUCCESS)
		return EXIT_SUCCESS;
	if (access(options->output, F_OK) == 0)
	{
		elog_info("\"%s\" is complete", options->output);
		return EXIT_SUCCESS;
	}
	(void) unlink(back.unfinished);
	if (*back.has_fenced &&
		child_run(roll_back, &back, false, options->timeout_s) != EXIT_SUCCESS)
		elog_write(
			LOG_LEVEL_ERROR, "Claviger may still be fenced.",
			"Start its members if they have been stopped.  Then run this command again, or \"etcdctl alarm disarm\" to stay with Claviger.",
			"the switch is incomplete");
	else
		elog_error("the switch was not performed");
	return EXIT_FAILURE;
}

/* All steps.  A fence of an earlier command is used, but is never lifted. */
static void
attempt(void *arg)
{
	SwitchBack *back = arg;
	Follower *f = back->f;
	OldCluster *old = &back->old;
	SnapFile *file;

	check(back);
	if (back->options->is_dry_run)
	{
		elog_info("all checks passed");
		return;
	}
	stop_connect(old);
	if (fence_is_raised(&f->to, ALARM_FENCE_ID))
		elog_warning("the cluster was already fenced by an earlier command");
	else
		*back->has_fenced = true;

	elog_info(
		"fencing Claviger with the alarm CORRUPT, which triggers its alerts");
	fence_raise(&f->to, ALARM_FENCE_ID);
	(void) INJECTION_POINT("follow-back-fenced");
	file = read_and_review(f);
	(void) unlink(back->unfinished);
	snapinput_export(file, back->unfinished);
	old->revision = file->state.kv_revision;
	snapfile_close(file);

	(void) alarm(back->options->timeout_s);
	f->to.options.timeout_ms = FENCED_CALL_MS;
	if (stop_inspect(old, &f->to) != OLD_UNCHANGED ||
		stop_run(old, back->options->stop_command) != OLD_UNCHANGED)
		elog_fatal("the fence was disarmed, or could not be confirmed");
	(void) alarm(0);
	if ((errno = file_rename(back->unfinished, back->options->output)) != 0)
		elog_fatal("could not rename \"%s\": %m", back->unfinished);
	elog_info("saved revision %" PRId64 " in \"%s\"; restore etcd from it now",
			  old->revision, back->options->output);
	stop_warn_of_survivors(old, 0);
}

/* While the cluster serves, try all that can be tried. */
static void
check(const SwitchBack *back)
{
	Follower *f = back->f;
	FollowState state;

	stop_check_command(back->options->stop_command);
	if (!file_may_write(back->unfinished, false))
		elog_fatal("cannot write \"%s\": %m", back->unfinished);
	(void) target_status(&f->to, &state);
	if (follow_is_active(&state))
		elog_fatal_hint(NULL, "Use \"clav_follow abort\" to stay with etcd.",
						"the cluster has not been promoted");
	if (!fence_is_raised(&f->to, ALARM_FENCE_ID))
		fence_check_can_raise(&f->to);
	snapfile_close(read_and_review(f));
	store_destroy();
}

/* Download a snapshot, which the caller closes, and review the move with it. */
static SnapFile *
read_and_review(Follower *f)
{
	SnapFile *file;

	store_create_private();
	file = snapshot_fetch(f, &f->to);
	if (file == NULL)
		side_give_up(&f->to);
	review_move_out(f, file);
	return file;
}

/* Lift the fence of a failed attempt. */
static void
roll_back(void *arg)
{
	const SwitchBack *back = arg;

	(void) alarm(back->options->timeout_s);
	back->f->to.options.timeout_ms = FENCED_CALL_MS;
	fence_lift(&back->f->to, ALARM_FENCE_ID);
}
