/*
 * permmodel.h
 *    The model of users, roles and permissions, on which statements are run.
 *
 * Any process and thread.  No function reads a clock or a setting.
 */
#ifndef AUTHZ_PERMMODEL_H
#define AUTHZ_PERMMODEL_H

#include "authstore/authstore.h"
#include "authstore/permbatch.h"
#include "common/permstatement.h"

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
	const StoreVersion *v; /* that it was loaded from; NULL: a new cluster */
	int64_t now_s; /* since 1970: roles that end by then are not granted */
} PermModel;

/* The model borrows names and keys, so it is valid while v is pinned. */
extern PermModel permmodel_load(const StoreVersion *v, MemContext *mcx);
/*
 * The same with only the users and roles that a statement names.  That is
 * enough to run the statement, and for permmodel_changes().
 */
extern PermModel permmodel_load_named(const StoreVersion *v,
									  const PermStatement *s, MemContext *mcx);

/* A copy in mcx that can be changed on its own.  It borrows the same keys. */
extern PermModel permmodel_copy(const PermModel *model, MemContext *mcx);

/* NULL: there is none.  Valid until a role or user is added or dropped. */
extern RoleDef *permmodel_role(const PermModel *model, Bytes name);
extern UserDef *permmodel_user(const PermModel *model, Bytes name);

/* Either may be NULL. */
extern bool permmodel_roles_are_equal(const RoleDef *a, const RoleDef *b);
extern bool permmodel_users_are_equal(const UserDef *a, const UserDef *b);

/* Add the keys on which the role has this access: ACCESS_READ or ACCESS_WRITE.
 */
extern void permmodel_add_permitted(const PermModel *model, Bytes role,
									uint32_t access, RangeSet *set);

/*
 * Run a statement; the model borrows from it.  Returns ERR_NONE, or the error
 * that etcd's API has for the part *failed.  In that case the model has the
 * effects of the earlier parts, and the caller discards it.
 */
extern ErrCode permmodel_run(PermModel *model, const PermStatement *s,
							 PermPart *failed);

/*
 * What turns one model into the other, apart from dropped users.  The result
 * borrows from both.
 */
extern PermBatch permmodel_changes(const PermModel *before,
								   const PermModel *after);

/*
 * Thread: apply.  Carry out a valid statement that the caller has authorized.
 * After an error the draft is unchanged.  mcx is for temporary data.
 */
extern ErrCode permmodel_apply(StoreVersion *draft, const PermStatement *s,
							   const AuthSink *sink, MemContext *mcx);

#endif /* AUTHZ_PERMMODEL_H */
