/*
 * memguard.h
 *	  The postmaster's part in a shortage of memory.
 */
#ifndef POSTMASTER_MEMGUARD_H
#define POSTMASTER_MEMGUARD_H

#include <stdbool.h>

/* store_create() with a limit and a reserve; false with errno set */
extern bool memguard_create_store(void);

/* kill the children that the raft worker has named; at least once a second */
extern void memguard_evict(void);

/* in a backend, before it is sealed: the kernel is to kill it before the worker */
extern void memguard_offer_self(bool is_console);

#endif							/* POSTMASTER_MEMGUARD_H */
