/*
 * importauth.h
 *    Takes over etcd's users and roles, so that no user gains a permission.
 */
#ifndef FRONTEND_COMMON_ETCDFILE_IMPORTAUTH_H
#define FRONTEND_COMMON_ETCDFILE_IMPORTAUTH_H

#include "etcdsource.h"
#include "storage/cow/store.h"

/* Fill an empty state.  Warns of each difference; FATAL for a bad record. */
extern void importauth_read(const EtcdSource *source, StoreVersion *state,
							MemContext *mcx);

#endif /* FRONTEND_COMMON_ETCDFILE_IMPORTAUTH_H */
