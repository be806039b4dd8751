/*
 * doublewrite.h
 *    Protects the pages of the tables against writes that a power failure cuts
 *    short.
 *
 * From doublewrite_begin() to doublewrite_end(),
 * Berkeley DB accesses its files through functions of doublewrite.c.  A process
 * can have one environment at a time, and one thread at a time may use it.
 */
#ifndef STORAGE_TABLES_DOUBLEWRITE_H
#define STORAGE_TABLES_DOUBLEWRITE_H

#include <stdbool.h>

#include "lib/bytes.h"

/* the file in the directory of the environment */
#define DOUBLEWRITE_NAME "doublewrite"
/* the file has no batch if it begins with so many zeros */
#define DOUBLEWRITE_HEADER_BYTES 20
/* what a batch has in place of a new page; see doublewrite.c */
#define DOUBLEWRITE_SUMMARY_BYTES 8

/*
 * Repair pages that a power failure has damaged, and protect all writes from
 * now on.  Call this before the environment is opened, because recovery reads
 * the pages.  Creates the file if it does not exist; the caller syncs the
 * directory of a new environment.  Returns 0 or an errno; after an error,
 * writes are not protected.
 */
extern int doublewrite_begin(const char *dir);

/*
 * Call this after the environment was closed.  Pages that were written but
 * never synced are lost, as in a crash; recovery restores them from the log.
 */
extern void doublewrite_end(void);

/*
 * How many pages that begin with zeros the library has read.  The library takes
 * such a page for one that was never written, and skips its checksum.
 */
extern uint64_t doublewrite_blank_reads(void);

/* While on, the library gets such a page with a wrong checksum, and fails. */
extern void doublewrite_refuse_blanks(bool on);

/*
 * Until doublewrite_end(), call hook whenever a read or write of the
 * environment has returned, in the thread that uses the environment.  hook may
 * be NULL.
 */
extern void doublewrite_set_progress_hook(void (*hook)(void));

/* For bulk.c: the calling thread works on files outside the environment. */
extern void doublewrite_exempt_thread(bool on);

/*
 * Call fn for each page of a batch in order, until fn returns false.  The name
 * is that of a file in the directory, without any '/'.  Name and page point
 * into the batch.  Returns false if the batch is not complete or was never
 * written.
 */
extern bool doublewrite_decode(Bytes batch,
							   bool (*fn)(void *arg, Bytes name,
										  uint64_t offset, Bytes page),
							   void *arg);

#endif /* STORAGE_TABLES_DOUBLEWRITE_H */
