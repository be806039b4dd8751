/*
 * pgquery.h
 *    Queries of a session that is logged in: what each message does.
 *
 * Two protocols.  In the simple one a message Query has a text with any number
 * of statements.  In the extended one a statement goes through Parse, Bind,
 * Describe and Execute; after an error all messages up to the next Sync are
 * ignored, because the client has sent them before it could know.
 */
#ifndef CONSOLE_PGWIRE_PGQUERY_H
#define CONSOLE_PGWIRE_PGQUERY_H

#include "console/execute.h"
#include "lib/buf.h"

/* No row is added to the output beyond this; a single row may be larger. */
#define PGQUERY_OUTPUT_BYTES (256 * 1024)

typedef struct PgQuery PgQuery;

/* Responses are written to out.  Both arguments must outlive the PgQuery. */
extern PgQuery *pgquery_create(ConsoleSession *session, Buf *out);
extern void pgquery_destroy(PgQuery *q);

/*
 * Is it a message that may come here?  If not, client and server do not
 * understand each other any more.
 */
extern bool pgquery_knows(char type);

/*
 * Carry out a message as far as possible.  EXECUTE_DONE: it is over, also with
 * an error for the client.  Otherwise call again with the same message: after
 * ops.resume() for EXECUTE_PENDING, when there is room for EXECUTE_FULL, after
 * a look at other events for EXECUTE_PAUSED.  There are no other results.
 */
extern ExecuteResult pgquery_step(PgQuery *q, char type, Bytes body);
/* Is there a message that pgquery_step() has begun and not ended? */
extern bool pgquery_is_running(const PgQuery *q);

/* Respond to a message with an error instead of carrying it out. */
extern void pgquery_refuse(PgQuery *q, char type, const ConsoleError *error);

/*
 * End the message under way, if there is one, with an error.  reason: its text,
 * a literal.
 */
extern void pgquery_cancel(PgQuery *q, const char *reason);

/* The client may send the next query. */
extern void pgquery_ready(PgQuery *q);

/* For the owner of the session: ExecuteOps.deallocate(). */
extern bool pgquery_deallocate(PgQuery *q, const char *name);

#endif /* CONSOLE_PGWIRE_PGQUERY_H */
