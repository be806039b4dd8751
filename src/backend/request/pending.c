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
 * frees its room before that.  It gets its ring id only then.
 * If the request ends while its record is in the queue, the record is dropped.
 *
 * A record that names a user also waits there while its credential has no
 * current session authorization.  It returns to the queue if the worker finds
 * that one stale, so the request keeps a copy until its reply has come.  Any
 * record waits there until the audit has acknowledged its request's events.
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
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "request/pending.h"
#include "storage/ipc/control.h"

/* a record that may have to be sent later; on the heap, owned by its request */
typedef struct RecordCopy
{
	TAILQ_ENTRY(RecordCopy) link; /* while pending_is_unsent() */
	Request *req;
	SubmitKind kind;
	size_t len;
	uint8_t payload[];
} RecordCopy;

typedef LIST_HEAD(RequestList, Request) RequestList;

/* of SUBMIT_AUTHORIZED: the session authorization, and the inner kind */
#define AUTH_HEAD_BYTES (sizeof(SessionAuth) + 1)
#define NBUCKETS RING_MAX_OUTSTANDING /* power of two */

static RequestList buckets[NBUCKETS];
static RequestList pending;
static uint32_t npending;
static uint32_t nservice_calls; /* pending requests with a service call */
static uint64_t last_ring_id;
static int64_t earliest_ms; /* valid while npending > 0 */
static TAILQ_HEAD(, RecordCopy) unsent = TAILQ_HEAD_INITIALIZER(unsent);
static size_t unsent_bytes;

static RecordCopy *copy_record(Request *req, bool names_user, Bytes payload);
static void enqueue_record(RecordCopy *record);
static void dequeue_record(RecordCopy *record);
static bool send_record(RecordCopy *record);
static bool submit(Request *req, SubmitKind kind, Bytes payload);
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
	const bool is_first = TAILQ_EMPTY(&unsent);
	const bool names_user = kind != SUBMIT_READ && req->auth.token != NULL;

	Assert(!pending_has(req));
	req->pending.ring_kind = kind;
	if (names_user || !is_first || request_awaits_audit(req) ||
		!submit(req, kind, payload))
	{
		req->pending.record = copy_record(req, names_user, payload);
		enqueue_record(req->pending.record);
		pending_send_unsent();
	}
	req->pending.nproposals += kind == SUBMIT_LOGOP;
	enter(req, guc_request_timeout_ms());
}

/* The worker has not proposed the record, so it cannot take effect twice. */
bool
pending_submit_again(Request *req, ErrCode error)
{
	RecordCopy *record = req->pending.record;

	if (error != ERR_SESSIONAUTH_STALE || record == NULL ||
		record->kind != SUBMIT_AUTHORIZED)
		return false;
	LIST_REMOVE(req, pending.bucket_link);
	req->pending.ring_id = 0;
	enqueue_record(record);
	return true;
}

/* Each payload is a log operation, or begins with the identity. */
void
pending_update_identity(Request *req)
{
	const bool is_unsent = pending_is_unsent(req);
	RecordCopy *old = req->pending.record;
	Buf payload = {0};
	Bytes rest;
	LogOp op;

	if (old == NULL || old->kind != SUBMIT_AUTHORIZED)
		return;
	rest =
		bytes_make(old->payload + AUTH_HEAD_BYTES, old->len - AUTH_HEAD_BYTES);
	if (req->pending.ring_kind != SUBMIT_LOGOP &&
		identity_decode(&rest, &op.identity))
	{
		identity_encode(&req->auth.identity, &payload);
		buf_append(&payload, rest.data, rest.len);
	}
	else if (logop_decode(rest, &op, req->mcx))
	{
		op.identity = req->auth.identity;
		logop_encode(&op, &payload);
	}
	else
		elog_fatal("a submission has changed in memory");
	req->pending.record = copy_record(req, true, buf_bytes(&payload));
	if (is_unsent)
	{
		dequeue_record(old);
		enqueue_record(req->pending.record);
	}
	secret_wipe(old->payload, old->len);
	free(old);
	secret_wipe(payload.data, payload.len);
	buf_free(&payload);
}

/* A record that waits for its credential or the audit holds up no others. */
void
pending_send_unsent(void)
{
	RecordCopy *next;

	for (RecordCopy *record = TAILQ_FIRST(&unsent); record != NULL;
		 record = next)
	{
		next = TAILQ_NEXT(record, link);
		if (!request_awaits_audit(record->req) &&
			(record->kind != SUBMIT_AUTHORIZED ||
			 sessiontoken_can_act(record->req->auth.token)) &&
			!send_record(record))
			return;
	}
}

/* Is the request's record in the queue? */
bool
pending_is_unsent(const Request *req)
{
	return req->pending.record != NULL && req->pending.ring_id == 0;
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
	return req->pending.ring_id != 0 || req->pending.record != NULL ||
		   req->pending.service_call != NULL;
}

void
pending_forget(Request *req)
{
	if (!pending_has(req))
		return;
	if (pending_is_unsent(req))
		dequeue_record(req->pending.record);
	/* it may contain the hash of a password */
	if (req->pending.record != NULL)
		secret_wipe(req->pending.record->payload, req->pending.record->len);
	free(req->pending.record);
	req->pending.record = NULL;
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
	if ((req->pending.ring_id != 0 || pending_is_unsent(req)) &&
		req->pending.ring_kind == SUBMIT_LOGOP)
		counter_add(COUNTER_PROPOSALS_FAILED, 1);
	if (req->audit.write != NULL)
		req->audit.abandon_write(req);
	if (req->pending.ring_id != 0)
	{
		ring_withdraw(req->pending.ring_position, req->pending.ring_id);
		if (req->handler.make_cleanup_request != NULL &&
			req->pending.ring_kind == SUBMIT_LOGOP)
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

/* Copy a payload, with room for a session authorization if it names a user. */
static RecordCopy *
copy_record(Request *req, bool names_user, Bytes payload)
{
	const size_t head_bytes = names_user ? AUTH_HEAD_BYTES : 0;
	RecordCopy *record = xmalloc(sizeof(*record) + head_bytes + payload.len);

	record->req = req;
	record->kind = names_user ? SUBMIT_AUTHORIZED : req->pending.ring_kind;
	record->len = head_bytes + payload.len;
	if (names_user)
		record->payload[sizeof(SessionAuth)] = (uint8_t) req->pending.ring_kind;
	if (payload.len > 0)
		memcpy(record->payload + head_bytes, payload.data, payload.len);
	return record;
}

/* Append a record to the queue. */
static void
enqueue_record(RecordCopy *record)
{
	Assert(pending_is_unsent(record->req));
	TAILQ_INSERT_TAIL(&unsent, record, link);
	unsent_bytes += record->len;
}

/* Take a record out of the queue. */
static void
dequeue_record(RecordCopy *record)
{
	Assert(unsent_bytes >= record->len);
	TAILQ_REMOVE(&unsent, record, link);
	unsent_bytes -= record->len;
}

/* Send a record of the queue.  Returns false if the ring has no room. */
static bool
send_record(RecordCopy *record)
{
	Request *req = record->req;

	if (record->kind == SUBMIT_AUTHORIZED)
		memcpy(record->payload, &req->auth.token->auth, sizeof(SessionAuth));
	if (!submit(req, record->kind, bytes_make(record->payload, record->len)))
		return false;
	dequeue_record(record);
	return true;
}

/* Put a record into the ring under the next id, if there is room. */
static bool
submit(Request *req, SubmitKind kind, Bytes payload)
{
	Assert(!request_awaits_audit(req));
	if (!ring_submit(kind, last_ring_id + 1, payload))
		return false;
	req->pending.ring_id = ++last_ring_id;
	req->pending.ring_position = ring_last_position();
	LIST_INSERT_HEAD(bucket_of(last_ring_id), req, pending.bucket_link);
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
