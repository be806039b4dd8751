/*
 * tablecheck.h
 *    Prepares tables that an attacker may have changed, so that a process with
 *    keys can open them.
 *
 * The caller has one thread, and has locked the data directory.
 */
#ifndef STORAGE_TABLES_TABLECHECK_H
#define STORAGE_TABLES_TABLECHECK_H

#include <sys/types.h>

/* the fields are private to tablecheck.c */
typedef struct TableCheck
{
	const char *dir;
	pid_t pid;	  /* the child that recovers the tables */
	int start_fd; /* it waits for a byte on this pipe */
} TableCheck;

/*
 * Fork the process that will recover the tables in dir.  It inherits the
 * caller's memory, so call this before fetching a key.  It first calls
 * in_child, unless that is NULL, to close descriptors that it must not have. No
 * file changes before tablecheck_end(), and dir must stay valid until then.
 * FATAL on errors.
 */
extern TableCheck tablecheck_begin(const char *dir, void (*in_child)(void));

/*
 * Recover the tables, check their pages, and replace Berkeley DB's log with an
 * empty one.  The rows are authenticated when the tables are opened.  FATAL if
 * the tables are damaged or a step fails; all steps can be repeated.
 */
extern void tablecheck_end(const TableCheck *check);

#endif /* STORAGE_TABLES_TABLECHECK_H */
