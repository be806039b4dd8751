/*
 * importauth.h
 *    Takes over etcd's users and roles, so that no user gains a permission.
 */
#ifndef BACKUP_IMPORTAUTH_H
#define BACKUP_IMPORTAUTH_H

#include "etcddb.h"
#include "storage/cow/store.h"

/*
 * Give users and roles to a state that has none.  Warns of each difference; a
 * bad record is a problem of the source.
 */
extern void importauth_read(EtcdDb *source, StoreVersion *state);

#endif /* BACKUP_IMPORTAUTH_H */
