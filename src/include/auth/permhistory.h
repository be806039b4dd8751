/*
 * permhistory.h
 *	  The latest changes of permissions to read, for running watches.
 */
#ifndef AUTH_PERMHISTORY_H
#define AUTH_PERMHISTORY_H

#include <stdbool.h>
#include <stdint.h>

#include "common/keyrange.h"
#include "common/logop.h"
#include "storage/cow/store.h"

typedef struct PermChange
{
	bool		is_grant;		/* else a revocation */
	Bytes		user;			/* empty: it may concern any user */
	Bytes		role;			/* by which a grant comes */
	const KeyRange *range;		/* NULL: any keys */
} PermChange;

/*
 * Thread: apply.  Add a copy of the change and count draft->nperm_changes up.  Has
 * no effect while authentication is off.
 */
extern void permhistory_add(StoreVersion *draft, PermChange change);
/* Thread: apply.  To be called when authentication is disabled. */
extern void permhistory_clear(StoreVersion *draft);

/*
 * v permits the identity to read the range, and so did an earlier version whose
 * nperm_changes was `since`.  Did all states between them permit it, too?  Never
 * true if one did not; permhistory.c says when the answer errs the other way.
 * Any process, while v is pinned.
 */
extern bool permhistory_was_readable(const StoreVersion *v, uint64_t since,
									 const Identity *identity,
									 const KeyRange *range);

#endif							/* AUTH_PERMHISTORY_H */
