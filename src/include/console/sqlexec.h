/*
 * sqlexec.h
 *    Runs a SELECT with SQLite over virtual tables on one version of the store.
 *
 * The tables show only what the user may see: readable keys, and the user's own
 * name and roles; an administrator sees all.  sqlexec.c opens SQLite;
 * tables_*.c have the tables; catalogue.c has PostgreSQL's pg_catalog.
 */
#ifndef CONSOLE_SQLEXEC_H
#define CONSOLE_SQLEXEC_H

#include "authz/authorize.h"
#include "common/logop.h"
#include "console/console.h"
#include "console/sql.h"
#include "utils/mmgr.h"

typedef struct SqlExec SqlExec;
typedef struct SqlExecQuery SqlExecQuery;

/*
 * Before the process restricts its system calls: SQLite must not open a file
 * later.
 */
extern void sqlexec_prepare_process(void);
/*
 * The memory that a connection may allocate in all: 128 MiB, or more if
 * max_request_bytes is above 8 MiB.
 */
extern int64_t sqlexec_memory_bytes(void);

/* NULL with the error set. */
extern SqlExec *sqlexec_open(ConsoleError *error);
extern void sqlexec_close(SqlExec *executor);

/*
 * Prepare a statement without running it.  The query borrows its columns.  NULL
 * with the error set.
 */
extern SqlExecQuery *sqlexec_prepare(SqlExec *executor,
									 const Statement *statement,
									 MemContext *mcx, ConsoleError *error);

/*
 * The user for current_user and for what the tables show.  All is valid as long
 * as the query runs.
 */
typedef struct SqlExecReader
{
	const char *user;
	const Identity *identity;
	Bytes member_pages; /* the rows of other members (console/memberrows.h) */

	/*
	 * Called before a table with stored keys is read in a range, which is valid
	 * during the call.  True: sqlexec_next() returns SQLEXEC_PAUSE first.  May
	 * be NULL.
	 */
	bool (*on_scan)(void *arg, const KeyRange *range);
	void *arg;

	/* Told which permissions the query uses (usagereport.h).  May be NULL. */
	void (*on_use)(const StoreVersion *v, const Identity *identity,
				   const AccessList *access);
} SqlExecReader;

/*
 * The name of a table of the query that has the rows of all members.  i counts
 * from 0 until the result is NULL.
 */
extern const char *sqlexec_cluster_wide_table(const SqlExecQuery *query,
											  uint32_t i);

/* Does it read a table with stored keys? */
extern bool sqlexec_reads_keys(const SqlExecQuery *query);

/*
 * Begin to run it: holds the current version of the store until sqlexec_end().
 * Several queries may be running, but each of them only once at a time.
 */
extern bool sqlexec_begin(SqlExecQuery *query, const SqlExecReader *reader,
						  const ConsoleValue *parameters, uint32_t n,
						  ConsoleError *error);

typedef enum SqlExecStep
{
	SQLEXEC_ROW,
	SQLEXEC_DONE,
	SQLEXEC_PAUSE, /* has worked for some milliseconds without a row: call again
					*/
	SQLEXEC_FAILED
} SqlExecStep;

/*
 * The next row; *values is good until the next call, or until sqlexec_expire()
 * takes its version.  After SQLEXEC_PAUSE, only this query may run, and no
 * other may be prepared, until it goes on or sqlexec_end() is called.
 */
extern SqlExecStep sqlexec_next(SqlExecQuery *query,
								const ConsoleValue **values,
								ConsoleError *error);
extern void sqlexec_end(SqlExecQuery *query);

/*
 * No query holds a version of the store for longer than read_snapshot_max_age,
 * even if the client fetches no more rows, because meanwhile the store grows
 * with each change.  Release the versions whose time is over.
 */
extern void sqlexec_expire(SqlExec *executor, int64_t now_ms);
/*
 * When sqlexec_expire() should be called, as clock_coarse_ms(); -1: no query
 * runs.
 */
extern int64_t sqlexec_next_expiry_ms(const SqlExec *executor);
/* sqlexec_next() will fail with 72000. */
extern bool sqlexec_is_expired(const SqlExecQuery *query);
extern void sqlexec_forget(SqlExecQuery *query);

#endif /* CONSOLE_SQLEXEC_H */
