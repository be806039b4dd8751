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

/* ---- permscope.c ---- */

/* A PermScope that is prepared for lookups.  NULL contains everything. */
typedef struct ScopeSet ScopeSet;

/* The result borrows from the scope, and is NULL if that is. */
extern const ScopeSet *permscope_prepare(const PermScope *scope,
										 MemContext *mcx);

extern bool permscope_has_user(const ScopeSet *set, Bytes user);
extern bool permscope_has_keys(const ScopeSet *set, const KeyRange *keys);
/* Does the name belong to the scope, regardless of the role's permissions? */
extern bool permscope_has_role_name(const ScopeSet *set, Bytes role);
/* Is each permission of the role in the scope?  The role may be NULL. */
extern bool permscope_has_permissions(const ScopeSet *set, const RoleDef *role);
extern bool permscope_shares_role(const ScopeSet *set, Bytes role);

/* Do the two models differ only within the scope?  The error is 42501. */
extern bool permscope_check(const ScopeSet *set, const PermModel *before,
							const PermModel *after, ConsoleError *error);

/* ---- permfile.c ---- */

typedef struct PermFileSet
{
	const PermText *texts;
	uint32_t n; /* at least 1 */
	const ScopeSet *scope;
	int64_t now_s;

	/*
	 * Is told what MANAGE matches but the scope excludes, as the changes that
	 * would create it.  May be NULL.
	 */
	const AuthSink *exceptions;
} PermFileSet;

/*
 * Give the model the state that the files describe at now_s, and check their
 * assertions.  Messages begin with the file's name and the line, if they
 * concern one.  The scope limits only what is removed for not being mentioned,
 * so the caller must also use permscope_check().
 */
extern bool permfile_run(PermModel *model, const PermFileSet *set,
						 ConsoleError *error);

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
