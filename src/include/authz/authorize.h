/*
 * authorize.h
 *    The one function that decides whether a request is permitted.
 *
 * The backend calls it before it proposes an operation.  Apply calls it again
 * with the same list, on the state that the operation changes.  A kind of
 * request without a row in rpclist.h is refused before it gets here.
 *
 * Order of checks: doc/internals/etcd-auth.md 8.
 */
#ifndef AUTHZ_AUTHORIZE_H
#define AUTHZ_AUTHORIZE_H

#include "common/logop.h"
#include "common/policy.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"
#include "utils/mmgr.h"

typedef enum AccessNeed
{
	NEED_NOBODY,   /* open to every client, also without a user */
	NEED_ANY_NAME, /* any user, and a verified certificate whose name no user
					  has */
	NEED_IDENTITY, /* any user who exists */
	NEED_ADMIN,
	NEED_READ,				/* on range */
	NEED_WRITE,				/* on range */
	NEED_SELF_OR_ADMIN,		/* name is the caller */
	NEED_ROLE_OR_ADMIN,		/* the caller holds the role `name` */
	NEED_PASSWORD_OR_ADMIN, /* name is the caller, who has a token and the role
							   clav_password */
	NEED_AUDITOR, /* clav_auditor or an administrator; never for a change or a
					 value */
	NEED_SELF_OR_AUDITOR, /* the same, or name is the caller */
	NEED_ROLE_OR_AUDITOR, /* the same, or the caller holds the role `name` */
	NEED_LEASE_WRITE, /* WRITE on every key attached to lease; range is the key
							 to attach, if any */
	NEED_LEASE_READ,
	NEED_EVERY_LEASE_READ, /* READ on all keys attached to any lease */
	NEED_INTERNAL,		   /* the server itself, also while auth is off */
	NEED_REFUSED		   /* never permitted: an unknown kind; the last one */
} AccessNeed;

typedef struct AccessOp
{
	AccessNeed need;
	KeyRange range;
	Bytes name;
	int64_t lease;
} AccessOp;

typedef struct AccessList
{
	AccessOp *ops;
	uint32_t n;
	uint32_t cap;
	/* for the audit: what is to be changed; NULL: it only reads */
	const LogOp *op;
	const KeyRange *scan; /* for the audit: the console reads the permitted keys
							 of this range; NULL: none */
	MemContext *mcx;
} AccessList;

/* Does the list contain a NEED_READ? */
static inline bool
required_reads_keys(const AccessList *access)
{
	for (uint32_t i = 0; i < access->n; i++)
	{
		if (access->ops[i].need == NEED_READ)
			return true;
	}
	return false;
}

extern void required_init(AccessList *list, MemContext *mcx);
extern void required_add(AccessList *list, AccessNeed need);
extern void required_add_range(AccessList *list, AccessNeed need,
							   const KeyRange *range);
extern void required_add_name(AccessList *list, AccessNeed need, Bytes name);
extern void required_add_lease(AccessList *list, AccessNeed need,
							   int64_t lease);

/*
 * The permissions that a key-value operation needs, nested transactions
 * included.  Never leaves the list empty; an unknown kind becomes NEED_REFUSED.
 */
extern void required_add_kvop(AccessList *list, const KvOp *op);
/* The need of each use of the console. */
extern AccessOp required_for_console(void);
/* what a log operation needs; apply uses this, and so does the backend */
extern void required_add_logop(AccessList *list, const LogOp *op);

/*
 * Is the identity permitted to do everything in the list, on this
 * version?  Returns ERR_NONE, or the error of the first check that fails.  The
 * caller has pinned v.  Roles that have ended by the clock do not count.
 *
 * If token_is_valid() refuses the identity, the
 * result is ERR_INVALID_AUTH_TOKEN.  IDENTITY_INTERNAL may do everything but
 * NEED_REFUSED.  An empty list is refused; use NEED_NOBODY for what is open to
 * every client.
 */
extern ErrCode authorize(const StoreVersion *v, const Identity *identity,
						 const AccessList *list);

/*
 * The steps (state/apply/cost.h) that authorize_entry() would take on v.  The
 * estimate takes as long itself, but gives up on a long list.
 */
extern uint64_t authorize_estimate_steps(const StoreVersion *v,
										 const Identity *identity,
										 const AccessList *list);

/*
 * Does permissive mode let a request of etcd's API go on, although this list
 * was refused with this error?
 */
extern bool authorize_is_unenforced(const StoreVersion *v,
									const AccessList *list, ErrCode error);
/* authorize(), but ERR_NONE where the refusal is not enforced. */
extern ErrCode authorize_request(const StoreVersion *v,
								 const Identity *identity,
								 const AccessList *list);
/*
 * The same for apply, which must not read a clock: a role that has ended counts
 * until it is revoked.
 */
extern ErrCode authorize_entry(const StoreVersion *v, const Identity *identity,
							   const AccessList *list);

/* Is the identity's policy the reason why authorize() refuses this need? */
extern bool authorize_policy_denies(const StoreVersion *v,
									const Identity *identity,
									const AccessOp *op);

/*
 * For the backend of a client that has no certificate although the server asks
 * for one: from now on, this process refuses everything with ERR_USER_EMPTY
 * while authentication is off or permissive.
 */
extern void authorize_require_auth_enabled(void);

/*
 * v permits the identity to read the range, and so did an earlier version whose
 * nread_perm_changes was `since`.  Did all states between them permit it, too?
 * Never true if one did not; authstore/readpermlog.c says when the result errs
 * the other way.
 */
extern bool authorize_read_since(const StoreVersion *v, uint64_t since,
								 const Identity *identity,
								 const KeyRange *range);

/* a permission of a role */
typedef struct AccessGrant
{
	Bytes role;		/* empty: the need was met without a grant */
	KeyRange range; /* the role root has none: it may do everything */
} AccessGrant;

typedef struct AccessReport
{
	const AccessOp *failed;	   /* of the list; NULL: no need has failed */
	uint32_t ngrants;		   /* needs that were met before that */
	const AccessGrant *grants; /* one for each of them */
} AccessReport;

/*
 * The same decision, with the reasons.  Where several grants together cover a
 * range, the report names the one that holds the first key and reaches
 * furthest; for a lease, the one that holds its first key.
 *
 * The report borrows from v and from the list; its array is allocated in
 * list->mcx.  It walks over all permissions of the user, so it is too slow for
 * every request.
 */
extern ErrCode explain_decision(const StoreVersion *v, const Identity *identity,
								const AccessList *list, AccessReport *report);

/*
 * The module and the rule that deny this need, from the sources of the
 * identity's policy (common/policy.h).  The result borrows from the sources.
 * It is empty if the policy is not the reason, or if failed is NULL.
 */
extern PolicySource explain_find_source(const StoreVersion *v,
										const Identity *identity,
										const AccessOp *failed, Bytes sources);

/*
 * Does authorize() permit any of `access` (bits ACCESS_x) on any key of the
 * range?  Uses mcx for temporary memory.  Too slow for every request.
 */
extern bool explain_permits_part(const StoreVersion *v,
								 const Identity *identity, uint32_t access,
								 const KeyRange *keys, MemContext *mcx);

/* Does authorize() permit a snapshot, which contains all values? */
extern bool explain_permits_snapshot(const StoreVersion *v,
									 const Identity *identity);

#endif /* AUTHZ_AUTHORIZE_H */
