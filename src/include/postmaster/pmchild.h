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
	CHILD_BACKEND,
	CHILD_RESERVED,		 /* a backend in one of reserved_connections */
	CHILD_METRICS,		 /* a backend behind listen_metrics_urls */
	CHILD_CONSOLE,		 /* one behind listen_console or listen_web */
	CHILD_LOCAL_CONSOLE, /* the same, by a Unix socket */
	CHILD_DEAD_END
} ChildKind;

typedef struct Child
{
	ChildKind kind;
	pid_t pid;
	int slot;
	bool is_killed;		/* by pmchild_kill_once() */
	int64_t started_ms; /* CLOCK_MONOTONIC */
	int64_t closed_ms;	/* when it was told to end for lack of memory, or 0 */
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
/* the backend in a slot, or NULL; valid until pmchild_remove() */
extern Child *pmchild_find_client(int slot);
/* of the process in a slot; CHILD_NONE: there is none */
extern ChildKind pmchild_kind(int slot);
/*
 * all backends, including those for metrics and the console, and dead-end ones
 */
extern uint32_t pmchild_count_clients(void);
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

/* SIGKILL to the child of a slot.  Returns its pid; 0: none, or done before. */
extern pid_t pmchild_kill_once(int slot);

/* Has a signal or a debugger stopped this child? */
extern bool pmchild_is_stopped(pid_t pid);

#endif /* POSTMASTER_PMCHILD_H */
