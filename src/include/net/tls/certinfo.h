/*
 * certinfo.h
 *    Describes OpenSSL's certificates in the terms of common/certid.h.
 *
 * The functions borrow their arguments, and are FATAL if memory runs out.
 */
#ifndef NET_TLS_CERTINFO_H
#define NET_TLS_CERTINFO_H

#include <openssl/x509.h>

#include "common/certid.h"

/* the issuer of a list from `clav_follow export-crl`, which no CA has signed */
#define EXPORTED_CRL_COMMON_NAME "clav_follow export-crl"

/* Append a whole serial number, in the form of certid_read_serial(). */
extern void certinfo_put_serial(const ASN1_INTEGER *serial, Buf *out);

/* Append a whole name as in RFC 4514, in printable ASCII. */
extern void certinfo_put_name(const X509_NAME *name, Buf *out);

/* The certificate need not be verified. */
extern void certinfo_summarize(const X509 *cert, CertSummary *summary);

/* certs is a verified chain of 1 to CERT_MAX_CHAIN certificates. */
extern void certinfo_describe_chain(STACK_OF(X509) *certs, CertChain *chain);

/* Was this list exported for etcd?  It then applies to no certificate here. */
extern bool certinfo_is_exported_list(const X509_CRL *crl);

/* The reason for an X509_V code. */
extern CertRefusal certinfo_refusal(int error);

#endif /* NET_TLS_CERTINFO_H */
