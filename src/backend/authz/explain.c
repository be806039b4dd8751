/*
 * explain.c
 *    Explains a decision of authorize().
 *
 * The report calls authorize() for one need after the other, and then finds
 * the grant behind each need that is met.  So authorize() itself records no
 * reasons, and a request that does not ask for them costs no more.
 */
#include "server.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authz/authorize.h"
#include "state/lease/lease.h"

static bool permits_key(const StoreVersion *v, const Identity *identity,
						uint32_t access, Bytes key);
static bool permits(const StoreVersion *v, const Identity *identity,
					AccessOp op);
static AccessGrant find_grant(const StoreVersion *v, const Identity *identity,
							  RoleNameCursor names, const AccessOp *op);
static AccessGrant grant_on_key(const StoreVersion *v, RoleNameCursor names,
								bool writes, Bytes key);
static AccessGrant grant_on_lease(const StoreVersion *v, RoleNameCursor names,
								  bool writes, const LeaseEntry *lease);
static bool reaches_further(const KeyRange *a, const KeyRange *b);

/*
 * Decide as authorize() does, then check each need alone to find the reasons.
 * If a role ends in between, the reasons are those of the later moment.
 */
ErrCode
explain_decision(const StoreVersion *v, const Identity *identity,
				 const AccessList *list, AccessReport *report)
{
	ErrCode error = authorize(v, identity, list);
	AccessGrant *grants =
		mcx_alloc0(list->mcx, (list->n + 1) * sizeof(*grants));
	const RoleNameCursor roles =
		identity_roles(v, identity, false, &(Buf) {.mcx = list->mcx});

	*report = (AccessReport) {.grants = grants};
	for (uint32_t i = 0; i < list->n && report->failed == NULL; i++)
	{
		const AccessList one = {.ops = &list->ops[i], .n = 1};

		if (authorize(v, identity, &one) != ERR_NONE)
			report->failed = &list->ops[i];
		else
			grants[report->ngrants++] =
				find_grant(v, identity, roles, &list->ops[i]);
	}
	return error;
}

/* Try each part of the policy alone. */
PolicySource
explain_find_source(const StoreVersion *v, const Identity *identity,
					const AccessOp *failed, Bytes sources)
{
	const PolicySource none = {.module = BYTES_EMPTY};
	Cursor list = cursor_make(sources);
	Identity part = *identity;
	PolicySource source;

	if (failed == NULL || identity->policy.len == 0 ||
		!authorize_policy_denies(v, identity, failed))
		return none;
	while (policy_next_source(&list, &source))
	{
		part.policy = source.policy;
		if (authorize_policy_denies(v, &part, failed))
			return source;
	}
	return none;
}

/*
 * The decision can change only where a permission or an item of the policy
 * begins or ends, so it is enough to try those keys and the first one.
 */
bool
explain_permits_part(const StoreVersion *v, const Identity *identity,
					 uint32_t access, const KeyRange *keys, MemContext *mcx)
{
	RangeSet edges = {.mcx = mcx};
	PolicyItem item;
	Cursor items;

	rangeset_add(&edges, keys);
	auth_add_permitted(v,
					   identity_roles(v, identity, false, &(Buf) {.mcx = mcx}),
					   PERM_READWRITE, &edges);
	(void) policy_open(identity->policy, &items);
	while (policy_next(&items, &item))
		rangeset_add(&edges, &item.range);
	for (uint32_t i = 0; i < edges.n; i++)
	{
		const KeyRange *range = &edges.ranges[i];

		if (keyrange_contains(keys, range->begin) &&
			permits_key(v, identity, access, range->begin))
			return true;
		if (range->kind == KEYRANGE_SPAN &&
			keyrange_contains(keys, range->end) &&
			permits_key(v, identity, access, range->end))
			return true;
	}
	return false;
}

/* Ask for what the RPC Snapshot needs. */
bool
explain_permits_snapshot(const StoreVersion *v, const Identity *identity)
{
	return permits(v, identity,
				   (AccessOp) {.need = NEED_ROLE_OR_ADMIN,
							   .name = BYTES_LITERAL(AUTH_ROLE_SNAPSHOT)});
}

/* Is any of `access` permitted on this key? */
static bool
permits_key(const StoreVersion *v, const Identity *identity, uint32_t access,
			Bytes key)
{
	const KeyRange point = {.kind = KEYRANGE_POINT, .begin = key};
	const AccessOp read = {.need = NEED_READ, .range = point};
	const AccessOp write = {.need = NEED_WRITE, .range = point};

	return ((access & ACCESS_READ) != 0 && permits(v, identity, read)) ||
		   ((access & ACCESS_WRITE) != 0 && permits(v, identity, write));
}

/* authorize() for a single need. */
static bool
permits(const StoreVersion *v, const Identity *identity, AccessOp op)
{
	return authorize(v, identity, &(AccessList) {.ops = &op, .n = 1}) ==
		   ERR_NONE;
}

/* Find the grant for a need that is met.  names are the identity's roles. */
static AccessGrant
find_grant(const StoreVersion *v, const Identity *identity,
		   RoleNameCursor names, const AccessOp *op)
{
	const AccessGrant none = {.role = BYTES_EMPTY};
	const AccessGrant auditor = {.role = BYTES_LITERAL(AUTH_ROLE_AUDITOR)};

	if (!store_authenticates(v) || identity->kind == IDENTITY_INTERNAL ||
		op->need == NEED_NOBODY || op->need == NEED_ANY_NAME ||
		op->need == NEED_IDENTITY)
		return none;
	if (role_names_contain(names, BYTES_LITERAL(AUTH_ROOT_ROLE)))
		return (AccessGrant) {.role = BYTES_LITERAL(AUTH_ROOT_ROLE)};
	switch (op->need)
	{
		case NEED_READ:
		case NEED_WRITE:
			return grant_on_key(v, names, op->need == NEED_WRITE,
								op->range.begin);
		case NEED_LEASE_READ:
		case NEED_LEASE_WRITE:
			return grant_on_lease(v, names, op->need == NEED_LEASE_WRITE,
								  lease_find(v, op->lease));
		case NEED_ROLE_OR_ADMIN:
			return (AccessGrant) {.role = op->name};
		case NEED_AUDITOR:
			return auditor;
		case NEED_SELF_OR_AUDITOR:
			return bytes_equal(op->name, identity->user) ? none : auditor;
		case NEED_ROLE_OR_AUDITOR:
			return role_names_contain(names, op->name) ?
					   (AccessGrant) {.role = op->name} :
					   auditor;
		case NEED_PASSWORD_OR_ADMIN:
			return (AccessGrant) {.role = BYTES_LITERAL(AUTH_ROLE_PASSWORD)};
		default:
			return none;
	}
}

/*
 * The grant that contains the key and reaches furthest, among all roles of the
 * user.
 */
static AccessGrant
grant_on_key(const StoreVersion *v, RoleNameCursor names, bool writes,
			 Bytes key)
{
	const uint32_t wanted = writes ? PERM_WRITE : PERM_READ;
	AccessGrant best = {.role = BYTES_EMPTY};
	Bytes name;

	while (role_names_next(&names, &name))
	{
		const RoleEntry *role = auth_role(v, name);
		RolePermCursor perms;
		uint32_t perm_type;
		KeyRange range;

		if (role == NULL)
			continue;
		role_perms_begin(role, &perms);
		while (role_perms_next(&perms, &perm_type, &range))
		{
			if ((perm_type == wanted || perm_type == PERM_READWRITE) &&
				keyrange_contains(&range, key) &&
				(best.role.len == 0 || reaches_further(&range, &best.range)))
				best = (AccessGrant) {.role = name, .range = range};
		}
	}
	return best;
}

/* The grant on the first key of the lease; empty if it has no key. */
static AccessGrant
grant_on_lease(const StoreVersion *v, RoleNameCursor names, bool writes,
			   const LeaseEntry *lease)
{
	LeaseKeyCursor cursor;
	const KvVersion *first =
		lease == NULL ? NULL : lease_keys_seek(lease, &cursor, BYTES_EMPTY);

	if (first == NULL)
		return (AccessGrant) {.role = BYTES_EMPTY};
	return grant_on_key(v, names, writes, kvversion_key(first));
}

/* Does a reach further than b?  Both contain the same key. */
static bool
reaches_further(const KeyRange *a, const KeyRange *b)
{
	Assert(a->kind <= KEYRANGE_FROM && b->kind <= KEYRANGE_FROM);
	if (a->kind != b->kind)
		return a->kind == KEYRANGE_FROM || b->kind == KEYRANGE_POINT;
	return a->kind == KEYRANGE_SPAN && bytes_compare(a->end, b->end) > 0;
}
