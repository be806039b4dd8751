/*
 * auditread.c
 *    Decides whether a request may reveal keys whose reads are audited.
 *
 * The decision follows from the permissions that the request needs, because no
 * request reveals a key without a permission that covers it.  So a new RPC
 * needs no entry here.  What is stored does not matter, since an empty result
 * is an answer too.  A lease is the exception: its keys are its range.
 *
 * The backend decides, so that other reads cause no event.
 */
#include "server.h"

/* this layer and below */
#include "auditread.h"
#include "authstore/authstore.h"
#include "common/modulewire.h"
#include "request/handler.h"
#include "state/lease/lease.h"
#include "storage/ipc/auditfilter.h"

static bool reveals(Request *req, const StoreVersion *v,
					const AccessList *access, const KeyRange *keys);
static bool need_reveals(const StoreVersion *v, const AccessOp *op,
						 const KeyRange *keys);
static bool lease_has_key(const LeaseEntry *lease, const KeyRange *keys);

bool
auditread_matches(Request *req, const StoreVersion *v, const AccessList *access)
{
	const AuditFilter filter = auditfilter_get();

	for (uint32_t i = 0; i < filter.n; i++)
	{
		if (reveals(req, v, access, &filter.ranges[i]))
			return true;
	}
	return false;
}

bool
auditread_overlaps(const KeyRange *range)
{
	const AuditFilter filter = auditfilter_get();

	for (uint32_t i = 0; i < filter.n; i++)
	{
		if (keyrange_overlaps(range, &filter.ranges[i]))
			return true;
	}
	return false;
}

bool
auditread_is_on(void)
{
	return control_hooks_have(MODULE_AUDIT) &&
		   (control_hooks_have(module_audit_class_bit("reads")) ||
			auditfilter_get().n > 0);
}

/* Could the request reveal any of these keys? */
static bool
reveals(Request *req, const StoreVersion *v, const AccessList *access,
		const KeyRange *keys)
{
	/* a new member receives all keys */
	if (access->op != NULL && access->op->kind == LOGOP_MEMBER_ADD)
		return true;
	/* a query needs no permission, but skips the keys that it may not read */
	if (access->scan != NULL)
		return keyrange_overlaps(access->scan, keys) &&
			   explain_permits_part(v, &req->auth.identity, ACCESS_READ, keys,
									request_scratch(req));
	for (uint32_t i = 0; i < access->n; i++)
	{
		if (need_reveals(v, &access->ops[i], keys))
			return true;
	}
	return false;
}

/* Is this a permission to read any of these keys? */
static bool
need_reveals(const StoreVersion *v, const AccessOp *op, const KeyRange *keys)
{
	if (op->need == NEED_READ)
		return keyrange_overlaps(&op->range, keys);
	if (op->need == NEED_LEASE_READ)
		return lease_has_key(lease_find(v, op->lease), keys);
	return op->need == NEED_ROLE_OR_ADMIN &&
		   bytes_equal_cstr(op->name, AUTH_ROLE_SNAPSHOT);
}

/* Is any of these keys attached to the lease, which may be NULL? */
static bool
lease_has_key(const LeaseEntry *lease, const KeyRange *keys)
{
	LeaseKeyCursor cursor;
	const KvVersion *kv =
		lease == NULL ? NULL : lease_keys_seek(lease, &cursor, keys->begin);

	return kv != NULL && keyrange_contains(keys, kvversion_key(kv));
}
