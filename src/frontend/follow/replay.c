/*
 * replay.c
 *    Repeats each revision of etcd as one transaction at a trial copy.
 *
 * The copy starts from a snapshot, and each transaction uses one revision.  So
 * the copy counts like etcd, and its revision is all the state that following
 * needs.  After a failure a new session reads that revision and watches etcd
 * from the next one.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"

/* this program */
#include "../restore/trial.h"
#include "follow.h"

#define LOOK_INTERVAL_MS 1000
#define REPORT_INTERVAL_MS 10000
#define RETRY_PAUSE_US 500000
#define HINT_NEW_COPY \
	"Make a new trial copy from a new snapshot, and let only clav_follow write to it."

typedef struct Replay
{
	Side *from;
	Side *to;
	Side watch;			   /* a second connection to `from` */
	MemContext *mcx;	   /* of one step */
	int64_t revision;	   /* the copy equals etcd up to here; 0: unknown */
	int64_t from_revision; /* at the last look */
	int64_t reported_revision;
	int64_t progress_ms; /* when the copy last advanced or was current */
	int64_t next_look_ms;
	int64_t next_report_ms;
	bool is_interrupted; /* a warning has said so */
} Replay;

static bool find_position(Replay *replay);
static bool begin_watch(Replay *replay);
static bool step(Replay *replay);
static bool look_at_both(Replay *replay);
static bool drop_ended_leases(Replay *replay);
static bool apply_response(Replay *replay,
						   const Etcdserverpb__WatchResponse *response);
static bool apply_revision(Replay *replay, Mvccpb__Event **events, size_t n);
static Etcdserverpb__TxnResponse *send_txn(Replay *replay,
										   Mvccpb__Event **events, size_t n);
static Etcdserverpb__RequestOp *make_operation(MemContext *mcx,
											   const Mvccpb__Event *event);
static bool interrupt(Replay *replay, const Side *side);

/*
 * Follow until the program is ended, or until the copy cannot follow (FATAL).
 */
void
replay_run(Side *from, Side *to)
{
	Replay replay = {.from = from, .to = to, .watch.options = from->options};

	replay.mcx = mcx_create(NULL, "step");
	side_open(&replay.watch);
	for (;;)
	{
		if (find_position(&replay) && begin_watch(&replay))
		{
			while (step(&replay))
				mcx_reset(replay.mcx);
		}
		mcx_reset(replay.mcx);
		usleep(RETRY_PAUSE_US);
	}
}

/*
 * Read the revision of the copy.  Unless it is the expected one, compare all
 * keys: a transaction whose response was lost looks like a foreign write.
 */
static bool
find_position(Replay *replay)
{
	KeyComparison keys = {0};
	LeaseIds leases;

	if (!side_revision(replay->to, 0, &keys.revision) ||
		!leases_list(replay->to, replay->mcx, &leases))
		return interrupt(replay, replay->to);
	if (!leases_contain(&leases, TRIAL_MARK_LEASE))
		elog_fatal_hint(
			NULL, "Make its data directory with clav_restore --trial.",
			"\"%s\" is not a trial copy", replay->to->options.endpoint);

	/*
	 * etcd would also accept a watch from exactly its compacted revision, but
	 * older releases omit the deletions of that revision.
	 */
	if (!side_revision(replay->from, keys.revision, &replay->from_revision))
		return interrupt(replay, replay->from);
	if (keys.revision != replay->revision)
		compare_keys(replay->from, replay->to, &keys);
	if (keys.failed != NULL)
		return interrupt(replay, keys.failed);
	if (keys.differs)
		elog_fatal_hint(NULL, HINT_NEW_COPY,
						"the copy differs from etcd at revision %" PRId64,
						keys.revision);
	replay->revision = keys.revision;
	return true;
}

static bool
begin_watch(Replay *replay)
{
	Etcdserverpb__WatchCreateRequest create =
		ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
	Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
	Bytes message;

	create.key = create.range_end = ALL_KEYS;
	create.start_revision = replay->revision + 1;
	request.request_union_case =
		ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
	request.create_request = &create;
	message = side_pack(replay->mcx, &request.base);
	replay->progress_ms = clock_monotonic_ms();
	return remote_begin(replay->watch.remote, "/etcdserverpb.Watch/Watch",
						&message, 1) ||
		   interrupt(replay, &replay->watch);
}

/* Wait for one response of the watch, and apply it.  False ends the session. */
static bool
step(Replay *replay)
{
	Side *watch = &replay->watch;
	Etcdserverpb__WatchResponse *response = NULL;
	Bytes message;

	if (clock_monotonic_ms() >= replay->next_look_ms && !look_at_both(replay))
		return false;
	switch (remote_next(watch->remote, LOOK_INTERVAL_MS, &message))
	{
		case REMOTE_MESSAGE:
			response = side_unpack(watch, message,
								   &etcdserverpb__watch_response__descriptor);
			break;
		case REMOTE_SILENT:
			if (clock_monotonic_ms() - replay->progress_ms < REMOTE_TIMEOUT_MS)
				return true;
			break;
		case REMOTE_END:
			(void) remote_fail(watch->remote, "the watch has ended");
			break;
		case REMOTE_FAILED:
			break;
	}
	return response != NULL ? apply_response(replay, response) :
							  interrupt(replay, watch);
}

/* Notice a dead server or a foreign write even while etcd has no changes. */
static bool
look_at_both(Replay *replay)
{
	int64_t now_ms = clock_monotonic_ms();
	int64_t to_revision;

	replay->next_look_ms = now_ms + LOOK_INTERVAL_MS;
	if (!side_revision(replay->from, 0, &replay->from_revision))
		return interrupt(replay, replay->from);
	if (!side_revision(replay->to, 0, &to_revision))
		return interrupt(replay, replay->to);
	if (to_revision != replay->revision)
		return false;
	if (to_revision == replay->from_revision)
		replay->progress_ms = now_ms;
	if (now_ms < replay->next_report_ms)
		return true;
	replay->next_report_ms = now_ms + REPORT_INTERVAL_MS;
	if (to_revision != replay->reported_revision)
		elog_info("the copy is at revision %" PRId64 ", %" PRId64
				  " behind etcd",
				  to_revision, replay->from_revision - to_revision);
	replay->reported_revision = to_revision;
	return drop_ended_leases(replay);
}

/*
 * If a revision that is still to come needs such a lease, it is granted again.
 */
static bool
drop_ended_leases(Replay *replay)
{
	LeaseIds live;
	LeaseIds copied;

	if (!leases_list(replay->from, replay->mcx, &live))
		return interrupt(replay, replay->from);
	if (!leases_list(replay->to, replay->mcx, &copied))
		return interrupt(replay, replay->to);
	for (size_t i = 0; i < copied.n; i++)
	{
		if (copied.ids[i] != TRIAL_MARK_LEASE &&
			!leases_contain(&live, copied.ids[i]) &&
			!leases_revoke_if_empty(replay->to, copied.ids[i]))
			return interrupt(replay, replay->to);
	}
	return true;
}

/*
 * A response has whole revisions, because the watch does not ask for fragments.
 */
static bool
apply_response(Replay *replay, const Etcdserverpb__WatchResponse *response)
{
	size_t end = 0;

	if (response->canceled)
	{
		(void) remote_fail(replay->watch.remote, "the watch was cancelled: %s",
						   response->compact_revision != 0 ?
							   "compacted" :
							   response->cancel_reason);
		return interrupt(replay, &replay->watch);
	}
	if (response->created)
	{
		elog_info("following from revision %" PRId64, replay->revision);
		replay->is_interrupted = false;
	}
	for (size_t first = 0; first < response->n_events; first = end)
	{
		while (end < response->n_events && response->events[end]->kv != NULL &&
			   response->events[end]->kv->mod_revision == replay->revision + 1)
			end++;
		if (end == first)
			elog_fatal_hint(NULL, HINT_NEW_COPY,
							"etcd did not send the revision after %" PRId64,
							replay->revision);
		if (!apply_revision(replay, response->events + first, end - first))
			return false;
	}
	return true;
}

/* A watch does not report grants, so a lease is granted with its first key. */
static bool
apply_revision(Replay *replay, Mvccpb__Event **events, size_t n)
{
	Etcdserverpb__TxnResponse *response = send_txn(replay, events, n);

	if (response == NULL && remote_code(replay->to->remote) == REMOTE_NOT_FOUND)
	{
		for (size_t i = 0; i < n; i++)
		{
			if (events[i]->kv->lease != 0 &&
				!leases_grant_for_trial(replay->to, events[i]->kv->lease))
				return interrupt(replay, replay->to);
		}
		response = send_txn(replay, events, n);
	}
	if (response == NULL)
		return interrupt(replay, replay->to);
	if (response->header == NULL ||
		response->header->revision != events[0]->kv->mod_revision)
		elog_fatal_hint(
			NULL, HINT_NEW_COPY,
			"another client has changed the copy after revision %" PRId64,
			replay->revision);
	/*
	 * The next session finds out whether an earlier try has made this revision.
	 */
	if (!response->succeeded)
		return false;
	replay->revision++;
	replay->progress_ms = clock_monotonic_ms();
	return true;
}

/*
 * The compares hold only while the first event is not yet applied.  So a
 * transaction of an earlier session that arrives late changes nothing, unless
 * it creates a key that has been deleted since; that counts as a foreign write.
 */
static Etcdserverpb__TxnResponse *
send_txn(Replay *replay, Mvccpb__Event **events, size_t n)
{
	Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
	Etcdserverpb__Compare is_older = ETCDSERVERPB__COMPARE__INIT;
	Etcdserverpb__Compare exists = ETCDSERVERPB__COMPARE__INIT;
	Etcdserverpb__Compare *compares[] = {&is_older, &exists};
	const Mvccpb__KeyValue *first = events[0]->kv;

	is_older.key = exists.key = first->key;
	is_older.target = exists.target =
		ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
	is_older.target_union_case =
		ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
	is_older.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS;
	is_older.mod_revision = first->mod_revision;
	exists.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
	exists.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER;
	exists.mod_revision = 0;
	txn.compare = compares;
	txn.n_compare = first->version == 1 ? 1 : 2;
	txn.success = mcx_alloc(replay->mcx, n * sizeof(*txn.success));
	txn.n_success = n;
	for (size_t i = 0; i < n; i++)
		txn.success[i] = make_operation(replay->mcx, events[i]);
	return side_call(replay->to, "/etcdserverpb.KV/Txn", &txn.base,
					 &etcdserverpb__txn_response__descriptor);
}

/* The operation borrows from the event. */
static Etcdserverpb__RequestOp *
make_operation(MemContext *mcx, const Mvccpb__Event *event)
{
	Etcdserverpb__RequestOp *op = mcx_alloc(mcx, sizeof(*op));

	etcdserverpb__request_op__init(op);
	if (event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE)
	{
		op->request_case =
			ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
		op->request_delete_range =
			mcx_alloc(mcx, sizeof(*op->request_delete_range));
		etcdserverpb__delete_range_request__init(op->request_delete_range);
		op->request_delete_range->key = event->kv->key;
		return op;
	}
	op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
	op->request_put = mcx_alloc(mcx, sizeof(*op->request_put));
	etcdserverpb__put_request__init(op->request_put);
	op->request_put->key = event->kv->key;
	op->request_put->value = event->kv->value;
	op->request_put->lease = event->kv->lease;
	return op;
}

/*
 * A call at this side has failed.  Returns false if a new session may help.
 * Before the first session every failure is FATAL, to show wrong options.
 */
static bool
interrupt(Replay *replay, const Side *side)
{
	const char *error = remote_error(side->remote);

	if (remote_code(side->remote) == REMOTE_OUT_OF_RANGE)
		elog_fatal_hint(NULL, HINT_NEW_COPY, "%s: %s",
						strstr(error, "compacted") != NULL ?
							"the copy is too far behind" :
							"the copy has changes that etcd lacks",
						error);
	if (replay->revision == 0 || !side_failure_may_pass(side))
		elog_fatal_hint(
			NULL,
			strstr(error, "too many operations") != NULL ||
					strstr(error, " large") != NULL ?
				"Start the copy with higher --max-txn-ops and --max-request-bytes." :
				NULL,
			"%s", error);
	if (!replay->is_interrupted)
		elog_warning("interrupted, trying again: %s", error);
	replay->is_interrupted = true;
	return false;
}
