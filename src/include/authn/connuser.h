/*
 * connuser.h
 *    The user of a connection that shows no token.
 *
 * Without HBA rules this is the CN of the client's certificate, if
 * client_cert_auth is on.  With rules, it is the user whom a rule with cert,
 * peer or trust names (authn/hba/hba_check.h).
 */
#ifndef AUTHN_CONNUSER_H
#define AUTHN_CONNUSER_H

#include <stdbool.h>

#include "authn/hba/hba.h"
#include "lib/bytes.h"
#include "net/conn.h"

/*
 * Before the process restricts its system calls: look up the user who has
 * opened a Unix socket.
 */
extern void connuser_prepare(const Conn *conn);

/*
 * After the handshake, and again when the rules have changed.  Empty: the
 * connection has no user.  At most AUTH_MAX_NAME_BYTES.  The text is valid
 * until the next call.
 */
extern Bytes connuser_find(const Conn *conn);

/* After the handshake: the client's certificate, as HBA rules see it. */
extern HbaCertificate connuser_certificate(const Conn *conn);

/*
 * Have roles changed since connuser_find(), so that the connection may have
 * lost its user?
 */
extern bool connuser_is_stale(void);

#endif /* AUTHN_CONNUSER_H */
