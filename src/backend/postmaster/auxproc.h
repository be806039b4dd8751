/*
 * auxproc.h
 *    The postmaster's side of the auxiliary processes (storage/ipc/auxlist.h).
 *
 * Started when the raft worker is ready, and started again when they die.  The
 * pause before that grows from 0.1 s up to the bound in the list, so that a
 * process that cannot live costs little.
 */
#ifndef POSTMASTER_AUXPROC_H
#define POSTMASTER_AUXPROC_H

#include <stdbool.h>

#include "postmaster/pmchild.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/control.h"

/* fork those that are not there and whose time has come; PM_RUNNING only */
extern void auxproc_start_due(void);

/* ms until auxproc_start_due() has something to do; -1: nothing */
extern int auxproc_next_start_ms(void);

/*
 * Detect stalled processes, and kill them after worker_stall_timeout, so that
 * others are started.  To be called once a second or more often.
 */
extern void auxproc_check_progress(void);

/* What is wrong with the essential processes; 0: nothing. */
extern ConditionSet auxproc_conditions(void);

/* a child of kind CHILD_AUXILIARY is gone; is_running: it should not be */
extern void auxproc_on_exit(const Child *child, int status, bool is_running);

extern void auxproc_signal_all(int signo);

#endif /* POSTMASTER_AUXPROC_H */
