/*
 * owners.c
 *    The limits of users on leases, and of roles on bytes.
 *
 * Apply enforces them, not the backend, so that concurrent requests cannot
 * exceed them together.  The limit on leases comes with the entry; the limits
 * on prefixes are part of the roles.
 * See doc/design/owners.md.
 *
 * Thread: apply.
 */
#include "server.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "owners.h"
#include "state/lease/lease.h"
#include "state/mvcc/prefixusage.h"

static bool exceeds_limit(const StoreVersion *draft, const RoleEntry *role,
						  const LogOp *op);
static void want_prefixes(StoreVersion *draft, const RoleEntry *role);

ErrCode
owners_check_bytes(const StoreVersion *draft, const LogOp *op)
{
	RoleNameCursor roles;
	Bytes name;

	if (likely(draft->prefix_usages.nitems == 0) ||
		!auth_is_limited(draft, &op->identity, &roles))
		return ERR_NONE;
	while (role_names_next(&roles, &name))
	{
		const RoleEntry *role = auth_role(draft, name);

		if (role != NULL && exceeds_limit(draft, role, op))
			return ERR_BYTE_LIMIT;
	}
	return ERR_NONE;
}

void
owners_choose_prefixes(StoreVersion *draft)
{
	COWTREE_FOREACH (item, &draft->roles)
		want_prefixes(draft, container_of(item, RoleEntry, item));
	prefixusage_drop_unwanted(draft);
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

static bool
exceeds_limit(const StoreVersion *draft, const RoleEntry *role, const LogOp *op)
{
	COWTREE_FOREACH (item, &role->limits)
	{
		const ByteLimit *limit = container_of(item, ByteLimit, item);
		uint64_t cost = prefixusage_cost(draft, op, cowitem_key(item));

		if (cost > 0 && prefixusage_read(draft, cowitem_key(item)) + cost >
							(uint64_t) limit->max_bytes)
			return true;
	}
	return false;
}

static void
want_prefixes(StoreVersion *draft, const RoleEntry *role)
{
	COWTREE_FOREACH (item, &role->limits)
		prefixusage_want(draft, cowitem_key(item));
}
