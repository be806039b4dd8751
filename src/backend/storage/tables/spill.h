/*
 * spill.h
 *    A temporary file for the batches that do not fit into persist.c's queue.
 *
 * One thread may write while another reads what was written earlier.
 */
#ifndef STORAGE_TABLES_SPILL_H
#define STORAGE_TABLES_SPILL_H

#include <stdint.h>

#include "lib/buf.h"

typedef struct SpillFile SpillFile;

/* Returns an empty file in this directory, or NULL with errno set. */
extern SpillFile *spill_create(const char *dir);
/* Free the file and its disk space.  file may be NULL. */
extern void spill_destroy(SpillFile *file);

/* Append data, and set *offset for spill_read().  Returns 0 or an errno. */
extern int spill_write(SpillFile *file, Bytes data, uint64_t *offset);

/*
 * Append to out the len bytes of one spill_write().  Returns 0, EBADMSG if the
 * file has been changed, or another errno.
 */
extern int spill_read(const SpillFile *file, uint64_t offset, size_t len,
					  Buf *out);

#endif /* STORAGE_TABLES_SPILL_H */
