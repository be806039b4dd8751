/*
 * export.h
 *    Converts a snapshot of Claviger to one of etcd.
 */
#ifndef FRONTEND_COMMON_ETCDFILE_EXPORT_H
#define FRONTEND_COMMON_ETCDFILE_EXPORT_H

#include "state/snapshot/snapfile.h"

typedef struct ExportOptions
{
	const char *output;				/* must not exist */
	const char *root_password_file; /* NULL: none; "-": standard input */
	bool drops_limits;				/* else roles with limits are refused */
} ExportOptions;

/*
 * The snapshot has passed snapinput_check(), which loaded its users, roles and
 * leases.  Warns of all that etcd cannot keep.  FATAL on failure; the output
 * is complete or does not exist.
 */
extern void export_snapshot(Bytes snapshot, const ExportOptions *options);

#endif /* FRONTEND_COMMON_ETCDFILE_EXPORT_H */
