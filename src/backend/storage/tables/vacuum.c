/*
 * vacuum.c
 *    Gives back the space of the dead rows in the table "key".
 *
 * A pass visits the runs from the oldest to the newest.  It moves the live rows
 * of a sparse run, the source, to a new run in front of it, the target, and
 * then drops the source.  Adjacent sources share a target.
 *
 *  | visited ... | target: a c d | source: - - - - e - g | not visited ... |
 *                                  ^ position
 *
 * Moving a row means appending it to the target and marking it as dead in the
 * source.  The table is complete after each row, so puts, removals and
 * checkpoints can come between any two steps, and need not know about the pass.
 *
 * A run is sparse if more than half of it is dead.  Moving it frees more than
 * it writes, so a row is written about twice at most, on average, and the files
 * are at most about twice as large as the data.
 */
#include "server.h"

/* this layer and below */
#include "storage/tables/reserve.h"
#include "tables_internal.h"
#include "vacuum.h"

/* A step ends after writing or reading so much.  The queue must outlast it. */
#define STEP_WRITE_BYTES (1024 * 1024)
#define STEP_READ_BYTES (4 * 1024 * 1024)
/* less dead space than this is not worth a new file and a checkpoint */
#define LEAST_DEAD_BYTES (256 * 1024)
/* Each row counts so much more, so that tiny dead rows cannot fill the index.
 */
#define ROW_WEIGHT_BYTES ((uint64_t) 64)
/* Starts and passes leave short runs.  So many adjacent ones are merged. */
#define SHORT_RUN_BYTES (RUN_BYTES / 8)
#define SHORT_RUNS 8
/* a move leaves this much space for the writes of clients */
#define SPARE_BYTES (2 * 1024 * 1024)

struct Vacuum
{
	Tables *tables;
	bool is_full;
	uint32_t position; /* of the source, or of the next run to visit */
	uint32_t nleft;	   /* from there; later runs are newer than the pass */
	Run *target;	   /* the run before position, or NULL */
	RunReader source;  /* its run is NULL between two sources */
	TableDir read_dir; /* takes the source's failures, which are not fatal */
	int skipped_rc;
};

static bool find_source(Vacuum *vacuum);
static bool should_move(const Vacuum *vacuum, const Run *run);
static uint32_t count_short_runs(const Vacuum *vacuum);
static bool has_room(Vacuum *vacuum, const Run *run);
static bool move_rows(Vacuum *vacuum, Run *run);
static bool append_row(Vacuum *vacuum);
static bool skip_run(Vacuum *vacuum);
static bool finish_target(Vacuum *vacuum);

/*
 * Begin a pass over loaded tables; there can be only one at a time.  A full
 * pass moves every run that has a dead row.
 */
Vacuum *
vacuum_begin(Tables *tables, bool is_full)
{
	Vacuum *vacuum = xcalloc(1, sizeof(*vacuum));

	vacuum->tables = tables;
	vacuum->is_full = is_full;
	vacuum->nleft = tables->keys.nruns;
	return vacuum;
}

/* Has the pass visited all runs that existed at its beginning? */
bool
vacuum_is_done(const Vacuum *vacuum)
{
	return vacuum->nleft == 0 && vacuum->target == NULL;
}

/*
 * Work on one source for a moment.  *dropped_bytes is set to the size of the
 * file that the next checkpoint will delete as a result, or to 0.  Returns the
 * code of the tables (tables.h).
 */
int
vacuum_step(Vacuum *vacuum, uint64_t *dropped_bytes)
{
	Tables *tables = vacuum->tables;
	Run *run;

	*dropped_bytes = 0;
	if (tables->dir.rc != 0 ||
		(vacuum->source.run == NULL && !find_source(vacuum)))
		return tables->dir.rc;
	run = tables->keys.runs[vacuum->position];
	if (!move_rows(vacuum, run))
		return tables->dir.rc;
	if (run->nlive == 0)
	{
		*dropped_bytes = run->file.bytes;
		run_reader_close(&vacuum->source);
		keytable_drop_run(&tables->keys, vacuum->position);
		vacuum->nleft--;
	}
	else if (vacuum->read_dir.rc != 0)
	{
		vacuum->skipped_rc = vacuum->read_dir.rc;
		(void) tablefile_note_damage(&run->file, &vacuum->read_dir, false);
		(void) skip_run(vacuum);
	}
	return tables->dir.rc;
}

/*
 * Free a pass.  One that is not done can be followed only by a checkpoint and
 * tables_close().  Returns 0, or the reason why a run was skipped: ENOSPC, or
 * the code of a failed read.
 */
int
vacuum_end(Vacuum *vacuum)
{
	const int rc = vacuum->skipped_rc;

	run_reader_close(&vacuum->source);
	free(vacuum);
	return rc;
}

/* Advance to the next source and open it.  False at the end, or on failure. */
static bool
find_source(Vacuum *vacuum)
{
	while (vacuum->nleft > 0)
	{
		Run *run = vacuum->tables->keys.runs[vacuum->position];

		if (should_move(vacuum, run) && has_room(vacuum, run))
		{
			/* it may be the tail */
			if (!run_finish(run))
				return false;
			vacuum->read_dir = tabledir_for_reading(&vacuum->tables->dir);
			run_reader_open(&vacuum->source, run, &vacuum->read_dir);
			return true;
		}
		if (!skip_run(vacuum))
			return false;
	}
	(void) finish_target(vacuum);
	return false;
}

/* Should the run at the position of the pass become a source? */
static bool
should_move(const Vacuum *vacuum, const Run *run)
{
	const uint32_t ndead = run->index.nrows - run->nlive;
	const uint64_t dead = run->dead_bytes + ndead * ROW_WEIGHT_BYTES;
	const uint64_t live = run->live_bytes + run->nlive * ROW_WEIGHT_BYTES;

	if (dead > (vacuum->is_full ? 0 : size_max(live, LEAST_DEAD_BYTES)))
		return true;
	return count_short_runs(vacuum) >=
		   (vacuum->target != NULL ? 1 : SHORT_RUNS);
}

/* The number of adjacent short runs from the position on, up to SHORT_RUNS. */
static uint32_t
count_short_runs(const Vacuum *vacuum)
{
	Run **runs = &vacuum->tables->keys.runs[vacuum->position];
	uint32_t n = 0;

	while (n < size_min(vacuum->nleft, SHORT_RUNS) && !run_is_open(runs[n]) &&
		   runs[n]->file.bytes < SHORT_RUN_BYTES)
		n++;
	return n;
}

/* Can the volume take the live rows of a run, and then a checkpoint? */
static bool
has_room(Vacuum *vacuum, const Run *run)
{
	VolumeSpace volume;

	if (run->nlive == 0 ||
		!reserve_adjust(vacuum->tables->dir.path, 0, false, &volume) ||
		volume.available_bytes >=
			run->live_bytes + SPARE_BYTES +
				tables_measure(vacuum->tables).checkpoint_bytes)
		return true;
	/* merging short runs can wait */
	if (run->dead_bytes > 0)
		vacuum->skipped_rc = ENOSPC;
	return false;
}

/*
 * Move the rows of one step.  Returns false if the target cannot be written.
 *
 * A checkpoint relies on the sync at the end.  The sync also paces the pass, so
 * that the raft log never waits behind more than one step on a slow disk.
 */
static bool
move_rows(Vacuum *vacuum, Run *run)
{
	RunReader *source = &vacuum->source;
	const uint64_t read_until = source->blocks.offset + STEP_READ_BYTES;
	const uint64_t live_bytes = run->live_bytes;

	Assert(source->run == run);
	while (run->nlive > 0 && source->blocks.offset < read_until &&
		   live_bytes - run->live_bytes < STEP_WRITE_BYTES)
	{
		if (!run_reader_next(source))
		{
			/* if a read has failed, its message is kept */
			(void) tablefile_reject(&source->file, "rows are missing");
			break;
		}
		if (!source->is_dead && run_remove(run, source->decoded_key) &&
			!append_row(vacuum))
			return false;
	}
	return vacuum->target == NULL || run_sync(vacuum->target);
}

/* Append the source's current row to the target, or to a new one. */
static bool
append_row(Vacuum *vacuum)
{
	KeyTable *keys = &vacuum->tables->keys;

	if (vacuum->target == NULL || !run_is_open(vacuum->target))
	{
		if ((vacuum->target = run_create(keys->dir)) == NULL)
			return false;
		keytable_insert_run(keys, vacuum->position++, vacuum->target);
	}
	Assert(keys->runs[vacuum->position - 1] == vacuum->target);
	return run_append(vacuum->target, vacuum->source.decoded_key,
					  vacuum->source.value);
}

/* Leave a run where it is.  The rows behind it need another target. */
static bool
skip_run(Vacuum *vacuum)
{
	Assert(vacuum->nleft > 0);
	run_reader_close(&vacuum->source);
	vacuum->position++;
	vacuum->nleft--;
	return finish_target(vacuum);
}

/* Finish the target, if there is one. */
static bool
finish_target(Vacuum *vacuum)
{
	Run *target = vacuum->target;

	vacuum->target = NULL;
	return target == NULL || run_finish(target);
}
