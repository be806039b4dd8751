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
	IMPACT_MAY_BREAK, /* a merged range of the record is lost in part */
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

/* `before` is the model of v. */
extern Impact impact_of_change(const StoreVersion *v, const PermModel *before,
							   const PermModel *after);

/* Of AUTH ENABLE: which recorded use is not permitted? */
extern Impact impact_of_enforcing(const StoreVersion *v, MemContext *mcx);

extern uint64_t impact_count_breaking(const Impact *impact);

#endif /* AUTHZ_IMPACT_H */
