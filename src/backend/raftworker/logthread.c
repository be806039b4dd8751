/*
 * logthread.c
 *    The thread that writes the log: one write and one sync for all entries
 *    that have queued up since the last one.
 *
 * The log has its own thread because a sync may take long, and the consensus
 * thread must send its heartbeats in time.  While one sync runs, the next batch
 * gathers, so batches grow under load.  A sole member sends no heartbeats, so
 * its consensus thread may write the batch inline (see consensus.c).
 *
 * An error is a PANIC: after a failed write or sync it is unknown what is on
 * disk, and earlier entries may have been lost as well.  Only a process that
 * has read the log again may respond to clients.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <time.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/thread.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "raftworker/health/diskspace.h"
#include "raftworker/worker_internal.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/tables/persist.h"

/* after so long without work the thread prepares a spare segment */
#define IDLE_MS 50
/*
 * Under load the thread prepares 1 MB of a spare segment each time that it has
 * written so many bytes.  These are small delays; without a spare, the next
 * batch would have to wait until a whole segment is written.
 */
#define BUSY_STEP_BYTES (512 * 1024)
/* a batch of this size takes several times as long as a change of extents */
#define BULK_BATCH_BYTES (128 * 1024)
/* a batch waits for so many segments to be trimmed, with one sync for each */
#define TRIM_STEP_SEGMENTS 4

typedef struct EntryQueue
{
	RaftEntry **entries;
	uint32_t n;
	uint32_t cap;
	uint64_t bytes;
} EntryQueue;

static pthread_t thread;

/* protected by lock */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t has_work = PTHREAD_COND_INITIALIZER;
static EntryQueue queued;
static uint64_t trim_to;   /* 0: nothing to trim */
static uint64_t persisted; /* serial; 0: nothing new */
static LogRead *wanted_read;
static bool is_stopping;
static _Atomic bool must_shrink; /* do_work() resets it without the lock */

/* atomic: written with role_lock */
static _Atomic bool has_spare;
static _Atomic uint64_t first_affordable;

/* protected by role_lock, whose holder acts as the log thread; before `lock` */
static pthread_mutex_t role_lock = PTHREAD_MUTEX_INITIALIZER;
static RaftLog *raft_log;
static EntryQueue writing;
static LogEntry *batch;
static uint32_t batch_cap;
static bool spare_is_missing;	  /* the disk is full; a warning was given */
static uint64_t unprepared_bytes; /* written since the last step to a spare */

static void *logthread_main(void *arg);
static bool wait_for_work(bool *is_idle);
static void do_work(bool is_idle);
static void take_work(uint64_t *trim, LogRead **read);
static bool has_no_work(void);
static void write_batch(void);
static void trim_step(uint64_t first_kept);
static void read_entries(LogRead *read);
static void add_read_entry(void *arg, const LogEntry *entry);
static void prepare_spare(bool is_bulk);
static void queue_add(EntryQueue *queue, RaftEntry *const *entries, uint32_t n);

/* The log is the thread's until logthread_stop(). */
void
logthread_start(RaftLog *log)
{
	raft_log = log;
	thread = thread_start(logthread_main, "the log thread");
}

bool
logthread_append(RaftEntry *const *entries, uint32_t n, bool may_inline)
{
	bool had_spare;

	Assert(n > 0);
	pthread_mutex_lock(&lock);
	queue_add(&queued, entries, n);
	pthread_mutex_unlock(&lock);
	(void) INJECTION_POINT("logthread-queued");
	if (!may_inline || pthread_mutex_trylock(&role_lock) != 0)
	{
		/* without the lock, or the thread would wake only to wait for it */
		pthread_cond_signal(&has_work);
		return false;
	}
	had_spare = has_spare;
	do_work(false);
	pthread_mutex_unlock(&role_lock);
	if (had_spare)
	{
		/* the log thread sleeps without a timeout, and has to look again */
		pthread_mutex_lock(&lock);
		pthread_cond_signal(&has_work);
		pthread_mutex_unlock(&lock);
	}
	return true;
}

void
logthread_trim(uint64_t first_kept)
{
	Assert(first_kept > 0);
	pthread_mutex_lock(&lock);
	if (first_kept > trim_to)
		trim_to = first_kept;
	pthread_cond_signal(&has_work);
	pthread_mutex_unlock(&lock);
}

/*
 * Only a checkpoint trims the log.  The log thread requests it, because
 * first_affordable must be up to date when the checkpoint ends.
 */
void
logthread_shrink(void)
{
	pthread_mutex_lock(&lock);
	must_shrink = true;
	pthread_cond_signal(&has_work);
	pthread_mutex_unlock(&lock);
}

uint64_t
logthread_first_affordable(void)
{
	return first_affordable;
}

void
logthread_read(LogRead *read)
{
	atomic_store(&read->is_done, false);
	pthread_mutex_lock(&lock);
	Assert(wanted_read == NULL);
	wanted_read = read;
	pthread_mutex_unlock(&lock);
	pthread_cond_signal(&has_work);
}

uint64_t
logthread_queued_bytes(void)
{
	uint64_t bytes;

	pthread_mutex_lock(&lock);
	bytes = queued.bytes;
	pthread_mutex_unlock(&lock);
	return bytes;
}

bool
logthread_take_persisted(uint64_t *serial)
{
	pthread_mutex_lock(&lock);
	*serial = persisted;
	persisted = 0;
	pthread_mutex_unlock(&lock);
	return *serial != 0;
}

void
logthread_stop(void)
{
	pthread_mutex_lock(&lock);
	is_stopping = true;
	pthread_cond_signal(&has_work);
	pthread_mutex_unlock(&lock);
	pthread_join(thread, NULL);
	free(queued.entries);
	free(writing.entries);
	free(batch);
}

/* Thread: log. */
static void *
logthread_main(void *arg)
{
	bool is_idle;

	(void) pthread_setname_np(pthread_self(), "clav log");
	while (wait_for_work(&is_idle))
	{
		pthread_mutex_lock(&role_lock);
		do_work(is_idle);
		pthread_mutex_unlock(&role_lock);
	}
	return NULL;
}

/*
 * is_idle: no work has come, and a spare is to be prepared.  False when the
 * thread is to stop and no entry is left.
 */
static bool
wait_for_work(bool *is_idle)
{
	bool go_on;

	pthread_mutex_lock(&lock);
	while (has_no_work())
	{
		if (has_spare)
			pthread_cond_wait(&has_work, &lock);
		else if (!thread_wait_until(&has_work, &lock,
									clock_monotonic_ms() + IDLE_MS))
			break;
	}
	*is_idle = has_no_work();
	go_on = queued.n > 0 || !is_stopping;
	pthread_mutex_unlock(&lock);
	return go_on;
}

/* Do what is queued.  The caller holds role_lock. */
static void
do_work(bool is_idle)
{
	const bool shrinks = atomic_exchange(&must_shrink, false);
	uint64_t trim;
	LogRead *read;

	atomic_fetch_add(&raftstatus_get()->log_writes, 1);
	take_work(&trim, &read);
	if (writing.n > 0)
		write_batch();
	if (read != NULL)
		read_entries(read);
	if (trim > 0)
		trim_step(trim);
	first_affordable = log_fit(raft_log, diskspace_log_budget());
	if (shrinks && first_affordable > 0)
		persist_request_checkpoint();
	if (is_idle)
		prepare_spare(false);
	atomic_fetch_add(&raftstatus_get()->log_writes, 1);
}

/* Empty the queues; the entries go to `writing`. */
static void
take_work(uint64_t *trim, LogRead **read)
{
	EntryQueue empty = writing;

	empty.n = 0;
	empty.bytes = 0;
	pthread_mutex_lock(&lock);
	writing = queued;
	queued = empty;
	*trim = trim_to;
	trim_to = 0;
	*read = wanted_read;
	wanted_read = NULL;
	pthread_mutex_unlock(&lock);
}

/* The caller holds the lock. */
static bool
has_no_work(void)
{
	return queued.n == 0 && trim_to == 0 && !must_shrink &&
		   wanted_read == NULL && !is_stopping;
}

/* Write and sync the entries in `writing`, and report them to consensus. */
static void
write_batch(void)
{
	uint64_t bytes = writing.bytes;
	uint32_t n = 0;
	int64_t begun_us;
	int rc;

	Assert(writing.n > 0);
	array_reserve(NULL, batch, batch_cap, writing.n);
	for (uint32_t i = 0; i < writing.n; i++)
	{
		/* another leader may have replaced entries while they waited */
		while (n > 0 && batch[n - 1].index >= writing.entries[i]->log.index)
			n--;
		batch[n++] = writing.entries[i]->log;
	}
	(void) INJECTION_POINT("logthread-before-append");
	begun_us = clock_monotonic_us();
	rc = log_append(raft_log, batch, n);
	/* PANIC: see the head of this file */
	if (rc != 0)
		elog_panic_errno(rc,
						 "could not write %u entries from index %" PRIu64
						 " to the log: %m",
						 n, batch[0].index);
	histogram_observe(HISTOGRAM_LOG_SYNC, clock_monotonic_us() - begun_us);
	counter_add(COUNTER_LOG_SYNCS, 1);
	counter_add(COUNTER_LOG_BYTES, bytes);
	/* the batch may have used the spare */
	has_spare = false;

	pthread_mutex_lock(&lock);
	persisted = writing.entries[writing.n - 1]->serial;
	pthread_mutex_unlock(&lock);
	(void) INJECTION_POINT("logthread-persisted");
	if (pthread_equal(pthread_self(), thread))
		consensus_wake();

	unprepared_bytes += bytes;
	if (unprepared_bytes >= BUSY_STEP_BYTES)
		prepare_spare(bytes >= BULK_BATCH_BYTES);
}

/*
 * Trim a few segments and queue the rest, because one checkpoint can release
 * hundreds.  The step grows with the batch, so that trimming outpaces writing
 * even if the entries fill only half of each segment.
 */
static void
trim_step(uint64_t first_kept)
{
	const uint64_t nadded =
		2 * writing.bytes / (uint64_t) guc_raft_log_segment_bytes;
	const uint64_t limit =
		log_first_index_without(raft_log, TRIM_STEP_SEGMENTS + nadded);
	const int rc = log_trim(raft_log, limit < first_kept ? limit : first_kept);

	/* PANIC: see the head of this file */
	if (rc != 0)
		elog_panic_errno(rc, "could not recycle log segments: %m");
	if (limit <= first_kept)
		logthread_trim(first_kept);
}

/*
 * Read for a member that lags.  The log may have been trimmed since the
 * request.
 */
static void
read_entries(LogRead *read)
{
	int rc;

	read->n = 0;
	rc = log_read(raft_log, &read->cursor, read->first, &read->room,
				  add_read_entry, read);
	/* PANIC: the log may be damaged, and another member can lead instead */
	if (rc != 0 && rc != ERANGE)
		elog_panic_errno(rc,
						 "could not read entry %" PRIu64 " from the log: %m",
						 read->first);
	atomic_store(&read->is_done, true);
	consensus_wake();
}

static void
add_read_entry(void *arg, const LogEntry *entry)
{
	LogRead *read = arg;

	array_reserve(NULL, read->entries, read->cap, read->n + 1);
	read->entries[read->n++] = *entry;
}

/* One step; a full disk is a warning, because the running segment has room. */
static void
prepare_spare(bool is_bulk)
{
	int rc = log_prepare_spare(raft_log, is_bulk);

	unprepared_bytes = 0;
	if (rc == ENOSPC || rc == EDQUOT)
	{
		if (!spare_is_missing)
			elog_write_errno(
				rc, LOG_LEVEL_WARNING, NULL,
				"Free up disk space before the current segment is full, or the server will stop.",
				"could not prepare a log segment: %m");
		spare_is_missing = true;
		/* try again when the next batch has been written */
		has_spare = true;
		return;
	}
	/* PANIC: see the head of this file */
	if (rc != 0 && rc != EAGAIN)
		elog_panic_errno(rc, "could not prepare a log segment: %m");
	has_spare = rc == 0;
	spare_is_missing = spare_is_missing && !has_spare;
}

static void
queue_add(EntryQueue *queue, RaftEntry *const *entries, uint32_t n)
{
	array_reserve(NULL, queue->entries, queue->cap, queue->n + n);
	memcpy(queue->entries + queue->n, entries, n * sizeof(*entries));
	queue->n += n;
	for (uint32_t i = 0; i < n; i++)
		queue->bytes += entries[i]->log.data.len;
}
