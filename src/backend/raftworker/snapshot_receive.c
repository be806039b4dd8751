/*
 * snapshot_receive.c
 *    Fetches a snapshot from another member, and writes it as new tables.
 *
 * A fetch is a series of calls.  If a call breaks, the next one requests the
 * same snapshot from the first record that is missing.  If the sender has
 * dropped that snapshot, or a record could not be taken, the fetch begins anew.
 *
 * The fetch gives up soon if it makes no progress, because the sender may be a
 * leader that has died, and the next leader may need this member's vote.  The
 * old tables and the log are untouched in any case.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <unistd.h>

/* lib and utils */
#include "lib/random.h"
#include "lib/thread.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "raftworker/bootstrap/snapshot_install.h"
#include "raftworker/snapshot_transfer.h"
#include "raftworker/worker_internal.h"
#include "state/membership/member.h"
#include "state/snapshot/snapwire.h"
#include "state/snapshot/statekind.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/tables/meta.h"

/* calls in a row that bring no record; and beginnings of one fetch */
#define MAX_FAILURES 3
#define FAILURE_PAUSE_MS 300
/* a full disk does not pass quickly, and each attempt costs the sender too */
#define DISK_PAUSE_MS 2000
/* while the sender replies SNAPFRAME_WAIT: for a minute */
#define WAIT_PAUSE_MS 50
#define MAX_WAIT_MS 60000
/* for each step of a call, in addition to election_timeout */
#define CALL_TIMEOUT_MS 3000

/* how a step of a fetch has ended */
typedef enum Outcome
{
	FETCH_OK,
	FETCH_WAIT,		  /* the sender is not ready */
	FETCH_BROKEN,	  /* the new tables can be continued */
	FETCH_SPOILED,	  /* the fetch must begin again */
	FETCH_DISK_FAILED /* likewise */
} Outcome;

typedef struct Fetch
{
	const char *data_dir;
	const SnapshotSource *source;
	pid_t parent;
	int64_t progress_ms; /* of the last record, or the start */
	int nbroken;		 /* calls since then */
	int nspoiled;
	Buf frame;
	char error[1024];

	/* the snapshot that is being written */
	uint64_t snapshot_id;
	SnapFrame head; /* without its body */
	Tables *tables;
	uint64_t position;
	uint64_t nbytes;
	StateSet kinds; /* of the records so far */
} Fetch;

/* consensus thread only, and fixed once the thread runs */
static pthread_t thread;
static bool has_thread;
static uint64_t thread_from;
static uint64_t thread_min_index;
static Buf told_urls;

static _Atomic bool is_over;
static _Atomic bool is_stopping;

static void *fetch_main(void *arg);
static void find_urls(const StoreVersion *v, uint64_t from, Buf *out);
static bool may_try_again(Fetch *f, Outcome outcome);
static void begin_anew(Fetch *f);
static Outcome fetch_once(Fetch *f);
static Outcome fetch_records(Fetch *f, PeerCall *call);
static Outcome receive(Fetch *f, PeerCall *call, SnapFrameKind kind,
					   SnapFrame *frame);
static Outcome open_tables(Fetch *f, const SnapFrame *head);
static Outcome take_records(Fetch *f, const SnapFrame *frame);
static Outcome take_record(Fetch *f, const SnapRecord *record);
static Outcome finish_tables(Fetch *f);
static bool pause_for(const Fetch *f, int ms);
static bool is_cancelled(const Fetch *f);
static Outcome tables_outcome(Fetch *f, int rc);
static Outcome disk_outcome(Fetch *f, int rc);
static Outcome fail(Fetch *f, Outcome outcome, const char *fmt, ...)
	__attribute__((format(printf, 3, 4)));

void
snapshot_receive_start(uint64_t from, uint64_t min_index)
{
	if (has_thread)
		return;
	thread_from = from;
	thread_min_index = min_index;
	buf_printf(&told_urls, "%s", peer_told_urls(from));
	thread = thread_start(fetch_main, "the fetch thread");
	has_thread = true;
}

bool
snapshot_receive_is_over(void)
{
	return atomic_load(&is_over);
}

void
snapshot_receive_stop(void)
{
	atomic_store(&is_stopping, true);
	if (has_thread)
		pthread_join(thread, NULL);
	has_thread = false;
}

/*
 * The log may not reach back to a snapshot that is older than this member's
 * tables.
 */
bool
snapshot_receive_now(uint64_t from, uint64_t min_index)
{
	StoreHold hold;
	const StoreVersion *v = store_hold_in_worker(&hold);
	SnapshotSource source = {
		.cluster_id = atomic_load(&raftstatus_get()->cluster_id),
		.own_id = atomic_load(&raftstatus_get()->member_id),
		.min_index =
			min_index > v->applied_index ? min_index : v->applied_index,
	};
	Buf urls = {0};
	bool is_fetched;

	find_urls(v, from, &urls);
	store_release_in_worker(&hold);
	source.urls = buf_bytes(&urls);
	elog_info("fetching a snapshot from member %" PRIx64 ", at index %" PRIu64
			  " or later",
			  from, source.min_index);
	is_fetched = snapshot_receive_from(guc_data_dir, &source);
	buf_free(&urls);
	return is_fetched;
}

/*
 * Fetch a snapshot into new tables, with retries.  Blocks.  After a failure the
 * partial tables are removed.
 */
bool
snapshot_receive_from(const char *data_dir, const SnapshotSource *source)
{
	int64_t begun_ms = clock_monotonic_ms();
	Fetch f = {
		.data_dir = data_dir,
		.source = source,
		.parent = getppid(),
		.progress_ms = begun_ms,
	};
	Outcome outcome;

	begin_anew(&f);
	do
		outcome = fetch_once(&f);
	while (outcome != FETCH_OK && may_try_again(&f, outcome));

	if (outcome == FETCH_OK)
		elog_info("fetched a snapshot at index %" PRIu64 " in %" PRId64
				  " ms: %" PRIu64 " records, %" PRIu64 " bytes",
				  f.head.index, clock_monotonic_ms() - begun_ms, f.position,
				  f.nbytes);
	else if (!is_cancelled(&f))
		elog_warning("gave up fetching the snapshot: %s", f.error);
	tables_close(f.tables);
	snapshot_install_abandon(data_dir);
	buf_free(&f.frame);
	return outcome == FETCH_OK;
}

/* Thread: fetch. */
static void *
fetch_main(void *arg)
{
	(void) pthread_setname_np(pthread_self(), "clav fetch");
	(void) snapshot_receive_now(thread_from, thread_min_index);
	atomic_store(&is_over, true);
	consensus_wake();
	return NULL;
}

/* The sender may have been added, or have moved, while this member was away. */
static void
find_urls(const StoreVersion *v, uint64_t from, Buf *out)
{
	const MemberEntry *member = member_find(v, from);
	Bytes known = member != NULL ? member_info(member).peer_urls : BYTES_EMPTY;

	buf_append(out, told_urls.data, told_urls.len);
	if (known.len > 0 && !bytes_equal(known, buf_bytes(out)))
		buf_printf(out, "%s%.*s", out->len > 0 ? "," : "", (int) known.len,
				   known.data);
}

/* Count the failure, and pause before the next call. */
static bool
may_try_again(Fetch *f, Outcome outcome)
{
	if (is_cancelled(f))
		return false;
	if (outcome == FETCH_WAIT)
	{
		int64_t waited_ms = clock_monotonic_ms() - f->progress_ms;

		return waited_ms < MAX_WAIT_MS &&
			   pause_for(f, WAIT_PAUSE_MS + (int) (waited_ms / 20));
	}
	if (outcome == FETCH_BROKEN)
		f->nbroken++;
	else
	{
		f->nspoiled++;
		begin_anew(f);
	}
	if (f->nbroken == MAX_FAILURES || f->nspoiled == MAX_FAILURES)
		return false;
	elog_warning("fetching the snapshot again from record %" PRIu64 ": %s",
				 f->position, f->error);
	return pause_for(f, outcome == FETCH_DISK_FAILED ? DISK_PAUSE_MS :
													   FAILURE_PAUSE_MS);
}

static void
begin_anew(Fetch *f)
{
	tables_close(f->tables);
	snapshot_install_abandon(f->data_dir);
	f->tables = NULL;
	f->position = f->nbytes = 0;
	f->kinds = 0;
	f->snapshot_id = random_uint64();
}

static Outcome
fetch_once(Fetch *f)
{
	PeerCall *call =
		peercall_open(f->source->urls, f->source->cluster_id, f->source->own_id,
					  CALL_TIMEOUT_MS + (int) guc_election_timeout, f->error,
					  sizeof(f->error));
	Outcome outcome;

	if (call == NULL)
		return FETCH_BROKEN;
	outcome = fetch_records(f, call);
	peercall_close(call);
	return outcome == FETCH_OK ? finish_tables(f) : outcome;
}

/* Request the records that are missing, and write them. */
static Outcome
fetch_records(Fetch *f, PeerCall *call)
{
	SnapFrame frame = {
		.kind = SNAPFRAME_GET_SNAPSHOT,
		.snapshot_id = f->snapshot_id,
		.position = f->position,
		.index = f->source->min_index,
	};
	Outcome outcome;

	snapwire_begin(&frame, &f->frame);
	if (!peercall_send(call, snapwire_end(&f->frame)))
		return fail(f, FETCH_BROKEN, "%s", peercall_error(call));
	outcome = receive(f, call, SNAPFRAME_HEAD, &frame);
	if (outcome == FETCH_OK && f->position == 0)
		outcome = open_tables(f, &frame);
	while (outcome == FETCH_OK && f->position < f->head.nrecords)
	{
		outcome = receive(f, call, SNAPFRAME_RECORDS, &frame);
		if (outcome == FETCH_OK)
			outcome = take_records(f, &frame);
	}
	if (outcome != FETCH_OK)
		return outcome;
	/* if this frame is lost, the sender drops the snapshot a little later */
	snapwire_begin(&(SnapFrame) {.kind = SNAPFRAME_DONE}, &f->frame);
	(void) peercall_send(call, snapwire_end(&f->frame));
	return FETCH_OK;
}

/* The next frame, which has to be of this kind. */
static Outcome
receive(Fetch *f, PeerCall *call, SnapFrameKind kind, SnapFrame *frame)
{
	if (is_cancelled(f))
		return fail(f, FETCH_BROKEN, "the server is stopping");
	if (!peercall_receive(call, &f->frame))
		return fail(f, FETCH_BROKEN, "%s", peercall_error(call));
	if (!snapwire_decode(buf_bytes(&f->frame), frame))
		return fail(f, FETCH_BROKEN, "a frame is damaged");
	if (frame->kind == kind)
		return FETCH_OK;
	if (frame->kind < SNAPFRAME_WAIT)
		return fail(f, FETCH_SPOILED, "a frame is out of order");
	return fail(f, frame->kind == SNAPFRAME_WAIT ? FETCH_WAIT : FETCH_SPOILED,
				"%.*s", (int) size_min(frame->body.len, 200), frame->body.data);
}

/*
 * An earlier call may have opened tables, and broken before the first record.
 */
static Outcome
open_tables(Fetch *f, const SnapFrame *head)
{
	EngineMember members[ENGINE_MAX_MEMBERS];
	PersistMeta meta = {
		.cluster_id = f->source->cluster_id,
		.member_id = f->source->own_id,
		.applied_index = head->index,
		.applied_term = head->term,
		.kv_revision = (int64_t) head->revision,
		.compacted_revision = (int64_t) head->compacted_revision,
		.configuration_index = head->configuration_index,
	};
	char dir[PATH_MAX];
	int rc;

	if (head->index < f->source->min_index)
		return fail(f, FETCH_SPOILED, "the snapshot is too old");
	if (engine_configuration_decode(head->body, members, lengthof(members)) ==
		0)
		return fail(f, FETCH_SPOILED, "the snapshot has no configuration");
	f->head = *head;
	f->head.body = BYTES_EMPTY;
	tables_close(f->tables);
	f->tables = NULL;
	if ((rc = snapshot_install_begin(f->data_dir, dir)) != 0)
		return disk_outcome(f, rc);
	buf_append(&meta.configuration, head->body.data, head->body.len);
	(void) tables_create(dir, &f->tables);
	rc = meta_write(f->tables, &meta);
	buf_free(&meta.configuration);
	return tables_outcome(f, rc);
}

/*
 * Write the records of a frame, which must continue exactly where the previous
 * frame ended.
 */
static Outcome
take_records(Fetch *f, const SnapFrame *frame)
{
	Cursor body = cursor_make(frame->body);
	SnapRecord record;
	Outcome outcome;

	if (frame->index != f->head.index || frame->position != f->position)
		return fail(f, FETCH_SPOILED, "records are out of order");
	if (frame->body.len == 0)
		return FETCH_OK;
	outcome = disk_outcome(f, INJECTION_POINT("snapshot-before-write"));
	while (outcome == FETCH_OK && cursor_left(&body) > 0)
	{
		if (f->position == f->head.nrecords ||
			!snapwire_get_record(&body, &record))
			return fail(f, FETCH_SPOILED, "a record cannot be decoded");
		outcome = take_record(f, &record);
	}
	f->nbytes += frame->body.len;
	f->nbroken = 0;
	f->progress_ms = clock_monotonic_ms();
	return outcome;
}

/* Check one record and write it to the new tables. */
static Outcome
take_record(Fetch *f, const SnapRecord *record)
{
	const char *problem =
		statekind_check(record, (int64_t) f->head.revision, f->head.index);

	Assert(f->position < f->head.nrecords);
	if (problem != NULL)
		return fail(f, FETCH_SPOILED, "record %" PRIu64 ": %s", f->position,
					problem);
	f->position++;
	f->kinds |= STATE_BIT(record->kind);
	return tables_outcome(f, tables_fill(f->tables,
										 state_kinds[record->kind].table,
										 record->key, record->value));
}

static Outcome
finish_tables(Fetch *f)
{
	int rc;

	for (StateKind kind = 0; kind < STATE_KINDS; kind++)
	{
		if (state_kinds[kind].is_required && !(f->kinds & STATE_BIT(kind)))
			return fail(f, FETCH_SPOILED, "the record %s is missing",
						state_kinds[kind].key);
	}
	if ((rc = tables_checkpoint(f->tables)) != 0)
		return tables_outcome(f, rc);
	tables_close(f->tables);
	f->tables = NULL;
	return disk_outcome(f, snapshot_install_commit(f->data_dir));
}

/* False if the fetch was cancelled meanwhile. */
static bool
pause_for(const Fetch *f, int ms)
{
	for (; ms > 0 && !is_cancelled(f); ms -= WAIT_PAUSE_MS)
		usleep(WAIT_PAUSE_MS * 1000);
	return !is_cancelled(f);
}

/* Before the consensus thread runs, nothing else looks for a stop. */
static bool
is_cancelled(const Fetch *f)
{
	sigset_t pending;

	return atomic_load(&is_stopping) || getppid() != f->parent ||
		   (sigpending(&pending) == 0 &&
			sigismember(&pending, CONTROL_STOP_SIGNAL) == 1);
}

/* The outcome of a call on the new tables. */
static Outcome
tables_outcome(Fetch *f, int rc)
{
	if (rc == 0)
		return FETCH_OK;
	return fail(f, FETCH_DISK_FAILED, "could not write new tables: %s",
				tables_error(f->tables));
}

/* The same for any other step on the disk, which has returned 0 or an errno. */
static Outcome
disk_outcome(Fetch *f, int rc)
{
	if (rc == 0)
		return FETCH_OK;
	return fail(f, FETCH_DISK_FAILED,
				"could not write new tables in \"%s\": %s", f->data_dir,
				strerror(rc));
}

static Outcome
fail(Fetch *f, Outcome outcome, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	vsnprintf(f->error, sizeof(f->error), fmt, args);
	va_end(args);
	return outcome;
}
