/*
 * vacuum.h
 *    Gives back the space of the dead rows in the table "key".
 */
#ifndef STORAGE_TABLES_VACUUM_H
#define STORAGE_TABLES_VACUUM_H

#include "storage/tables/tables.h"

typedef struct Vacuum Vacuum;

extern Vacuum *vacuum_begin(Tables *tables, bool is_full);
extern bool vacuum_is_done(const Vacuum *vacuum);
extern int vacuum_step(Vacuum *vacuum, uint64_t *dropped_bytes);
extern int vacuum_end(Vacuum *vacuum);

#endif /* STORAGE_TABLES_VACUUM_H */
