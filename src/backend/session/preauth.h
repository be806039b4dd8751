/*
 * preauth.h
 *    The limits of a backend whose client has not authenticated.
 */
#ifndef SESSION_PREAUTH_H
#define SESSION_PREAUTH_H

#include <stdbool.h>

#include "session/backend.h"

/* before the session is made; has_user: by a certificate or an HBA rule */
extern void preauth_begin(const BackendStart *start, bool has_user);
/* a client of the console has logged in: it is not evicted any more */
extern void preauth_end(void);
/* do the limits on memory still apply? */
extern bool preauth_is_limited(void);
/* a limit on connections has refused the client: end the session */
extern bool preauth_is_refused(void);

/* measure the memory, after input or output; the next two give the result */
extern void preauth_measure_memory(void);
/* read no input now; the backend is woken when that may have changed */
extern bool preauth_must_wait(void);
/* close the connection */
extern bool preauth_holds_too_much(void);

#endif /* SESSION_PREAUTH_H */
