/*
 * suggest.h
 *    Derives a role from what a user has done.
 *
 * The usage record cannot tell where an application's keys end.  So the result
 * is a list of candidates, from which an administrator chooses one level for
 * each group of keys.  One level of each group may be preselected.
 */
#ifndef AUTHZ_SUGGEST_H
#define AUTHZ_SUGGEST_H

#include "authstore/usage.h"
#include "utils/mmgr.h"

#define SUGGEST_MAX_OTHERS 5

/* why a candidate cannot be preselected */
typedef enum Doubt
{
	DOUBT_NONE,
	DOUBT_MERGED,		 /* the record does not say which keys were used */
	DOUBT_UNPROVEN,		 /* nothing shows that it is the user's directory */
	DOUBT_SHARED,		 /* a part of the directory is somebody else's */
	DOUBT_NOT_PERMITTED, /* it exceeds the user's permanent permissions */
	DOUBT_TOO_WIDE,		 /* it is the role root, or has nearly all keys */
	DOUBT_MODULE		 /* only the user's module can give this role */
} Doubt;

/* another user, or the clients without a user at an address */
typedef struct OtherUser
{
	Bytes name;
	bool is_address;
	uint32_t access; /* bits ACCESS_x */
} OtherUser;

typedef struct OtherUsers
{
	uint32_t n; /* may exceed the length of the array */
	OtherUser first[SUGGEST_MAX_OTHERS];
} OtherUsers;

/* a permission that the role could have */
typedef struct SuggestedGrant
{
	/* from 1: the keys that were read, or else written, in one directory */
	uint32_t group;
	/* 0: a key or range as recorded; 1: its directory; and so on */
	uint32_t level;
	KeyRange keys;
	uint32_t access; /* bits ACCESS_x */
	Doubt doubt;
	bool is_preselected;
	bool has_generated_name; /* so the user's next keys may lie outside */

	/* stored keys that the user is not known to have written (READ: read) */
	uint64_t nother_keys;
	bool is_upper_bound;   /* the user may have used some of those */
	OtherUsers used_by;	   /* apart from the reads of administrators */
	OtherUsers granted_to; /* apart from administrators */
} SuggestedGrant;

/* a predefined role whose calls the user has made */
typedef struct SuggestedRole
{
	UsageKind kind; /* usagekind_role() names the role */
	Doubt doubt;	/* DOUBT_NONE: the role is preselected */
} SuggestedRole;

typedef struct Suggestion
{
	SuggestedGrant *candidates; /* by group and level */
	uint32_t ncandidates;
	/*
	 * The preselected candidates, and then the narrowest ones of the groups
	 * that have none.  Those inside a preselected one are left out, and READ
	 * and WRITE on the same keys are combined.
	 */
	SuggestedGrant *grants;
	uint32_t ngrants;
	SuggestedRole predefined[USAGE_KINDS];
	uint32_t npredefined;
	Bytes role;				   /* a name for the preselected role */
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
