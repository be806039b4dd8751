/*
 * join.c
 *    Queries the other members when this member's data directory is empty.
 *
 * A member that joins gets its id from the list of members, where the entry
 * with its peer URLs is its own.  As in etcd, that list has to have the URLs of
 * initial_cluster; names and token do not count.
 *
 * A member that has lost its data must not run under its old id.  It has
 * forgotten its votes and the entries that it has acknowledged, so the cluster
 * could get two leaders or lose writes.  A member has run if it has published
 * client URLs.
 *
 * XXX A member of a new cluster cannot wait for replies, because it may be the
 * first.  So the loss of its data is not noticed while no other member replies.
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
#include "state/membership/member.h"
#include "state/membership/urls.h"
#include "state/snapshot/snapwire.h"

/* for each step of a call, in addition to election_timeout */
#define CALL_TIMEOUT_MS 1000
/*
 * A member that replies may lag behind the add, so retry for this many election
 * timeouts.
 */
#define PATIENCE_ELECTIONS 3
#define PAUSE_MS 250

#define REPLACE_HINT \
	"Remove the member (etcdctl member remove), add it again " \
	"(etcdctl member add), and start it with initial-cluster-state \"existing\"."

/* the reply of one member */
typedef struct View
{
	const char *urls; /* of that member */
	uint64_t cluster_id;
	uint64_t leader_id;
	MemberInfo *members; /* the removed ones too */
	uint32_t n;
	uint32_t cap;
} View;

typedef struct Survey
{
	View views[ENGINE_MAX_MEMBERS];
	uint32_t n;
	char error[1024]; /* of the last call that failed */
} Survey;

static const View *find_view(const InitialCluster *first, MemContext *mcx,
							 Survey *survey);
static const char *mismatch(const InitialCluster *first, const View *view,
							MemContext *mcx);
static const char *why_not_new(const Survey *survey, uint64_t id);
static void refuse_if_used(const Survey *survey, uint64_t id);
static bool is_from_leader(const View *view);
static const MemberInfo *find_by_urls(const View *view, const char *urls);
static bool has_urls(const MemberInfo *member, const char *urls);
static void query_all(const InitialCluster *first, MemContext *mcx,
					  Survey *survey);
static void query_member(const char *urls, MemContext *mcx, Survey *survey);
static bool read_view(Bytes encoded, MemContext *mcx, View *view);

void
join_check_new(const InitialCluster *first, MemContext *mcx)
{
	Survey survey;

	query_all(first, mcx, &survey);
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
		.urls = bytes_from_cstr(view->urls),
		.cluster_id = view->cluster_id,
		.own_id = find_by_urls(view, first->own->peer_urls)->id,
	};

	elog_info("joining cluster %" PRIx64 " as member %" PRIx64,
			  source.cluster_id, source.own_id);
	if (snapshot_receive_from(data_dir, &source))
		return source.cluster_id;
	for (uint32_t i = 0; i < survey.n; i++)
	{
		source.urls = bytes_from_cstr(survey.views[i].urls);
		if (&survey.views[i] != view &&
			snapshot_receive_from(data_dir, &source))
			return source.cluster_id;
	}
	elog_fatal("could not fetch a snapshot from any member");
}

/*
 * Query the members until a reply agrees with initial_cluster and has an unused
 * id for this member.  A member that lags may still list an earlier one with
 * these URLs.
 */
static const View *
find_view(const InitialCluster *first, MemContext *mcx, Survey *survey)
{
	int64_t until_ms =
		clock_monotonic_ms() + PATIENCE_ELECTIONS * guc_election_timeout;
	const char *own_urls = first->own->peer_urls;
	const View *view;
	const char *problem;

	do
	{
		query_all(first, mcx, survey);
		for (view = survey->views; view < survey->views + survey->n; view++)
		{
			if (mismatch(first, view, mcx) == NULL &&
				why_not_new(survey, find_by_urls(view, own_urls)->id) == NULL)
				return view;
		}
		usleep(PAUSE_MS * 1000);
	} while (clock_monotonic_ms() < until_ms);

	if (survey->n == 0)
		elog_fatal_hint(mcx_printf(mcx, "The last failure: %s.", survey->error),
						NULL,
						"cannot fetch cluster info from peer urls: could "
						"not retrieve cluster information from the given URLs");
	view = &survey->views[0];
	problem = mismatch(first, view, mcx);
	if (problem == NULL)
		refuse_if_used(survey, find_by_urls(view, own_urls)->id);
	elog_fatal_hint(NULL,
					"Add the member first, and give it the initial-cluster "
					"that etcdctl member add prints.",
					"error validating "
					"peerURLs {ClusterID:%" PRIx64 "}: %s",
					view->cluster_id,
					problem != NULL ? problem : "the members disagree");
}

/* NULL if the view has the members of initial_cluster; else etcd's text. */
static const char *
mismatch(const InitialCluster *first, const View *view, MemContext *mcx)
{
	const MemberInfo *unlisted = NULL;
	uint32_t n = 0;

	for (uint32_t i = 0; i < view->n; i++)
	{
		const MemberInfo *member = &view->members[i];
		bool is_listed = false;

		if (member->is_removed)
			continue;
		n++;
		for (uint32_t j = 0; j < first->n; j++)
			is_listed |= has_urls(member, first->members[j].peer_urls);
		if (!is_listed)
			unlisted = member;
	}
	if (n != first->n)
		return "member count is unequal";
	if (unlisted != NULL)
		return mcx_printf(
			mcx,
			"PeerURLs: no match found for existing member (%" PRIx64
			", [%.*s])",
			unlisted->id, (int) unlisted->peer_urls.len,
			unlisted->peer_urls.data);
	return find_by_urls(view, first->own->peer_urls) != NULL ?
			   NULL :
			   "no member has the URLs of this one";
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
		elog_fatal_hint("With an empty data directory it has forgotten its "
						"votes and the writes that it has confirmed.",
						REPLACE_HINT, "member %" PRIx64 " %s", id, reason);
}

static bool
is_from_leader(const View *view)
{
	const MemberInfo *sender = find_by_urls(view, view->urls);

	return sender != NULL && sender->id == view->leader_id;
}

static const MemberInfo *
find_by_urls(const View *view, const char *urls)
{
	for (uint32_t i = 0; i < view->n; i++)
	{
		if (!view->members[i].is_removed && has_urls(&view->members[i], urls))
			return &view->members[i];
	}
	return NULL;
}

/* urls is in the normal form; the row of an old single member may not be. */
static bool
has_urls(const MemberInfo *member, const char *urls)
{
	Buf normal = {0};
	bool is_equal = urls_normalize(member->peer_urls, &normal) &&
					bytes_equal_cstr(buf_bytes(&normal), urls);

	buf_free(&normal);
	return is_equal;
}

/* Query all members.  If the leader has replied, its view is the first. */
static void
query_all(const InitialCluster *first, MemContext *mcx, Survey *survey)
{
	*survey = (Survey) {.error = "initial-cluster lists no other member"};
	for (uint32_t i = 0; i < first->n; i++)
	{
		if (&first->members[i] != first->own)
			query_member(first->members[i].peer_urls, mcx, survey);
	}
	for (uint32_t i = 1; i < survey->n; i++)
	{
		View view = survey->views[i];

		if (!is_from_leader(&view))
			continue;
		survey->views[i] = survey->views[0];
		survey->views[0] = view;
	}
}

/*
 * Request the list of members from one member.  Adds a view to the survey, or
 * sets survey->error.
 */
static void
query_member(const char *urls, MemContext *mcx, Survey *survey)
{
	PeerCall *call = peercall_open(bytes_from_cstr(urls), 0, 0,
								   CALL_TIMEOUT_MS + (int) guc_election_timeout,
								   survey->error, sizeof(survey->error));
	View view = {.urls = urls};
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
	for (body = cursor_make(frame.body); cursor_left(&body) > 0; view->n++)
	{
		array_reserve(mcx, view->members, view->cap, view->n + 1);
		if (!snapwire_get_record(&body, &record) ||
			!member_decode(record.value, &view->members[view->n]))
			return false;
	}
	return true;
}
