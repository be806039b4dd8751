/*
 * owners.c
 *    The limits of users on leases, and of roles on bytes.
 *
 * Apply enforces them, not the backend, so that concurrent requests cannot
 * exceed them together.  The limit on leases comes with the entry; the limits
 * on prefixes are part of the roles.
 * See doc/design/owners.md.
 *
 * Thread: apply.  EXPLAIN ACCESS calls owners_check_bytes() in a backend.
 */
#include "server.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "state/apply/owners.h"
#include "state/lease/lease.h"
#include "state/mvcc/prefixsize.h"

static void find_tightest(const StoreVersion *v, const RoleEntry *role,
						  const LogOp *op, TightestLimit *tightest);
static void want_prefixes(StoreVersion *draft, const RoleEntry *role);

ErrCode
owners_check_bytes(const StoreVersion *v, const LogOp *op,
				   TightestLimit *tightest)
{
	RoleNameCursor roles;
	Bytes name;

	*tightest = (TightestLimit) {.left_bytes = INT64_MAX};
	if (likely(v->prefix_sizes.nitems == 0) ||
		!auth_is_limited(v, &op->identity, &roles))
		return ERR_NONE;
	while (role_names_next(&roles, &name))
	{
		const RoleEntry *role = auth_role(v, name);

		if (role != NULL)
			find_tightest(v, role, op, tightest);
	}
	return tightest->left_bytes < 0 ? ERR_BYTE_LIMIT : ERR_NONE;
}

/* Count the limits of all roles of an identity, for the cost model. */
uint64_t
owners_count_limits(const StoreVersion *v, const Identity *identity)
{
	RoleNameCursor roles;
	Bytes name;
	uint64_t n = 0;

	if (likely(v->prefix_sizes.nitems == 0) ||
		!auth_is_limited(v, identity, &roles))
		return 0;
	while (role_names_next(&roles, &name))
	{
		const RoleEntry *role = auth_role(v, name);

		if (role != NULL)
			n += role->limits.nitems;
	}
	return n;
}

void
owners_choose_prefixes(StoreVersion *draft)
{
	COWTREE_FOREACH (item, &draft->roles)
		want_prefixes(draft, container_of(item, RoleEntry, item));
	prefixsize_drop_unwanted(draft);
}

/* A lease gets an owner only if its entry has a limit on leases. */
ErrCode
owners_grant_lease(StoreVersion *draft, const LogOp *op)
{
	bool is_owned = op->lease.max_owned > 0 && draft->auth_enabled;
	const LeaseOwner *owner = lease_find_owner(draft, op->identity.user);
	ErrCode error;

	if (is_owned && owner != NULL && owner->nleases >= op->lease.max_owned &&
		auth_is_limited(draft, &op->identity, NULL))
		return ERR_LEASE_LIMIT;
	error = lease_grant(draft, op->lease.id, op->lease.ttl_sec);
	if (error == ERR_NONE && is_owned)
		lease_set_owner(draft, op->lease.id, op->identity.user);
	return error;
}

/* Searches all leases: an index would slow each grant for a rare deletion. */
size_t
owners_list_leases(const StoreVersion *draft, Bytes user, MemContext *mcx,
				   int64_t **ids)
{
	const LeaseOwner *owner = lease_find_owner(draft, user);
	CowCursor cursor;
	size_t n = 0;

	if (owner == NULL)
		return 0;
	*ids = mcx_alloc(mcx, owner->nleases * sizeof(**ids));
	for (const CowItem *item =
			 cowtree_seek(&draft->leases, &cursor, BYTES_EMPTY);
		 item != NULL && n < owner->nleases; item = cowtree_next(&cursor))
	{
		if (lease_from_item(item)->owner == owner)
			(*ids)[n++] = lease_from_item(item)->id;
	}
	Assert(n == owner->nleases);
	return n;
}

/* Replace *tightest if a limit of this role leaves less room. */
static void
find_tightest(const StoreVersion *v, const RoleEntry *role, const LogOp *op,
			  TightestLimit *tightest)
{
	COWTREE_FOREACH (item, &role->limits)
	{
		const ByteLimit *limit = container_of(item, ByteLimit, item);
		Bytes prefix = cowitem_key(item);
		uint64_t cost = prefixsize_cost(v, op, prefix);
		int64_t left_bytes;

		if (cost == 0)
			continue;
		left_bytes =
			limit->max_bytes - (int64_t) (prefixsize_read(v, prefix) + cost);
		if (left_bytes < tightest->left_bytes)
			*tightest = (TightestLimit) {role, prefix, left_bytes};
	}
}

static void
want_prefixes(StoreVersion *draft, const RoleEntry *role)
{
	COWTREE_FOREACH (item, &role->limits)
		prefixsize_want(draft, cowitem_key(item));
}
