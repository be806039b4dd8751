/*
 * permstatement.h
 *    A statement that changes users, roles or permissions, apart from its SQL.
 *
 * The statement says what to add or remove, and not what the result is.  So it
 * means the same whatever else is changed before it is applied.
 * authz/permmodel.c has its rules.
 */
#ifndef COMMON_PERMSTATEMENT_H
#define COMMON_PERMSTATEMENT_H

#include <stdbool.h>
#include <stdint.h>

#include "common/keyrange.h"
#include "lib/buf.h"

/*
 * Bounds on the work of one statement, and part of the state machine: the names
 * in each list, and the names and keys of all parts together.
 */
#define PERMSTATEMENT_MAX_NAMES 10000
#define PERMSTATEMENT_MAX_BYTES (16 * 1024 * 1024)

/* Each kind with the fields that it uses.  The numbers are in the log. */
typedef enum PermStatementKind
{
	PERMSTATEMENT_CREATE_USER, /* one user, phc; the roles of IN ROLE, if any */
	PERMSTATEMENT_DROP_USER,   /* users */
	PERMSTATEMENT_CREATE_ROLE, /* roles */
	PERMSTATEMENT_DROP_ROLE,   /* roles */
	PERMSTATEMENT_GRANT_ROLE,  /* users, roles */
	PERMSTATEMENT_GRANT_ROLE_UNTIL, /* users, roles, until_s */
	PERMSTATEMENT_REVOKE_ROLE,		/* users, roles */
	PERMSTATEMENT_GRANT_KEYS,		/* roles, access, keys */
	PERMSTATEMENT_REVOKE_KEYS		/* roles, access, keys */
} PermStatementKind;

typedef struct PermStatement
{
	PermStatementKind kind;
	Bytes users; /* names, each written by buf_put_bytes() */
	Bytes roles;
	/* IF [NOT] EXISTS: skip what has been created or removed already */
	bool if_exists;
	/*
	 * A byte for each user, which is 1 if a module can authenticate the user
	 * without the record, and otherwise 0.  Empty if all are 0.  DROP_USER then
	 * removes only the record, and GRANT_ROLE(_UNTIL) creates it if need be.
	 */
	Bytes external;
	Bytes phc;		 /* empty: the user can never have a password */
	int64_t until_s; /* since 1970; 0: no end */
	uint32_t access; /* bits ACCESS_x to add or remove */
	KeyRange keys;
} PermStatement;

/*
 * What a statement does to one user, one role or one membership.  CREATE USER
 * has a part of the kind GRANT_ROLE for each role of IN ROLE, and a GRANT has a
 * part of the kind CREATE_USER for each external user.
 */
typedef struct PermPart
{
	const PermStatement *statement;
	PermStatementKind kind;
	Bytes user; /* empty if the kind names none */
	Bytes role;
	bool is_external; /* see PermStatement.external */

	/* private: the names that follow */
	Cursor users;
	Cursor roles;
	Cursor external;
} PermPart;

struct LogOp;

/* Does the statement have the fields of its kind, within the bounds above? */
extern bool permstatement_is_valid(const PermStatement *s);

/*
 * Walk over the parts, which borrow from the statement:
 *
 *  for (PermPart part = permstatement_parts(s); permstatement_next(&part);)
 */
extern PermPart permstatement_parts(const PermStatement *s);
extern bool permstatement_next(PermPart *part);

/*
 * The single operation that corresponds to a part, without an identity.  For
 * GRANT_KEYS and REVOKE_KEYS its perm_type is the statement's access, so it has
 * the effect of the part only if that access is READWRITE.
 */
extern struct LogOp permstatement_part_op(const PermPart *part);

#endif /* COMMON_PERMSTATEMENT_H */
