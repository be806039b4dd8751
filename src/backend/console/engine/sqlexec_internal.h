/*
 * sqlexec_internal.h
 *    What sqlexec.c shares with the files that belong to it.
 */
#ifndef CONSOLE_ENGINE_SQLEXEC_INTERNAL_H
#define CONSOLE_ENGINE_SQLEXEC_INTERNAL_H

#include <sqlite3.h>

#include "console/console.h"
#include "rowsource.h"

/*
 * functiontable.c: PostgreSQL's functions.  *view: as in rowsource_register().
 * Returns an error code of SQLite.
 */
extern int functions_register(sqlite3 *db, const RowView *const *view);
/* functiontable.c: may a query call the function that SQLite knows by this
 * name? */
extern bool functions_is_listed(const char *name);
/* functions.c: the error behind the result code SQLITE_CONSTRAINT */
extern const ConsoleError *functions_raised_error(void);

/*
 * sqlexec_error.c: an error of SQLite in PostgreSQL's words.  rc is the result
 * of the call that has failed; its text is in db.  Returns false.
 */
extern bool sqlexec_fail(sqlite3 *db, int rc, ConsoleError *error);

#endif /* CONSOLE_ENGINE_SQLEXEC_INTERNAL_H */
