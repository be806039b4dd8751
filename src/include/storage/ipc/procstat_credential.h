/*
 * procstat_credential.h
 *    The credentials that the client of each backend uses, for the console.
 *
 * Backends report these themselves, so no access decision may depend on them.
 */
#ifndef STORAGE_IPC_PROCSTAT_CREDENTIAL_H
#define STORAGE_IPC_PROCSTAT_CREDENTIAL_H

#include <stdbool.h>
#include <stdint.h>

#include "common/identity.h"
#include "storage/ipc/control.h"

/* a connection shows at most this many; as in procstatlist.h */
#define PROCSTAT_MAX_CREDENTIALS 8192

typedef struct ProcStatCredential
{
	Identity identity;			/* without name, roles and policy */
	char user[SLOT_USER_BYTES]; /* cut, NUL-terminated */
	uint32_t user_crc;			/* private: of the whole name */
} ProcStatCredential;

/*
 * Backend.  Show a copy of the identity until the handle is passed to
 * procstat_credential_remove(), or the process ends.  Returns -1 if there is no
 * room; removing that handle does nothing.  Both take constant time.
 */
extern int procstat_credential_add(const Identity *identity);
extern void procstat_credential_remove(int handle);

/*
 * The next credential of the slot's process after *position, which begins at 0
 * and never exceeds PROCSTAT_MAX_CREDENTIALS.  False at the end.
 */
extern bool procstat_credential_next(int slot, uint32_t *position,
									 ProcStatCredential *entry);

/* Is this name, which begins with entry->user, the whole name of its user? */
extern bool procstat_credential_has_user(const ProcStatCredential *entry,
										 Bytes name);

#endif /* STORAGE_IPC_PROCSTAT_CREDENTIAL_H */
