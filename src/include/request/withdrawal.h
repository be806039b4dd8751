/*
 * withdrawal.h
 *    Keeps data from a connection whose own credential is no longer valid.
 *
 * That credential is the client's certificate, or the HBA rule that gave the
 * connection its user.  Its loss affects all requests, even those with a token.
 */
#ifndef REQUEST_WITHDRAWAL_H
#define REQUEST_WITHDRAWAL_H

#include <stdbool.h>

#include "request/request.h"

/*
 * Install the test.  It is called when a request begins and before anything is
 * sent, possibly with a version pinned.  Once true, it must stay true.
 */
extern void withdrawal_set_check(bool (*is_withdrawn)(void));

/* The result of that test; false if there is none. */
extern bool withdrawal_has_begun(void);

/* The request proposes a log entry, so its client must learn the result. */
extern void withdrawal_note_write(Request *req);

/* Does such a request still exist? */
extern bool withdrawal_has_writes(void);

#endif /* REQUEST_WITHDRAWAL_H */
