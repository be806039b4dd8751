/*
 * datakeys.h
 *    The postmaster's part of encryption at rest.  It never has a key itself.
 */
#ifndef POSTMASTER_DATAKEYS_H
#define POSTMASTER_DATAKEYS_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* Create the key store if the settings name a master key.  FATAL on failure. */
extern void datakeys_init(void);

/* In the child that has opened the keyring: fill the key store.  FATAL too. */
extern void datakeys_publish(void);

/* pmchild_fork() for a child that needs the data keys. */
extern pid_t datakeys_fork(void);
/* In each child of pmchild_fork(): load the keys, or close the key store. */
extern void datakeys_enter_child(void);

/* Has clav_ctl rotate-key asked for a rotation? */
extern bool datakeys_has_request(void);
/*
 * Let a child fetch the master key and add a data key.  The raft worker takes
 * it at its next reload.  Only a success removes the request, which tells
 * clav_ctl.  False with a line in error; the old keys stay in use.
 */
extern bool datakeys_rotate(char *error, size_t error_size);

/* Is the claviger.auto.conf that was just read authentic?  Else an error. */
extern bool datakeys_check_settings(char *error, size_t error_size);

#endif /* POSTMASTER_DATAKEYS_H */
