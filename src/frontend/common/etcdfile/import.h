/*
 * import.h
 *    Converts etcd's data to a snapshot of Claviger.
 */
#ifndef FRONTEND_COMMON_ETCDFILE_IMPORT_H
#define FRONTEND_COMMON_ETCDFILE_IMPORT_H

#include "lib/bytes.h"

/*
 * Like snapinput_map(), but path may also be a snapshot or a data directory of
 * etcd.  The result is always in Claviger's format, and not yet checked.  Call
 * snapinput_open_store() before.
 */
extern Bytes import_map(const char *path, bool skip_hash_check);

#endif /* FRONTEND_COMMON_ETCDFILE_IMPORT_H */
