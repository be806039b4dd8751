/*
 * execute_internal.h
 *    What the files behind execute.h share.
 *
 *  execute.c   sessions, login, prepared statements
 *  portal.c    runs a statement
 *  cursor.c    DECLARE, FETCH, CLOSE
 *  savepoint.c SAVEPOINT, RELEASE, ROLLBACK TO
 *
 * A client frees statements, portals and cursors in any order.  So pointers
 * between them go in one direction only, and each keeps its target alive:
 *
 *  ConsoleCursor --owns--> Portal --counts in nportals--> Prepared
 *
 * A Prepared points only to its own memory context, to constants and to the
 * session.  Nothing points to a cursor: FETCH looks it up by name in each call,
 * and has a copy of its columns.  The fiber and the session's request belong to
 * the portal that runs, and an error drops that portal and all cursors.
 */
#ifndef CONSOLE_EXECUTE_INTERNAL_H
#define CONSOLE_EXECUTE_INTERNAL_H

#include <sys/queue.h>

#include "admin.h"
#include "console/execute.h"
#include "console/memberrows.h"
#include "console/sqlexec.h"
#include "reports.h"
#include "settings.h"
#include "subrequest.h"
#include "undo.h"

#define NAMEDATALEN 64

struct Prepared
{
	ConsoleSession *session;
	MemContext *mcx;
	Statement *statement;
	SqlExecQuery *query; /* with statement->sqlite */
	bool is_query_busy;	 /* a portal reads from it */
	const ConsoleColumn *columns;
	uint32_t ncolumns;
	PgType *types;	   /* of the parameters */
	uint32_t nportals; /* that use it */
	bool is_forgotten;
};

struct Portal
{
	Prepared *prepared;
	MemContext *mcx;
	uint32_t phase; /* position in the statement's list of phases (portal.c) */
	bool is_done;	/* the last phase has ended, or a phase has failed */
	ConsoleValue *values; /* of the parameters */
	bool is_cursor;		  /* DECLARE has made it; it runs the query */
	int64_t
		started_us; /* CLOCK_MONOTONIC; 0: the client does not wait for it */

	/* arguments of execute_run(), valid only during that call */
	uint32_t max_rows;
	const RowSink *sink;

	/* the request that it waits for, and its outcome */
	bool is_waiting; /* a request was sent, and its result not yet taken */
	bool has_result;
	const char *sqlstate; /* NULL: no error */
	ErrCode error_code;
	char message[512];		  /* of the error, or a notice */
	bool has_changed_nothing; /* apply has said so */

	SqlExecReader reader;
	uint64_t auth_stamp;		 /* store_permission_stamp() at the start */
	int64_t role_end_s;			 /* user_next_end_s() at that time */
	uint64_t nread_perm_changes; /* of the store at that time */
	Buf roles;					 /* of the user at that time; in mcx */
	SessionToken *token; /* a reference to the credential of reader.identity */
	MemberRows *member_rows; /* NULL: none are needed, or not yet */
	const char *warning;	 /* of the last reply of a member; NULL: none */
	KeyRange scan;			 /* the last range of keys for the audit */
	uint32_t nscans;		 /* such ranges so far */
	bool awaits_audit; /* the query is paused until the audit has that range */
	SqlExecQuery *query;
	const ConsoleValue *held; /* a row that the client has had no room for */
	Undo *undo;				  /* NULL: another statement, or not begun */
	AdminPlan plan;
	uint32_t next_step;
	Report report;
	uint32_t next_value;

	uint64_t nrows; /* in all */
	uint32_t nout;	/* since execute_run() last ended with EXECUTE_SUSPENDED */
	char tag[64];
};

typedef struct ConsoleCursor
{
	LIST_ENTRY(ConsoleCursor) link;
	char name[NAMEDATALEN];
	Portal *portal;
	uint64_t number; /* ConsoleSession.ndeclared after its DECLARE */
} ConsoleCursor;

typedef struct Savepoint Savepoint;

struct ConsoleSession
{
	MemContext *mcx;
	ExecuteOps ops;
	char *user; /* NULL before the login */
	Credentials credentials;
	SubRequest *subreq;
	bool is_admin;
	bool sees_all;			   /* an auditor or an administrator */
	const char *cancel_reason; /* NULL: no cancel is pending */
	bool forbids_changes;
	bool is_over; /* the login is not valid any more */
	int64_t
		renewal_ms;	  /* when the token must be used next; -1: there is none */
	char transaction; /* 'I', 'T', 'E' */
	SqlExec *executor;
	SessionSettings *settings;
	LIST_HEAD(, ConsoleCursor) cursors; /* the newest first */
	uint32_t ncursors;
	uint64_t ndeclared;	  /* cursors so far; ROLLBACK TO sets it back */
	uint64_t nchanges;	  /* requests so far that may have changed the server */
	Savepoint *savepoint; /* the newest; NULL: none */

	/* login */
	char *password; /* of the request Authenticate; NULL: there was none */
	bool is_caught_up;
	bool has_login_result;
	ErrCode login_error;
	char login_text[512];
};

/* ---- execute.c ---- */

/* A request has ended: call ExecuteOps.resume(). */
extern void execute_resume(ConsoleSession *session);
extern void execute_note_admin(ConsoleSession *session,
							   const Identity *identity);
/*
 * False with the error set: the transaction has failed, and the statement does
 * not end it.
 */
extern bool execute_allows_statement(const ConsoleSession *session,
									 const Statement *s, ConsoleError *error);
extern void execute_note_lost_login(ConsoleSession *session, ErrCode code,
									ConsoleError *error);
extern const char *execute_sqlstate(ErrCode code);

/* ---- cursor.c ---- */
extern bool cursor_declare(Portal *portal, ConsoleError *error);
extern ExecuteResult cursor_fetch(Portal *portal, const RowSink *rows,
								  ConsoleError *error);
extern ConsoleCursor *cursor_find(const ConsoleSession *session,
								  const char *name);
/* name NULL: all.  False: there is none of this name. */
extern bool cursor_close(ConsoleSession *session, const char *name);
extern void cursor_close_after(ConsoleSession *session, uint64_t number);

/* ---- savepoint.c ---- */
extern bool savepoint_run(ConsoleSession *session, const Statement *s,
						  ConsoleError *error);
extern void savepoint_release_after(ConsoleSession *session,
									const Savepoint *kept);

#endif /* CONSOLE_EXECUTE_INTERNAL_H */
