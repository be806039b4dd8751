/*
 * hashthread.c
 *    The thread that hashes this member's state for a corruption check.
 *
 * The apply thread holds the version of a LOGOP_CORRUPT_CHECK entry and goes
 * on.  A newer version replaces one that waits or is being hashed, because the
 * other members have moved on to it too.  The thread starts with the first
 * check, so a single member never has it.
 *
 * While a version is held, no retired memory is freed.  So the thread runs only
 * a little below the backends, and gives up when the version is marked as too
 * old.
 */
#include "server.h"

/* system */
#include <pthread.h>

/* lib and utils */
#include "lib/thread.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"
#include "utils/priority.h"

/* this layer and below */
#include "raftworker/corrupt/corrupt_check.h"
#include "raftworker/worker_internal.h"
#include "storage/ipc/raftstatus.h"

/* hash thread only */
static const StoreHold *hashed;

/* apply thread only, until it has stopped */
static pthread_t thread;
static bool is_started;

/* protected by lock */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t has_work = PTHREAD_COND_INITIALIZER;
static StoreHold *waiting; /* heap; NULL: none */
static bool is_stopping;
static Round result;
static int64_t result_took_ms;

/* written under lock; consensus looks at them without it */
static _Atomic bool has_result;
static _Atomic bool is_busy;

static void *hashthread_main(void *arg);
static StoreHold *next_version(void);
static void hash_version(const StoreVersion *v);
static void begin_round(Round *round, const StoreVersion *v);
static bool may_go_on(void);
static void drop(StoreHold *hold);

/*
 * Hold the current version for the hash thread, which starts at the first call.
 * A version that still waits is dropped.
 */
void
hashthread_submit(void)
{
	StoreHold *hold = xcalloc(1, sizeof(*hold));
	StoreHold *replaced;

	if (!is_started)
		thread = thread_start(hashthread_main, "the hash thread");
	is_started = true;
	(void) store_hold_in_worker(hold);
	pthread_mutex_lock(&lock);
	replaced = waiting;
	waiting = hold;
	atomic_store(&is_busy, true);
	pthread_mutex_unlock(&lock);
	pthread_cond_signal(&has_work);
	drop(replaced);
}

bool
hashthread_take(Round *round, int64_t *took_ms)
{
	if (likely(!atomic_load(&has_result)))
		return false;
	pthread_mutex_lock(&lock);
	*round = result;
	*took_ms = result_took_ms;
	atomic_store(&has_result, false);
	pthread_mutex_unlock(&lock);
	return true;
}

/* True from hashthread_submit() until the round is taken or given up. */
bool
hashthread_is_busy(void)
{
	return atomic_load(&is_busy) || atomic_load(&has_result);
}

void
hashthread_stop(void)
{
	if (!is_started)
		return;
	pthread_mutex_lock(&lock);
	is_stopping = true;
	pthread_mutex_unlock(&lock);
	pthread_cond_signal(&has_work);
	pthread_join(thread, NULL);
}

static void *
hashthread_main(void *arg)
{
	StoreHold *hold;

	(void) pthread_setname_np(pthread_self(), "clav hash");
	/* a hash takes seconds, and must not come before the clients */
	priority_lower(0);
	while ((hold = next_version()) != NULL)
	{
		hashed = hold;
		hash_version(hold->version);
		drop(hold);
	}
	return NULL;
}

/* Wait for a version.  NULL: the thread is to stop. */
static StoreHold *
next_version(void)
{
	StoreHold *hold;

	pthread_mutex_lock(&lock);
	atomic_store(&is_busy, waiting != NULL);
	while (waiting == NULL && !is_stopping)
		pthread_cond_wait(&has_work, &lock);
	hold = waiting;
	waiting = NULL;
	pthread_mutex_unlock(&lock);
	return hold;
}

/*
 * Hash a version, and wake the consensus thread for the result.  Thread: hash.
 */
static void
hash_version(const StoreVersion *v)
{
	int64_t begun_ms = clock_monotonic_ms();
	Digest digest;
	Round round;

	(void) INJECTION_POINT("corrupt-check-before-hash");
	if (!digest_compute(v, may_go_on, &digest))
		return;
	begin_round(&round, v);
	/* a member that has just joined may not be in this configuration yet */
	if (!round_report(&round, atomic_load(&raftstatus_get()->member_id),
					  &digest))
		return;
	pthread_mutex_lock(&lock);
	result = round;
	result_took_ms = clock_monotonic_ms() - begun_ms;
	atomic_store(&has_result, true);
	pthread_mutex_unlock(&lock);
	consensus_wake();
}

/*
 * All members count the same voters: those of raft at the index of the check.
 */
static void
begin_round(Round *round, const StoreVersion *v)
{
	EngineMember members[ENGINE_MAX_MEMBERS];
	uint32_t n = engine_configuration_decode(v->configuration, members,
											 lengthof(members));

	round_begin(round, v->applied_index, clock_realtime_ms());
	for (uint32_t i = 0; i < n; i++)
		round_add_member(round, members[i].id, members[i].role == MEMBER_VOTER);
}

/*
 * Hashing ends early at a stop, for a newer version, or if the held version
 * keeps too much memory.
 */
static bool
may_go_on(void)
{
	bool is_wanted;

	if (store_hold_is_too_old(hashed))
	{
		elog_warning(
			"skipping a corruption check on this member: its version of the store holds memory that the server needs");
		return false;
	}
	store_hold_note_progress(hashed, 0);
	pthread_mutex_lock(&lock);
	is_wanted = waiting == NULL && !is_stopping;
	pthread_mutex_unlock(&lock);
	return is_wanted;
}

static void
drop(StoreHold *hold)
{
	if (hold == NULL)
		return;
	store_release_in_worker(hold);
	free(hold);
}
