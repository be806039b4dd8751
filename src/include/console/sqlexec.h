/*
 * sqlexec.h
 *	  Runs a SELECT with SQLite over virtual tables on one version of the store.
 *
 * The tables show what the user may see: keys that he may read, his own user and roles; an
 * administrator sees all.  sqlexec.c opens SQLite; tables_*.c have the tables; catalogue.c
 * has PostgreSQL's pg_catalog.
 */
#ifndef CONSOLE_SQLEXEC_H
#define CONSOLE_SQLEXEC_H

#include "common/logop.h"
#include "console/console.h"
#include "console/sql.h"
#include "utils/mmgr.h"

typedef struct Engine Engine;
typedef struct EngineQuery EngineQuery;

/* Before the process restricts its system calls: SQLite must not open a file later. */
extern void sqlexec_prepare_process(void);
/* The memory that a connection may allocate in all: 128 MiB, or more if max_request_bytes is above 8 MiB. */
extern int64_t sqlexec_memory_bytes(void);

/* NULL with the error set. */
extern Engine *sqlexec_open(ConsoleError *error);
extern void sqlexec_close(Engine *engine);

/*
 * Prepare a statement without running it.  The columns are complete afterwards
 * (statement->columns is filled in, allocated in mcx).  NULL with the error set, with
 * PostgreSQL's SQLSTATE and words: 42P01 for a table that does not exist.
 */
extern EngineQuery *sqlexec_prepare(Engine *engine, Statement *statement, MemContext *mcx,
								   ConsoleError *error);

/*
 * The user for current_user and for what the tables show.  All is valid as long as the
 * query runs.
 */
typedef struct EngineReader
{
	const char *user;
	const Identity *identity;
	Bytes		tokens;			/* authn/tokenlist.h, if sqlexec_reads_tokens(); else empty */

	/*
	 * Called before a table with stored keys is read in a range, which is valid
	 * during the call.  True: sqlexec_next() returns ENGINE_PAUSE first.  May be NULL.
	 */
	bool		(*on_scan) (void *arg, const KeyRange *range);
	void	   *arg;
} EngineReader;

/* Does the query read the table `tokens`, whose rows come from the authenticator? */
extern bool sqlexec_reads_tokens(const EngineQuery *query);

/* Does it read a table with stored keys? */
extern bool sqlexec_reads_keys(const EngineQuery *query);

/*
 * Begin to run it: holds the current version of the store until sqlexec_end().  Several
 * queries may be running, but each of them only once at a time.
 */
extern bool sqlexec_begin(EngineQuery *query, const EngineReader *reader,
						 const ConsoleValue *parameters, uint32_t n, ConsoleError *error);

typedef enum EngineStep
{
	ENGINE_ROW,
	ENGINE_DONE,
	ENGINE_PAUSE,				/* has worked for some milliseconds without a row: call again */
	ENGINE_FAILED
} EngineStep;

/*
 * The next row; *values is good until the next call, or until sqlexec_expire() takes its version.  After ENGINE_PAUSE, only this query
 * may run, and no other may be prepared, until it goes on or sqlexec_end() is called.
 */
extern EngineStep sqlexec_next(EngineQuery *query, const ConsoleValue **values,
							  ConsoleError *error);
extern void sqlexec_end(EngineQuery *query);

/*
 * No query holds a version of the store for longer than read_snapshot_max_age, also if nobody asks for its next row:
 * meanwhile the store grows with each change.  Let go the versions whose time is over.
 */
extern void sqlexec_expire(Engine *engine, int64_t now_ms);
/* When sqlexec_expire() should be called, as clock_coarse_ms(); -1: no query runs. */
extern int64_t sqlexec_next_expiry_ms(const Engine *engine);
/* sqlexec_next() will fail with 72000. */
extern bool sqlexec_is_expired(const EngineQuery *query);
extern void sqlexec_forget(EngineQuery *query);

#endif							/* CONSOLE_SQLEXEC_H */
