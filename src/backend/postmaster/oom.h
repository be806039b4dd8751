/*
 * oom.h
 *    The postmaster's part when the store is short of memory.
 */
#ifndef POSTMASTER_OOM_H
#define POSTMASTER_OOM_H

#include <stdbool.h>

/* store_create() with a limit and a reserve; false with errno set */
extern bool oom_create_store(void);

/*
 * End the processes whose memory the store needs.  Call at least once a second.
 */
extern void oom_evict(void);

#endif /* POSTMASTER_OOM_H */
