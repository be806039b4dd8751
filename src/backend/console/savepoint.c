/*
 * savepoint.c
 *    Savepoints: SAVEPOINT, RELEASE, ROLLBACK TO.
 *
 * ROLLBACK TO undoes what belongs to the session: SET, DECLARE, and the failed
 * state of the transaction.  A change to the server's data takes effect
 * immediately and cannot be undone, so ROLLBACK TO fails if there may have been
 * one.
 */
#include "server.h"

/* this layer and below */
#include "execute_internal.h"

/* each takes about 7 kB */
#define MAX_SAVEPOINTS 1000

struct Savepoint
{
	Savepoint *outer; /* NULL: the first of the transaction */
	uint32_t depth;	  /* from 1 */
	MemContext *mcx;
	const char *name;

	/* the session's fields at the time of SAVEPOINT */
	const SessionSettings *settings;
	uint64_t nchanges;
	uint64_t ndeclared;
};

static bool define(ConsoleSession *session, const char *name,
				   ConsoleError *error);

/*
 * Run SAVEPOINT, RELEASE or ROLLBACK TO.  A name means the newest savepoint
 * that has it.  Returns false with the error set, and then changes nothing.
 * The caller closes the cursors whose numbers are now above ndeclared.
 */
bool
savepoint_run(ConsoleSession *session, const Statement *s, ConsoleError *error)
{
	Savepoint *target = session->savepoint;

	if (session->transaction == 'I')
		return console_fail(
			error, "25P01",
			"savepoints can only be used in transaction blocks");
	if (s->kind == STATEMENT_SAVEPOINT)
		return define(session, s->name, error);
	while (target != NULL && strcmp(target->name, s->name) != 0)
		target = target->outer;
	if (target == NULL)
		return console_fail(error, "3B001", "savepoint \"%s\" does not exist",
							s->name);
	if (s->kind == STATEMENT_RELEASE)
	{
		savepoint_release_after(session, target->outer);
		return true;
	}
	if (target->nchanges != session->nchanges)
		return console_fail(
			error, "0A000",
			"cannot roll back to savepoint \"%s\": changes since then have already taken effect and cannot be undone",
			s->name);
	savepoint_release_after(session, target);
	settings_restore(session->settings, target->settings);
	session->ndeclared = target->ndeclared;
	session->transaction = 'T';
	return true;
}

/* Free the savepoints that are newer than `kept`; all if it is NULL. */
void
savepoint_release_after(ConsoleSession *session, const Savepoint *kept)
{
	while (session->savepoint != kept)
	{
		MemContext *mcx = session->savepoint->mcx;

		session->savepoint = session->savepoint->outer;
		mcx_destroy(mcx);
	}
}

/* Push a savepoint that records the session's settings and counters. */
static bool
define(ConsoleSession *session, const char *name, ConsoleError *error)
{
	Savepoint *outer = session->savepoint;
	uint32_t depth = outer == NULL ? 1 : outer->depth + 1;
	MemContext *mcx;

	if (depth > MAX_SAVEPOINTS)
		return console_fail(error, "54000", "more than %d savepoints are open",
							MAX_SAVEPOINTS);
	mcx = mcx_create(session->mcx, "savepoint");
	session->savepoint = mcx_alloc(mcx, sizeof(Savepoint));
	*session->savepoint =
		(Savepoint) {.outer = outer,
					 .depth = depth,
					 .mcx = mcx,
					 .name = mcx_strdup(mcx, name),
					 .settings = settings_save(session->settings, mcx),
					 .nchanges = session->nchanges,
					 .ndeclared = session->ndeclared};
	return true;
}
