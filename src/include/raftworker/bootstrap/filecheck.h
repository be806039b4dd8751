/*
 * filecheck.h
 *    Authenticates the small files of an encrypted data directory.
 *
 * The directory's keyring must be loaded.  Functions with an error buffer
 * return false with a line there.
 */
#ifndef RAFTWORKER_BOOTSTRAP_FILECHECK_H
#define RAFTWORKER_BOOTSTRAP_FILECHECK_H

#include "lib/buf.h"

extern void filecheck_vote(const char *data_dir);
extern bool filecheck_settings(char *error, size_t error_size);
extern void filecheck_force(const char *data_dir);
extern bool filecheck_renew_tags(const char *data_dir, char *error,
								 size_t error_size);
extern void filecheck_spool(const char *data_dir);
extern bool filecheck_read_rescue(const char *data_dir, Buf *request);
extern void filecheck_write_rescue(const char *data_dir, Bytes request);

#endif /* RAFTWORKER_BOOTSTRAP_FILECHECK_H */
