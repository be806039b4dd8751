/*
 * mutant.h
 *    The switches that sites.py wraps around access checks and syncs.
 *
 * Each macro evaluates its expression once and yields the value unchanged,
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
/* a system call that syncs, and returns 0 on success */
#define MUTANT_SYNC(id, ...) (mutant_skips_sync(id) ? 0 : (__VA_ARGS__))
/* a call that leads to one, and returns bool; it keeps its other effects */
#define MUTANT_SYNCING(id, ...) (mutant_enter(id), mutant_leave(__VA_ARGS__))

extern bool mutant_refusal(int id);
extern int mutant_error(int id, int error);
extern bool mutant_need(int id);
extern void mutant_enter(int id);
extern bool mutant_leave(bool result);
extern bool mutant_skips_sync(int id);

#endif /* MUTANT_H */
