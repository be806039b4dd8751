/*
 * census.h
 *	  Which user gives up a place when users hold all of max_connections.
 */
#ifndef POSTMASTER_CENSUS_H
#define POSTMASTER_CENSUS_H

#include <stdint.h>

/* Postmaster: count the places of each user.  Children inherit the result. */
extern void census_take(void);

/*
 * By the last census, the slot whose place a new connection of this user
 * (proof_user_key()) may take; -1: none.
 */
extern int	census_find_victim(uint64_t user_key);

#endif							/* POSTMASTER_CENSUS_H */
