/*
 * valuekeys.h
 *    How a backend gets the keys of values (state/mvcc/valuecipher.h) from the
 *    authenticator, through MAILBOX_VALUE_KEYS.
 *
 *  request := for each version: epoch u32, name bytes
 *  reply   := for each version: level u8, key[VALUE_KEY_BYTES]
 *
 * The name is the prefix of its leaf.  The key is that of the highest scope of
 * the name that one identity of the client may read as a whole.  The reply ends
 * before the first version that is refused, or earlier if it takes too long.
 */
#ifndef AUTHN_VALUEKEYS_H
#define AUTHN_VALUEKEYS_H

/* versions in one request */
#define VALUEKEYS_MAX_BATCH 256

/* Backend: from now on, missing keys are fetched. */
extern void valuekeys_begin(void);

#endif /* AUTHN_VALUEKEYS_H */
