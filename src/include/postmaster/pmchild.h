/*
 * pmchild.h
 *    Forks the postmaster's children and keeps the list of them.
 *
 * The list has one entry per process slot.  It is private to the postmaster.
 */
#ifndef POSTMASTER_PMCHILD_H
#define POSTMASTER_PMCHILD_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

typedef enum ChildKind
{
	CHILD_NONE,
	CHILD_RAFT_WORKER,
	CHILD_AUXILIARY, /* which one: postmaster/auxproc.h */
	CHILD_BACKEND	 /* serves a connection to any listener */
} ChildKind;

typedef struct Child
{
	ChildKind kind;
	pid_t pid;
	int slot;
	bool is_killed; /* by pmchild_kill_once() */
} Child;

/*
 * close_in_child runs first in each child and closes the descriptors that only
 * the postmaster uses.
 */
extern void pmchild_init(uint32_t nslots, void (*close_in_child)(void));
extern void pmchild_fini(void);

/*
 * fork() for a child that runs until the server stops or its work is done.  In
 * the child, SIGTERM, SIGINT, SIGHUP and CONTROL_STOP_SIGNAL are blocked and
 * may be pending; its main function reads or ignores them.
 */
extern pid_t pmchild_fork(void);

/*
 * Call fork_fn for a child that will start a file broker; one at a time.  After
 * that child has ended, pmchild_await_broker() waits for the broker to end.
 */
extern pid_t pmchild_fork_with_broker(pid_t (*fork_fn)(void));
extern void pmchild_await_broker(void);

/* a descriptor that reaches its end of file when the postmaster is gone */
extern int pmchild_death_fd(void);

/* end of file for all children now; they end even if a signal misses them */
extern void pmchild_close_death_pipe(void);

extern void pmchild_add(ChildKind kind, pid_t pid, int slot);

/* take the entry of a dead process out; kind CHILD_NONE if it is not ours */
extern Child pmchild_remove(pid_t pid);

extern uint32_t pmchild_count(ChildKind kind);
/* of the process in a slot, which must have one */
extern pid_t pmchild_pid(int slot);
extern void pmchild_signal_clients(int signo);
extern void pmchild_signal_worker(int signo);
/*
 * All of these wake a stopped process with SIGCONT, except for a reload: it
 * would not take a signal to end before it goes on, and the server would wait
 * for it. Others get no SIGCONT: it disturbs a debugger, and the search for
 * leaks that a backend of the asan build makes at its end would hang.
 */
extern void pmchild_signal_process(pid_t pid, int signo);

/* SIGCONT to all children that are stopped. */
extern void pmchild_continue_stopped(void);

/*
 * Send SIGKILL to the child of a slot, and log the reason, so that the kernel's
 * OOM killer is not blamed.  Does nothing if the slot is empty or its child was
 * killed before.
 */
extern void pmchild_kill_once(int slot, const char *reason);

/* Has a signal or a debugger stopped this child? */
extern bool pmchild_is_stopped(pid_t pid);

#endif /* POSTMASTER_PMCHILD_H */
