/*
 * version.c
 *    Publishes versions, and lets readers say which ones they use.
 *
 * The epoch is the number of the published version.  A reader's pin word has a
 * range of such numbers, from `epoch` to `newest`.  A `newest` of 0 leaves the
 * range open at its upper end.
 *
 * Invariant: from the moment a reader loads a version until it lets go, that
 * version is in the range of one of its words.  reclaim.c relies on this.
 *
 *  writer                               reader
 *  ------                               ------
 *  build the draft                      e = epoch
 *  root = draft          (seq_cst)      word.newest = 0
 *  epoch = draft.number  (seq_cst)      word.epoch = e         (seq_cst)
 *  of each word, read the epoch         v = root               (seq_cst)
 *    and then newest     (seq_cst)      word.newest = v.number (release)
 *  free what is in no range, and        ... read v ...
 *    not in the published version       word.epoch = 0         (release)
 *
 * The root is replaced before the epoch moves, so e <= v.number.  The two may
 * differ by any amount, because the reader can be preempted.  That is why the
 * range stays open until the reader has its version.  If the writer does not
 * see e in the word, the reader stores it after the writer has looked.  The
 * reader then also loads the root later, and gets the published version or a
 * later one.  If the writer does see e, it sees the 0 before it as well, or a
 * later number, but never the bound of an earlier pin.
 *
 * A hold begins as a pin, and moves to a hold word before the pin ends.  The
 * writer reads the pin word first, so it finds the version in one of the two.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <sys/queue.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "storage/cow/store.h"
#include "store_private.h"

/* the holds of a process, or of the raft worker's threads */
typedef struct HoldSet
{
	StorePinWord *words; /* STORE_HOLD_WORDS of them */
	LIST_HEAD(, StoreHold) holds;
} HoldSet;

/* ---- of every process ---- */
static StorePinWord *own_pin_word;
static uint32_t pin_depth;
static const StoreVersion *pinned_version;
static HoldSet own_holds;

/* ---- of the raft worker's threads; changed under worker_lock ---- */
static pthread_mutex_t worker_lock = PTHREAD_MUTEX_INITIALIZER;
static HoldSet worker_holds = {.words = &store_worker_words[1]};

/* ---- of the writer ---- */
static StoreVersion *draft;
static const StoreVersion *published;

static void open_draft(void);
static inline const StoreVersion *word_pin(StorePinWord *word);
static inline void word_unpin(StorePinWord *word);
static bool word_is_too_old(const StorePinWord *word);
static void hold_begin(HoldSet *set, StoreHold *hold, const StoreVersion *v);
static void hold_end(HoldSet *set, StoreHold *hold);
static StorePinWord *choose_word(const HoldSet *set, int64_t now_ms);
static void show_holds(const HoldSet *set, StorePinWord *word);

/* ---- readers ---- */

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
	if (pin_depth > 0)
	{
		pin_depth++;
		return pinned_version;
	}
	/* without a pin word the writer would free what this process reads */
	if (unlikely(own_pin_word == NULL))
		elog_fatal("the store cannot be read: this process has no slot");

	pinned_version = word_pin(own_pin_word);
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
	word_unpin(own_pin_word);
}

bool
store_pin_is_too_old(void)
{
	return pin_depth > 0 && word_is_too_old(own_pin_word);
}

/* ---- readers that need a version for long ---- */

void
store_set_own_hold_words(StorePinWord *words)
{
	own_holds.words = words;
	LIST_INIT(&own_holds.holds);
}

/* Hold the pinned version, or else the published one, and return it. */
const StoreVersion *
store_hold(StoreHold *hold)
{
	if (unlikely(own_holds.words == NULL))
		elog_fatal("the store cannot be held: this process has no slot");
	hold_begin(&own_holds, hold, store_pin());
	store_unpin();
	return hold->version;
}

/* Harmless if the hold was released before. */
void
store_release(StoreHold *hold)
{
	if (hold->version != NULL)
		hold_end(&own_holds, hold);
}

/* Any thread.  The lock lets all threads use the same words. */
const StoreVersion *
store_hold_in_worker(StoreHold *hold)
{
	pthread_mutex_lock(&worker_lock);
	hold_begin(&worker_holds, hold, word_pin(&store_worker_words[0]));
	word_unpin(&store_worker_words[0]);
	pthread_mutex_unlock(&worker_lock);
	return hold->version;
}

/* Any thread.  Harmless if the hold was released before. */
void
store_release_in_worker(StoreHold *hold)
{
	if (hold->version == NULL)
		return;
	pthread_mutex_lock(&worker_lock);
	hold_end(&worker_holds, hold);
	pthread_mutex_unlock(&worker_lock);
}

/*
 * Any thread.  Two threads may race here, which can change the order in which
 * readers are terminated, but nothing else.
 */
void
store_hold_note_progress(const StoreHold *hold, int64_t credit_ms)
{
	const int64_t active_ms = clock_coarse_ms() + credit_ms;

	Assert(hold->version != NULL && credit_ms >= 0);
	if (active_ms > atomic_load(&hold->word->active_ms))
		atomic_store(&hold->word->active_ms, active_ms);
}

/* Any thread. */
bool
store_hold_is_too_old(const StoreHold *hold)
{
	Assert(hold->version != NULL);
	return hold->version->number <= atomic_load(&hold->word->too_old_epoch);
}

bool
store_reads_too_old(void)
{
	bool is_too_old = store_pin_is_too_old();

	for (int i = 0; i < STORE_HOLD_WORDS && own_holds.words != NULL; i++)
		is_too_old |= word_is_too_old(&own_holds.words[i]);
	return is_too_old;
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
	void *copy = encoded.len > 0 ? store_alloc_stamped(encoded.len) : NULL;

	if (copy != NULL)
		memcpy(copy, encoded.data, encoded.len);
	store_retire_stamped(draft->configuration.data, draft->configuration.len);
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
		store_retire(old, sizeof(*old), old->number);
	/* last, so that pieces of this draft keep the epoch that ends here */
	Assert(published->number == atomic_load(&store_header->epoch) + 1);
	atomic_store(&store_header->epoch, published->number);
	open_draft();
}

/* Begin the next draft as a copy of the published version. */
static void
open_draft(void)
{
	draft = store_alloc(sizeof(*draft));
	*draft = *published;
	draft->number++;
}

/* ---- life cycle ---- */

/* Become the writer, and open the first draft. */
void
store_attach_writer(void)
{
	store_map_writable();
	Assert(draft == NULL);
	published = &store_header->first;
	open_draft();
}

/* After the last child has ended, or in a test. */
void
store_destroy(void)
{
	store_unmap();
	store_forget_retired();
	memset(store_worker_words, 0, sizeof(store_worker_words));
	LIST_INIT(&worker_holds.holds);
	draft = NULL;
	published = NULL;
	pin_depth = 0;
	pinned_version = NULL;
}

/* ---- words ---- */

/* The reader's steps in the table at the head of this file. */
static inline const StoreVersion *
word_pin(StorePinWord *word)
{
	const uint64_t epoch = atomic_load(&store_header->epoch);
	const StoreVersion *v;

	atomic_store_explicit(&word->since_ms, clock_coarse_ms(),
						  memory_order_relaxed);
	atomic_store_explicit(&word->newest, 0, memory_order_relaxed);
	(void) INJECTION_POINT("store-epoch-read");
	atomic_store(&word->epoch, epoch);
	(void) INJECTION_POINT("store-epoch-shown");
	v = atomic_load(&store_header->root);
	Assert(v->number >= epoch);
	atomic_store_explicit(&word->newest, v->number, memory_order_release);
	return v;
}

static inline void
word_unpin(StorePinWord *word)
{
	atomic_store_explicit(&word->epoch, 0, memory_order_release);
}

/* Has the writer asked for the oldest version of this word? */
static bool
word_is_too_old(const StorePinWord *word)
{
	const uint64_t epoch = atomic_load(&word->epoch);

	return epoch != 0 && epoch <= atomic_load(&word->too_old_epoch);
}

/* Add a hold of v, which the caller has pinned. */
static void
hold_begin(HoldSet *set, StoreHold *hold, const StoreVersion *v)
{
	const int64_t now_ms = clock_coarse_ms();

	hold->version = v;
	hold->word = choose_word(set, now_ms);
	if (atomic_load(&hold->word->epoch) == 0)
	{
		atomic_store(&hold->word->since_ms, now_ms);
		atomic_store(&hold->word->active_ms, 0);
	}
	LIST_INSERT_HEAD(&set->holds, hold, link);
	store_hold_note_progress(hold, 0);
	show_holds(set, hold->word);
}

static void
hold_end(HoldSet *set, StoreHold *hold)
{
	LIST_REMOVE(hold, link);
	hold->version = NULL;
	show_holds(set, hold->word);
}

/*
 * The word for a new hold: a free one if possible.  Holds in one word also keep
 * the versions between theirs, and are terminated together.  So the second
 * choice is the word with the latest versions, preferably one without credit.
 */
static StorePinWord *
choose_word(const HoldSet *set, int64_t now_ms)
{
	StorePinWord *best = NULL;
	uint64_t best_score = 0;

	for (int i = 0; i < STORE_HOLD_WORDS; i++)
	{
		StorePinWord *word = &set->words[i];
		const uint64_t epoch = atomic_load(&word->epoch);
		const uint64_t score =
			atomic_load(&word->active_ms) > now_ms ? 0 : epoch;

		if (epoch == 0)
			return word;
		if (score >= best_score)
		{
			best = word;
			best_score = score;
		}
	}
	return best;
}

/*
 * Set the range of a word to that of its holds.  Each of the two bounds is
 * right for a hold as long as that lasts, so the writer may read them at
 * different times.
 */
static void
show_holds(const HoldSet *set, StorePinWord *word)
{
	uint64_t oldest = 0;
	uint64_t newest = 0;
	const StoreHold *hold;

	LIST_FOREACH (hold, &set->holds, link)
	{
		if (hold->word != word)
			continue;
		if (oldest == 0 || hold->version->number < oldest)
			oldest = hold->version->number;
		if (hold->version->number > newest)
			newest = hold->version->number;
	}
	atomic_store(&word->newest, newest);
	atomic_store(&word->epoch, oldest);
}
