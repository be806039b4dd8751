/*
 * exportauth.h
 *    Encodes users and roles as etcd keeps them.
 */
#ifndef BACKUP_EXPORTAUTH_H
#define BACKUP_EXPORTAUTH_H

#include "authstore/authstore.h"
#include "lib/buf.h"

/*
 * Append the record to out.  False, with nothing appended, if etcd cannot have
 * this name.  phc is the user's stored hash, or pair of hashes.
 */
extern bool exportauth_role(const RoleEntry *role, Buf *out);
extern bool exportauth_user(const StoreVersion *v, const UserEntry *user,
							Bytes phc, Buf *out);

/* The part of a stored hash that etcd gets; may be empty.  Borrows from phc. */
extern Bytes exportauth_hash(Bytes phc);

#endif /* BACKUP_EXPORTAUTH_H */
