/*
 * suggestrows.h
 *    SUGGEST ROLE: the statements for a role that fits what a user has done.
 */
#ifndef CONSOLE_SUGGESTROWS_H
#define CONSOLE_SUGGESTROWS_H

#include "reportrows.h"
#include "storage/cow/store.h"

/*
 * Add the statements to a report of one column.  They name keys of other users,
 * so they are for administrators.  False with the error set.
 */
extern bool suggestrows_put(const StoreVersion *v, const char *user,
							Report *report, ConsoleError *error);

#endif /* CONSOLE_SUGGESTROWS_H */
