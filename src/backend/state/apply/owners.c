/*
 * owners.c
 *    The limits of users on leases and on stored bytes.
 *
 * Apply has the last word on them, so that concurrent requests cannot
 * exceed them together.  The limit on leases comes with the entry; the limits
 * on prefixes are part of the state.
 * See doc/internals/design/leases.md, "Owners and their limits", and
 * doc/internals/design/quota.md, "Bytes under a prefix".
 *
 * Thread: apply.  Backends call the checks too, on a pinned version.
 */
#include "server.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "state/apply/owners.h"
#include "state/lease/lease.h"

/* The limits on prefixes apply to every writer except administrators. */
ErrCode
owners_check_bytes(const StoreVersion *v, const Identity *writer,
				   const LogOp *op, TightestLimit *tightest)
{
	*tightest = (TightestLimit) {.left_bytes = INT64_MAX};
	if (unlikely(v->prefix_limits.nitems > 0) && auth_is_limited(v, writer))
		*tightest = prefixlimit_tightest(v, writer, op);
	return tightest->left_bytes < 0 ? ERR_BYTE_LIMIT : ERR_NONE;
}

/* The user's limit is checked before the lease's ID. */
ErrCode
owners_check_lease(const StoreVersion *v, const LogOp *op)
{
	const LeaseOwner *owner = lease_find_owner(v, op->identity.user);

	if (op->lease.max_owned > 0 && owner != NULL &&
		owner->nleases >= op->lease.max_owned &&
		auth_is_limited(v, &op->identity))
		return ERR_LEASE_LIMIT;
	return lease_exists(v, op->lease.id) ? ERR_LEASE_EXIST : ERR_NONE;
}

/* A lease gets an owner only if its entry has a limit on leases. */
ErrCode
owners_grant_lease(StoreVersion *draft, const LogOp *op)
{
	ErrCode error = owners_check_lease(draft, op);

	if (error == ERR_NONE)
		error = lease_grant(draft, op->lease.id, op->lease.ttl_sec);
	if (error == ERR_NONE && op->lease.max_owned > 0 && draft->auth_enabled)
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
