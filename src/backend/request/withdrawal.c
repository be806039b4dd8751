/*
 * withdrawal.c
 *    Keeps data from a connection whose own credential is no longer valid.
 *
 * The test runs after a response was computed, so it sees a version of the
 * store that is at least as new as the data.  Therefore nothing that was
 * written after a revocation reaches the client, even with authentication off.
 * session/backend.c closes the connection.
 */
#include "server.h"

/* this layer and below */
#include "request/withdrawal.h"

static bool (*check)(void);
static uint32_t nwrites;

static void forget_write(void *unused);

/* Install the test of this process's connection. */
void
withdrawal_set_check(bool (*is_withdrawn)(void))
{
	check = is_withdrawn;
}

/* Has the connection lost its credential? */
bool
withdrawal_has_begun(void)
{
	return check != NULL && check();
}

/* Count a write until its request is destroyed, unless it may last for ever. */
void
withdrawal_note_write(Request *req)
{
	if (check == NULL || (req->rpc->flags & RPC_FLAG_ENDLESS) != 0)
		return;
	nwrites++;
	mcx_on_reset(req->mcx, forget_write, NULL);
}

/* Does the client wait for the result of a write? */
bool
withdrawal_has_writes(void)
{
	return nwrites > 0;
}

/* Called when the memory context of a counted request is destroyed. */
static void
forget_write(void *unused)
{
	Assert(nwrites > 0);
	nwrites--;
}
