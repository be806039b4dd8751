/*
 * table.h
 *    A text file with one entry on each line, held in memory.
 */
#ifndef AUTH_FILE_TABLE_H
#define AUTH_FILE_TABLE_H

#include <stdbool.h>
#include <stddef.h>

#include <claviger/file.h>

/* KEY:VALUE or KEY:VALUE:ROLE,ROLE */
typedef struct TableLine
{
	char *key;
	char *value;
	char *roles; /* NULL: the line has none */
	unsigned number;
} TableLine;

typedef struct TableContents
{
	char *text; /* the lines point into it */
	size_t text_bytes;
	TableLine *lines; /* sorted by key */
	size_t nlines;
} TableContents;

typedef struct Table
{
	/* set by the caller */
	WatchedFile file; /* only its path */
	/* What is wrong with a key or value; NULL: nothing. */
	const char *(*fault_of)(const TableLine *line);

	/* private */
	TableContents contents;
} Table;

/*
 * Read the file.  Returns false after clav_log() if it is missing or has a
 * fault.
 */
extern bool table_read(Table *table);

/*
 * Read the file again if it is new (file_is_new()).  A file with a fault is
 * logged, and the old contents stay.  Returns true if the contents are new; all
 * lines found before are then invalid.
 */
extern bool table_refresh(Table *table);

/* NULL: there is no such line. */
extern const TableLine *table_find(const Table *table, const char *key);

#endif /* AUTH_FILE_TABLE_H */
