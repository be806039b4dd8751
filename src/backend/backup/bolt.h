/*
 * bolt.h
 *    Reads and writes bbolt files, the B+trees in which etcd keeps its data.
 *
 * A file has buckets, and a bucket has sorted keys with values.  Buckets within
 * buckets are refused; etcd has none.  Format: doc/internals/etcd-files.md 2.
 */
#ifndef BACKUP_BOLT_H
#define BACKUP_BOLT_H

#include "lib/buf.h"

/* ---- reading (boltread.c) ---- */

typedef struct BoltFile
{
	Bytes pages; /* those in use */
	uint32_t page_bytes;
	uint64_t root;		  /* page of the list of buckets */
	uint64_t transaction; /* the number of the last commit */
} BoltFile;

/* Key and value borrow from the file.  Returns NULL, or a reason to stop. */
typedef const char *(*BoltRecordFn)(void *arg, Bytes key, Bytes value);

/* Both return NULL, or why the file cannot be used. */
extern const char *bolt_open(BoltFile *bolt, Bytes file);
extern const char *bolt_scan(const BoltFile *bolt, const char *bucket,
							 BoltRecordFn visit, void *arg);

/* False also if the list of buckets is damaged. */
extern bool bolt_has_bucket(const BoltFile *bolt, const char *bucket);

/* ---- writing (boltwrite.c) ---- */

typedef struct BoltWriter BoltWriter;

/*
 * Each call appends the pages that are complete to out.  The first pages say
 * how large the file is: file_bytes is the result of an earlier run with the
 * same keys and values, or 0 for that run.
 */
extern BoltWriter *bolt_create(uint64_t file_bytes, Buf *out);
/* Keys come in ascending order, and are copied. */
extern void bolt_put(BoltWriter *w, Bytes key, Bytes value);
/* Make a bucket of the keys since the last one.  Names ascend too. */
extern void bolt_end_bucket(BoltWriter *w, const char *name);
/* Append the last page. */
extern void bolt_end_file(BoltWriter *w);
extern void bolt_destroy(BoltWriter *w);

#endif /* BACKUP_BOLT_H */
