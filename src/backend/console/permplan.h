/*
 * permplan.h
 *    DUMP PERMISSIONS and APPLY PERMISSIONS: from the state to a file, and from a
 *    file to a change of the state.
 *
 * All results are in the memory context that is passed, or in that of the
 * report. v is pinned.  The functions that return false have set the error.
 */
#ifndef CONSOLE_PERMPLAN_H
#define CONSOLE_PERMPLAN_H

#include "authstore/permbatch.h"
#include "authz/permmodel.h"
#include "console/sql.h"
#include "reportrows.h"

/* ---- permfile.c ---- */

/*
 * Give the model the state that n files, at least one, describe at now_s, and
 * check their assertions.  Messages begin with the file's name and the line, if
 * they concern one.
 */
extern bool permfile_run(PermModel *model, const PermText *texts, uint32_t n,
						 int64_t now_s, ConsoleError *error);

/* ---- permscope.c ---- */

/* Do the two models differ only within the scope?  The error is 42501. */
extern bool permscope_check(const PermScope *scope, const PermModel *before,
							const PermModel *after, ConsoleError *error);

/* ---- permplan.c ---- */

/* DUMP PERMISSIONS, for a report of one column. */
extern void permplan_dump(const StoreVersion *v, const Statement *s,
						  Report *report);

/*
 * EXPLAIN APPLY PERMISSIONS, for a report of two columns: the kind of a line
 * ("change", an effect of impact.h, "note" or "plan"), and the line.
 */
extern bool permplan_explain(const StoreVersion *v, const Statement *s,
							 Report *report, ConsoleError *error);

/* APPLY PERMISSIONS.  op->kind is 0 if there is nothing to change. */
extern bool permplan_make_entry(const StoreVersion *v, const Statement *s,
								MemContext *mcx, LogOp *op,
								ConsoleError *error);

#endif /* CONSOLE_PERMPLAN_H */
