/*
 * task.h
 *    Threads that wait for the network, and how they are stopped.
 */
#ifndef RAFTWORKER_TRANSPORT_TASK_H
#define RAFTWORKER_TRANSPORT_TASK_H

#include <stdbool.h>
#include <stdint.h>

/* Before the first task.  Thread: consensus. */
extern void task_init(void);
/* Break all waits, now and later, and wait until every task has ended. */
extern void task_stop_all(void);
/* Readable from task_stop_all() on. */
extern int task_stop_fd(void);
extern bool task_is_stopping(void);

/* Run work(arg) in a new thread.  False if the system refuses one. */
extern bool task_start(void (*work)(void *arg), void *arg);

/*
 * Wait for these events of poll().  False with errno ETIMEDOUT or ECANCELED.
 * Any thread, also without task_init().
 */
extern bool task_wait(int fd, short events, int64_t deadline_ms);

#endif /* RAFTWORKER_TRANSPORT_TASK_H */
