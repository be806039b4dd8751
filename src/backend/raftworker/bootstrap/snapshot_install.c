/*
 * snapshot_install.c
 *    Installs a fetched snapshot: its tables replace the member's own.
 *
 * The names in the data directory tell how far an installation has come, and
 * each start of the raft worker goes on from there.
 *
 *  tables.part/        is being written; a start removes it
 *  tables.new/         is whole and durable; from here on there is no way back
 *  tables.old/         was tables/, and is removed once tables.new has that name
 *  tables.differed/    is kept of tables.old if it had differed from the majority
 *  tables/fit-log      vote and log have not been compared with these tables
 *  tables/drop-log     they have, and the log has to begin anew
 *
 * The vote file always stays, because a member must never vote twice in a term.
 * The log stays if it has the last entry of the snapshot, because this member
 * may have acknowledged entries behind it (section 7 of the Raft paper).
 */
#include "server.h"

/* system */
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/snapshot_install.h"
#include "storage/tables/reserve.h"

#define FIT_FILE "fit-log"
#define DROP_FILE "drop-log"

static void raise_term(const char *log_dir, uint64_t term);
static bool log_continues(const LogOptions *options, const PersistMeta *meta);
static bool log_has_last_entry(const LogOptions *options,
							   const PersistMeta *meta);
static void note_term(void *arg, const LogEntry *entry);
static void renew_log(const LogOptions *options, uint64_t first_index);
static int remove_dir(const char *data_dir, const char *name);
static void step(int rc, const char *dir);

/* A commit whose last sync has failed may have left NEW_DIR; it is whole. */
int
snapshot_install_begin(const char *data_dir, char *dir)
{
	int rc = remove_dir(data_dir, PART_DIR);

	datadir_path(dir, data_dir, PART_DIR);
	if (rc == 0 && datadir_has(data_dir, NEW_DIR))
		rc = EEXIST;
	if (rc == 0 && mkdir(dir, 0700) != 0)
		rc = errno;
	/* the second copy of the tables may need all the space there is */
	if (rc == 0)
		datadir_use_reserve(data_dir, "tables", reserve_release);
	return rc;
}

int
snapshot_install_commit(const char *data_dir)
{
	char dir[PATH_MAX];
	int rc;

	datadir_path(dir, data_dir, PART_DIR);
	if ((rc = datadir_touch(dir, FIT_FILE)) != 0 ||
		(rc = INJECTION_POINT("swap-before-commit")) != 0)
		return rc;
	return datadir_rename(data_dir, PART_DIR, NEW_DIR);
}

/* After an error the next start removes what is left. */
void
snapshot_install_abandon(const char *data_dir)
{
	(void) remove_dir(data_dir, PART_DIR);
}

bool
snapshot_install_is_pending(const char *data_dir)
{
	return datadir_has(data_dir, NEW_DIR) ||
		   datadir_has(data_dir, "tables/" FIT_FILE) ||
		   datadir_has(data_dir, "tables/" DROP_FILE) ||
		   datadir_has(data_dir, "tables/" MISMATCH_FILE);
}

int
snapshot_install_copy(const char *data_dir)
{
	const int rc = datadir_rename(data_dir, PART_DIR, NEW_DIR);

	if (rc != 0)
		return rc;
	snapshot_install_tables(data_dir);
	return remove_dir(data_dir, MISMATCHED_DIR);
}

/*
 * Install a completely fetched snapshot, if there is one.  Runs before the
 * tables are opened, and completes an installation that a crash has
 * interrupted.
 */
void
snapshot_install_tables(const char *data_dir)
{
	snapshot_install_abandon(data_dir);
	if (datadir_has(data_dir, NEW_DIR))
	{
		if (datadir_has(data_dir, NEW_DIR "/" FIT_FILE))
			elog_info(
				"replacing the tables with the snapshot that was fetched");
		if (datadir_has(data_dir, "tables"))
			step(datadir_rename(data_dir, "tables", OLD_DIR), data_dir);
		step(datadir_rename(data_dir, NEW_DIR, "tables"), data_dir);
	}
	if (datadir_has(data_dir, OLD_DIR "/" MISMATCH_FILE))
	{
		step(remove_dir(data_dir, MISMATCHED_DIR), data_dir);
		step(datadir_rename(data_dir, OLD_DIR, MISMATCHED_DIR), data_dir);
		elog_info("the diverged tables are kept in \"%s/%s\"", data_dir,
				  MISMATCHED_DIR);
	}
	else if (datadir_has(data_dir, OLD_DIR))
		step(remove_dir(data_dir, OLD_DIR), data_dir);
}

/* The decision is stored first: a half-removed log looks like a damaged one. */
void
snapshot_install_fit_log(const char *data_dir, const LogOptions *options,
						 const PersistMeta *meta)
{
	char dir[PATH_MAX];

	datadir_path(dir, data_dir, "tables");
	if (datadir_has(dir, FIT_FILE))
	{
		raise_term(options->dir, meta->applied_term);
		step(log_continues(options, meta) ?
				 datadir_remove(dir, FIT_FILE) :
				 datadir_rename(dir, FIT_FILE, DROP_FILE),
			 dir);
	}
	if (datadir_has(dir, DROP_FILE))
	{
		if (!log_has_last_entry(options, meta))
			renew_log(options, meta->applied_index + 1);
		step(datadir_remove(dir, DROP_FILE), dir);
	}
}

static void
raise_term(const char *log_dir, uint64_t term)
{
	char error[1024];
	uint64_t stored;
	uint64_t voted_for;

	if (!vote_load(log_dir, &stored, &voted_for, error, sizeof(error)))
		elog_fatal_errno(errno, "%s", error);
	step(stored < term ? vote_store(log_dir, term, 0) : 0, log_dir);
}

/* Entries before the first of the log were committed, so their terms agree. */
static bool
log_continues(const LogOptions *options, const PersistMeta *meta)
{
	char error[2048];
	LogEntry last = {.index = meta->applied_index};
	RaftLog *log = log_load(options, LOG_ANY_INDEX, note_term, &last, error,
							sizeof(error));
	bool continues;

	if (log == NULL)
		elog_fatal_errno(errno, "%s", error);
	continues = last.term == meta->applied_term ||
				log_first_index(log) > meta->applied_index;
	log_close(log);
	return continues;
}

/* If so, the server has not made DROP_FILE.  The log may be half removed. */
static bool
log_has_last_entry(const LogOptions *options, const PersistMeta *meta)
{
	char error[2048];
	LogEntry last = {.index = meta->applied_index};

	log_close(log_load(options, LOG_ANY_INDEX, note_term, &last, error,
					   sizeof(error)));
	return last.term == meta->applied_term;
}

static void
note_term(void *arg, const LogEntry *entry)
{
	LogEntry *wanted = arg;

	if (entry->index == wanted->index)
		wanted->term = entry->term;
}

static void
renew_log(const LogOptions *options, uint64_t first_index)
{
	char error[1024];

	step(datadir_clear(options->dir, "vote"), options->dir);
	if (!log_create(options, first_index, error, sizeof(error)))
		elog_fatal_errno(errno, "%s", error);
	step(0, options->dir);
}

static int
remove_dir(const char *data_dir, const char *name)
{
	char dir[PATH_MAX];
	int rc;

	if (!datadir_has(data_dir, name))
		return 0;
	datadir_path(dir, data_dir, name);
	rc = datadir_clear(dir, NULL);
	return rc != 0 ? rc : datadir_remove(data_dir, name);
}

/* A step of the installation has ended with this errno, or 0. */
static void
step(int rc, const char *dir)
{
	if (rc == 0)
		rc = INJECTION_POINT("swap-step");
	if (rc != 0)
		elog_fatal_hint_errno(
			rc, "The next start will resume the installation.", NULL,
			"could not install the fetched snapshot in \"%s\": %m", dir);
}
