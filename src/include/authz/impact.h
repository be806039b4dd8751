/*
 * impact.h
 *    Who loses and who gains by a change of permissions, and who has used what
 *    is lost.
 */
#ifndef AUTHZ_IMPACT_H
#define AUTHZ_IMPACT_H

#include "authstore/usage.h"
#include "authz/permmodel.h"

/* so many rows of each effect are kept; the others are only counted */
#define IMPACT_MAX_ROWS 10000

typedef enum ImpactEffect
{
	IMPACT_BREAKS,	  /* a recorded request would be refused */
	IMPACT_MAY_BREAK, /* the record cannot tell, or the loss comes later */
	IMPACT_LOSES,	  /* and no use of it is recorded */
	IMPACT_GAINS,
	IMPACT_EFFECTS
} ImpactEffect;

typedef struct ImpactRow
{
	Bytes name;		 /* of a user, or an address */
	bool is_address; /* clients without a user */
	UsageKind kind;
	KeyRange keys;	 /* for USAGE_READ and USAGE_WRITE */
	int64_t last_s;	 /* of its use, since 1970; 0: none */
	int64_t since_s; /* usage_since_s() of this user */
} ImpactRow;

typedef struct ImpactRows
{
	ImpactRow *rows;
	uint32_t n;
	uint32_t cap;
	uint64_t total; /* with those above IMPACT_MAX_ROWS */
} ImpactRows;

/* Its rows borrow from the version and the models. */
typedef struct Impact
{
	MemContext *mcx;
	ImpactRows effects[IMPACT_EFFECTS];
	/* the record has all use by the users who lose from then on; 0: nothing */
	int64_t since_s;
} Impact;

/* What depends on roles in the layers above.  Zeros: nothing does. */
typedef struct ImpactOps
{
	/*
	 * How do other roles change the ways in which a user can connect?  The
	 * roles are lists as in an Identity.  Returns the bit 1 << IMPACT_x for
	 * BREAKS if no way is left, MAY_BREAK if some are lost, and GAINS if there
	 * are new ones.
	 */
	uint32_t (*compare_logins)(Bytes user, Bytes old_roles, Bytes new_roles);
	/* Can a module give roles to a stored user of this name?  May be NULL. */
	bool (*is_qualified)(const StoreVersion *v, Bytes user);
	bool has_policies; /* modules may deny access because of any role */
} ImpactOps;

/* `before` is the result of permmodel_load(), and its version is pinned. */
extern Impact impact_of_change(const PermModel *before, const PermModel *after,
							   ImpactOps ops);

/* Of AUTH ENABLE: which recorded use is not permitted? */
extern Impact impact_of_enforcing(const StoreVersion *v, MemContext *mcx);

extern uint64_t impact_count_breaking(const Impact *impact);

#endif /* AUTHZ_IMPACT_H */
