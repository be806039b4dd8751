/*
 * snapshot_send.c
 *    Sends the list of members, or a snapshot, to a member that calls.
 *
 * A snapshot that a member has requested is an offer.  It outlasts the call, so
 * that the receiver can resume when the call breaks.
 *
 *  FREE --start--> LISTING --> OPEN --received--> SENT --caught up--> FREE
 *                                '--idle, or room is short--> FREE
 *
 * An open offer points to versions of keys (state/snapshot/snaplist.h), so
 * later compactions have to wait with their removal.  The apply thread drops an
 * offer that costs too much.  It never waits for the network to do so: a call
 * reads the list only under the lock, and sends without it.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"
#include "utils/stalltimer.h"

/* this layer and below */
#include "raftworker/health/diskspace.h"
#include "raft/engine.h"
#include "raftworker/corrupt/corrupt_check.h"
#include "raftworker/snapshot_transfer.h"
#include "raftworker/worker_internal.h"
#include "state/membership/member.h"
#include "state/snapshot/snaplist.h"
#include "storage/cow/store.h"
#include "storage/ipc/raftstatus.h"

/* offers that are being listed or are open */
#define MAX_ACTIVE 2
/* a frame ends with the record that makes it so long */
#define FRAME_BYTES (128 * 1024)
/* a throttled call shows a sign of life so often */
#define PAUSE_STEP_MS 100
/* an offer is dropped if no frame of it was requested in this time */
#define MAX_IDLE_MS 60000
/* time for a receiver to load its snapshot: so long, and more for each byte */
#define LOAD_MS 30000
#define LOAD_BYTES_PER_MS 10000

typedef enum OfferState
{
	OFFER_FREE,
	OFFER_LISTING, /* only the call that lists may change it */
	OFFER_OPEN,
	OFFER_SENT
} OfferState;

typedef struct Offer
{
	OfferState state;
	uint64_t to;
	uint64_t snapshot_id;
	uint64_t index;		 /* while listing: not above the snapshot's */
	SnapList *list;		 /* while open */
	uint64_t live_bytes; /* of the store, when it was listed */
	uint64_t position;	 /* the furthest that was sent */
	uint64_t sent_bytes; /* up to there */
	StallTimer idle;	 /* since the last frame */
} Offer;

typedef struct Sender
{
	PeerCall *call;
	uint64_t to;
	SnapFrame request; /* its position moves on */
	uint64_t nrecords;
	Buf frame;
} Sender;

/* protected by lock */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static Offer offers[ENGINE_MAX_MEMBERS];

/* atomic, written under lock: false only if all offers are free */
static _Atomic bool has_offers;

/* atomic: copies of settings, which a reload changes in another thread */
static _Atomic int64_t send_rate;
static _Atomic int64_t quota_bytes;

static void send_members(Sender *s);
static void send_snapshot(Sender *s);
static bool may_have_snapshot(Sender *s, uint64_t *index);
static bool is_configured(const StoreVersion *v, uint64_t id);
static bool make_offer(Sender *s, uint64_t index);
static Offer *claim_offer(const Sender *s, uint64_t index);
static void open_offer(Offer *offer);
static bool send_records(Sender *s);
static bool send_from_offer(Sender *s, void (*fill)(Sender *, Offer *));
static void fill_head(Sender *s, Offer *offer);
static void fill_records(Sender *s, Offer *offer);
static void fill_nothing(Sender *s, Offer *offer);
static void note_sent(const Sender *s);
static bool decline(Sender *s, SnapFrameKind kind, const char *reason);
static Offer *find_open(const Sender *s);
static const char *reason_to_drop(Offer *offer);
static bool is_loaded(Offer *offer);
static bool costs_too_much(const Offer *offer);
static void close_offer(Offer *offer, OfferState next);

/* Thread: one for each call. */
void
snapshot_send_serve(PeerCall *call, uint64_t from, Bytes frame)
{
	Sender s = {.call = call, .to = from};
	bool is_valid = snapwire_decode(frame, &s.request);

	if (is_valid && s.request.kind == SNAPFRAME_GET_MEMBERS)
		send_members(&s);
	else if (is_valid && s.request.kind == SNAPFRAME_GET_SNAPSHOT)
		send_snapshot(&s);
	else
		(void) decline(&s, SNAPFRAME_REFUSED, "the request is malformed");
	buf_free(&s.frame);
}

uint64_t
snapshot_send_oldest_index(void)
{
	uint64_t oldest = 0;

	if (!atomic_load(&has_offers))
		return 0;
	pthread_mutex_lock(&lock);
	for (Offer *offer = offers; offer < offers + lengthof(offers); offer++)
	{
		if (offer->state != OFFER_FREE &&
			(oldest == 0 || offer->index < oldest))
			oldest = offer->index;
	}
	pthread_mutex_unlock(&lock);
	return oldest;
}

/* Copy the settings for the threads that send. */
void
snapshot_send_take_settings(void)
{
	atomic_store(&send_rate, guc_snapshot_send_rate);
	atomic_store(&quota_bytes, guc_effective_quota());
}

/*
 * Thread: apply.  The compaction to this revision has been published.  So an
 * offer that is claimed after this call lists nothing that the compaction
 * frees.
 */
bool
snapshot_send_allows_removal(int64_t revision)
{
	bool is_allowed = true;
	uint64_t dropped = 0;

	pthread_mutex_lock(&lock);
	for (Offer *offer = offers; offer < offers + lengthof(offers); offer++)
	{
		bool is_in_way = offer->state == OFFER_OPEN &&
						 snaplist_head(offer->list)->compacted_revision <
							 (uint64_t) revision;

		if (is_in_way && costs_too_much(offer))
		{
			dropped = offer->to;
			close_offer(offer, OFFER_FREE);
		}
		else if (is_in_way || offer->state == OFFER_LISTING)
			is_allowed = false;
	}
	pthread_mutex_unlock(&lock);
	if (dropped != 0)
		elog_warning("dropped the snapshot for member %" PRIx64
					 ": a compaction "
					 "has to free its memory",
					 dropped);
	return is_allowed;
}

/* Thread: apply, which does not wait for a call that is filling a frame. */
void
snapshot_send_sweep(void)
{
	uint64_t dropped = 0;
	const char *reason = NULL;
	bool has_any = false;

	if (!atomic_load(&has_offers) || pthread_mutex_trylock(&lock) != 0)
		return;
	for (Offer *offer = offers; offer < offers + lengthof(offers); offer++)
	{
		if (offer->state == OFFER_OPEN && dropped == 0 &&
			(reason = reason_to_drop(offer)) != NULL)
		{
			dropped = offer->to;
			close_offer(offer, OFFER_FREE);
		}
		if (offer->state == OFFER_SENT && is_loaded(offer))
			offer->state = OFFER_FREE;
		has_any |= offer->state != OFFER_FREE;
	}
	atomic_store(&has_offers, has_any);
	pthread_mutex_unlock(&lock);
	if (dropped != 0)
		elog_warning("dropped the snapshot for member %" PRIx64 ": %s", dropped,
					 reason);
}

/* ---- one call.  Functions that return false have ended it. ---- */

static void
send_members(Sender *s)
{
	SnapFrame frame = {
		.kind = SNAPFRAME_MEMBERS,
		.cluster_id = atomic_load(&raftstatus_get()->cluster_id),
		.leader_id = atomic_load(&raftstatus_get()->leader_id),
	};
	StoreHold hold;

	if (!raftstatus_is_open())
		frame.index = atomic_load(&raftstatus_get()->last_index);
	snapwire_begin(&frame, &s->frame);
	snaplist_put_members(store_hold_in_worker(&hold), &s->frame);
	store_release_in_worker(&hold);
	(void) peercall_send(s->call, snapwire_end(&s->frame));
}

/*
 * Send the head and the records from the requested position on, and wait for
 * the receiver's confirmation.
 */
static void
send_snapshot(Sender *s)
{
	SnapFrame reply;
	uint64_t index;

	if (!may_have_snapshot(s, &index) ||
		(s->request.position == 0 && !make_offer(s, index)) ||
		!send_from_offer(s, fill_head))
		return;
	elog_info("sending a snapshot to member %" PRIx64 " from record %" PRIu64
			  " of %" PRIu64,
			  s->to, s->request.position, s->nrecords);
	if (send_records(s) && peercall_receive(s->call, &s->frame) &&
		snapwire_decode(buf_bytes(&s->frame), &reply) &&
		reply.kind == SNAPFRAME_DONE)
		note_sent(s);
}

/* A new member cannot run with a snapshot whose configuration lacks it. */
static bool
may_have_snapshot(Sender *s, uint64_t *index)
{
	StoreHold hold;
	const StoreVersion *v = store_hold_in_worker(&hold);
	bool is_member = member_find(v, s->to) != NULL;
	bool is_in_raft = is_configured(v, s->to);

	*index = v->applied_index;
	store_release_in_worker(&hold);
	if (!is_member)
		return decline(s, SNAPFRAME_REFUSED, "the caller is not a member");
	if (!is_in_raft)
		return decline(
			s, SNAPFRAME_WAIT,
			"no leader has added the caller to the configuration yet");
	if (*index < s->request.index)
		return decline(s, SNAPFRAME_WAIT,
					   "the sender has not reached the requested index yet");
	return true;
}

static bool
is_configured(const StoreVersion *v, uint64_t id)
{
	EngineMember members[ENGINE_MAX_MEMBERS];
	uint32_t n = engine_configuration_decode(v->configuration, members,
											 lengthof(members));

	for (uint32_t i = 0; i < n; i++)
	{
		if (members[i].id == id)
			return true;
	}
	return false;
}

/* The offer exists already if an earlier call broke before its first record. */
static bool
make_offer(Sender *s, uint64_t index)
{
	Offer *offer = NULL;
	bool is_open;

	pthread_mutex_lock(&lock);
	is_open = find_open(s) != NULL;
	if (!is_open)
		offer = claim_offer(s, index);
	pthread_mutex_unlock(&lock);
	if (is_open)
		return true;
	if (offer == NULL)
		return decline(s, SNAPFRAME_WAIT,
					   "the sender is busy with other snapshots");
	open_offer(offer);
	return true;
}

/* With the lock.  Replaces the caller's earlier offer.  NULL: no room now. */
static Offer *
claim_offer(const Sender *s, uint64_t index)
{
	Offer *slot = NULL;
	int nactive = 0;

	for (Offer *offer = offers; offer < offers + lengthof(offers); offer++)
	{
		if (offer->to == s->to && offer->state == OFFER_LISTING)
			return NULL;
		if (offer->to == s->to)
			close_offer(offer, OFFER_FREE);
		if (offer->state == OFFER_FREE)
			slot = offer;
		else if (offer->state != OFFER_SENT)
			nactive++;
	}
	if (slot == NULL || nactive >= MAX_ACTIVE)
		return NULL;
	*slot = (Offer) {
		.state = OFFER_LISTING,
		.to = s->to,
		.snapshot_id = s->request.snapshot_id,
		.index = index,
	};
	atomic_store(&has_offers, true);
	return slot;
}

/*
 * List the records of the current version, and make the offer available to
 * senders.
 */
static void
open_offer(Offer *offer)
{
	StoreHold hold;
	const StoreVersion *v = store_hold_in_worker(&hold);
	SnapList *list = snaplist_create(v);

	pthread_mutex_lock(&lock);
	Assert(offer->state == OFFER_LISTING);
	offer->state = OFFER_OPEN;
	offer->list = list;
	offer->index = v->applied_index;
	offer->live_bytes = v->live_bytes;
	stalltimer_restart(&offer->idle);
	pthread_mutex_unlock(&lock);
	store_release_in_worker(&hold);
}

/* A call that was held up makes up for PAUSE_STEP_MS at most. */
static bool
send_records(Sender *s)
{
	const int64_t step_us = PAUSE_STEP_MS * 1000;
	int64_t due_us = clock_monotonic_us();

	while (s->request.position < s->nrecords)
	{
		int64_t pause_us = due_us - clock_monotonic_us();

		if (pause_us > 0)
			usleep((useconds_t) (pause_us < step_us ? pause_us : step_us));
		if (pause_us < -step_us)
			due_us += -pause_us - step_us;
		if (INJECTION_POINT("snapshot-before-send") != 0 ||
			!send_from_offer(s,
							 pause_us > step_us ? fill_nothing : fill_records))
			return false;
		due_us += (int64_t) s->frame.len * 1000000 / atomic_load(&send_rate);
	}
	return true;
}

/* Let fill() write a frame under the lock, and send it without. */
static bool
send_from_offer(Sender *s, void (*fill)(Sender *, Offer *))
{
	Offer *offer;

	if (repair_is_marked())
		return decline(s, SNAPFRAME_REFUSED,
					   "the sender differs from the majority");
	pthread_mutex_lock(&lock);
	offer = find_open(s);
	if (offer != NULL)
	{
		stalltimer_restart(&offer->idle);
		fill(s, offer);
	}
	pthread_mutex_unlock(&lock);
	if (offer == NULL)
		return decline(s, SNAPFRAME_GONE,
					   "the sender has dropped this snapshot");
	return peercall_send(s->call, snapwire_end(&s->frame));
}

static void
fill_head(Sender *s, Offer *offer)
{
	snapwire_begin(snaplist_head(offer->list), &s->frame);
	s->nrecords = snaplist_head(offer->list)->nrecords;
}

/* Records that are sent again earn the receiver no time. */
static void
fill_records(Sender *s, Offer *offer)
{
	/* a second call of the member may have made the offer anew */
	s->nrecords = snaplist_head(offer->list)->nrecords;
	fill_nothing(s, offer);
	while (s->request.position < s->nrecords && s->frame.len < FRAME_BYTES)
		snaplist_put_record(offer->list, s->request.position++, &s->frame);
	if (s->request.position > offer->position)
	{
		offer->position = s->request.position;
		offer->sent_bytes += s->frame.len;
	}
}

static void
fill_nothing(Sender *s, Offer *offer)
{
	SnapFrame frame = {
		.kind = SNAPFRAME_RECORDS,
		.position = s->request.position,
		.index = offer->index,
	};

	snapwire_begin(&frame, &s->frame);
}

static void
note_sent(const Sender *s)
{
	Offer *offer;

	pthread_mutex_lock(&lock);
	offer = find_open(s);
	if (offer != NULL)
		close_offer(offer, OFFER_SENT);
	pthread_mutex_unlock(&lock);
	elog_info("member %" PRIx64 " has received the snapshot", s->to);
}

static bool
decline(Sender *s, SnapFrameKind kind, const char *reason)
{
	SnapFrame frame = {.kind = kind, .body = bytes_from_cstr(reason)};

	snapwire_begin(&frame, &s->frame);
	(void) peercall_send(s->call, snapwire_end(&s->frame));
	return false;
}

/* ---- offers; with the lock ---- */

static Offer *
find_open(const Sender *s)
{
	for (Offer *offer = offers; offer < offers + lengthof(offers); offer++)
	{
		if (offer->state == OFFER_OPEN && offer->to == s->to &&
			offer->snapshot_id == s->request.snapshot_id)
			return offer;
	}
	return NULL;
}

/* Why an open offer cannot be kept, or NULL.  A slow receiver is no reason. */
static const char *
reason_to_drop(Offer *offer)
{
	if (stalltimer_check_ms(&offer->idle) > MAX_IDLE_MS)
		return "the member has stopped receiving it";
	if (logthread_first_affordable() > offer->index + 1 &&
		!diskspace_can_keep_log())
		return "the volume has no room for the log that the member would need";
	return NULL;
}

/* Has the receiver caught up, or had its time to do so? */
static bool
is_loaded(Offer *offer)
{
	for (int i = 0; i < STATUS_MAX_MEMBERS; i++)
	{
		const MemberStatus *member = &raftstatus_get()->members[i];

		if (atomic_load(&member->id) == offer->to &&
			atomic_load(&member->match_index) >= offer->index &&
			atomic_load(&member->is_caught_up))
			return true;
	}
	return stalltimer_check_ms(&offer->idle) >
		   LOAD_MS + (int64_t) (offer->sent_bytes / LOAD_BYTES_PER_MS);
}

/*
 * Thread: apply.  Versions that wait for their removal count against the quota.
 * An offer may use half of the room that was left when it was made.
 */
static bool
costs_too_much(const Offer *offer)
{
	uint64_t limit = (uint64_t) atomic_load(&quota_bytes);
	uint64_t live = store_draft()->live_bytes;
	uint64_t grown = live > offer->live_bytes ? live - offer->live_bytes : 0;

	return live + grown >= limit || mempressure_is_short();
}

static void
close_offer(Offer *offer, OfferState next)
{
	Assert(offer->state != OFFER_LISTING);
	snaplist_destroy(offer->list);
	offer->list = NULL;
	offer->state = next;
}
