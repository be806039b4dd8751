/*
 * faildelay.c
 *    How long does it take to check the slowest password hash that a user has?
 *
 * Refused logins wait so long (login.c), so that their time does not tell
 * which users exist.  The hashes of users differ in cost: after argon2_memory
 * was changed, with hashes of etcd, or while a user has two passwords
 * (authstore/passwordpair.h).
 *
 * The costliest hash of all users is therefore checked once at the start, at a
 * reload, and every WINDOW_MS while clients log in.  Each login is measured,
 * too.  A hash that takes far longer than all others may have been interrupted
 * by a pause of the host, so it counts only if it is slow a second time.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/authenticator/hashpool.h"
#include "authstore/authstore.h"
#include "authstore/passwordpair.h"
#include "storage/cow/store.h"

/* the slowest hash counts for once or twice this time */
#define WINDOW_MS (10 * 60 * 1000)
/* well below the time for which a backend waits (request/servicecall.c) */
#define MAX_TURN_MS 30000
/* a hash that exceeds the slowest by this much must be confirmed */
#define OUTLIER_MS 1000

/* since window_ms, and in the time before */
static int64_t slowest_ms;
static int64_t slowest_before_ms;
static int64_t window_ms;
static uint32_t nmeasurements; /* that are not done */
static uint64_t measured_cost; /* of the costliest user who was measured */

static int64_t slowest_recent_ms(void);
static uint64_t find_costliest(HashJob *job, bool only_retained);
static uint64_t cost_of(const PasswordPair *pair);
static void set_hashes(HashJob *job, const PasswordPair *pair);
static HashJob *make_job(void);
static void submit(HashJob *job);

void
faildelay_measure(void)
{
	HashJob *job = make_job();

	if (window_ms == 0)
		window_ms = clock_monotonic_ms();
	/* without a hash, it takes as long as one of the present cost */
	submit(make_job());
	measured_cost = find_costliest(job, false);
	submit(job);
}

/*
 * The password may have been changed at another member, so look at the store.
 */
void
faildelay_measure_retained(void)
{
	static uint64_t seen_revision;
	const uint64_t revision = store_pin()->auth_revision;
	HashJob *job;
	uint64_t cost;

	store_unpin();
	if (revision == seen_revision)
		return;
	seen_revision = revision;
	job = make_job();
	cost = find_costliest(job, true);
	if (cost > measured_cost)
	{
		measured_cost = cost;
		submit(job);
	}
	else
		free(job);
}

/*
 * Note how long a hash took, and begin a new window of measurements when one is
 * due.
 */
void
faildelay_note(HashJob *job)
{
	int64_t now_ms = clock_monotonic_ms();
	const bool is_credible =
		job->took_ms <= slowest_recent_ms() + OUTLIER_MS || job->is_repeated;

	if (is_credible && job->took_ms > slowest_ms)
		slowest_ms = job->took_ms;
	if (!is_credible)
	{
		HashJob *again = make_job();

		memcpy(again->phc, job->phc, sizeof(again->phc));
		memcpy(again->earlier_phc, job->earlier_phc,
			   sizeof(again->earlier_phc));
		again->is_repeated = true;
		submit(again);
	}
	if (job->owner == NULL)
	{
		nmeasurements--;
		free(job);
	}
	if (now_ms - window_ms <= WINDOW_MS)
		return;
	slowest_before_ms = slowest_ms;
	slowest_ms = 0;
	window_ms = now_ms;
	faildelay_measure();
}

int64_t
faildelay_refusal_ms(int64_t begun_ms, int64_t queued_ms, int64_t max_rounds)
{
	int64_t slowest = slowest_recent_ms();
	/* a little more, because no two hashes take the same time */
	int64_t round_ms = slowest + slowest / 4 + 1;
	int64_t turn_ms =
		queued_ms + clock_earlier(max_rounds * round_ms, MAX_TURN_MS);

	if (nmeasurements > 0)
		return -1;
	return (begun_ms > turn_ms ? begun_ms : turn_ms) + round_ms;
}

/* The slowest hash of this window and the one before. */
static int64_t
slowest_recent_ms(void)
{
	return slowest_ms > slowest_before_ms ? slowest_ms : slowest_before_ms;
}

/*
 * Copy the hashes of the user whose check costs most into the job; nothing if
 * there is no user.  Returns that cost.
 */
static uint64_t
find_costliest(HashJob *job, bool only_retained)
{
	const StoreVersion *v = store_pin();
	uint64_t most = 0;

	COWTREE_FOREACH (item, &v->users)
	{
		uint8_t text[AUTH_MAX_PHC_BYTES];
		const UserEntry *user = container_of(item, UserEntry, item);
		PasswordPair pair;
		uint64_t cost;

		if (only_retained && user->old_until_s == 0)
			continue;
		pair = passwordpair_split(user_phc(user, text));
		if (pair.until_s <= clock_realtime_ms() / 1000)
			pair.earlier = BYTES_EMPTY;
		cost = cost_of(&pair);
		if (cost <= most)
			continue;
		most = cost;
		set_hashes(job, &pair);
	}
	store_unpin();
	return most;
}

static uint64_t
cost_of(const PasswordPair *pair)
{
	return password_cost(pair->current) + password_cost(pair->earlier);
}

static void
set_hashes(HashJob *job, const PasswordPair *pair)
{
	memset(job->phc, 0, sizeof(job->phc));
	memset(job->earlier_phc, 0, sizeof(job->earlier_phc));
	if (pair->current.len > 0)
		memcpy(job->phc, pair->current.data, pair->current.len);
	if (pair->earlier.len > 0)
		memcpy(job->earlier_phc, pair->earlier.data, pair->earlier.len);
}

/*
 * No backend waits for this job, so it has no owner.  No user has its password.
 */
static HashJob *
make_job(void)
{
	HashJob *job = xcalloc(1, sizeof(*job));

	job->kind = HASH_JOB_VERIFY;
	job->password_len = 1;
	return job;
}

static void
submit(HashJob *job)
{
	nmeasurements++;
	hashpool_submit(job);
}
