/*
 * usagereport.h
 *    A backend reports what its clients use, for the record of use
 *    (authstore/usage.h).
 */
#ifndef REQUEST_USAGEREPORT_H
#define REQUEST_USAGEREPORT_H

#include <stdbool.h>

#include "authz/authorize.h"

/* A running watch must be noted again within this time. */
#define USAGEREPORT_WATCH_MS (10 * 60 * 1000)

/*
 * The identity has been permitted all that the list needs, on the pinned
 * version v.  Keeps no pointer, and does not wait.
 */
extern void usagereport_note(const StoreVersion *v, const Identity *identity,
							 const AccessList *access);

/* Has the authenticator yet to reply to a report? */
extern bool usagereport_is_pending(void);

#endif /* REQUEST_USAGEREPORT_H */
