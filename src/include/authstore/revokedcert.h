/*
 * revokedcert.h
 *    The client certificates that REVOKE CERTIFICATE has revoked.
 *
 * Readers need a pinned version, from which the results borrow.  Only apply and
 * the loader change a draft.
 */
#ifndef AUTHSTORE_REVOKEDCERT_H
#define AUTHSTORE_REVOKEDCERT_H

#include <stdbool.h>

#include "authstore/authstore.h"
#include "common/certid.h"

/* An item of StoreVersion.revoked_certificates, with the key of its row. */
typedef struct RevokedCert
{
	CowItem item;
	Bytes record; /* of its row in the table "auth" */
	CertificateOp certificate;
	Bytes revoked_by; /* a user; empty if authentication was off */
	uint8_t bytes[];  /* key and record, into which the fields above point */
} RevokedCert;

/* NULL if no certificate with this fingerprint is revoked. */
extern const RevokedCert *revokedcert_find(const StoreVersion *v,
										   const uint8_t *fingerprint);

/* Is any certificate of the chain revoked? */
extern bool revokedcert_in_chain(const StoreVersion *v, const CertChain *chain);

/*
 * Carry out LOGOP_CERTIFICATE_REVOKE or LOGOP_CERTIFICATE_REINSTATE, and pass
 * the row to the sink.  Returns false if there was nothing to change.
 */
extern bool revokedcert_apply(StoreVersion *draft, const LogOp *op,
							  const AuthSink *sink);

/* for state/statelist.h */
extern void revokedcert_save(const StoreVersion *v, const CowItem *item,
							 Buf *out);
extern const char *revokedcert_load(StoreVersion *draft, Bytes key,
									Bytes record);

#endif /* AUTHSTORE_REVOKEDCERT_H */
