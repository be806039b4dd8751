/*
 * etcd34.h
 *    Has etcd 3.4 applied the changes that follow its applied index?
 */
#ifndef BACKUP_ETCD34_H
#define BACKUP_ETCD34_H

#include "etcddb.h"

/*
 * changes is EtcdWal.changes.  False if the database may lack one of them.
 * True is no proof; see etcd34.c.
 */
extern bool etcd34_shows_changes(const SnapFile *file, Bytes changes);

#endif /* BACKUP_ETCD34_H */
