/*
 * hashpool.c
 *    The threads of the authenticator that compute password hashes.
 *
 *  main thread             hashing threads
 *  hashpool_submit() --> waiting --> argon2 --> done
 *  hashpool_collect() <------ eventfd <----------'
 *
 * There are two lanes of threads.  Those of the fast lane keep the priority
 * with which the server was started, so a login does not wait behind busy
 * backends.  Anybody can ask for a login, so a token bucket limits the time in
 * that lane.  A flood goes to the other lane, which has the priority of the
 * backends.
 *
 * A VERIFY for an unknown user, or for one without a password, has no hash to
 * compare with.  The thread then compares with a hash of the same cost that no
 * password matches, so that the check takes as long as for a wrong password.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <signal.h>

/* lib and utils */
#include "lib/thread.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"
#include "utils/priority.h"

/* this layer and below */
#include "authn/authenticator/hashpool.h"
#include "storage/ipc/control.h"
#include "storage/ipc/wakeup.h"

/* the fast lane gets a fifth of the time of one thread, and may save up 2 s */
#define FAST_TIME_PART 5
#define FAST_BURST_MS 2000
/* a hash that spans a pause of the host closes that lane at most this long */
#define FAST_MAX_DEBT_MS 10000

typedef STAILQ_HEAD(JobQueue, HashJob) JobQueue;

typedef struct Lane
{
	JobQueue waiting; /* protected by lock */
	pthread_cond_t has_waiting;
} Lane;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static JobQueue done = STAILQ_HEAD_INITIALIZER(done); /* protected by lock */
static Lane fast = {STAILQ_HEAD_INITIALIZER(fast.waiting),
					PTHREAD_COND_INITIALIZER};
static Lane normal = {STAILQ_HEAD_INITIALIZER(normal.waiting),
					  PTHREAD_COND_INITIALIZER};

/* when the bucket of the fast lane is full again; main thread only */
static int64_t fast_full_ms;

/* jobs that were submitted and not yet collected; main thread only */
static int64_t count;

/* of new jobs; main thread only */
static PasswordCost cost;

static void *run_fast_lane(void *unused);
static void *run_normal_lane(void *unused);
static void run_jobs(Lane *lane) NORETURN;
static HashJob *take_waiting(Lane *lane);
static void put_done(HashJob *job);
static void run_job(HashJob *job);
static void make_hash(HashJob *job);
static void verify_hash(HashJob *job);
static PasswordResult check_unmatchable(const HashJob *job);

void
hashpool_start(uint32_t nthreads)
{
	sigset_t all;
	sigset_t before;

	Assert(nthreads > 0 && cost.parallelism > 0);
	/* threads inherit the mask: signals are the main thread's */
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	for (uint32_t i = 0; i < nthreads; i++)
	{
		pthread_detach(thread_start(run_fast_lane, "a hashing thread"));
		pthread_detach(thread_start(run_normal_lane, "a hashing thread"));
	}
	pthread_sigmask(SIG_SETMASK, &before, NULL);
}

void
hashpool_set_cost(const PasswordCost *new_cost)
{
	cost = *new_cost;
}

void
hashpool_submit(HashJob *job)
{
	Lane *lane;

	Assert(job->password_len <= sizeof(job->password));
	job->error = ERR_NONE;
	job->matches = false;
	job->new_phc[0] = '\0';
	job->cost = cost;
	job->is_fast =
		fast_full_ms - clock_monotonic_ms() < FAST_BURST_MS * FAST_TIME_PART;
	lane = job->is_fast ? &fast : &normal;
	count++;
	pthread_mutex_lock(&lock);
	STAILQ_INSERT_TAIL(&lane->waiting, job, link);
	pthread_mutex_unlock(&lock);
	pthread_cond_signal(&lane->has_waiting);
}

HashJob *
hashpool_collect(void)
{
	HashJob *job;

	pthread_mutex_lock(&lock);
	job = STAILQ_FIRST(&done);
	if (job != NULL)
		STAILQ_REMOVE_HEAD(&done, link);
	pthread_mutex_unlock(&lock);
	Assert(job == NULL || count > 0);
	count -= job != NULL;
	if (job != NULL && job->is_fast)
		fast_full_ms = clock_earlier(
			(fast_full_ms > job->begun_ms ? fast_full_ms : job->begun_ms) +
				job->took_ms * FAST_TIME_PART,
			clock_monotonic_ms() + FAST_BURST_MS * FAST_TIME_PART +
				FAST_MAX_DEBT_MS);
	return job;
}

int64_t
hashpool_count(void)
{
	return count;
}

/* ---- Thread: hashing ---- */

static void *
run_fast_lane(void *unused)
{
	(void) pthread_setname_np(pthread_self(), "clav hash fast");
	run_jobs(&fast);
}

static void *
run_normal_lane(void *unused)
{
	(void) pthread_setname_np(pthread_self(), "clav hash");
	priority_lower(0);
	run_jobs(&normal);
}

static void
run_jobs(Lane *lane)
{
	for (;;)
	{
		HashJob *job = take_waiting(lane);

		(void) INJECTION_POINT("hash-taken");
		run_job(job);
		put_done(job);
	}
}

/* Thread: hashing.  Sleep until there is a job, and take the oldest. */
static HashJob *
take_waiting(Lane *lane)
{
	HashJob *job;

	pthread_mutex_lock(&lock);
	while (STAILQ_EMPTY(&lane->waiting))
		pthread_cond_wait(&lane->has_waiting, &lock);
	job = STAILQ_FIRST(&lane->waiting);
	STAILQ_REMOVE_HEAD(&lane->waiting, link);
	pthread_mutex_unlock(&lock);
	return job;
}

static void
put_done(HashJob *job)
{
	pthread_mutex_lock(&lock);
	STAILQ_INSERT_TAIL(&done, job, link);
	pthread_mutex_unlock(&lock);
	wakeup_send(control_own_slot());
}

/* Thread: hashing.  Make or verify a hash, time it, and wipe the password. */
static void
run_job(HashJob *job)
{
	job->begun_ms = clock_monotonic_ms();
	if (job->kind == HASH_JOB_MAKE)
		make_hash(job);
	else
		verify_hash(job);
	if (job->error != ERR_NONE)
		elog_write(
			LOG_LEVEL_ERROR, NULL,
			"Lower argon2_memory or auth_hash_slots if the server is low on memory.",
			"a password hash could not be computed");
	secret_wipe(job->password, job->password_len);
	job->took_ms = clock_monotonic_ms() - job->begun_ms;
}

static void
make_hash(HashJob *job)
{
	if (!password_hash(bytes_make(job->password, job->password_len), &job->cost,
					   job->phc))
		job->error = ERR_INTERNAL;
}

/*
 * Compare the job's password with the current hash, then with the earlier one.
 * If the current hash matches and is outdated, make its replacement.  A missing
 * or malformed hash costs a computation too, so that the time does not reveal
 * it.
 */
static void
verify_hash(HashJob *job)
{
	Bytes password = bytes_make(job->password, job->password_len);
	size_t phc_len = strnlen(job->phc, sizeof(job->phc));
	PasswordResult result =
		password_check(password, bytes_make(job->phc, phc_len));
	bool is_malformed = result == PASSWORD_MALFORMED;

	if (is_malformed)
	{
		result = check_unmatchable(job);
		if (phc_len > 0)
			elog_warning("the stored password hash of a user is malformed");
	}
	if (result == PASSWORD_MISMATCH && job->earlier_phc[0] != '\0')
	{
		result = password_check(password, bytes_from_cstr(job->earlier_phc));
		job->matches = job->matches_earlier = result == PASSWORD_MATCHES;
		return;
	}
	job->matches = result == PASSWORD_MATCHES && !is_malformed;
	if (job->matches &&
		password_is_outdated(bytes_make(job->phc, phc_len), &job->cost))
		(void) password_hash(password, &job->cost, job->new_phc);
	if (result != PASSWORD_MATCHES && result != PASSWORD_MISMATCH)
		job->error = ERR_INTERNAL;
}

/*
 * Takes as long as checking a wrong password, and never returns
 * PASSWORD_MATCHES.
 */
static PasswordResult
check_unmatchable(const HashJob *job)
{
	char unmatchable[PASSWORD_PHC_BYTES];

	if (!password_make_unmatchable(&job->cost, unmatchable))
		return PASSWORD_NOT_COMPUTED;
	return password_check(bytes_make(job->password, job->password_len),
						  bytes_from_cstr(unmatchable));
}
