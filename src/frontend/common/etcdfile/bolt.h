/*
 * bolt.h
 *    Reads and writes bbolt files, the B+trees in which etcd keeps its data.
 *
 * A file has buckets, and a bucket has sorted keys with values.  Buckets within
 * buckets are refused; etcd has none.  Format: doc/reference/etcd-files.md 2.
 */
#ifndef FRONTEND_COMMON_ETCDFILE_BOLT_H
#define FRONTEND_COMMON_ETCDFILE_BOLT_H

#include <stdio.h>

#include "lib/bytes.h"

/* ---- reading (boltread.c) ---- */

typedef struct BoltFile
{
	Bytes pages; /* those in use */
	uint32_t page_bytes;
	uint64_t root; /* page of the list of buckets */
} BoltFile;

/* Key and value borrow from the file.  Returns NULL, or a reason to stop. */
typedef const char *(*BoltRecordFn)(void *arg, Bytes key, Bytes value);

/* Do these first bytes of a file look like bbolt, in either byte order? */
extern bool bolt_has_magic(Bytes start);

/* Both return NULL, or why the file cannot be used. */
extern const char *bolt_open(BoltFile *bolt, Bytes file);
extern const char *bolt_scan(const BoltFile *bolt, const char *bucket,
							 BoltRecordFn visit, void *arg);

/* ---- writing (boltwrite.c) ---- */

typedef struct BoltWriter BoltWriter;

/* The file is empty and can seek.  The caller flushes and closes it. */
extern BoltWriter *bolt_begin(FILE *file);
/* Keys come in ascending order, and are copied. */
extern void bolt_put(BoltWriter *w, Bytes key, Bytes value);
/* Make a bucket of the keys since the last one.  Names ascend too. */
extern void bolt_end_bucket(BoltWriter *w, const char *name);
/* Frees the writer.  Returns 0, or the errno of the first write that failed. */
extern int bolt_end(BoltWriter *w);

#endif /* FRONTEND_COMMON_ETCDFILE_BOLT_H */
