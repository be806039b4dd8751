/*
 * reclaim.c
 *    Frees retired pieces, and chooses the readers that must give up theirs.
 *
 * A piece belongs to the versions from the draft that made it (`born`) to the
 * last one that was published before it was retired (`last`).  Older versions
 * cannot reach it, because published memory is never changed to point to later
 * pieces.  Each reader's version is in the range of a pin word (version.c).
 *
 * Invariant: a piece is freed only if its versions overlap no range that was
 * read after the piece had left the published version.
 *
 *  versions    1    2    3    4    5    6    7 (published)
 *  readers          A                   B    [ readers to come ...
 *  pieces      [---------]                          kept for A
 *                        [---------]                freed
 *                                  [----]           kept for B
 *                                            [-]    retired by the draft: kept
 *
 * So a reader keeps at most one copy of its version, however long it reads and
 * however much is written meanwhile.  The literature calls this interval-based
 * reclamation.
 *
 * Thread: apply, or the loader before it.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "storage/cow/store.h"
#include "store_private.h"

typedef struct Retired
{
	const void *p;
	size_t size;
	uint64_t born;
	uint64_t last;
} Retired;

/* what was read in a pin word */
typedef struct Reader
{
	uint64_t epoch;
	uint64_t newest;
	int64_t active_ms;
	StorePinWord *word; /* NULL: the readers to come */
	uint32_t index;		/* for pin_word_get(), or IN_WORKER */
	uint32_t rank;		/* 0 is terminated first; see rank_readers() */
} Reader;

/* in the order of the epochs; the readers to come are the last */
typedef struct ReaderList
{
	Reader *items;
	size_t n;
	size_t capacity;
} ReaderList;

/* compares the pieces with the readers, both in the order of their epochs */
typedef struct Sweep
{
	const Reader *next;
	uint32_t min_rank; /* readers below it are disregarded */
	uint64_t newest;   /* of the readers before next */
} Sweep;

#define IN_WORKER UINT32_MAX
#define MIN_CAPACITY 2048
/* in front of a piece of store_alloc_stamped(); preserves its alignment */
#define STAMP_BYTES 16

/* see store_reclaim_if_due() */
#define DUE_BYTES_PER_WORD 512
#define DUE_BYTES_PER_KEPT_PIECE 8

StorePinWord store_worker_words[STORE_WORDS_PER_PROCESS];

static StorePinWord *(*pin_word_get)(uint32_t i);
static uint32_t npin_words;
static uint32_t (*pin_word_next)(uint32_t i); /* see store_skip_pin_words() */

/* in the private heap, in the order of `last` */
static Retired *retired;
static size_t nretired;
static size_t retired_capacity;
static size_t retired_bytes;
static size_t reclaim_due_bytes; /* of retired_bytes */

static ReaderList readers;
/* those for which the last pass kept pieces; empty if it was cut short */
static ReaderList keepers;

static uint64_t published_epoch(void);
static size_t free_unreachable(void);
static size_t first_piece_in_doubt(void);
static bool sweep_keeps(Sweep *sweep, const Retired *piece);
static void resize_retired(size_t capacity);
static void show_stats(void);
static uint32_t count_readers_to_expire(const StoreReaderLimits *limits,
										uint32_t nplain);
static uint32_t count_readers_without_credit(void);
static size_t bytes_kept(uint32_t min_rank);
static void rank_readers(void);
static uint32_t list_readers(void);
static void list_word(StorePinWord *word, uint32_t index);
static void list_reader(const Reader *reader);
static int compare_epochs(const void *a, const void *b);
static int compare_activity(const void *a, const void *b);
static uint32_t skip_none(uint32_t i);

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

/*
 * The draft no longer uses this piece.  It is freed when no reader can see it
 * any more.  A `born` that is too low only keeps it longer; one that is too
 * high would free it under a reader.
 */
void
store_retire(const void *p, size_t size, uint64_t born)
{
	if (p == NULL)
		return;
	Assert(born >= STORE_FIRST_VERSION && born <= published_epoch() + 1);
	if (unlikely(nretired == retired_capacity))
		resize_retired(size_max(2 * nretired, MIN_CAPACITY));
	retired[nretired++] = (Retired) {p, size, born, published_epoch()};
	retired_bytes += size;
}

/* Allocate a piece behind the number of the draft. */
void *
store_alloc_stamped(size_t size)
{
	uint64_t *stamp = store_alloc(STAMP_BYTES + size);

	*stamp = published_epoch() + 1;
	return (uint8_t *) stamp + STAMP_BYTES;
}

/* If the piece has no stamp, the allocator notices when it is freed: PANIC. */
void
store_retire_stamped(const void *p, size_t size)
{
	const uint64_t *stamp;

	if (p == NULL)
		return;
	stamp = (const uint64_t *) ((const uint8_t *) p - STAMP_BYTES);
	store_retire(stamp, STAMP_BYTES + size, *stamp);
}

/*
 * Free retired pieces that no reader can see, at most STORE_RECLAIM_MAX.
 * Returns how many bytes are still retired.
 */
size_t
store_reclaim(void)
{
	/* look at all pin words only if a published version retired something */
	if (nretired > 0 && retired[0].last < published_epoch())
		reclaim_due_bytes = free_unreachable();
	show_stats();
	return retired_bytes;
}

/*
 * Each process has its pin words in a page of its own, so reading those of
 * thousands of connections costs more than a write.  So does examining all that
 * an old reader keeps.  After an expensive pass more bytes gather first, and
 * the cost for each write stays the same.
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
 * Mark the words whose readers must go.  Each call chooses anew, and trusts no
 * earlier mark, because a compromised process can erase one.
 */
bool
store_expire_readers(const StoreReaderLimits *limits, StoreExpiredFn on_expired)
{
	uint32_t nplain; /* readers without credit */
	uint32_t nexpired;
	bool is_any_new = false;

	Assert(limits->up_to_epoch < published_epoch());
	(void) list_readers();
	rank_readers();
	nplain = count_readers_without_credit();
	nexpired = count_readers_to_expire(limits, nplain);
	for (const Reader *r = readers.items; r->word != NULL; r++)
	{
		uint64_t too_old = 0;

		if (r->rank < nexpired)
			too_old = store_previous_epoch();
		else if (r->rank < nplain || !limits->spares_credit)
			too_old = limits->up_to_epoch;
		if (r->epoch > too_old)
			continue;
		/* only once, so that holds which join the word later are spared */
		if (atomic_load(&r->word->too_old_epoch) < r->epoch)
		{
			atomic_store(&r->word->too_old_epoch, too_old);
			is_any_new = true;
		}
		if (r->index != IN_WORKER)
			on_expired(r->index, r->epoch, too_old);
	}
	return is_any_new;
}

uint64_t
store_previous_epoch(void)
{
	return published_epoch() - 1;
}

bool
store_epoch_passed(uint64_t epoch)
{
	(void) list_readers();
	return readers.items[0].epoch > epoch;
}

/* For store_destroy(). */
void
store_forget_retired(void)
{
	free(retired);
	free(readers.items);
	free(keepers.items);
	retired = NULL;
	readers = keepers = (ReaderList) {0};
	nretired = retired_capacity = retired_bytes = reclaim_due_bytes = 0;
}

/* ---- retired pieces ---- */

static uint64_t
published_epoch(void)
{
	return atomic_load_explicit(&store_header->epoch, memory_order_relaxed);
}

/*
 * One pass over the pieces that may have lost their last reader.  Returns the
 * number of retired bytes at which the next pass is due.
 */
static size_t
free_unreachable(void)
{
	const size_t nwords = list_readers();
	const size_t first = first_piece_in_doubt();
	const ReaderList spare = keepers;
	Sweep sweep = {.next = readers.items};
	size_t nkept = first;
	size_t at;
	bool is_complete;

	for (at = first; at < nretired && at - nkept < STORE_RECLAIM_MAX; at++)
	{
		if (sweep_keeps(&sweep, &retired[at]))
		{
			retired[nkept++] = retired[at];
			continue;
		}
		Assert(retired[at].last < published_epoch());
		Assert(retired_bytes >= retired[at].size);
		retired_bytes -= retired[at].size;
		store_free((void *) retired[at].p, retired[at].size);
	}
	is_complete = at == nretired;
	memmove(retired + nkept, retired + at, (nretired - at) * sizeof(*retired));
	nretired -= at - nkept;
	if (retired_capacity > MIN_CAPACITY && nretired < retired_capacity / 4)
		resize_retired(size_max(2 * nretired, MIN_CAPACITY));

	keepers = readers;
	readers = spare;
	if (!is_complete)
	{
		keepers.n = 0;
		return 0;
	}
	return retired_bytes + nwords * DUE_BYTES_PER_WORD +
		   (nkept - first) * DUE_BYTES_PER_KEPT_PIECE;
}

/*
 * The index of the first piece that a pass must examine.  The pieces before it
 * are kept by readers that have not changed since the last pass.  A mistake
 * here could delay a free, but not cause one.
 */
static size_t
first_piece_in_doubt(void)
{
	size_t same = 0;
	size_t first = nretired;

	if (keepers.n == 0)
		return 0;
	while (same + 1 < size_min(keepers.n, readers.n) &&
		   compare_epochs(&keepers.items[same], &readers.items[same]) == 0)
		same++;
	while (first > 0 && retired[first - 1].last >= keepers.items[same].epoch)
		first--;
	return first;
}

/* Does a reader's range overlap this piece?  Call it for pieces in order. */
static bool
sweep_keeps(Sweep *sweep, const Retired *piece)
{
	for (; sweep->next->epoch <= piece->last; sweep->next++)
	{
		if (sweep->next->word == NULL)
			return true;
		if (sweep->next->rank >= sweep->min_rank &&
			sweep->next->newest > sweep->newest)
			sweep->newest = sweep->next->newest;
	}
	return piece->born <= sweep->newest;
}

static void
resize_retired(size_t capacity)
{
	Assert(capacity >= nretired);
	retired = xrealloc(retired, capacity * sizeof(*retired));
	retired_capacity = capacity;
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

/* ---- readers that must go ---- */

/*
 * How many readers must go, in the order of their ranks, to meet the limits on
 * memory?  All of them if that is impossible.  nplain of them have no credit.
 */
static uint32_t
count_readers_to_expire(const StoreReaderLimits *limits, uint32_t nplain)
{
	size_t keep_bytes = limits->keep_bytes;
	uint32_t low = 0;
	uint32_t high = (uint32_t) readers.n - 1;

	if (retired_bytes > keep_bytes)
		keep_bytes += size_min(limits->credit_bytes, bytes_kept(nplain));
	if (retired_bytes <= keep_bytes)
		return 0;
	while (low < high)
	{
		const uint32_t middle = low + (high - low) / 2;

		if (bytes_kept(middle) > keep_bytes)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* These have the lowest ranks. */
static uint32_t
count_readers_without_credit(void)
{
	const int64_t now_ms = clock_monotonic_ms();
	uint32_t n = 0;

	for (const Reader *r = readers.items; r->word != NULL; r++)
		n += r->active_ms <= now_ms;
	return n;
}

/* The bytes that would stay retired without the readers below this rank. */
static size_t
bytes_kept(uint32_t min_rank)
{
	Sweep sweep = {.next = readers.items, .min_rank = min_rank};
	size_t bytes = 0;

	for (size_t i = 0; i < nretired; i++)
		bytes += sweep_keeps(&sweep, &retired[i]) ? retired[i].size : 0;
	return bytes;
}

/* Number the readers, beginning with the one that has been stalled longest. */
static void
rank_readers(void)
{
	const size_t n = readers.n - 1;

	qsort(readers.items, n, sizeof(Reader), compare_activity);
	for (size_t i = 0; i < n; i++)
		readers.items[i].rank = (uint32_t) i;
	qsort(readers.items, n, sizeof(Reader), compare_epochs);
}

/* ---- pin words ---- */

/* Fill `readers` from the pin words, and return how many words were read. */
static uint32_t
list_readers(void)
{
	uint32_t nwords = 0;

	readers.n = 0;
	for (int i = 0; i < STORE_WORDS_PER_PROCESS; i++)
		list_word(&store_worker_words[i], IN_WORKER);
	for (uint32_t i = npin_words == 0 ? 0 : pin_word_next(0); i < npin_words;
		 i = pin_word_next(i + 1), nwords++)
		list_word(pin_word_get(i), i);
	if (readers.n > 1)
		qsort(readers.items, readers.n, sizeof(Reader), compare_epochs);
	list_reader(&(Reader) {.epoch = published_epoch(), .newest = UINT64_MAX});
	return nwords;
}

/*
 * List the reader of a word, unless the readers to come include it.  The epoch
 * must be read before `newest`; see version.c.  Any values are harmless, except
 * to the process that wrote them.
 */
static void
list_word(StorePinWord *word, uint32_t index)
{
	const uint64_t epoch = atomic_load(&word->epoch);
	uint64_t newest;
	int64_t since_ms;
	int64_t active_ms;

	if (epoch == 0 || epoch >= published_epoch())
		return;
	newest = atomic_load(&word->newest);
	since_ms = atomic_load(&word->since_ms);
	active_ms = atomic_load(&word->active_ms);
	list_reader(&(Reader) {
		.epoch = epoch,
		.newest = newest == 0 ? UINT64_MAX : newest,
		.active_ms = active_ms > since_ms ? active_ms : since_ms,
		.word = word,
		.index = index,
	});
}

static void
list_reader(const Reader *reader)
{
	if (unlikely(readers.n == readers.capacity))
	{
		readers.capacity = 2 * readers.n + 16;
		readers.items =
			xrealloc(readers.items, readers.capacity * sizeof(Reader));
	}
	readers.items[readers.n++] = *reader;
}

static int
compare_epochs(const void *a, const void *b)
{
	const Reader *x = a;
	const Reader *y = b;

	if (x->epoch != y->epoch)
		return x->epoch < y->epoch ? -1 : 1;
	return (x->newest > y->newest) - (x->newest < y->newest);
}

static int
compare_activity(const void *a, const void *b)
{
	const Reader *x = a;
	const Reader *y = b;

	if (x->active_ms != y->active_ms)
		return x->active_ms < y->active_ms ? -1 : 1;
	return compare_epochs(a, b);
}

static uint32_t
skip_none(uint32_t i)
{
	return i;
}
