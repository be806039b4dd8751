/*
 * reports.h
 *    Reports on permissions: EXPLAIN in all its forms, SUGGEST, DUMP.
 */
#ifndef CONSOLE_REPORTS_H
#define CONSOLE_REPORTS_H

#include "authn/service.h"
#include "common/logop.h"
#include "console/console.h"
#include "console/sql.h"
#include "reportrows.h"

/* The columns of such a statement; 0: it is none. */
extern uint32_t reports_columns(const Statement *statement,
								const ConsoleColumn **columns);

/* Does the result of the statement depend on the record of use? */
extern bool reports_read_usage(const Statement *statement);

/*
 * EXPLAIN ACCESS: make the request to the authenticator, in mcx.  The caller
 * puts the text of the reply into Report.explanation, and calls reports_make().
 * False with the error set, also if the reader may not see this report.
 */
extern bool reports_prepare(const Statement *statement, const Identity *reader,
							MemContext *mcx, ServiceRequest *service,
							ConsoleError *error);

/*
 * Everything is in mcx.  False with the error set, also if the reader may not
 * see this report.
 */
extern bool reports_make(const Statement *statement, const Identity *reader,
						 MemContext *mcx, Report *report, ConsoleError *error);

#endif /* CONSOLE_REPORTS_H */
