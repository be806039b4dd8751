/*
 * rescue.h
 *    Carries out the request that `clav_ctl rescue` has left in the data
 *    directory.
 */
#ifndef AUTHN_AUTHENTICATOR_RESCUE_H
#define AUTHN_AUTHENTICATOR_RESCUE_H

#include <stdint.h>

/* first line: the new hash of root's password; second line: the requester */
#define RESCUE_FILE "claviger.rescue"
/* with encryption, the file is an envelope of these lines with this context */
#define RESCUE_CONTEXT BYTES_LITERAL("rescue request")
/* it then has a third line with the time, in seconds since 1970 */
#define RESCUE_CREATED "created "
#define RESCUE_LIFETIME_SEC (15 * 60)

/*
 * Read the file, if it is there.  Called once, at the start of the
 * authenticator.
 */
extern void rescue_begin(void);

/*
 * Do the next step.  Returns how long to sleep at most; -1: there is nothing to
 * do.
 */
extern int64_t rescue_work(void);

#endif /* AUTHN_AUTHENTICATOR_RESCUE_H */
