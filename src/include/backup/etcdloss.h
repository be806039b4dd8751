/*
 * etcdloss.h
 *    What is lost when etcd restores a snapshot of Claviger.
 */
#ifndef BACKUP_ETCDLOSS_H
#define BACKUP_ETCDLOSS_H

#include "backup/snapfile.h"

typedef enum EtcdLoss
{
#define ETCDLOSS(symbol, opens, list, title) symbol,
#include "backup/etcdlosslist.h"
#undef ETCDLOSS
	ETCDLOSS_COUNT
} EtcdLoss;

/* text is a sentence without a full stop, and is valid during the call. */
typedef void (*EtcdLossFn)(void *arg, EtcdLoss loss, const char *text);

/* Call report for each thing that etcd would lose of this snapshot. */
extern void etcdloss_list(const SnapFile *file, EtcdLossFn report, void *arg);

/* Can clients do more in etcd because of this loss? */
extern bool etcdloss_opens(EtcdLoss loss);

#endif /* BACKUP_ETCDLOSS_H */
