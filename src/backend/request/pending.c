/*
 * pending.c
 *    The requests that wait for the raft worker or the authenticator.
 *
 * A hash table finds the request of a ring id.  Ids are consecutive, and at
 * most RING_MAX_OUTSTANDING are in use, so a bucket has about one request.
 *
 * A list of all requests serves for timeouts.  earliest_ms is a lower bound of
 * their times: removing a request does not change it.  So the event loop need
 * not read the list before that time.
 *
 * A record for which the ring has no room waits in a queue.  It is sent when
 * replies have come: the worker replies to each record in a full ring, and
 * frees its room before that.  The request has its ring id from the beginning.
 * If the request ends while its record is in the queue, the record is dropped.
 *
 * If a request is given up, its record is withdrawn: an operation that is not
 * yet in the log must not get there later, and undo what other clients have
 * written meanwhile.  A request that cleans up after a client
 * (Request.protocol.must_arrive) has no timeout.
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "request/pending.h"
#include "storage/ipc/control.h"

/* a record that waits for room in the ring; on the heap */
typedef struct UnsentRecord
{
	STAILQ_ENTRY(UnsentRecord) link;
	uint64_t id;
	SubmitKind kind;
	size_t len;
	uint8_t payload[];
} UnsentRecord;

typedef LIST_HEAD(RequestList, Request) RequestList;

#define NBUCKETS RING_MAX_OUTSTANDING /* power of two */

/* Request.pending.ring_position of a record that waits for room */
#define PENDING_UNSENT UINT64_MAX

static RequestList buckets[NBUCKETS];
static RequestList pending;
static uint32_t npending;
static uint32_t nservice_calls; /* pending requests with a service call */
static uint64_t last_ring_id;
static int64_t earliest_ms; /* valid while npending > 0 */
static STAILQ_HEAD(, UnsentRecord) unsent = STAILQ_HEAD_INITIALIZER(unsent);
static size_t unsent_bytes;

static void enqueue_unsent(SubmitKind kind, uint64_t id, Bytes payload);
static bool send_record(const UnsentRecord *record);
static void pass_record(const Request *req, Request *cleanup);
static void enter(Request *req, int64_t timeout_ms);
static void show_wait(void);
static RequestList *bucket_of(uint64_t ring_id);

void
pending_init(void)
{
	/*
	 * then the buckets are empty, too; to clear them would cost each idle
	 * backend 8 KB
	 */
	Assert(npending == 0);
	LIST_INIT(&pending);
}

/* Records are sent in order: a new record waits behind those in the queue. */
void
pending_submit_ring(Request *req, SubmitKind kind, Bytes payload)
{
	uint64_t id = ++last_ring_id;

	Assert(!pending_has(req));
	if (STAILQ_EMPTY(&unsent) && ring_submit(kind, id, payload))
		req->pending.ring_position = ring_last_position();
	else
	{
		enqueue_unsent(kind, id, payload);
		req->pending.ring_position = PENDING_UNSENT;
	}
	req->pending.ring_id = id;
	req->pending.ring_kind = kind;
	req->pending.nproposals += kind == SUBMIT_LOGOP;
	LIST_INSERT_HEAD(bucket_of(id), req, pending.bucket_link);
	enter(req, guc_request_timeout_ms());
}

void
pending_send_unsent(void)
{
	UnsentRecord *record;

	while ((record = STAILQ_FIRST(&unsent)) != NULL && send_record(record))
	{
		STAILQ_REMOVE_HEAD(&unsent, link);
		unsent_bytes -= record->len;
		/* it may contain the hash of a password */
		secret_wipe(record->payload, record->len);
		free(record);
	}
}

size_t
pending_unsent_bytes(void)
{
	return unsent_bytes;
}

void
pending_add_service_call(PendingCaller *caller, int64_t timeout_ms)
{
	Request *req = caller->req;

	Assert(!pending_has(req));
	req->pending.service_call = caller;
	nservice_calls++;
	enter(req, timeout_ms);
}

void
pending_set_expiry(Request *req, int64_t at_ms)
{
	Assert(pending_has(req));
	req->pending.expires_ms = at_ms;
	if (at_ms < earliest_ms)
		earliest_ms = at_ms;
}

bool
pending_has(const Request *req)
{
	return req->pending.ring_id != 0 || req->pending.service_call != NULL;
}

void
pending_forget(Request *req)
{
	if (!pending_has(req))
		return;
	if (req->pending.ring_id != 0)
	{
		LIST_REMOVE(req, pending.bucket_link);
		req->pending.ring_id = 0;
	}
	if (req->pending.service_call != NULL)
	{
		Assert(!req->pending.service_call->is_abandoned);
		*req->pending.service_call = (PendingCaller) {.is_abandoned = true};
		req->pending.service_call = NULL;
		nservice_calls--;
	}
	LIST_REMOVE(req, pending.link);
	npending--;
	show_wait();
}

void
pending_give_up(Request *req)
{
	if (req->pending.ring_id != 0 && req->pending.ring_kind == SUBMIT_LOGOP)
		counter_add(COUNTER_PROPOSALS_FAILED, 1);
	if (req->pending.ring_id != 0 &&
		req->pending.ring_position != PENDING_UNSENT)
	{
		ring_withdraw(req->pending.ring_position, req->pending.ring_id);
		if (req->handler.make_cleanup_request != NULL)
			pass_record(req, req->handler.make_cleanup_request(req));
	}
	pending_forget(req);
}

Request *
pending_find(uint64_t ring_id)
{
	Request *req;

	LIST_FOREACH (req, bucket_of(ring_id), pending.bucket_link)
	{
		if (req->pending.ring_id == ring_id)
			return req;
	}
	return NULL;
}

/* The list is searched only when the earliest known timeout is over. */
Request *
pending_find_expired(int64_t now_ms)
{
	int64_t earliest = INT64_MAX;
	Request *req;

	if (npending == 0 || now_ms < earliest_ms)
		return NULL;
	LIST_FOREACH (req, &pending, pending.link)
	{
		if (req->pending.expires_ms <= now_ms)
			return req;
		if (req->pending.expires_ms < earliest)
			earliest = req->pending.expires_ms;
	}
	earliest_ms = earliest;
	return NULL;
}

int64_t
pending_next_expiry_ms(void)
{
	return npending == 0 ? -1 : earliest_ms;
}

uint32_t
pending_count(void)
{
	return npending;
}

bool
pending_has_cleanup(void)
{
	const Request *req;

	LIST_FOREACH (req, &pending, pending.link)
	{
		if (req->protocol.must_arrive)
			return true;
	}
	return false;
}

/* Copy a record to the end of the queue that waits for room in the ring. */
static void
enqueue_unsent(SubmitKind kind, uint64_t id, Bytes payload)
{
	UnsentRecord *record = xmalloc(sizeof(*record) + payload.len);

	record->id = id;
	record->kind = kind;
	record->len = payload.len;
	if (payload.len > 0)
		memcpy(record->payload, payload.data, payload.len);
	STAILQ_INSERT_TAIL(&unsent, record, link);
	unsent_bytes += record->len;
}

/*
 * Returns false if the ring still has no room.  A record whose request has
 * ended is dropped, which counts as sent.
 */
static bool
send_record(const UnsentRecord *record)
{
	Request *req = pending_find(record->id);

	if (req == NULL)
		return true;
	if (!ring_submit(record->kind, record->id,
					 bytes_make(record->payload, record->len)))
		return false;
	req->pending.ring_position = ring_last_position();
	return true;
}

/* Let the cleanup request wait for the reply to the record of req. */
static void
pass_record(const Request *req, Request *cleanup)
{
	Assert(!pending_has(cleanup) && cleanup->wait.on_completion != NULL);
	cleanup->pending.ring_id = req->pending.ring_id;
	cleanup->pending.ring_kind = req->pending.ring_kind;
	cleanup->pending.ring_position = req->pending.ring_position;
	cleanup->pending.nproposals = 1;
	LIST_INSERT_HEAD(bucket_of(cleanup->pending.ring_id), cleanup,
					 pending.bucket_link);
	enter(cleanup, guc_request_timeout_ms());
}

/* Add the request to the list, with the time when it expires. */
static void
enter(Request *req, int64_t timeout_ms)
{
	Assert(timeout_ms > 0);
	req->pending.expires_ms =
		req->protocol.must_arrive ? INT64_MAX : clock_coarse_ms() + timeout_ms;
	if (req->protocol.deadline_ms > 0 &&
		req->protocol.deadline_ms < req->pending.expires_ms)
		req->pending.expires_ms = req->protocol.deadline_ms;
	if (npending == 0 || req->pending.expires_ms < earliest_ms)
		earliest_ms = req->pending.expires_ms;

	LIST_INSERT_HEAD(&pending, req, pending.link);
	npending++;
	show_wait();
}

/* For the activity view. */
static void
show_wait(void)
{
	if (control_self() != NULL)
		atomic_store_explicit(&control_self()->wait,
							  nservice_calls > 0 ?
								  SLOT_WAITS_FOR_AUTHENTICATOR :
							  npending > 0 ? SLOT_WAITS_FOR_WORKER :
											 SLOT_WAITS_FOR_CLIENT,
							  memory_order_relaxed);
}

static RequestList *
bucket_of(uint64_t ring_id)
{
	return &buckets[ring_id % NBUCKETS];
}
