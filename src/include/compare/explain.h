/*
 * explain.h
 *	  Log lines that name a difference between members.
 */
#ifndef COMPARE_EXPLAIN_H
#define COMPARE_EXPLAIN_H

#include "compare/round.h"

/* Log an error for a member that differs or is disputed.  v has the names. */
extern void explain_difference(const StoreVersion *v, const Round *round,
							   const RoundMember *member);

#endif							/* COMPARE_EXPLAIN_H */
