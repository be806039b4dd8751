/*
 * clientcert.c
 *    The certificate of each backend's client, as process statistics: for the
 *    console.
 */
#include "server.h"

/* libraries */
#include <openssl/x509.h>

/* this layer and below */
#include "net/tls/certinfo.h"
#include "request/clientcert.h"
#include "storage/ipc/procstat.h"

/*
 * Publish the client's verified certificate for display.  No access decision
 * depends on this record.
 */
void
clientcert_show(const Conn *conn)
{
	const X509 *x509 = conn_verified_certificate(conn);
	ClientCertificate shown = {0};
	struct tm end;

	if (x509 == NULL)
		return;
	if (ASN1_TIME_to_tm(X509_get0_notAfter(x509), &end) == 1)
		shown.expires_ms = (int64_t) timegm(&end) * 1000;
	certinfo_summarize(x509, &shown.summary);
	procstat_put(PROCSTAT_CERTIFICATE, 0, &shown, sizeof(shown));
}

/*
 * Copy the record of a slot.  A compromised backend can write any bytes there,
 * so the strings are terminated here.
 */
bool
clientcert_get(int slot, ClientCertificate *certificate)
{
	/* each slot has one record */
	uint32_t position = (uint32_t) slot;
	int owner;
	bool is_current;

	if (!atomic_load(&control_slot(slot)->has_certificate) ||
		!procstat_next(PROCSTAT_CERTIFICATE, &position, certificate,
					   sizeof(*certificate), &owner, &is_current))
		return false;
	certid_terminate(&certificate->summary);
	return owner == slot && is_current;
}
