/*
 * tablefile.h
 *    The directory of the tables, and the I/O on a file in it.
 *
 * The functions of storage/tables that return bool leave the reason for a
 * failure in the TableDir.  Only the first failure is kept.
 */
#ifndef STORAGE_TABLES_TABLEFILE_H
#define STORAGE_TABLES_TABLEFILE_H

#include <limits.h>

#include "storage/tables/tables.h"

#define MANIFEST_NAME "manifest"
#define TABLEFILE_PATH_BYTES (PATH_MAX + 64)

typedef struct TableDir
{
	char path[PATH_MAX];
	bool is_encrypted;
	TableHooks hooks;
	int rc; /* 0, or the code of the first failure (tables.h) */
	char error[TABLEFILE_PATH_BYTES + 256];
} TableDir;

typedef struct TableFile
{
	TableDir *dir;
	uint64_t id;	 /* random; 0 for the manifest */
	char name[48];	 /* NAME.ID.SUFFIX */
	uint64_t bytes;	 /* written so far, or according to the manifest */
	int fd;			 /* -1: closed */
	bool is_damaged; /* see tablefile_note_damage() */
} TableFile;

extern bool tabledir_sync(TableDir *dir);
extern size_t tabledir_sweep(TableDir *dir, uint64_t *kept_ids, size_t nkept);
extern bool tabledir_may_retry(TableDir *dir, int error, uint64_t bytes);
extern void tabledir_note_progress(const TableDir *dir);
extern TableDir tabledir_for_reading(const TableDir *dir);
extern bool tabledir_fail(TableDir *dir, int rc, const char *fmt, ...)
	__attribute__((format(printf, 3, 4)));

extern TableFile tablefile_make(TableDir *dir, const char *name, uint64_t id,
								const char *suffix);
extern char *tablefile_path(const TableFile *file,
							char path[TABLEFILE_PATH_BYTES]);
extern bool tablefile_create(TableFile *file);
extern bool tablefile_append(TableFile *file, Bytes bytes);
extern bool tablefile_sync(TableFile *file);
extern bool tablefile_open(TableFile *file, uint64_t *size);
extern bool tablefile_read(const TableFile *file, uint64_t offset, size_t n,
						   Buf *out);
extern void tablefile_close(TableFile *file);
extern bool tablefile_note_damage(TableFile *file, const TableDir *read_dir,
								  bool is_repairable);
extern bool tablefile_fail(const TableFile *file, const char *verb, int error);
extern bool tablefile_reject(const TableFile *file, const char *reason);

#endif /* STORAGE_TABLES_TABLEFILE_H */
