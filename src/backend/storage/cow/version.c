/*
 * version.c
 *    Which version readers see, and when its memory may be used again.
 *
 *  writer                               reader
 *  ------                               ------
 *  build the draft                      e = epoch
 *  root = draft          (seq_cst)      own pin word = e       (seq_cst)
 *  epoch = epoch + 1     (seq_cst)      v = root               (seq_cst)
 *  look at all pin words (seq_cst)      ... read v ...
 *  free what is older than all          own pin word = 0       (release)
 *
 * A piece that was retired in epoch E cannot be reached by a reader that pinned
 * a later epoch, because the root is replaced before the epoch moves.  If the
 * writer does not see a reader's pin word, the reader stores it after the
 * writer has looked.  The reader then also loads the root later, and gets the
 * new one.  Its pin word may hold an old epoch, which only delays freeing.
 *
 * The queue of retired pieces is in the writer's private heap, oldest first.
 * Pieces that the open draft retired carry the current epoch, so they stay at
 * least until the draft is published.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <sys/queue.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "storage/cow/store.h"
#include "store_private.h"

typedef struct Retired
{
	const void *p;
	size_t size;
	uint64_t epoch; /* readers of this one or older may see it */
} Retired;

#define RETIRED_PER_BLOCK 1024
/* see store_reclaim_if_due() */
#define RETIRED_BYTES_PER_PIN_WORD 512

typedef struct RetiredBlock
{
	TAILQ_ENTRY(RetiredBlock) link;
	uint32_t head; /* the oldest is pieces[head] */
	uint32_t tail;
	Retired pieces[RETIRED_PER_BLOCK];
} RetiredBlock;

typedef TAILQ_HEAD(BlockQueue, RetiredBlock) BlockQueue;
typedef LIST_HEAD(HoldList, StoreHold) HoldList;

/* ---- of every process ---- */
static StorePinWord *own_pin_word;
static uint32_t pin_depth;
static const StoreVersion *pinned_version;

/* versions that are held over several iterations of the event loop */
static StorePinWord *own_hold_word;
static HoldList holds;

static StorePinWord *(*pin_word_get)(uint32_t i);
static uint32_t npin_words;
static uint32_t (*pin_word_next)(uint32_t i); /* see store_skip_pin_words() */

/* ---- of the raft worker's threads; changed under worker_holds_lock ---- */
static pthread_mutex_t worker_holds_lock = PTHREAD_MUTEX_INITIALIZER;
static HoldList worker_holds;
static _Atomic uint64_t worker_hold_epoch; /* a pin word for all of them */

/* ---- of the writer ---- */
static StoreVersion *draft;
static const StoreVersion *published;
static BlockQueue retired = TAILQ_HEAD_INITIALIZER(retired); /* oldest first */
static RetiredBlock *spare_block;
static size_t retired_bytes;
static size_t reclaim_due_bytes; /* of retired_bytes */
static uint32_t npins_read;		 /* by the last oldest_pinned_epoch() */

/* the first piece that the open draft retired; NULL block: none so far */
static RetiredBlock *draft_block;
static uint32_t draft_index;

static void show_oldest_hold(void);
static uint64_t oldest_hold(const HoldList *list);
static uint32_t skip_none(uint32_t i);
static uint64_t oldest_pinned_epoch(void);
static bool free_before(uint64_t epoch);
static void show_stats(void);
static void retired_push(const void *p, size_t size);
static const Retired *retired_oldest(void);
static void retired_pop(void);

/* ---- readers ---- */

void
store_set_pin_words(StorePinWord *(*get)(uint32_t i), uint32_t n)
{
	pin_word_get = get;
	npin_words = get == NULL ? 0 : n;
	pin_word_next = skip_none;
}

void
store_skip_pin_words(uint32_t (*next)(uint32_t i))
{
	pin_word_next = next;
}

void
store_set_own_pin_word(StorePinWord *word)
{
	own_pin_word = word;
	pin_depth = 0;
	pinned_version = NULL;
}

/*
 * Protect the published version from being freed, and return it.  Pins nest: an
 * inner one returns the version of the outer one.
 */
const StoreVersion *
store_pin(void)
{
	uint64_t epoch;

	if (pin_depth > 0)
	{
		pin_depth++;
		return pinned_version;
	}
	/* without a pin word the writer would free what this process reads */
	if (unlikely(own_pin_word == NULL))
		elog_fatal("the store cannot be read: this process has no slot");

	/* before the epoch, so that its age is set when others see it */
	atomic_store_explicit(&own_pin_word->since_ms, clock_coarse_ms(),
						  memory_order_relaxed);
	epoch = atomic_load(&store_header->epoch);
	atomic_store(&own_pin_word->epoch, epoch);
	pinned_version = atomic_load(&store_header->root);
	pin_depth = 1;
	(void) INJECTION_POINT("store-pinned");
	return pinned_version;
}

void
store_unpin(void)
{
	Assert(pin_depth > 0);
	if (--pin_depth > 0)
		return;
	pinned_version = NULL;
	atomic_store_explicit(&own_pin_word->epoch, 0, memory_order_release);
}

/* ---- readers that need a version for long ---- */

void
store_set_own_hold_word(StorePinWord *word)
{
	own_hold_word = word;
	LIST_INIT(&holds);
}

/*
 * The hold word is set while the pin still protects the version.  The writer
 * looks at the pin word first, so if that is empty, the hold word is set.
 */
const StoreVersion *
store_hold(StoreHold *hold)
{
	Assert(own_pin_word == NULL || own_hold_word != own_pin_word);
	hold->version = store_pin();
	hold->epoch = atomic_load(&own_pin_word->epoch);
	if (unlikely(own_hold_word == NULL))
		elog_fatal("the store cannot be held: this process has no slot");
	LIST_INSERT_HEAD(&holds, hold, link);
	show_oldest_hold();
	store_unpin();
	return hold->version;
}

/* Harmless if the hold was released before. */
void
store_release(StoreHold *hold)
{
	if (hold->version == NULL)
		return;
	LIST_REMOVE(hold, link);
	hold->version = NULL;
	show_oldest_hold();
}

/* Any thread. */
bool
store_hold_is_too_old(const StoreHold *hold)
{
	Assert(hold->version != NULL);
	return hold->epoch <= atomic_load(&store_header->status.too_old_epoch);
}

bool
store_pin_is_too_old(void)
{
	return pin_depth > 0 &&
		   atomic_load(&own_pin_word->epoch) <=
			   atomic_load(&store_header->status.too_old_epoch);
}

/*
 * Any thread.  As in store_pin(), the epoch is shown before the root is read.
 */
const StoreVersion *
store_hold_in_worker(StoreHold *hold)
{
	pthread_mutex_lock(&worker_holds_lock);
	hold->epoch = atomic_load(&store_header->epoch);
	LIST_INSERT_HEAD(&worker_holds, hold, link);
	atomic_store(&worker_hold_epoch, oldest_hold(&worker_holds));
	pthread_mutex_unlock(&worker_holds_lock);
	hold->version = atomic_load(&store_header->root);
	return hold->version;
}

/* Any thread.  Harmless if the hold was released before. */
void
store_release_in_worker(StoreHold *hold)
{
	if (hold->version == NULL)
		return;
	hold->version = NULL;
	pthread_mutex_lock(&worker_holds_lock);
	LIST_REMOVE(hold, link);
	atomic_store(&worker_hold_epoch, oldest_hold(&worker_holds));
	pthread_mutex_unlock(&worker_holds_lock);
}

/* The oldest epoch protects the versions of all holds.  0: there is none. */
static uint64_t
oldest_hold(const HoldList *list)
{
	uint64_t oldest = 0;
	const StoreHold *hold;

	LIST_FOREACH (hold, list, link)
	{
		if (oldest == 0 || hold->epoch < oldest)
			oldest = hold->epoch;
	}
	return oldest;
}

static void
show_oldest_hold(void)
{
	uint64_t oldest = oldest_hold(&holds);

	if (oldest == atomic_load(&own_hold_word->epoch))
		return;
	atomic_store_explicit(&own_hold_word->since_ms, clock_monotonic_ms(),
						  memory_order_relaxed);
	atomic_store(&own_hold_word->epoch, oldest);
}

/* ---- the writer ---- */

/* Thread: apply.  The version that the next store_publish() publishes. */
StoreVersion *
store_draft(void)
{
	return draft;
}

/* Thread: apply, or the loader. */
void
store_set_configuration(Bytes encoded, uint64_t index)
{
	void *copy = NULL;

	if (encoded.len > 0)
		copy = memcpy(store_alloc(encoded.len), encoded.data, encoded.len);
	store_retire(draft->configuration.data, draft->configuration.len);
	draft->configuration = bytes_make(copy, encoded.len);
	draft->configuration_index = index;
}

/*
 * Thread: apply.  Readers that pin from now on see the draft.  A copy of it
 * becomes the next draft.
 */
void
store_publish(void)
{
	const StoreVersion *old = published;

	Assert(draft != NULL);
	published = draft;
	atomic_store(&store_header->root, published);
	(void) INJECTION_POINT("store-root-replaced");
	if (published->auth_enabled != old->auth_enabled)
		atomic_store(&store_header->status.auth_enabled,
					 published->auth_enabled);
	if (published->auth_permissive != old->auth_permissive)
		atomic_store(&store_header->status.auth_permissive,
					 published->auth_permissive);
	/* the first one lies in the header */
	if (old != &store_header->first)
		retired_push(old, sizeof(*old));
	draft_block = NULL;
	/* last, so that pieces of this draft keep the epoch that ends here */
	atomic_fetch_add(&store_header->epoch, 1);

	draft = store_alloc(sizeof(*draft));
	*draft = *published;
	draft->number++;
}

/*
 * Thread: apply.  The draft no longer uses this piece.  It is freed when no
 * reader can see it any more.
 */
void
store_retire(const void *p, size_t size)
{
	Assert(draft != NULL);
	if (p == NULL)
		return;
	retired_push(p, size);
	if (draft_block == NULL)
	{
		draft_block = TAILQ_LAST(&retired, BlockQueue);
		draft_index = draft_block->tail - 1;
	}
}

/*
 * Thread: apply.  Free retired pieces that no reader can see, at most
 * STORE_RECLAIM_MAX.  Returns how many bytes are still retired.
 */
size_t
store_reclaim(void)
{
	const Retired *piece = retired_oldest();
	/* look at all pin words only if a published version retired something */
	bool is_finished = piece == NULL ||
					   piece->epoch == atomic_load(&store_header->epoch) ||
					   free_before(oldest_pinned_epoch());

	reclaim_due_bytes =
		is_finished ?
			retired_bytes + (size_t) npins_read * RETIRED_BYTES_PER_PIN_WORD :
			0;
	show_stats();
	return retired_bytes;
}

/*
 * Thread: apply.  Each pin word is in a page of its own, so reading those of
 * thousands of connections costs more than a write.  With more connections,
 * more bytes gather first, and the cost for each write stays the same.
 */
size_t
store_reclaim_if_due(void)
{
	if (retired_bytes >= reclaim_due_bytes)
		return store_reclaim();
	show_stats();
	return retired_bytes;
}

size_t
store_bytes_retired(void)
{
	return retired_bytes;
}

/*
 * Thread: apply.  Visits the retired pieces that are freed if the returned
 * epoch expires.
 */
uint64_t
store_epoch_to_expire(size_t keep_bytes)
{
	uint64_t current = atomic_load(&store_header->epoch);
	uint64_t epoch = 0;
	size_t left = retired_bytes;
	const RetiredBlock *block;

	TAILQ_FOREACH (block, &retired, link)
	{
		for (uint32_t i = block->head; i < block->tail; i++)
		{
			if (left <= keep_bytes || block->pieces[i].epoch == current)
				return epoch;
			epoch = block->pieces[i].epoch;
			left -= block->pieces[i].size;
		}
	}
	return epoch;
}

/*
 * Thread: apply.  Begin a new epoch.  store_epoch_passed() tells when all
 * readers that have pinned a version before this call are gone.
 */
uint64_t
store_epoch_mark(void)
{
	uint64_t mark = atomic_fetch_add(&store_header->epoch, 1);

	/*
	 * Readers that pin from now on carry the new epoch, and still see what the
	 * open draft has retired.  Those pieces get the new epoch, too.
	 */
	for (RetiredBlock *block = draft_block; block != NULL;
		 block = TAILQ_NEXT(block, link))
	{
		uint32_t first = block == draft_block ? draft_index : block->head;

		for (uint32_t i = first; i < block->tail; i++)
			block->pieces[i].epoch = mark + 1;
	}
	return mark;
}

bool
store_epoch_passed(uint64_t mark)
{
	return oldest_pinned_epoch() > mark;
}

/* ---- shared with store.c ---- */

void
store_open_draft(void)
{
	Assert(draft == NULL);
	published = &store_header->first;
	draft = store_alloc(sizeof(*draft));
	*draft = *published;
	draft->number++;
}

/* For store_destroy(). */
void
store_forget_versions(void)
{
	RetiredBlock *block;

	while ((block = TAILQ_FIRST(&retired)) != NULL)
	{
		TAILQ_REMOVE(&retired, block, link);
		free(block);
	}
	free(spare_block);
	draft_block = spare_block = NULL;
	retired_bytes = reclaim_due_bytes = npins_read = 0;
	draft = NULL;
	published = NULL;
	pin_depth = 0;
	pinned_version = NULL;
}

/* Free pieces that were retired before this epoch.  False if some are left. */
static bool
free_before(uint64_t epoch)
{
	for (uint32_t n = 0; n < STORE_RECLAIM_MAX; n++)
	{
		const Retired *piece = retired_oldest();

		if (piece == NULL || piece->epoch >= epoch)
			return true;
		Assert(retired_bytes >= piece->size);
		retired_bytes -= piece->size;
		store_free((void *) piece->p, piece->size);
		retired_pop();
	}
	return false;
}

/* for the metrics */
static void
show_stats(void)
{
	StoreStatus *status = &store_header->status;

	atomic_store_explicit(&status->used_bytes, store_bytes_used(),
						  memory_order_relaxed);
	atomic_store_explicit(&status->retired_bytes, retired_bytes,
						  memory_order_relaxed);
}

/* ---- pins ---- */

static uint32_t
skip_none(uint32_t i)
{
	return i;
}

/* the current epoch if no reader has pinned a version */
static uint64_t
oldest_pinned_epoch(void)
{
	uint64_t oldest = atomic_load(&store_header->epoch);
	uint64_t held = atomic_load(&worker_hold_epoch);

	if (held != 0)
		oldest = held;
	if (npin_words == 0)
		return oldest;
	npins_read = 0;
	for (uint32_t i = pin_word_next(0); i < npin_words;
		 i = pin_word_next(i + 1))
	{
		uint64_t epoch = atomic_load(&pin_word_get(i)->epoch);

		if (epoch != 0 && epoch < oldest)
			oldest = epoch;
		npins_read++;
	}
	return oldest;
}

/* ---- the queue of retired pieces ---- */

/*
 * Queue a piece of memory with the current epoch, to be freed when no reader
 * can see it.
 */
static void
retired_push(const void *p, size_t size)
{
	RetiredBlock *block = TAILQ_LAST(&retired, BlockQueue);

	if (block == NULL || block->tail == RETIRED_PER_BLOCK)
	{
		block = spare_block != NULL ? spare_block : xmalloc(sizeof(*block));
		spare_block = NULL;
		block->head = block->tail = 0;
		TAILQ_INSERT_TAIL(&retired, block, link);
	}
	block->pieces[block->tail++] = (Retired) {
		.p = p,
		.size = size,
		.epoch =
			atomic_load_explicit(&store_header->epoch, memory_order_relaxed),
	};
	retired_bytes += size;
}

static const Retired *
retired_oldest(void)
{
	const RetiredBlock *block = TAILQ_FIRST(&retired);

	if (block == NULL || block->head == block->tail)
		return NULL;
	return &block->pieces[block->head];
}

/* Drop the oldest entry of the queue.  One emptied block is kept for reuse. */
static void
retired_pop(void)
{
	RetiredBlock *block = TAILQ_FIRST(&retired);

	Assert(block != NULL && block->head < block->tail);
	if (++block->head < RETIRED_PER_BLOCK)
		return;
	TAILQ_REMOVE(&retired, block, link);
	if (spare_block == NULL)
		spare_block = block;
	else
		free(block);
}
