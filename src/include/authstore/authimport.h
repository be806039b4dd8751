/*
 * authimport.h
 *    Replaces users and roles by those of the etcd that the cluster follows.
 */
#ifndef AUTHSTORE_AUTHIMPORT_H
#define AUTHSTORE_AUTHIMPORT_H

#include "authstore/authstore.h"
#include "common/followop.h"

/*
 * Thread: apply.  Store the permissions and passwords of the operation.  After
 * an error nothing has changed.  Temporary memory stays in scratch.
 */
extern ErrCode auth_import(StoreVersion *draft, const FollowOp *op,
						   const AuthSink *sink, MemContext *scratch);

/* Does auth_import() keep this user if etcd has none of that name? */
extern bool auth_import_keeps(const UserEntry *user);

#endif /* AUTHSTORE_AUTHIMPORT_H */
