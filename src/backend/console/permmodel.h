/*
 * permmodel.h
 *    A copy of users and roles in a backend's memory, on which statements can
 *    be tried.
 */
#ifndef CONSOLE_PERMMODEL_H
#define CONSOLE_PERMMODEL_H

#include "authstore/authstore.h"
#include "console/sql.h"

/* Both arrays are sorted by name.  An empty model is {.mcx = mcx}. */
typedef struct PermModel
{
	MemContext *mcx;
	RoleDef *roles;
	uint32_t nroles;
	uint32_t roles_cap;
	UserDef *users;
	uint32_t nusers;
	uint32_t users_cap;
	bool protects_root; /* authentication is on or permissive */
} PermModel;

/* The model borrows names and keys, so it is valid while v is pinned. */
extern PermModel permmodel_load(const StoreVersion *v, MemContext *mcx);

/* NULL: there is none.  Valid until a role or user is added or dropped. */
extern RoleDef *permmodel_role(const PermModel *model, Bytes name);
extern UserDef *permmodel_user(const PermModel *model, Bytes name);
/* user may be NULL. */
extern const Membership *permmodel_membership(const UserDef *user, Bytes role);
/* The role's bits ACCESS_x on exactly these keys.  role may be NULL. */
extern uint32_t permmodel_access(const RoleDef *role, const KeyRange *keys);
/* The role's limit on exactly this prefix; -1: none.  role may be NULL. */
extern int64_t permmodel_limit(const RoleDef *role, Bytes prefix);

/* Either may be NULL. */
extern bool permmodel_roles_are_equal(const RoleDef *a, const RoleDef *b);
extern bool permmodel_users_are_equal(const UserDef *a, const UserDef *b);

/* Add the keys on which the role has this access: ACCESS_READ or ACCESS_WRITE.
 */
extern void permmodel_add_permitted(const PermModel *model, Bytes role,
									uint32_t access, RangeSet *set);

/*
 * Carry out CREATE, DROP, GRANT, REVOKE or ALTER ROLE ... LIMIT, as the server
 * would at now_s; the model borrows from the statement.  A role whose time has
 * passed is not granted.  False with the error set; then the model is of no
 * use.
 */
extern bool permmodel_run(PermModel *model, const Statement *s, int64_t now_s,
						  ConsoleError *error);

#endif /* CONSOLE_PERMMODEL_H */
