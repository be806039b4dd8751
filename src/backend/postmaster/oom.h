/*
 * oom.h
 *    The postmaster's part in a shortage of memory.
 */
#ifndef POSTMASTER_OOM_H
#define POSTMASTER_OOM_H

#include <stdbool.h>
#include <stdint.h>

/* store_create() with a limit and a reserve; false with errno set */
extern bool oom_create_store(void);

/*
 * End the processes whose memory is needed.  Call at least once a second, and
 * after oom_next_ms() milliseconds (-1: no earlier call is needed).
 */
extern void oom_evict(void);
extern int64_t oom_next_ms(void);

#endif /* POSTMASTER_OOM_H */
