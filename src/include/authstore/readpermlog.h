/*
 * readpermlog.h
 *    The latest grants and revocations of READ, for running watches.
 */
#ifndef AUTHSTORE_READPERMLOG_H
#define AUTHSTORE_READPERMLOG_H

#include <stdbool.h>
#include <stdint.h>

#include "authstore/permbatch.h"
#include "common/keyrange.h"
#include "common/logop.h"
#include "storage/cow/store.h"

typedef struct ReadPermChange
{
	bool is_grant;		   /* else a revocation */
	Bytes user;			   /* empty: it may concern any user */
	Bytes role;			   /* empty: it may concern any role */
	const KeyRange *range; /* NULL: any keys */
} ReadPermChange;

/*
 * Thread: apply.  Add a copy of the change and count draft->nread_perm_changes
 * up. Has no effect while authentication is off.
 */
extern void readpermlog_add(StoreVersion *draft, ReadPermChange change);
/* The same for many changes, before they are stored in the draft. */
extern void readpermlog_add_changes(StoreVersion *draft,
									const PermBatch *changes);
/* Thread: apply.  The change_number for a user or role that is being stored. */
extern uint64_t readpermlog_number(StoreVersion *draft);
/* Thread: apply.  To be called when authentication is disabled. */
extern void readpermlog_clear(StoreVersion *draft);

/*
 * Append to roles, an empty Buf on the heap, those roles of the identity that
 * have got no grant on the range after a revocation, since the version whose
 * nread_perm_changes was `since`.  If the log lacks some of these changes, only
 * the roles that have not changed at all are appended.  Returns false if that
 * is not known either.  Any process, while v is pinned.
 */
extern bool readpermlog_steady_roles(const StoreVersion *v, uint64_t since,
									 const Identity *identity,
									 const KeyRange *range, Buf *roles);

/*
 * May the user have lost a role, or a permission to read, since that version?
 * If the log lacks some of the changes, any change of the user or of one of the
 * roles counts.  `roles` is what readpermlog_put_roles() has appended to an
 * empty Buf for that version.
 */
extern bool readpermlog_has_revocation(const StoreVersion *v, uint64_t since,
									   const Identity *identity, Bytes roles);
extern void readpermlog_put_roles(const StoreVersion *v,
								  const Identity *identity, Buf *roles);

#endif /* AUTHSTORE_READPERMLOG_H */
