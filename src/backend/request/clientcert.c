/*
 * clientcert.c
 *    The certificate of each backend's client, as process statistics: for the
 *    console.
 */
#include "server.h"

/* libraries */
#include <openssl/x509.h>

/* this layer and below */
#include "request/clientcert.h"
#include "storage/ipc/procstat.h"

void
clientcert_show(const Conn *conn)
{
	const X509 *x509 = conn_verified_certificate(conn);
	ClientCertificate shown = {0};
	BIO *text;
	struct tm end;

	if (x509 == NULL || (text = BIO_new(BIO_s_mem())) == NULL)
		return;
	if (ASN1_TIME_to_tm(X509_get0_notAfter(x509), &end) == 1)
		shown.expires_ms = (int64_t) timegm(&end) * 1000;
	(void) i2a_ASN1_INTEGER(text, X509_get0_serialNumber(x509));
	(void) BIO_read(text, shown.serial, sizeof(shown.serial) - 1);
	(void) BIO_reset(text);
	(void) X509_NAME_print_ex(text, X509_get_issuer_name(x509), 0,
							  XN_FLAG_RFC2253);
	(void) BIO_read(text, shown.issuer, sizeof(shown.issuer) - 1);
	BIO_free(text);
	procstat_put(PROCSTAT_CERTIFICATE, 0, &shown, sizeof(shown));
}

/* A backend that was taken over can write any record. */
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
	certificate->serial[sizeof(certificate->serial) - 1] = '\0';
	certificate->issuer[sizeof(certificate->issuer) - 1] = '\0';
	return owner == slot && is_current;
}
