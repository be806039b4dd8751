/*
 * verifier.c
 *    The verifier: checks client certificates for the backends, and records the
 *    user of each such connection.
 *
 * A backend has checked the certificate too, but its client may have
 * compromised it.  So only the verifier's record is trusted (authn/connauth.h).
 * The design is in doc/internals/design/tls.md, "The verifier".
 *
 * After a change of trusted CAs, revocation lists, settings, HBA rules or
 * roles, the verifier checks all connections again, and revokes those that
 * would not get their record now.  It keeps no state for that: the transcripts
 * stay in shared memory.  So a new verifier just checks all connections.
 *
 * Expiry and REVOKE CERTIFICATE need no transcript, because the record contains
 * the chain.  A periodic sweep revokes those connections, and so wakes their
 * backends.  Writes and keys of values are refused even before that sweep.
 *
 * The transcripts are hostile input.  The verifier is sealed like a backend and
 * has nearly the same filter for system calls, which is why this file is in the
 * layer of the backend.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "authn/connuser.h"
#include "authn/hba/hba_check.h"
#include "authstore/revokedcert.h"
#include "net/tls/tls.h"
#include "session/sandbox.h"
#include "state/mvcc/valuecipher.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/published.h"
#include "storage/ipc/wakeup.h"

#define SWEEP_INTERVAL_MS 500

/* When one of these changes, all connections are checked again. */
typedef struct Versions
{
	uint64_t reload_generation;
	uint64_t certificate_generation;
	uint64_t auth_stamp;
	uint64_t recheck_requests;
} Versions;

static TlsContext *trust; /* NULL: the server has no TLS */
static Versions seen;

/* a pass over all slots is due; a new verifier may have missed anything */
static bool is_recheck_due = true;
/* the next slot of the running pass; -1: none runs */
static int recheck_slot = -1;
/* of the next sweep; -1: no connection has a certificate */
static int64_t sweep_ms;

static int64_t sleep_ms(void);
static void follow_changes(void);
static void sweep_chains(void);
static void recheck_next(void);
static void take_trust(void);
static void take_rules(void);
static void check_slot(int slot, bool is_recheck);
static const char *decide(int slot, Bytes transcript, ConnectionAuth *auth);
static const char *find_loss(const ConnectionAuth *recorded,
							 const ConnectionAuth *now);
static void revoke_connection(int slot, uint64_t generation);

/* Check the handshakes of backends until the server stops. */
void
VerifierMain(const AuxiliaryStart *start)
{
	uint64_t generation;
	int slot;

	elog_use_pipe();
	auxprocess_begin(start, "verifier");
	trust = start->tls;
	seen.reload_generation = start->reload_generation;
	control_seal();
	connauth_allow_verifier();
	valuecipher_allow_revocations();
	handshake_serve();
	sandbox_enter_verifier(auxprocess_signal_fd(),
						   wakeup_fd(control_own_slot()));

	/* a transcript that has ended one verifier must not end each successor */
	generation = handshake_current(&slot);
	if (generation != 0)
	{
		revoke_connection(slot, generation);
		valuecipher_note_revocation();
	}

	/*
	 * A slot is taken before the wait and checked after it.  So the rules are
	 * at least as new as those of its backend.
	 */
	slot = -1;
	while (auxprocess_wait(slot >= 0 ? 0 : sleep_ms()))
	{
		follow_changes();
		if (slot >= 0)
			check_slot(slot, false);
		recheck_next();
		if (sweep_ms >= 0 && clock_monotonic_ms() >= sweep_ms)
			sweep_chains();
		slot = handshake_next();
	}
	auxprocess_end();
}

/* ---- static ---- */

/* How long the process may sleep if no handshake waits; -1: until woken. */
static int64_t
sleep_ms(void)
{
	if (recheck_slot >= 0 || is_recheck_due)
		return 0;
	return sweep_ms >= 0 ? SWEEP_INTERVAL_MS : -1;
}

/*
 * Load new HBA rules and trusted CAs, and schedule a recheck of all connections
 * if anything relevant has changed.  The postmaster wakes this process after a
 * reload, and the authenticator wakes it after a change of roles.
 */
static void
follow_changes(void)
{
	Versions now = {
		.reload_generation = auxprocess_reload_generation(),
		.certificate_generation = control_certificate_generation(),
		.recheck_requests = handshake_recheck_requests(),
	};
	bool is_reloaded = now.reload_generation != seen.reload_generation;

	if (is_reloaded)
		take_rules();
	if (is_reloaded ||
		now.certificate_generation != seen.certificate_generation)
		take_trust();
	if (hba_uses_roles())
	{
		now.auth_stamp = store_auth_stamp(store_pin());
		store_unpin();
	}
	if (memcmp(&now, &seen, sizeof(now)) != 0)
		is_recheck_due = true;
	seen = now;
}

/* Revoke the connections whose chain has expired or has been revoked. */
static void
sweep_chains(void)
{
	const int64_t next_ms = clock_monotonic_ms() + SWEEP_INTERVAL_MS;
	const StoreVersion *v = store_pin();

	sweep_ms = -1;
	for (int slot = 0; slot < (int) control_slots_used(); slot++)
	{
		const uint64_t generation = control_generation(slot);
		ConnectionAuth auth;

		if (!connauth_get(slot, generation, &auth) || auth.chain == NULL ||
			connauth_is_revoked(slot, generation))
			continue;
		sweep_ms = next_ms;
		if (clock_realtime_s() >= auth.chain->expires_s ||
			revokedcert_in_chain(v, auth.chain))
		{
			revoke_connection(slot, generation);
			valuecipher_note_revocation();
		}
	}
	store_unpin();
}

/*
 * Recheck a single slot, so that new connections do not wait for a whole pass.
 */
static void
recheck_next(void)
{
	if (recheck_slot < 0 && is_recheck_due)
	{
		recheck_slot = 0;
		is_recheck_due = false;
	}
	if (recheck_slot < 0)
		return;
	check_slot(recheck_slot++, true);
	if ((uint32_t) recheck_slot >= control_slots_used())
		recheck_slot = -1;
}

/*
 * Load the trusted CAs that the postmaster has published.  If the postmaster is
 * replacing the text right now, it announces the change afterwards.  After a
 * FATAL, the next verifier inherits the postmaster's current CAs.
 */
static void
take_trust(void)
{
	char error[512];
	Buf text = {0};

	if (trust != NULL && published_get(PUBLISHED_TRUST, &text) &&
		!bytes_equal(buf_bytes(&text), tls_context_trust(trust)))
	{
		tls_context_destroy(trust);
		trust = tls_trust_create(buf_bytes(&text), error, sizeof(error));
		if (trust == NULL)
			elog_fatal("could not reload the trusted CAs: %s", error);
	}
	buf_free(&text);
}

/* Load the published HBA rules, in the same way as take_trust(). */
static void
take_rules(void)
{
	char error[512];
	Buf text = {0};

	if (published_get(PUBLISHED_HBA, &text) &&
		!hba_install(buf_bytes(&text), error, sizeof(error)))
		elog_fatal("could not reload the HBA rules: %s", error);
	buf_free(&text);
}

/*
 * Verify the slot's transcript if it is new; each connection gets one attempt.
 * Otherwise, with is_recheck, check the slot's record again.
 *
 * The slot may get a new owner meanwhile.  That is harmless, because the result
 * is written for the old generation.
 */
static void
check_slot(int slot, bool is_recheck)
{
	uint64_t generation = control_generation(slot);
	ConnectionAuth recorded;
	ConnectionAuth now;
	Buf transcript = {0};
	const char *reason;
	bool is_new;

	if (!connauth_get(slot, generation, &recorded) ||
		connauth_is_revoked(slot, generation) ||
		(recorded.is_from_verifier && !is_recheck))
		return;
	is_new = handshake_get(slot, &transcript) && !recorded.is_from_verifier;
	if (!is_new && !(is_recheck && recorded.is_admitted))
	{
		buf_free(&transcript);
		return;
	}
	handshake_set_current(slot, generation);
	(void) INJECTION_POINT("verifier-checks");
	now = (ConnectionAuth) {.is_tls = is_new || recorded.is_tls};
	reason = decide(slot, buf_bytes(&transcript), &now);
	if (reason == NULL && !is_new)
		reason = find_loss(&recorded, &now);
	buf_free(&transcript);

	if (reason != NULL)
	{
		/* an uncompromised backend logs the end of its connection itself */
		elog_write(is_new ? LOG_LEVEL_WARNING : LOG_LEVEL_DEBUG, NULL, NULL,
				   "refused the client of process %d: %s",
				   (int) control_pid(slot), reason);
		revoke_connection(slot, generation);
		/* a new client has received no key for its certificate */
		if (!is_new)
			valuecipher_note_revocation();
	}
	else if (is_new)
	{
		connauth_set_verified(slot, generation, &now);
		if (now.chain != NULL && sweep_ms < 0)
			sweep_ms = 0;
		wakeup_send(slot);
	}
	handshake_set_current(slot, 0);
}

/*
 * Complete *auth, which has is_tls.  An empty transcript stands for a client
 * without a certificate.  Returns NULL, or why the client is refused.
 * *auth is valid until the next call.
 */
static const char *
decide(int slot, Bytes transcript, ConnectionAuth *auth)
{
	const HandshakeStart start = *handshake_start(slot);
	ClientNames client = {.is_verified = transcript.len > 0};
	const char *reason = NULL;
	static TranscriptClient proved;

	proved = (TranscriptClient) {0};
	if (client.is_verified)
	{
		reason = transcript_verify(transcript, &start.binding, trust, &proved);
		if (revokedcert_in_chain(store_pin(), &proved.chain))
			reason = "its certificate is revoked";
		store_unpin();
		auth->chain = &proved.chain;
		client.takes_common_name = tls_context_takes_common_name(trust);
		client.names = buf_bytes(&proved.names);
	}
	else if (auth->is_tls && tls_context_checks_clients(trust))
	{
		auth->needs_auth_enabled = true;
		if (!start.may_lack_certificate || !guc_client_cert_optional)
			reason = "it has no certificate";
	}
	auth->is_admitted = reason == NULL;
	if (auth->is_admitted)
		connuser_decide(slot, &client, auth);
	memcpy(auth->certificate.serial, proved.summary.serial, CERT_SERIAL_BYTES);
	buf_free(&proved.names);
	return reason;
}

/*
 * Return why the recorded authorization is no longer justified, or NULL if it
 * still is.
 */
static const char *
find_loss(const ConnectionAuth *recorded, const ConnectionAuth *now)
{
	if (recorded->needs_auth_enabled && !guc_client_cert_optional)
		return "it has no certificate";
	if (memcmp(&recorded->certificate, &now->certificate,
			   sizeof(now->certificate)) != 0)
		return "its certificate does not match the recorded one";
	if (recorded->chain != NULL && now->chain != NULL &&
		!certid_chain_covers(recorded->chain, now->chain))
		return "its chain has changed";
	if (recorded->user.len > 0 && !bytes_equal(recorded->user, now->user))
		return "the rules now map it to a different user";
	return NULL;
}

/* Revoke the connection's record, and wake its backend so that it notices. */
static void
revoke_connection(int slot, uint64_t generation)
{
	connauth_revoke(slot, generation);
	wakeup_send(slot);
}
