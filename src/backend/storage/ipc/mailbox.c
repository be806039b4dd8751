/*
 * mailbox.c
 *    Requests from backends to the authenticator, the signer, the admin worker
 *    and the raft worker.
 *
 *  MailboxService[channels] | bitmaps | request, reply of each slot and channel
 *
 * The control words of a mailbox are in the page of its slot (slotpage.h).
 *
 * A request has an id that no other request of the slot ever has: it contains
 * the generation of the slot's owner.  The request and the reply are complete
 * when `request_id` and `reply_id` hold the id, which is written after the
 * text.
 *
 * Slots get new owners, and a requester may replace its request.  Both are
 * harmless:
 * - The service copies a request and then checks that `request_id` is
 *   unchanged.
 * - The service may write a reply for a dead owner into the mailbox of its
 *   successor.  The successor waits for another id, and the service takes the
 *   successor's request afterwards.
 *
 * The bitmap of slots with requests works like that of the rings (ring.c): the
 * requester writes the request and then sets the bit; the service clears the
 * bit and then looks for the request.
 */
#include "server.h"

/* system */
#include <stdalign.h>
#include <stdatomic.h>

/* lib and utils */
#include "lib/page.h"
#include "lib/seqlock.h"
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "slotpage.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/wakeup.h"

/* the requests and replies of one slot; whole pages */
#define TEXTS_BYTES \
	page_align((size_t) MAILBOX_CHANNELS * 2 * MAILBOX_MAX_BYTES)

/* of an id; the rest is the generation */
#define COUNTER_BITS 24

/* one for each channel; written by its service and by the postmaster */
typedef struct MailboxService
{
	/* atomic: slot + 1 of the process that serves the channel; 0: none */
	alignas(CACHE_LINE_BYTES) _Atomic uint32_t slot;
} MailboxService;

/* set before the first fork, the same in all processes */
static uint32_t nslots;
static uint32_t npending_words;
static MailboxService *services;

/* atomic, a bit per slot: set by requesters, cleared by the service */
static _Atomic uint64_t *pending[MAILBOX_CHANNELS];
static uint8_t *texts;

/* requester: id of the last request of each channel; 0: no reply is awaited */
static uint64_t awaited[MAILBOX_CHANNELS];
static uint64_t counter;
static uint64_t nsent[MAILBOX_CHANNELS];
static size_t charged_request_bytes[MAILBOX_CHANNELS];
static size_t charged_reply_bytes[MAILBOX_CHANNELS];

/* service: for each slot, the id of the request in progress, or 0 */
static uint64_t *taken[MAILBOX_CHANNELS];

/* service: where mailbox_next() continues, so that slots take turns */
static uint32_t next_slot[MAILBOX_CHANNELS];

/* service: its copy of the current request */
static uint8_t copy[MAILBOX_MAX_BYTES] LARGE_VARIABLE;
static size_t copied;

static size_t texts_offset(const ControlSizes *sizes);
static size_t pending_bytes(const ControlSizes *sizes);
static Mailbox *mailbox(int slot, MailboxChannel channel);
static uint8_t *request_text(int slot, MailboxChannel channel);
static uint8_t *reply_text(int slot, MailboxChannel channel);
static void check_length(Bytes text);
static bool is_of(uint64_t id, uint64_t generation);
static void wipe(int slot, MailboxChannel channel);
static void replace_text(uint8_t *text, _Atomic uint32_t *len, Bytes new_text);
static void wipe_text(uint8_t *text, const _Atomic uint32_t *len);
static void set_pending(MailboxChannel channel, int slot);
static bool take(MailboxChannel channel, int slot, MailboxRequest *request);
static void lose_requests(MailboxChannel channel);

/* ---- shared memory ---- */

size_t
mailbox_shmem_size(const ControlSizes *sizes)
{
	return texts_offset(sizes) + (size_t) sizes->nslots * TEXTS_BYTES;
}

void
mailbox_shmem_init(void *memory, const ControlSizes *sizes)
{
	uint8_t *at = memory;

	nslots = sizes->nslots;
	npending_words = (nslots + 63) / 64;
	services = memory;
	for (int i = 0; i < MAILBOX_CHANNELS; i++)
		pending[i] =
			(_Atomic uint64_t *) (at + page_size() + i * pending_bytes(sizes));
	texts = at + texts_offset(sizes);
}

/*
 * Subsystem.seal: hide the mailboxes of other slots, which contain passwords
 * and tokens.
 */
void
mailbox_seal(int slot)
{
	control_hide(texts, (size_t) nslots * TEXTS_BYTES);
	control_allow_write(pending[0], (size_t) (texts - (uint8_t *) pending[0]));
	control_allow_write(request_text(slot, 0), TEXTS_BYTES);
}

/*
 * Subsystem.reap: wipe a dead process's mailboxes.  If it was a service, its
 * requesters are told that their requests are lost.
 */
void
mailbox_reap(int slot)
{
	for (MailboxChannel channel = 0; channel < MAILBOX_CHANNELS; channel++)
	{
		Mailbox *box = mailbox(slot, channel);

		if (atomic_load(&services[channel].slot) == (uint32_t) slot + 1)
			lose_requests(channel);
		/* an owner that died in mailbox_send() has left a text without an id */
		if (atomic_exchange(&box->request_id, 0) != 0 ||
			atomic_load(&box->request_bytes) != 0)
			wipe(slot, channel);
		/* otherwise the next owner's wipe would allocate the pages again */
		atomic_store(&box->request_bytes, 0);
	}
	control_release_pages(slot, request_text(slot, 0), TEXTS_BYTES);
}

/* ---- the requester's side ---- */

/*
 * Publish a request and wake the service.  This may wait for memory, but not
 * for the service.  The id of a request has the slot's generation in it, so
 * that a reply never reaches a later owner.
 */
void
mailbox_send(MailboxChannel channel, Bytes request)
{
	int slot = control_own_slot();
	Mailbox *own = mailbox(slot, channel);

	check_length(request);
	control_charge(&charged_request_bytes[channel], request.len);
	/* the service wipes the last reply, even if it was for an earlier owner */
	control_charge(&charged_reply_bytes[channel],
				   size_min(atomic_load(&own->reply_bytes), MAILBOX_MAX_BYTES));
	counter = (counter + 1) & ((UINT64_C(1) << COUNTER_BITS) - 1);
	awaited[channel] =
		control_generation(control_own_slot()) << COUNTER_BITS | counter;
	/* a service that copies the text meanwhile finds no request afterwards */
	seqlock_version_set(&own->request_id, 0);
	replace_text(request_text(slot, channel), &own->request_bytes, request);
	nsent[channel]++;
	seqlock_version_set(&own->request_id, awaited[channel]);
	set_pending(channel, slot);
	(void) INJECTION_POINT("mailbox-sent");
	mailbox_wake_service(channel);
}

void
mailbox_wake_service(MailboxChannel channel)
{
	/* tools apply entries without the control area */
	uint32_t service =
		services == NULL ? 0 : atomic_load(&services[channel].slot);

	/* without a service: the next one looks at all slots */
	if (service != 0 && service <= nslots)
		wakeup_send((int) service - 1);
}

/*
 * Check for the outcome of the last request, which is reported only once.
 * *reply points into shared memory, and is empty unless the result is
 * MAILBOX_REPLIED.
 */
MailboxState
mailbox_poll(MailboxChannel channel, Bytes *reply)
{
	int slot = control_own_slot();
	Mailbox *own = mailbox(slot, channel);

	*reply = BYTES_EMPTY;
	if (awaited[channel] == 0)
		return MAILBOX_WAITING;
	if (atomic_load(&own->reply_id) == awaited[channel])
	{
		*reply = bytes_make(
			reply_text(slot, channel),
			size_min(atomic_load(&own->reply_bytes), MAILBOX_MAX_BYTES));
		awaited[channel] = 0;
		control_charge(&charged_reply_bytes[channel], reply->len);
		(void) INJECTION_POINT("mailbox-replied");
		return MAILBOX_REPLIED;
	}
	if (atomic_load(&own->lost) != awaited[channel])
		return MAILBOX_WAITING;
	awaited[channel] = 0;
	return MAILBOX_LOST;
}

bool
mailbox_is_unread(MailboxChannel channel)
{
	return awaited[channel] != 0 &&
		   atomic_load(&mailbox(control_own_slot(), channel)->read) !=
			   awaited[channel];
}

bool
mailbox_awaits_first_reply(MailboxChannel channel)
{
	return awaited[channel] != 0 && nsent[channel] == 1;
}

void
mailbox_wipe(MailboxChannel channel)
{
	wipe(control_own_slot(), channel);
}

/* ---- the service's side ---- */

/*
 * Become the service of a channel, once per process, and pick up the requests
 * that are already waiting.
 */
void
mailbox_serve(MailboxChannel channel)
{
	Assert(taken[channel] == NULL);
	taken[channel] = xcalloc(nslots, sizeof(*taken[channel]));
	atomic_store(&services[channel].slot, (uint32_t) control_own_slot() + 1);
	/* requests may have been sent before there was a service to wake */
	for (uint32_t i = 0; i < control_slots_used(); i++)
	{
		if (atomic_load(&mailbox((int) i, channel)->request_id) != 0)
			set_pending(channel, (int) i);
	}
}

/*
 * Take the next request, visiting the slots in round-robin order.  The text is
 * a private copy, so the backend cannot change it while it is being checked.
 * All channels share that copy, and the next call wipes it.
 */
bool
mailbox_next(MailboxChannel channel, MailboxRequest *request)
{
	/* it may have been a password */
	secret_wipe(copy, copied);
	copied = 0;
	/*
	 * the first word is read twice: from next_slot on, and at last as a whole
	 */
	for (uint32_t n = 0; n <= npending_words; n++)
	{
		const uint32_t i = (next_slot[channel] / 64 + n) % npending_words;
		const uint64_t mask = UINT64_MAX
							  << (n == 0 ? next_slot[channel] % 64 : 0);
		uint64_t word;

		while ((word = atomic_load(&pending[channel][i]) & mask) != 0)
		{
			uint32_t slot = i * 64 + (uint32_t) __builtin_ctzll(word);

			atomic_fetch_and(&pending[channel][i], ~(UINT64_C(1) << slot % 64));
			if (slot < nslots && take(channel, (int) slot, request))
			{
				next_slot[channel] = slot + 1;
				return true;
			}
		}
	}
	return false;
}

bool
mailbox_has_more(MailboxChannel channel)
{
	for (uint32_t i = 0; i < npending_words; i++)
	{
		if (atomic_load(&pending[channel][i]) != 0)
			return true;
	}
	return false;
}

/*
 * Reply to a request from mailbox_next(), exactly once.  Until then the slot's
 * next request is not taken.  The reply is dropped if the requester has died or
 * has replaced its request.
 */
void
mailbox_reply(MailboxChannel channel, int slot, uint64_t id, Bytes reply)
{
	Mailbox *box = mailbox(slot, channel);

	Assert(taken[channel][slot] == id);
	check_length(reply);
	taken[channel][slot] = 0;
	if (atomic_load(&box->request_id) != id ||
		!is_of(id, control_generation(slot)))
	{
		/*
		 * the requester is gone, or its next request has waited for this reply
		 */
		set_pending(channel, slot);
		return;
	}
	replace_text(reply_text(slot, channel), &box->reply_bytes, reply);
	atomic_store(&box->reply_id, id);
	/* the requester died meanwhile: the next owner must not see the reply */
	if (!is_of(id, control_generation(slot)))
		secret_wipe(reply_text(slot, channel), reply.len);
	wakeup_send(slot);
}

/* ---- static ---- */

/*
 * Exit if a text does not fit.  Clients choose most of a text, and other
 * mailboxes follow this one in memory, so release builds check this too.
 */
static void
check_length(Bytes text)
{
	if (text.len > MAILBOX_MAX_BYTES)
		elog_fatal("%zu bytes do not fit into a mailbox", text.len);
}

/*
 * Does the id belong to this generation of a slot?  A compromised backend can
 * write any id, including one of the previous owner.
 */
static bool
is_of(uint64_t id, uint64_t generation)
{
	return id >> COUNTER_BITS == (generation & (UINT64_MAX >> COUNTER_BITS));
}

static size_t
texts_offset(const ControlSizes *sizes)
{
	return page_size() + page_align(MAILBOX_CHANNELS * pending_bytes(sizes));
}

static size_t
pending_bytes(const ControlSizes *sizes)
{
	return align_up((sizes->nslots + 63) / 64 * sizeof(uint64_t),
					CACHE_LINE_BYTES);
}

static Mailbox *
mailbox(int slot, MailboxChannel channel)
{
	Assert(slot >= 0 && (uint32_t) slot < nslots && channel < MAILBOX_CHANNELS);
	return &slot_page(slot)->mailboxes[channel];
}

static uint8_t *
request_text(int slot, MailboxChannel channel)
{
	return texts + (size_t) slot * TEXTS_BYTES +
		   (size_t) channel * 2 * MAILBOX_MAX_BYTES;
}

static uint8_t *
reply_text(int slot, MailboxChannel channel)
{
	return request_text(slot, channel) + MAILBOX_MAX_BYTES;
}

static void
wipe(int slot, MailboxChannel channel)
{
	Mailbox *box = mailbox(slot, channel);

	wipe_text(request_text(slot, channel), &box->request_bytes);
	wipe_text(reply_text(slot, channel), &box->reply_bytes);
}

/*
 * Overwrite a text.  No data ever lies beyond *len, even if this process is
 * killed halfway, so wipe_text() always erases everything.
 */
static void
replace_text(uint8_t *text, _Atomic uint32_t *len, Bytes new_text)
{
	wipe_text(text, len);
	atomic_store(len, (uint32_t) new_text.len);
	if (new_text.len > 0)
		memcpy(text, new_text.data, new_text.len);
}

/*
 * Wipe only the bytes that were written, to avoid allocating the other pages.
 */
static void
wipe_text(uint8_t *text, const _Atomic uint32_t *len)
{
	secret_wipe(text, size_min(atomic_load(len), MAILBOX_MAX_BYTES));
}

static void
set_pending(MailboxChannel channel, int slot)
{
	atomic_fetch_or(&pending[channel][slot / 64], UINT64_C(1) << slot % 64);
}

/*
 * Copy the slot's request if it is new.  Returns false also if the request is
 * invalid, or has changed during the copy.
 */
static bool
take(MailboxChannel channel, int slot, MailboxRequest *request)
{
	Mailbox *box = mailbox(slot, channel);
	/* not from the id, which a broken backend may have made up */
	uint64_t generation = control_generation(slot);
	uint64_t id = atomic_load(&box->request_id);
	uint32_t len = atomic_load(&box->request_bytes);

	if (id == 0 || id == atomic_load(&box->reply_id) ||
		id == atomic_load(&box->lost) || taken[channel][slot] != 0)
		return false;
	/* its reply would be for another owner of the slot */
	if (!is_of(id, generation))
		return false;
	if (len > MAILBOX_MAX_BYTES)
	{
		elog_error("the request of slot %d has an impossible length", slot);
		return false;
	}
	memcpy(copy, request_text(slot, channel), len);
	copied = len;
	/* replaced meanwhile: the requester has set the bit again, or will */
	if (seqlock_version_reread(&box->request_id) != id ||
		control_generation_reread(slot) != generation ||
		!control_generation_is_owned(generation))
		return false;
	taken[channel][slot] = id;
	atomic_store(&box->read, id);
	/* under load a service may not get to auxprocess_wait() for a long time */
	atomic_fetch_add(&control_self()->heartbeats, 1);
	*request = (MailboxRequest) {
		.slot = slot,
		.generation = generation,
		.id = id,
		.text = bytes_make(copy, len),
	};
	return true;
}

/* The service is dead: tell the requesters whose requests it may have taken. */
static void
lose_requests(MailboxChannel channel)
{
	atomic_store(&services[channel].slot, 0);
	for (uint32_t i = 0; i < control_slots_used(); i++)
	{
		Mailbox *box = mailbox((int) i, channel);
		uint64_t id = atomic_load(&box->request_id);

		if (id == 0 || id == atomic_load(&box->reply_id))
			continue;
		atomic_store(&box->lost, id);
		wakeup_send((int) i);
	}
}
