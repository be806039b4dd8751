/*
 * permhistory.h
 *    The latest changes of permissions to read, for running watches.
 */
#ifndef AUTHSTORE_PERMHISTORY_H
#define AUTHSTORE_PERMHISTORY_H

#include <stdbool.h>
#include <stdint.h>

#include "authstore/permchanges.h"
#include "common/keyrange.h"
#include "common/logop.h"
#include "storage/cow/store.h"

typedef struct PermChange
{
	bool is_grant;		   /* else a revocation */
	Bytes user;			   /* empty: it may concern any user */
	Bytes role;			   /* empty: it may concern any role */
	const KeyRange *range; /* NULL: any keys */
} PermChange;

/*
 * Thread: apply.  Add a copy of the change and count draft->nperm_changes up.
 * Has no effect while authentication is off.
 */
extern void permhistory_add(StoreVersion *draft, PermChange change);
/* The same for many changes, before they are stored in the draft. */
extern void permhistory_add_changes(StoreVersion *draft,
									const PermChanges *changes);
/* Thread: apply.  To be called when authentication is disabled. */
extern void permhistory_clear(StoreVersion *draft);

/*
 * Append to roles, an empty Buf on the heap, those roles of the identity that
 * have got no grant on the range after a revocation, since the version whose
 * nperm_changes was `since`.  Returns false if the history lacks some of these
 * changes.  Any process, while v is pinned.
 */
extern bool permhistory_steady_roles(const StoreVersion *v, uint64_t since,
									 const Identity *identity,
									 const KeyRange *range, Buf *roles);

/*
 * May the user have lost a role, or a permission to read, since that version?
 * Also true if the history lacks some of the changes.  `roles` is what
 * permhistory_put_roles() has appended to an empty Buf for that version.
 */
extern bool permhistory_has_revocation(const StoreVersion *v, uint64_t since,
									   Bytes user, Bytes roles);
extern void permhistory_put_roles(const StoreVersion *v,
								  const Identity *identity, Buf *roles);

#endif /* AUTHSTORE_PERMHISTORY_H */
