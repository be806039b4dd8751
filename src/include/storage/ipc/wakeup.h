/*
 * wakeup.h
 *    Wakes a process that sleeps in its event loop.
 *
 * Each process slot has an eventfd.  The postmaster makes all of them before
 * the first fork, so every process has inherited those of all others, and a
 * process that is started again has them too.  They stay when a slot gets a
 * new owner, which may be woken once for nothing.
 *
 * The owner of a slot polls its eventfd with EPOLLET, because each write makes
 * a new edge.  A backend never reads it.  An auxiliary process reads it when it
 * is woken: backends can write to it, and one that was taken over could fill
 * its counter, so that no more could be written.
 */
#ifndef STORAGE_IPC_WAKEUP_H
#define STORAGE_IPC_WAKEUP_H

#include <stdbool.h>
#include <stdint.h>

/*
 * Postmaster, before the first fork.  Raises the soft limit on open files to
 * the hard one.  False with errno set.
 */
extern bool wakeup_create_fds(uint32_t nslots);
extern void wakeup_close_fds(void);

/*
 * In a backend: close the eventfds of other backends.  Those of auxiliary
 * processes stay, because a backend sends requests to them.
 */
extern void wakeup_forget_others(int own_slot);

extern int wakeup_fd(int slot);

/*
 * In the owner of the slot, or after its end: set the eventfd's counter to 0.
 */
extern void wakeup_clear(int slot);

/* Any process and thread; never waits. */
extern void wakeup_send(int slot);

#endif /* STORAGE_IPC_WAKEUP_H */
