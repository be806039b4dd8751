/*
 * unit_tables.h
 *    What the tests and the fuzz target of storage/tables share.
 *
 * Each helper is static inline, so that a test need not use all of them.
 */
#ifndef REGRESS_UNIT_TABLES_H
#define REGRESS_UNIT_TABLES_H

/* system */
#include <glob.h>
#include <sys/stat.h>
#include <unistd.h>

/* this layer and below */
#include "state/mvcc/kvrecord.h"
#include "storage/encryption/keyring.h"
#include "storage/tables/vacuum.h"

#define KIB ((size_t) 1024)
#define MIB (1024 * KIB)
#define HEX_16 "0123456789abcdef"

/* the directory of the tables */
static char home[] = "/tmp/unit_tables.XXXXXX";

/*
 * The paths of the files in home that match a pattern, followed by NULL.  They
 * are valid until the next call.
 */
static inline char **
home_files(const char *pattern)
{
	static glob_t found;
	static char *none;
	char path[128];

	globfree(&found);
	snprintf(path, sizeof(path), "%s/%s", home, pattern);
	return glob(path, 0, NULL, &found) == 0 ? found.gl_pathv : &none;
}

/* The number of those files. */
static inline size_t
home_count(const char *pattern)
{
	size_t n = 0;

	for (char **path = home_files(pattern); *path != NULL; path++)
		n++;
	return n;
}

/* Their total size. */
static inline uint64_t
home_bytes(const char *pattern)
{
	uint64_t bytes = 0;
	struct stat st;

	for (char **path = home_files(pattern); *path != NULL; path++)
		bytes += stat(*path, &st) == 0 ? (uint64_t) st.st_size : 0;
	return bytes;
}

/* Delete them. */
static inline void
home_remove(const char *pattern)
{
	for (char **path = home_files(pattern); *path != NULL; path++)
		(void) remove(*path);
}

/* For cmocka: create home. */
static inline int
home_setup(void **state)
{
	return mkdtemp(home) == NULL ? -1 : 0;
}

/* For cmocka: delete it. */
static inline int
home_teardown(void **state)
{
	home_remove("*");
	return rmdir(home);
}

/* Give the process a keyring with one new key, or none. */
static inline void
use_encryption(bool is_on)
{
	static bool has_master_key;
	char error[128];

	if (!has_master_key)
		has_master_key = keywrap_add_keys(
			BYTES_LITERAL(HEX_16 HEX_16 HEX_16 HEX_16), error, sizeof(error));
	keyring_clear();
	if (!has_master_key || (is_on && !keyring_add_new_key()))
		abort();
}

/* The nth key of the table "key"; valid until the next call. */
static inline Bytes
row_key(uint64_t n)
{
	static uint8_t key[KVRECORD_KEY_BYTES];

	kvrecord_key((int64_t) (1 + n / 3), (uint32_t) (n % 3), key);
	return bytes_make(key, sizeof(key));
}

/* A value of up to 4 MiB. */
static inline Bytes
zeros(size_t len)
{
	static uint8_t bytes[4 * MIB];

	Assert(len <= sizeof(bytes));
	return bytes_make(bytes, len);
}

/* A TableRecordFn that does nothing. */
static inline void
ignore_record(void *arg, Bytes key, Bytes value)
{
}

/* Open the tables in home for changes.  A failure is FATAL. */
static inline Tables *
open_for_writing(void)
{
	Tables *tables;

	(void) tables_open(home, &tables);
	(void) tables_scan(tables, TABLE_KEY, ignore_record, NULL);
	tables_require(tables, tables_begin_writing(tables, &(TableHooks) {0}));
	return tables;
}

/* Make a checkpoint, and close the tables.  A failure is FATAL. */
static inline void
checkpoint_and_close(Tables *tables)
{
	tables_require(tables, tables_checkpoint(tables));
	tables_close(tables);
}

/* Make a whole vacuum pass, and return the result of vacuum_end(). */
static inline int
vacuum_all(Tables *tables, bool is_full)
{
	Vacuum *vacuum = vacuum_begin(tables, is_full);
	uint64_t dropped_bytes;

	while (!vacuum_is_done(vacuum))
		tables_require(tables, vacuum_step(vacuum, &dropped_bytes));
	return vacuum_end(vacuum);
}

#endif /* REGRESS_UNIT_TABLES_H */
