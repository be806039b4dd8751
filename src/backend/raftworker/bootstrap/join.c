/*
 * join.c
 *    Queries the other members when this member's data directory is empty.
 *
 * A member that joins gets its id from the list of members, where the entry
 * with its peer URLs is its own.  As in etcd, that list has to have the URLs of
 * initial_cluster, in any spelling; the members' names and the token do not
 * count.
 *
 * A member that has lost its data must not run under its old id.  It has
 * forgotten its votes and the entries that it has acknowledged, so the cluster
 * could get two leaders or lose writes.  A member has run if it has published
 * client URLs.
 *
 * With initial_cluster_state "new", a member does not wait for replies, as in
 * etcd.  So the loss of its data is not noticed while no other member replies.
 * With "auto" it founds a cluster only if all others reply that they have no
 * data either (doc/internals/design/cluster.md).
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "join.h"
#include "raftworker/snapshot_transfer.h"
#include "raftworker/transport/urlmatch.h"
#include "raftworker/worker.h"
#include "state/membership/member.h"
#include "state/snapshot/snapwire.h"

/* for each step of a call, in addition to election_timeout */
#define CALL_TIMEOUT_MS 1000
/*
 * A member that replies may lag behind the add, so retry for this many election
 * timeouts.
 */
#define PATIENCE_ELECTIONS 3
#define PAUSE_MS 250
/* a member that waits for others logs the reason this often */
#define REPORT_INTERVAL_MS 10000
/* how long the reply of an empty member remains valid */
#define AGREEMENT_MS 10000

#define REPLACE_HINT \
	"Remove the member (etcdctl member remove), add it again " \
	"(etcdctl member add), and start it with initial-cluster-state " \
	"\"existing\" or \"auto\"."

/* the reply of one member */
typedef struct View
{
	const InitialMember *sender;
	uint64_t cluster_id;
	uint64_t leader_id;
	bool is_empty;	 /* the sender has never stored a log entry */
	bool is_serving; /* it has a leader, and has caught up since its start */
	MemberInfo *members; /* the removed ones too */
	uint32_t n;
	uint32_t cap;

	/* set by match_view() */
	bool is_from_leader;
	uint64_t own_id;	 /* 0: the view does not agree with initial_cluster */
	const char *problem; /* with own_id 0: why not, in etcd's words */
	bool is_unresolved;	 /* the view may agree once a name resolves */
} View;

typedef struct Survey
{
	View views[ENGINE_MAX_MEMBERS];
	uint32_t n;
	char error[1024]; /* of the last call that failed */
} Survey;

/* of the cluster that this member would found; set before threads start */
static uint64_t proposed_cluster_id;

static void listen_as_empty(const InitialCluster *first);
static void reply_as_empty(PeerCall *call, uint64_t from);
static const char *reason_to_wait(const InitialCluster *first,
								  const Survey *survey,
								  int64_t *agreed_until_ms, MemContext *mcx);
static const View *find_view(const InitialCluster *first, MemContext *mcx,
							 Survey *survey);
static void match_view(const InitialCluster *first, View *view,
					   int64_t deadline_ms, MemContext *mcx);
static const MemberInfo *match_member(View *view, const char *urls,
									  bool *is_taken, int64_t deadline_ms);
static const char *why_not_new(const Survey *survey, uint64_t id);
static void refuse_if_used(const Survey *survey, uint64_t id);
static void put_leader_first(Survey *survey);
static void query_all(const InitialCluster *first, MemContext *mcx,
					  Survey *survey);
static void query_member(const InitialMember *member, MemContext *mcx,
						 Survey *survey);
static bool read_view(Bytes encoded, MemContext *mcx, View *view);

/* Is initial_cluster_state "auto"? */
bool
bootstrap_is_auto(void)
{
	return strcmp(guc_initial_cluster_state, "auto") == 0;
}

/*
 * Wait until the cluster is known to be new (true) or to be running (false).
 * The data directory stays empty meanwhile, so a stop leaves nothing to undo.
 */
bool
join_detect_new(const InitialCluster *first, uint64_t cluster_id)
{
	int64_t report_ms = clock_monotonic_ms() + guc_election_timeout;
	int64_t agreed_until_ms[ENGINE_MAX_MEMBERS] = {0};
	bool is_running = false;
	MemContext *mcx;

	Assert(cluster_id != 0);
	if (first->n == 1)
		return true;
	mcx = mcx_create(NULL, "survey");
	proposed_cluster_id = cluster_id;
	listen_as_empty(first);
	for (;; mcx_reset(mcx))
	{
		Survey survey;
		const char *reason;

		query_all(first, mcx, &survey);
		for (uint32_t i = 0; i < survey.n; i++)
			is_running |= survey.views[i].is_serving;
		if (is_running || (reason = reason_to_wait(
							   first, &survey, agreed_until_ms, mcx)) == NULL)
			break;
		if (clock_monotonic_ms() >= report_ms)
		{
			report_ms = clock_monotonic_ms() + REPORT_INTERVAL_MS;
			elog_write(
				LOG_LEVEL_WARNING,
				"The data directory is empty.  A new cluster needs all members of initial_cluster, and an existing one needs a leader.",
				"If most members have lost their data, see \"Loss of the quorum\" in doc/administration/cluster.md.",
				"waiting for other members: %s", reason);
		}
		usleep(PAUSE_MS * 1000);
	}
	peer_stop_calls();
	mcx_destroy(mcx);
	return !is_running;
}

void
join_check_new(const InitialCluster *first, uint64_t cluster_id,
			   MemContext *mcx)
{
	Survey survey;

	query_all(first, mcx, &survey);
	for (uint32_t i = 0; cluster_id != 0 && i < survey.n; i++)
	{
		if (survey.views[i].cluster_id != cluster_id)
			survey.views[i].n = 0;
	}
	refuse_if_used(&survey, first->own->id);
}

/*
 * The leader comes first, because it keeps its log for the snapshot that it
 * sends.
 */
uint64_t
join_existing(const char *data_dir, const InitialCluster *first,
			  MemContext *mcx)
{
	Survey survey;
	const View *view = find_view(first, mcx, &survey);
	SnapshotSource source = {
		.urls = bytes_from_cstr(view->sender->peer_urls),
		.cluster_id = view->cluster_id,
		.own_id = view->own_id,
	};

	elog_info("joining cluster %" PRIx64 " as member %" PRIx64,
			  source.cluster_id, source.own_id);
	if (snapshot_receive_from(data_dir, &source))
		return source.cluster_id;
	for (uint32_t i = 0; i < survey.n; i++)
	{
		source.urls = bytes_from_cstr(survey.views[i].sender->peer_urls);
		if (&survey.views[i] != view && survey.views[i].n > 0 &&
			snapshot_receive_from(data_dir, &source))
			return source.cluster_id;
	}
	elog_fatal_hint(NULL, "The preceding warnings give the reasons.",
					"could not fetch a snapshot from any member");
}

/* Open the peer port, because the other members may be waiting as well. */
static void
listen_as_empty(const InitialCluster *first)
{
	static const PeerOps ops = {.on_call = reply_as_empty};
	PeerAddress members[ENGINE_MAX_MEMBERS] = {0};
	char error[1024];

	for (uint32_t i = 0; i < first->n; i++)
	{
		members[i].id = first->members[i].id;
		members[i].urls = bytes_from_cstr(first->members[i].peer_urls);
	}
	peer_init(proposed_cluster_id, first->own->id, &ops);
	if (!peer_start_calls(members, first->n, error, sizeof(error)))
		elog_fatal("%s", error);
}

/* Tell a caller that this member has no data.  Thread: one for each call. */
static void
reply_as_empty(PeerCall *call, uint64_t from)
{
	const SnapFrame reply = {
		.kind = SNAPFRAME_MEMBERS,
		.cluster_id = proposed_cluster_id,
		.index = BOOTSTRAP_FIRST_INDEX,
	};
	SnapFrame request;
	Buf frame = {0};

	if (peercall_receive(call, &frame) &&
		snapwire_decode(buf_bytes(&frame), &request) &&
		request.kind == SNAPFRAME_GET_MEMBERS)
	{
		snapwire_begin(&reply, &frame);
		(void) peercall_send(call, snapwire_end(&frame));
	}
	buf_free(&frame);
}

/*
 * Why this member must not found a cluster yet, or NULL if it may.  A restored
 * member has an empty log too, but another cluster id.
 *
 * A member is silent while it fills its directory, so agreed_until_ms keeps
 * each one's agreement for a short time.  Whatever that member has stored
 * since, this one has had no part in it.
 */
static const char *
reason_to_wait(const InitialCluster *first, const Survey *survey,
			   int64_t *agreed_until_ms, MemContext *mcx)
{
	const int64_t now_ms = clock_monotonic_ms();
	const char *reason = survey->error;

	for (const View *v = survey->views; v < survey->views + survey->n; v++)
	{
		agreed_until_ms[v->sender - first->members] =
			v->is_empty && v->cluster_id == proposed_cluster_id ?
				now_ms + AGREEMENT_MS :
				0;
		if (!v->is_empty)
			reason = mcx_printf(mcx, "%s has data, but does not serve clients",
								v->sender->name);
		else if (v->cluster_id != proposed_cluster_id)
			reason = mcx_printf(
				mcx,
				"cluster ID mismatch: %s was restored, or has other initial_* settings",
				v->sender->name);
	}
	for (uint32_t i = 0; i < first->n; i++)
	{
		if (agreed_until_ms[i] <= now_ms && &first->members[i] != first->own)
			return reason;
	}
	return NULL;
}

/*
 * Query the members until a reply agrees with initial_cluster and has an unused
 * id for this member.  A member that lags may still list an earlier one with
 * these URLs.  One that has just started may not know yet that the id is used.
 */
static const View *
find_view(const InitialCluster *first, MemContext *mcx, Survey *survey)
{
	int64_t start_ms = clock_monotonic_ms();
	int64_t patience_ms = PATIENCE_ELECTIONS * guc_election_timeout;
	View *view;

	do
	{
		int64_t deadline_ms;

		query_all(first, mcx, survey);
		deadline_ms = clock_monotonic_ms() + URLMATCH_PATIENCE_MS;
		for (view = survey->views; view < survey->views + survey->n; view++)
			match_view(first, view, deadline_ms, mcx);
		put_leader_first(survey);
		for (view = survey->views; view < survey->views + survey->n; view++)
		{
			if (view->own_id != 0 &&
				why_not_new(survey, view->own_id) == NULL &&
				(view->is_serving || !bootstrap_is_auto()))
				return view;
			if (view->is_unresolved && patience_ms < URLMATCH_PATIENCE_MS)
				patience_ms = URLMATCH_PATIENCE_MS;
		}
		usleep(PAUSE_MS * 1000);
	} while (clock_monotonic_ms() < start_ms + patience_ms);

	if (survey->n == 0)
		elog_fatal_hint(mcx_printf(mcx, "The last failure: %s.", survey->error),
						NULL,
						"cannot fetch cluster info from peer urls: could "
						"not retrieve cluster information from the given URLs");
	view = &survey->views[0];
	if (view->own_id != 0)
		refuse_if_used(survey, view->own_id);
	elog_fatal_hint(
		view->is_unresolved ? "A host name does not resolve." : NULL,
		"Add the member first, and start it with the initial-cluster that etcdctl member add prints.",
		"error validating "
		"peerURLs {ClusterID:%" PRIx64 "}: %s",
		view->cluster_id,
		view->problem != NULL ? view->problem : "the members disagree");
}

/*
 * Pair each member of initial_cluster with one of the view.  Names are resolved
 * only for those that are left without DNS, so the name of a member that is
 * down need not resolve.  With "auto" the settings are never edited, so only
 * this member has to match.
 */
static void
match_view(const InitialCluster *first, View *view, int64_t deadline_ms,
		   MemContext *mcx)
{
	const MemberInfo *matches[ENGINE_MAX_MEMBERS] = {0};
	const MemberInfo *sender;
	const MemberInfo *own;
	bool *is_taken = mcx_alloc0(mcx, view->n + 1);
	uint32_t n = 0;

	for (uint32_t i = 0; i < view->n; i++)
	{
		is_taken[i] = view->members[i].is_removed;
		n += !is_taken[i];
	}
	for (uint32_t i = 0; i < first->n; i++)
		matches[i] = match_member(view, first->members[i].peer_urls, is_taken,
								  URLMATCH_NO_LOOKUP);
	view->is_unresolved = false;
	for (uint32_t i = 0; i < first->n; i++)
	{
		bool is_needed = bootstrap_is_auto() ?
							 &first->members[i] == first->own :
							 n == first->n;

		if (matches[i] == NULL && is_needed)
			matches[i] = match_member(view, first->members[i].peer_urls,
									  is_taken, deadline_ms);
	}
	sender = matches[view->sender - first->members];
	view->is_from_leader = sender != NULL && sender->id == view->leader_id;

	own = matches[first->own - first->members];
	if (bootstrap_is_auto())
	{
		view->own_id = own != NULL ? own->id : 0;
		view->problem = own != NULL ? NULL : "no match found for this member";
		return;
	}
	view->problem = n != first->n ? "member count is unequal" : NULL;
	for (uint32_t i = 0; i < view->n && view->problem == NULL; i++)
	{
		const MemberInfo *member = &view->members[i];

		if (!is_taken[i])
			view->problem = mcx_printf(
				mcx,
				"PeerURLs: no match found for existing member (%" PRIx64
				", [%.*s])",
				member->id, (int) member->peer_urls.len,
				member->peer_urls.data);
	}
	if (view->problem == NULL)
		view->own_id = own->id;
}

/*
 * Take the member with these URLs among those not taken yet.  NULL if there is
 * none, or more than one: a guess could give two members the same id.
 */
static const MemberInfo *
match_member(View *view, const char *urls, bool *is_taken, int64_t deadline_ms)
{
	const MemberInfo *found = NULL;

	for (uint32_t i = 0; i < view->n; i++)
	{
		UrlMatch match =
			is_taken[i] ? URLMATCH_DIFFERENT :
						  urlmatch_compare(view->members[i].peer_urls,
										   bytes_from_cstr(urls), deadline_ms);

		view->is_unresolved |= match == URLMATCH_UNRESOLVED;
		if (match != URLMATCH_SAME)
			continue;
		if (found != NULL)
			return NULL;
		found = &view->members[i];
	}
	if (found != NULL)
		is_taken[found - view->members] = true;
	return found;
}

/* NULL if no reply says that a member has used this id. */
static const char *
why_not_new(const Survey *survey, uint64_t id)
{
	for (uint32_t i = 0; i < survey->n; i++)
	{
		for (uint32_t j = 0; j < survey->views[i].n; j++)
		{
			const MemberInfo *member = &survey->views[i].members[j];

			if (member->id == id && member->is_removed)
				return "has been permanently removed from the cluster";
			if (member->id == id && member->client_urls.len > 0)
				return "has already been bootstrapped";
		}
	}
	return NULL;
}

static void
refuse_if_used(const Survey *survey, uint64_t id)
{
	const char *reason = why_not_new(survey, id);

	if (reason != NULL)
		elog_fatal_hint(
			"With an empty data directory, the member has lost its votes and the writes that it acknowledged.",
			REPLACE_HINT, "member %" PRIx64 " %s", id, reason);
}

static void
put_leader_first(Survey *survey)
{
	for (uint32_t i = 1; i < survey->n; i++)
	{
		View view = survey->views[i];

		if (!view.is_from_leader)
			continue;
		survey->views[i] = survey->views[0];
		survey->views[0] = view;
	}
}

/* Query all other members. */
static void
query_all(const InitialCluster *first, MemContext *mcx, Survey *survey)
{
	*survey = (Survey) {.error = "initial-cluster lists no other member"};
	for (uint32_t i = 0; i < first->n; i++)
	{
		if (&first->members[i] != first->own)
			query_member(&first->members[i], mcx, survey);
	}
}

/*
 * Request the list of members from one member.  Adds a view to the survey, or
 * sets survey->error.
 */
static void
query_member(const InitialMember *member, MemContext *mcx, Survey *survey)
{
	const char *urls = member->peer_urls;
	PeerCall *call = peercall_open(bytes_from_cstr(urls), 0, 0,
								   CALL_TIMEOUT_MS + (int) guc_election_timeout,
								   survey->error, sizeof(survey->error));
	View view = {.sender = member};
	Buf frame = {0};

	if (call == NULL)
		return;
	snapwire_begin(&(SnapFrame) {.kind = SNAPFRAME_GET_MEMBERS}, &frame);
	if (!peercall_send(call, snapwire_end(&frame)) ||
		!peercall_receive(call, &frame))
		snprintf(survey->error, sizeof(survey->error), "%s: %s", urls,
				 peercall_error(call));
	else if (!read_view(mcx_bytes_dup(mcx, buf_bytes(&frame)), mcx, &view))
		snprintf(survey->error, sizeof(survey->error),
				 "%s: the reply is malformed", urls);
	else
		survey->views[survey->n++] = view;
	buf_free(&frame);
	peercall_close(call);
}

/* The view borrows from encoded. */
static bool
read_view(Bytes encoded, MemContext *mcx, View *view)
{
	SnapFrame frame;
	SnapRecord record;
	Cursor body;

	if (!snapwire_decode(encoded, &frame) || frame.kind != SNAPFRAME_MEMBERS ||
		frame.cluster_id == 0)
		return false;
	view->cluster_id = frame.cluster_id;
	view->leader_id = frame.leader_id;
	view->is_empty = frame.index == BOOTSTRAP_FIRST_INDEX;
	view->is_serving = frame.index == 0 && frame.leader_id != 0;
	for (body = cursor_make(frame.body); cursor_left(&body) > 0; view->n++)
	{
		array_reserve(mcx, view->members, view->cap, view->n + 1);
		if (!snapwire_get_record(&body, &record) ||
			!member_decode(record.value, &view->members[view->n]))
			return false;
	}
	return true;
}
