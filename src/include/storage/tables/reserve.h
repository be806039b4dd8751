/*
 * reserve.h
 *    Disk space that is set aside for the time when the volume is full.
 *
 * Each function takes the directory that contains the reserve.  Any thread may
 * call them, and they may wait for the disk.
 */
#ifndef STORAGE_TABLES_RESERVE_H
#define STORAGE_TABLES_RESERVE_H

#include <stdbool.h>
#include <stdint.h>

#define RESERVE_NAME "reserve"

typedef struct VolumeSpace
{
	uint64_t total_bytes;
	uint64_t available_bytes; /* free, or in the reserve */
	int error;				  /* why the reserve could not grow, or 0 */
} VolumeSpace;

extern bool reserve_adjust(const char *dir, uint64_t wanted_bytes,
						   bool may_shrink, VolumeSpace *space);
extern bool reserve_is_needed(int error);
extern bool reserve_draw(const char *dir, int error);
extern bool reserve_draw_bytes(const char *dir, int error, uint64_t bytes);
extern bool reserve_lacks_room(const char *dir, uint64_t bytes);
extern void reserve_draw_if_full(const char *dir);
extern void reserve_release(const char *dir);

#endif /* STORAGE_TABLES_RESERVE_H */
