/*
 * suggest.h
 *    Derives a role from what a user has done.
 */
#ifndef AUTHZ_SUGGEST_H
#define AUTHZ_SUGGEST_H

#include "authstore/usage.h"
#include "utils/mmgr.h"

#define SUGGEST_MAX_OTHERS 5

/* why a grant is left to the administrator's judgement */
typedef enum Doubt
{
	DOUBT_NONE,			 /* the grant is suggested */
	DOUBT_WIDER,		 /* it opens nothing today, but the use is narrower */
	DOUBT_UNKNOWN_KEYS,	 /* it opens stored keys whose user is not known */
	DOUBT_FOREIGN_KEYS,	 /* it may open keys that only others use */
	DOUBT_NOT_PERMITTED, /* it exceeds the user's permanent permissions */
	DOUBT_TOO_WIDE,		 /* it is the role root, or has nearly all keys */
	DOUBT_MODULE		 /* only the user's module can give this role */
} Doubt;

/* another user, or clients without a user, on the keys of a grant */
typedef struct OtherUser
{
	const UsageEntry *entry;
	uint32_t access; /* bits ACCESS_x */
} OtherUser;

typedef struct SuggestedGrant
{
	KeyRange keys;
	uint32_t access; /* bits ACCESS_x */
	Doubt doubt;

	/* the evidence: the user's items of the record on these keys */
	uint32_t nitems[USAGE_WRITE + 1];
	UsageItem latest;
	int64_t first_s; /* since 1970 */

	/* stored keys that the user is not known to have used */
	uint64_t nunused;
	bool is_upper_bound; /* some of those lie in a merged range of the user */
	/* stored keys that the user has used, but not with all of `access` */
	uint64_t nextended;

	uint32_t nothers; /* may exceed the length of the array */
	OtherUser others[SUGGEST_MAX_OTHERS];
} SuggestedGrant;

/* a predefined role whose calls the user has made */
typedef struct SuggestedRole
{
	UsageItem use; /* usagekind_role() names the role */
	Doubt doubt;
} SuggestedRole;

typedef struct Suggestion
{
	Bytes role;				/* the name for the new role */
	SuggestedGrant *grants; /* by doubt, then by keys */
	uint32_t ngrants;
	SuggestedRole predefined[USAGE_KINDS];
	uint32_t npredefined;
	RoleNameCursor superseded; /* stored roles that the user no longer needs */
} Suggestion;

/*
 * Suggest a role for the user of this entry of v's record.  Cannot fail.  The
 * result is allocated in mcx and borrows from v, which the caller has pinned.
 * It names other users, so the caller checks who may see it.  Any thread.
 */
extern Suggestion suggest_role(const StoreVersion *v, const UsageEntry *entry,
							   MemContext *mcx);

#endif /* AUTHZ_SUGGEST_H */
