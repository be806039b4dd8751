/*
 * mutant.h
 *    The switches that sites.py wraps around access checks.
 *
 * Each macro evaluates its expression once.  It yields the value unchanged,
 * unless the mutant with this id is active.
 */
#ifndef MUTANT_H
#define MUTANT_H

#include <stdbool.h>

/* a condition that permits if it is true */
#define MUTANT_TRUE(id, ...) ((__VA_ARGS__) || mutant_refusal(id))
/* a condition that refuses if it is true */
#define MUTANT_FALSE(id, ...) ((__VA_ARGS__) && !mutant_refusal(id))
/* an ErrCode */
#define MUTANT_NO_ERROR(id, ...) ((ErrCode) mutant_error(id, __VA_ARGS__))
/* an AccessNeed: any user will do, or no user where one was enough */
#define MUTANT_WEAKER(id, need) \
	(!mutant_need(id)									? (need) : \
	 (need) == NEED_IDENTITY || (need) == NEED_ANY_NAME ? NEED_NOBODY : \
														  NEED_IDENTITY)

extern bool mutant_refusal(int id);
extern int mutant_error(int id, int error);
extern bool mutant_need(int id);

#endif /* MUTANT_H */
