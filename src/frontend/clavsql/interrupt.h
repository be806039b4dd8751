/*
 * interrupt.h
 *    Ctrl-C: ends what the user waits for, not the program.
 */
#ifndef CLAVSQL_INTERRUPT_H
#define CLAVSQL_INTERRUPT_H

#include <stdbool.h>

/* From now on SIGINT sets a flag. */
extern void interrupt_catch(void);

extern bool interrupt_is_pending(void);
/* Was there one since the last call? */
extern bool interrupt_take(void);

/*
 * Wait until the descriptor can be read.  False: the time is over, or there was
 * a Ctrl-C, also before the call.  fd -1: only the time counts; timeout_ms -1:
 * no limit.
 */
extern bool interrupt_wait(int fd, int timeout_ms);

#endif /* CLAVSQL_INTERRUPT_H */
