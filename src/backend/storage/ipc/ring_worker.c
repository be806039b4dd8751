/*
 * ring_worker.c
 *    The raft worker's side of the rings: take submissions, post replies.
 *
 * Only the consensus thread takes submissions.  The consensus and the apply
 * thread post replies, under a private lock per slot.  The bodies of replies
 * are store memory.  A queue per slot, in the worker's heap, remembers them
 * until the backend has moved past their entry or is gone.  The apply thread
 * then frees them, because only that thread may free store memory.
 *
 * This file checks every position, kind and length that a backend wrote.  A
 * backend that breaks the rules is rejected: the worker no longer reads records
 * of its generation or replies to them, and the backend ends itself when it
 * looks at its rings.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "ring_shmem.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/wakeup.h"

#define TURN_RECORDS 16	  /* taken from one slot, then the next */
#define COLLECT_BODIES 64 /* taken from a slot's queue under its lock */
#define FIRST_BODIES 16
#define KEPT_BODIES 64 /* capacity that an empty queue may keep */

typedef struct Body
{
	void *data;
	size_t len;
	uint64_t generation; /* of the backend it is for; 0: none, free it */
	uint64_t position;	 /* of its entry */
	int64_t posted_ms;
	uint64_t valueref_index; /* log index if it has a ValueRef; else 0 */
} Body;

typedef struct WorkerSlot
{
	/* consensus thread only */
	uint64_t generation; /* of the owner whose records we read */
	uint64_t tail;
	bool is_throttled; /* the record at tail */

	/* protected by lock */
	pthread_mutex_t lock;
	uint64_t posted;
	Body *bodies;		 /* circular */
	uint32_t bodies_cap; /* power of two, or 0 */
	uint32_t bodies_first;
	uint32_t bodies_count;
} WorkerSlot;

typedef enum TakeResult
{
	TAKE_GOT,
	TAKE_EMPTY
} TakeResult;

static WorkerSlot *worker_slots;

/* atomic, a bit per slot: replies posted and not yet announced */
static _Atomic uint64_t *unannounced;

/* atomic, a bit per slot: the slot's queue has bodies */
static _Atomic uint64_t *with_bodies;
static _Atomic size_t body_bytes; /* in all queues */

/* consensus thread only */
static bool is_armed;
static int turn_slot = -1;
static uint32_t turn_left;
static uint32_t next_slot;
static RingFilter submission_filter;
static uint8_t *payload;
static size_t payload_cap;

static void disarm(void);
static bool begin_turn(void);
static void end_turn(void);
static uint32_t used_words(void);
static uint64_t bits_of_slots(uint32_t word);
static bool find_pending(uint32_t from, uint32_t to);
static TakeResult take_record(uint32_t slot, Submission *submission);
static bool follow_generation(uint32_t slot, uint64_t generation);
static bool skip_wrap(uint32_t slot, uint64_t head);
static bool record_is_valid(const RingRecord *record, uint64_t waiting);
static bool copy_was_of(uint32_t slot, uint64_t generation);
static void move_tail(uint32_t slot, uint64_t tail);
static bool can_reply(uint32_t slot, uint64_t generation);
static void reject(uint32_t slot, uint64_t generation, const char *what);
static void post_entry(uint32_t slot, uint64_t generation,
					   const Completion *completion);
static void keep_body(uint32_t slot, uint64_t generation,
					  const Completion *completion, uint64_t position);
static void grow_bodies(WorkerSlot *ws);
static void collect_slot(uint32_t slot);
static uint32_t take_free_bodies(uint32_t slot, Body taken[COLLECT_BODIES]);
static bool body_is_free(uint32_t slot, const Body *body);
static void set_bit(_Atomic uint64_t *words, uint32_t i);

void
ring_attach_worker(void)
{
	uint32_t nwords = ring_layout.npending_words;

	Assert(worker_slots == NULL && nwords > 0);
	worker_slots = xcalloc(ring_layout.nslots, sizeof(*worker_slots));
	unannounced = xcalloc(nwords, sizeof(*unannounced));
	with_bodies = xcalloc(nwords, sizeof(*with_bodies));
	for (uint32_t i = 0; i < ring_layout.nslots; i++)
		pthread_mutex_init(&worker_slots[i].lock, NULL);
}

void
ring_detach_worker(void)
{
	for (uint32_t i = 0; i < ring_layout.nslots; i++)
	{
		pthread_mutex_destroy(&worker_slots[i].lock);
		free(worker_slots[i].bodies);
	}
	free(worker_slots);
	free((void *) unannounced);
	free((void *) with_bodies);
	free(payload);
	worker_slots = NULL;
	unannounced = NULL;
	with_bodies = NULL;
	atomic_store(&body_bytes, 0);
	submission_filter = NULL;
	payload = NULL;
	payload_cap = 0;
	is_armed = false;
	turn_slot = -1;
	next_slot = 0;
}

int
ring_submission_fd(void)
{
	return ring_layout.worker_eventfd;
}

/* ---- submissions; Thread: consensus ---- */

/*
 * The next record of any slot, round robin.  Its payload is valid until the
 * next call.  False if no slot has one.
 */
bool
ring_submission_next(uint32_t *slot, uint64_t *generation,
					 Submission *submission)
{
	if (is_armed)
		disarm();
	for (;;)
	{
		if (turn_slot < 0 && !begin_turn())
			return false;
		if (turn_left == 0)
		{
			/* the slot may have more records: continue after the others */
			set_bit(ring_layout.shared->pending, (uint32_t) turn_slot);
			end_turn();
			continue;
		}
		if (take_record((uint32_t) turn_slot, submission) == TAKE_GOT)
		{
			turn_left--;
			*slot = (uint32_t) turn_slot;
			*generation = worker_slots[turn_slot].generation;
			return true;
		}
		end_turn();
	}
}

/*
 * Ask the backends to write the eventfd for the next record.  False if there is
 * a record already; then do not sleep.
 */
bool
ring_arm_submissions(void)
{
	RingShared *shared = ring_layout.shared;

	if (is_armed)
		disarm();
	if (turn_slot >= 0)
		return false;
	atomic_store(&shared->worker_asleep, 1);
	is_armed = true;
	for (uint32_t i = 0; i < used_words(); i++)
	{
		if ((atomic_load(&shared->pending[i]) & bits_of_slots(i)) != 0)
		{
			disarm();
			return false;
		}
	}
	return true;
}

void
ring_set_submission_filter(RingFilter filter)
{
	submission_filter = filter;
}

bool
ring_submission_resume(uint32_t slot, uint64_t *generation,
					   Submission *submission)
{
	Assert(slot < ring_layout.nslots);
	if (take_record(slot, submission) != TAKE_GOT)
		return false;
	/* the slot may have more records */
	set_bit(ring_layout.shared->pending, slot);
	*generation = worker_slots[slot].generation;
	return true;
}

/* The generation comes last, because a new owner clears has_withdrawn. */
bool
ring_is_abandoned(uint32_t slot, uint64_t generation, uint64_t request_id)
{
	Assert(slot < ring_layout.nslots);
	return (atomic_load(&ring_control(slot)->has_withdrawn) &&
			atomic_load(ring_withdrawn_id(slot, request_id)) >= request_id) ||
		   !can_reply(slot, generation);
}

/* ---- replies; Thread: consensus and apply ---- */

/*
 * Post a reply, and keep its body until the backend has read it.  The backend
 * is not woken before ring_flush_completions().  If the owner of this
 * generation is gone, the body is only freed.
 */
void
ring_complete(uint32_t slot, uint64_t generation, const Completion *completion)
{
	WorkerSlot *ws = &worker_slots[slot];
	RingControl *control = ring_control(slot);
	bool is_overrun = false;

	Assert(slot < ring_layout.nslots);
	pthread_mutex_lock(&ws->lock);
	if (can_reply(slot, generation))
	{
		/* a position beyond ours gives a huge number, as it is unsigned */
		uint64_t unread = ws->posted - atomic_load(&control->consumed);

		is_overrun = unread >= RING_ENTRIES;
		if (!is_overrun)
			post_entry(slot, generation, completion);
	}
	else
		keep_body(slot, 0, completion, 0);
	if (is_overrun)
		keep_body(slot, 0, completion, 0);
	pthread_mutex_unlock(&ws->lock);
	if (is_overrun)
		reject(slot, generation,
			   "its position in the completion ring is invalid");
}

/* Wake the backends that sleep and have new replies. */
void
ring_flush_completions(void)
{
	for (uint32_t i = 0; i < used_words(); i++)
	{
		uint64_t word;

		if (atomic_load(&unannounced[i]) == 0)
			continue;
		word = atomic_exchange(&unannounced[i], 0);
		for (; word != 0; word &= word - 1)
		{
			uint32_t slot = i * 64 + (uint32_t) __builtin_ctzll(word);

			if (atomic_exchange(&control_slot((int) slot)->completions_armed,
								0) != 0)
				wakeup_send((int) slot);
		}
	}
}

void
ring_notify(uint32_t slot)
{
	Assert(slot < ring_layout.nslots);
	set_bit(unannounced, slot);
}

/* Thread: apply. */
void
ring_collect_bodies(void)
{
	for (uint32_t i = 0; i < used_words(); i++)
	{
		uint64_t word = atomic_load(&with_bodies[i]);

		for (; word != 0; word &= word - 1)
			collect_slot(i * 64 + (uint32_t) __builtin_ctzll(word));
	}
}

RingUnread
ring_unread(uint32_t slot)
{
	WorkerSlot *ws = &worker_slots[slot];
	RingUnread unread = {0};
	uint64_t generation;

	if ((atomic_load(&with_bodies[slot / 64]) >> slot % 64 & 1) == 0)
		return unread;
	generation = control_generation((int) slot);
	pthread_mutex_lock(&ws->lock);
	for (uint32_t i = 0; i < ws->bodies_count; i++)
	{
		const Body *body =
			&ws->bodies[(ws->bodies_first + i) & (ws->bodies_cap - 1)];

		if (body->generation != generation)
			continue;
		unread.bytes += body->len;
		if (unread.since_ms == 0)
			unread.since_ms = body->posted_ms;
		if (unread.valueref_index == 0)
			unread.valueref_index = body->valueref_index;
	}
	pthread_mutex_unlock(&ws->lock);
	return unread;
}

size_t
ring_unread_bytes(void)
{
	return atomic_load(&body_bytes);
}

/* ---- submissions ---- */

/* If the eventfd was written meanwhile, the next wait ends at once. */
static void
disarm(void)
{
	atomic_store(&ring_layout.shared->worker_asleep, 0);
	is_armed = false;
}

/*
 * Choose the next slot with submissions, round robin.  False if there is none.
 */
static bool
begin_turn(void)
{
	uint32_t end = (uint32_t) size_min(used_words() * 64, ring_layout.nslots);

	return find_pending(next_slot, end) || find_pending(0, next_slot);
}

/* The next turn begins with the slot behind this one. */
static void
end_turn(void)
{
	next_slot = (uint32_t) turn_slot + 1;
	if (next_slot == ring_layout.nslots)
		next_slot = 0;
	turn_slot = -1;
}

/* The words of a bitmap that can have a bit of a slot with an owner. */
static uint32_t
used_words(void)
{
	return (control_slots_used() + 63) / 64;
}

/*
 * Which bits of a word stand for slots.  The last word may have more bits than
 * there are slots.  A faulty backend could set one of those, and the worker
 * would never clear it.
 */
static uint64_t
bits_of_slots(uint32_t word)
{
	uint32_t nslots = ring_layout.nslots - word * 64;

	return nslots >= 64 ? UINT64_MAX : (UINT64_C(1) << nslots) - 1;
}

/*
 * Find a slot in [from, to) whose bit is set, clear the bit and begin the
 * slot's turn.  The bit is cleared before the worker looks at head; see ring.c.
 */
static bool
find_pending(uint32_t from, uint32_t to)
{
	_Atomic uint64_t *pending = ring_layout.shared->pending;

	while (from < to)
	{
		uint64_t word = atomic_load(&pending[from / 64]) >> from % 64;

		if (word != 0)
		{
			uint32_t slot = from + (uint32_t) __builtin_ctzll(word);

			if (slot >= to)
				return false;
			atomic_fetch_and(&pending[slot / 64], ~(UINT64_C(1) << slot % 64));
			turn_slot = (int) slot;
			turn_left = TURN_RECORDS;
			return true;
		}
		from = (from / 64 + 1) * 64;
	}
	return false;
}

/*
 * Copy one record of the slot's owner into submission.  TAKE_EMPTY if there is
 * none, if the submission filter throttles it, if the owner is rejected, or if
 * the slot gets a new owner meanwhile, whose next record sets the slot's bit
 * again.
 */
static TakeResult
take_record(uint32_t slot, Submission *submission)
{
	WorkerSlot *ws = &worker_slots[slot];
	RingControl *control = ring_control(slot);
	uint64_t generation = control_generation((int) slot);
	RingRecord record;
	RingFilterResult result;
	uint64_t head;

	if (!follow_generation(slot, generation))
		return TAKE_EMPTY;
	head = atomic_load(&control->head);
	while (head != ws->tail)
	{
		uint64_t waiting = head - ws->tail;

		if (waiting >= sizeof(record) &&
			waiting <= ring_layout.submission_bytes)
		{
			ring_copy_out(slot, ws->tail, &record, sizeof(record));
			if (record.kind == RING_KIND_WRAP && skip_wrap(slot, head))
				continue;
			if (record_is_valid(&record, waiting))
				break;
		}
		if (copy_was_of(slot, generation))
			reject(slot, generation, "its submissions are malformed");
		return TAKE_EMPTY;
	}
	if (head == ws->tail)
		return TAKE_EMPTY;
	if (record.payload_bytes > payload_cap)
	{
		payload_cap = align_up(record.payload_bytes, 4096);
		payload = xrealloc(payload, payload_cap);
	}
	(void) INJECTION_POINT("ring-copying");
	ring_copy_out(slot, ws->tail + sizeof(record), payload,
				  record.payload_bytes);
	if (!copy_was_of(slot, generation))
		return TAKE_EMPTY;
	submission->request_id = record.request_id;
	submission->kind = (SubmitKind) record.kind;
	submission->payload = bytes_make(payload, record.payload_bytes);
	submission->was_throttled = ws->is_throttled;
	result = submission_filter == NULL ? RING_FILTER_TAKE :
										 submission_filter(slot, submission);
	if (result == RING_FILTER_THROTTLE)
	{
		ws->is_throttled = true;
		return TAKE_EMPTY;
	}
	if (result == RING_FILTER_TAKE_ONE)
		turn_left = 1;
	move_tail(slot, ws->tail + ring_record_bytes(record.payload_bytes));
	return TAKE_GOT;
}

/* False if nobody owns the slot, or its owner is rejected. */
static bool
follow_generation(uint32_t slot, uint64_t generation)
{
	WorkerSlot *ws = &worker_slots[slot];
	RingControl *control = ring_control(slot);

	if (!can_reply(slot, generation))
		return false;
	if (ws->generation == generation)
		return true;
	ws->generation = generation;
	ws->tail = 0;
	ws->is_throttled = false;
	atomic_store(&control->tail, 0);
	/* after the tail: a backend that sees this sees that, too */
	atomic_store(&control->tail_generation, generation);
	return true;
}

/* Follow a wrap record to the front.  False if head is not beyond it. */
static bool
skip_wrap(uint32_t slot, uint64_t head)
{
	uint64_t mask = ring_layout.submission_bytes - 1;
	uint64_t front = (worker_slots[slot].tail | mask) + 1;

	if (head - worker_slots[slot].tail < front - worker_slots[slot].tail)
		return false;
	move_tail(slot, front);
	return true;
}

static bool
record_is_valid(const RingRecord *record, uint64_t waiting)
{
	return record->kind >= SUBMIT_LOGOP && record->kind <= RING_KIND_LAST &&
		   record->payload_bytes <= ring_layout.max_payload &&
		   ring_record_bytes(record->payload_bytes) <= waiting;
}

/*
 * Has the slot kept its owner while we copied?  Otherwise the copy may be mixed
 * from two records.
 */
static bool
copy_was_of(uint32_t slot, uint64_t generation)
{
	return control_generation_reread((int) slot) == generation;
}

static void
move_tail(uint32_t slot, uint64_t tail)
{
	worker_slots[slot].tail = tail;
	worker_slots[slot].is_throttled = false;
	atomic_store_explicit(&ring_control(slot)->tail, tail,
						  memory_order_release);
}

/* Does this owner still have the slot, and is it not rejected? */
static bool
can_reply(uint32_t slot, uint64_t generation)
{
	return control_generation_is_owned(generation) &&
		   control_generation((int) slot) == generation &&
		   atomic_load(&ring_control(slot)->rejected_generation) != generation;
}

/*
 * Stop reading from and replying to this owner, log that once, and wake the
 * owner so that it ends itself.
 */
static void
reject(uint32_t slot, uint64_t generation, const char *what)
{
	/* a new owner changed the ring while we looked: nothing was wrong */
	if (!can_reply(slot, generation))
		return;
	atomic_store(&ring_control(slot)->rejected_generation, generation);
	elog_write(LOG_LEVEL_ERROR, "Its requests get no more replies.", NULL,
			   "backend %d (slot %u) violated the ring protocol: %s",
			   (int) control_pid((int) slot), slot, what);
	wakeup_send((int) slot);
}

/* ---- replies ---- */

/* Lock of the slot held. */
static void
post_entry(uint32_t slot, uint64_t generation, const Completion *completion)
{
	WorkerSlot *ws = &worker_slots[slot];
	RingEntry *entry = ring_entry(slot, ws->posted);

	entry->generation = generation;
	entry->request_id = completion->request_id;
	entry->error = (uint32_t) completion->error;
	entry->revision = completion->revision;
	entry->count = completion->count;
	entry->index = completion->index;
	entry->body = completion->body;
	Assert(completion->body_len <= UINT32_MAX);
	entry->body_len = (uint32_t) completion->body_len;
	entry->trace_len = completion->trace_len;
	entry->nvaluerefs = completion->nvaluerefs;
	keep_body(slot, generation, completion, ws->posted);
	ws->posted++;
	atomic_store(&ring_control(slot)->posted, ws->posted);
	set_bit(unannounced, slot);
}

/* Queue a body to be freed later; Lock of the slot held. */
static void
keep_body(uint32_t slot, uint64_t generation, const Completion *completion,
		  uint64_t position)
{
	WorkerSlot *ws = &worker_slots[slot];
	uint32_t at;

	if (completion->body == NULL)
		return;
	if (ws->bodies_count == ws->bodies_cap)
		grow_bodies(ws);
	at = (ws->bodies_first + ws->bodies_count) & (ws->bodies_cap - 1);
	ws->bodies[at] = (Body) {
		.data = (void *) completion->body,
		.len = completion->body_len + completion->trace_len,
		.generation = generation,
		.position = position,
		.posted_ms = clock_coarse_ms(),
		.valueref_index = completion->nvaluerefs > 0 ? completion->index : 0,
	};
	ws->bodies_count++;
	atomic_fetch_add(&body_bytes, ws->bodies[at].len);
	set_bit(with_bodies, slot);
}

/* Double the circular array of a slot's reply bodies. */
static void
grow_bodies(WorkerSlot *ws)
{
	uint32_t cap = ws->bodies_cap == 0 ? FIRST_BODIES : 2 * ws->bodies_cap;
	Body *bodies = xmalloc(cap * sizeof(*bodies));

	for (uint32_t i = 0; i < ws->bodies_count; i++)
		bodies[i] = ws->bodies[(ws->bodies_first + i) & (ws->bodies_cap - 1)];
	free(ws->bodies);
	ws->bodies = bodies;
	ws->bodies_cap = cap;
	ws->bodies_first = 0;
}

/* Free what the slot's owner has moved past; Thread: apply. */
static void
collect_slot(uint32_t slot)
{
	Body taken[COLLECT_BODIES];
	uint32_t n;

	do
	{
		n = take_free_bodies(slot, taken);
		for (uint32_t i = 0; i < n; i++)
			store_free(taken[i].data, taken[i].len);
	} while (n == COLLECT_BODIES);
}

/*
 * Remove the oldest reply bodies that a slot no longer needs, and return their
 * number.  The caller frees them.
 */
static uint32_t
take_free_bodies(uint32_t slot, Body taken[COLLECT_BODIES])
{
	WorkerSlot *ws = &worker_slots[slot];
	uint32_t n = 0;

	pthread_mutex_lock(&ws->lock);
	while (ws->bodies_count > 0 && n < COLLECT_BODIES &&
		   body_is_free(slot, &ws->bodies[ws->bodies_first]))
	{
		atomic_fetch_sub(&body_bytes, ws->bodies[ws->bodies_first].len);
		taken[n++] = ws->bodies[ws->bodies_first];
		ws->bodies_first = (ws->bodies_first + 1) & (ws->bodies_cap - 1);
		ws->bodies_count--;
	}
	if (ws->bodies_count == 0)
		atomic_fetch_and(&with_bodies[slot / 64], ~(UINT64_C(1) << slot % 64));
	/* the budget has no room for a large array in every slot */
	if (ws->bodies_count == 0 && ws->bodies_cap > KEPT_BODIES)
	{
		free(ws->bodies);
		ws->bodies = NULL;
		ws->bodies_cap = 0;
	}
	pthread_mutex_unlock(&ws->lock);
	return n;
}

/*
 * A generation that is over has no process that could read the body.  A
 * position that the owner cannot have reached frees nothing: the owner is
 * rejected at its next reply, and its bodies go when it does.
 */
static bool
body_is_free(uint32_t slot, const Body *body)
{
	uint64_t consumed = atomic_load(&ring_control(slot)->consumed);

	if (body->generation != control_generation((int) slot))
		return true;
	return consumed > body->position && consumed <= worker_slots[slot].posted;
}

static void
set_bit(_Atomic uint64_t *words, uint32_t i)
{
	uint64_t bit = UINT64_C(1) << i % 64;

	if ((atomic_load(&words[i / 64]) & bit) == 0)
		atomic_fetch_or(&words[i / 64], bit);
}
