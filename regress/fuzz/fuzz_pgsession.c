/*
 * fuzz_pgsession.c
 *    Any bytes into the console's protocol, with statements that wait and
 *    pause.
 *
 * The first byte chooses, bit by bit: 0, one byte at a time; 1, statements
 * wait; 2, they pause; 4, the server is told to stop in the middle; 5,
 * statements are cancelled.  It is an error if a statement or a portal is left
 * in the end.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

#include "../unit/guc_double.h"
#include "../unit/pg_client.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void
cancel(int32_t pid, uint32_t key)
{
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	uint8_t choice = size == 0 ? 0 : data[0];
	PgConn conn = {.is_local = true, .cancel = cancel};
	PgClient client;

	if (size == 0)
		return 0;
	elog_set_level(LOG_LEVEL_FATAL);
	doubled.ncalls = 0;
	doubled.is_waiting = false;
	doubled.pends_each = choice & 2 ? 3 : 0;
	doubled.pauses_each = choice & 4 ? 2 : 0;
	client_open(&client, &conn);
	client_send(&client, bytes_make(data + 1, size / 2), choice & 1);
	if (choice & 16)
		pgsession_shutdown(client.session);
	if (choice & 32)
		pgsession_cancel(client.session);
	client_send(&client, bytes_make(data + 1 + size / 2, size - 1 - size / 2),
				choice & 1);
	client_close(&client);
	if (doubled.nprepared != 0 || doubled.nportals != 0 ||
		doubled.nsessions != 0)
		abort();
	return 0;
}
