/*
 * freespace.h
 *    Estimates how much a defragmentation would shorten a table's file.
 */
#ifndef STORAGE_TABLES_FREESPACE_H
#define STORAGE_TABLES_FREESPACE_H

#include <stdint.h>

/*
 * Returns bytes, at most the size of the file.  The file is current only after
 * a checkpoint.  It may have any contents; what cannot be read counts as in
 * use.
 */
extern uint64_t freespace_estimate(int fd);

#endif /* STORAGE_TABLES_FREESPACE_H */
