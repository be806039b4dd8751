/*
 * mailbox.c
 *	  Questions of backends to the authenticator and the signer.
 *
 *	MailboxService[lanes] | bitmaps | texts of each slot: question, answer of each lane
 *
 * The words of a mailbox stand in the page of its slot (slotpage.h).
 *
 * A question has an id that no other question of the slot ever has: it contains the
 * generation of the slot's owner.  Question and answer are there when `asked` and
 * `answered` hold the id, which is written after the text.
 *
 * Slots change hands, and an asker may replace its question.  Harmless, because:
 * - The service copies a question and then looks whether `asked` is still the same.
 * - The service may write an answer to a dead owner into the mailbox of its
 *	 successor.  The successor waits for another id, and the service takes the
 *	 successor's question afterwards.
 *
 * The bitmap of slots with questions works like that of the rings (ring.c): the
 * asker writes the question and then sets the bit; the service clears the bit and
 * then looks for the question.
 */
#include "server.h"

/* system */
#include <stdalign.h>
#include <stdatomic.h>

/* lib and utils */
#include "lib/page.h"
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "slotpage.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/wakeup.h"

/* questions and answers of a slot; whole pages */
/* of one slot */
#define TEXTS_BYTES page_align((size_t) MAILBOX_LANES * 2 * MAILBOX_MAX_BYTES)

/* of an id; the rest is the generation */
#define COUNTER_BITS 24

/* of a lane; written by its service and by the postmaster */
typedef struct MailboxService
{
	/* atomic: slot + 1 of the process that serves the lane; 0: none */
	alignas(CACHE_LINE_BYTES) _Atomic uint32_t slot;
} MailboxService;

/* set before the first fork, the same in all processes */
static uint32_t nslots;
static uint32_t npending_words;
static MailboxService *services;

/* atomic, a bit per slot: set by askers, cleared by the service */
static _Atomic uint64_t *pending[MAILBOX_LANES];
static uint8_t *texts;

/* the asker's: the last question of each lane; 0: nothing to wait for */
static uint64_t awaited[MAILBOX_LANES];
static uint64_t counter;

/* the service's: for each slot the id of the question that it works on, or 0 */
static uint64_t *taken[MAILBOX_LANES];

/* the service's: the question that it looks at */
static uint8_t copy[MAILBOX_MAX_BYTES] LARGE_VARIABLE;
static size_t copied;

static size_t texts_offset(const ControlSizes *sizes);
static size_t pending_bytes(const ControlSizes *sizes);
static Mailbox *mailbox(int slot, MailboxLane lane);
static uint8_t *question_text(int slot, MailboxLane lane);
static uint8_t *answer_text(int slot, MailboxLane lane);
static void check_length(Bytes text);
static bool is_of(uint64_t id, uint64_t generation);
static void wipe(int slot, MailboxLane lane);
static void set_pending(MailboxLane lane, int slot);
static bool take(MailboxLane lane, int slot, MailboxQuestion *question);
static void lose_questions(MailboxLane lane);

/* ---- shared memory ---- */

size_t
mailbox_shmem_size(const ControlSizes *sizes)
{
	return texts_offset(sizes) + (size_t) sizes->nslots * TEXTS_BYTES;
}

void
mailbox_shmem_init(void *memory, const ControlSizes *sizes)
{
	uint8_t    *at = memory;

	nslots = sizes->nslots;
	npending_words = (nslots + 63) / 64;
	services = memory;
	for (int i = 0; i < MAILBOX_LANES; i++)
		pending[i] = (_Atomic uint64_t *) (at + page_size() +
										   i * pending_bytes(sizes));
	texts = at + texts_offset(sizes);
}

/* Subsystem.seal: the mailboxes of others have their passwords and tokens. */
void
mailbox_seal(int slot)
{
	control_hide(texts, (size_t) nslots * TEXTS_BYTES);
	control_allow_write(pending[0], (size_t) (texts - (uint8_t *) pending[0]));
	control_allow_write(question_text(slot, 0), TEXTS_BYTES);
}

/* Postmaster; the process of the slot is dead. */
void
mailbox_reap(int slot)
{
	for (MailboxLane lane = 0; lane < MAILBOX_LANES; lane++)
	{
		if (atomic_load(&services[lane].slot) == (uint32_t) slot + 1)
			lose_questions(lane);
		if (atomic_exchange(&mailbox(slot, lane)->asked, 0) != 0)
			wipe(slot, lane);
	}
}

/* ---- asking ---- */

/*
 * The id of a question has the slot's generation in it, so that an answer never
 * reaches a later owner.
 */
void
mailbox_ask(MailboxLane lane, Bytes question)
{
	int			slot = control_own_slot();
	Mailbox    *own = mailbox(slot, lane);

	check_length(question);
	counter = (counter + 1) & ((UINT64_C(1) << COUNTER_BITS) - 1);
	awaited[lane] = control_generation(control_own_slot()) << COUNTER_BITS |
		counter;
	/* a service that copies the text meanwhile finds no question afterwards */
	atomic_store(&own->asked, 0);
	if (question.len > 0)
		memcpy(question_text(slot, lane), question.data, question.len);
	atomic_store(&own->question_bytes, (uint32_t) question.len);
	atomic_store(&own->asked, awaited[lane]);
	set_pending(lane, slot);
	(void) INJECTION_POINT("mailbox-asked");
	mailbox_wake_service(lane);
}

void
mailbox_wake_service(MailboxLane lane)
{
	/* tools apply entries without the control area */
	uint32_t	service = services == NULL ? 0 : atomic_load(&services[lane].slot);

	/* without a service: the next one looks at all slots */
	if (service != 0 && service <= nslots)
		wakeup_send((int) service - 1);
}

MailboxState
mailbox_look(MailboxLane lane, Bytes *answer)
{
	int			slot = control_own_slot();
	Mailbox    *own = mailbox(slot, lane);

	*answer = BYTES_EMPTY;
	if (awaited[lane] == 0)
		return MAILBOX_WAITING;
	if (atomic_load(&own->answered) == awaited[lane])
	{
		*answer = bytes_make(answer_text(slot, lane),
							 size_min(atomic_load(&own->answer_bytes),
									  MAILBOX_MAX_BYTES));
		awaited[lane] = 0;
		(void) INJECTION_POINT("mailbox-answered");
		return MAILBOX_ANSWERED;
	}
	if (atomic_load(&own->lost) != awaited[lane])
		return MAILBOX_WAITING;
	awaited[lane] = 0;
	return MAILBOX_LOST;
}

bool
mailbox_is_unread(MailboxLane lane)
{
	return awaited[lane] != 0 && atomic_load(&mailbox(control_own_slot(), lane)->read) != awaited[lane];
}

void
mailbox_wipe(MailboxLane lane)
{
	wipe(control_own_slot(), lane);
}

/* ---- answering ---- */

void
mailbox_serve(MailboxLane lane)
{
	Assert(taken[lane] == NULL);
	taken[lane] = xcalloc(nslots, sizeof(*taken[lane]));
	atomic_store(&services[lane].slot, (uint32_t) control_own_slot() + 1);
	/* some may have asked before there was somebody to wake */
	for (uint32_t i = 0; i < nslots; i++)
	{
		if (atomic_load(&mailbox((int) i, lane)->asked) != 0)
			set_pending(lane, (int) i);
	}
}

bool
mailbox_next(MailboxLane lane, MailboxQuestion *question)
{
	/* it may have been a password */
	secret_wipe(copy, copied);
	copied = 0;
	for (uint32_t i = 0; i < npending_words; i++)
	{
		uint64_t	word;

		while ((word = atomic_load(&pending[lane][i])) != 0)
		{
			uint32_t	slot = i * 64 + (uint32_t) __builtin_ctzll(word);

			atomic_fetch_and(&pending[lane][i],
							 ~(UINT64_C(1) << slot % 64));
			if (slot < nslots && take(lane, (int) slot, question))
				return true;
		}
	}
	return false;
}

bool
mailbox_has_more(MailboxLane lane)
{
	for (uint32_t i = 0; i < npending_words; i++)
	{
		if (atomic_load(&pending[lane][i]) != 0)
			return true;
	}
	return false;
}

void
mailbox_answer(MailboxLane lane, int slot, uint64_t id, Bytes answer)
{
	Mailbox    *box = mailbox(slot, lane);

	Assert(taken[lane][slot] == id);
	check_length(answer);
	taken[lane][slot] = 0;
	if (atomic_load(&box->asked) != id || !is_of(id, control_generation(slot)))
	{
		/* the asker is gone, or has another question, which waited for this */
		set_pending(lane, slot);
		return;
	}
	if (answer.len > 0)
		memcpy(answer_text(slot, lane), answer.data, answer.len);
	atomic_store(&box->answer_bytes, (uint32_t) answer.len);
	atomic_store(&box->answered, id);
	/* the asker died meanwhile: the next owner must not find this */
	if (!is_of(id, control_generation(slot)))
		secret_wipe(answer_text(slot, lane), answer.len);
	wakeup_send(slot);
}

/* ---- static ---- */

/*
 * Clients choose most of a text, and other mailboxes lie behind this one.  So
 * the release build checks it too.
 */
static void
check_length(Bytes text)
{
	if (text.len > MAILBOX_MAX_BYTES)
		elog_fatal("%zu bytes do not fit into a mailbox", text.len);
}

/*
 * Is it the id of a question by this owner of a slot?  A backend that was taken
 * over can write any id, also that of the owner before it.
 */
static bool
is_of(uint64_t id, uint64_t generation)
{
	return id >> COUNTER_BITS ==
		(generation & (UINT64_MAX >> COUNTER_BITS));
}

static size_t
texts_offset(const ControlSizes *sizes)
{
	return page_size() + page_align(MAILBOX_LANES * pending_bytes(sizes));
}

static size_t
pending_bytes(const ControlSizes *sizes)
{
	return align_up((sizes->nslots + 63) / 64 * sizeof(uint64_t),
					CACHE_LINE_BYTES);
}

static Mailbox *
mailbox(int slot, MailboxLane lane)
{
	Assert(slot >= 0 && (uint32_t) slot < nslots && lane < MAILBOX_LANES);
	return &slot_page(slot)->mailboxes[lane];
}

static uint8_t *
question_text(int slot, MailboxLane lane)
{
	return texts + (size_t) slot * TEXTS_BYTES +
		(size_t) lane * 2 * MAILBOX_MAX_BYTES;
}

static uint8_t *
answer_text(int slot, MailboxLane lane)
{
	return question_text(slot, lane) + MAILBOX_MAX_BYTES;
}

/* Only as much as was written: the other pages have never been touched. */
static void
wipe(int slot, MailboxLane lane)
{
	Mailbox    *box = mailbox(slot, lane);

	secret_wipe(question_text(slot, lane),
				size_min(atomic_load(&box->question_bytes), MAILBOX_MAX_BYTES));
	secret_wipe(answer_text(slot, lane),
				size_min(atomic_load(&box->answer_bytes), MAILBOX_MAX_BYTES));
}

static void
set_pending(MailboxLane lane, int slot)
{
	atomic_fetch_or(&pending[lane][slot / 64], UINT64_C(1) << slot % 64);
}

/* Copy the slot's question, if it has one that is new. */
static bool
take(MailboxLane lane, int slot, MailboxQuestion *question)
{
	Mailbox    *box = mailbox(slot, lane);
	/* not from the id, which a broken backend may have made up */
	uint64_t	generation = control_generation(slot);
	uint64_t	id = atomic_load(&box->asked);
	uint32_t	len = atomic_load(&box->question_bytes);

	if (id == 0 || id == atomic_load(&box->answered) ||
		id == atomic_load(&box->lost) || taken[lane][slot] != 0)
		return false;
	/* its answer would be for another owner of the slot */
	if (!is_of(id, generation))
		return false;
	if (len > MAILBOX_MAX_BYTES)
	{
		elog_error("the question of slot %d has an impossible length", slot);
		return false;
	}
	memcpy(copy, question_text(slot, lane), len);
	copied = len;
#ifndef __SANITIZE_THREAD__
	/* TSan knows no fences */
	atomic_thread_fence(memory_order_acquire);
#endif
	/* replaced meanwhile: the asker has set the bit again, or will */
	if (atomic_load(&box->asked) != id ||
		control_generation(slot) != generation || generation % 2 == 0)
		return false;
	taken[lane][slot] = id;
	atomic_store(&box->read, id);
	*question = (MailboxQuestion) {
		.slot = slot,
		.generation = generation,
		.id = id,
		.text = bytes_make(copy, len),
	};
	return true;
}

/* The service is dead: tell those whose questions it may have had. */
static void
lose_questions(MailboxLane lane)
{
	atomic_store(&services[lane].slot, 0);
	for (uint32_t i = 0; i < nslots; i++)
	{
		Mailbox    *box = mailbox((int) i, lane);
		uint64_t	id = atomic_load(&box->asked);

		if (id == 0 || id == atomic_load(&box->answered))
			continue;
		atomic_store(&box->lost, id);
		wakeup_send((int) i);
	}
}
