/*
 * permsql.h
 *    Translates statements for the model of permissions, and its refusals into
 *    errors of the console.
 *
 * The statements are CREATE and DROP of users and roles, GRANT and REVOKE.  The
 * functions that return false have set the error.
 */
#ifndef CONSOLE_PERMSQL_H
#define CONSOLE_PERMSQL_H

#include "authz/permmodel.h"
#include "console/sql.h"

/*
 * For a statement that is run or explained now.  The result is in mcx, borrows
 * from s, and lacks the password.  Fails if the statement is too large, or if
 * the time after UNTIL has passed.
 */
extern bool permsql_read(const Statement *s, MemContext *mcx,
						 PermStatement *result, ConsoleError *error);

/* permmodel_run().  After a failure the model is of no use. */
extern bool permsql_run(PermModel *model, const PermStatement *s,
						ConsoleError *error);

/*
 * Run a statement of a file, at model->now_s.  A file describes a state, so
 * CREATE accepts a user or role that exists.
 */
extern bool permsql_declare(PermModel *model, const Statement *s,
							ConsoleError *error);

/*
 * Apply has refused the statement with this code.  If the current version shows
 * which part is at fault, name it in the message and hint of the error.
 */
extern void permsql_explain_refusal(const PermStatement *s, ErrCode code,
									MemContext *mcx, ConsoleError *error);

/*
 * As sql_read_until() at the present time, but a time in the past is an error.
 */
extern bool permsql_read_until(const Statement *s, MemContext *mcx,
							   int64_t *until_s, ConsoleError *error);

/*
 * Remarks for an administrator, each a clause in mcx, or NULL if it does not
 * apply: storing this name locks out a module's user; a user keeps the role
 * that a part revokes; this name is somebody's label.
 */
extern const char *permsql_describe_lockout(const StoreVersion *v, Bytes name,
											MemContext *mcx);
extern const char *permsql_describe_source_role(const PermModel *model,
												const PermPart *part);
extern const char *permsql_describe_label(const StoreVersion *v, Bytes name,
										  MemContext *mcx);

#endif /* CONSOLE_PERMSQL_H */
