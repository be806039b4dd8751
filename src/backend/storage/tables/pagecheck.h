/*
 * pagecheck.h
 *    Checks the structure of a table's file before Berkeley DB reads it.
 */
#ifndef STORAGE_TABLES_PAGECHECK_H
#define STORAGE_TABLES_PAGECHECK_H

#include <stdint.h>

#define PAGECHECK_FILE_ID_BYTES 20

typedef struct PageCheckResult
{
	/* the library's cache treats files with the same id as one file */
	uint8_t file_id[PAGECHECK_FILE_ID_BYTES];
	uint32_t npages;  /* later pages of the file are not part of the table */
	const char *flaw; /* static text, or NULL */
	uint32_t page;	  /* where the flaw was noticed */
} PageCheckResult;

/*
 * Check that the file holds a well-formed B-tree of the kind that bdb.c
 * creates. The table must have been recovered; no page may refer to a log file
 * after the one numbered last_log_file.  The file may have any contents.
 *
 * Returns 0, EBADMSG with result->flaw set, or the errno of a failed read.
 */
extern int pagecheck_file(int fd, uint32_t last_log_file,
						  PageCheckResult *result);

#endif /* STORAGE_TABLES_PAGECHECK_H */
