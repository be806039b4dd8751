/*
 * conncert.c
 *    Follows the certificate of this backend's client: refusal in the
 *    handshake, expiry, and REVOKE CERTIFICATE.
 *
 * Other processes do not rely on these checks, but on the verifier's record.
 *
 * The client is asked to reconnect a little before its certificate expires.
 * Requests that cross the GOAWAY are then still valid, so a client that has a
 * renewed certificate sees no error, and an expired one needs no grace period.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "authn/service.h"
#include "authstore/revokedcert.h"
#include "authz/denials.h"
#include "conncert.h"
#include "storage/ipc/wakeup.h"

#define RECONNECT_LEAD_MS 5000
/* a refused client must not hold its slot while the authenticator is stalled */
#define REPORT_TIMEOUT_MS 1000

static RefusedCertificate offered; /* the reason may be CERT_ACCEPTED */
static CertChain chain;
static bool is_reconnect_pending;

static bool on_certificate(const CertSummary *summary,
						   const CertChain *verified, CertRefusal refusal);
static bool is_chain_revoked(void);
static int64_t remaining_ms(void);

/* Take part in the handshake of this connection. */
void
conncert_begin(Conn *conn)
{
	conn_set_certificate_hook(conn, on_certificate);
}

/* Send the refusal, and wait, because the mailbox is emptied when we exit. */
void
conncert_report_refusal(void)
{
	const int64_t until_ms = clock_monotonic_ms() + REPORT_TIMEOUT_MS;
	Buf text = {0};
	Bytes reply;

	if (offered.reason == CERT_ACCEPTED)
		return;
	service_encode(&(ServiceRequest) {.kind = SERVICE_REFUSED_CERTIFICATE,
									  .refused = offered},
				   &text);
	mailbox_send(MAILBOX_AUDIT, buf_bytes(&text));
	buf_free(&text);
	while (mailbox_poll(MAILBOX_AUDIT, &reply) == MAILBOX_WAITING &&
		   wakeup_await(until_ms))
		continue;
}

/* Check the chain against the clock and the replicated revocations. */
const char *
conncert_find_loss(void)
{
	if (chain.n == 0)
		return NULL;
	if (remaining_ms() <= 0)
		return "its client certificate has expired";
	return is_chain_revoked() ? "its client certificate is revoked" : NULL;
}

/* Is it time to ask the client to reconnect? */
bool
conncert_take_reconnect(void)
{
	if (!is_reconnect_pending || remaining_ms() > RECONNECT_LEAD_MS)
		return false;
	is_reconnect_pending = false;
	return true;
}

/* Convert the time of the next step to the clock of the event loop. */
int64_t
conncert_next_timer_ms(void)
{
	int64_t left_ms;

	if (chain.n == 0)
		return -1;
	left_ms = remaining_ms() - (is_reconnect_pending ? RECONNECT_LEAD_MS : 0);
	return left_ms > 0 ? clock_monotonic_ms() + left_ms : 0;
}

/* ConnCertificateHook: remember the certificate, and veto a revoked one. */
static bool
on_certificate(const CertSummary *summary, const CertChain *verified,
			   CertRefusal refusal)
{
	chain = *verified;
	offered.summary = *summary;
	offered.reason = is_chain_revoked() ? CERT_REVOKED : refusal;
	denials_set_certificate(&offered.summary);
	/* a client that returns with the old certificate stays until it expires */
	is_reconnect_pending = remaining_ms() > RECONNECT_LEAD_MS;
	return offered.reason == CERT_ACCEPTED;
}

/* Uses the caller's pinned version, if there is one. */
static bool
is_chain_revoked(void)
{
	const bool is_revoked = revokedcert_in_chain(store_pin(), &chain);

	store_unpin();
	return is_revoked;
}

/* The time until the first certificate of the chain expires. */
static int64_t
remaining_ms(void)
{
	return chain.expires_s * 1000 - clock_realtime_ms();
}
