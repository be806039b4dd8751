/*
 * authimport.c
 *    Replaces users and roles by those of the etcd that the cluster follows.
 *
 * Whatever etcd no longer has is removed, so that access which was withdrawn
 * there does not survive here.  What etcd cannot express is kept, because the
 * operator sets it up before the switch: memberships in the predefined roles
 * other than root, storage limits, attributes such as NOLOGIN, revoked
 * certificates, and users such as that of a backup job.
 *
 * Thread: apply.
 */
#include "server.h"

/* lib and utils */
#include "lib/codec.h"

/* this layer and below */
#include "authstore/authimport.h"
#include "authstore/permbatch.h"

static bool is_valid(const FollowOp *op, const PermBatch *changes);
static void plan_roles(const StoreVersion *v, PermBatch *changes,
					   MemContext *mcx);
static void keep_predefined_roles(const StoreVersion *v, UserDef *user,
								  MemContext *mcx);
static void drop_other_users(StoreVersion *draft, const PermBatch *changes,
							 const AuthSink *sink, MemContext *mcx);

/* Plan and check all changes, and only then make them. */
ErrCode
auth_import(StoreVersion *draft, const FollowOp *op, const AuthSink *sink,
			MemContext *scratch)
{
	Codec passwords = codec_decoder(op->passwords.items, NULL);
	FollowPassword password;
	PermBatch changes;
	ErrCode error;

	if (!permbatch_decode(op->permissions, scratch, &changes) ||
		!is_valid(op, &changes))
		return ERR_FOLLOW_INVALID;
	plan_roles(draft, &changes, scratch);
	for (uint32_t i = 0; i < changes.nusers; i++)
		keep_predefined_roles(draft, &changes.users[i], scratch);
	if ((error = auth_check_changes(draft, &changes)) != ERR_NONE)
		return error;

	drop_other_users(draft, &changes, sink, scratch);
	auth_apply_changes(draft, &changes, sink);
	for (uint32_t i = 0; followop_code_password(&passwords, &password); i++)
		auth_set_password(draft, changes.users[i].name, &password, sink);
	return ERR_NONE;
}

/*
 * Did a file of permissions create the user, only for predefined roles other
 * than root?  Such a user has no hash, and is not marked as having no password.
 * A user that NOLOGIN has created also stays.
 */
bool
auth_import_keeps(const UserEntry *user)
{
	if (user->attrs.is_external)
		return true;
	return user->phc_len == 0 && !user->attrs.no_password && user->nroles > 0 &&
		   user_has_only_maintenance_roles(user);
}

/* Is root among the users, and can each of them be stored with a password? */
static bool
is_valid(const FollowOp *op, const PermBatch *changes)
{
	Codec passwords = codec_decoder(op->passwords.items, NULL);
	FollowPassword password;

	if (op->passwords.n != changes->nusers ||
		!permbatch_sets_user(changes, BYTES_LITERAL(AUTH_ROOT_USER)))
		return false;
	for (uint32_t i = 0; followop_code_password(&passwords, &password); i++)
	{
		/* leave room for the predefined roles */
		if (password.phc.len > AUTH_MAX_PHC_BYTES ||
			changes->users[i].nroles > AUTH_MAX_USER_ROLES / 2)
			return false;
	}
	return true;
}

/* List the roles that etcd no longer has, for dropping. */
static void
plan_roles(const StoreVersion *v, PermBatch *changes, MemContext *mcx)
{
	changes->dropped_roles =
		mcx_alloc(mcx, v->roles.nitems * sizeof(Bytes) + 1);
	changes->ndropped = 0;
	COWTREE_FOREACH (item, &v->roles)
	{
		const Bytes name = cowitem_key(item);

		if (!permbatch_sets_role(changes, name) &&
			!auth_role_is_predefined(name))
			changes->dropped_roles[changes->ndropped++] = name;
	}
}

/* Add the predefined roles that the user has here, apart from root. */
static void
keep_predefined_roles(const StoreVersion *v, UserDef *user, MemContext *mcx)
{
	const UserEntry *stored = auth_user(v, user->name);
	Membership *roles;
	UserDef old;
	uint32_t n = 0;

	if (stored == NULL)
		return;
	old = user_def(stored, mcx);
	roles = mcx_alloc(mcx, (user->nroles + old.nroles + 1) * sizeof(*roles));
	for (uint32_t i = 0; i < user->nroles; i++)
		roles[n++] = user->roles[i];
	for (uint32_t i = 0; i < old.nroles; i++)
	{
		const Bytes role = old.roles[i].role;

		if (auth_role_is_predefined(role) &&
			!bytes_equal_cstr(role, AUTH_ROOT_ROLE) &&
			userdef_membership(user, role) == NULL)
			roles[n++] = old.roles[i];
	}
	qsort(roles, n, sizeof(*roles), bytes_compare_pointed);
	*user = (UserDef) {user->name, roles, n, n};
}

/* Delete the users that etcd does not have.  Root is not among them. */
static void
drop_other_users(StoreVersion *draft, const PermBatch *changes,
				 const AuthSink *sink, MemContext *mcx)
{
	Bytes *names = mcx_alloc(mcx, draft->users.nitems * sizeof(Bytes) + 1);
	size_t n = 0;

	/* list them first: a cursor becomes invalid when its tree changes */
	COWTREE_FOREACH (item, &draft->users)
	{
		if (!permbatch_sets_user(changes, cowitem_key(item)) &&
			!auth_import_keeps(container_of(item, UserEntry, item)))
			names[n++] = cowitem_key(item);
	}
	for (size_t i = 0; i < n; i++)
		(void) auth_apply(
			draft, &(LogOp) {.kind = LOGOP_USER_DELETE, .user.name = names[i]},
			sink);
}
