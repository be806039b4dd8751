/*
 * leases.c
 *    Lists, grants, revokes and renews leases.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "lib/thread.h"
#include "utils/elog.h"

/* this program */
#include "../restore/trial.h"
#include "follow.h"

/* With the default election timeout, the shortest lease has 2 s. */
#define RENEW_PAUSE_US 300000
/* renewals on one stream; their responses fit into the buffers of a socket */
#define RENEW_BATCH 500

static Side *side_of_thread;

static void *keep_in_thread(void *unused);
static NORETURN void keep(Side *side);
static bool renew_all(Side *side, MemContext *mcx);
static bool renew(Side *side, MemContext *mcx, const int64_t *ids, size_t n);
static int compare_ids(const void *a, const void *b);

bool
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

bool
leases_contain(const LeaseIds *list, int64_t id)
{
	return bsearch(&id, list->ids, list->n, sizeof(int64_t), compare_ids) !=
		   NULL;
}

/* A lease that exists already is no failure. */
bool
leases_grant_for_trial(Side *side, int64_t id)
{
	Etcdserverpb__LeaseGrantRequest request =
		ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;

	Assert(id != 0);
	request.id = id;
	request.ttl = TRIAL_LEASE_SEC;
	return side_call(side, "/etcdserverpb.Lease/LeaseGrant", &request.base,
					 &etcdserverpb__lease_grant_response__descriptor) != NULL ||
		   remote_code(side->remote) == REMOTE_FAILED_PRECONDITION;
}

/*
 * Revoke a lease of a trial copy unless it has keys, so that no revision is
 * used.  A lease that a reader has granted at the copy stays.
 */
bool
leases_revoke_if_empty(Side *side, int64_t id)
{
	Etcdserverpb__LeaseTimeToLiveRequest ask =
		ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
	Etcdserverpb__LeaseRevokeRequest request =
		ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
	Etcdserverpb__LeaseTimeToLiveResponse *lease;

	ask.id = request.id = id;
	ask.keys = true;
	lease = side_call(side, "/etcdserverpb.Lease/LeaseTimeToLive", &ask.base,
					  &etcdserverpb__lease_time_to_live_response__descriptor);
	if (lease == NULL)
		return false;
	if (lease->n_keys > 0 || lease->grantedttl != TRIAL_LEASE_SEC)
		return true;
	return side_call(side, "/etcdserverpb.Lease/LeaseRevoke", &request.base,
					 &etcdserverpb__lease_revoke_response__descriptor) !=
			   NULL ||
		   remote_code(side->remote) == REMOTE_NOT_FOUND;
}

/*
 * Renew all leases of both servers until the program is ended.  Each server has
 * a thread, so that a server that is down does not delay the other's renewals.
 */
void
leases_keep(Side *from, Side *to)
{
	side_of_thread = to;
	(void) thread_start(keep_in_thread, "a thread");
	keep(from);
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
			elog_warning("leases are not renewed: %s",
						 remote_error(side->remote));
		reported_code = code;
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
	if (!remote_begin(side->remote, "/etcdserverpb.Lease/LeaseKeepAlive",
					  requests, n))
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
