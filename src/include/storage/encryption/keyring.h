/*
 * keyring.h
 *    The data keys of one data directory, as this process knows them.
 *
 * The newest key encrypts, and the older ones decrypt what was written before a
 * rotation.  Without keys the process reads and writes plaintext.  One thread
 * changes the keyring.  Any thread may look keys up; a key stays at its address
 * until keyring_clear() or keyring_drop_older().
 */
#ifndef STORAGE_ENCRYPTION_KEYRING_H
#define STORAGE_ENCRYPTION_KEYRING_H

#include "storage/encryption/keywrap.h"

/* a rotation every day for eleven years; a restart drops the older keys */
#define KEYRING_MAX_KEYS 4096

/* The key for new records; NULL: encryption is off. */
extern const DataKey *keyring_current(void);
extern uint32_t keyring_count(void);
extern const EnvelopeKey *keyring_find(uint32_t id);

/* envelope_decrypt() with the key that the envelope names. */
extern bool keyring_decrypt(Bytes context, Bytes envelope, Buf *out);
/* Is the context authentic?  Always true without keys, and in a conversion. */
extern bool keyring_check_tag(Bytes context, Bytes tag);

/*
 * True while a directory that was not encrypted is being converted.  At any
 * other time a process with keys must refuse plaintext, because everybody can
 * forge it.
 */
extern bool keyring_is_converting(void);
extern void keyring_set_converting(bool on);

/* Add a new key, as keywrap_make_data_key().  False if the keyring is full. */
extern bool keyring_add_new_key(void);
/* Keep the current key only.  No other thread may run. */
extern void keyring_drop_older(void);
extern void keyring_clear(void);

/* Append the bytes of the keyring's file to the empty out. */
extern void keyring_encode(Buf *out);
/*
 * Replace the keyring by that of a file, which keywrap.h must have a key for.
 * False with a line in error; the keyring is then empty.
 */
extern bool keyring_decode(Bytes file, char *error, size_t error_size);

/*
 * ---- The key store ----
 * A memory file that no process maps.  It carries the keys from the child of
 * the postmaster that has opened them to the processes that need them.
 */

/* Returns the descriptor, or -1 with errno set. */
extern int keyring_store_create(void);
/* Append the keys that the store lacks.  False with errno set. */
extern bool keyring_store_write(int fd);
/* Keep fd, and read the keys.  -1: there is no store. */
extern void keyring_store_attach(int fd);
/* Read the keys that were added since.  FATAL if that fails. */
extern void keyring_store_refresh(void);

#endif /* STORAGE_ENCRYPTION_KEYRING_H */
