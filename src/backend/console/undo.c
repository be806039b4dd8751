/*
 * undo.c
 *    Runs RESTORE and UNDO REVISION, and their dry runs.
 *
 * A statement scans its keys twice (undoscan.c):
 *
 *  PHASE_CHECK --+--> PHASE_LIST    EXPLAIN: rows for the keys  --+--> PHASE_END
 *                +--> PHASE_WRITE   guarded transactions ---------+
 *
 * The first scan checks permissions and counts the transactions, so that a
 * statement is refused or announced before it writes.  The second one keeps
 * only one batch in memory.  If a guard fails, that batch is collected again.
 * The changed key is then skipped, so a key causes at most one retry.
 *
 * With TO TIME, PHASE_TIME comes first and finds the revision (undotime.c).
 *
 * See doc/internals/design/backup.md, "Restoring keys in a running cluster".
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "authz/authorize.h"
#include "common/keytext.h"
#include "reports.h"
#include "state/lease/lease.h"
#include "undo.h"
#include "undoscan.h"
#include "undotime.h"

/* limits the memory of a batch if max_txn_ops is very large */
#define MAX_BATCH_KEYS 1024
/* warnings name so many skipped keys, and so many bytes of each */
#define MAX_NAMED_KEYS 10
#define MAX_NAMED_BYTES 100
/* without VERBOSE, a dry run lists so many keys for each action */
#define MAX_LISTED_KEYS 10
/* for the counts and the time, by which an entry can exceed an empty one */
#define ENTRY_SLACK_BYTES 64

typedef enum UndoPhase
{
	PHASE_TIME,
	PHASE_CHECK,
	PHASE_LIST,
	PHASE_WRITE,
	PHASE_END
} UndoPhase;

/* the keys of one transaction */
typedef struct UndoBatch
{
	KeyChange *changes; /* in PHASE_WRITE only */
	uint32_t n;
	uint32_t cap;
	size_t bytes;
	KeyCounts counts; /* including the keys that were skipped in between */
} UndoBatch;

struct Undo
{
	UndoCaller caller;
	bool is_dry_run;
	UndoPhase phase;
	UndoScan scan;
	UndoTime time; /* zeros without TO TIME */
	UndoPosition position;
	MemContext *step_mcx; /* reset by each step */
	Report row;			  /* in step_mcx */
	bool lacks_write;	  /* the dry run has found a key without WRITE */

	UndoBatch batch;
	UndoPosition batch_start;
	MemContext *batch_mcx;

	/* the request that was sent last */
	bool is_waiting;
	bool is_in_doubt;	  /* it has failed, but may take effect */
	ConsoleError failure; /* ends the statement if it has a SQLSTATE */

	/* the completed batches of this phase */
	KeyCounts counts;
	uint64_t ntransactions;
	int64_t written_rev;
	Buf skipped[MAX_NAMED_KEYS]; /* warnings, with a zero byte */
};

static bool choose_revisions(Undo *undo, const StoreVersion *v,
							 ConsoleError *error);
static UndoStep search_time(Undo *undo);
static size_t max_batch_bytes(const Identity *writer, MemContext *mcx);
static UndoStep fail_scan(Undo *undo, ErrCode code);
static void set_failure(Undo *undo, ErrCode code);
static UndoStep take_item(Undo *undo, const UndoItem *item);
static uint64_t count_so_far(const Undo *undo, KeyAction action);
static bool exceeds_list(const Undo *undo, KeyAction action);
static UndoStep check_write(Undo *undo, const KeyChange *change);
static UndoStep refuse(Undo *undo, const AccessList *access);
static void on_refused(void *arg, const SubRequestResult *result);
static bool batch_has_room(const Undo *undo, const UndoItem *item);
static void add_to_batch(Undo *undo, const UndoItem *item);
static UndoStep end_batch(Undo *undo);
static void on_written(void *arg, const SubRequestResult *result);
static void explain_lack_of_space(Undo *undo);
static bool has_lost_lease(const UndoBatch *batch);
static void count_batch(Undo *undo);
static UndoStep end_check(Undo *undo, const RowSink *rows);
static UndoStep end_statement(Undo *undo, const RowSink *rows);
static UndoStep make_summary(Undo *undo);
static UndoStep make_row(Undo *undo, const char *const *texts);
static const char *number_text(const Undo *undo, uint64_t number);
static const char *revision_text(const Undo *undo, int64_t revision);
static const char *key_text(const Undo *undo, Bytes key);

/*
 * Begin a statement.  The caller has identified the user and passed a read
 * barrier.  The result lives in caller->mcx.  NULL with the error set.
 */
Undo *
undo_begin(const UndoCaller *caller, ConsoleError *error)
{
	const Statement *s = caller->statement;
	Undo *undo = mcx_alloc(caller->mcx, sizeof(*undo));
	bool is_good;

	Assert(sql_restores_keys(s));
	*undo = (Undo) {
		.caller = *caller,
		.is_dry_run = s->is_explained,
		.phase = s->target_time != NULL ? PHASE_TIME : PHASE_CHECK,
		.scan.reader = caller->identity,
		.scan.keys = s->kind == STATEMENT_RESTORE ? &s->keys : NULL,
		.scan.max_bytes = max_batch_bytes(caller->identity, caller->mcx),
		.position.key.mcx = caller->mcx,
		.batch_start.key.mcx = caller->mcx,
		.step_mcx = mcx_create(caller->mcx, "undo step"),
		.batch_mcx = mcx_create(caller->mcx, "undo batch"),
	};
	for (size_t i = 0; i < MAX_NAMED_KEYS; i++)
		buf_init(&undo->skipped[i], caller->mcx);
	is_good = choose_revisions(undo, store_pin(), error);
	store_unpin();
	return is_good ? undo : NULL;
}

/* Examine one key, or send one request.  The sink gets only warnings. */
UndoStep
undo_step(Undo *undo, const RowSink *rows, ConsoleError *error)
{
	UndoItem item;
	ErrCode code;

	if (undo->is_waiting)
		return UNDO_PENDING;
	if (undo_has_failed(undo))
	{
		*error = undo->failure;
		return UNDO_FAILED;
	}
	if (undo->phase == PHASE_TIME)
		return search_time(undo);
	if (undo->phase == PHASE_END)
		return UNDO_DONE;
	mcx_reset(undo->step_mcx);
	if (undo->batch.n == 0)
		mcx_reset(undo->batch_mcx);
	code = undoscan_read(&undo->scan, &undo->position, undo->step_mcx, &item);
	if (code != ERR_NONE)
		return fail_scan(undo, code);
	if (undo->batch.n > 0 && (item.is_end || !batch_has_room(undo, &item)))
		return end_batch(undo);
	if (!item.is_end)
		return take_item(undo, &item);
	count_batch(undo);
	return undo->phase == PHASE_CHECK ? end_check(undo, rows) :
										end_statement(undo, rows);
}

/* The row after UNDO_ROW, which is valid until the next step. */
const ConsoleValue *
undo_row(const Undo *undo)
{
	return undo->row.values;
}

/* Is a request of this statement running?  False for NULL. */
bool
undo_is_waiting(const Undo *undo)
{
	return undo != NULL && undo->is_waiting;
}

/* Will the next step report a failure?  False for NULL. */
bool
undo_has_failed(const Undo *undo)
{
	return undo != NULL && undo->failure.sqlstate[0] != '\0';
}

/* Add to any error of the statement what it has done, and how to continue. */
void
undo_explain_failure(const Undo *undo, ConsoleError *error)
{
	const char *done = "No key was changed.";

	Assert(!undo->is_waiting);
	if (undo->is_dry_run || undo->phase == PHASE_TIME)
		return;
	if (undo->written_rev != 0)
		done = mcx_printf(
			undo->step_mcx,
			"Keys so far: %s.  The last write has revision %" PRId64 ".",
			keychange_describe(&undo->counts, undo->step_mcx),
			undo->written_rev);
	if (undo->is_in_doubt)
		done = mcx_printf(
			undo->step_mcx,
			"%s  The outcome of a transaction for the next %" PRIu32
			" keys is unknown.",
			undo->written_rev != 0 ? done : "No change was confirmed.",
			undo->batch.n);
	snprintf(error->detail, sizeof(error->detail), "%s", done);
	if (error->hint[0] != '\0' ||
		(undo->written_rev == 0 && !undo->is_in_doubt))
		return;
	if (undo->scan.keys == NULL)
		strcpy(error->hint, "Run the statement again to continue.");
	else
		snprintf(
			error->hint, sizeof(error->hint),
			"Run the statement again with IF REVISION %" PRId64
			" to continue, and to keep what others have written since it began.",
			undo->scan.last_rev);
}

/* ---- the beginning ---- */

/*
 * Set the two revisions of the scan, or begin the search for its target.  False
 * with the error set.
 */
static bool
choose_revisions(Undo *undo, const StoreVersion *v, ConsoleError *error)
{
	const Statement *s = undo->caller.statement;
	const int64_t revision = s->target_revision;
	UndoScan *scan = &undo->scan;

	scan->target_rev = revision;
	scan->last_rev = s->has_revision && s->number < v->kv_revision ?
						 s->number :
						 v->kv_revision;
	if (s->target_time != NULL)
		return undotime_begin(&undo->time, s->target_time, v, error);
	if (revision < 1 || revision > v->kv_revision)
		return console_fail(error, err_info(ERR_FUTURE_REV)->sqlstate,
							"revision %" PRId64 " does not exist", revision);
	if (s->kind == STATEMENT_UNDO)
	{
		scan->target_rev = revision - 1;
		scan->last_rev = revision;
	}
	return true;
}

/* One step of PHASE_TIME. */
static UndoStep
search_time(Undo *undo)
{
	(void) INJECTION_POINT("undo-time-step");
	if (!undotime_step(&undo->time, &undo->scan) &&
		undotime_end(&undo->time, &undo->failure))
	{
		undo->scan.target_rev = undo->time.revision;
		undo->phase = PHASE_CHECK;
	}
	return UNDO_CONTINUE;
}

/* The room for changes in a log entry, which also contains the identity. */
static size_t
max_batch_bytes(const Identity *writer, MemContext *mcx)
{
	const size_t limit = (size_t) guc_max_request_bytes;
	Buf empty = {.mcx = mcx};

	logop_encode(&(LogOp) {.kind = LOGOP_TXN, .identity = *writer}, &empty);
	return limit - size_min(limit, empty.len + ENTRY_SLACK_BYTES);
}

/* ---- keys ---- */

/*
 * End the statement after an error of the scan.  Users can see their own
 * denials, so an unreadable key is recorded as a denial for all keys.
 */
static UndoStep
fail_scan(Undo *undo, ErrCode code)
{
	AccessList access;

	set_failure(undo, code);
	if (code == ERR_COMPACTED)
		strcpy(
			undo->failure.hint,
			"clav_restore --prefix restores keys from a snapshot or the archive.");
	if (code != ERR_PERMISSION_DENIED)
		return UNDO_CONTINUE;
	strcpy(undo->failure.hint,
		   "The statement requires READ on all of its keys.");
	required_init(&access, undo->step_mcx);
	required_add_range(&access, NEED_READ, &KEYRANGE_ALL);
	return refuse(undo, &access);
}

/* Make the next step fail. */
static void
set_failure(Undo *undo, ErrCode code)
{
	(void) console_fail(&undo->failure, err_info(code)->sqlstate, "%s",
						err_info(code)->text);
}

/* Move past a key, and do with it what the phase requires. */
static UndoStep
take_item(Undo *undo, const UndoItem *item)
{
	const KeyChange *change = &item->change;

	undoscan_move(&undo->position, undo->position.nkeys + 1, change->key);
	if (!item->differs)
		return UNDO_CONTINUE;
	add_to_batch(undo, item);
	if (undo->phase == PHASE_CHECK && change->action != KEYACTION_SKIP)
		return check_write(undo, change);
	if (undo->phase != PHASE_LIST || exceeds_list(undo, change->action))
		return UNDO_CONTINUE;
	return make_row(
		undo,
		REPORT_ROW(
			UndoPlanRow, .key = reportrows_name(undo->step_mcx, change->key),
			.action = keychange_action_name(change->action),
			.reason = item->skip_reason,
			.mod_revision = revision_text(undo, change->mod_revision),
			.restored_revision = revision_text(undo, item->restored_rev)));
}

/* The keys with this action that the current scan has found. */
static uint64_t
count_so_far(const Undo *undo, KeyAction action)
{
	return undo->counts.of[action] + undo->batch.counts.of[action];
}

/*
 * Has the dry run found more keys with this action than it lists?  Each action
 * has its own limit, so that many creations cannot hide one deletion.
 */
static bool
exceeds_list(const Undo *undo, KeyAction action)
{
	return !undo->caller.statement->is_verbose &&
		   count_so_far(undo, action) > MAX_LISTED_KEYS;
}

/*
 * Refuse the statement now if this change would be denied halfway through it.
 * A deletion needs the same permission as a put without a lease.
 */
static UndoStep
check_write(Undo *undo, const KeyChange *change)
{
	LogOp *put = mcx_alloc(undo->step_mcx, sizeof(*put));
	AccessList access;
	ErrCode code;

	*put = (LogOp) {.kind = LOGOP_PUT,
					.put = {.key = change->key, .lease = change->lease}};
	required_init(&access, undo->step_mcx);
	required_add_logop(&access, put);
	code = authorize(store_pin(), undo->scan.reader, &access);
	store_unpin();
	undo->lacks_write |= code != ERR_NONE;
	if (code == ERR_NONE || undo->is_dry_run)
		return UNDO_CONTINUE;
	set_failure(undo, code);
	snprintf(undo->failure.hint, sizeof(undo->failure.hint),
			 "The statement requires WRITE on %s%s.",
			 key_text(undo, change->key),
			 change->lease != 0 ? ", and access to its lease" : "");
	return refuse(undo, &access);
}

/* Repeat a failed check as a request, for the audit and the table denials. */
static UndoStep
refuse(Undo *undo, const AccessList *access)
{
	Assert(undo->failure.sqlstate[0] != '\0');
	undo->is_waiting = true;
	subrequest_authorize(undo->caller.subreq, access, on_refused, undo);
	return UNDO_CONTINUE;
}

/* The denial is recorded, and the statement can fail. */
static void
on_refused(void *arg, const SubRequestResult *result)
{
	Undo *undo = arg;

	undo->is_waiting = false;
	undo->caller.resume(undo->caller.arg, false);
}

/* ---- batches ---- */

/* Would the transaction stay within the server's limits with this item? */
static bool
batch_has_room(const Undo *undo, const UndoItem *item)
{
	const UndoBatch *batch = &undo->batch;

	return !item->differs || item->change.action == KEYACTION_SKIP ||
		   (batch->n < size_min((size_t) guc_max_txn_ops, MAX_BATCH_KEYS) &&
			batch->bytes + item->bytes <= undo->scan.max_bytes);
}

/* Count a key that differs, and keep its change or its warning. */
static void
add_to_batch(Undo *undo, const UndoItem *item)
{
	UndoBatch *batch = &undo->batch;
	const uint64_t nskipped = count_so_far(undo, KEYACTION_SKIP);

	batch->counts.of[item->change.action]++;
	if (item->change.action == KEYACTION_SKIP)
	{
		if (nskipped >= MAX_NAMED_KEYS)
			return;
		undo->skipped[nskipped].len = 0;
		buf_printf(&undo->skipped[nskipped], "skipped %s: %s",
				   key_text(undo, item->change.key), item->skip_reason);
		buf_put_u8(&undo->skipped[nskipped], 0);
		return;
	}
	if (undo->phase == PHASE_WRITE)
	{
		array_reserve(undo->batch_mcx, batch->changes, batch->cap,
					  batch->n + 1);
		batch->changes[batch->n] =
			keychange_copy(&item->change, undo->batch_mcx);
	}
	batch->n++;
	batch->bytes += item->bytes;
}

/* Send the batch, or only count it if this phase does not write. */
static UndoStep
end_batch(Undo *undo)
{
	if (undo->phase != PHASE_WRITE)
	{
		count_batch(undo);
		return UNDO_CONTINUE;
	}
	Assert(!undo->is_dry_run);
	(void) INJECTION_POINT("undo-before-txn");
	undo->is_waiting = true;
	subrequest_rpc(
		undo->caller.subreq, RPC_KV_TXN,
		keychange_make_txn(undo->batch.changes, undo->batch.n, undo->batch_mcx),
		on_written, undo);
	return UNDO_CONTINUE;
}

/*
 * Note the outcome of a transaction.  This member has applied it, so the scan
 * will see the change that has made a guard fail.
 */
static void
on_written(void *arg, const SubRequestResult *result)
{
	Undo *undo = arg;
	ErrCode code = result->error;
	int64_t revision = 0;

	if (code == ERR_NONE &&
		!keychange_read_response(result->response, &revision))
		code = ERR_INTERNAL;
	if (revision != 0)
	{
		undo->written_rev = revision;
		count_batch(undo);
	}
	else if (code == ERR_NONE ||
			 (code == ERR_LEASE_NOT_FOUND && has_lost_lease(&undo->batch)))
	{
		undoscan_move(&undo->position, undo->batch_start.nkeys,
					  buf_bytes(&undo->batch_start.key));
		undo->batch = (UndoBatch) {0};
	}
	else
	{
		(void) console_fail(&undo->failure, err_info(code)->sqlstate, "%s",
							result->text);
		undo->is_in_doubt = err_may_have_effect(code);
		if (err_as_received(code) == ERR_NO_SPACE || code == ERR_BYTE_LIMIT)
			explain_lack_of_space(undo);
	}
	undo->is_waiting = false;
	undo->caller.resume(undo->caller.arg, revision != 0 || undo->is_in_doubt);
}

/* The usual remedy, a full compaction, would destroy the remaining old values.
 */
static void
explain_lack_of_space(Undo *undo)
{
	const char *guard =
		undo->scan.keys == NULL ?
			"" :
			mcx_printf(undo->step_mcx, " with IF REVISION %" PRId64,
					   undo->scan.last_rev);

	snprintf(
		undo->failure.hint, sizeof(undo->failure.hint),
		"The old and the restored versions must both fit.  Free up space without compacting the revision that you restore, and run the statement again%s.  Or save a snapshot, compact, and use clav_restore --prefix.",
		guard);
}

/* Would another scan skip a key of this batch because its lease is gone? */
static bool
has_lost_lease(const UndoBatch *batch)
{
	const StoreVersion *v = store_pin();
	bool is_lost = false;

	for (uint32_t i = 0; i < batch->n && !is_lost; i++)
		is_lost = batch->changes[i].lease != 0 &&
				  lease_find_since(v, batch->changes[i].lease,
								   batch->changes[i].lease_revision) == NULL;
	store_unpin();
	return is_lost;
}

/* Add the batch to the totals, and begin the next at the current position. */
static void
count_batch(Undo *undo)
{
	for (KeyAction action = 0; action < KEYACTION_COUNT; action++)
		undo->counts.of[action] += undo->batch.counts.of[action];
	undo->ntransactions += undo->batch.n > 0;
	undo->batch = (UndoBatch) {0};
	undoscan_move(&undo->batch_start, undo->position.nkeys,
				  buf_bytes(&undo->position.key));
}

/* ---- results ---- */

/* Begin the second scan.  The pause sends the warnings before any write. */
static UndoStep
end_check(Undo *undo, const RowSink *rows)
{
	if (undo->time.shown_rev != 0)
		rows->warn(rows->arg,
				   mcx_printf(undo->step_mcx,
							  "the time corresponds to revision %" PRId64,
							  undo->time.shown_rev));
	if (undo->lacks_write)
		rows->warn(
			rows->arg,
			"the statement would fail, because you may not write all of these keys");
	if (undo->ntransactions > 1)
		rows->warn(rows->arg, mcx_printf(undo->step_mcx,
										 "the change needs %" PRIu64
										 " transactions, so it is not atomic",
										 undo->ntransactions));
	undo->phase = undo->is_dry_run ? PHASE_LIST : PHASE_WRITE;
	undo->scan.needs_values = !undo->is_dry_run;
	undo->counts = (KeyCounts) {0};
	undo->ntransactions = 0;
	undoscan_move(&undo->position, 0, BYTES_EMPTY);
	undoscan_move(&undo->batch_start, 0, BYTES_EMPTY);
	return UNDO_PAUSE;
}

/* Report the totals, and the skipped keys unless a dry run has listed them. */
static UndoStep
end_statement(Undo *undo, const RowSink *rows)
{
	const uint64_t *counts = undo->counts.of;

	undo->phase = PHASE_END;
	if (undo->scan.keys != NULL && undo->position.nkeys == 0)
		rows->warn(rows->arg,
				   undo->scan.keys->kind == KEYRANGE_POINT ?
					   "the history has no such key; for a folder, use PREFIX" :
					   "the history has no key in this range");
	if (undo->is_dry_run)
		return make_summary(undo);
	for (size_t i = 0; i < size_min(counts[KEYACTION_SKIP], MAX_NAMED_KEYS);
		 i++)
		rows->warn(rows->arg, (const char *) undo->skipped[i].data);
	if (counts[KEYACTION_SKIP] > MAX_NAMED_KEYS)
		rows->warn(
			rows->arg,
			"more keys were skipped; EXPLAIN VERBOSE lists all keys that still differ");
	return make_row(
		undo, REPORT_ROW(UndoRow,
						 .created = number_text(undo, counts[KEYACTION_CREATE]),
						 .updated = number_text(undo, counts[KEYACTION_UPDATE]),
						 .deleted = number_text(undo, counts[KEYACTION_DELETE]),
						 .skipped = number_text(undo, counts[KEYACTION_SKIP]),
						 .transactions = number_text(undo, undo->ntransactions),
						 .revision = revision_text(undo, undo->written_rev)));
}

/*
 * The last row of a dry run.  It is not a notice, because clients print those
 * above the rows, where a long list would hide it.
 */
static UndoStep
make_summary(Undo *undo)
{
	const char *text = keychange_describe(&undo->counts, undo->step_mcx);
	bool is_shortened = false;

	for (KeyAction action = 0; action < KEYACTION_COUNT; action++)
		is_shortened |= exceeds_list(undo, action);
	if (undo->ntransactions > 1)
		text = mcx_printf(undo->step_mcx, "%s, in %" PRIu64 " transactions",
						  text, undo->ntransactions);
	if (undo->lacks_write)
		text =
			mcx_printf(undo->step_mcx, "%s, but WRITE would be denied", text);
	if (is_shortened)
		text = mcx_printf(undo->step_mcx, "%s; EXPLAIN VERBOSE lists all keys",
						  text);
	return make_row(
		undo,
		REPORT_ROW(UndoPlanRow, .action = "total", .reason = text,
				   .mod_revision = revision_text(undo, undo->scan.last_rev)));
}

/* Set the row of undo_row(), with a text for each of reports_columns(). */
static UndoStep
make_row(Undo *undo, const char *const *texts)
{
	const ConsoleColumn *columns;

	undo->row = (Report) {
		.mcx = undo->step_mcx,
		.ncolumns = reports_columns(undo->caller.statement, &columns)};
	reportrows_put(&undo->row, texts);
	return UNDO_ROW;
}

/* A number for a row. */
static const char *
number_text(const Undo *undo, uint64_t number)
{
	return mcx_printf(undo->step_mcx, "%" PRIu64, number);
}

/* A revision for a row; 0 becomes NULL. */
static const char *
revision_text(const Undo *undo, int64_t revision)
{
	return revision == 0 ? NULL : number_text(undo, (uint64_t) revision);
}

/* A key as a constant for a message, shortened if it is long. */
static const char *
key_text(const Undo *undo, Bytes key)
{
	Buf text = {.mcx = undo->step_mcx};

	keytext_put_constant(
		&text, bytes_make(key.data, size_min(key.len, MAX_NAMED_BYTES)));
	return mcx_printf(undo->step_mcx, "%.*s%s", (int) text.len, text.data,
					  key.len > MAX_NAMED_BYTES ? "..." : "");
}
