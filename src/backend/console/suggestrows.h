/*
 * suggestrows.h
 *    SUGGEST ROLE and SUGGEST GRANTS: a role that matches what a user has done.
 */
#ifndef CONSOLE_SUGGESTROWS_H
#define CONSOLE_SUGGESTROWS_H

#include "console/sql.h"
#include "reportrows.h"
#include "storage/cow/store.h"

/*
 * Add the rows of either statement to the report.  They name other users, so
 * they are for administrators and auditors.  False with the error set.
 */
extern bool suggestrows_put(const StoreVersion *v, const Statement *statement,
							Report *report, ConsoleError *error);

#endif /* CONSOLE_SUGGESTROWS_H */
