/*
 * permbatch.h
 *    A batch of user and role definitions in one log entry: LOGOP_PERMISSIONS.
 *
 * The entry has the final state of each role and user that changes, and a
 * digest of the state for which it was planned.
 */
#ifndef AUTHSTORE_PERMBATCH_H
#define AUTHSTORE_PERMBATCH_H

#include "authstore/authstore.h"

/* Each array is sorted by name. */
typedef struct PermBatch
{
	RoleDef *roles; /* new, or with other permissions */
	uint32_t nroles;
	UserDef *users; /* new and without a password, or with other roles */
	uint32_t nusers;
	Bytes
		*dropped_roles; /* not among `roles`; a file drops no predefined one */
	uint32_t ndropped;
} PermBatch;

extern void permbatch_encode(const PermBatch *changes, Buf *out);

/*
 * The result borrows from the text, and has its arrays in mcx.  Returns false
 * if the text is malformed.
 */
extern bool permbatch_decode(Bytes text, MemContext *mcx, PermBatch *changes);

static inline bool
permbatch_is_empty(const PermBatch *changes)
{
	return changes->nroles + changes->nusers + changes->ndropped == 0;
}

extern bool permbatch_sets_role(const PermBatch *changes, Bytes name);
extern bool permbatch_sets_user(const PermBatch *changes, Bytes name);

/*
 * SHA-256 of all roles, and of all users with their roles.  Passwords and
 * tokens do not count, as they would in the auth revision.  Any process.
 */
extern void permbatch_digest(const StoreVersion *v,
							 uint8_t digest[PERMISSIONS_DIGEST_BYTES]);

/* The entry for changes that were planned on v.  It is in mcx, and borrows
 * nothing. */
extern LogOp permbatch_make_entry(const StoreVersion *v,
								  const PermBatch *changes, MemContext *mcx);

#endif /* AUTHSTORE_PERMBATCH_H */
