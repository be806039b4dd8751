/*
 * snapconvert.h
 *    Converts the snapshot files of release 2.0 while snapread.c reads them.
 */
#ifndef BACKUP_SNAPCONVERT_H
#define BACKUP_SNAPCONVERT_H

#include "state/snapshot/walk.h"
#include "storage/cow/store.h"
#include "storage/encryption/keywrap.h"

#define SNAPCONVERT_OLDEST_FORMAT 6

extern const char *snapconvert_load_record(StoreVersion *state,
										   int64_t *horizon_rev, uint8_t tag,
										   Bytes key, Bytes value);
extern int64_t snapconvert_unconfirmed_rev(const StoreVersion *state,
										   int64_t horizon_rev);
extern void snapconvert_state(StoreVersion *state);
extern void snapconvert_warn_unverified(const DataKey *key, const char *path);

#endif /* BACKUP_SNAPCONVERT_H */
