/*
 * wakeup.h
 *    Wakes a process that sleeps in its event loop.
 *
 * A backend gets WAKEUP_SIGNAL, like a latch in PostgreSQL.  It blocks the
 * signal before it attaches to its slot, and reads it from a signalfd before it
 * looks for work.  A slot's new owner may be woken once for nothing.
 *
 * Backends may send no signals.  So each auxiliary slot has an eventfd, which
 * all processes inherit from the postmaster.  Its owner polls it with EPOLLET,
 * and reads it when it is woken: a backend that was taken over could fill the
 * counter, so that no more could be written.
 */
#ifndef STORAGE_IPC_WAKEUP_H
#define STORAGE_IPC_WAKEUP_H

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>

#define WAKEUP_SIGNAL SIGURG

/* Postmaster, before the first fork.  False with errno set. */
extern bool wakeup_create_fds(void);
extern void wakeup_close_fds(void);

/* the eventfd of an auxiliary slot */
extern int wakeup_fd(int slot);

/*
 * In the owner of the slot, or after its end: set the counter of its eventfd to
 * 0, if it has one.
 */
extern void wakeup_clear(int slot);

/* Any process and thread; never waits.  A backend cannot wake a backend. */
extern void wakeup_send(int slot);

/*
 * In a new backend: the pipe whose end of file means that the postmaster is
 * gone.
 */
extern void wakeup_set_death_fd(int fd);

/*
 * In a backend, outside its event loop: sleep until a wakeup or until_ms
 * (CLOCK_MONOTONIC).  May return earlier.  Returns false if that time is over.
 * Ends the process if the postmaster is gone, because no wakeup would come, and
 * the backend would keep the next postmaster from starting.
 */
extern bool wakeup_await(int64_t until_ms);

/*
 * Has wakeup_await() run since the last call?  It may have taken a wakeup that
 * was for the event loop, which then must not sleep.
 */
extern bool wakeup_may_be_missed(void);

#endif /* STORAGE_IPC_WAKEUP_H */
