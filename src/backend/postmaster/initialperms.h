/*
 * initialperms.h
 *    The file of permissions with which a new cluster begins.
 */
#ifndef POSTMASTER_INITIALPERMS_H
#define POSTMASTER_INITIALPERMS_H

/*
 * Before bootstrap_initialise(): read the file initial_permissions_file, if the
 * data directory is to begin a new cluster.  FATAL if the file has a mistake.
 */
extern void initialperms_read(void);

#endif /* POSTMASTER_INITIALPERMS_H */
