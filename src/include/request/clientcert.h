/*
 * clientcert.h
 *    The certificate of each backend's client, for the console.
 */
#ifndef REQUEST_CLIENTCERT_H
#define REQUEST_CLIENTCERT_H

#include <stdbool.h>
#include <stdint.h>

#include "net/conn.h"

typedef struct ClientCertificate
{
	int64_t expires_ms; /* since 1970 */
	CertSummary summary;
} ClientCertificate;

/* Backend, after the handshake.  Shows only a certificate that was verified. */
extern void clientcert_show(const Conn *conn);

/*
 * Any process: copy the certificate of the client in this slot.  False if the
 * client has none.
 */
extern bool clientcert_get(int slot, ClientCertificate *certificate);

#endif /* REQUEST_CLIENTCERT_H */
