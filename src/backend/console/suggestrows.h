/*
 * suggestrows.h
 *    SUGGEST ROLE and SUGGEST GRANTS: a role that matches what a user has done.
 */
#ifndef CONSOLE_SUGGESTROWS_H
#define CONSOLE_SUGGESTROWS_H

#include "console/sql.h"
#include "reportrows.h"
#include "storage/cow/store.h"

/* The columns of SUGGEST GRANTS.  SUGGEST ROLE has a single one. */
#define SUGGESTROWS_COLUMNS 10
extern const ConsoleColumn suggestrows_columns[SUGGESTROWS_COLUMNS];

/*
 * Add the rows of either statement to the report.  They name other users, so
 * they are for administrators and auditors.  False with the error set.
 */
extern bool suggestrows_put(const StoreVersion *v, const Statement *statement,
							Report *report, ConsoleError *error);

#endif /* CONSOLE_SUGGESTROWS_H */
