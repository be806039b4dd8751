/*
 * conncert.h
 *    Follows the certificate of this backend's client: refusal in the
 *    handshake, expiry, and REVOKE CERTIFICATE.
 */
#ifndef SESSION_CONNCERT_H
#define SESSION_CONNCERT_H

#include <stdbool.h>
#include <stdint.h>

#include "net/conn.h"

/* Call before the handshake, if the listener has trusted CAs. */
extern void conncert_begin(Conn *conn);

/*
 * After a failed handshake: if the certificate was the cause, tell the
 * authenticator.  Blocks briefly.
 */
extern void conncert_report_refusal(void);

/* Why the certificate is no longer valid, as a static text; otherwise NULL. */
extern const char *conncert_find_loss(void);

/* Returns true once, shortly before the certificate expires. */
extern bool conncert_take_reconnect(void);

/* When to call the last two functions again (CLOCK_MONOTONIC); -1: never. */
extern int64_t conncert_next_timer_ms(void);

#endif /* SESSION_CONNCERT_H */
