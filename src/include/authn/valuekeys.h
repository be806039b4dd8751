/*
 * valuekeys.h
 *    How a backend gets the keys of values (state/mvcc/valuecipher.h) from the
 *    authenticator, through MAILBOX_VALUE_KEYS.
 *
 *  request := SessionAuth, identity, for each version: epoch u32, name bytes
 *  reply   := for each version: level u8, key[VALUE_KEY_BYTES];
 *             or only the byte VALUEKEYS_STALE
 *
 * The name is the prefix of its leaf.  The key is that of the highest scope of
 * the name that the identity may read as a whole.  The reply ends
 * before the first version that is refused.
 */
#ifndef AUTHN_VALUEKEYS_H
#define AUTHN_VALUEKEYS_H

#include "common/identity.h"
#include "state/mvcc/valuecipher.h"
#include "utils/errcodes.h"

/* the session authorization of the request must be renewed */
#define VALUEKEYS_STALE 0xff
/* versions in one request */
#define VALUEKEYS_MAX_BATCH 256

/* Backend: from now on, missing keys are fetched. */
extern void valuekeys_begin(void);

/*
 * Backend, in a handler: fetch the key for the values of a name in an epoch,
 * unless it is cached or no running request may read the name.  Waits for the
 * authenticator for at most 100 ms, and reports no failure.  Like any fetch, it
 * may remove other keys from the cache.
 */
extern void valuekeys_prefetch(uint32_t epoch, Bytes name);

/*
 * Backend: if the error reports a missing key, and the authenticator is late,
 * return the corresponding timeout.  Otherwise return the error unchanged.
 */
extern ErrCode valuekeys_refine_error(ErrCode error);

/*
 * May the identity have the keys of all values, on the pinned version v?  That
 * is so if it may take a snapshot.
 */
extern bool valuekeys_may_read_all(const StoreVersion *v,
								   const Identity *identity);

/* May it read all names whose keys follow from that of this scope? */
extern bool valuekeys_may_read(const StoreVersion *v, const Identity *identity,
							   const ValueScopes *scopes, uint32_t level);

#endif /* AUTHN_VALUEKEYS_H */
