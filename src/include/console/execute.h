/*
 * execute.h
 *    Statements of a console session: prepared, bound, run.
 *
 *  execute_login()      once, with user and password
 *  execute_admit()      before each statement: may the user still use the console?
 *  execute_prepare()    text -> Prepared: types of parameters and columns, without running it
 *  execute_bind()       -> Portal: with parameters
 *  execute_run()        rows, in parts; may have to wait
 *
 * Nothing here blocks.  A function that has to wait for the raft worker or the
 * authenticator returns EXECUTE_PENDING, and ops->resume() tells when to call
 * it again.  A session has one running portal at a time.  The functions that
 * return pointers keep the memory as long as the object lives.
 */
#ifndef CONSOLE_EXECUTE_H
#define CONSOLE_EXECUTE_H

#include "console/console.h"
#include "utils/mmgr.h"

typedef struct ConsoleSession ConsoleSession;
typedef struct Prepared Prepared;
typedef struct Portal Portal;

typedef enum ExecuteResult
{
	EXECUTE_DONE,
	EXECUTE_PENDING,   /* call again after ops->resume() */
	EXECUTE_SUSPENDED, /* run: max_rows rows are out, and there may be more */
	EXECUTE_FULL,	/* run: rows.put() has returned false; call again when there
					   is room */
	EXECUTE_PAUSED, /* run: has worked for some milliseconds; call again after a
					   look at other events */
	EXECUTE_FAILED	/* error is set */
} ExecuteResult;

#define SQLSTATE_CANCELED "57014"

typedef struct ExecuteOps
{
	/*
	 * A request has ended.  A request that ends at once calls this from within
	 * a function of this header.  So resume() must only end a wait that began
	 * with EXECUTE_PENDING, and must not call any of these functions itself.
	 */
	void (*resume)(void *arg);

	/*
	 * DEALLOCATE: forget a statement that the client prepared by the protocol,
	 * or all if name is NULL.  False: there is none of this name.  Called from
	 * within execute_run(), also for the statement that runs.
	 */
	bool (*deallocate)(void *arg, const char *name);
	void *arg;
} ExecuteOps;

/* In a backend of the console, before it restricts its system calls. */
extern void execute_prepare_process(void);

/* common_name: user of the connection (certificate, peer), or empty */
extern ConsoleSession *execute_open(MemContext *mcx, Bytes common_name,
									const ExecuteOps *ops);
extern void execute_close(ConsoleSession *session);

typedef enum LoginDemand
{
	LOGIN_ACCEPTED,
	LOGIN_NEEDS_PASSWORD
} LoginDemand;

/*
 * user NULL: the token of execute_set_token() or the connection names the user.
 * password NULL: none was asked for yet.  EXECUTE_DONE: *demand says how it
 * goes on.  EXECUTE_FAILED: refused, with the same error for all reasons that
 * concern the user.
 */
extern ExecuteResult execute_login(ConsoleSession *session, const char *user,
								   const char *password, LoginDemand *demand,
								   ConsoleError *error);

/* Before execute_login(): the token of an earlier login.  It is copied. */
extern void execute_set_token(ConsoleSession *session, Bytes token);
/* The session's token; empty: it has none. */
extern Bytes execute_token(const ConsoleSession *session);

/*
 * Check that the user may still use the console.  Call it before a statement is
 * parsed, bound, described or started, and not while a portal runs.  After
 * EXECUTE_FAILED, execute_is_over() tells whether the refusal is final.
 */
extern ExecuteResult execute_admit(ConsoleSession *session,
								   ConsoleError *error);

/* Returns true with the warning set, if the server is in permissive mode. */
extern bool execute_warns_of_permissive(ConsoleError *warning);

/* The user's name and administrator status, for parameters of the session. */
extern const char *execute_user(const ConsoleSession *session);
extern bool execute_is_admin(const ConsoleSession *session);
extern bool execute_sees_all(const ConsoleSession *session);

/*
 * "SET application_name = ..." changes it; NULL: there is no such setting of
 * the session.
 */
extern const char *execute_setting(const ConsoleSession *session,
								   const char *name);
/* For the StartupMessage; an unknown name is ignored. */
extern void execute_set_default(ConsoleSession *session, const char *name,
								const char *value);
/* Refuse all changes with 25006, whatever SET and BEGIN say. */
extern void execute_forbid_changes(ConsoleSession *session);
/* Before ReadyForQuery: outside BEGIN, the mode of SET TRANSACTION ends here.
 */
extern void execute_end_implicit_transaction(ConsoleSession *session);

/*
 * The length of the first statement in a text with several, with its semicolon.
 * The rest of an unfinished one belongs to it.
 */
extern size_t execute_first_length(Bytes text);

/*
 * types: of the parameters, PG_UNKNOWN where the client does not say.  NULL
 * with the error set.  An empty statement is prepared, too: execute_tag() of
 * its portal is "".  text is valid UTF-8 without a zero byte; it and the types
 * are copied.
 */
extern Prepared *execute_prepare(ConsoleSession *session, Bytes text,
								 const PgType *types, uint32_t ntypes,
								 ConsoleError *error);
extern uint32_t execute_parameters(const Prepared *prepared,
								   const PgType **types);
/* 0: it returns no rows */
extern uint32_t execute_columns(const Prepared *prepared,
								const ConsoleColumn **columns);
extern bool execute_is_copy(
	const Prepared *prepared); /* COPY (...) TO STDOUT */
extern bool execute_is_csv(const Prepared *prepared, bool *has_header);
/*
 * Its portals stay valid, and so do its columns until the last of them is
 * dropped.
 */
extern void execute_forget(Prepared *prepared);
/*
 * A copy in mcx of the columns of a cursor (DECLARE); 0: there is no such
 * cursor.
 */
extern uint32_t execute_cursor(const ConsoleSession *session, const char *name,
							   MemContext *mcx, const ConsoleColumn **columns);

/*
 * values: as many as the statement has parameters; copied.  NULL with the error
 * set.
 */
extern Portal *execute_bind(Prepared *prepared, const ConsoleValue *values,
							ConsoleError *error);

typedef struct RowSink
{
	/*
	 * Returns false, and does not take the row, if the client has too much
	 * unread.  Then execute_run() returns EXECUTE_FULL, and puts the row again
	 * when it is called again.  There is always room for the first row of a
	 * call.
	 */
	bool (*put)(void *arg, const ConsoleValue *values, uint32_t n);
	/* A warning about the result, before its first row. */
	void (*warn)(void *arg, const char *text);
	void *arg;
} RowSink;

/*
 * max_rows 0: all.  After EXECUTE_PENDING, FULL or PAUSED call it again with
 * the same max_rows: the rows that are out count.  After EXECUTE_SUSPENDED the
 * count begins again.
 */
extern ExecuteResult execute_run(Portal *portal, uint32_t max_rows,
								 const RowSink *rows, ConsoleError *error);
/*
 * After EXECUTE_DONE: "SELECT 3", "GRANT", "BEGIN"; "" for an empty statement.
 */
extern const char *execute_tag(const Portal *portal);
/* After EXECUTE_DONE: something that the client should know; NULL: nothing. */
extern const char *execute_notice(const Portal *portal);
extern void execute_drop(Portal *portal);

/*
 * The login is not valid any more, which the last error says.  The client has
 * to connect again.
 */
extern bool execute_is_over(const ConsoleSession *session);

/* 'I': no transaction, 'T': in one, 'E': in a failed one. */
extern char execute_transaction(const ConsoleSession *session);
/*
 * An error has ended what ran: a transaction is failed from now on, and its
 * cursors are closed.
 */
extern void execute_note_failure(ConsoleSession *session);

/*
 * A query may hold a version of the store for some time only, and a login must
 * be used now and then.  Call execute_on_timer() when the time of
 * execute_next_timer_ms() has come (clock_coarse_ms(); -1: never), whatever the
 * session waits for.
 */
extern int64_t execute_next_timer_ms(const ConsoleSession *session);
extern void execute_on_timer(ConsoleSession *session, int64_t now_ms);

/*
 * The client wants the running statement to end: the next execute_run() fails
 * with 57014 and this message, which must be a constant.  If a batch of a
 * restore fails meanwhile, its error is reported instead.
 */
extern void execute_cancel(ConsoleSession *session, const char *reason);

#endif /* CONSOLE_EXECUTE_H */
