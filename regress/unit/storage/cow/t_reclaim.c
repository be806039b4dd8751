/*
 * t_reclaim.c
 *    A piece stays exactly as long as a reader's version contains it.
 *
 * Generated histories are compared with a model that knows the versions of
 * every piece and of every reader.  The narrow windows of a pin are widened
 * with injection points.
 */
/* build: also tsan */
#include "server.h"

/* system */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/injection.h"

/* this layer and below */
#include "storage/cow/store.h"
#include "storage/cow/store_private.h"

#define NPIECES 400
#define NREADERS 12
#define PIECE_BYTES 1000
#define STAMPED_BYTES (PIECE_BYTES + 16)
#define NWORDS (STORE_WORDS_PER_PROCESS + NREADERS)
#define ALIVE UINT64_MAX

typedef struct Piece
{
	uint64_t *p; /* NULL: the entry is unused */
	uint64_t born;
	uint64_t last; /* or ALIVE */
} Piece;

/* those of this process, and then one for each of NREADERS other ones */
static StorePinWord words[NWORDS];
static StorePinWord *const others = &words[STORE_WORDS_PER_PROCESS];
static Piece pieces[NPIECES];
static uint64_t rng;

/* the words that store_expire_readers() has reported */
static uint32_t reported[NWORDS];
static uint32_t nreported;

/* runs when the writer has read the pin word of this process */
static void (*after_pin_word)(void);

static StorePinWord *
get_word(uint32_t i)
{
	if (i == 1 && after_pin_word != NULL)
		after_pin_word();
	return &words[i];
}

static int
setup(void **state)
{
	memset(words, 0, sizeof(words));
	memset(pieces, 0, sizeof(pieces));
	after_pin_word = NULL;
	store_use_populate_thread(false);
	assert_true(store_create(64 * 1024 * 1024));
	store_attach_writer();
	store_set_pin_words(get_word, NWORDS);
	store_set_own_pin_word(&words[0]);
	store_set_own_hold_words(&words[1]);
	/* the first version lies in the header, and is never retired */
	store_publish();
	return 0;
}

static int
teardown(void **state)
{
	store_destroy();
	return 0;
}

static uint32_t
rnd(uint32_t below)
{
	rng = rng * UINT64_C(6364136223846793005) + 1442695040888963407;
	return (uint32_t) (rng >> 33) % below;
}

static uint64_t
published(void)
{
	return store_draft()->number - 1;
}

/* ---- the model ---- */

/* Make a piece that shows its own birth, or retire one. */
static void
change_piece(Piece *piece)
{
	if (piece->p == NULL)
	{
		*piece = (Piece) {store_alloc_stamped(PIECE_BYTES),
						  store_draft()->number, ALIVE};
		*piece->p = piece->born;
	}
	else if (piece->last == ALIVE && piece->born <= published())
	{
		store_retire_stamped(piece->p, PIECE_BYTES);
		piece->last = published();
	}
}

static bool
contains(const uint64_t *versions, size_t n, uint64_t born, uint64_t last)
{
	for (size_t i = 0; i < n; i++)
	{
		if (born <= versions[i] && versions[i] <= last)
			return true;
	}
	return last >= published();
}

/* The retired bytes that readers of these versions need.  0 is no version. */
static size_t
bytes_needed(const uint64_t *versions, size_t n)
{
	size_t bytes = 0;

	for (const Piece *piece = pieces; piece < pieces + NPIECES; piece++)
	{
		if (piece->p != NULL && piece->last != ALIVE &&
			contains(versions, n, piece->born, piece->last))
			bytes += STAMPED_BYTES;
	}
	for (size_t i = 0; i < n; i++)
	{
		if (versions[i] != 0 &&
			!contains(versions, i, versions[i], versions[i]))
			bytes += sizeof(StoreVersion);
	}
	return bytes;
}

/* After store_reclaim(): what is needed is intact.  Forget the rest. */
static void
check_pieces(const uint64_t *versions, size_t n)
{
	for (Piece *piece = pieces; piece < pieces + NPIECES; piece++)
	{
		if (piece->p != NULL && contains(versions, n, piece->born, piece->last))
			assert_int_equal(*piece->p, piece->born);
		else
			piece->p = NULL;
	}
}

/* Another process pins the published version. */
static uint64_t
pin_as(StorePinWord *word)
{
	uint64_t number;

	store_set_own_pin_word(word);
	number = store_pin()->number;
	store_set_own_pin_word(&words[0]);
	return number;
}

static void
write_some(void)
{
	for (uint32_t n = rnd(30); n > 0; n--)
		change_piece(&pieces[rnd(NPIECES)]);
	store_publish();
}

/*
 * Pins of other processes, and holds of both kinds, begin and end in any order.
 * With no more holds than words, not a byte too many may stay.
 */
static void
run_history(uint32_t nholds)
{
	StoreHold holds[2][2 * STORE_HOLD_WORDS] = {0};
	uint64_t versions[NREADERS + 2 * lengthof(holds[0])] = {0};

	for (int step = 0; step < 20000; step++)
	{
		const uint32_t what = rnd(100);
		/* the readers with low numbers last much longer */
		const uint32_t i = NREADERS - 1 - rnd(rnd(NREADERS) + 1);
		const uint32_t kind = rnd(2);
		const uint32_t h = nholds - 1 - rnd(rnd(rnd(nholds) + 1) + 1);
		StoreHold *hold = &holds[kind][h];
		uint64_t *held = &versions[NREADERS + 2 * h + kind];

		if (what < 25)
			change_piece(&pieces[rnd(NPIECES)]);
		else if (what < 50)
			write_some();
		else if (what < 60 && versions[i] == 0)
			versions[i] = pin_as(&others[i]);
		else if (what < 60)
			atomic_store(&others[i].epoch, versions[i] = 0);
		else if (what < 70 && *held == 0)
			*held = (kind ? store_hold_in_worker : store_hold)(hold)->number;
		else if (what < 70)
		{
			assert_int_equal(hold->version->number, *held);
			(kind ? store_release_in_worker : store_release)(hold);
			*held = 0;
		}
		else
		{
			const size_t needed = bytes_needed(versions, lengthof(versions));

			assert_in_range(store_reclaim(), needed,
							nholds <= STORE_HOLD_WORDS ? needed : SIZE_MAX);
			check_pieces(versions, lengthof(versions));
		}
	}
	for (uint32_t h = 0; h < nholds; h++)
	{
		store_release(&holds[0][h]);
		store_release_in_worker(&holds[1][h]);
	}
	memset(words, 0, sizeof(words));
	store_publish();
	assert_int_equal(store_reclaim(), 0);
	check_pieces(NULL, 0);
	assert_null(store_check());
}

static void
readers_keep_exactly_their_versions(void **state)
{
	for (uint64_t seed = 1; seed <= 3; seed++)
	{
		rng = seed;
		run_history(STORE_HOLD_WORDS);
	}
}

static void
holds_that_share_words_stay_whole(void **state)
{
	for (uint64_t seed = 1; seed <= 3; seed++)
	{
		rng = seed;
		run_history(2 * STORE_HOLD_WORDS);
	}
}

/* However many holds come and go beside it, a backup keeps its own word. */
static void
a_hold_with_credit_is_not_joined(void **state)
{
	StoreHold holds[3 * STORE_HOLD_WORDS] = {0};
	StoreHold *backup = &holds[STORE_HOLD_WORDS - 1];

	for (StoreHold *hold = holds; hold < holds + lengthof(holds); hold++)
	{
		(void) store_hold(hold);
		if (hold == backup)
			store_hold_note_progress(backup, 600000);
		else
			assert_ptr_not_equal(hold->word, backup->word);
		store_publish();
	}
	/* nor is the oldest one joined, whose range would become the widest */
	for (StoreHold *hold = holds + 1; hold < holds + lengthof(holds); hold++)
		assert_ptr_not_equal(hold->word, holds[0].word);
}

/* A pass that had to examine much is not repeated after the next write. */
static void
expensive_passes_are_rare(void **state)
{
	StoreHold hold = {0};
	size_t kept;

	(void) store_hold(&hold);
	for (int i = 0; i < 50000; i++)
		store_retire(store_alloc(16), 16, STORE_FIRST_VERSION);
	store_publish();
	kept = store_reclaim();
	for (size_t i = 1; i <= 100; i++)
	{
		store_publish();
		assert_int_equal(store_reclaim_if_due(),
						 kept + i * sizeof(StoreVersion));
	}
	/* but now the hold has not changed, so its pieces are skipped */
	assert_int_equal(store_reclaim(), kept);
	for (int i = 0; i < 100; i++)
	{
		store_publish();
		assert_true(store_reclaim_if_due() < kept + 20 * sizeof(StoreVersion));
	}
}

/* The pieces that a pass has left for the next one are not forgotten. */
static void
an_incomplete_pass_is_continued(void **state)
{
	for (int i = 0; i < 2 * STORE_RECLAIM_MAX; i++)
		store_retire(store_alloc(16), 16, STORE_FIRST_VERSION);
	store_publish();
	assert_true(store_reclaim() > 0);
	assert_int_equal(store_reclaim_if_due(), sizeof(StoreVersion));
	assert_int_equal(store_reclaim_if_due(), 0);
}

/* ---- readers that must go ---- */

static void
on_expired(uint32_t word, uint64_t epoch, uint64_t too_old)
{
	assert_int_equal(epoch, atomic_load(&words[word].epoch));
	assert_in_range(too_old, epoch, published() - 1);
	if (nreported > 0)
		assert_true(epoch >=
					atomic_load(&words[reported[nreported - 1]].epoch));
	reported[nreported++] = word;
}

static bool
is_told(const StorePinWord *word)
{
	return atomic_load(&word->epoch) <= atomic_load(&word->too_old_epoch);
}

/*
 * As few readers as necessary are told, those that are stalled longest.  The
 * first few have credit.
 */
static void
stalled_readers_go_first(void **state)
{
	rng = 7;
	for (int round = 0; round < 300; round++)
	{
		uint64_t versions[NREADERS] = {0}; /* the longest stalled is last */
		size_t nstaying = NREADERS;
		uint32_t ntold = 0;
		const uint32_t ncredited = rnd(4);
		StoreReaderLimits limits = {0};
		size_t limit;

		for (uint32_t n = 0; n < NREADERS; n++)
		{
			uint32_t i = rnd(NREADERS);

			while (versions[i] != 0)
				i = (i + 1) % NREADERS;
			versions[i] = pin_as(&others[i]);
			atomic_store(&others[i].since_ms, 0);
			atomic_store(&others[i].active_ms,
						 (i < ncredited ? INT64_MAX : NREADERS) - i);
			for (uint32_t k = rnd(4); k > 0; k--)
				write_some();
		}
		limits.keep_bytes = rnd((uint32_t) store_reclaim() + 1);
		limits.credit_bytes = rnd((uint32_t) store_reclaim() / 2 + 1);
		check_pieces(versions, NREADERS);
		limit = limits.keep_bytes + size_min(limits.credit_bytes,
											 bytes_needed(versions, ncredited));
		while (nstaying > 0 && bytes_needed(versions, nstaying) > limit)
			nstaying--;
		for (size_t i = nstaying; i < NREADERS; i++)
			ntold += versions[i] < published();

		/* they are reported again, but are no longer new */
		for (int call = 0; call < 2; call++)
		{
			nreported = 0;
			assert_int_equal(store_expire_readers(&limits, on_expired),
							 call == 0 && ntold > 0);
			assert_int_equal(nreported, ntold);
		}
		for (size_t i = 0; i < NREADERS; i++)
			assert_int_equal(is_told(&others[i]),
							 i >= nstaying && versions[i] < published());
		memset(words, 0, sizeof(words));
	}
}

/* A compaction needs the old readers gone.  Those with credit may be spared. */
static void
old_readers_go_for_a_compaction(void **state)
{
	StoreHold old = {0};
	StoreHold in_worker = {0};
	StoreHold newer = {0};
	uint64_t epoch;

	epoch = store_hold(&old)->number;
	store_hold_note_progress(&old, 600000);
	(void) store_hold_in_worker(&in_worker);
	store_publish();
	(void) store_hold(&newer);
	store_publish();
	assert_false(store_reads_too_old());
	nreported = 0;
	assert_true(
		store_expire_readers(&(StoreReaderLimits) {.keep_bytes = SIZE_MAX,
												   .up_to_epoch = epoch,
												   .spares_credit = true},
							 on_expired));
	assert_true(store_hold_is_too_old(&in_worker) && nreported == 0);
	assert_true(store_expire_readers(
		&(StoreReaderLimits) {.keep_bytes = SIZE_MAX, .up_to_epoch = epoch},
		on_expired));
	assert_int_equal(nreported, 1);
	assert_true(store_hold_is_too_old(&old) && store_reads_too_old());
	assert_true(store_hold_is_too_old(&in_worker));
	assert_false(store_hold_is_too_old(&newer));

	/* the mark that stays in the word does not concern the next hold */
	store_release(&old);
	(void) store_hold(&old);
	assert_false(store_hold_is_too_old(&old) || store_reads_too_old());
}

/* ---- the narrow windows ---- */

static StoreHold handed_over;

static void
hand_over(void)
{
	after_pin_word = NULL;
	(void) store_hold(&handed_over);
	store_unpin();
}

/* A pin becomes a hold while the writer is between the two words. */
static void
a_version_is_always_in_one_word(void **state)
{
	const uint64_t number = store_pin()->number;

	store_publish();
	after_pin_word = hand_over;
	assert_int_equal(store_reclaim(), sizeof(StoreVersion));
	assert_int_equal(store_reclaim(), sizeof(StoreVersion));
	assert_int_equal(handed_over.version->number, number);
}

#ifdef USE_INJECTION
static void *
hold_in_thread(void *hold)
{
	return (void *) store_hold(hold);
}

static void *
hold_in_worker_thread(void *hold)
{
	return (void *) store_hold_in_worker(hold);
}

/* Make a thread wait at this point until the file is removed. */
static void
arm(char *setting, size_t size, const char *point, char *path)
{
	const size_t len = strlen(setting);

	assert_int_equal(close(mkstemp(path)), 0);
	snprintf(setting + len, size - len, "%s%s?%s=hold", len > 0 ? "," : "",
			 point, path);
}

/* Publish versions that each have a piece of their own, and free the rest. */
static void
write_versions(void)
{
	for (int i = 0; i < 3; i++)
	{
		pieces[1] = pieces[0];
		pieces[0].p = NULL;
		change_piece(&pieces[0]);
		if (pieces[1].p != NULL)
			change_piece(&pieces[1]);
		store_publish();
		(void) store_reclaim();
	}
}

/*
 * The reader stops twice while the writer continues: when it has read the
 * epoch, and when it has shown the epoch but has no version.  Its word still
 * has the bounds of an earlier pin.
 */
static void
overtake(void *(*begin)(void *hold), const StorePinWord *word)
{
	char read_path[] = "/tmp/t_reclaim.XXXXXX";
	char shown_path[] = "/tmp/t_reclaim.XXXXXX";
	char setting[200] = "";
	StoreHold earlier = {0};
	StoreHold hold = {0};
	const uint64_t epoch = ((const StoreVersion *) begin(&earlier))->number;
	pthread_t reader;
	Piece own;

	(begin == hold_in_thread ? store_release :
							   store_release_in_worker)(&earlier);
	arm(setting, sizeof(setting), "store-epoch-read", read_path);
	arm(setting, sizeof(setting), "store-epoch-shown", shown_path);
	setenv("CLAVIGER_INJECT", setting, 1);
	injection_reload();
	alarm(120);
	assert_int_equal(pthread_create(&reader, NULL, begin, &hold), 0);
	while (atomic_load(&word->newest) != 0)
		usleep(1000);
	write_versions();
	assert_int_equal(store_reclaim(), 0);

	unlink(read_path);
	while (atomic_load(&word->epoch) != epoch)
		usleep(1000);
	/* it may load any later version, so all of them must stay */
	write_versions();
	assert_int_equal(store_reclaim(),
					 3 * (STAMPED_BYTES + sizeof(StoreVersion)));

	unlink(shown_path);
	pthread_join(reader, NULL);
	alarm(0);
	unsetenv("CLAVIGER_INJECT");
	injection_reload();
	assert_int_equal(atomic_load(&word->newest), hold.version->number);
	own = pieces[0];
	write_versions();
	assert_int_equal(hold.version->number, own.born);
	assert_int_equal(*own.p, own.born);
	assert_int_equal(store_reclaim(), STAMPED_BYTES + sizeof(StoreVersion));
}

static void
a_reader_is_overtaken(void **state)
{
	overtake(hold_in_thread, &words[0]);
}

static void
a_reader_in_the_worker_is_overtaken(void **state)
{
	overtake(hold_in_worker_thread, &store_worker_words[0]);
}
#endif

int
main(void)
{
#define T(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
	const struct CMUnitTest tests[] = {
		T(readers_keep_exactly_their_versions),
		T(holds_that_share_words_stay_whole),
		T(a_hold_with_credit_is_not_joined),
		T(expensive_passes_are_rare),
		T(an_incomplete_pass_is_continued),
		T(stalled_readers_go_first),
		T(old_readers_go_for_a_compaction),
		T(a_version_is_always_in_one_word),
#ifdef USE_INJECTION
		T(a_reader_is_overtaken),
		T(a_reader_in_the_worker_is_overtaken),
#endif
	};
#undef T

	return cmocka_run_group_tests(tests, NULL, NULL);
}
