/*
 * leases.c
 *    Copies etcd's leases, and renews the leases of both clusters.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "lib/thread.h"
#include "utils/elog.h"

/* this program */
#include "follow.h"

/* With the default election timeout, the shortest lease has 2 s. */
#define RENEW_PAUSE_US 300000
/* renewals on one stream; their responses fit into the buffers of a socket */
#define RENEW_BATCH 500

/*
 * Leases whose times are read in parallel.  A follower of etcd opens a
 * connection to its leader for each of these calls.
 */
#define READ_BATCH 250

static Side *side_of_thread;

static void copy_times(Follower *f, const LeaseIds *wanted, LeaseIds *sent);
static bool read_times(Side *from, const int64_t *ids, size_t n, Buf *found);
static bool leases_list(Side *side, MemContext *mcx, LeaseIds *list);
static bool leases_contain(const LeaseIds *list, int64_t id);
static void *keep_in_thread(void *unused);
static NORETURN void keep(Side *side);
static bool renew_all(Side *side, MemContext *mcx);
static bool renew(Side *side, MemContext *mcx, const int64_t *ids, size_t n);
static int compare_ids(const void *a, const void *b);

/*
 * Give the copy the leases that etcd has.  The time of a lease is read once,
 * unless there are few: a client can reuse an id with another time.  Returns
 * false if a lease was listed and then not found.
 */
bool
leases_copy(Follower *f)
{
	MemContext *mcx = mcx_create(NULL, "lists of leases");
	LeaseIds sent = {0};
	LeaseIds wanted = {0};
	LeaseIds live;
	LeaseIds copied;

	/* the list is local to a member, so that member must be current */
	(void) side_revision(&f->from);
	if (!leases_list(&f->from, mcx, &live))
		side_give_up(&f->from);
	if (!leases_list(&f->to, mcx, &copied))
		side_give_up(&f->to);
	sent.ids = xcalloc(live.n + 1, sizeof(int64_t));
	wanted.ids = mcx_alloc(mcx, live.n * sizeof(int64_t));
	for (size_t i = 0; i < live.n; i++)
	{
		const int64_t id = live.ids[i];
		const bool is_known = live.n > READ_BATCH &&
							  leases_contain(&f->sent_leases, id) &&
							  leases_contain(&copied, id);
		LeaseIds *list = is_known ? &sent : &wanted;

		list->ids[list->n++] = id;
	}
	copy_times(f, &wanted, &sent);
	qsort(sent.ids, sent.n, sizeof(int64_t), compare_ids);
	for (size_t i = 0; i < copied.n; i++)
	{
		if (!leases_contain(&sent, copied.ids[i]))
			target_add_lease(f, (FollowLease) {copied.ids[i], 0});
	}
	target_flush(f);
	free(f->sent_leases.ids);
	f->sent_leases = sent;
	mcx_destroy(mcx);
	return sent.n == live.n;
}

/* Does the side have just the leases that were copied?  False: no response. */
bool
leases_compare(const Follower *f, Side *side, bool *is_same)
{
	MemContext *mcx = mcx_create(NULL, "list of leases");
	LeaseIds live;
	const bool is_listed = leases_list(side, mcx, &live);

	*is_same =
		is_listed && live.n == f->sent_leases.n &&
		memcmp(live.ids, f->sent_leases.ids, live.n * sizeof(int64_t)) == 0;
	mcx_destroy(mcx);
	return is_listed;
}

/*
 * Renew all leases of both servers until the program is ended.  Each server has
 * a thread, so that a server that is down does not delay the other's renewals.
 */
void
leases_keep(Side *from, Side *to)
{
	from->retry_ms = to->retry_ms = 0;
	side_of_thread = to;
	(void) thread_start(keep_in_thread, "a thread");
	keep(from);
}

/*
 * Read the granted times of leases, and send them.  Those that still exist are
 * appended to sent, which has room for all.
 */
static void
copy_times(Follower *f, const LeaseIds *wanted, LeaseIds *sent)
{
	Buf found = {0};

	for (size_t done = 0; done < wanted->n; done += READ_BATCH)
	{
		const int64_t *ids = wanted->ids + done;
		const size_t n = size_min(READ_BATCH, wanted->n - done);
		const FollowLease *leases;

		while (!read_times(&f->from, ids, n, &found))
		{
			if (!side_retry(&f->from))
				side_give_up(&f->from);
		}
		f->from.nfailures = 0;
		leases = (const FollowLease *) found.data;
		for (size_t i = 0; i < found.len / sizeof(FollowLease); i++)
		{
			target_add_lease(f, leases[i]);
			sent->ids[sent->n++] = leases[i].id;
		}
		if (done > 0 && report_is_due(f))
			elog_info("copying: %zu of %zu leases", done + n, wanted->n);
	}
	buf_free(&found);
}

/*
 * Try once to read n leases in parallel.  Fills found with a FollowLease for
 * each one that exists, so with at most n.
 */
static bool
read_times(Side *from, const int64_t *ids, size_t n, Buf *found)
{
	Etcdserverpb__LeaseTimeToLiveRequest request =
		ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
	Bytes requests[READ_BATCH];
	Bytes response;
	RemoteEvent event;

	Assert(n > 0 && n <= READ_BATCH);
	found->len = 0;
	mcx_reset(from->response);
	for (size_t i = 0; i < n; i++)
	{
		request.id = ids[i];
		requests[i] = side_pack(from->response, &request.base);
	}
	if (!side_connect(from) ||
		!remote_begin(from->remote, CALL_UNARY,
					  "/etcdserverpb.Lease/LeaseTimeToLive", requests, n))
		return false;
	while ((event = remote_next(from->remote, remote_timeout_ms(from->remote),
								&response)) == REMOTE_MESSAGE)
	{
		const Etcdserverpb__LeaseTimeToLiveResponse *lease =
			side_unpack(from, response,
						&etcdserverpb__lease_time_to_live_response__descriptor);

		if (lease == NULL)
			return false;
		if (lease->grantedttl > 0)
			buf_append(found, &(FollowLease) {lease->id, lease->grantedttl},
					   sizeof(FollowLease));
	}
	return event == REMOTE_END;
}

/* List the leases that the current member has. */
static bool
leases_list(Side *side, MemContext *mcx, LeaseIds *list)
{
	Etcdserverpb__LeaseLeasesRequest request =
		ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
	Etcdserverpb__LeaseLeasesResponse *response;

	response = side_call(side, "/etcdserverpb.Lease/LeaseLeases", &request.base,
						 &etcdserverpb__lease_leases_response__descriptor);
	if (response == NULL)
		return false;
	list->n = response->n_leases;
	list->ids = mcx_alloc(mcx, list->n * sizeof(int64_t));
	for (size_t i = 0; i < list->n; i++)
		list->ids[i] = response->leases[i]->id;
	qsort(list->ids, list->n, sizeof(int64_t), compare_ids);
	return true;
}

/* Is the lease in the list? */
static bool
leases_contain(const LeaseIds *list, int64_t id)
{
	return list->n > 0 && bsearch(&id, list->ids, list->n, sizeof(int64_t),
								  compare_ids) != NULL;
}

static void *
keep_in_thread(void *unused)
{
	keep(side_of_thread);
}

/* No failure is FATAL, because the other server's leases would then expire. */
static void
keep(Side *side)
{
	MemContext *mcx = mcx_create(NULL, "renewals");
	int reported_code = -1;

	for (;;)
	{
		int code = renew_all(side, mcx) ? 0 : remote_code(side->remote);

		if (code != reported_code && code == 0)
			elog_info("renewing the leases of \"%s\"", side->options.endpoint);
		else if (code != reported_code)
			elog_warning("leases are not being renewed: %s",
						 remote_error(side->remote));
		reported_code = code;
		/* the server may be restored again meanwhile */
		side->cluster_id = 0;
		mcx_reset(mcx);
		usleep(RENEW_PAUSE_US);
	}
}

static bool
renew_all(Side *side, MemContext *mcx)
{
	LeaseIds list;

	if (!leases_list(side, mcx, &list))
		return false;
	for (size_t i = 0; i < list.n; i += RENEW_BATCH)
	{
		if (!renew(side, mcx, list.ids + i, size_min(RENEW_BATCH, list.n - i)))
			return false;
	}
	return true;
}

static bool
renew(Side *side, MemContext *mcx, const int64_t *ids, size_t n)
{
	Etcdserverpb__LeaseKeepAliveRequest request =
		ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
	Bytes requests[RENEW_BATCH];
	Bytes response;
	RemoteEvent event;

	Assert(n <= RENEW_BATCH);
	for (size_t i = 0; i < n; i++)
	{
		request.id = ids[i];
		requests[i] = side_pack(mcx, &request.base);
	}
	if (!remote_begin(side->remote, CALL_STREAM,
					  "/etcdserverpb.Lease/LeaseKeepAlive", requests, n))
		return false;
	do
		event = remote_next(side->remote, REMOTE_TIMEOUT_MS, &response);
	while (event == REMOTE_MESSAGE);
	return event == REMOTE_END;
}

static int
compare_ids(const void *a, const void *b)
{
	int64_t x = *(const int64_t *) a;
	int64_t y = *(const int64_t *) b;

	return (x > y) - (x < y);
}
