/*
 * replay.c
 *    Keeps the copy current: watches all keys of etcd, and sends their events.
 *
 * Events that have arrived together are sent as one operation, so the copy can
 * keep up with an etcd that has many writers.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"

/* this program */
#include "follow.h"

#define WAIT_MS 200
/* "run" looks at users, compactions, alarms and its session this often */
#define POLL_INTERVAL_MS 2000
/* a watch that owes events is opened again after this time, which doubles */
#define FIRST_STALL_MS 2000

/*
 * After a snapshot for the users, "run" waits so many times its duration: if
 * etcd reports changes of passwords, and if it does not.
 */
#define SNAPSHOT_PAUSE_ON_CHANGE 2
#define SNAPSHOT_PAUSE_BLIND 50

/* what "run" knows about etcd's users and roles */
typedef struct AuthPoll
{
	AuthStamp stamp; /* from before the last snapshot */
	int64_t next_ms;
} AuthPoll;

static void refuse_if_prepared(const Follower *f);
static void poll_accounts(Follower *f, AuthPoll *poll);
static void copy_compaction(Follower *f);
static void report_lag(const Follower *f, int64_t etcd_revision);
static bool receive(Follower *f);
static bool begin_watch(Follower *f);
static void watch_failed(Follower *f);
static bool take_events(Follower *f, Mvccpb__Event **events, size_t n);

/*
 * Take over from any earlier follower, and lift its fence.  A cluster that has
 * never followed gets its session from snapshot_copy().  A prepared switch is
 * cancelled only if may_abort.
 */
void
replay_take_over(Follower *f, bool may_abort)
{
	if (!may_abort)
		refuse_if_prepared(f);
	(void) side_revision(&f->from);
	if (f->from.cluster_id == f->to.cluster_id)
		elog_fatal_hint(
			"Patroni rejects a lower raft term under the same cluster ID.",
			"Create the new cluster with a different initial_cluster_token.",
			"--from and --to have the same cluster id");
	if (f->state.phase == FOLLOW_NONE)
		return;
	target_begin_session(f);
	if (!may_abort)
		refuse_if_prepared(f);
	if (f->state.phase == FOLLOW_PREPARED)
		target_set_phase(f, FOLLOW_STREAMING);
	fence_lift_abandoned(f);
}

/* Reach the revision that etcd has now, by a new snapshot if necessary. */
void
replay_catch_up(Follower *f)
{
	if (!replay_until(f, side_revision(&f->from)))
	{
		elog_warning("etcd no longer has the events after revision %" PRId64
					 "; continuing from a new snapshot",
					 f->revision);
		replay_pause(f);
		target_set_phase(f, FOLLOW_COPYING);
		snapshot_copy(f);
	}
	copy_compaction(f);
}

/* Reach a revision that etcd has had.  False if it has lost the events. */
bool
replay_until(Follower *f, int64_t revision)
{
	int64_t progress_ms = clock_monotonic_ms();
	int64_t stall_ms = FIRST_STALL_MS;

	Assert(f->state.phase == FOLLOW_STREAMING);
	if (revision < f->revision)
		return false;
	while (f->revision < revision)
	{
		const int64_t before = f->revision;
		const bool was_watching = f->is_watching;

		if (!receive(f))
			return false;
		/* the login for a new watch can take seconds, and is not a stall */
		if (f->revision > before || !was_watching)
			progress_ms = clock_monotonic_ms();
		else if (clock_monotonic_ms() - progress_ms > stall_ms)
		{
			(void) remote_fail(
				f->watch.remote,
				"the watch is not delivering events; if this is a grpc-proxy, no other user may watch through it");
			watch_failed(f);
			stall_ms *= 2;
		}
		if (f->revision < revision && report_is_due(f))
			report_lag(f, revision);
	}
	return true;
}

/* Close the watch before other long work, so that etcd buffers nothing. */
void
replay_pause(Follower *f)
{
	remote_disconnect(f->watch.remote);
	f->is_watching = false;
}

/* The command "run": follow until another clav_follow takes over. */
void
replay_run(Follower *f)
{
	AuthPoll poll = {0};
	int64_t reported = 0;

	f->from.retry_ms = f->to.retry_ms = f->watch.retry_ms = INT64_MAX;
	f->replaced_status = EXIT_SUCCESS;
	target_read_position(f);
	replay_take_over(f, false);
	for (;;)
	{
		poll_accounts(f, &poll);
		replay_catch_up(f);
		if (reported == 0 || (f->revision != reported && report_is_due(f)))
		{
			report_lag(f, side_revision(&f->from));
			reported = f->revision;
		}
		for (int64_t end_ms = clock_monotonic_ms() + POLL_INTERVAL_MS;
			 clock_monotonic_ms() < end_ms && receive(f);)
			continue;
		target_check_session(f);
		/* the request of a switch that was killed may arrive late */
		fence_lift_abandoned(f);
	}
}

/* Only the operator decides whether a prepared switch is finished. */
static void
refuse_if_prepared(const Follower *f)
{
	if (f->state.phase == FOLLOW_PREPARED)
		elog_fatal_hint(
			NULL, "Run \"clav_follow switch\" again, or \"clav_follow abort\".",
			"a switch has begun, and etcd is fenced");
}

/* Copy a snapshot at the start, and whenever the users may have changed. */
static void
poll_accounts(Follower *f, AuthPoll *poll)
{
	AuthStamp stamp;

	if (clock_monotonic_ms() < poll->next_ms)
		return;
	if (!accounts_read_stamp(&f->from, false, &stamp))
		side_give_up(&f->from);
	if (f->snapshot_bytes > 0 &&
		(stamp.covers_passwords ? authstamp_equal(&stamp, &poll->stamp) :
								  !f->etcd_authenticates))
		return;
	replay_pause(f);
	snapshot_copy(f);
	poll->stamp = stamp;
	poll->next_ms =
		clock_monotonic_ms() + f->snapshot_ms * (stamp.covers_passwords ?
													 SNAPSHOT_PAUSE_ON_CHANGE :
													 SNAPSHOT_PAUSE_BLIND);
}

/* No call reports etcd's compacted revision, so it is found by bisection. */
static void
copy_compaction(Follower *f)
{
	int64_t gone = f->state.compacted > 0 ? f->state.compacted : 1;
	int64_t kept = f->revision;

	if (gone >= kept || side_has_history(&f->from, gone))
		return;
	while (kept - gone > 1)
	{
		const int64_t middle = gone + (kept - gone) / 2;

		if (side_has_history(&f->from, middle))
			kept = middle;
		else
			gone = middle;
	}
	f->state.compacted = kept;
	target_set_phase(f, FOLLOW_STREAMING);
}

/* Log how far the copy is behind. */
static void
report_lag(const Follower *f, int64_t etcd_revision)
{
	elog_info("following at revision %" PRId64 ", %" PRId64 " behind etcd",
			  f->revision, etcd_revision - f->revision);
}

/*
 * Wait briefly for events, and send all that have arrived.  Returns false if
 * etcd has compacted the next revision.
 */
static bool
receive(Follower *f)
{
	const int64_t end_ms = clock_monotonic_ms() + WAIT_MS;
	Side *watch = &f->watch;
	bool has_next = f->is_watching || begin_watch(f);

	while (has_next && f->is_watching && clock_monotonic_ms() < end_ms)
	{
		const Etcdserverpb__WatchResponse *response = NULL;
		Bytes message;
		const RemoteEvent event =
			remote_next(watch->remote, f->keys.n > 0 ? 0 : WAIT_MS, &message);

		if (event == REMOTE_SILENT)
			break;
		if (event == REMOTE_MESSAGE)
			response = side_unpack(watch, message,
								   &etcdserverpb__watch_response__descriptor);
		if (response != NULL && !response->canceled)
			has_next = take_events(f, response->events, response->n_events);
		else if (response != NULL && response->compact_revision != 0)
			has_next = false;
		else
		{
			if (event != REMOTE_FAILED)
				(void) remote_fail(watch->remote, "the watch has ended: %s",
								   response != NULL ? response->cancel_reason :
													  "reason unknown");
			watch_failed(f);
		}
	}
	target_flush(f);
	if (!has_next)
		replay_pause(f);
	return has_next;
}

/*
 * Watch from the next revision; false if that is impossible.  etcd would also
 * accept its compacted revision, but older releases omit the deletions of it.
 */
static bool
begin_watch(Follower *f)
{
	if (!side_has_history(&f->from, f->revision))
		return false;
	f->watch.cluster_id = f->from.cluster_id;
	f->is_watching = side_begin_watch(&f->watch, f->revision + 1);
	if (!f->is_watching)
		watch_failed(f);
	return true;
}

/* The next receive() opens the watch at another member. */
static void
watch_failed(Follower *f)
{
	f->is_watching = false;
	if (!side_retry(&f->watch))
		side_give_up(&f->watch);
}

/*
 * Add the events of a response to the batch; false if a revision is missing.
 * They are whole revisions, because the watch does not ask for fragments.
 */
static bool
take_events(Follower *f, Mvccpb__Event **events, size_t n)
{
	for (size_t i = 0; i < n; i++)
	{
		const Mvccpb__KeyValue *kv = events[i]->kv;
		const bool is_put = events[i]->type == MVCCPB__EVENT__EVENT_TYPE__PUT;
		const bool continues =
			i > 0 && kv != NULL && kv->mod_revision == f->revision;

		if (kv == NULL || (!continues && kv->mod_revision != f->revision + 1))
			return false;
		target_add_key(
			f,
			&(FollowKey) {kv->mod_revision, continues ? f->state.next_sub : 0,
						  as_bytes(kv->key), is_put ? kv->version : 0,
						  kv->create_revision, kv->lease, as_bytes(kv->value)});
		f->watch.nfailures = 0;
	}
	return true;
}
