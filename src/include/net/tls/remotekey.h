/*
 * remotekey.h
 *    A private key for OpenSSL that another process holds.
 *
 * libssl takes it like any private key and gets its signatures from it.  It has
 * only the public key and passes each signature on to the function set here.
 */
#ifndef NET_TLS_REMOTEKEY_H
#define NET_TLS_REMOTEKEY_H

#include <stddef.h>
#include <stdint.h>

#include "net/tls/signing.h"

struct evp_pkey_st;
struct x509_st;

/*
 * Returns the length of the signature, or 0 if there is none.  Called within a
 * handshake, which waits for it.
 */
typedef size_t (*RemoteKeySignFn)(const SigningRequest *request,
								  uint8_t *signature, size_t size);

/* For this process; without a function there are no signatures. */
extern void remotekey_set_signer(RemoteKeySignFn sign);

/*
 * The key that belongs to the certificate: RSA, RSA-PSS, EC, Ed25519 or Ed448.
 * The caller frees it.  NULL: OpenSSL's error queue may say why.
 */
extern struct evp_pkey_st *remotekey_create(const struct x509_st *cert);

#endif /* NET_TLS_REMOTEKEY_H */
