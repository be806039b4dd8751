/*
 * consoleconn.c
 *    What a console session is told of its connection.
 */
#include "server.h"

/* system */
#include <time.h>
#include <unistd.h>

/* lib and utils */
#include "lib/random.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authn/handshake.h"
#include "authn/service.h"
#include "preauth.h"
#include "session/consoleconn.h"
#include "storage/ipc/control.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/raftstatus.h"

/* how long the process of a CancelRequest waits for the admin worker */
#define CANCEL_MS 1000

static uint32_t make_cancel_key(void);
static void cancel(int32_t pid, uint32_t key);

PgConn
consoleconn_make(const Conn *conn, const BackendStart *start, Bytes user)
{
	const HbaOrigin origin = connauth_origin(control_own_slot());
	const MemberCondition own = raftstatus_condition();
	const bool offers_tls = start->tls != NULL;
	const bool is_clear = offers_tls && !conn_is_tls(conn);

	return (PgConn) {
		.common_name = user,
		.is_tls = conn_is_tls(conn),
		.offers_tls = offers_tls,
		.is_local = origin.is_local || hba_address_is_loopback(origin.address),
		.lacks_tls = is_clear && !start->is_plain_too,
		/*
		 * without users, only the certificate keeps unauthenticated clients out
		 */
		.lacks_certificate =
			is_clear && tls_context_checks_clients(start->tls) &&
			!handshake_start(control_own_slot())->may_lack_certificate,
		.refusal = own.effects & EFFECT_REFUSES_ALL ? own.reason : NULL,
		.pid = getpid(),
		.cancel_key = make_cancel_key(),
		.claim_slot = preauth_claim_slot,
		.cancel = cancel,
	};
}

/* Make a random key other than 0, and write it to the slot. */
static uint32_t
make_cancel_key(void)
{
	uint32_t key = 0;

	while (key == 0)
		key = (uint32_t) random_uint64();
	atomic_store(&control_self()->cancel_key, key);
	return key;
}

/*
 * The client has connected only to cancel.  Wait here for the admin worker's
 * reply, because the request of a process that has ended is lost.
 */
static void
cancel(int32_t pid, uint32_t key)
{
	Buf text;
	Bytes reply;

	buf_init(&text, NULL);
	service_encode(
		&(ServiceRequest) {
			.kind = SERVICE_CANCEL,
			.cancel = {(uint32_t) pid, key},
		},
		&text);
	mailbox_send(MAILBOX_ADMIN, buf_bytes(&text));
	buf_free(&text);
	for (int ms = 0; ms < CANCEL_MS; ms++)
	{
		if (mailbox_poll(MAILBOX_ADMIN, &reply) != MAILBOX_WAITING)
			return;
		nanosleep(&(struct timespec) {.tv_nsec = 1000000}, NULL);
	}
}
